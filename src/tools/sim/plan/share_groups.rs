//! Plans the share groups of a run: their configurations, their consumers, and how those treat records.
//!
//! It uses a separate random stream, so the rest of a seed's schedule does not change.

use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use crate::rng::stream;
use crate::schedule::{SimSchedule, SimShareConsumerPlan, SimShareGroupPlan};

/// The id of this module's random stream.
const PURPOSE: u64 = 30;
/// The most consumers in one group.
const MAX_CONSUMERS: u32 = 4;
/// The topic that takes the dead letters of all groups.
pub(crate) const DEAD_LETTER_TOPIC: &str = "dlq.all";
pub(crate) const DEAD_LETTER_PARTITIONS: i32 = 2;

/// Adds share groups to `of_eight` out of eight schedules.
pub(crate) fn plan(schedule: &mut SimSchedule, of_eight: u32) {
    let rng = &mut stream(schedule.seed, PURPOSE);
    if rng.random_range(0..8) >= of_eight {
        return;
    }
    for group in 0..*[1, 1, 2].choose(rng).expect("not empty") {
        schedule.share_groups.push(SimShareGroupPlan {
            // Members share a partition only if they outnumber the partitions.
            only_first_topic: rng.random_ratio(2, 3),
            lock_ms: *[1_000, 1_000, 2_000].choose(rng).expect("not empty"),
            delivery_limit: *[2, 3, 5].choose(rng).expect("not empty"),
            max_locks: *[100, 2_000].choose(rng).expect("not empty"),
            read_committed: rng.random(),
            dead_letters: rng.random_ratio(2, 3),
            copies_records: rng.random(),
        });
        for _ in 0..rng.random_range(1..=MAX_CONSUMERS) {
            schedule.share_consumers.push(plan_consumer(rng, group));
        }
    }
    for (name, value) in settings(rng) {
        if schedule.settings.iter().all(|(known, _)| known != name) {
            schedule.settings.push((name.to_owned(), value.to_string()));
        }
    }
}

fn plan_consumer(rng: &mut SmallRng, group: usize) -> SimShareConsumerPlan {
    let mut pick = |choices: &[u32]| *choices.choose(rng).expect("not empty");
    SimShareConsumerPlan {
        group,
        record_limit: pick(&[0, 1]) == 1,
        max_poll_records: pick(&[1, 5, 50, 500]),
        processing_ms: pick(&[0, 50, 300]),
        released: pick(&[0, 10, 30]),
        rejected: pick(&[0, 5, 20]),
        renewed: pick(&[0, 5]),
        late: pick(&[0, 2, 10]),
        hangs: pick(&[0, 3]),
        crashes: pick(&[0, 0, 3]),
        leaves: pick(&[0, 0, 3]),
    }
}

/// Uses few partitions for the internal topics, so that each is busy, timeouts that are short enough for a run, and in
/// some runs a state topic that is snapshotted and pruned all the time.
fn settings(rng: &mut SmallRng) -> Vec<(&'static str, i32)> {
    let mut settings = vec![
        ("offsets.topic.num.partitions", rng.random_range(1..=3)),
        (
            "share.coordinator.state.topic.num.partitions",
            rng.random_range(1..=3),
        ),
        ("group.share.min.record.lock.duration.ms", 1_000),
        ("group.share.min.session.timeout.ms", 100),
        ("group.share.min.heartbeat.interval.ms", 50),
        ("group.share.session.timeout.ms", 1_500),
        ("group.share.heartbeat.interval.ms", 300),
    ];
    if rng.random() {
        settings.extend([
            (
                "share.coordinator.snapshot.update.records.per.snapshot",
                rng.random_range(0..30),
            ),
            ("share.coordinator.state.topic.prune.interval.ms", 1_000),
            (
                "share.coordinator.cold.partition.snapshot.interval.ms",
                2_000,
            ),
        ]);
    }
    settings
}

pub(crate) fn share_group_id(group: usize) -> String {
    format!("share-{group}")
}

impl SimShareGroupPlan {
    /// Whether the group subscribes to the topic with this index in the schedule.
    pub(crate) fn subscribes_to(&self, topic: u32) -> bool {
        topic == 0 || !self.only_first_topic
    }

    /// The group's configurations, by Kafka's names.
    pub(crate) fn configs(&self) -> Vec<(String, Option<String>)> {
        let mut configs = vec![
            ("share.auto.offset.reset", "earliest".to_owned()),
            ("share.record.lock.duration.ms", self.lock_ms.to_string()),
            (
                "share.delivery.count.limit",
                self.delivery_limit.to_string(),
            ),
            (
                "share.partition.max.record.locks",
                self.max_locks.to_string(),
            ),
        ];
        if self.read_committed {
            configs.push(("share.isolation.level", "read_committed".to_owned()));
        }
        if self.dead_letters {
            configs.extend([
                (
                    "errors.deadletterqueue.topic.name",
                    DEAD_LETTER_TOPIC.to_owned(),
                ),
                (
                    "errors.deadletterqueue.copy.record.enable",
                    self.copies_records.to_string(),
                ),
            ]);
        }
        let config = |(name, value): (&str, String)| (name.to_owned(), Some(value));
        configs.into_iter().map(config).collect()
    }
}
