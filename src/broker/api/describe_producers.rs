//! DescribeProducers (61): who wrote to a partition, and where its transactions begin (KIP-664).
//!
//! `kafka-transactions.sh find-hanging` looks for transactions that no coordinator knows with it. Followers answer, too.
//!
//! Differs from Apache Kafka: a partition that a request names again gets INVALID_REQUEST.

use std::collections::BTreeSet;

use crate::node::Node;
use crate::replicas::Replicas;
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::state::Broker;
use klar_base::ids::{Offset, ProducerId};
use klar_storage::ProducerEntry;
use klar_wire::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState,
    TopicResponse,
};
use klar_wire::{ErrorCode, Reader};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = DescribeProducersRequest::decode(reader, asked.version)?;
    check_lists(
        request
            .topics
            .iter()
            .map(|topic| topic.partition_indexes.len()),
    )?;
    let mut named = BTreeSet::new();
    let mut response = DescribeProducersResponse::default();
    for topic in &request.topics {
        let partitions = topic.partition_indexes.iter().map(|index| {
            let described = if named.insert((topic.name.as_str(), *index)) {
                producers_of(&broker.node, &broker.replicas, &topic.name, *index)
            } else {
                Err(ErrorCode::InvalidRequest)
            };
            let error = described.as_ref().err().copied();
            PartitionResponse {
                partition_index: *index,
                error_code: asked.code(error.unwrap_or(ErrorCode::None)),
                error_message: error.map(|error| error.message().to_owned()),
                active_producers: described.unwrap_or_default(),
            }
        });
        response.topics.push(TopicResponse {
            name: topic.name.clone(),
            partitions: partitions.collect(),
        });
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

fn producers_of(
    node: &Node,
    replicas: &Replicas,
    topic: &str,
    index: i32,
) -> Result<Vec<ProducerState>, ErrorCode> {
    let id = node.image.topic_named(topic).map(|topic| topic.id);
    let key = (id.ok_or(ErrorCode::UnknownTopicOrPartition)?, index);
    let partition = replicas.partition(key);
    let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let log = partition.log.as_ref();
    let log = log.ok_or(ErrorCode::NotLeaderOrFollower)?;
    Ok(log.producers().entries().map(described).collect())
}

fn described((id, entry): (ProducerId, &ProducerEntry)) -> ProducerState {
    ProducerState {
        producer_id: id.0,
        producer_epoch: i32::from(entry.epoch.0),
        last_sequence: entry.batches.back().map_or(-1, |batch| batch.last_sequence),
        last_timestamp: entry.timestamp_ms,
        coordinator_epoch: entry.coordinator_epoch.0,
        current_txn_start_offset: entry.transaction.unwrap_or(Offset::NONE).0,
    }
}
