//! A client's metadata cache: the brokers, and the leader of each partition.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use klar_protocol::messages::metadata::{MetadataResponse, MetadataResponseTopic};

use super::BrokerAddress;

/// The merged content of the newest Metadata responses.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClusterView {
    pub brokers: BTreeMap<BrokerId, BrokerAddress>,
    pub controller: Option<BrokerId>,
    pub topics: BTreeMap<String, TopicView>,
}

/// One topic, as the last Metadata response described it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TopicView {
    pub id: TopicId,
    /// Kafka's error code for the whole topic; 0 is none.
    pub error: i16,
    /// Whether it is an internal topic, such as `__consumer_offsets`.
    pub internal: bool,
    /// By index.
    pub partitions: Vec<PartitionView>,
}

/// One partition.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct PartitionView {
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
}

impl ClusterView {
    /// Merges in one response. Topics that it does not mention are kept, or removed if the request was for `all`
    /// topics.
    pub(super) fn apply(&mut self, response: &MetadataResponse, all: bool) {
        self.brokers = response
            .brokers
            .iter()
            .filter_map(|broker| {
                let port = u16::try_from(broker.port).ok()?;
                let host = broker.host.clone();
                Some((BrokerId(broker.node_id), BrokerAddress { host, port }))
            })
            .collect();
        self.controller = (response.controller_id >= 0).then_some(BrokerId(response.controller_id));
        for topic in &response.topics {
            if let Some(name) = &topic.name {
                let mut view = TopicView::new(topic);
                if let Some(known) = self.topics.get(name) {
                    view.keep_newer_leaders(known);
                }
                self.topics.insert(name.clone(), view);
            }
        }
        if all {
            let names = response
                .topics
                .iter()
                .filter_map(|topic| topic.name.as_ref());
            let names: BTreeSet<&String> = names.collect();
            self.topics.retain(|name, _| names.contains(name));
        }
    }

    /// The leader of a partition, if one is known.
    pub fn leader(&self, topic: &str, partition: PartitionIndex) -> Option<BrokerId> {
        self.partition(topic, partition)?.leader
    }

    /// What is known of a partition.
    pub fn partition(&self, topic: &str, partition: PartitionIndex) -> Option<PartitionView> {
        let index = usize::try_from(partition.0).ok()?;
        self.topics.get(topic)?.partitions.get(index).copied()
    }

    /// The topic's id; zeros if the broker gave none.
    pub fn topic_id(&self, topic: &str) -> TopicId {
        self.topics
            .get(topic)
            .map_or(TopicId::ZERO, |topic| topic.id)
    }

    /// The name of the topic with this id.
    pub fn topic_name(&self, id: TopicId) -> Option<&str> {
        let (name, _) = self.topics.iter().find(|(_, topic)| topic.id == id)?;
        Some(name)
    }
}

impl TopicView {
    fn new(topic: &MetadataResponseTopic) -> TopicView {
        let mut partitions = Vec::new();
        for partition in &topic.partitions {
            // Partitions are numbered 0..n in any order, so an index beyond the count is invalid.
            let index = usize::try_from(partition.partition_index).unwrap_or(usize::MAX);
            if index >= topic.partitions.len() {
                continue;
            }
            if partitions.len() <= index {
                partitions.resize(index + 1, PartitionView::default());
            }
            partitions[index] = PartitionView {
                leader: (partition.leader_id >= 0).then_some(BrokerId(partition.leader_id)),
                leader_epoch: LeaderEpoch(partition.leader_epoch),
            };
        }
        TopicView {
            id: topic.topic_id,
            error: topic.error_code,
            internal: topic.is_internal,
            partitions,
        }
    }

    /// Ignores leaders of earlier epochs than those already known (KIP-320). A broker that is cut off still names
    /// itself, and would respond to a consumer beyond its log end with OFFSET_OUT_OF_RANGE.
    fn keep_newer_leaders(&mut self, known: &TopicView) {
        if self.id != known.id || self.id == TopicId::ZERO {
            return;
        }
        for (partition, known) in self.partitions.iter_mut().zip(&known.partitions) {
            if (LeaderEpoch(0)..known.leader_epoch).contains(&partition.leader_epoch) {
                *partition = *known;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use klar_protocol::messages::metadata::MetadataResponsePartition;

    use super::*;

    fn metadata_response(id: u8, leader_id: i32, leader_epoch: i32) -> MetadataResponse {
        let partition = MetadataResponsePartition {
            leader_id,
            leader_epoch,
            ..MetadataResponsePartition::default()
        };
        let topic = MetadataResponseTopic {
            name: Some("t".to_owned()),
            topic_id: TopicId([id; 16]),
            partitions: vec![partition],
            ..MetadataResponseTopic::default()
        };
        MetadataResponse {
            topics: vec![topic],
            ..MetadataResponse::default()
        }
    }

    #[test]
    fn kip_320_a_leader_of_an_earlier_epoch_is_ignored() {
        // Starting from broker 1 in epoch 5 of topic id 1: the next response's topic id and epoch, and the expected
        // leader.
        for (id, epoch, leader) in [(1, 4, 1), (1, 5, 2), (1, 6, 2), (1, -1, 2), (2, 0, 2)] {
            for all in [false, true] {
                let mut view = ClusterView::default();
                view.apply(&metadata_response(1, 1, 5), all);
                view.apply(&metadata_response(id, 2, epoch), all);
                let found = view.leader("t", PartitionIndex(0));
                assert_eq!(found, Some(BrokerId(leader)), "id {id}, epoch {epoch}");
            }
        }
    }
}
