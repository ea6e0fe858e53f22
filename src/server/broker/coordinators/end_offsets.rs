//! Asks the leaders of partitions for their end offsets, from which a group coordinator computes a share group's lag
//! (KIP-1226).
//!
//! A lookup is not repeated: if it fails, the client gets the error for that partition, as in Kafka. The callers limit the
//! number of lookups.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, Offset, PartitionIndex, Time};
use klar_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use klar_protocol::{ErrorCode, WireReader};

use crate::effect::PeerChannel;
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;
use crate::peers::PeerRequestPurpose;

const VERSION: i16 = 7;
const LATEST_TIMESTAMP: i64 = -1;
const CONSUMER_REPLICA_ID: i32 = -1;
const MAX_LOOKUPS_PER_REQUEST: usize = 10_000;

/// The lookups that wait for a channel, and the results that nobody has taken yet. The caller numbers its lookups.
#[derive(Debug, Default)]
pub(crate) struct EndOffsetLookups {
    pub queued: Vec<(u64, PartitionKey)>,
    pub results: Vec<(u64, Result<Offset, ErrorCode>)>,
}

impl EndOffsetLookups {
    /// Sends the queued lookups to each leader whose channel is free.
    pub fn send_lookups(&mut self, node: &mut BrokerNode, now: Time) {
        let mut by_leader: BTreeMap<BrokerId, Vec<(u64, PartitionKey)>> = BTreeMap::new();
        self.queued.retain(|(id, key)| {
            let topic = node.image.topic(key.0);
            let partition = topic.and_then(|topic| topic.partition(PartitionIndex(key.1)));
            let Some(leader) = partition.and_then(|partition| partition.leader) else {
                self.results.push((*id, Err(ErrorCode::LeaderNotAvailable)));
                return false;
            };
            if !node.peers.is_channel_free(leader, PeerChannel::EndOffsets) {
                return true;
            }
            let lookups = by_leader.entry(leader).or_default();
            let is_full = lookups.len() >= MAX_LOOKUPS_PER_REQUEST;
            lookups.extend((!is_full).then_some((*id, *key)));
            is_full
        });
        for (leader, lookups) in by_leader {
            let request = list_offsets_request(node, &lookups);
            let purpose = PeerRequestPurpose::EndOffsets(lookups);
            node.send_peer_request(now, leader, VERSION, purpose, |writer| {
                request.encode(writer, VERSION)
            });
        }
    }

    /// Handles a leader's response, or its loss if `body` is `None`.
    pub fn on_end_offsets_response(
        &mut self,
        node: &BrokerNode,
        lookups: &[(u64, PartitionKey)],
        body: Option<WireReader>,
    ) {
        let response = body.and_then(|mut b| ListOffsetsResponse::decode(&mut b, VERSION).ok());
        let mut found = BTreeMap::new();
        for topic in response.unwrap_or_default().topics {
            let Some(image) = node.image.topic_by_name(&topic.name) else {
                continue;
            };
            for partition in topic.partitions {
                let result = match ErrorCode::from_code_or_unknown(partition.error_code) {
                    ErrorCode::None => Ok(Offset(partition.offset)),
                    error => Err(error),
                };
                found.insert((image.id, partition.partition_index), result);
            }
        }
        for (id, key) in lookups {
            let result = found.get(key).copied();
            let result = result.unwrap_or(Err(ErrorCode::NetworkException));
            self.results.push((*id, result));
        }
    }
}

fn list_offsets_request(node: &BrokerNode, lookups: &[(u64, PartitionKey)]) -> ListOffsetsRequest {
    // A leader refuses a partition that is named twice.
    let keys: BTreeSet<PartitionKey> = lookups.iter().map(|(_, key)| *key).collect();
    let keys = Vec::from_iter(keys);
    let topics = keys.chunk_by(|a, b| a.0 == b.0).filter_map(|run| {
        let partitions = run.iter().map(|(_, index)| ListOffsetsPartition {
            partition_index: *index,
            timestamp: LATEST_TIMESTAMP,
            ..ListOffsetsPartition::default()
        });
        Some(ListOffsetsTopic {
            name: node.image.topic(run[0].0)?.name.clone(),
            partitions: partitions.collect(),
        })
    });
    ListOffsetsRequest {
        replica_id: CONSUMER_REPLICA_ID,
        topics: topics.collect(),
        ..ListOffsetsRequest::default()
    }
}
