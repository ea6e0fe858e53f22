//! A simulated transactional producer that ends its transactions in every possible way: commit, abort, too late or
//! never.
//!
//! A transforming producer reads the first topic as a group member, writes one record for each that it reads, and
//! commits its offsets in the same transaction. Its input counts as processed once the transaction commits, and is read
//! again otherwise.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_client::{
    ConsumerGroupMetadata, DeliveryReport, Producer, ProducerConfig, ProducerRecord, SendId,
    TransactionEvent, TransactionPhase,
};
use klar_model::{Acks, Compression, PartitionBy, ProducerSettings};
use rand::RngExt as _;
use rand::rngs::SmallRng;

use crate::clients::payload;
use crate::clients::process::ClientProcess;
use crate::clients::producer::{COUNT_BITS, is_definite_rejection};
use crate::clients::transformer::{self, InputRange};
use crate::clients::{WorkloadContext, client_config};
use crate::history::{SendOutcome, SentRecord, SimPartitionId};
use crate::rng::between;
use crate::schedule::{SimSchedule, SimTxnProducerPlan};

/// The range of a value's size in bytes.
const VALUE_BYTES: (u64, u64) = (8, 200);
/// Milliseconds before a producer that has failed permanently is replaced.
const RESTART_DELAY_MS: i64 = 100;
/// Milliseconds a late producer waits beyond its transaction's timeout, at most.
const LATE_MS: u64 = 2_000;

/// A transactional producer, with the group member that feeds it if it transforms.
pub(crate) struct SimTxnProducer {
    pub process: ClientProcess,
    plan: SimTxnProducerPlan,
    number: u32,
    rng: SmallRng,
    written: u64,
    until: Time,
    partitions: Vec<(SimPartitionId, String, PartitionIndex)>,
    stage: TxnProducerStage,
    /// The history index of the transaction in progress.
    open: Option<usize>,
    /// The records in flight, each with its history index and partition.
    pending: BTreeMap<SendId, (usize, SimPartitionId)>,
    /// The input of the transaction in progress.
    input_ranges: Vec<InputRange>,
    group_metadata: Option<ConsumerGroupMetadata>,
    /// Its member lost partitions during the transaction. Unlike Kafka's consumer, it rejoins and fetches offsets
    /// without a poll, so it may hold positions from before the transaction's commit.
    lost_positions: bool,
    replace_at: Option<Time>,
    /// Descriptions of corrupt records that it received.
    pub damage: Vec<String>,
    /// Records that it received from transactions that cannot have committed.
    pub uncommitted_reads: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TxnProducerStage {
    /// Waiting for its producer id, or for the outcome of a transaction.
    Waiting,
    /// Begins a transaction at this time, or as soon as there is input.
    Resting(Time),
    Writing {
        until: Time,
        end: PlannedTxnEnd,
    },
    Done,
}

/// How a transaction is to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PlannedTxnEnd {
    Commit,
    Abort,
    Crash,
}

impl SimTxnProducer {
    pub fn new(
        schedule: &SimSchedule,
        plan: &SimTxnProducerPlan,
        number: u32,
        until: Time,
    ) -> SimTxnProducer {
        let name = format!("transactor-{number}");
        let links = client_config(schedule.brokers, &name, plan.request_timeout_ms);
        let settings = ProducerSettings {
            compression: Compression::None,
            acks: Acks::All,
            idempotence: true,
            partition: PartitionBy::Automatic,
        };
        let mut rng = crate::rng::stream(schedule.seed, 1_000 + u64::from(number));
        let mut config = ProducerConfig::new(links, &settings)
            .expect("these settings are valid for transactions");
        config.linger_ms = 5;
        config.delivery_timeout_ms = plan.delivery_timeout_ms;
        config.seed = rng.random();
        let id = format!("transactional-{}", plan.id);
        let producer = Producer::transactional(config, &id, plan.timeout_ms);
        let member = plan
            .transforms
            .map(|group| transformer::new_member(schedule, plan, group, number));
        SimTxnProducer {
            process: ClientProcess {
                producer: producer.expect("the simulator's settings are valid"),
                member,
            },
            plan: plan.clone(),
            number,
            rng,
            written: 0,
            until,
            partitions: Vec::new(),
            stage: TxnProducerStage::Waiting,
            open: None,
            pending: BTreeMap::new(),
            input_ranges: Vec::new(),
            group_metadata: None,
            lost_positions: false,
            replace_at: None,
            damage: Vec::new(),
            uncommitted_reads: Vec::new(),
        }
    }

    /// Adds a partition to write to.
    pub fn add_partition(
        &mut self,
        partition_id: SimPartitionId,
        topic: &str,
        partition: PartitionIndex,
    ) {
        self.partitions
            .push((partition_id, topic.to_owned(), partition));
    }

    /// Stops writing to a topic's partitions.
    pub fn drop_topic(&mut self, topic: &str) {
        self.partitions.retain(|(_, name, _)| name != topic);
    }

    /// The time of its next own action. A transformer without input is woken by its group member.
    pub fn due(&self) -> Option<Time> {
        let stage = match self.stage {
            TxnProducerStage::Resting(at) if !self.transforms() => {
                if self.partitions.is_empty() {
                    Some(at.max(self.until))
                } else {
                    Some(at)
                }
            }
            TxnProducerStage::Writing { until, .. } => Some(until),
            _ => None,
        };
        stage.into_iter().chain(self.replace_at).min()
    }

    /// Whether its process has ended and is due to be replaced.
    pub fn is_over(&self, now: Time) -> bool {
        self.replace_at.is_some_and(|at| at <= now)
    }

    /// Whether no transaction is open and none will be, unless there is more to transform.
    pub fn is_settled(&self) -> bool {
        let rests = if self.transforms() {
            matches!(self.stage, TxnProducerStage::Resting(_))
        } else {
            self.stage == TxnProducerStage::Done
        };
        rests && self.replace_at.is_none()
    }

    /// For a transformer: its group, and its position in each partition.
    pub fn input_positions(&self) -> Option<(u32, Vec<(PartitionIndex, Offset)>)> {
        let (group, member) = (self.plan.transforms?, self.process.member.as_ref()?);
        let owned = member.assignment().into_iter();
        let read = owned.map(|view| (view.partition, view.position.unwrap_or(Offset::NONE)));
        Some((group, read.collect()))
    }

    /// Describes its state, to diagnose a run that does not finish.
    pub fn describe(&self) -> String {
        let (name, stage) = (self.number, self.stage);
        let producer = &self.process.producer;
        let (phase, last_error) = (
            producer.transaction_phase(),
            producer.last_coordinator_error(),
        );
        let read = self.input_positions();
        format!("transactor {name} is {stage:?} and {phase:?}: {last_error}; it has read {read:?}")
    }

    fn transforms(&self) -> bool {
        self.plan.transforms.is_some()
    }

    pub fn work(&mut self, context: &mut WorkloadContext<'_>) -> bool {
        let mut any = false;
        while let Some(delivery) = self.process.producer.poll_delivery() {
            any = true;
            self.record_delivery(delivery, context);
        }
        while let Some(event) = self.process.producer.poll_transaction() {
            any = true;
            self.handle_event(event, context);
        }
        if let Some(member) = &mut self.process.member {
            let reported = transformer::drain_events(member, context);
            any |= reported.anything;
            self.lost_positions |= reported.lost_partitions && !self.input_ranges.is_empty();
            if reported.over {
                self.end_process(context.now.plus_ms(RESTART_DELAY_MS));
            }
        }
        any | match self.stage {
            _ if self.replace_at.is_some() => false,
            TxnProducerStage::Resting(at) if at <= context.now => self.begin(context),
            TxnProducerStage::Writing { until, end } if until <= context.now => {
                self.end_transaction(end, context);
                true
            }
            _ => false,
        }
    }

    /// Ends the process at this time.
    fn end_process(&mut self, at: Time) {
        self.stage = TxnProducerStage::Waiting;
        self.replace_at.get_or_insert(at);
    }

    /// Begins a transaction, if there is something to write.
    fn begin(&mut self, context: &mut WorkloadContext<'_>) -> bool {
        let last = context.now >= self.until;
        if !self.transforms() && last {
            self.stage = TxnProducerStage::Done;
            return true;
        }
        let ready = self.process.producer.transaction_phase() == Some(TransactionPhase::Ready);
        if self.partitions.is_empty() || !ready {
            return false;
        }
        let mut inputs = Vec::new();
        if let Some(member) = &mut self.process.member {
            let read = transformer::poll_input(member, context);
            self.input_ranges = read.ranges;
            self.damage.extend(read.damage);
            self.uncommitted_reads.extend(read.uncommitted_reads);
            if self.input_ranges.is_empty() {
                return false;
            }
            if read.values.is_empty() {
                // There is nothing to write, so nothing needs committing: rereading would give the same result.
                transformer::mark_processed(member, &std::mem::take(&mut self.input_ranges));
                return true;
            }
            (inputs, self.group_metadata) = (read.values, Some(member.metadata()));
        }
        if self.process.producer.begin().is_err() {
            return false;
        }
        let timeout_ms = self.plan.timeout_ms.into();
        let (who, era) = ((self.plan.id, self.number), context.history.era);
        let transactions = &mut context.history.transactions;
        self.open = Some(transactions.begin(who, era, context.now, timeout_ms));
        match self.plan.transforms {
            Some(group) => {
                for value in inputs {
                    self.write(Some((group, value)), context);
                }
            }
            None => self.write_some(context),
        }
        self.stage = self.plan_end(context.now, last);
        true
    }

    /// Decides when and how the transaction that begins now will end.
    fn plan_end(&mut self, now: Time, last: bool) -> TxnProducerStage {
        let open_ms = between(&mut self.rng, self.plan.open_ms);
        let roll = self.rng.random_range(0..100);
        let late_ms = self.rng.random_range(0..LATE_MS);
        let SimTxnProducerPlan {
            aborted,
            late,
            crashed,
            ..
        } = self.plan;
        let at = |ms: u64| now.plus_ms(ms.cast_signed());
        let (until, end) = match roll {
            _ if last => (now, PlannedTxnEnd::Commit),
            roll if roll < aborted => (at(open_ms), PlannedTxnEnd::Abort),
            roll if roll < aborted + late => {
                let timeout_ms = u64::from(self.plan.timeout_ms.unsigned_abs());
                (at(timeout_ms + late_ms), PlannedTxnEnd::Commit)
            }
            roll if roll < aborted + late + crashed => (at(open_ms), PlannedTxnEnd::Crash),
            _ => (at(open_ms), PlannedTxnEnd::Commit),
        };
        TxnProducerStage::Writing { until, end }
    }

    fn write_some(&mut self, context: &mut WorkloadContext<'_>) {
        for _ in 0..between(&mut self.rng, self.plan.records) {
            self.write(None, context);
        }
    }

    fn write(&mut self, input: Option<(u32, u64)>, context: &mut WorkloadContext<'_>) {
        let Some(transaction) = self.open.filter(|_| !self.partitions.is_empty()) else {
            return;
        };
        let at = self.rng.random_range(0..self.partitions.len());
        let (partition_id, topic, partition) = self.partitions[at].clone();
        self.written += 1;
        let value = (u64::from(self.number) << COUNT_BITS) | self.written;
        let bytes = between(&mut self.rng, VALUE_BYTES);
        let record = ProducerRecord {
            topic,
            partition: Some(partition),
            value: Some(payload::value(value, usize::try_from(bytes).unwrap_or(0))),
            timestamp_ms: Some(context.wall_time.as_ms()),
            ..ProducerRecord::default()
        };
        let Ok(id) = self.process.producer.send(context.now, record) else {
            // The transaction has just failed; its event comes next.
            return;
        };
        let history = &mut context.history;
        let index = history.record_send(SentRecord {
            producer: self.number,
            partition: partition_id,
            value,
            acks_all: true,
            idempotent: true,
            sent_at: 0,
            outcome: None,
        });
        history.transactions.write(transaction, value, input);
        self.pending.insert(id, (index, partition_id));
    }

    /// Ends the transaction under way as planned.
    fn end_transaction(&mut self, end: PlannedTxnEnd, context: &mut WorkloadContext<'_>) {
        self.stage = TxnProducerStage::Waiting;
        if end == PlannedTxnEnd::Crash {
            context.counters.count("transactional producer died");
            return self.end_process(context.now);
        }
        if !self.transforms() {
            self.write_some(context);
        }
        let offsets = self.input_ranges.iter().map(InputRange::commit);
        let offsets: Vec<_> = offsets.collect();
        let producer = &mut self.process.producer;
        let requested = match (end, &self.group_metadata) {
            (PlannedTxnEnd::Abort, _) => producer.abort(),
            (_, Some(member)) => producer
                .send_offsets(context.now, member, offsets)
                .and_then(|()| producer.commit()),
            (_, None) => producer.commit(),
        };
        // If the transaction has failed in the meantime, an event reports that.
        if let (Ok(()), Some(transaction)) = (requested, self.open) {
            let entry = &mut context.history.transactions.all[transaction];
            entry.ended = true;
            entry.commit_requested = end == PlannedTxnEnd::Commit;
        }
    }

    fn handle_event(&mut self, event: TransactionEvent, context: &mut WorkloadContext<'_>) {
        let counter = match &event {
            TransactionEvent::Ready => "transactional producer ready",
            TransactionEvent::Committed => "transactions committed",
            TransactionEvent::Aborted => "transactions aborted",
            TransactionEvent::Failed(_) => "transactions failed",
            TransactionEvent::Over { .. } => "transactional producer fenced",
        };
        context.counters.count(counter);
        context
            .history
            .transactions
            .started(self.plan.id, self.number);
        match event {
            TransactionEvent::Ready => self.schedule_next(context.now),
            TransactionEvent::Committed => self.on_transaction_ended(Some(true), context),
            TransactionEvent::Aborted => self.on_transaction_ended(Some(false), context),
            TransactionEvent::Failed(_) => {
                self.stage = TxnProducerStage::Waiting;
                if let Some(transaction) = self.open {
                    context.history.transactions.all[transaction].ended = true;
                }
                if self.process.producer.abort().is_err() {
                    self.end_process(context.now.plus_ms(RESTART_DELAY_MS));
                }
            }
            TransactionEvent::Over {
                may_be_committed, ..
            } => {
                let committed = (!may_be_committed).then_some(false);
                self.on_transaction_ended(committed, context);
                self.end_process(context.now.plus_ms(RESTART_DELAY_MS));
            }
        }
    }

    /// Records the end of the transaction in progress, with its outcome if known.
    fn on_transaction_ended(&mut self, committed: Option<bool>, context: &mut WorkloadContext<'_>) {
        if let Some(transaction) = self.open.take() {
            let entry = &mut context.history.transactions.all[transaction];
            (entry.ended, entry.committed) = (true, committed);
        }
        let taken = std::mem::take(&mut self.input_ranges);
        if let Some(member) = &mut self.process.member {
            match committed {
                Some(true) => {
                    context.counters.count("offsets committed in a transaction");
                    transformer::mark_processed(member, &taken);
                }
                _ => transformer::rewind(member, context.now, &taken),
            }
        }
        self.schedule_next(context.now);
        if self.lost_positions {
            self.end_process(context.now.plus_ms(RESTART_DELAY_MS));
        }
    }

    fn schedule_next(&mut self, now: Time) {
        let pause_ms = between(&mut self.rng, self.plan.pause_ms);
        self.stage = TxnProducerStage::Resting(if self.transforms() || now >= self.until {
            now
        } else {
            now.plus_ms(pause_ms.cast_signed())
        });
    }

    fn record_delivery(&mut self, delivery: DeliveryReport, context: &mut WorkloadContext<'_>) {
        let mut offset = delivery.outcome.as_ref().ok().copied();
        for id in delivery.records {
            let Some((index, partition_id)) = self.pending.remove(&id) else {
                continue;
            };
            let ended = match (&delivery.outcome, offset) {
                (Ok(_), Some(at)) if at >= Offset::ZERO => {
                    offset = Some(at + 1);
                    let value = context.history.sent[index].value;
                    if let Some(transaction) = context.history.transactions.transaction_of(value) {
                        context
                            .history
                            .transactions
                            .acked(transaction, partition_id, at);
                    }
                    SendOutcome::Acked(Some(at))
                }
                (Ok(_), _) => SendOutcome::Acked(None),
                (Err(error), _) if is_definite_rejection(error) => SendOutcome::Refused,
                (Err(_), _) => SendOutcome::Unknown,
            };
            context.history.record_outcome(index, ended);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::{START, SimWorld};

    #[test]
    fn a_transformer_that_lost_its_partitions_during_a_transaction_restarts_after_it() {
        let mut world = SimWorld::small();
        let plan = SimTxnProducerPlan {
            id: 0,
            timeout_ms: 10_000,
            records: (1, 1),
            open_ms: (1, 1),
            pause_ms: (1, 1),
            aborted: 0,
            late: 0,
            crashed: 0,
            request_timeout_ms: 1_000,
            delivery_timeout_ms: 5_000,
            transforms: Some(0),
            assignor: "range".to_owned(),
        };

        for lost_positions in [false, true] {
            let mut transformer = SimTxnProducer::new(&world.schedule, &plan, 1, START);
            transformer.lost_positions = lost_positions;
            transformer.handle_event(TransactionEvent::Committed, &mut world.context_for_test());
            assert_eq!(
                transformer.is_over(START.plus_ms(RESTART_DELAY_MS)),
                lost_positions
            );
        }
    }
}
