//! AlterPartitionReassignments (45) and ListPartitionReassignments (46): move replicas to other brokers, and list the
//! moves in progress.
//!
//! Differs from Apache Kafka: the response is sent once the first step is committed, however long the timeout is.

use klar_base::ids::{BrokerId, PartitionIndex};
use klar_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use klar_protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::decide::{reassign, reassignments};

use super::{check_timeout_positive, requested_partition_set};
use crate::control::controller::MetadataChangeError;
use crate::control::error_codes::change_error_code_and_message;
use crate::control_steps::controller::write_metadata_records;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

/// The first version with `allow_replication_factor_change`. Earlier versions always allow it.
const FIRST_VERSION_WITH_FACTOR_CHANGE_FLAG: i16 = 1;

pub(super) fn handle_alter_reassignments(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = AlterPartitionReassignmentsRequest::decode(reader, context.version)?;
    check_nested_entry_count(request.topics.iter().map(|t| t.partitions.len()))?;
    let may_change_factor = if context.version >= FIRST_VERSION_WITH_FACTOR_CHANGE_FLAG {
        request.allow_replication_factor_change
    } else {
        true
    };
    let mut response = AlterPartitionReassignmentsResponse::default();
    // An empty request gets the default response.
    if !request.topics.is_empty() {
        response.error_message = None;
        response.allow_replication_factor_change = may_change_factor;
    }
    if let Err(timeout_error) = check_timeout_positive(request.timeout_ms) {
        response.error_code = context.error_code(change_error_code_and_message(&timeout_error).0);
    }
    for topic in request.topics {
        let partitions = topic.partitions.iter();
        let results = partitions.map(|partition| {
            let result = check_timeout_positive(request.timeout_ms).and_then(|()| {
                reassign_partition(broker, context, &topic.name, partition, may_change_factor)
            });
            let (error, message) = match result {
                Ok(()) => (ErrorCode::None, None),
                Err(change_error) => {
                    let (error, message) = change_error_code_and_message(&change_error);
                    (error, Some(message))
                }
            };
            ReassignablePartitionResponse {
                partition_index: partition.partition_index,
                error_code: context.error_code(error),
                error_message: message,
            }
        });
        response.responses.push(ReassignableTopicResponse {
            partitions: results.collect(),
            name: topic.name.clone(),
        });
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

pub(super) fn handle_list_reassignments(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = ListPartitionReassignmentsRequest::decode(reader, context.version)?;
    let requested = request.topics.as_ref();
    check_nested_entry_count(
        requested
            .into_iter()
            .flatten()
            .map(|t| t.partition_indexes.len()),
    )?;
    let requested = requested
        .map(|topics| requested_partition_set(topics, |t| (&t.name, &t.partition_indexes)));
    let is_wanted = |topic: &str, index: PartitionIndex| {
        let wanted = requested.as_ref();
        wanted.is_none_or(|wanted| wanted.contains(&(topic, index.0)))
    };
    let mut response = ListPartitionReassignmentsResponse {
        error_message: None,
        ..ListPartitionReassignmentsResponse::default()
    };
    for reassignment in reassignments(broker.control.decision_inputs(&broker.node).image) {
        if !is_wanted(reassignment.topic, reassignment.index) {
            continue;
        }
        let topics = &mut response.topics;
        if topics
            .last()
            .is_none_or(|topic| topic.name != reassignment.topic)
        {
            topics.push(OngoingTopicReassignment {
                name: reassignment.topic.to_owned(),
                ..OngoingTopicReassignment::default()
            });
        }
        let numbers = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
        if let Some(topic) = topics.last_mut() {
            topic.partitions.push(OngoingPartitionReassignment {
                partition_index: reassignment.index.0,
                replicas: numbers(&reassignment.partition.replicas),
                adding_replicas: numbers(&reassignment.partition.adding),
                removing_replicas: numbers(&reassignment.partition.removing),
            });
        }
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn reassign_partition(
    broker: &mut Broker,
    context: &RequestContext,
    topic: &str,
    partition: &ReassignablePartition,
    may_change_factor: bool,
) -> Result<(), MetadataChangeError> {
    let target = partition.replicas.as_ref();
    let target: Option<Vec<BrokerId>> =
        target.map(|ids| ids.iter().copied().map(BrokerId).collect());
    let index = PartitionIndex(partition.partition_index);
    let facts = broker.control.decision_inputs(&broker.node);
    let records = reassign(facts, topic, index, target.as_deref(), may_change_factor)?;
    let cause = broker.connections.describe_requester(context);
    write_metadata_records(broker, context.now, &records, &cause)
}
