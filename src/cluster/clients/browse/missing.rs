//! The partitions that a search has set aside because they cannot be read, until their leaders respond again.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_model::NamedPartition;

use super::scan::PartitionScan;
use crate::clients::range_reader::RangeReader;

const PROBE_INTERVAL_MS: i64 = 1_000;
/// How long a leader may take for an offset lookup before the search goes on without it.
pub const LOOKUP_TIMEOUT_MS: i64 = 2_000;
/// The same for a fetch, which may carry megabytes.
pub const FETCH_TIMEOUT_MS: i64 = 10_000;
/// The timeouts double whenever a silent leader returns, so that a slow one is read in the end.
const MAX_TIMEOUT_DOUBLINGS: u32 = 4;

/// Each partition has its scan, if that had begun.
type ParkedScans = BTreeMap<PartitionIndex, Option<PartitionScan>>;

#[derive(Default)]
pub struct MissingPartitions {
    unavailable: BTreeMap<NamedPartition, Option<PartitionScan>>,
    /// The partitions that can be read again, by topic.
    returned: BTreeMap<String, ParkedScans>,
    /// The next topic does not wait for these brokers again.
    silent_leaders: BTreeSet<BrokerId>,
    timeout_doublings: u32,
    next_probe_at: Time,
}

impl MissingPartitions {
    pub fn is_empty(&self) -> bool {
        self.unavailable.is_empty() && self.returned.is_empty()
    }

    pub fn has_topic(&self, topic: &str) -> bool {
        self.returned.contains_key(topic) || self.unavailable.keys().any(|(name, _)| name == topic)
    }

    pub fn forget_topic(&mut self, topic: &str) {
        self.returned.remove(topic);
        self.unavailable.retain(|(name, _), _| name != topic);
    }

    pub fn names(&self) -> Vec<NamedPartition> {
        self.unavailable.keys().cloned().collect()
    }

    pub fn scaled_timeout_ms(&self, timeout_ms: i64) -> i64 {
        timeout_ms << self.timeout_doublings
    }

    pub fn next_wakeup(&self) -> Option<Time> {
        (!self.unavailable.is_empty()).then_some(self.next_probe_at)
    }

    /// Stops and takes over the awaited partitions that have no leader or a silent one. After a timeout, all their
    /// leaders count as silent. Returns whether there were any.
    pub fn set_aside(
        &mut self,
        reader: &mut RangeReader,
        topic: &str,
        (unbounded, scans): (
            &mut BTreeSet<PartitionIndex>,
            &mut BTreeMap<PartitionIndex, PartitionScan>,
        ),
        has_timed_out: bool,
    ) -> bool {
        // Nothing is fetched while bounds are looked up.
        let fetching = scans
            .iter()
            .filter(|(_, scan)| unbounded.is_empty() && !scan.is_at_end());
        let awaited = fetching.map(|(partition, _)| partition).chain(&*unbounded);
        let mut awaited: Vec<PartitionIndex> = awaited.copied().collect();

        awaited.retain(|partition| {
            let Some(leader) = reader.consumer.cluster().leader(topic, *partition) else {
                return reader.is_leaderless(topic, *partition);
            };
            if has_timed_out {
                self.silent_leaders.insert(leader);
            }
            has_timed_out || unbounded.contains(partition) && self.silent_leaders.contains(&leader)
        });

        for partition in &awaited {
            let topic_partition = (topic.to_owned(), *partition);
            reader.stop_partition(&topic_partition);
            unbounded.remove(partition);
            self.unavailable
                .insert(topic_partition, scans.remove(partition));
        }
        !awaited.is_empty()
    }

    /// Probes the partitions when that is due. Returns whether any has returned.
    pub fn probe(&mut self, now: Time, reader: &mut RangeReader) -> bool {
        let mut has_returned = false;
        for responsive in reader.take_responsive() {
            if let Some(((topic, partition), scan)) = self.unavailable.remove_entry(&responsive) {
                self.returned
                    .entry(topic)
                    .or_default()
                    .insert(partition, scan);
                has_returned = true;
            }
        }
        if has_returned && !std::mem::take(&mut self.silent_leaders).is_empty() {
            self.timeout_doublings = (self.timeout_doublings + 1).min(MAX_TIMEOUT_DOUBLINGS);
        }

        if self.next_wakeup().is_some_and(|due| due <= now) {
            self.next_probe_at = now.plus_ms(PROBE_INTERVAL_MS);
            reader.consumer.refresh_metadata(now);
            for topic_partition in self.unavailable.keys() {
                // A lookup without a leader would make the consumer ask for metadata many times a second.
                if !reader.is_leaderless(&topic_partition.0, topic_partition.1) {
                    reader.probe(now, topic_partition);
                }
            }
        }
        has_returned
    }

    /// Takes the returned partitions of this topic, or with `None` of any one topic.
    pub fn take_returned(&mut self, topic: Option<&str>) -> Option<(String, ParkedScans)> {
        match topic {
            Some(topic) => self.returned.remove_entry(topic),
            None => self.returned.pop_first(),
        }
    }
}
