//! Periodic work on every partition: applies retention, frees idle memory, and retries logs that could not be opened.
//!
//! A pass begins when it is due and is spread over several ticks, so that no tick is long, however many partitions
//! there are.

use klar_base::ids::{Time, TopicId};
use klar_model::EventKind;
use klar_storage::{Disk as _, MAX_TIMESTAMP_SCAN_BYTES};

use super::ReplicaManager;
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;

pub(crate) const MAINTENANCE_INTERVAL_MS: i64 = 1_000;
/// The time between two passes that free idle memory and reopen logs.
const HOUSEKEEPING_INTERVAL_MS: i64 = 10_000;
/// The time from a broker's start to its first retention check, as in Apache Kafka; less if the check interval is
/// shorter.
pub(crate) const INITIAL_RETENTION_DELAY_MS: i64 = 30_000;
/// How many partitions one tick handles, or more if the pass would not end before the next one.
const MIN_PARTITIONS_PER_TICK: usize = 100;

/// A periodic pass over all partitions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MaintenancePass {
    /// When the next one begins.
    due: Time,
    /// The next partition of the pass in progress.
    cursor: Option<PartitionKey>,
}

impl MaintenancePass {
    pub fn first_at(due: Time) -> MaintenancePass {
        MaintenancePass { due, cursor: None }
    }

    /// Begins a pass if one is due, and schedules the next. Returns whether it did.
    fn begin_if_due(&mut self, now: Time, interval_ms: i64) -> bool {
        if now < self.due {
            return false;
        }
        self.due = now.plus_ms(interval_ms);
        self.cursor = self.cursor.or(Some((TopicId::ZERO, 0)));
        true
    }
}

impl ReplicaManager {
    /// Runs maintenance on the next few partitions. Retention is applied only if `may_delete` is set.
    pub(crate) fn run_maintenance(&mut self, node: &mut BrokerNode, now: Time, may_delete: bool) {
        let mut pass = self.housekeeping;
        if pass.begin_if_due(now, HOUSEKEEPING_INTERVAL_MS) {
            node.disk.release_idle();
        }
        for key in self.next_pass_partitions(node, &mut pass, HOUSEKEEPING_INTERVAL_MS) {
            self.run_partition_housekeeping(node, now, key);
        }
        self.housekeeping = pass;

        if !may_delete {
            return;
        }
        let interval_ms = node.config_number("log.retention.check.interval.ms");
        let mut pass = self.retention;
        pass.begin_if_due(now, interval_ms);
        let mut scan_budget = MAX_TIMESTAMP_SCAN_BYTES;
        for key in self.next_pass_partitions(node, &mut pass, interval_ms) {
            if scan_budget == 0 {
                // Old segments take time to read, so the remaining partitions wait for the next tick.
                pass.cursor = Some(key);
                break;
            }
            self.apply_partition_retention(node, now, key, &mut scan_budget);
        }
        self.retention = pass;
    }

    /// Forgets the writes that failed on a full disk, and lets the next tick open the logs that could not be created.
    pub(crate) fn on_disk_space_returned(&mut self, node: &mut BrokerNode, now: Time) {
        let mut keys = Vec::new();
        for (id, topic) in &mut self.topics {
            for (index, partition) in (0..).zip(&mut topic.partitions) {
                if let Some(log) = &mut partition.log {
                    log.forget_write_error();
                    keys.push((*id, index));
                }
            }
        }
        for key in keys {
            self.report_log_events(node, now, key);
        }
        self.housekeeping = MaintenancePass::first_at(now);
    }

    /// Applies retention at once, to one topic or to all; the bytes deleted, `None` if there is no such topic.
    pub(crate) fn run_retention_now(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        topic: Option<&str>,
        may_delete: bool,
    ) -> Option<u64> {
        let wanted = |name: &str| topic.is_none_or(|wanted| wanted == name);
        let topics = self.topics.iter().filter(|(_, topic)| wanted(&topic.name));
        let mut keys: Vec<PartitionKey> = Vec::new();
        for (id, topic) in topics {
            keys.extend((0..).zip(&topic.partitions).map(|(index, _)| (*id, index)));
        }
        let known = topic.is_none() || !keys.is_empty();
        let mut scan_budget = MAX_TIMESTAMP_SCAN_BYTES;
        let keys = keys.into_iter().filter(|_| may_delete);
        let bytes = keys
            .map(|key| self.apply_partition_retention(node, now, key, &mut scan_budget))
            .sum();
        if scan_budget == 0 {
            // The next ticks read the old segments for which this one had no time.
            self.retention = MaintenancePass::first_at(now);
        }
        known.then_some(bytes)
    }

    /// The partitions to handle in this tick, if a pass is in progress.
    fn next_pass_partitions(
        &self,
        node: &BrokerNode,
        pass: &mut MaintenancePass,
        interval_ms: i64,
    ) -> Vec<PartitionKey> {
        let ticks = usize::try_from(interval_ms / MAINTENANCE_INTERVAL_MS).unwrap_or(1);
        let share = node.image.partition_count().div_ceil(ticks.max(1));
        let mut keys = Vec::new();
        while let Some(at) = pass.cursor
            && keys.len() < share.max(MIN_PARTITIONS_PER_TICK)
        {
            let next = self.first_partition_from(at);
            keys.extend(next);
            pass.cursor = next.map(|(id, index)| (id, index + 1));
        }
        keys
    }

    /// The partition with this key, or the next one there is.
    fn first_partition_from(&self, key: PartitionKey) -> Option<PartitionKey> {
        let mut from = key.1;
        for (id, topic) in self.topics.range(key.0..) {
            let from = if *id == key.0 {
                std::mem::take(&mut from)
            } else {
                0
            };
            if usize::try_from(from).is_ok_and(|from| from < topic.partitions.len()) {
                return Some((*id, from));
            }
        }
        None
    }

    /// Frees a partition's idle memory, or opens its log if that failed before.
    fn run_partition_housekeeping(&mut self, node: &mut BrokerNode, now: Time, key: PartitionKey) {
        let Some(topic) = self.topics.get_mut(&key.0) else {
            return;
        };
        match topic.partition_mut(key.1).map(|p| p.log.as_mut()) {
            Some(Some(log)) => log.expire_idle(node.wall_time(now)),
            // Whatever kept it from opening may be over: a disk that was full, a file that was put back.
            Some(None) => self.reopen_partition(node, now, key),
            None => {}
        }
    }

    /// Applies retention to one partition; the bytes deleted.
    pub(crate) fn apply_partition_retention(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        key: PartitionKey,
        scan_budget: &mut u64,
    ) -> u64 {
        let Some(topic) = self.topics.get_mut(&key.0) else {
            return 0;
        };
        let name = topic.name.clone();
        let Some(partition) = topic.partition_mut(key.1) else {
            return 0;
        };
        let high_watermark = partition.high_watermark;
        let Some(log) = partition.log.as_mut() else {
            return 0;
        };
        let (wall_time, log_start) = (node.wall_time(now), log.log_start());
        let result = log.apply_retention_with_budget(
            &mut *node.disk,
            wall_time,
            high_watermark,
            scan_budget,
        );
        let bytes = result.unwrap_or_else(|error| {
            let path = format!("{name}-{}", key.1);
            let cause = format!("retention could not delete: {error}");
            node.emit_event(EventKind::StorageFailed { path, cause });
            0
        });
        if log.log_start() > log_start {
            self.mark_busy_if_followed(key);
        }
        if bytes > 0 {
            self.snapshot_changes.mark_topic_changed(key.0);
            self.flushes.mark_dirty(now, key);
        }
        self.report_log_events_untouched(node, now, key);
        bytes
    }
}
