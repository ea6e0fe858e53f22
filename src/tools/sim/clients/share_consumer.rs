//! A simulated share consumer. It accepts, releases, rejects and renews at random, acknowledges too late, hangs, crashes
//! and leaves, and records every delivery and acknowledgement.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, Time};
use klar_client::{
    AcknowledgeOutcome, ShareAcquireMode, ShareConsumer, ShareConsumerConfig, ShareDelivery,
    ShareEvent, ShareRecord,
};
use klar_model::AcknowledgeType;
use rand::RngExt as _;
use rand::rngs::SmallRng;

use crate::clients::payload;
use crate::clients::{WorkloadContext, client_config};
use crate::faults::slow_links;
use crate::history::shares::{ObservedAcknowledgement, ObservedDelivery};
use crate::history::{ConsumerPoll, SimPartitionId};
use crate::plan::share_groups::share_group_id;
use crate::rng::stream;
use crate::schedule::{SimSchedule, SimShareConsumerPlan, SimShareGroupPlan};

/// The id of the first consumer's random stream.
const FIRST_PURPOSE: u64 = 1_000_000;
const REQUEST_TIMEOUT_MS: i64 = 2_000;
/// Milliseconds before a consumer that left is replaced.
const RESTART_DELAY_MS: i64 = 200;
/// One in so many values is poison: no consumer acknowledges it while faults last, so its locks expire.
const POISON_EVERY: u64 = 61;
/// A consumer that takes fewer records at once is replaced after the last fault, because the backlog would outlast the
/// run.
pub(crate) const MIN_FINAL_POLL_RECORDS: u32 = 50;

pub(crate) struct SimShareConsumer {
    pub consumer: ShareConsumer,
    plan: SimShareConsumerPlan,
    group: SimShareGroupPlan,
    name: u32,
    rng: SmallRng,
    /// From this time on it accepts every record at once.
    calm_from: Time,
    abandons_poison: bool,
    /// The records that it has yet to acknowledge, by the time at which it will and their delivery id.
    held: BTreeMap<(Time, u64), ShareDelivery>,
    /// The index in the history of each delivery id.
    observed: BTreeMap<u64, usize>,
    /// It fetches nothing before this time.
    busy_until: Option<Time>,
    replace_at: Option<Time>,
    /// It takes no more records.
    is_retired: bool,
    /// Each with the code of its invariant.
    pub violations: Vec<(&'static str, String)>,
}

impl SimShareConsumer {
    pub fn new(
        schedule: &SimSchedule,
        number: usize,
        name: u32,
        calm_from: Time,
    ) -> SimShareConsumer {
        let plan = schedule.share_consumers[number].clone();
        let group = schedule.share_groups[plan.group].clone();
        let links = client_config(
            schedule.brokers,
            &format!("share-consumer-{name}"),
            schedule.client_timeout_ms(REQUEST_TIMEOUT_MS),
        );
        let topics = (0..)
            .zip(&schedule.topics)
            .filter(|(number, _)| group.subscribes_to(*number));
        let topics: Vec<&str> = topics.map(|(_, topic)| topic.name.as_str()).collect();
        let member_id = format!("{name:022}");
        let mut config =
            ShareConsumerConfig::new(links, &share_group_id(plan.group), &member_id, &topics);
        config.max_poll_records = plan.max_poll_records;
        if plan.record_limit {
            config.acquire_mode = ShareAcquireMode::RecordLimit;
        }
        SimShareConsumer {
            consumer: ShareConsumer::new(config).expect("the simulator's settings are valid"),
            plan,
            group,
            name,
            rng: stream(schedule.seed, FIRST_PURPOSE + u64::from(name)),
            calm_from,
            // A poison record holds the start offset for several lock durations, and so stops a group with few locks.
            abandons_poison: schedule.profile != slow_links::PROFILE,
            held: BTreeMap::new(),
            observed: BTreeMap::new(),
            busy_until: None,
            replace_at: None,
            is_retired: false,
            violations: Vec::new(),
        }
    }

    pub fn group(&self) -> usize {
        self.plan.group
    }

    pub fn due(&self) -> Option<Time> {
        let next = self.held.keys().next().map(|(at, _)| *at);
        [next, self.busy_until, self.replace_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Whether it has crashed or left, and is due to be replaced.
    pub fn is_over(&self, now: Time) -> bool {
        self.replace_at.is_some_and(|at| at <= now)
    }

    pub fn retire(&mut self) {
        self.is_retired = true;
        self.consumer.cancel_fetch();
    }

    pub fn describe(&self) -> String {
        let (state, assignment) = (self.consumer.state(), self.consumer.assignment());
        let group = share_group_id(self.plan.group);
        format!(
            "consumer {} of {group} is {state:?} with {assignment:?}",
            self.name
        )
    }

    pub fn work(&mut self, context: &mut WorkloadContext<'_>) -> bool {
        let now = context.now;
        let mut any = false;
        while let Some(event) = self.consumer.poll_event() {
            any = true;
            self.on_event(event, context);
        }
        if self.is_over(now) {
            return false;
        }
        while let Some(next) = self.held.first_entry().filter(|next| next.key().0 <= now) {
            any = true;
            let delivery = next.remove();
            self.acknowledge(delivery, context);
        }
        self.busy_until.take_if(|until| *until <= now);
        if self.busy_until.is_none() && !self.is_retired {
            let was_fetching = self.consumer.wants_records();
            self.consumer.fetch();
            any |= was_fetching != self.consumer.wants_records();
        }
        any
    }

    fn on_event(&mut self, event: ShareEvent, context: &mut WorkloadContext<'_>) {
        match event {
            ShareEvent::Records(_) if self.is_retired => {}
            ShareEvent::Records(records) => self.on_records(records, context),
            ShareEvent::Acknowledged {
                delivery,
                how,
                outcome,
            } => {
                context.counters.count(match outcome {
                    AcknowledgeOutcome::Confirmed if how == AcknowledgeType::Renew => {
                        "share locks renewed"
                    }
                    AcknowledgeOutcome::Confirmed => "share acknowledgements confirmed",
                    AcknowledgeOutcome::Refused(_) => "share acknowledgements refused",
                    AcknowledgeOutcome::Unknown(_) => "share acknowledgements unknown",
                });
                let observed = &mut context.history.shares.deliveries[self.observed[&delivery.id]];
                let mut open = observed.acknowledgements.iter_mut();
                let open = open.find(|one| one.how == how && one.outcome.is_none());
                open.expect("an acknowledgement ends once").outcome = Some((context.now, outcome));
            }
            ShareEvent::Lost { deliveries, .. } => {
                context
                    .counters
                    .add("share deliveries lost", deliveries.len() as u64);
            }
            ShareEvent::Retrying { .. } => context.counters.count("share consumer retries"),
            ShareEvent::Failed { error } => {
                let what = format!(
                    "share consumer {} failed: {}: {error}",
                    self.name,
                    error.name()
                );
                self.violations.push(("share consumer", what));
            }
            ShareEvent::Closed => {
                context.counters.count("share consumer left");
                self.replace_at = Some(context.now.plus_ms(RESTART_DELAY_MS));
            }
        }
    }

    /// Draws whether something with this percentage happens. Nothing does after the last fault.
    fn happens(&mut self, now: Time, percent: u32) -> bool {
        now < self.calm_from && self.rng.random_range(0..100) < percent
    }

    /// A time by which a lock that begins now has probably expired.
    fn too_late(&mut self, now: Time) -> Time {
        let lock_ms = self.group.lock_ms;
        now.plus_ms(self.rng.random_range(lock_ms * 9 / 10..lock_ms * 2))
    }

    fn on_records(&mut self, records: Vec<ShareRecord>, context: &mut WorkloadContext<'_>) {
        let now = context.now;
        if self.plan.record_limit && records.len() > self.plan.max_poll_records as usize {
            let what = format!(
                "{} records exceed the limit of {}",
                records.len(),
                self.plan.max_poll_records
            );
            self.violations.push(("share consumer", what));
        }
        let done_at = if self.happens(now, self.plan.hangs) {
            context.counters.count("share consumer hung");
            self.too_late(now)
        } else if now < self.calm_from {
            now.plus_ms(self.rng.random_range(0..=self.plan.processing_ms).into())
        } else {
            now
        };
        self.busy_until = self.busy_until.max(Some(done_at));
        for record in records {
            let Some(value) = self.observe(&record, context) else {
                let ShareDelivery {
                    topic,
                    partition,
                    offset,
                    ..
                } = &record.delivery;
                let what =
                    format!("{topic}-{partition} at {offset}: not the bytes that were written");
                self.violations.push(("damage", what));
                continue;
            };
            if self.abandons_poison && now < self.calm_from && value.is_multiple_of(POISON_EVERY) {
                self.consumer.abandon(&record.delivery);
                continue;
            }
            let is_late = self.happens(now, self.plan.late);
            let due = if is_late { self.too_late(now) } else { done_at };
            self.held.insert((due, record.delivery.id), record.delivery);
        }
        if self.happens(now, self.plan.crashes) {
            context.counters.count("share consumer crashed");
            self.replace_at
                .get_or_insert(now.plus_ms(self.rng.random_range(0..100)));
        } else if self.happens(now, self.plan.leaves)
            || (now >= self.calm_from && self.plan.max_poll_records < MIN_FINAL_POLL_RECORDS)
        {
            // Its last acknowledgements travel with the request that closes the session.
            for delivery in std::mem::take(&mut self.held).into_values().step_by(2) {
                self.acknowledge(delivery, context);
            }
            self.consumer.close(now);
        }
    }

    /// Adds a delivery to the history, and returns its value unless that is damaged.
    fn observe(&mut self, record: &ShareRecord, context: &mut WorkloadContext<'_>) -> Option<u64> {
        let (history, delivery) = (&mut *context.history, &record.delivery);
        let value = payload::decode_owned_record(&record.record)?;
        let mut partitions = (0..).map(SimPartitionId).zip(&history.partitions);
        let (partition, _) = partitions
            .find(|(_, (topic, index))| *topic == delivery.topic && *index == delivery.partition)?;
        if self.group.read_committed
            && history
                .transactions
                .is_uncommitted(&delivery.topic, value, history.era)
        {
            let (offset, name) = (delivery.offset, history.name(partition));
            let what = format!(
                "T1: a share group got offset {offset} of {name}, whose transaction did not commit"
            );
            self.violations.push(("T1", what));
        }
        context.counters.count(match delivery.delivery_count {
            1 => "share deliveries",
            _ => "share deliveries repeated",
        });
        let index = history.shares.deliveries.len();
        self.observed.insert(delivery.id, index);
        // As a poll of its own, the record is compared with the log like any other that was read.
        history.polls.push(ConsumerPoll {
            consumer: u32::MAX - u32::try_from(index).ok()?,
            partition,
            from: delivery.offset,
            next: delivery.offset + 1,
            log_start: Offset::ZERO,
            records: vec![(delivery.offset, value)],
            era: history.era,
            is_final: false,
            committed_only: false,
        });
        history.shares.deliveries.push(ObservedDelivery {
            group: self.plan.group,
            partition,
            offset: delivery.offset,
            value,
            consumer: self.name,
            leader: delivery.leader,
            delivery_count: delivery.delivery_count,
            requested_at: record.requested_at,
            received_at: context.now,
            era: history.era,
            acknowledgements: Vec::new(),
        });
        Some(value)
    }

    fn acknowledge(&mut self, delivery: ShareDelivery, context: &mut WorkloadContext<'_>) {
        let now = context.now;
        let how = if self.happens(now, self.plan.renewed) {
            AcknowledgeType::Renew
        } else if self.happens(now, self.plan.released) {
            AcknowledgeType::Release
        } else if self.happens(now, self.plan.rejected) {
            AcknowledgeType::Reject
        } else {
            AcknowledgeType::Accept
        };
        if !self.consumer.acknowledge(&delivery, how) {
            return;
        }
        let observed = &mut context.history.shares.deliveries[self.observed[&delivery.id]];
        observed.acknowledgements.push(ObservedAcknowledgement {
            how,
            queued_at: now,
            outcome: None,
        });
        if how == AcknowledgeType::Renew {
            let due = now.plus_ms(self.rng.random_range(1..self.group.lock_ms));
            self.held.insert((due, delivery.id), delivery);
        }
    }
}
