//! Lists the partitions that a Fetch request names, and recognizes those whose topic was recreated.
//!
//! Differs from Apache Kafka: nothing known.

use std::sync::Arc;

use klar_base::ids::{PartitionIndex, TopicId};
use klar_protocol::messages::fetch::FetchRequest;

use crate::fetch_sessions::{FetchTopicRef, RequestedPartition};
use crate::node::BrokerNode;
use crate::replicas::ReplicaManager;

/// The partitions that a request fetches, and those it removes from its session. Topic names are shared, not copied per
/// partition.
pub(super) fn parse_fetch_partitions(
    node: &BrokerNode,
    replicas: &ReplicaManager,
    request: &FetchRequest,
    by_id: bool,
) -> (Vec<RequestedPartition>, Vec<(FetchTopicRef, i32)>) {
    let named = |name: &str, id: TopicId| {
        if by_id {
            FetchTopicRef::Id(id)
        } else {
            let known = node
                .image
                .topic_by_name(name)
                .and_then(|t| replicas.topics.get(&t.id));
            FetchTopicRef::Name(known.map_or_else(|| Arc::from(name), |t| Arc::clone(&t.name)))
        }
    };
    let mut wanted = Vec::new();
    for topic in &request.topics {
        let name = named(&topic.topic, topic.topic_id);
        let known = if by_id {
            replicas.topics.get(&topic.topic_id)
        } else {
            None
        };
        wanted.extend(topic.partitions.iter().map(|partition| RequestedPartition {
            topic: name.clone(),
            name_of_id: known.map(|known| Arc::clone(&known.name)),
            partition: partition.partition,
            fetch_offset: partition.fetch_offset,
            max_bytes: partition.partition_max_bytes,
            leader_epoch: partition.current_leader_epoch,
            last_fetched_epoch: partition.last_fetched_epoch,
            log_start: partition.log_start_offset,
            is_denied: false,
            high_watermark: partition.high_watermark,
        }));
    }
    let mut forgotten = Vec::new();
    for topic in &request.forgotten_topics_data {
        let name = named(&topic.topic, topic.topic_id);
        forgotten.extend(topic.partitions.iter().map(|index| (name.clone(), *index)));
    }
    (wanted, forgotten)
}

/// Whether the partition's topic was deleted, and one with another id now has its name and this partition (KIP-516).
pub(super) fn is_topic_recreated(node: &BrokerNode, requested: &RequestedPartition) -> bool {
    let name = requested.name_of_id.as_deref();
    let Some(topic) = name.and_then(|name| node.image.topic_by_name(name)) else {
        return false;
    };

    requested.topic != FetchTopicRef::Id(topic.id)
        && topic
            .partition(PartitionIndex(requested.partition))
            .is_some()
}
