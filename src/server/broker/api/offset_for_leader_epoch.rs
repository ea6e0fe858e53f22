//! OffsetForLeaderEpoch (23): where a leader epoch ended, so that clients notice truncation (KIP-320).
//!
//! Differs from Apache Kafka: the replica id is ignored.

use klar_base::ids::{LeaderEpoch, Offset};
use klar_protocol::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition, OffsetForLeaderTopicResult,
};
use klar_protocol::{ErrorCode, WireReader};

use super::{check_is_leader, check_leader_epoch};
use crate::node::BrokerNode;
use crate::replicas::ReplicaManager;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = OffsetForLeaderEpochRequest::decode(reader, context.version)?;
    check_nested_entry_count(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let mut response = OffsetForLeaderEpochResponse::default();
    for topic in request.topics {
        let partitions = topic.partitions.iter().map(|wanted| {
            let end =
                end_offset_for_leader_epoch(&broker.node, &broker.replicas, &topic.topic, wanted);
            let error_code = context.error_code(end.err().unwrap_or(ErrorCode::None));
            let (epoch, offset) = end.unwrap_or((LeaderEpoch::NONE, Offset::NONE));
            EpochEndOffset {
                error_code,
                partition: wanted.partition,
                leader_epoch: epoch.0,
                end_offset: offset.0,
            }
        });
        response.topics.push(OffsetForLeaderTopicResult {
            partitions: partitions.collect(),
            topic: topic.topic,
        });
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn end_offset_for_leader_epoch(
    node: &BrokerNode,
    replicas: &ReplicaManager,
    topic: &str,
    wanted: &OffsetForLeaderPartition,
) -> Result<(LeaderEpoch, Offset), ErrorCode> {
    let id = node.image.topic_by_name(topic).map(|topic| topic.id);
    let partition = id.and_then(|id| replicas.partition((id, wanted.partition)));
    let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    check_is_leader(partition)?;
    check_leader_epoch(partition, wanted.current_leader_epoch)?;
    if partition.log.is_none() {
        return Err(ErrorCode::KafkaStorageError);
    }
    let undefined = (LeaderEpoch::NONE, Offset::NONE);
    match LeaderEpoch(wanted.leader_epoch) {
        LeaderEpoch(..0) => Ok(undefined),
        epoch => Ok(partition.end_of_epoch(epoch).unwrap_or(undefined)),
    }
}
