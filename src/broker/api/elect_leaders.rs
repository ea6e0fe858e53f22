//! ElectLeaders (43): gives leadership back to preferred replicas, or to any where records may be lost.
//!
//! Without partitions all are meant; then those that need no election are left out of the answer, and their topics stay
//! in it.
//!
//! Differs from Apache Kafka: the answer leaves once the elections are committed, however long the timeout is.

use super::check_in_time;
use crate::control::Control;
use crate::control::controller::NotDone;
use crate::control::error_codes::code_of;
use crate::control_steps::controller::commit;
use crate::node::Node;
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::state::Broker;
use klar_base::ids::PartitionIndex;
use klar_state::metadata::decide::{ElectionType, Refusal, elect_leader};
use klar_wire::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
    TopicPartitions,
};
use klar_wire::{ErrorCode, Reader};

/// First version with an error for the whole request.
const WHOLE_ERROR: i16 = 1;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = ElectLeadersRequest::decode(reader, asked.version)?;
    let named = request.topic_partitions.as_ref();
    check_lists(named.into_iter().flatten().map(|t| t.partitions.len()))?;
    let mut response = ElectLeadersResponse::default();
    let kind = match request.election_type {
        0 => Ok(ElectionType::Preferred),
        1 => Ok(ElectionType::Unclean),
        other => Err(Refusal::InvalidRequest(format!("Unknown election type {other}")).into()),
    };
    let kind = kind.and_then(|kind| check_in_time(request.timeout_ms).map(|()| kind));
    match kind {
        Ok(kind) => {
            let all = request.topic_partitions.is_none();
            let wanted = match request.topic_partitions {
                Some(topics) => topics
                    .into_iter()
                    .map(|t| (t.topic, t.partitions))
                    .collect(),
                None => all_partitions(&broker.node, &broker.control),
            };
            for (topic, partitions) in wanted {
                let partition_result = elect_asked(broker, asked, &topic, &partitions, kind, all);
                response
                    .replica_election_results
                    .push(ReplicaElectionResult {
                        topic,
                        partition_result,
                    });
            }
        }
        Err(not_done) => {
            let (error, why) = code_of(&not_done);
            let code = asked.code(error);
            if asked.version >= WHOLE_ERROR {
                response.error_code = code;
            }
            let topics = request.topic_partitions.into_iter().flatten();
            let results = topics.map(|topic| refused(topic, code, &why));
            response.replica_election_results = results.collect();
        }
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// No partition of this topic is elected a leader for.
fn refused(topic: TopicPartitions, error_code: i16, why: &str) -> ReplicaElectionResult {
    let result = |partition_id| PartitionResult {
        partition_id,
        error_code,
        error_message: Some(why.to_owned()),
    };
    ReplicaElectionResult {
        topic: topic.topic,
        partition_result: topic.partitions.into_iter().map(result).collect(),
    }
}

fn all_partitions(node: &Node, control: &Control) -> Vec<(String, Vec<i32>)> {
    let topics = control.facts(node).image.topics_by_name();
    let indexes = |count: usize| (0..).take(count).collect();
    topics
        .map(|topic| (topic.name.clone(), indexes(topic.partitions.len())))
        .collect()
}

fn elect_asked(
    broker: &mut Broker,
    asked: &Asked,
    topic: &str,
    partitions: &[i32],
    kind: ElectionType,
    all: bool,
) -> Vec<PartitionResult> {
    let mut results = Vec::new();
    for index in partitions {
        let decided = elect_leader(
            broker.control.facts(&broker.node),
            topic,
            PartitionIndex(*index),
            kind,
        );
        let cause = broker.connections.who(asked);
        let done = decided
            .map_err(NotDone::from)
            .and_then(|records| commit(broker, asked.now, &records, &cause));
        let (error, why) = match done {
            Ok(()) => (ErrorCode::None, None),
            Err(not_done) => {
                let (error, why) = code_of(&not_done);
                (error, Some(why))
            }
        };
        if all && error == ErrorCode::ElectionNotNeeded {
            continue;
        }
        results.push(PartitionResult {
            partition_id: *index,
            error_code: asked.code(error),
            error_message: why,
        });
    }
    results
}
