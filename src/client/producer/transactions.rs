//! A producer's transactions: what may be done when, and how each one ends (KIP-98).
//!
//! The protocol is that of transaction version 2 (KIP-890): a partition joins the transaction with the first batch
//! sent to it, a group with its offsets, and the answer to the end brings the epoch of the next transaction. So a
//! batch that arrives late belongs to no later transaction.
//!
//! A record or an offset that fails makes the transaction fail: then it can only be aborted. An end whose outcome is
//! unknown is asked for again until a coordinator answers.

use std::collections::{BTreeMap, VecDeque};

use klar_base::ids::{Offset, PartitionIndex, Time};
use thiserror::Error;

use super::coordinators::{Coordinators, Request};
use super::{Homeless, Producer, ProducerConfig};
use crate::CallError;

/// What a producer with a `transactional.id` does now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionPhase {
    /// It asks its coordinator for a producer id, which fences and aborts what an earlier producer left open.
    Starting,
    /// A transaction may begin.
    Ready,
    /// It takes records and offsets.
    Open,
    /// Something of the transaction failed: it can only be aborted.
    Failed,
    Committing,
    Aborting,
    /// It is fenced or was refused for good: only a new producer goes on.
    Over,
}

/// What became of a transaction, or of its producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionEvent {
    /// The first transaction may begin.
    Ready,
    Committed,
    Aborted,
    /// The transaction cannot commit any more; [`Producer::abort`] ends it.
    Failed(CallError),
    /// The producer takes nothing any more.
    Over {
        error: CallError,
        /// A commit was under way, and no answer said whether it took effect.
        may_be_committed: bool,
    },
}

/// A verb that does not fit the phase; `None` is a producer without a `transactional.id`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("{}", .0.map_or("the producer has no transactional.id", TransactionPhase::words))]
pub struct OutOfTurn(pub Option<TransactionPhase>);

/// Which member of which group has read the records whose offsets a transaction commits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMetadata {
    pub group_id: String,
    /// Empty for offsets that no member commits.
    pub member_id: String,
    /// The group's generation or the member's epoch; −1 for offsets that no member commits.
    pub generation: i32,
    pub instance_id: Option<String>,
}

/// Offsets of one group that wait for their coordinator.
pub(super) struct GroupOffsets {
    pub group: GroupMetadata,
    pub offsets: BTreeMap<(String, PartitionIndex), Offset>,
    since: Time,
}

pub(super) struct Transactions {
    pub id: String,
    pub timeout_ms: i32,
    pub phase: TransactionPhase,
    /// Something of the transaction was sent, so its coordinator may know of it.
    pub started: bool,
    /// Nobody said what became of an attempt to end it.
    pub ambiguous: bool,
    pub offsets: VecDeque<GroupOffsets>,
    pub coordinators: Coordinators,
    pub events: VecDeque<TransactionEvent>,
}

impl TransactionPhase {
    fn words(self) -> &'static str {
        match self {
            TransactionPhase::Starting => "the producer has no producer id yet",
            TransactionPhase::Ready => "no transaction is open",
            TransactionPhase::Open => "a transaction is open already",
            TransactionPhase::Failed => "the transaction failed and can only be aborted",
            TransactionPhase::Committing => "the transaction is being committed",
            TransactionPhase::Aborting => "the transaction is being aborted",
            TransactionPhase::Over => "the producer was fenced or refused for good",
        }
    }
}

impl GroupMetadata {
    /// Offsets that no member commits: the coordinator takes them only while the group has no members.
    pub fn without_member(group_id: &str) -> GroupMetadata {
        GroupMetadata {
            group_id: group_id.to_owned(),
            member_id: String::new(),
            generation: -1,
            instance_id: None,
        }
    }
}

impl Producer {
    /// A producer that writes in transactions. Its coordinator aborts one that stays open for longer than
    /// `timeout_ms` (`transaction.timeout.ms`), and fences its producer.
    ///
    /// # Errors
    /// [`CallError::Settings`]: no idempotence, an empty id, a timeout below 1 ms.
    pub fn transactional(
        config: ProducerConfig,
        transactional_id: &str,
        timeout_ms: i32,
    ) -> Result<Producer, CallError> {
        let wrong = if !config.idempotence {
            "transactions need an idempotent producer"
        } else if transactional_id.is_empty() {
            "transactional.id must not be empty"
        } else if timeout_ms < 1 {
            "transaction.timeout.ms must be above 0"
        } else {
            let mut producer = Producer::new(config);
            producer.transactions = Some(Box::new(Transactions {
                id: transactional_id.to_owned(),
                timeout_ms,
                phase: TransactionPhase::Starting,
                started: false,
                ambiguous: false,
                offsets: VecDeque::new(),
                coordinators: Coordinators::default(),
                events: VecDeque::new(),
            }));
            return Ok(producer);
        };
        Err(CallError::Settings(wrong))
    }

    /// What it does; `None` without a `transactional.id`.
    pub fn transaction_phase(&self) -> Option<TransactionPhase> {
        self.transactions.as_ref().map(|t| t.phase)
    }

    /// The next thing that became of a transaction.
    pub fn poll_transaction(&mut self) -> Option<TransactionEvent> {
        self.transactions.as_mut()?.events.pop_front()
    }

    /// Begins a transaction: records may be sent from now on.
    ///
    /// # Errors
    /// Not [`TransactionPhase::Ready`].
    pub fn begin(&mut self) -> Result<(), OutOfTurn> {
        self.turn(&[TransactionPhase::Ready], TransactionPhase::Open)
    }

    /// Has the transaction commit a group's offsets: each is the next one to read.
    ///
    /// # Errors
    /// Not [`TransactionPhase::Open`].
    pub fn send_offsets(
        &mut self,
        now: Time,
        group: &GroupMetadata,
        offsets: impl IntoIterator<Item = (String, PartitionIndex, Offset)>,
    ) -> Result<(), OutOfTurn> {
        self.turn(&[TransactionPhase::Open], TransactionPhase::Open)?;
        let offsets = offsets.into_iter().map(|(t, p, offset)| ((t, p), offset));
        let offsets: BTreeMap<_, _> = offsets.collect();
        let Some(transactions) = self.transactions.as_mut().filter(|_| !offsets.is_empty()) else {
            return Ok(());
        };
        // What is under way is the first; its answer must find it as it was sent.
        let waiting = transactions.offsets.iter_mut().skip(1).last();
        match waiting.filter(|last| last.group == *group) {
            Some(last) => last.offsets.extend(offsets),
            None => transactions.offsets.push_back(GroupOffsets {
                group: group.clone(),
                offsets,
                since: now,
            }),
        }
        Ok(())
    }

    /// Commits once everything handed over is delivered. [`TransactionEvent`] says what became of it.
    ///
    /// # Errors
    /// Not [`TransactionPhase::Open`].
    pub fn commit(&mut self) -> Result<(), OutOfTurn> {
        self.turn(&[TransactionPhase::Open], TransactionPhase::Committing)?;
        self.flush();
        Ok(())
    }

    /// Aborts: records that were not sent fail, and nobody who reads committed records sees the others.
    ///
    /// # Errors
    /// Neither [`TransactionPhase::Open`] nor [`TransactionPhase::Failed`].
    pub fn abort(&mut self) -> Result<(), OutOfTurn> {
        let from = [TransactionPhase::Open, TransactionPhase::Failed];
        self.turn(&from, TransactionPhase::Aborting)
    }

    /// What a coordinator answered last when it could not do what it was asked; empty if it could.
    pub fn coordinator_trouble(&self) -> &str {
        let transactions = self.transactions.as_ref();
        transactions.map_or("", |t| t.coordinators.trouble())
    }

    fn turn(&mut self, from: &[TransactionPhase], to: TransactionPhase) -> Result<(), OutOfTurn> {
        match &mut self.transactions {
            Some(transactions) if from.contains(&transactions.phase) => {
                transactions.phase = to;
                Ok(())
            }
            other => Err(OutOfTurn(other.as_ref().map(|t| t.phase))),
        }
    }

    /// Whether records may be handed over.
    pub(super) fn takes_records(&self) -> bool {
        let phase = self.transaction_phase();
        phase.is_none_or(|phase| phase == TransactionPhase::Open)
    }

    /// A record or an offset of the open transaction failed.
    pub(super) fn fail_transaction(&mut self, error: &CallError) {
        let is_open =
            |phase| matches!(phase, TransactionPhase::Open | TransactionPhase::Committing);
        if let Some(transactions) = &mut self.transactions
            && is_open(transactions.phase)
        {
            transactions.phase = TransactionPhase::Failed;
            transactions.offsets.clear();
            let failed = TransactionEvent::Failed(error.clone());
            transactions.events.push_back(failed);
        }
    }

    /// Ends the records that wait for a transaction that will not commit.
    pub(super) fn give_up_records(&mut self, now: Time) {
        use TransactionPhase::{Aborting, Failed, Over};
        if !matches!(self.transaction_phase(), Some(Failed | Aborting | Over)) || self.is_idle() {
            return;
        }
        for Homeless { id, since, record } in std::mem::take(&mut self.homeless) {
            self.fail_record(now, id, since, record, CallError::Aborted);
        }
        let mut unsent = Vec::new();
        for (topic, queues) in &mut self.topics {
            for (partition, queue) in queues {
                while let Some(batch) = queue.take_oldest() {
                    unsent.push((topic.clone(), *partition, batch));
                }
            }
        }
        for (topic, partition, batch) in unsent {
            self.finish(now, &topic, partition, batch, Err(CallError::Aborted));
        }
    }

    /// Asks coordinators for what is due.
    pub(super) fn step_transactions(&mut self, now: Time) {
        use TransactionPhase::{Aborting, Committing, Open, Starting};
        self.expire_offsets(now);
        let all_delivered = self.is_idle();
        let Some(transactions) = &self.transactions else {
            return;
        };
        if transactions.coordinators.is_busy(now) {
            return;
        }
        let request = match transactions.phase {
            Starting => Request::ProducerId,
            Open | Committing if !transactions.offsets.is_empty() => Request::Offsets,
            Committing | Aborting if !all_delivered => return,
            Committing | Aborting if transactions.started => Request::End,
            // No coordinator knows of it.
            Committing | Aborting => return self.transaction_ended(),
            _ => return,
        };
        self.ask_coordinator(now, request);
    }

    fn expire_offsets(&mut self, now: Time) {
        let Some(since) = self.oldest_offsets() else {
            return;
        };
        let waited_ms = (now.since_us(since) / 1000) as i64;
        if waited_ms >= self.config.delivery_timeout_ms {
            let last = match self.coordinator_trouble() {
                "" => "the group's coordinator was not reached",
                trouble => trouble,
            };
            let last = last.to_owned();
            self.fail_transaction(&CallError::TimedOut { waited_ms, last });
        }
    }

    fn oldest_offsets(&self) -> Option<Time> {
        let oldest = self.transactions.as_ref()?.offsets.front();
        oldest.map(|offsets| offsets.since)
    }

    /// The transaction has had its end; the next one may begin.
    pub(super) fn transaction_ended(&mut self) {
        let Some(transactions) = &mut self.transactions else {
            return;
        };
        let event = match transactions.phase {
            TransactionPhase::Committing => TransactionEvent::Committed,
            _ => TransactionEvent::Aborted,
        };
        transactions.phase = TransactionPhase::Ready;
        transactions.started = false;
        transactions.ambiguous = false;
        transactions.offsets.clear();
        transactions.events.push_back(event);
    }

    /// When [`step_transactions`](Self::step_transactions) has something to do.
    pub(super) fn transaction_wakeups(&self) -> impl Iterator<Item = Time> + use<> {
        let asks = self.transactions.as_ref();
        let asks = asks.and_then(|t| t.coordinators.not_before());
        let timeout_ms = self.config.delivery_timeout_ms;
        let gives_up = self.oldest_offsets().map(|since| since.plus_ms(timeout_ms));
        asks.into_iter().chain(gives_up)
    }
}
