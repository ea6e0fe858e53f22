//! ElectLeaders (43): runs preferred leader elections, or unclean ones, which may lose records.
//!
//! A request without partitions applies to all of them. Partitions that need no election are then omitted from the
//! response, but their topics are not.
//!
//! Differs from Apache Kafka: the response is sent once the elections are committed, however long the timeout is.

use klar_base::ids::PartitionIndex;
use klar_protocol::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
    TopicPartitions,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::decide::{ControllerError, ElectionType, elect_leader};

use super::check_timeout_positive;
use crate::control::ControlPlane;
use crate::control::controller::MetadataChangeError;
use crate::control::error_codes::change_error_code_and_message;
use crate::control_steps::controller::write_metadata_records;
use crate::node::BrokerNode;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

const FIRST_VERSION_WITH_TOP_LEVEL_ERROR: i16 = 1;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = ElectLeadersRequest::decode(reader, context.version)?;
    let named = request.topic_partitions.as_ref();
    check_nested_entry_count(named.into_iter().flatten().map(|t| t.partitions.len()))?;
    let mut response = ElectLeadersResponse::default();
    let kind = match request.election_type {
        0 => Ok(ElectionType::Preferred),
        1 => Ok(ElectionType::Unclean),
        other => {
            Err(ControllerError::InvalidRequest(format!("Unknown election type {other}")).into())
        }
    };
    let kind = kind.and_then(|kind| check_timeout_positive(request.timeout_ms).map(|()| kind));
    match kind {
        Ok(kind) => {
            let all = request.topic_partitions.is_none();
            let wanted = match request.topic_partitions {
                Some(topics) => topics
                    .into_iter()
                    .map(|t| (t.topic, t.partitions))
                    .collect(),
                None => all_topic_partitions(&broker.node, &broker.control),
            };
            for (topic, partitions) in wanted {
                let partition_result =
                    elect_topic_leaders(broker, context, &topic, &partitions, kind, all);
                response
                    .replica_election_results
                    .push(ReplicaElectionResult {
                        topic,
                        partition_result,
                    });
            }
        }
        Err(change_error) => {
            let (error, message) = change_error_code_and_message(&change_error);
            let code = context.error_code(error);
            if context.version >= FIRST_VERSION_WITH_TOP_LEVEL_ERROR {
                response.error_code = code;
            }
            let topics = request.topic_partitions.into_iter().flatten();
            let results = topics.map(|topic| error_result(topic, code, &message));
            response.replica_election_results = results.collect();
        }
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

/// The result that gives every partition of a topic the same error.
fn error_result(topic: TopicPartitions, error_code: i16, message: &str) -> ReplicaElectionResult {
    let result = |partition_id| PartitionResult {
        partition_id,
        error_code,
        error_message: Some(message.to_owned()),
    };
    ReplicaElectionResult {
        topic: topic.topic,
        partition_result: topic.partitions.into_iter().map(result).collect(),
    }
}

fn all_topic_partitions(node: &BrokerNode, control: &ControlPlane) -> Vec<(String, Vec<i32>)> {
    let topics = control.decision_inputs(node).image.topics_by_name();
    let indexes = |count: usize| (0..).take(count).collect();
    topics
        .map(|topic| (topic.name.clone(), indexes(topic.partitions.len())))
        .collect()
}

fn elect_topic_leaders(
    broker: &mut Broker,
    context: &RequestContext,
    topic: &str,
    partitions: &[i32],
    kind: ElectionType,
    all: bool,
) -> Vec<PartitionResult> {
    let mut results = Vec::new();
    for index in partitions {
        let decided = elect_leader(
            broker.control.decision_inputs(&broker.node),
            topic,
            PartitionIndex(*index),
            kind,
        );
        let cause = broker.connections.describe_requester(context);
        let result = decided
            .map_err(MetadataChangeError::from)
            .and_then(|records| write_metadata_records(broker, context.now, &records, &cause));
        let (error, message) = match result {
            Ok(()) => (ErrorCode::None, None),
            Err(change_error) => {
                let (error, message) = change_error_code_and_message(&change_error);
                (error, Some(message))
            }
        };
        if all && error == ErrorCode::ElectionNotNeeded {
            continue;
        }
        results.push(PartitionResult {
            partition_id: *index,
            error_code: context.error_code(error),
            error_message: message,
        });
    }
    results
}
