//! Finds why a record that came through a share group (KIP-932) was lost or duplicated.

use klar_libraries::ClientSetting;
use klar_model::AcknowledgeType;
use klar_protocol::ApiKey;

use super::CheckFix::{self, InWords, WithSetting};
use super::{RecordDiagnosis, RecordHistory, diagnosis, failure_text, interruption_text};
use crate::history::{HistoryEntry, HistoryEvent, RequestOutcome, TransactionEnd};

const FIX_ACCEPT_LATER: CheckFix = InWords(
    "Accept a record only when its work is done, and release it if that fails. With implicit \
                                acknowledgement, the next poll accepts every record of the previous one.",
);
const FIX_REJECT: CheckFix = InWords(
    "Release a record whose processing can succeed later, and give the group a dead-letter topic.",
);
const FIX_DELIVERY_LIMIT: CheckFix = InWords(
    "A share group gives up after share.delivery.count.limit deliveries. Retry before you \
                                  release a record or exit, and give the group a dead-letter topic.",
);
const FIX_SAME_GROUP: CheckFix = WithSetting(
    "If the program restarts in a new share group, it begins at the end of the topic. Keep the group the same across restarts",
    ClientSetting::GroupId,
);
const FIX_IDEMPOTENT_WORK: CheckFix = InWords(
    "A share group delivers at least once, and its acknowledgements cannot be part of a \
                                   transaction. Skip ids that are already done, or use a consumer group.",
);

/// The index of an acknowledgement in the history, and what it says about one record.
type RecordAcknowledgement = (usize, AcknowledgeType);

impl RecordHistory<'_> {
    pub(super) fn is_from_share_group(&self) -> bool {
        self.find(0, |entry| entry.delivery_count().is_some())
            .is_some()
    }

    /// The indexes of the responses that delivered the record's input. The program may also read the topic in other ways.
    fn deliveries(&self) -> Vec<usize> {
        self.reads()
            .filter(|read| self.entry(*read).delivery_count().is_some())
            .collect()
    }

    /// The record's acknowledgements from this index on, without renewals.
    fn acknowledgements(&self, from: usize) -> impl Iterator<Item = RecordAcknowledgement> {
        self.history.from(from).filter_map(|(index, entry)| {
            let (input, sent) = (self.input?, entry.acknowledgement()?);
            let mut ranges = sent
                .ranges
                .iter()
                .filter(|_| sent.partition == input.partition);
            let (_, how) = ranges.find(|(range, _)| range.contains(&input.offset))?;
            (*how != AcknowledgeType::Renew).then_some((index, *how))
        })
    }

    pub(super) fn lost_in_share_group(&self) -> Option<RecordDiagnosis> {
        if self.input.is_none() {
            return self.lost_after_error();
        }
        let delivery = self.deliveries().last().copied();
        // One without a response took effect, because the record was not delivered again.
        let mut applied = self
            .acknowledgements(delivery.unwrap_or(0))
            .filter(|(index, _)| {
                !matches!(
                    self.entry(*index).outcome,
                    RequestOutcome::Failed(_) | RequestOutcome::Discarded
                )
            });
        let write = self.attempts.last().map(|attempt| attempt.index);
        let evidence = delivery.into_iter().chain(write);
        match applied.next() {
            Some((accept, AcknowledgeType::Accept)) => self.accepted_too_early(delivery?, accept),
            Some((reject, AcknowledgeType::Reject)) => {
                let cause = "The program rejected it, so it was not delivered again.";
                diagnosis(cause.into(), FIX_REJECT, evidence.chain([reject]))
            }
            release => match delivery.and_then(|index| self.entry(index).delivery_count()) {
                Some(count @ 2..) => {
                    let cause = format!(
                        "It was delivered {count} times without being accepted, and then no more."
                    );
                    diagnosis(
                        cause,
                        FIX_DELIVERY_LIMIT,
                        evidence.chain(release.map(|(index, _)| index)),
                    )
                }
                _ => {
                    let end = self.find(delivery.unwrap_or(0), HistoryEntry::is_program_end)?;
                    let cause = format!(
                        "{} before it had accepted {}, and did not get it after its restart.",
                        interruption_text(self.entry(end))?,
                        self.name
                    );
                    diagnosis(cause, FIX_SAME_GROUP, evidence.chain([end]))
                }
            },
        }
    }

    fn accepted_too_early(&self, delivery: usize, accept: usize) -> Option<RecordDiagnosis> {
        let (name, write) = (self.name, self.attempts.last().map(|attempt| attempt.index));
        let outcome = write.map(|index| self.entry(index).outcome);
        let transaction = write.and_then(|index| self.history.transaction_end(index));
        let end = self.find(accept, HistoryEntry::is_crash);
        let done = if self.is_observed {
            "it was stored"
        } else {
            "its output was written"
        };
        let mut cause = if let Some(TransactionEnd::Aborted(_)) = transaction {
            "Its transaction was aborted, and the program accepted it all the same.".to_owned()
        } else if outcome.is_some_and(RequestOutcome::is_work_done)
            && transaction != Some(TransactionEnd::Abandoned)
        {
            return None;
        } else if let Some(end) =
            end.filter(|_| !matches!(outcome, Some(RequestOutcome::Failed(_))))
        {
            let interruption = interruption_text(self.entry(end))?.to_lowercase();
            format!("{name} was accepted before {done}, and then {interruption}.")
        } else if let Some(failure) = outcome.and_then(failure_text) {
            format!("Its last write {failure}, and the program accepted it all the same.")
        } else {
            let never = if self.is_observed {
                "stored it"
            } else {
                "sent its output"
            };
            format!("The program accepted it, but never {never}.")
        };
        if self.entry(accept).acknowledgement()?.api == ApiKey::ShareFetch {
            cause += " The acknowledgement was part of the next fetch.";
        }
        let evidence = [delivery, accept].into_iter().chain(write).chain(end);
        diagnosis(cause, FIX_ACCEPT_LATER, evidence)
    }

    /// `writes` are the indexes of the two writes that were stored. An observed output has none.
    pub(super) fn delivered_again(
        &self,
        writes: Option<(usize, usize)>,
    ) -> Option<RecordDiagnosis> {
        let mut deliveries = self.deliveries();
        deliveries.retain(|delivery| writes.is_none_or(|(_, second)| *delivery < second));
        let again = deliveries.pop()?;
        // A client that fetches ahead can get the record again before it has written it once.
        let before_write = |delivery: &&usize| writes.is_none_or(|(first, _)| **delivery < first);
        let previous = *deliveries.iter().rfind(before_write)?;
        if let Some((first, _)) = writes.filter(|(first, _)| again < *first) {
            let first = self.entry(first);
            if first.outcome != RequestOutcome::Succeeded
                || first.process != self.entry(previous).process
            {
                return None;
            }
        }
        let (reason, index) = self.why_returned(previous, again).unzip();
        let cause = match reason {
            Some(reason) => format!("{reason}, so it was delivered again."),
            None => "The share group delivered it again.".to_owned(),
        };
        let writes = writes.into_iter().flat_map(<[usize; 2]>::from);
        diagnosis(
            cause,
            FIX_IDEMPOTENT_WORK,
            [previous, again].into_iter().chain(index).chain(writes),
        )
    }

    /// Why the record became available between two deliveries, as the start of a sentence, and the entry that shows it.
    fn why_returned(&self, previous: usize, again: usize) -> Option<(String, usize)> {
        let name = self.name;
        let event = |is_wanted: fn(&HistoryEntry) -> bool| {
            self.find(previous, is_wanted)
                .filter(|index| *index < again)
        };
        if let Some(index) = event(|entry| matches!(entry.event, HistoryEvent::LocksExpired)) {
            return Some((
                format!("The lock on {name} expired before the program had accepted it"),
                index,
            ));
        }
        let sent = self
            .acknowledgements(previous)
            .next()
            .filter(|(index, _)| *index < again);
        if let Some((index, AcknowledgeType::Release)) = sent {
            return Some((format!("The program released {name}"), index));
        }
        if let Some(index) = event(HistoryEntry::is_program_end) {
            let interruption = interruption_text(self.entry(index))?;
            return Some((
                format!("{interruption} before the broker had its acknowledgement of {name}"),
                index,
            ));
        }
        if let Some((index, _)) = sent {
            let outcome = self.entry(index).outcome;
            let failure = match outcome {
                RequestOutcome::Discarded => "never reached the broker".to_owned(),
                _ => failure_text(outcome)?,
            };
            return Some((format!("The acknowledgement of {name} {failure}"), index));
        }
        if let Some(index) = event(|entry| matches!(entry.event, HistoryEvent::BrokerKilled(_))) {
            return Some((
                format!("A broker was killed while the program held {name}"),
                index,
            ));
        }
        let index = event(|entry| {
            entry.acknowledgement().is_some()
                && matches!(
                    entry.outcome,
                    RequestOutcome::ResponseLost | RequestOutcome::Discarded
                )
        })?;
        Some((
            format!("A connection closed while the program held {name}"),
            index,
        ))
    }
}
