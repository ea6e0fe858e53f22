//! Chooses the next log to compact, and handles the result.
//!
//! The dirtiest log is first, one at a time, as in Apache Kafka. The run goes to the driver ([`BrokerEffect::Clean`]),
//! because reading segments takes time, and comes back after each step; its finished segments then replace the old
//! ones. If the log has changed in another way meanwhile, the rest of the run is discarded and the log is queued again.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{Offset, PartitionIndex, Time, TopicId};
use klar_base::plants::{PlantedBug, is_planted};
use klar_base::wall_clock::WallTime;
use klar_model::{CleaningRun, CleaningSnapshot, Durability, EventKind};
use klar_storage::{CleanerConfig, CleanerRun, Log};
use rand::RngExt as _;

use super::ReplicaManager;
use super::partition::{HostedPartition, HostedTopic};
use super::roles::find_partition_mut;
use crate::effect::BrokerEffect;
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;

/// Milliseconds before a log that could not be compacted is tried again.
const FAILURE_BACKOFF_MS: i64 = 60_000;
/// How long a requested compaction waits for the newest records to be replicated and synced.
const REQUESTED_COMPACTION_WAIT_MS: i64 = 5_000;

/// The log cleaner's current run and queued work.
#[derive(Debug)]
pub(crate) struct CleanerScheduler {
    /// When to look for a dirty log.
    due: Time,
    /// Runs begun so far.
    runs: u64,
    running: Option<ActiveCleaning>,
    /// Logs whose compaction was requested, regardless of their dirty ratio.
    requested: BTreeMap<PartitionKey, RequestedCompaction>,
    requests: Vec<CompactionRequest>,
    last_token: u64,
    /// Logs that could not be compacted, until they are tried again.
    backing_off: BTreeMap<PartitionKey, Time>,
    /// Whether the broker is shutting down, so that no run continues.
    pub closing: bool,
}

#[derive(Debug, Clone, Copy)]
struct ActiveCleaning {
    key: PartitionKey,
    run: u64,
    began: Time,
    /// Whether this run was requested. A run that was already in progress does not reach as far.
    is_requested: bool,
}

/// A log whose compaction was requested.
#[derive(Debug, Clone, Copy)]
struct RequestedCompaction {
    /// The log end at the time of the request. Compaction starts once everything below is cleanable.
    upto: Offset,
    /// At this time compaction starts anyway, with whatever is cleanable.
    deadline: Time,
}

/// A request that waits for logs to be compacted.
#[derive(Debug)]
struct CompactionRequest {
    token: u64,
    remaining: BTreeSet<PartitionKey>,
    saved_bytes: u64,
}

/// What the cleaner did to a partition since the broker started.
#[derive(Debug, Default)]
pub(crate) struct PartitionCleaningStats {
    /// The progress of the current run, in thousandths.
    progress: Option<u16>,
    last_run: Option<CleaningRun>,
    saved_bytes: u64,
}

impl CleanerScheduler {
    pub fn new(now: Time, node: &BrokerNode) -> CleanerScheduler {
        CleanerScheduler {
            due: now.plus_ms(node.config_number("log.cleaner.backoff.ms")),
            runs: 0,
            running: None,
            requested: BTreeMap::new(),
            requests: Vec::new(),
            last_token: 0,
            backing_off: BTreeMap::new(),
            closing: false,
        }
    }

    /// Marks a requested log as done, whether or not it could be compacted.
    fn finish_requested_log(&mut self, node: &mut BrokerNode, key: PartitionKey, saved_bytes: u64) {
        if self.requested.remove(&key).is_none() {
            return;
        }
        for request in &mut self.requests {
            if request.remaining.remove(&key) {
                request.saved_bytes += saved_bytes;
            }
        }
        for done in self.requests.extract_if(.., |a| a.remaining.is_empty()) {
            let CompactionRequest {
                token, saved_bytes, ..
            } = done;
            node.effects
                .push(BrokerEffect::Compacted { token, saved_bytes });
        }
    }

    /// Cuts the cleaner's pause short if metadata has lowered `log.cleaner.backoff.ms`.
    pub fn apply_cleaner_backoff(&mut self, node: &BrokerNode, now: Time) {
        let latest = now.plus_ms(node.config_number("log.cleaner.backoff.ms").max(1));
        self.due = self.due.min(latest);
    }

    /// Starts no more runs, and ends the current one when it comes back.
    pub(crate) fn stop_cleaner(&mut self) {
        self.closing = true;
    }

    /// The log with the largest dirty part of those that are dirty enough.
    fn dirtiest_log(
        &self,
        topics: &BTreeMap<TopicId, HostedTopic>,
        node: &BrokerNode,
        now: Time,
    ) -> Option<PartitionKey> {
        if !is_cleaner_enabled(node) {
            return None;
        }
        let mut dirtiest: Option<(PartitionKey, f64)> = None;
        for (id, topic) in topics.iter().filter(|(_, t)| t.settings.compact) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let key = (*id, index);
                let Some(log) = &partition.log else {
                    continue;
                };
                let cleanable_end = partition.cleanable_end(log, syncs_to_disk(node));
                let Some(cleanable) = log.cleanable(node.wall_time(now), cleanable_end) else {
                    continue;
                };
                let ratio = cleanable.dirty_ratio();
                let enough = ratio > topic.settings.min_cleanable_dirty_ratio
                    || cleanable.overdue && cleanable.dirty_bytes > 0;
                let dirtier = dirtiest.is_none_or(|(_, highest)| ratio > highest);
                if enough && dirtier && !self.backing_off.contains_key(&key) {
                    dirtiest = Some((key, ratio));
                }
            }
        }
        dirtiest.map(|(key, _)| key)
    }
}

impl HostedPartition {
    /// The offset below which records may be compacted: they are committed, in no open transaction, and synced if logs
    /// are synced.
    fn cleanable_end(&self, log: &Log, syncs: bool) -> Offset {
        if is_planted(PlantedBug::CleansAboveHighWatermark) {
            return log.log_end();
        }
        let stable = log.last_stable(self.high_watermark);
        if syncs {
            stable.min(log.recovery_point())
        } else {
            stable
        }
    }

    /// The partition's compaction state; `None` if it is not compacted.
    pub(crate) fn snapshot_cleaning(&self, now: WallTime) -> Option<CleaningSnapshot> {
        let log = self.log.as_ref()?;
        let cleanable = log.cleanable(now, self.cleanable_end(log, false))?;
        Some(CleaningSnapshot {
            first_dirty: cleanable.first_dirty,
            first_uncleanable: cleanable.first_uncleanable.max(cleanable.first_dirty),
            clean_bytes: cleanable.clean_bytes,
            dirty_bytes: cleanable.dirty_bytes,
            progress: self.cleaning_stats.progress,
            last_run: self.cleaning_stats.last_run.clone(),
            saved_bytes: self.cleaning_stats.saved_bytes,
        })
    }
}

impl ReplicaManager {
    /// Begins the next run if one is due and none is in progress. Call it after every input.
    pub(crate) fn drive_cleaner(&mut self, node: &mut BrokerNode, now: Time) {
        let cleaner = &self.cleaner;
        let wanted = cleaner.due <= now || !cleaner.requested.is_empty();
        if cleaner.running.is_some() || cleaner.closing || !wanted {
            return;
        }
        while let Some(key) = self.next_requested_compaction(node, now) {
            if self.start_cleaning_run(node, now, key, true) {
                return;
            }
            self.cleaner.finish_requested_log(node, key, 0);
        }
        if self.cleaner.due > now {
            return;
        }
        self.cleaner
            .backing_off
            .retain(|_, deadline| *deadline > now);
        while let Some(key) = self.cleaner.dirtiest_log(&self.topics, node, now) {
            if self.start_cleaning_run(node, now, key, false) {
                return;
            }
            // This log cannot be cleaned now, for example after a failed sync. The others must not wait for it.
            self.cleaner
                .backing_off
                .insert(key, now.plus_ms(FAILURE_BACKOFF_MS));
        }
        let backoff_ms = node.config_number("log.cleaner.backoff.ms");
        self.cleaner.due = now.plus_ms(backoff_ms.max(1));
        self.sync_unsynced_compacted_logs(now);
    }

    /// Schedules a sync of compacted logs that a crash left unsynced. Nothing else would before the next append, and
    /// unsynced data is not compacted.
    fn sync_unsynced_compacted_logs(&mut self, now: Time) {
        for (id, topic) in self.topics.iter().filter(|(_, t)| t.settings.compact) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                if partition.log.as_ref().is_some_and(Log::needs_sync) {
                    self.flushes.mark_dirty(now, (*id, index));
                }
            }
        }
    }

    /// A log whose compaction was requested and can start now.
    fn next_requested_compaction(&self, node: &BrokerNode, now: Time) -> Option<PartitionKey> {
        let ready = |(key, requested): &(&PartitionKey, &RequestedCompaction)| {
            let partition = self.partition(**key);
            let log = partition.and_then(|p| Some((p, p.log.as_ref()?)));
            // A deleted log counts as ready, so that its request completes.
            log.is_none_or(|(partition, log)| {
                partition.cleanable_end(log, syncs_to_disk(node))
                    >= requested.upto.min(log.log_end())
            }) || requested.deadline <= now
        };
        let found = self.cleaner.requested.iter().find(ready);
        found.map(|(key, _)| *key)
    }

    /// Asks the driver to run the cleaner over a log. Returns `false` if there is nothing to do.
    fn start_cleaning_run(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        key: PartitionKey,
        requested: bool,
    ) -> bool {
        let memory_bytes = node.config_number("log.cleaner.dedupe.buffer.size");
        let load_factor = node.config_text("log.cleaner.io.buffer.load.factor");
        let run_id = self.cleaner.runs + 1;
        let rules = CleanerConfig {
            run_id,
            seed: node.rng.random(),
            memory_bytes: u64::try_from(memory_bytes).unwrap_or(0),
            load_factor: load_factor
                .and_then(|text| text.parse().ok())
                .unwrap_or(0.9),
            synced: syncs_to_disk(node),
        };
        let partition = self.partition(key);
        let cleanable_end =
            partition.and_then(|p| Some(p.cleanable_end(p.log.as_ref()?, rules.synced)));
        let Some((partition, cleanable_end)) =
            find_partition_mut(&mut self.topics, key).zip(cleanable_end)
        else {
            return false;
        };
        let wall_time = node.wall_time(now);
        let log = partition.log.as_mut();
        let Some(cleaning) = log
            .and_then(|log| log.begin_cleaning(&mut *node.disk, wall_time, cleanable_end, &rules))
        else {
            return false;
        };
        debug_assert!(
            cleaning.limit() <= partition.high_watermark,
            "D1: uncommitted records would supersede committed ones"
        );
        partition.cleaning_stats.progress = Some(0);
        self.cleaner.runs = run_id;
        self.cleaner.running = Some(ActiveCleaning {
            key,
            run: run_id,
            began: now,
            is_requested: requested,
        });
        self.snapshot_changes.mark_topic_changed(key.0);
        schedule_cleaning_step(node, Box::new(cleaning));
        true
    }

    /// Applies the finished segments of a run, then continues or ends it.
    pub(crate) fn on_cleaned(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        mut cleaning: Box<CleanerRun>,
    ) {
        let running = self.cleaner.running.filter(|r| r.run == cleaning.run_id());
        let Some(running) = running else {
            return cleaning.discard(&mut *node.disk);
        };
        let key = running.key;
        self.snapshot_changes.mark_topic_changed(key.0);
        let partition = find_partition_mut(&mut self.topics, key).filter(|_| !self.cleaner.closing);
        let applied = match partition.and_then(|partition| {
            partition.cleaning_stats.progress = Some(cleaning.progress());
            partition.log.as_mut()
        }) {
            Some(log) => log.swap_in_cleaned(&mut *node.disk, &mut cleaning),
            None => Ok(false),
        };
        if matches!(applied, Ok(true)) && !cleaning.is_finished() {
            return schedule_cleaning_step(node, cleaning);
        }
        self.cleaner.running = None;
        self.cleaner.due = now;
        if let Some(partition) = find_partition_mut(&mut self.topics, key) {
            partition.cleaning_stats.progress = None;
        }
        let failure = cleaning.failure().map(str::to_owned);
        match (applied, failure) {
            // The log has changed since the run began. A requested compaction is tried again.
            (Ok(false), _) => {}
            (Ok(true), None) => self.finish_cleaning_run(node, now, running, &cleaning),
            (Ok(true), Some(why)) => self.fail_cleaning_run(node, now, running, &cleaning, why),
            (Err(error), _) => {
                self.fail_cleaning_run(node, now, running, &cleaning, error.to_string())
            }
        }
        cleaning.discard(&mut *node.disk);
        self.report_log_events(node, now, key);
    }

    fn finish_cleaning_run(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        running: ActiveCleaning,
        cleaning: &CleanerRun,
    ) {
        let ActiveCleaning {
            key,
            began,
            is_requested: requested,
            ..
        } = running;
        let Some(topic) = self.topics.get_mut(&key.0) else {
            return;
        };
        let name = topic.name.to_string();
        let Some(partition) = topic.partition_mut(key.1) else {
            return;
        };
        if let Some(log) = &mut partition.log {
            // Without the checkpoint the next start treats the whole log as dirty.
            let _ = log.end_cleaning(&mut *node.disk, cleaning);
        }
        let tally = cleaning.stats();
        let saved_bytes = tally.bytes_before.saturating_sub(tally.bytes_after);
        partition.cleaning_stats.saved_bytes += saved_bytes;
        partition.cleaning_stats.last_run = Some(CleaningRun {
            ended: now,
            took_ms: now.since_us(began) / 1_000,
            bytes_before: tally.bytes_before,
            bytes_after: tally.bytes_after,
            records_before: tally.records_before,
            records_after: tally.records_after,
        });
        node.emit_event(EventKind::LogCompacted {
            topic: name,
            partition: PartitionIndex(key.1),
            bytes_before: tally.bytes_before,
            bytes_after: tally.bytes_after,
            records_before: tally.records_before,
            records_after: tally.records_after,
        });
        self.flushes.mark_dirty(now, key);
        if requested {
            self.cleaner.finish_requested_log(node, key, saved_bytes);
        }
    }

    /// Handles a failed run, and backs off from its log.
    fn fail_cleaning_run(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        running: ActiveCleaning,
        cleaning: &CleanerRun,
        why: String,
    ) {
        let key = running.key;
        if let Some(log) = self.partition_log_mut(key) {
            // If the log is damaged at this position, the read detects and reports that.
            let _ = log.batch_at(&mut *node.disk, cleaning.position());
        }
        let topic = self.topics.get(&key.0).map(|topic| topic.name.to_string());
        node.emit_event(EventKind::StorageFailed {
            path: format!("{}-{}", topic.unwrap_or_default(), key.1),
            cause: format!("compaction failed: {why}"),
        });
        self.cleaner
            .backing_off
            .insert(key, now.plus_ms(FAILURE_BACKOFF_MS));
        if running.is_requested {
            self.cleaner.finish_requested_log(node, key, 0);
        }
    }

    /// Rolls and cleans the compacted logs of one topic or of all, at once. Returns the token of the resulting
    /// [`BrokerEffect::Compacted`], or why nothing is compacted.
    pub(crate) fn compact_now(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        topic: Option<&str>,
    ) -> Result<u64, String> {
        if !is_cleaner_enabled(node) {
            return Err("log.cleaner.enable is false or log.cleaner.threads is 0".to_owned());
        }
        let wanted = |name: &str| topic.is_none_or(|wanted| wanted == name);
        let topics = self.topics.iter_mut();
        let topics = topics.filter(|(_, topic)| topic.settings.compact && wanted(&topic.name));
        let (mut ends, mut is_compacted) = (BTreeMap::new(), false);
        for (id, topic) in topics {
            is_compacted = true;
            for (index, partition) in (0..).zip(&mut topic.partitions) {
                if let Some(log) = &mut partition.log {
                    // If the roll fails, the segments that are already sealed are compacted.
                    let sealed = log.seal(&mut *node.disk, "compaction requested");
                    ends.insert((*id, index), sealed.unwrap_or(log.log_start()));
                }
            }
        }
        if ends.is_empty() {
            return Err(match topic {
                _ if is_compacted => "no running broker has a replica to compact".to_owned(),
                None => "no topic has cleanup.policy=compact".to_owned(),
                Some(name) if node.image.topic_by_name(name).is_none() => {
                    format!("topic {name} does not exist")
                }
                Some(name) => format!("topic {name} does not have cleanup.policy=compact"),
            });
        }
        let deadline = now.plus_ms(REQUESTED_COMPACTION_WAIT_MS);
        for (key, upto) in &ends {
            let upto = *upto;
            self.cleaner
                .requested
                .insert(*key, RequestedCompaction { upto, deadline });
            self.cleaner.backing_off.remove(key);
            self.flushes.mark_dirty(now, *key);
            self.report_log_events(node, now, *key);
        }
        self.cleaner.last_token += 1;
        let token = self.cleaner.last_token;
        self.cleaner.requests.push(CompactionRequest {
            token,
            remaining: ends.into_keys().collect(),
            saved_bytes: 0,
        });
        Ok(token)
    }
}

/// Whether this broker compacts logs at all.
fn is_cleaner_enabled(node: &BrokerNode) -> bool {
    node.config_flag("log.cleaner.enable") && node.config_number("log.cleaner.threads") > 0
}

fn syncs_to_disk(node: &BrokerNode) -> bool {
    node.config.durability != Durability::Memory
}

/// Asks the driver to run the next step.
fn schedule_cleaning_step(node: &mut BrokerNode, cleaning: Box<CleanerRun>) {
    let limit = node.config_text("log.cleaner.io.max.bytes.per.second");
    let bytes_per_s = limit.and_then(|text| text.parse().ok()).unwrap_or(f64::MAX);
    node.effects.push(BrokerEffect::Clean {
        cleaning,
        bytes_per_s,
    });
}
