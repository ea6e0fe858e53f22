//! Says what was recorded and what to look at, where the requests fit no known pattern.

use super::CheckFix::{self, InWords};
use super::{RecordDiagnosis, RecordHistory, failure_text, interruption_text};
use crate::history::{HistoryEntry, HistoryEvent, RunHistory};
use crate::report::{ViolationKind, count_of};

const UNKNOWN_CAUSE: &str = "The requests do not show why.";

fn is_fault(entry: &HistoryEntry) -> bool {
    interruption_text(entry).is_some() || matches!(entry.event, HistoryEvent::BrokerKilled(_))
}

fn what_to_look_at(kind: ViolationKind) -> &'static str {
    match kind {
        ViolationKind::Lost => {
            "Look in the program's output for what it did with this record. It must not count as done before its \
             result is stored."
        }
        ViolationKind::Duplicated => {
            "Look in the program's output for why it handled this record twice. Work that is repeated must skip what \
             is already stored."
        }
        ViolationKind::Reordered => {
            "Look for retries or concurrent work that let a record overtake an earlier one with the same key."
        }
        ViolationKind::Unexpected => {
            "If the id changes when work is repeated, as a timestamp does, name a stable one with --match. Otherwise \
             look in the program's output for why it wrote this record."
        }
        ViolationKind::Stalled => {
            "Look in the program's output for an error after which it waits or starts over. It must carry on or exit. \
             If it only needs more time, raise --timeout."
        }
    }
}

pub fn unexplained_stall(history: &RunHistory) -> (String, CheckFix) {
    let mut entries = history.entries.iter().rev();
    let failure = entries.find_map(|entry| failure_text(entry.outcome));
    let recorded = match failure {
        Some(failure) => format!("The last write or commit that went wrong {failure}."),
        None => "No write or commit failed.".to_owned(),
    };
    let fix = InWords(what_to_look_at(ViolationKind::Stalled));
    (format!("{UNKNOWN_CAUSE} {recorded}"), fix)
}

impl RecordHistory<'_> {
    /// `is_unique` is false if several expected records have the id.
    pub fn unexplained(&self, kind: ViolationKind, is_unique: bool) -> RecordDiagnosis {
        let reads: Vec<usize> = self.reads().collect();
        let (fetched, sent) = (
            count_of(reads.len(), "time"),
            count_of(self.attempts.len(), "time"),
        );
        let recorded = match (self.input, self.is_observed) {
            (Some(_), false) => format!("Its input was fetched {fetched}, and it was sent {sent}."),
            (Some(_), true) => {
                format!("Its input was fetched {fetched}, and klar does not see when it is stored.")
            }
            (None, false) => format!("It was sent {sent}."),
            (None, true) => "klar does not see when it is stored.".to_owned(),
        };

        let is_unlinked =
            self.input.is_none() && self.is_consumer() && kind != ViolationKind::Unexpected;
        let (limit, fix) = if !is_unique {
            (
                " Several records have this id, so their requests cannot be told apart.",
                "Name a unique id with --match, and run the check again.",
            )
        } else if is_unlinked {
            (
                " klar cannot tell which input it comes from.",
                "Name an id that the input and the output share with --match, and run the check again.",
            )
        } else {
            ("", what_to_look_at(kind))
        };

        let faults = self.history.from(0).filter(|(_, entry)| is_fault(entry));
        let evidence = (faults.map(|(index, _)| index))
            .chain(self.attempts.iter().map(|attempt| attempt.index))
            .chain(self.covering_commit())
            .chain(reads);
        RecordDiagnosis {
            cause: format!("{UNKNOWN_CAUSE} {recorded}{limit}"),
            fix: InWords(fix),
            evidence: evidence.collect(),
        }
    }
}
