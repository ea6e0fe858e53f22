//! A simulated producer that writes self-identifying values at a given rate and records the results.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_client::{ClientError, DeliveryReport, Producer, ProducerConfig, ProducerRecord, SendId};
use klar_model::{Acks, PartitionBy, ProducerSettings};
use klar_protocol::ErrorCode;
use rand::RngExt as _;
use rand::rngs::SmallRng;

use crate::clients::payload;
use crate::clients::{WorkloadContext, client_config};
use crate::history::{SendOutcome, SentRecord, SimPartitionId};
use crate::rng::between;
use crate::schedule::{SimProducerPlan, SimQuietPeriod};

/// The most records written in one burst.
const BURST: u32 = 4;
/// Keys of a compacted topic: few, so that each is written again and again.
const KEYS: u8 = 8;
/// How many of 256 records in a compacted topic are tombstones.
const TOMBSTONES: u8 = 32;
/// The low bits of a value's number, which count the records of one producer.
pub(crate) const COUNT_BITS: u32 = 32;

pub(crate) struct SimProducer {
    pub producer: Producer,
    plan: SimProducerPlan,
    /// A unique id in the history, which changes after a restart.
    number: u32,
    rng: SmallRng,
    written: u64,
    next: Option<Time>,
    until: Time,
    pub quiet_periods: Vec<SimQuietPeriod>,
    partitions: Vec<(SimPartitionId, String, PartitionIndex)>,
    /// The history index of each record in flight.
    pending: BTreeMap<SendId, usize>,
}

impl SimProducer {
    pub fn new(
        plan: &SimProducerPlan,
        number: u32,
        brokers: u32,
        mut rng: SmallRng,
        until: Time,
    ) -> SimProducer {
        let links = client_config(
            brokers,
            &format!("writer-{number}"),
            plan.request_timeout_ms,
        );
        let settings = ProducerSettings {
            compression: plan.compression,
            acks: plan.acks,
            idempotence: plan.idempotence,
            partition: PartitionBy::Automatic,
        };
        let mut config = ProducerConfig::new(links, &settings).expect("planned settings are valid");
        config.linger_ms = plan.linger_ms;
        config.delivery_timeout_ms = plan.delivery_timeout_ms;
        config.batch_bytes = 16 * 1024;
        config.seed = rng.random();
        SimProducer {
            producer: Producer::new(config),
            plan: plan.clone(),
            number,
            rng,
            written: 0,
            next: None,
            until,
            quiet_periods: Vec::new(),
            partitions: Vec::new(),
            pending: BTreeMap::new(),
        }
    }

    /// Adds a partition to write to.
    pub fn add_partition(
        &mut self,
        now: Time,
        place: SimPartitionId,
        topic: &str,
        partition: PartitionIndex,
    ) {
        self.partitions.push((place, topic.to_owned(), partition));
        if self.plan.records_per_s > 0 {
            self.next.get_or_insert(now);
        }
    }

    /// Stops writing to a topic's partitions.
    pub fn drop_topic(&mut self, topic: &str) {
        self.partitions.retain(|(_, name, _)| name != topic);
    }

    /// Writes one record to each of its partitions now.
    pub fn write_everywhere(&mut self, context: &mut WorkloadContext<'_>) {
        for index in 0..self.partitions.len() {
            self.write(index, context);
        }
    }

    /// When it writes next.
    pub fn due(&self) -> Option<Time> {
        self.next
    }

    /// Whether it has finished writing and every record has an outcome.
    pub fn is_idle(&self) -> bool {
        self.next.is_none() && self.pending.is_empty()
    }

    pub fn work(&mut self, context: &mut WorkloadContext<'_>) -> bool {
        let mut any = false;
        while let Some(delivery) = self.producer.poll_delivery() {
            any = true;
            self.record_delivery(delivery, context);
        }
        while self.next.is_some_and(|next| next <= context.now) {
            any = true;
            let burst = self.rng.random_range(1..=BURST);
            for _ in 0..burst.min(burst * self.partitions.len() as u32) {
                let place = self.rng.random_range(0..self.partitions.len());
                self.write(place, context);
            }
            let pause_us =
                2 * 1_000_000 * u64::from(1 + BURST) / 2 / u64::from(self.plan.records_per_s);
            let pause_us = self.rng.random_range(0..=pause_us);
            let next = Time(context.now.0 + pause_us.cast_signed());
            let quiet = self
                .quiet_periods
                .iter()
                .find(|period| period.contains(next));
            let next = quiet.map_or(next, SimQuietPeriod::end);
            self.next = (next < self.until).then_some(next);
        }
        any
    }

    fn write(&mut self, at: usize, context: &mut WorkloadContext<'_>) {
        let (place, topic, partition) = self.partitions[at].clone();
        self.written += 1;
        let value = (u64::from(self.number) << COUNT_BITS) | self.written;
        let bytes = between(&mut self.rng, self.plan.value_bytes);
        let (keyed, key): (bool, u8) = self.rng.random();
        let mut record = ProducerRecord {
            topic,
            partition: Some(partition),
            key: keyed.then(|| vec![b'k', key]),
            value: Some(payload::value(value, usize::try_from(bytes).unwrap_or(0))),
            timestamp_ms: Some(context.wall_time.as_ms()),
            ..ProducerRecord::default()
        };
        if context.history.compaction.partitions.contains(&place) {
            let tombstone = key < TOMBSTONES;
            record.key = Some(vec![b'k', key % KEYS]);
            if tombstone {
                // A tombstone carries its identity in a header.
                record.headers.push((Vec::new(), record.value.take()));
            }
            let keys = &mut context.history.compaction.keys;
            keys.insert(value, (key % KEYS, tombstone));
        }
        // A full buffer only means a slow cluster. The record was never sent.
        let Ok(id) = self.producer.send(context.now, record) else {
            context.counters.count("producer's buffer full");
            return;
        };
        let index = context.history.record_send(SentRecord {
            producer: self.number,
            partition: place,
            value,
            acks_all: self.plan.acks == Acks::All,
            idempotent: self.plan.idempotence,
            sent_at: 0,
            outcome: None,
        });
        self.pending.insert(id, index);
    }

    fn record_delivery(&mut self, delivery: DeliveryReport, context: &mut WorkloadContext<'_>) {
        let mut offset = delivery.outcome.as_ref().ok().copied();
        for id in delivery.records {
            let Some(index) = self.pending.remove(&id) else {
                continue;
            };
            let outcome = match (&delivery.outcome, offset) {
                // With acks=0, the outcome is unknown.
                (Ok(_), _) if self.plan.acks == Acks::None => SendOutcome::Unknown,
                (Ok(_), Some(Offset::NONE)) => SendOutcome::Acked(None),
                (Ok(_), Some(at)) => {
                    offset = Some(at + 1);
                    SendOutcome::Acked(Some(at))
                }
                (Ok(_), None) => SendOutcome::Acked(None),
                (Err(error), _) if is_definite_rejection(error) => SendOutcome::Refused,
                (Err(_), _) => SendOutcome::Unknown,
            };
            context.counters.count(match outcome {
                SendOutcome::Acked(_) => "records acknowledged",
                SendOutcome::Refused => "records refused",
                SendOutcome::Unknown => "records without an outcome",
            });
            context.history.record_outcome(index, outcome);
        }
    }
}

/// Whether an error says that no attempt can have reached the log. INVALID_TIMESTAMP does not, because the wall clock
/// may have been set back between two attempts.
pub(crate) fn is_definite_rejection(error: &ClientError) -> bool {
    let ClientError::Broker { code, .. } = error else {
        return false;
    };
    matches!(
        ErrorCode::from_code(*code),
        Some(
            ErrorCode::MessageTooLarge | ErrorCode::InvalidRecord | ErrorCode::InvalidRequiredAcks
        )
    )
}
