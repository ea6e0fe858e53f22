//! Finds why a record was duplicated or reordered.

use klar_libraries::ClientSetting;

use super::CheckFix::{self, InWords, WithSetting};
use super::{
    RecordDiagnosis, RecordHistory, WriteAttempt, diagnosis, failure_text, interruption_text,
};
use crate::history::{HistoryEntry, HistoryEvent, RequestOutcome, TransactionEnd};
use crate::identity::IdentifiedRecord;

pub(super) const FIX_IDEMPOTENCE: CheckFix =
    WithSetting("Turn on idempotence", ClientSetting::Idempotence);
pub(super) const FIX_OWN_RETRY: CheckFix = WithSetting(
    "Idempotence covers only the producer's own retries. If the program sends a record again, leave that to the producer, and let it try for longer",
    ClientSetting::DeliveryTimeout,
);
const FIX_TRANSACTION: CheckFix =
    CheckFix::UseTransactions("Write the output and commit the offsets in one transaction");

impl RecordHistory<'_> {
    /// `copies` are the record's places in the output.
    pub fn diagnose_duplicate(&self, copies: &[&IdentifiedRecord]) -> Option<RecordDiagnosis> {
        if self.is_observed && self.is_from_share_group() {
            return self.delivered_again(None);
        }
        if self.is_observed {
            return self.read_twice(self.read_after(0)?, usize::MAX, None);
        }
        let stored = self.stored_attempts(copies)?;
        let (first, second) = (stored.first()?, stored.get(1)?);
        let read_twice = if self.is_from_share_group() {
            self.delivered_again(Some((first.index, second.index)))
        } else {
            self.open_during_rebalance(first, second)
                .or_else(|| self.written_by_zombie(first, second))
                .or_else(|| self.read_twice(first.index, second.index, Some(first)))
        };
        read_twice.or_else(|| self.sent_twice(first, second))
    }

    /// The attempts that account for the copies, or `None` if the history leaves that open.
    fn stored_attempts(&self, copies: &[&IdentifiedRecord]) -> Option<Vec<WriteAttempt<'_>>> {
        let is_copy = |attempt: &WriteAttempt<'_>| {
            let place = attempt
                .offset
                .map(|offset| (attempt.write.partition.index, offset));
            copies
                .iter()
                .any(|one| Some((one.partition.index, one.offset)) == place)
        };
        // The broker recognises the retry of an idempotent batch, and responds with the same offset.
        let mut known: Vec<_> = self.attempts.iter().copied().filter(is_copy).collect();
        known.dedup_by_key(|attempt| (attempt.write.partition.index, attempt.offset));
        // A write without a response may be stored. So may one that failed, such as with a timeout, but that is rarer.
        let may_be_stored: [fn(&HistoryEntry) -> bool; 3] = [
            |_| false,
            |entry| {
                !matches!(
                    entry.outcome,
                    RequestOutcome::Failed(_) | RequestOutcome::Discarded
                )
            },
            |entry| entry.outcome != RequestOutcome::Discarded && entry.rule.is_none(),
        ];
        may_be_stored.into_iter().find_map(|may_be_stored| {
            let unknown = self.attempts.iter().filter(|attempt| {
                let sequence = attempt.write.sequence;
                let is_retried =
                    sequence.is_some() && known.iter().any(|one| one.write.sequence == sequence);
                attempt.offset.is_none() && !is_retried && may_be_stored(self.entry(attempt.index))
            });
            let mut all: Vec<_> = unknown.chain(&known).copied().collect();
            all.sort_by_key(|attempt| attempt.index);
            (all.len() == copies.len()).then_some(all)
        })
    }

    /// A paused instance and its successor have both written the record, without transactions.
    fn written_by_zombie(
        &self,
        first: &WriteAttempt<'_>,
        second: &WriteAttempt<'_>,
    ) -> Option<RecordDiagnosis> {
        let pause = self.find(0, |entry| {
            matches!(entry.event, HistoryEvent::ProgramPaused)
        })?;
        let is_paused = |attempt: &WriteAttempt<'_>| {
            self.entry(attempt.index).process == self.entry(pause).process
        };
        if is_paused(first) == is_paused(second) || first.write.transactional_id.is_some() {
            return None;
        }
        let cause = "The program was paused and replaced, and both instances wrote it.";
        diagnosis(
            cause.into(),
            FIX_TRANSACTION,
            [pause, first.index, second.index],
        )
    }

    /// The program fetched the input again between two entries.
    fn read_twice(
        &self,
        after: usize,
        before: usize,
        first: Option<&WriteAttempt<'_>>,
    ) -> Option<RecordDiagnosis> {
        let read = match self.input {
            Some(_) => self.read_after(after + 1),
            None => self.history.rewind_after(after),
        };
        let read = read.filter(|read| *read < before)?;
        let interruption = self.find(after, |entry| interruption_text(entry).is_some());
        let interruption = interruption.filter(|index| *index < read);
        // A commit that failed or never arrived is a part of the story too.
        let attempted = (after..read).find(|index| self.entry(*index).commit().is_some());
        let evidence = [after, read]
            .into_iter()
            .chain(interruption)
            .chain(attempted);
        let evidence = evidence.chain(first.map(|_| before));
        if self.entry(read).process != self.entry(after).process
            && let Some(found) = self.in_new_group(after, "read the input again", evidence.clone())
        {
            return Some(found);
        }
        if let Some(commit) = self.covering_commit().filter(|commit| *commit < read) {
            let cause = "The program or its client library read its input again, although it had committed the offset.";
            let fix = InWords(
                "Resume from the committed offsets: do not seek back, and never commit a lower offset than before.",
            );
            let last = (commit..read).rfind(|index| self.entry(*index).commit().is_some());
            return diagnosis(cause.into(), fix, evidence.chain([commit]).chain(last));
        }
        let written = if self.is_observed {
            "stored"
        } else {
            "written"
        };
        let mut cause = match interruption.and_then(|index| interruption_text(self.entry(index))) {
            // Without the record's input, the requests do not show whether that was committed.
            Some(interruption) if self.input.is_none() => format!(
                "{interruption} after {} was {written}, and some input was read again.",
                self.name
            ),
            Some(interruption) => format!(
                "{interruption} after {} was {written} and before its offset was committed, so the input was read again.",
                self.name
            ),
            None => format!(
                "The program or its client library read the input again after {} was {written}.",
                self.name
            ),
        };
        let fix = match self.entry(after).transactional_id() {
            None if self.is_observed => {
                InWords("Store each id only once, or store the offsets together with the results.")
            }
            None => FIX_TRANSACTION,
            Some(_) => {
                let (reason, fix) = self.missing_offsets(after)?;
                cause = format!("{cause} {reason}");
                fix
            }
        };
        diagnosis(cause, fix, evidence)
    }

    fn sent_twice(
        &self,
        first: &WriteAttempt<'_>,
        second: &WriteAttempt<'_>,
    ) -> Option<RecordDiagnosis> {
        let evidence = [first.index, second.index].into_iter();
        let end = self.find(first.index, HistoryEntry::is_program_end);
        if let Some(end) = end.filter(|end| *end < second.index) {
            let interruption = interruption_text(self.entry(end))?;
            let cause = format!(
                "{interruption} after the first write, and sent it again when it was restarted."
            );
            let fix = InWords(
                "Idempotence does not outlast a restart. Find out from the output where to resume, or let the \
                 consumers drop duplicates.",
            );
            return diagnosis(cause, fix, evidence.chain([end]));
        }
        if let Some(TransactionEnd::Committed(end) | TransactionEnd::Unknown(end)) =
            self.history.transaction_end(first.index)
            && self.entry(end).outcome != RequestOutcome::Succeeded
        {
            let cause = "Its transaction was committed, but the program got no response to EndTxn, and sent it \
                         again in a new transaction.";
            let fix = InWords(
                "After a commit times out, call commit again. Do not abort, and do not send the records again.",
            );
            return diagnosis(cause.into(), fix, evidence.chain([end]));
        }
        let first_write = match self.entry(first.index).outcome {
            RequestOutcome::ResponseLost => "The response to the first write was lost".to_owned(),
            // Input that was read again explains the second write better, even if its cause is unknown.
            RequestOutcome::Succeeded
                if self
                    .reads()
                    .any(|read| (first.index..second.index).contains(&read)) =>
            {
                return None;
            }
            RequestOutcome::Succeeded => {
                let cause = "The first write was acknowledged, and the program or its client library sent it again all the same.";
                return diagnosis(
                    cause.into(),
                    InWords("Send again only the records that failed."),
                    evidence,
                );
            }
            outcome => format!("The first write {} but was stored", failure_text(outcome)?),
        };
        let (again, fix) = retry_text(first);
        diagnosis(format!("{first_write}, and {again}."), fix, evidence)
    }

    /// This record should precede `later` in the output, but follows it.
    pub fn diagnose_reordering(&self, later: &RecordHistory<'_>) -> Option<RecordDiagnosis> {
        let (name, later_name) = (self.name, later.name);
        let (first, later_first) = (self.attempts.first()?, later.attempts.first()?);
        if later_first.index <= first.index {
            let cause =
                format!("The program or its client library sent {later_name} before {name}.");
            let fix = if self.is_from_share_group() {
                InWords("A share group does not keep the order of records. Use a consumer group.")
            } else {
                InWords("Process the records of one key one after the other.")
            };
            return diagnosis(cause, fix, [later_first.index, first.index]);
        }
        let failure = failure_text(self.entry(first.index).outcome)?;
        let is_done = |one: &&WriteAttempt<'_>| self.entry(one.index).outcome.is_work_done();
        let overtaking = later.attempts.iter().find(is_done)?;
        let retry = self
            .attempts
            .iter()
            .find(|one| one.index > overtaking.index)?;
        let (again, fix) = retry_text(first);
        let cause = format!(
            "The write of {name} {failure}, that of {later_name} succeeded, and then {again}."
        );
        diagnosis(cause, fix, [first.index, overtaking.index, retry.index])
    }
}

/// Who repeated a write, as a clause, and the fix for that.
fn retry_text(first: &WriteAttempt<'_>) -> (&'static str, CheckFix) {
    match first.write.sequence {
        None => (
            "the producer sent it again without idempotence",
            FIX_IDEMPOTENCE,
        ),
        Some(_) => (
            "it was sent again with a new sequence number or producer id",
            FIX_OWN_RETRY,
        ),
    }
}
