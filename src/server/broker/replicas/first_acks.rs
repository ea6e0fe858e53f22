//! Reports the first produce that is acknowledged after a failover, which shows when producers could write again.
//!
//! The broker watches a partition from the moment it takes over from a dead leader until it acknowledges a produce
//! there. While it watches none, a produce of any size costs only lookups in an empty map. No decision, write or response
//! depends on this.

use klar_base::ids::{BrokerId, LeaderEpoch, PartitionIndex};
use klar_model::EventKind;
use klar_protocol::messages::produce::ProduceResponse;
use klar_state::metadata::PartitionImage;

use super::ReplicaManager;
use super::partition::PartitionRole;
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;

/// The limit on watched partitions. One more replaces the first.
const MAX_WATCHED_PARTITIONS: usize = 256;

/// A leader epoch in which nothing was acknowledged yet.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FirstAckWatch {
    epoch: LeaderEpoch,
    /// The previous leader, now dead; `None` if there was none.
    previous_leader: Option<BrokerId>,
    record_timestamp_ms: Option<i64>,
}

impl ReplicaManager {
    /// Starts to watch for the first acknowledged produce if this broker takes over from a dead leader. Call it before
    /// the partition's leader epoch is updated.
    pub(super) fn watch_for_first_ack(
        &mut self,
        node: &BrokerNode,
        key: PartitionKey,
        image: &PartitionImage,
    ) {
        let Some(partition) = self.partition(key) else {
            return;
        };
        let is_new_epoch = partition.leader_epoch < image.leader_epoch;
        let previous_leader = match &partition.role {
            PartitionRole::Follower(follower) => Some(follower.leader()),
            PartitionRole::Idle => None,
            // This broker already leads, or has not followed any leader in this run.
            PartitionRole::Leader(_) | PartitionRole::Offline | PartitionRole::NotHosted => return,
        };
        let previous_is_dead = previous_leader.is_none_or(|id| !node.image.is_live(id));
        let leads = image.leader == Some(node.config.id);
        if !(leads && is_new_epoch && previous_is_dead) {
            return;
        }
        if self.first_acks.len() >= MAX_WATCHED_PARTITIONS {
            self.first_acks.pop_first();
        }
        let epoch = image.leader_epoch;
        self.first_acks.insert(
            key,
            FirstAckWatch {
                epoch,
                previous_leader,
                record_timestamp_ms: None,
            },
        );
    }

    /// Notes the producer's timestamp of a batch's first record. Call it with every batch that a leader accepts.
    pub(crate) fn note_record_timestamp(&mut self, key: PartitionKey, timestamp_ms: i64) {
        if let Some(watch) = self.first_acks.get_mut(&key) {
            let earliest = watch.record_timestamp_ms.get_or_insert(timestamp_ms);
            *earliest = timestamp_ms.min(*earliest);
        }
    }

    /// Reports the watched partitions that this response acknowledges. Call it with every produce response.
    pub(crate) fn report_first_acks(
        &mut self,
        node: &mut BrokerNode,
        by_id: bool,
        response: &ProduceResponse,
    ) {
        if self.first_acks.is_empty() {
            return;
        }
        for topic in &response.responses {
            let image = if by_id {
                node.image.topic(topic.topic_id)
            } else {
                node.image.topic_by_name(&topic.name)
            };
            let Some((id, name)) = image.map(|image| (image.id, image.name.clone())) else {
                continue;
            };
            let partitions = topic.partition_responses.iter();
            for acked in partitions.filter(|partition| partition.error_code == 0) {
                self.report_first_ack(node, (id, acked.index), &name);
            }
        }
    }

    fn report_first_ack(&mut self, node: &mut BrokerNode, key: PartitionKey, topic: &str) {
        let watch = self.first_acks.remove(&key);
        let leads = self.partition(key).map(|partition| partition.leader_epoch);
        let Some(FirstAckWatch {
            epoch,
            previous_leader,
            record_timestamp_ms,
        }) = watch.filter(|one| leads == Some(one.epoch))
        else {
            return;
        };
        node.emit_event(EventKind::FirstProduceAcked {
            topic: topic.to_owned(),
            partition: PartitionIndex(key.1),
            epoch,
            after: previous_leader,
            record_timestamp_ms,
        });
    }
}
