//! Loads a partition of an internal topic into its coordinator's state, for groups, transactions and share partitions.
//!
//! When this broker becomes a partition's leader, it reads the partition from its start, one chunk per input, before it
//! responds to anything ([`CoordinatorShards::start_loading`], [`CoordinatorShards::continue_loading`]). It then serves
//! that state until it loses the leadership ([`CoordinatorShards::resign`]). [`ShardState`] is the part that differs
//! between the internal topics.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerId, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_model::{CoordinatorLoad, EventKind};
use klar_protocol::records::{BatchView, ControlType, batches};
use klar_storage::Log;

use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;
use crate::replicas::ReplicaManager;
use crate::replicas::partition::HostedTopic;
use crate::replicas::roles::find_partition_mut;

/// How many bytes are read per input.
const LOAD_BYTES_PER_INPUT: usize = 4 * 1024 * 1024;
/// The limit on the decompressed size of one batch.
const MAX_BATCH_BYTES: usize = 64 * 1024 * 1024;
/// Milliseconds after which a partition that could not be read or written is tried again.
const RETRY_MS: i64 = 200;

/// The state that a coordinator keeps for one partition.
pub(crate) trait ShardState {
    /// The internal topic whose records rebuild it.
    const TOPIC: &'static str;
    /// What those records are about, for events.
    const SUBJECT: &'static str;

    /// Applies a record of the log. Records of another type are skipped. `to_cluster_ms` converts its timestamps.
    ///
    /// # Errors
    /// Why the record cannot be decoded.
    fn replay(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        to_cluster_ms: impl Fn(i64) -> i64,
    ) -> Result<(), String>;

    /// Applies a record that takes effect once its producer's transaction commits.
    ///
    /// # Errors
    /// Why the record cannot be decoded.
    fn replay_pending(
        &mut self,
        producer: ProducerId,
        _key: &[u8],
        _value: Option<&[u8]>,
        _to_cluster_ms: impl Fn(i64) -> i64,
    ) -> Result<(), String> {
        let topic = Self::TOPIC;
        Err(format!(
            "producer {producer} wrote to {topic} in a transaction, which is not allowed"
        ))
    }

    /// Applies a transaction marker: the producer's pending records take effect or are discarded.
    fn end_transaction(&mut self, _producer: ProducerId, _committed: bool) {}

    /// Called when the whole log has been loaded. Timers run from now on.
    fn on_loaded(&mut self, now: Time);

    /// When the next timer expires.
    fn expires_at(&self) -> Option<Time>;
}

/// The partitions of one internal topic that this broker coordinates.
#[derive(Debug)]
pub(crate) struct CoordinatorShards<S> {
    pub by_partition: BTreeMap<i32, CoordinatorPartition<S>>,
    loading: BTreeSet<i32>,
    /// Whether leaderships may have changed. True at the start, so that a broker loads the partitions it leads without
    /// waiting for a request.
    pub leaderships_stale: bool,
    /// When loading continues or the next timer expires.
    wakeup: Option<Time>,
    /// Whether `wakeup` must be recomputed.
    pub wakeup_stale: bool,
    /// After a coordinator could not write, the next attempt waits until then.
    not_before: Option<Time>,
}

/// One partition of an internal topic that this broker leads.
#[derive(Debug)]
pub(crate) struct CoordinatorPartition<S> {
    pub key: PartitionKey,
    pub epoch: LeaderEpoch,
    pub phase: ShardPhase,
    pub shard: S,
    /// The offset below which all records are applied.
    pub applied: Offset,
    /// After a failed read or write, loading does not continue before this time.
    not_before: Option<Time>,
    /// The last reported reason why it cannot be loaded.
    load_error: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShardPhase {
    /// The log has been read up to this offset.
    Loading(Offset),
    Active,
}

impl<S> Default for CoordinatorShards<S> {
    fn default() -> CoordinatorShards<S> {
        CoordinatorShards {
            by_partition: BTreeMap::new(),
            loading: BTreeSet::new(),
            leaderships_stale: true,
            wakeup: None,
            wakeup_stale: false,
            not_before: None,
        }
    }
}

impl<S: ShardState> CoordinatorShards<S> {
    /// The state of every active partition.
    pub fn active(&self) -> impl Iterator<Item = (i32, &S)> {
        let active = self.by_partition.iter();
        let active = active.filter(|(_, coordinator)| coordinator.phase == ShardPhase::Active);
        active.map(|(index, coordinator)| (*index, &coordinator.shard))
    }

    /// The state of a partition, if it is active.
    pub fn active_mut(&mut self, index: i32) -> Option<&mut S> {
        let coordinator = self.by_partition.get_mut(&index)?;
        (coordinator.phase == ShardPhase::Active).then_some(&mut coordinator.shard)
    }

    /// Whether some partitions are still loading.
    pub fn is_loading(&self) -> bool {
        let mut coordinators = self.by_partition.values();
        // As in Kafka, a partition that cannot be loaded does not keep the others from being listed.
        self.leaderships_stale
            || coordinators.any(|c| c.phase != ShardPhase::Active && c.load_error.is_none())
    }

    /// The progress of each partition that is still loading. One that cannot be read is reported as an event instead.
    pub fn load_progress(
        &self,
        node: &BrokerNode,
        replicas: &ReplicaManager,
    ) -> impl Iterator<Item = CoordinatorLoad> {
        let broker = node.config.id;
        self.loading.iter().filter_map(move |index| {
            let coordinator = self
                .by_partition
                .get(index)
                .filter(|c| c.load_error.is_none())?;
            let log = replicas.partition(coordinator.key)?.log.as_ref()?;
            Some(CoordinatorLoad {
                broker,
                topic: S::TOPIC.to_owned(),
                partition: PartitionIndex(*index),
                read: (coordinator.applied - log.log_start()).max(0),
                of: log.log_end() - log.log_start(),
            })
        })
    }

    /// When loading continues or a timer expires.
    pub fn next_shard_wakeup(&self) -> Option<Time> {
        if self.leaderships_stale {
            Some(Time::default())
        } else {
            self.wakeup.max(self.not_before)
        }
    }

    /// Schedules a retry after the coordinator was unable to write.
    pub fn retry_later(&mut self, now: Time) {
        self.not_before = Some(now.plus_ms(RETRY_MS));
    }

    /// Recomputes the next wakeup if it may have changed. Call it after every input.
    pub fn update_wakeup(&mut self) {
        if !std::mem::take(&mut self.wakeup_stale) {
            return;
        }
        let coordinators = self.by_partition.values();
        let wakeups = coordinators.filter_map(|coordinator| match coordinator.phase {
            // Loading continues at once, unless it has just failed.
            ShardPhase::Loading(_) => Some(coordinator.not_before.unwrap_or_default()),
            ShardPhase::Active => coordinator.shard.expires_at(),
        });
        self.wakeup = wakeups.min();
    }

    /// Returns the partitions that have an expired timer.
    pub fn take_expired_shards(&mut self, now: Time) -> Vec<i32> {
        self.wakeup_stale |= self.not_before.take_if(|at| *at <= now).is_some();
        if self.wakeup.is_none_or(|at| at > now) {
            return Vec::new();
        }
        self.wakeup_stale = true;
        let expired = self.active();
        let expired = expired.filter(|(_, shard)| shard.expires_at().is_some_and(|at| at <= now));
        expired.map(|(index, _)| index).collect()
    }

    /// Unloads the partitions that this broker does not lead any more, and returns their states.
    pub fn resign(&mut self, replicas: &ReplicaManager) -> Vec<S> {
        let resigned = self.by_partition.iter();
        let resigned = resigned.filter(|(_, coordinator)| !coordinator.still_leads(replicas));
        let resigned: Vec<i32> = resigned.map(|(index, _)| *index).collect();
        let resigned = resigned
            .iter()
            .filter_map(|index| self.by_partition.remove(index));
        resigned.map(|coordinator| coordinator.shard).collect()
    }

    /// Starts to load the partitions that this broker has become the leader of.
    pub fn start_loading(&mut self, topic: &HostedTopic, fresh: impl Fn() -> S) {
        for (index, partition) in (0..).zip(&topic.partitions) {
            let leads = partition.role.is_leader();
            let log = partition.log.as_ref().filter(|_| leads);
            let Some(start) = log.map(Log::log_start) else {
                continue;
            };
            if self.by_partition.contains_key(&index) {
                continue;
            }
            let coordinator = CoordinatorPartition {
                key: (topic.id, index),
                epoch: partition.leader_epoch,
                phase: ShardPhase::Loading(start),
                shard: fresh(),
                applied: start,
                not_before: None,
                load_error: None,
            };
            self.by_partition.insert(index, coordinator);
            self.loading.insert(index);
        }
    }

    /// Continues to load partitions; one that cannot be read does not block the others. Returns those that became
    /// active.
    pub fn continue_loading(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        now: Time,
    ) -> Vec<i32> {
        let mut active = Vec::new();
        let mut budget = LOAD_BYTES_PER_INPUT;
        let loading: Vec<i32> = self.loading.iter().copied().collect();
        for index in loading {
            let Some(coordinator) = self.by_partition.get_mut(&index) else {
                self.loading.remove(&index);
                continue;
            };
            if coordinator.not_before.is_some_and(|at| at > now) {
                continue;
            }
            self.wakeup_stale = true;
            loop {
                let Some(used) = coordinator.load_chunk(node, replicas, now, budget) else {
                    coordinator.not_before = Some(now.plus_ms(RETRY_MS));
                    break;
                };
                budget = budget.saturating_sub(used);
                if coordinator.phase == ShardPhase::Active {
                    self.loading.remove(&index);
                    active.push(index);
                    break;
                }
                if budget == 0 {
                    return active;
                }
            }
        }
        active
    }

    /// Reloads a partition whose state differs from its log. Returns the old state.
    pub fn reload(&mut self, now: Time, index: i32, fresh: S) -> Option<S> {
        let coordinator = self.by_partition.get_mut(&index)?;
        let start = Offset::ZERO;
        coordinator.phase = ShardPhase::Loading(start);
        coordinator.applied = start;
        // The next write may fail as well, so wait instead of reloading after each one.
        coordinator.not_before = Some(now.plus_ms(RETRY_MS));
        self.loading.insert(index);
        Some(std::mem::replace(&mut coordinator.shard, fresh))
    }
}

impl<S> CoordinatorPartition<S> {
    /// Whether this broker still leads the partition in the epoch in which it was loaded.
    pub fn still_leads(&self, replicas: &ReplicaManager) -> bool {
        leads_in_epoch(replicas, self.key, self.epoch)
    }
}

/// Whether this broker leads a partition in this epoch.
pub(super) fn leads_in_epoch(
    replicas: &ReplicaManager,
    key: PartitionKey,
    epoch: LeaderEpoch,
) -> bool {
    if is_planted(PlantedBug::CoordinatesOn) {
        return true;
    }
    let partition = replicas.partition(key);
    partition.is_some_and(|partition| {
        partition.role.is_leader() && partition.log.is_some() && partition.leader_epoch == epoch
    })
}

impl<S: ShardState> CoordinatorPartition<S> {
    /// Loads the next chunk and returns its size, or `None` if it could not be read now.
    fn load_chunk(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        now: Time,
        budget: usize,
    ) -> Option<usize> {
        let ShardPhase::Loading(at) = self.phase else {
            return Some(0);
        };
        let partition = find_partition_mut(&mut replicas.topics, self.key)?;
        let log = partition.log.as_mut()?;
        let at = at.max(log.log_start());
        let end = log.log_end();
        let mut bytes_read = 0;
        let mut next = at;
        let mut first_error = None;
        let wall_history = &node.wall_history;
        let to_cluster_ms = |ms| wall_history.to_past_cluster_ms(now, ms);
        if at < end {
            match log.read(&mut *node.disk, at, end, budget, true) {
                Ok(chunks) => {
                    for chunk in &chunks {
                        bytes_read += chunk.len();
                        next = replay_chunk(
                            chunk,
                            next,
                            &mut self.shard,
                            to_cluster_ms,
                            &mut first_error,
                        );
                    }
                }
                Err(error) => return self.on_load_failed(node, &error.to_string()),
            }
            if next <= at {
                return self.on_load_failed(node, "a batch ends at or before its start offset");
            }
        }
        (self.not_before, self.load_error) = (None, None);
        self.applied = next;
        self.phase = ShardPhase::Loading(next);
        if next >= end {
            self.phase = ShardPhase::Active;
            self.shard.on_loaded(now);
        }
        if let Some(why) = first_error {
            let about = S::SUBJECT;
            let cause = format!("skipped unreadable records of its {about}: {why}");
            self.report_load_failure(node, cause);
        }
        Some(bytes_read)
    }

    /// Records a failed read. It will be retried, and each reason is reported once.
    fn on_load_failed(&mut self, node: &mut BrokerNode, why: &str) -> Option<usize> {
        let cause = format!("{} cannot be read: {why}", S::SUBJECT);
        if self.load_error.replace(cause.clone()).as_ref() != Some(&cause) {
            self.report_load_failure(node, cause);
        }
        None
    }

    fn report_load_failure(&self, node: &mut BrokerNode, cause: String) {
        let path = format!("{}-{}", S::TOPIC, self.key.1);
        node.emit_event(EventKind::StorageFailed { path, cause });
    }
}

/// Applies the records of a chunk of log and returns its end offset. `first_error` receives the first reason why a
/// record could not be decoded.
fn replay_chunk(
    chunk: &[u8],
    from: Offset,
    shard: &mut impl ShardState,
    to_cluster_ms: impl Fn(i64) -> i64,
    first_error: &mut Option<String>,
) -> Offset {
    let mut next = from;
    for batch in batches(chunk).flatten() {
        let applied = if batch.header().is_control() {
            apply_marker(&batch, shard)
        } else {
            apply_batch(&batch, shard, &to_cluster_ms)
        };
        if let Err(why) = applied {
            first_error.get_or_insert_with(|| format!("at offset {next} and later: {why}"));
        }
        next = batch.header().next_offset();
    }
    next
}

/// Applies the records of a batch that can be decoded, and returns the first error.
fn apply_batch(
    batch: &BatchView,
    shard: &mut impl ShardState,
    to_cluster_ms: impl Fn(i64) -> i64,
) -> Result<(), String> {
    let mut outcome = Ok(());
    let header = *batch.header();
    let records = batch.records(MAX_BATCH_BYTES);
    let mut records = records.map_err(|error| error.to_string())?;
    while let Some(record) = records.next_record().map_err(|error| error.to_string())? {
        let key = record.key.unwrap_or_default();
        let replayed = if header.is_transactional() {
            shard.replay_pending(header.producer_id, key, record.value, &to_cluster_ms)
        } else {
            shard.replay(key, record.value, &to_cluster_ms)
        };
        outcome = outcome.and(replayed);
    }
    outcome
}

/// Ends the transaction whose marker this is. Other control records mean nothing to coordinators.
fn apply_marker(batch: &BatchView<'_>, shard: &mut impl ShardState) -> Result<(), String> {
    let records = batch.records(MAX_BATCH_BYTES);
    let mut records = records.map_err(|error| error.to_string())?;
    let record = records.next_record().map_err(|error| error.to_string())?;
    let producer = batch.header().producer_id;
    match record.and_then(|record| record.control_type()) {
        Some(ControlType::Commit) => shard.end_transaction(producer, true),
        Some(ControlType::Abort) => shard.end_transaction(producer, false),
        _ => {}
    }
    Ok(())
}
