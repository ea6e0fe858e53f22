//! Plans the cluster side of a run: replication, brokers that join late, and admin operations.

use klar_base::ids::{BrokerId, PartitionIndex};
use klar_model::Durability;
use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};

use crate::schedule::{ScheduledFault, SimFault, SimSchedule, SimTopicPlan};

pub(crate) const MAX_REPLICAS: u32 = 3;

/// Picks a durability, most often `Os`, which guarantees less than `Batch`.
pub(crate) fn durability(rng: &mut SmallRng) -> Durability {
    match rng.random_range(0..10) {
        0 => Durability::Memory,
        1..=4 => Durability::Batch,
        _ => Durability::Os,
    }
}

/// The number of brokers that join while the others are running: 0 or 1.
pub(crate) fn late_broker_count(rng: &mut SmallRng, brokers: u32) -> u32 {
    u32::from(brokers >= 2 && rng.random_ratio(1, 4))
}

/// Broker settings that shorten the ISR lag limit, the preferred-leader check and the checkpoint interval. By default
/// each is longer than a run.
pub(crate) fn settings(rng: &mut SmallRng) -> Vec<(String, String)> {
    let mut settings = Vec::new();
    let mut set = |name: &str, value: i64| settings.push((name.to_owned(), value.to_string()));
    if rng.random_ratio(2, 3) {
        let lag_ms = *[150, 500, 2_000].choose(rng).expect("not empty");
        set("replica.lag.time.max.ms", lag_ms);
    }
    if rng.random_ratio(1, 3) {
        set("leader.imbalance.check.interval.seconds", 1);
    }
    if rng.random_ratio(2, 3) {
        let every_ms = rng.random_range(200..3_000);
        set("log.flush.offset.checkpoint.interval.ms", every_ms);
    }
    settings
}

/// Picks a topic's replication factor, minimum ISR and whether unclean elections are allowed.
pub(crate) fn plan_replication(rng: &mut SmallRng, brokers: u32, topic: &mut SimTopicPlan) {
    let max = brokers.min(MAX_REPLICAS);
    let replicas = if rng.random_ratio(3, 5) {
        max
    } else {
        rng.random_range(1..=max)
    };
    topic.replication_factor = i16::try_from(replicas).unwrap_or(1);
    let mut set = |name: &str, value: String| topic.configs.push((name.to_owned(), value));
    if replicas > 1 && rng.random_ratio(3, 4) {
        set(
            "min.insync.replicas",
            rng.random_range(1..=replicas).to_string(),
        );
    }
    if replicas > 1 && rng.random_ratio(1, 8) {
        set("unclean.leader.election.enable", "true".to_owned());
    }
}

/// Configures frequent ISR changes: the shortest lag limit, immediate preferred elections and slow responses, so that
/// requests to the controller often race with other decisions. All producers write to one topic.
pub(crate) fn add_isr_churn(rng: &mut SmallRng, schedule: &mut SimSchedule) {
    if rng.random_ratio(1, 5) {
        schedule.durability = Durability::Memory;
    }
    schedule.latency_us = (500, 20_000);
    let settings = [
        ("replica.lag.time.max.ms", 150),
        ("leader.imbalance.check.interval.seconds", 1),
    ];
    schedule.settings = settings
        .map(|(name, value)| (name.to_owned(), value.to_string()))
        .into();
    schedule.topics.truncate(1);
    for topic in &mut schedule.topics {
        topic.partitions = topic.partitions.min(2);
        topic.replication_factor = topic.replication_factor.max(2);
        topic
            .configs
            .retain(|(name, _)| name != "unclean.leader.election.enable");
    }
}

/// Plans when the late brokers join.
pub(crate) fn plan_joins(
    rng: &mut SmallRng,
    schedule: &SimSchedule,
    last_ms: i64,
) -> Vec<ScheduledFault> {
    let first = (schedule.brokers - schedule.late + 1).cast_signed();
    let late = (first..=schedule.brokers.cast_signed()).map(BrokerId);
    late.map(|broker| ScheduledFault {
        at_ms: rng.random_range(500..last_ms.max(501)),
        fault: SimFault::Join { broker },
    })
    .collect()
}

/// Picks a random admin operation.
pub(crate) fn plan_admin_operation(rng: &mut SmallRng, schedule: &SimSchedule) -> SimFault {
    let number = rng.random_range(0..schedule.topics.len());
    let plan = &schedule.topics[number];
    let topic = u32::try_from(number).unwrap_or(0);
    let partition = PartitionIndex(rng.random_range(0..plan.partitions));
    let replicas = u32::try_from(plan.replication_factor).unwrap_or(1);
    match rng.random_range(0..12) {
        // The first topic is never deleted.
        0 | 1 if topic > 0 => SimFault::DeleteTopic { topic },
        0..=2 => SimFault::AddPartitions {
            topic,
            more: rng.random_range(1..=2),
        },
        3 | 4 => SimFault::SetMinInsync {
            topic,
            to: rng.random_range(1..=replicas),
        },
        5..=7 => SimFault::Elect {
            topic,
            partition,
            unclean: schedule.may_lose_by_election(topic) && rng.random(),
        },
        _ => {
            let mut brokers: Vec<BrokerId> =
                (1..=schedule.brokers.cast_signed()).map(BrokerId).collect();
            brokers.shuffle(rng);
            brokers.truncate(replicas as usize);
            SimFault::Reassign {
                topic,
                partition,
                replicas: brokers,
            }
        }
    }
}
