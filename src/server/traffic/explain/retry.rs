//! Follows the batch of a failed Produce request through its retries, and says whether it was written twice.

use klar_base::ids::Offset;
use klar_model::amounts::pluralize;

use super::offsets_text;
use crate::entry::LogEntry;
use crate::records::TracedBatch;

/// One attempt to write a batch.
#[derive(Clone, Copy)]
pub(super) struct BatchAttempt<'a> {
    pub entry: &'a LogEntry,
    pub batch: &'a TracedBatch,
}

impl BatchAttempt<'_> {
    /// The same records in a later request. The same producer epoch with another sequence means other records, even if
    /// they look the same.
    pub fn retry_in<'a>(&self, entry: &'a LogEntry) -> Option<BatchAttempt<'a>> {
        let is_retry = |other: &&TracedBatch| {
            let is_next_in_sequence =
                (self.batch.sequence.zip(other.sequence)).is_some_and(|(a, b)| {
                    (a.producer_id, a.producer_epoch) == (b.producer_id, b.producer_epoch) && a != b
                });
            other.starts_like(self.batch) && !is_next_in_sequence
        };
        let batch = entry.content.produced.iter().find(is_retry)?;
        Some(BatchAttempt { entry, batch })
    }

    pub fn was_appended(&self) -> Option<bool> {
        self.entry.was_appended(self.batch)
    }

    /// How the retry differs from `first`, as the object of "Retried".
    pub fn comparison(&self, first: &BatchAttempt<'_>) -> String {
        let size = pluralize(self.batch.records, "record");
        match self.batch.sequence {
            _ if self.batch.records > first.batch.records => {
                format!("the same records in a larger batch ({size})")
            }
            _ if self.batch.records < first.batch.records => {
                format!("the start of the batch ({size})")
            }
            Some(sequence) if self.batch.sequence == first.batch.sequence => {
                format!("the same batch (sequence {})", sequence.base_sequence)
            }
            Some(sequence) => format!(
                "the same records with producer id {} and epoch {}",
                sequence.producer_id, sequence.producer_epoch
            ),
            None => "the same batch".to_owned(),
        }
    }

    /// What the broker made of the records of `first` in this retry. `earlier` is the last attempt that was or may have been
    /// appended.
    pub fn outcome(
        &self,
        first: &BatchAttempt<'_>,
        earlier: Option<&BatchAttempt<'_>>,
    ) -> Option<String> {
        let offsets = self.batch.offsets.as_ref()?;
        let retried = self.batch.records.min(first.batch.records);
        let end = Offset(offsets.start.0.saturating_add_unsigned(retried));
        let at = offsets_text(&(offsets.start..end));
        let Some(earlier) = earlier else {
            return Some(format!("The records are at {at}."));
        };
        let is_idempotent = self.batch.sequence.is_some();
        let has_same_sequence = is_idempotent && self.batch.sequence == earlier.batch.sequence;
        // Another leader may not have the earlier copy.
        let has_earlier_copy = earlier.was_appended() == Some(true)
            && earlier.entry.row.broker == self.entry.row.broker;
        let reason = match self.batch.sequence {
            None => "The producer is not idempotent",
            Some(_) if has_same_sequence => "The broker no longer knew the sequence",
            Some(_) => "The producer id or epoch has changed",
        };
        let earlier_offsets = earlier.batch.offsets.as_ref();
        let is_elsewhere = earlier_offsets.is_some_and(|earlier| earlier.start != offsets.start);
        let is_overwritten = earlier_offsets
            .is_some_and(|earlier| earlier.start < offsets.end && offsets.start < earlier.end);
        Some(
            match (has_same_sequence && !is_elsewhere, has_earlier_copy) {
                (true, true) => format!(
                    "The broker recognised the duplicate by its sequence, so the records are in the log once, at {at}."
                ),
                (true, false) => {
                    format!(
                        "The sequence prevents a duplicate, so the records are in the log once, at {at}."
                    )
                }
                (false, _) if is_overwritten => format!("The records are at {at}."),
                (false, true) => format!(
                    "{reason}, so the broker wrote the records again, at {at}: they are in the log twice."
                ),
                (false, false) => {
                    format!("The records are at {at}. {reason}, so they may be in the log twice.")
                }
            },
        )
    }
}
