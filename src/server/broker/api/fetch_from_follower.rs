//! Sends a consumer to a follower in its own rack (KIP-392), as Kafka's RackAwareReplicaSelector does.
//!
//! Only the leader chooses, and only among the unfenced followers in the ISR that have the requested offset.
//!
//! Differs from Apache Kafka: nothing known.

use klar_base::ids::{BrokerId, Offset};

use super::fetch::PartitionFetchResult;
use crate::fetch_sessions::RequestedPartition;
use crate::node::BrokerNode;
use crate::replicas::ReplicaManager;
use crate::replicas::partition::PartitionRole;

/// Replaces the records of each partition that has a follower in the consumer's rack by that follower's id.
pub(super) fn redirect_to_rack(
    node: &BrokerNode,
    replicas: &ReplicaManager,
    rack: &str,
    wanted: &[RequestedPartition],
    results: &mut [PartitionFetchResult],
) {
    let is_in_rack = |id: BrokerId| {
        let broker = node.image.broker(id);
        broker.is_some_and(|broker| !broker.fenced && broker.rack.as_deref() == Some(rack))
    };
    if is_in_rack(node.config.id) {
        return;
    }
    for (requested, result) in wanted.iter().zip(results) {
        let partition = result.read_from.and_then(|key| replicas.partition(key));
        let Some(PartitionRole::Leader(leader)) = partition.map(|one| &one.role) else {
            continue;
        };
        let offset = Offset(requested.fetch_offset);
        let candidates = leader.followers().filter(|follower| {
            let log = follower.log_start.zip(follower.log_end);
            let has_offset = log.is_some_and(|(start, end)| (start..=end).contains(&offset));
            follower.in_isr && has_offset && is_in_rack(follower.id)
        });
        if let Some(best) = candidates.max_by_key(|one| (one.log_end, one.caught_up, one.id)) {
            *result = PartitionFetchResult {
                preferred_replica: Some(best.id),
                high_watermark: result.high_watermark,
                last_stable: result.last_stable,
                log_start: result.log_start,
                ..PartitionFetchResult::default()
            };
        }
    }
}
