//! Finds in the history of a run why one record was lost, duplicated or reordered.
//!
//! A cause states only what the requests show. If they fit no known pattern, there is none.

mod shares;

use std::collections::BTreeMap;

use klar_base::ids::Offset;

use crate::history::{
    ACKS_ALL, HistoryEntry, HistoryEvent, OutputWrite, RequestOutcome, RunHistory, TransactionEnd,
    acks_text,
};
use crate::identity::IdentifiedRecord;

const FIX_ACKS: &str = "Set acks=all.";
const FIX_IDEMPOTENCE: &str = "Set enable.idempotence=true.";
const FIX_OWN_RETRY: &str = "Leave retries to the producer, with a long delivery.timeout.ms: idempotence does not \
                             cover a record that the program sends again.";
const FIX_SEND_ERRORS: &str = "Check the result of every send, and retry or stop on an error.";
const FIX_COMMIT_AFTER_SEND: &str =
    "Commit offsets only after every send has succeeded, with enable.auto.commit=false.";
const FIX_COMMIT_AFTER_STORE: &str =
    "Commit offsets only after the records are stored, with enable.auto.commit=false.";
const FIX_REWIND: &str = "After an abort, seek back to the committed offsets, or exit.";
const FIX_GROUP: &str =
    "Keep group.id the same across restarts, and resume from its committed offsets.";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordDiagnosis {
    pub cause: String,
    pub fix: Option<&'static str>,
    /// The indexes of the history's entries that show the cause.
    pub evidence: Vec<usize>,
}

/// A time that the program sent a record.
#[derive(Debug, Clone, Copy)]
pub struct WriteAttempt<'a> {
    /// The index of the entry in the history.
    pub index: usize,
    pub write: &'a OutputWrite,
    /// Where the response put the record.
    pub offset: Option<Offset>,
}

/// Everything that is known about one record.
#[derive(Debug, Clone, Copy)]
pub struct RecordHistory<'a> {
    pub history: &'a RunHistory,
    /// The record's id as a sentence shows it.
    pub name: &'a str,
    pub input: Option<&'a IdentifiedRecord>,
    /// In the order of the history. An observed output has none.
    pub attempts: &'a [WriteAttempt<'a>],
    pub is_observed: bool,
}

fn diagnosis(
    cause: String,
    fix: impl Into<Option<&'static str>>,
    evidence: impl IntoIterator<Item = usize>,
) -> Option<RecordDiagnosis> {
    let mut evidence: Vec<usize> = evidence.into_iter().collect();
    evidence.sort_unstable();
    evidence.dedup();
    let fix = fix.into();
    Some(RecordDiagnosis {
        cause,
        fix,
        evidence,
    })
}

/// What an entry did to the program, as the start of a sentence.
fn interruption_text(entry: &HistoryEntry) -> Option<String> {
    match &entry.event {
        HistoryEvent::ProgramKilled => Some("The program was killed".into()),
        HistoryEvent::ProgramExited { how, .. } => Some(format!("The program exited {how}")),
        HistoryEvent::MemberEvicted => Some("The program lost its partitions".into()),
        _ => None,
    }
}

/// What became of a write that the program did not see succeed, as a clause.
fn failure_text(outcome: RequestOutcome) -> Option<String> {
    match outcome {
        RequestOutcome::Failed(error) => Some(format!("failed with {}", error.name())),
        RequestOutcome::ResponseLost => Some("lost its response".into()),
        RequestOutcome::Pending | RequestOutcome::NoResponse => Some("got no response".into()),
        RequestOutcome::Succeeded | RequestOutcome::Discarded => None,
    }
}

impl RecordHistory<'_> {
    fn entry(&self, index: usize) -> &HistoryEntry {
        &self.history.entries[index]
    }

    fn find(&self, from: usize, is_wanted: impl Fn(&HistoryEntry) -> bool) -> Option<usize> {
        let found = self.history.from(from).find(|(_, entry)| is_wanted(entry));
        found.map(|(index, _)| index)
    }

    /// The first Fetch response from this index on that has the record's input.
    fn read_after(&self, from: usize) -> Option<usize> {
        let input = self.input?;
        self.find(from, |entry| {
            matches!(&entry.event, HistoryEvent::Read { partition, offsets, .. }
                if *partition == input.partition && offsets.contains(&input.offset))
        })
    }

    /// Whether one process commits the input for several groups, of which any may be the one that produces the output.
    fn has_several_groups(&self) -> bool {
        let mut groups = BTreeMap::new();
        self.history.entries.iter().any(|entry| {
            let group = entry.commit().map(|commit| &commit.group);
            group.is_some_and(|group| *groups.entry(entry.process).or_insert(group) != group)
        })
    }

    /// The first commit that took effect and lies beyond the record's input.
    fn covering_commit(&self) -> Option<usize> {
        let input = self.input.filter(|_| !self.has_several_groups())?;
        let mut commits = self.history.from(0).filter(|(index, entry)| {
            let offset = entry
                .commit()
                .and_then(|one| one.offsets.get(&input.partition));
            offset > Some(&input.offset)
                && entry.outcome.is_work_done()
                && (self.history.transaction_end(*index))
                    .is_none_or(|end| matches!(end, TransactionEnd::Committed(_)))
        });
        commits.next().map(|(index, _)| index)
    }

    pub fn diagnose_loss(&self) -> Option<RecordDiagnosis> {
        if self.is_from_share_group() {
            return (self.lost_after_acknowledgement()).or_else(|| self.lost_in_share_group());
        }
        (self.lost_after_acknowledgement())
            .or_else(|| self.lost_in_aborted_transaction())
            .or_else(|| self.lost_after_error())
            .or_else(|| self.lost_in_crash())
            .or_else(|| self.never_sent())
    }

    fn lost_after_acknowledgement(&self) -> Option<RecordDiagnosis> {
        let attempt = self.attempts.last()?;
        let (index, write) = (attempt.index, attempt.write);
        let (broker, outcome) = (write.broker, self.entry(index).outcome);
        if write.acks == 0 && outcome != RequestOutcome::Discarded {
            let cause =
                "It was sent with acks=0, so the producer never learned that it was not stored.";
            return diagnosis(cause.into(), FIX_ACKS, [index]);
        }
        if outcome != RequestOutcome::Succeeded || write.transactional_id.is_some() {
            return None;
        }
        let is_kill = |entry: &HistoryEntry| matches!(entry.event, HistoryEvent::BrokerKilled(killed) if killed == broker);
        // A broker may acknowledge a request between the command to kill it and its death.
        let kill = self.find(0, is_kill)?;
        let cause = format!(
            "Broker {broker} acknowledged it with {}, and was killed before a follower had it.",
            acks_text(write.acks)
        );
        let fix = match write.acks {
            ACKS_ALL => "Set min.insync.replicas=2, and leave unclean leader elections off.",
            _ => FIX_ACKS,
        };
        diagnosis(cause, fix, [index, kill])
    }

    fn lost_in_aborted_transaction(&self) -> Option<RecordDiagnosis> {
        let index = self.attempts.last()?.index;
        let TransactionEnd::Aborted(abort) = self.history.transaction_end(index)? else {
            return None;
        };
        let cause = "Its transaction was aborted, and the program did not send it again";
        match self.covering_commit() {
            Some(commit) => {
                let cause = format!("{cause}, but committed a later offset.");
                diagnosis(cause, FIX_REWIND, [index, abort, commit])
            }
            None => diagnosis(
                format!("{cause}."),
                self.input.map(|_| FIX_REWIND),
                [index, abort],
            ),
        }
    }

    fn lost_after_error(&self) -> Option<RecordDiagnosis> {
        let index = self.attempts.last()?.index;
        let failure = failure_text(self.entry(index).outcome)?;
        let mut cause = format!("Its last write {failure}, and the program did not send it again.");
        let commit = self.covering_commit();
        if commit.is_some() {
            cause += " Its input was committed all the same.";
        }
        let fix = match commit {
            Some(commit) if commit < index => FIX_COMMIT_AFTER_SEND,
            _ => FIX_SEND_ERRORS,
        };
        diagnosis(cause, fix, [index].into_iter().chain(commit))
    }

    fn lost_in_crash(&self) -> Option<RecordDiagnosis> {
        let last_attempt = self.attempts.last().map(|attempt| attempt.index);
        let from = last_attempt.or_else(|| self.read_after(0)).unwrap_or(0);
        let end = self.find(from, HistoryEntry::is_program_end)?;
        let interruption = interruption_text(self.entry(end))?;
        let is_stored = |index: usize| {
            let is_abandoned =
                self.history.transaction_end(index) == Some(TransactionEnd::Abandoned);
            self.entry(index).outcome.is_work_done() && !is_abandoned
        };
        // A consumer that exits by itself has had its chance to write the record.
        let has_finished = matches!(self.entry(end).event, HistoryEvent::ProgramExited { is_success, .. } if is_success);
        if last_attempt.is_some_and(is_stored) || has_finished && self.input.is_some() {
            return None;
        }
        let evidence = [end].into_iter().chain(last_attempt);
        match self.covering_commit() {
            Some(commit) if commit < end => {
                let (done, fix) = if self.is_observed {
                    ("it was stored", FIX_COMMIT_AFTER_STORE)
                } else {
                    ("its output was written", FIX_COMMIT_AFTER_SEND)
                };
                let (name, interruption) = (self.name, interruption.to_lowercase());
                let cause = format!(
                    "The offset of {name} was committed before {done}, and then {interruption}."
                );
                diagnosis(cause, fix, evidence.chain([commit]))
            }
            _ if self.input.is_some()
                && self.read_after(end).is_none()
                && !self.has_several_groups() =>
            {
                let cause = format!(
                    "{interruption} before it had committed the offset of {}, and did not read it again.",
                    self.name
                );
                diagnosis(cause, FIX_GROUP, evidence)
            }
            _ if self.input.is_none() && !self.is_observed => {
                let cause =
                    format!("{interruption} before it was written, and did not send it later.");
                diagnosis(cause, None, evidence)
            }
            _ => None,
        }
    }

    fn never_sent(&self) -> Option<RecordDiagnosis> {
        let (read, commit) = (self.read_after(0)?, self.covering_commit()?);
        if !self.attempts.is_empty() {
            return None;
        }
        let sent = if self.is_observed {
            "stored it"
        } else {
            "sent its output"
        };
        let cause = format!("The program fetched it and committed its offset, but never {sent}.");
        let is_abort = |entry: &HistoryEntry| matches!(entry.event, HistoryEvent::EndTransaction { is_commit, .. } if !is_commit);
        let abort = self.find(read, is_abort).filter(|abort| *abort < commit);
        let evidence = [read, commit].into_iter().chain(abort);
        diagnosis(cause, abort.map(|_| FIX_REWIND), evidence)
    }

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
            self.read_twice(first.index, second.index, Some(first))
        };
        read_twice.or_else(|| self.sent_twice(first, second))
    }

    /// The attempts that account for the copies, or `None` if the history leaves that open.
    fn stored_attempts(&self, copies: &[&IdentifiedRecord]) -> Option<Vec<WriteAttempt<'_>>> {
        let is_copy = |attempt: &WriteAttempt<'_>| {
            let place = attempt
                .offset
                .map(|offset| (attempt.write.partition, offset));
            copies
                .iter()
                .any(|one| Some((one.partition, one.offset)) == place)
        };
        // The broker recognises the retry of an idempotent batch, and responds with the same offset.
        let mut known: Vec<_> = self.attempts.iter().copied().filter(is_copy).collect();
        known.dedup_by_key(|attempt| (attempt.write.partition, attempt.offset));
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

    /// The program fetched the input again between two entries.
    fn read_twice(
        &self,
        after: usize,
        before: usize,
        first: Option<&WriteAttempt<'_>>,
    ) -> Option<RecordDiagnosis> {
        let read = match self.input {
            Some(_) => self.read_after(after + 1),
            None => self.rewind_after(after),
        };
        let read = read.filter(|read| *read < before)?;
        let interruption = self.find(after, |entry| interruption_text(entry).is_some());
        let interruption = interruption.filter(|index| *index < read);
        let evidence = [after, read].into_iter().chain(interruption);
        let evidence = evidence.chain(first.map(|_| before));
        if let Some(commit) = self.covering_commit().filter(|commit| *commit < read) {
            let cause = "The program read its input again, although it had committed the offset.";
            return diagnosis(cause.into(), FIX_GROUP, evidence.chain([commit]));
        }
        let written = if self.is_observed {
            "stored"
        } else {
            "written"
        };
        let mut cause = match interruption.and_then(|index| interruption_text(self.entry(index))) {
            Some(interruption) => format!(
                "{interruption} after {} was {written} and before its offset was committed, so it read the input again.",
                self.name
            ),
            None => format!(
                "The program read its input again after {} was {written}.",
                self.name
            ),
        };
        let is_outside = |entry: &HistoryEntry| {
            (entry.commit()).is_some_and(|commit| commit.transactional_id.is_none())
        };
        let end = first.and_then(|first| self.history.transaction_end(first.index));
        let fix = match end {
            None if self.is_observed => {
                "Store each id only once, or store the offsets together with the results."
            }
            None => "Write the output and commit the offsets in one transaction.",
            Some(TransactionEnd::Committed(end)) if self.find(0, is_outside).is_some() => {
                cause += " Its offsets are committed outside the transaction.";
                let fix = "Send the offsets to the transaction instead of committing them with the consumer.";
                return diagnosis(cause, fix, evidence.chain([end]));
            }
            Some(_) => return diagnosis(cause, None, evidence),
        };
        diagnosis(cause, fix, evidence)
    }

    /// The first Fetch response after this index that goes back in its partition.
    fn rewind_after(&self, after: usize) -> Option<usize> {
        let mut ends = BTreeMap::new();
        self.history.from(0).find_map(|(index, entry)| {
            let HistoryEvent::Read {
                partition, offsets, ..
            } = &entry.event
            else {
                return None;
            };
            let end = ends.insert(*partition, offsets.end)?;
            (index > after && offsets.start < end).then_some(index)
        })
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
            return diagnosis(cause, None, evidence.chain([end]));
        }
        if let Some(TransactionEnd::Committed(end) | TransactionEnd::Unknown(end)) =
            self.history.transaction_end(first.index)
            && self.entry(end).outcome != RequestOutcome::Succeeded
        {
            let cause = "Its transaction was committed, but the program got no response to EndTxn, and sent it \
                         again in a new transaction.";
            let fix = "After a commit times out, call commit again. Do not abort, and do not send the records again.";
            return diagnosis(cause.into(), fix, evidence.chain([end]));
        }
        let first_write = match self.entry(first.index).outcome {
            RequestOutcome::ResponseLost => "The response to the first write was lost".to_owned(),
            RequestOutcome::Succeeded => {
                let cause =
                    "The first write was acknowledged, and the program sent it again all the same.";
                return diagnosis(
                    cause.into(),
                    "Send again only the records that failed.",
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
            let cause = format!("The program sent {later_name} before {name}.");
            let fix = if self.is_from_share_group() {
                "A share group does not keep the order of records. Use a consumer group."
            } else {
                "Process the records of one key one after the other."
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
fn retry_text(first: &WriteAttempt<'_>) -> (&'static str, &'static str) {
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

#[cfg(test)]
mod tests;
