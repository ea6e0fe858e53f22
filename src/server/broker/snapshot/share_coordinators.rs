//! Snapshots of the share groups that this broker coordinates, and of the state that it stores as a share coordinator.
//! Whatever has not changed keeps its allocation.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_base::ids::{LeaderEpoch, Offset, PartitionIndex};
use klar_model::{
    MAX_SHARE_RANGES_SHOWN, ShareGroupSnapshot, ShareMemberSnapshot, SharePartitionSnapshot,
    ShareRecordRange, ShareRecordState,
};
use klar_state::group::{GroupKind, SHARE_ASSIGNOR, ShareGroup};
use klar_state::share_state::{SharePartitionKey, StoredDeliveryState, StoredShareState};

use super::groups::with_topic_names;
use crate::coordinators::groups::GroupCoordinator;
use crate::coordinators::share_state::ShareCoordinator;
use crate::node::BrokerNode;

/// A shard's revisions begin again when it is loaded, so they are compared together with its leader epoch.
type ShardRevision = (Option<LeaderEpoch>, u64);

#[derive(Debug, Default)]
pub(crate) struct ShareCoordinatorSnapshotCache {
    groups: Arc<Vec<Arc<ShareGroupSnapshot>>>,
    by_group: BTreeMap<String, (ShardRevision, Arc<ShareGroupSnapshot>)>,
    /// The end of the metadata from which the groups have their settings and topic names.
    metadata_end: Offset,
    stored: Arc<Vec<Arc<SharePartitionSnapshot>>>,
    by_partition: BTreeMap<SharePartitionKey, (ShardRevision, Arc<SharePartitionSnapshot>)>,
}

/// Replaces a list, unless the new one has the same elements.
fn replace_if_changed<T>(list: &mut Arc<Vec<Arc<T>>>, next: Vec<Arc<T>>) {
    if list.len() != next.len() || list.iter().zip(&next).any(|(a, b)| !Arc::ptr_eq(a, b)) {
        *list = Arc::new(next);
    }
}

impl ShareCoordinatorSnapshotCache {
    /// Every share group that this broker coordinates, by name. Call it before the other groups' snapshot, which clears the
    /// coordinator's mark of changes.
    pub fn snapshot_share_groups(
        &mut self,
        node: &BrokerNode,
        groups: &GroupCoordinator,
        metadata_end: Offset,
    ) -> Arc<Vec<Arc<ShareGroupSnapshot>>> {
        let same_metadata = std::mem::replace(&mut self.metadata_end, metadata_end) == metadata_end;
        if same_metadata && !groups.unshown {
            return Arc::clone(&self.groups);
        }
        let mut before = std::mem::take(&mut self.by_group);
        for (index, shard) in groups.group_shards() {
            let epoch = groups.shards.by_partition.get(&index).map(|c| c.epoch);
            for (name, entry) in shard.groups() {
                let GroupKind::Share(group) = entry.kind() else {
                    continue;
                };
                let revision = (epoch, entry.revision());
                let snapshot = match before.remove(name) {
                    Some((at, snapshot)) if at == revision && same_metadata => snapshot,
                    cached => {
                        let built = snapshot_share_group(node, index, name, group);
                        let same = cached.map(|(_, old)| old).filter(|old| **old == built);
                        same.unwrap_or_else(|| Arc::new(built))
                    }
                };
                self.by_group.insert(name.clone(), (revision, snapshot));
            }
        }
        let list = self.by_group.values().map(|(_, group)| Arc::clone(group));
        replace_if_changed(&mut self.groups, list.collect());
        Arc::clone(&self.groups)
    }

    /// Every share partition whose state this broker stores, by group, topic and partition.
    pub fn snapshot_stored_partitions(
        &mut self,
        node: &BrokerNode,
        coordinator: &mut ShareCoordinator,
    ) -> Arc<Vec<Arc<SharePartitionSnapshot>>> {
        if !std::mem::take(&mut coordinator.has_changed) {
            return Arc::clone(&self.stored);
        }
        let mut before = std::mem::take(&mut self.by_partition);
        for (index, shard) in coordinator.shards.active() {
            let epoch = coordinator.shards.by_partition.get(&index).map(|c| c.epoch);
            for (key, entry) in shard.entries() {
                let Some(topic) = node.image.topic(key.topic) else {
                    continue;
                };
                let revision = (epoch, entry.revision);
                let cached = before.remove_entry(key);
                let cached = cached.filter(|(_, (at, _))| *at == revision);
                let (key, cached) = cached.unwrap_or_else(|| {
                    let built = snapshot_stored_state(key, &topic.name, &entry.state);
                    (key.clone(), (revision, Arc::new(built)))
                });
                self.by_partition.insert(key, cached);
            }
        }
        let list = self.by_partition.values().map(|(_, one)| Arc::clone(one));
        let mut list: Vec<_> = list.collect();
        list.sort_by(|a, b| (&a.group, &a.topic).cmp(&(&b.group, &b.topic)));
        replace_if_changed(&mut self.stored, list);
        Arc::clone(&self.stored)
    }
}

fn snapshot_share_group(
    node: &BrokerNode,
    index: i32,
    name: &str,
    group: &ShareGroup,
) -> ShareGroupSnapshot {
    let members = group
        .members
        .iter()
        .map(|(id, member)| ShareMemberSnapshot {
            id: id.clone(),
            client_id: member.info.client_id.clone(),
            host: member.info.client_host.clone(),
            epoch: member.current.epoch,
            subscribed: member.info.topics.clone(),
            assigned: with_topic_names(&node.image, &member.current.partitions),
        });
    ShareGroupSnapshot {
        group: name.to_owned(),
        coordinator: Some(node.config.id),
        orphaned: false,
        offsets_partition: Some(PartitionIndex(index)),
        state: group.state_name().to_owned(),
        epoch: group.epoch,
        assignor: SHARE_ASSIGNOR.to_owned(),
        settings: Some(node.settings.share_group(&node.image, name)),
        members: members.collect(),
        partitions: Vec::new(),
    }
}

fn snapshot_stored_state(
    key: &SharePartitionKey,
    topic: &str,
    state: &StoredShareState,
) -> SharePartitionSnapshot {
    let shown = state.batches.iter().take(MAX_SHARE_RANGES_SHOWN);
    let ranges = shown.map(|batch| ShareRecordRange {
        first: batch.first,
        last: batch.last,
        delivery_count: batch.delivery_count,
        state: match batch.state {
            // A lock does not survive its leader.
            StoredDeliveryState::Available | StoredDeliveryState::Acquired => {
                ShareRecordState::Available { returned: None }
            }
            StoredDeliveryState::Acknowledged => ShareRecordState::Acknowledged,
            StoredDeliveryState::Archiving => ShareRecordState::Archiving { cause: None },
            StoredDeliveryState::Archived => ShareRecordState::Archived { cause: None },
        },
    });
    let first_hidden = state.batches.get(MAX_SHARE_RANGES_SHOWN);
    SharePartitionSnapshot {
        state_epoch: state.state_epoch,
        start_offset: state.start_offset,
        completed_count: state.delivery_complete_count.max(0).into(),
        ranges: ranges.collect(),
        truncated_from: first_hidden.map(|batch| batch.first),
        ..SharePartitionSnapshot::new(&key.group, topic, PartitionIndex(key.partition))
    }
}
