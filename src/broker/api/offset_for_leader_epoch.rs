//! OffsetForLeaderEpoch (23): where a leader epoch ended, so that clients notice truncation (KIP-320).
//!
//! Differs from Apache Kafka: the replica id is ignored.

use super::{check_epoch, check_leads};
use crate::node::Node;
use crate::replicas::Replicas;
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::state::Broker;
use klar_base::ids::{LeaderEpoch, Offset};
use klar_wire::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition, OffsetForLeaderTopicResult,
};
use klar_wire::{ErrorCode, Reader};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = OffsetForLeaderEpochRequest::decode(reader, asked.version)?;
    check_lists(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let mut response = OffsetForLeaderEpochResponse::default();
    for topic in request.topics {
        let partitions = topic.partitions.iter().map(|wanted| {
            let end = end_of_epoch(&broker.node, &broker.replicas, &topic.topic, wanted);
            let error_code = asked.code(end.err().unwrap_or(ErrorCode::None));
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
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

fn end_of_epoch(
    node: &Node,
    replicas: &Replicas,
    topic: &str,
    wanted: &OffsetForLeaderPartition,
) -> Result<(LeaderEpoch, Offset), ErrorCode> {
    let id = node.image.topic_named(topic).map(|topic| topic.id);
    let partition = id.and_then(|id| replicas.partition((id, wanted.partition)));
    let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    check_leads(partition)?;
    check_epoch(partition, wanted.current_leader_epoch)?;
    if partition.log.is_none() {
        return Err(ErrorCode::KafkaStorageError);
    }
    let nothing = (LeaderEpoch::NONE, Offset::NONE);
    match LeaderEpoch(wanted.leader_epoch) {
        LeaderEpoch(..0) => Ok(nothing),
        epoch => Ok(partition.end_of_epoch(epoch).unwrap_or(nothing)),
    }
}
