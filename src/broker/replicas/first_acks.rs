//! The first produce that is acknowledged after a failure: it shows when producers could write again.
//!
//! The broker watches a partition from the moment it takes over from a lost leader until it acknowledges a produce there.
//! While it watches none, a produce of any size costs one lookup in an empty map. No decision, write or answer depends on
//! this.

use super::Replicas;
use super::partition::Role;
use crate::node::Node;
use crate::partition_key::PartitionKey;
use klar_base::ids::{BrokerId, LeaderEpoch, PartitionIndex};
use klar_inspect::EventKind;
use klar_state::metadata::PartitionImage;
use klar_wire::messages::produce::ProduceResponse;

/// Partitions awaited at most; one more replaces the first.
const AWAITED: usize = 256;

/// A leader epoch in which nothing was acknowledged yet.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Awaited {
    epoch: LeaderEpoch,
    /// Who led before and is gone; `None` where nobody led.
    after: Option<BrokerId>,
}

impl Replicas {
    /// Awaits the first acknowledged produce if this broker takes over from a leader that is gone. Call it before
    /// the partition takes its new leader epoch in.
    pub(super) fn await_first_ack(
        &mut self,
        node: &Node,
        key: PartitionKey,
        image: &PartitionImage,
    ) {
        let Some(partition) = self.partition(key) else {
            return;
        };
        let is_news = partition.leader_epoch < image.leader_epoch;
        let after = match &partition.role {
            Role::Follower(follower) => Some(follower.leader()),
            Role::Idle => None,
            // It leads on, or never followed anybody in this run.
            Role::Leader(_) | Role::Offline | Role::Elsewhere => return,
        };
        let gone = after.is_none_or(|id| !node.image.is_live(id));
        let leads = image.leader == Some(node.config.id);
        if !(leads && is_news && gone) {
            return;
        }
        if self.first_acks.len() >= AWAITED {
            self.first_acks.pop_first();
        }
        let epoch = image.leader_epoch;
        self.first_acks.insert(key, Awaited { epoch, after });
    }

    /// Reports the partitions in this answer that were awaited. Call it with every answer to a produce.
    pub(crate) fn tell_first_acks(
        &mut self,
        node: &mut Node,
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
                node.image.topic_named(&topic.name)
            };
            let Some((id, name)) = image.map(|image| (image.id, image.name.clone())) else {
                continue;
            };
            let partitions = topic.partition_responses.iter();
            for acked in partitions.filter(|partition| partition.error_code == 0) {
                self.tell_first_ack(node, (id, acked.index), &name);
            }
        }
    }

    fn tell_first_ack(&mut self, node: &mut Node, key: PartitionKey, topic: &str) {
        let awaited = self.first_acks.remove(&key);
        let leads = self.partition(key).map(|partition| partition.leader_epoch);
        let Some(Awaited { epoch, after }) = awaited.filter(|one| leads == Some(one.epoch)) else {
            return;
        };
        node.note(EventKind::FirstProduceAcked {
            topic: topic.to_owned(),
            partition: PartitionIndex(key.1),
            epoch,
            after,
        });
    }
}
