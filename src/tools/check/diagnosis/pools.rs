//! Explains a loss by a commit that follows finished work, but passes an earlier record that is unfinished.

use std::collections::BTreeMap;

use klar_base::ids::Offset;

use super::CheckFix::{self, InWords, Joined};
use super::{FIX_AUTO_COMMIT, RecordDiagnosis, RecordHistory, diagnosis, interruption_text};
use crate::history::HistoryEntry;
use crate::partitions::NamedPartition;

const FIX_LOWEST_UNFINISHED: CheckFix = InWords(
    "Records finish out of order, so commit each partition only up to its lowest unfinished offset.",
);

/// For each input record that has an output, the indexes of that output's acknowledged writes.
pub type AcknowledgedWrites = BTreeMap<(NamedPartition, Offset), Vec<usize>>;

impl RecordHistory<'_> {
    /// The last input record that a commit covers in a partition, and the write of it that was acknowledged by then.
    fn last_covered(
        &self,
        commit: usize,
        partition: &NamedPartition,
    ) -> Option<(Offset, Option<usize>)> {
        let request = self.entry(commit).commit()?;
        let end = (partition.clone(), *request.offsets.get(partition)?);
        let last = self.acknowledged.range(..end).next_back();
        let ((_, offset), writes) = last.filter(|((of, _), _)| of == partition)?;

        let is_before = |write: &usize| *write < commit && !request.in_flight.contains(write);
        Some((*offset, writes.iter().copied().find(is_before)))
    }

    /// Whether each commit of a process ends at a record whose output was acknowledged. One such commit can be chance.
    fn commits_finished_work(&self, process: u32) -> bool {
        let entries = self.history.from(0);
        let mut own = entries.filter(|(_, entry)| entry.process == process);
        own.all(|(index, entry)| {
            let commit = entry.commit().into_iter();
            commit
                .flat_map(|commit| commit.offsets.keys())
                .filter_map(|partition| self.last_covered(index, partition))
                .all(|(_, write)| write.is_some())
        })
    }

    pub(super) fn passed_by_later_records(&self) -> Option<RecordDiagnosis> {
        let (input, commit) = (self.input?, self.covering_commit()?);
        let (process, request) = (self.entry(commit).process, self.entry(commit).commit()?);
        // A program that lives on has had the chance to finish the record, so its mistake is another.
        let end = self.find(commit, HistoryEntry::is_crash)?;
        let (later, later_write) = self.last_covered(commit, &input.partition)?;
        if later <= input.offset
            || request.transactional_id.is_some()
            || self.has_stored_attempt()
            || self.was_refused()
            || !self.commits_finished_work(process)
        {
            return None;
        }

        let cause = format!(
            "The output of {} offset {later} was acknowledged first, and a commit passed {} while its output was not. \
             Then {}.",
            input.partition,
            self.name,
            interruption_text(self.entry(end))?.to_lowercase()
        );
        // An automatic commit of all that was fetched looks the same if the last record happens to be finished.
        let next = *request.offsets.get(&input.partition)?;
        let mut earlier = self.history.entries[..commit].iter();
        let fix = if earlier.any(|entry| entry.delivers(&input.partition, next)) {
            FIX_LOWEST_UNFINISHED
        } else {
            Joined(&[FIX_LOWEST_UNFINISHED, FIX_AUTO_COMMIT])
        };
        let write = self.attempts.last().map(|attempt| attempt.index);
        diagnosis(
            cause,
            fix,
            [later_write?, commit, end].into_iter().chain(write),
        )
    }
}
