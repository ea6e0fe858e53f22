//! Plans a run's compacted topics, and broker settings under which compaction happens within the run.
//!
//! It uses a separate random stream, so the rest of a seed's schedule does not change.

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use crate::rng::stream;
use crate::schedule::SimSchedule;

/// The choices for tombstone retention: longer than any run, or too short for a late consumer.
const DELETE_RETENTION_MS: &[i64] = &[86_400_000, 86_400_000, 500, 0];

/// Adds compacted topics to `of_eight` out of eight schedules.
pub(crate) fn plan(schedule: &mut SimSchedule, of_eight: u32) {
    let rng = &mut stream(schedule.seed, 20);
    if rng.random_range(0..8) >= of_eight {
        return;
    }
    let mut set = |name: &str, value: i64| {
        schedule.settings.push((name.to_owned(), value.to_string()));
    };
    set("log.cleaner.backoff.ms", rng.random_range(50..1_500));
    if rng.random_ratio(1, 2) {
        set(
            "log.cleaner.min.compaction.lag.ms",
            rng.random_range(1..2_000),
        );
    }
    let delete_ms = *DELETE_RETENTION_MS.choose(rng).expect("not empty");
    set("log.cleaner.delete.retention.ms", delete_ms);
    for (number, topic) in schedule.topics.iter_mut().enumerate() {
        if number > 0 && rng.random_ratio(1, 3) {
            continue;
        }
        let limits = ["segment.index.bytes", "segment.ms"];
        if rng.random_ratio(2, 3) {
            // A full index would keep small segments from being merged.
            topic
                .configs
                .retain(|(name, _)| !limits.contains(&name.as_str()));
        }
        let mut set = |name: &str, value: String| topic.configs.push((name.to_owned(), value));
        set("cleanup.policy", "compact".to_owned());
        set(
            "internal.segment.bytes",
            rng.random_range(300..4_000).to_string(),
        );
        let ratio = *["0", "0.1", "0.5"].choose(rng).expect("not empty");
        set("min.cleanable.dirty.ratio", ratio.to_owned());
    }
}

impl SimSchedule {
    /// Whether a topic is compacted.
    pub fn compacts(&self, topic: u32) -> bool {
        let set = |(name, value): &(String, String)| name == "cleanup.policy" && value == "compact";
        let plan = self.topics.get(topic as usize);
        plan.is_some_and(|plan| plan.configs.iter().any(set))
    }

    /// Whether a tombstone may be removed before the run is over.
    pub fn tombstones_expire(&self) -> bool {
        let short = |(name, value): &(String, String)| {
            let ms = value.parse::<i64>().unwrap_or(i64::MAX);
            name == "log.cleaner.delete.retention.ms" && ms < DELETE_RETENTION_MS[0]
        };
        self.settings.iter().any(short)
    }
}
