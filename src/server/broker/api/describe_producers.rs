//! DescribeProducers (61): a partition's producers and the first offsets of their open transactions (KIP-664).
//!
//! `kafka-transactions.sh find-hanging` uses it to find transactions that no coordinator knows. Followers respond, too.
//!
//! Differs from Apache Kafka: a partition that a request names again gets INVALID_REQUEST.

use std::collections::BTreeSet;

use klar_base::ids::{Offset, ProducerId};
use klar_protocol::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState,
    TopicResponse,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_storage::ProducerStateEntry;

use crate::node::BrokerNode;
use crate::replicas::ReplicaManager;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DescribeProducersRequest::decode(reader, context.version)?;
    check_nested_entry_count(
        request
            .topics
            .iter()
            .map(|topic| topic.partition_indexes.len()),
    )?;
    let mut seen = BTreeSet::new();
    let mut response = DescribeProducersResponse::default();
    for topic in &request.topics {
        let partitions = topic.partition_indexes.iter().map(|index| {
            let described = if seen.insert((topic.name.as_str(), *index)) {
                describe_partition_producers(&broker.node, &broker.replicas, &topic.name, *index)
            } else {
                Err(ErrorCode::InvalidRequest)
            };
            let error = described.as_ref().err().copied();
            PartitionResponse {
                partition_index: *index,
                error_code: context.error_code(error.unwrap_or(ErrorCode::None)),
                error_message: error.map(|error| error.message().to_owned()),
                active_producers: described.unwrap_or_default(),
            }
        });
        response.topics.push(TopicResponse {
            name: topic.name.clone(),
            partitions: partitions.collect(),
        });
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn describe_partition_producers(
    node: &BrokerNode,
    replicas: &ReplicaManager,
    topic: &str,
    index: i32,
) -> Result<Vec<ProducerState>, ErrorCode> {
    let id = node.image.topic_by_name(topic).map(|topic| topic.id);
    let key = (id.ok_or(ErrorCode::UnknownTopicOrPartition)?, index);
    let partition = replicas.partition(key);
    let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let log = partition.log.as_ref();
    let log = log.ok_or(ErrorCode::NotLeaderOrFollower)?;
    Ok(log.producers().entries().map(producer_state).collect())
}

fn producer_state((id, entry): (ProducerId, &ProducerStateEntry)) -> ProducerState {
    ProducerState {
        producer_id: id.0,
        producer_epoch: i32::from(entry.epoch.0),
        last_sequence: entry.batches.back().map_or(-1, |batch| batch.last_sequence),
        last_timestamp: entry.timestamp_ms,
        coordinator_epoch: entry.coordinator_epoch.0,
        current_txn_start_offset: entry.transaction.unwrap_or(Offset::NONE).0,
    }
}
