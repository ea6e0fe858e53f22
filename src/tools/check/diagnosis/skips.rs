//! Explains a loss by input that the program has jumped over.

use super::CheckFix::{self, InWords};
use super::{RecordDiagnosis, RecordHistory, diagnosis};
use crate::history::{HistoryEvent, RunHistory, offsets_text};
use crate::identity::IdentifiedRecord;

const FIX_SEEK: CheckFix =
    InWords("Resume from the group's committed offsets, and do not seek past them.");
const FIX_SLOW_OFFSETS: CheckFix = InWords(
    "Wait for the committed offsets instead of starting as if there were none, or upgrade the library.",
);

impl RecordHistory<'_> {
    pub(super) fn skipped(&self) -> Option<RecordDiagnosis> {
        diagnose_skip(self.history, self.input).filter(|_| self.attempts.is_empty())
    }
}

/// Finds the jump over this input record, or over any input if the record is unknown.
pub fn diagnose_skip(
    history: &RunHistory,
    input: Option<&IdentifiedRecord>,
) -> Option<RecordDiagnosis> {
    let (index, partition, offsets) = history.from(0).find_map(|(index, entry)| {
        let HistoryEvent::Skip { partition, offsets } = &entry.event else {
            return None;
        };
        let offset = input.map_or(offsets.start, |input| input.offset);
        let is_unread = input.is_none_or(|input| input.partition == *partition)
            && offsets.contains(&offset)
            && !history
                .from(index)
                .any(|(_, later)| later.delivers(partition, offset));
        is_unread.then_some((index, partition, offsets))
    })?;

    // After a commit or in a new group, the jump is only the consequence.
    let earlier = &history.entries[..index];
    let is_consequence = earlier.iter().any(|entry| {
        let committed = entry
            .commit()
            .and_then(|commit| commit.offsets.get(partition));
        committed > Some(&offsets.start) && entry.outcome.is_work_done()
            || entry.is_program_end() && history.changed_group(entry.process).is_some()
    });
    if is_consequence {
        return None;
    }

    let slowed = earlier
        .iter()
        .position(|entry| matches!(entry.event, HistoryEvent::CoordinatorSlowed));
    let (when, fix) = match slowed {
        Some(_) => (" when OffsetFetch was slow", FIX_SLOW_OFFSETS),
        None => ("", FIX_SEEK),
    };
    let cause = format!(
        "The program or its client library skipped input{when}: it fetched {partition} from offset {}, although it \
         had neither read nor committed {}.",
        offsets.end,
        offsets_text(offsets.start, offsets.end - offsets.start)
    );
    diagnosis(cause, fix, slowed.into_iter().chain([index]))
}
