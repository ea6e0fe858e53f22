//! The share coordinator (KIP-932): the partitions of `__share_group_state` that this broker leads.
//!
//! Like the other coordinators, it loads a partition before it serves it, applies a change at once, and responds when the
//! change is committed (S2).

use std::collections::BTreeSet;

use klar_base::ids::Time;
use klar_base::plants::{PlantedBug, is_planted};
use klar_model::{EventKind, SHARE_STATE_TOPIC};
use klar_state::share_state::{ShareStateRecord, ShareStateShard};

use super::loading::{CoordinatorShards, ShardState};
use super::waits::{CommitBarrier, CoordinatorWaits};
use super::writing::{can_write_shard, write_coordinator_records};
use crate::node::BrokerNode;
use crate::replicas::ReplicaManager;

/// Everything this broker coordinates, by partition of `__share_group_state`.
#[derive(Debug, Default)]
pub(crate) struct ShareCoordinator {
    pub shards: CoordinatorShards<ShareStateShard>,
    /// Whether the state may have changed since the last snapshot.
    pub has_changed: bool,
    /// The partitions that may hold state of deleted topics.
    needs_cleanup: BTreeSet<i32>,
}

impl ShardState for ShareStateShard {
    const TOPIC: &'static str = SHARE_STATE_TOPIC;
    const SUBJECT: &'static str = "share partitions";

    fn replay(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        _to_cluster_ms: impl Fn(i64) -> i64,
    ) -> Result<(), String> {
        match ShareStateRecord::decode(key, value).map_err(|error| error.to_string())? {
            Some(record) if record.is_update() && is_planted(PlantedBug::ForgetsShareUpdates) => {}
            Some(record) => self.apply(&record),
            None => {}
        }
        Ok(())
    }

    fn on_loaded(&mut self, _now: Time) {}

    fn expires_at(&self) -> Option<Time> {
        None
    }
}

fn new_shard(node: &BrokerNode) -> ShareStateShard {
    let updates = node.config_number("share.coordinator.snapshot.update.records.per.snapshot");
    ShareStateShard::new(u32::try_from(updates).unwrap_or(0))
}

impl ShareCoordinator {
    /// Loads and unloads partitions, and deletes the state of deleted topics. Call it after every input.
    pub fn drive_share_state(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        waits: &mut CoordinatorWaits,
        now: Time,
    ) {
        if std::mem::take(&mut self.shards.leaderships_stale) {
            self.has_changed |= !self.shards.resign(replicas).is_empty();
            let image = node.image.topic_by_name(SHARE_STATE_TOPIC);
            if let Some(topic) = image.and_then(|image| replicas.topics.get(&image.id)) {
                self.shards.start_loading(topic, || new_shard(node));
            }
            // The deletion of a topic also counts as a change of leaderships.
            self.needs_cleanup = self.shards.active().map(|(index, _)| index).collect();
            self.shards.wakeup_stale = true;
        }
        for index in self.shards.continue_loading(node, replicas, now) {
            self.needs_cleanup.insert(index);
            self.has_changed = true;
            waits.should_retry = true;
        }
        for index in std::mem::take(&mut self.needs_cleanup) {
            if !can_write_shard(replicas, &self.shards, index) {
                // A change of the ISR brings the partition here again.
                continue;
            }
            if let Some(shard) = self.shards.active_mut(index) {
                let records = shard.delete_unknown_topics(&node.image);
                self.write_share_records(node, replicas, now, index, &records);
            }
        }
        self.shards.update_wakeup();
    }

    /// Appends records that a shard has applied. Returns the barrier for its state, or `None` if the append has failed.
    pub fn write_share_records(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        now: Time,
        index: i32,
        records: &[ShareStateRecord],
    ) -> Option<CommitBarrier> {
        let coordinator = self.shards.by_partition.get_mut(&index)?;
        self.has_changed |= !records.is_empty();
        let target = (coordinator.key, coordinator.epoch, None);
        match write_coordinator_records(node, replicas, now, target, records, |_| true) {
            Ok(end) => {
                coordinator.applied = end.unwrap_or(coordinator.applied);
                Some(CommitBarrier::at_current_state(coordinator, 0))
            }
            Err(why) => {
                // A change that is not in the log must not take effect.
                node.emit_event(EventKind::StorageFailed {
                    path: format!("{SHARE_STATE_TOPIC}-{index}"),
                    cause: format!("reloading its share partitions after a failed write: {why}"),
                });
                self.shards.reload(now, index, new_shard(node));
                self.shards.wakeup_stale = true;
                None
            }
        }
    }
}
