//! AlterPartitionReassignments (45) and ListPartitionReassignments (46): replicas on their way to other brokers.
//!
//! Differs from Apache Kafka: the answer leaves once the first step is committed, however long the timeout is.

use super::{check_in_time, named_partitions};
use crate::control::controller::NotDone;
use crate::control::error_codes::code_of;
use crate::control_steps::controller::commit;
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::state::Broker;
use klar_base::ids::{BrokerId, PartitionIndex};
use klar_state::metadata::decide::{reassign, reassignments};
use klar_wire::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use klar_wire::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use klar_wire::{ErrorCode, Reader};

/// First version that says whether the number of replicas may change; before, it always may.
const SAYS_FACTOR: i16 = 1;

pub(super) fn answer_alter(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = AlterPartitionReassignmentsRequest::decode(reader, asked.version)?;
    check_lists(request.topics.iter().map(|t| t.partitions.len()))?;
    let may_change_factor = if asked.version >= SAYS_FACTOR {
        request.allow_replication_factor_change
    } else {
        true
    };
    let mut response = AlterPartitionReassignmentsResponse::default();
    // Nothing was asked for otherwise, and the answer says nothing.
    if !request.topics.is_empty() {
        response.error_message = None;
        response.allow_replication_factor_change = may_change_factor;
    }
    if let Err(late) = check_in_time(request.timeout_ms) {
        response.error_code = asked.code(code_of(&late).0);
    }
    for topic in request.topics {
        let partitions = topic.partitions.iter();
        let results = partitions.map(|partition| {
            let done = check_in_time(request.timeout_ms).and_then(|()| {
                reassign_asked(broker, asked, &topic.name, partition, may_change_factor)
            });
            let (error, why) = match done {
                Ok(()) => (ErrorCode::None, None),
                Err(not_done) => {
                    let (error, why) = code_of(&not_done);
                    (error, Some(why))
                }
            };
            ReassignablePartitionResponse {
                partition_index: partition.partition_index,
                error_code: asked.code(error),
                error_message: why,
            }
        });
        response.responses.push(ReassignableTopicResponse {
            partitions: results.collect(),
            name: topic.name.clone(),
        });
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

pub(super) fn answer_list(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = ListPartitionReassignmentsRequest::decode(reader, asked.version)?;
    let named = request.topics.as_ref();
    check_lists(
        named
            .into_iter()
            .flatten()
            .map(|t| t.partition_indexes.len()),
    )?;
    let named = named.map(|topics| named_partitions(topics, |t| (&t.name, &t.partition_indexes)));
    let is_wanted = |topic: &str, index: PartitionIndex| {
        let wanted = named.as_ref();
        wanted.is_none_or(|wanted| wanted.contains(&(topic, index.0)))
    };
    let mut response = ListPartitionReassignmentsResponse {
        error_message: None,
        ..ListPartitionReassignmentsResponse::default()
    };
    for moving in reassignments(broker.control.facts(&broker.node).image) {
        if !is_wanted(moving.topic, moving.index) {
            continue;
        }
        let topics = &mut response.topics;
        if topics.last().is_none_or(|topic| topic.name != moving.topic) {
            topics.push(OngoingTopicReassignment {
                name: moving.topic.to_owned(),
                ..OngoingTopicReassignment::default()
            });
        }
        let numbers = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
        if let Some(topic) = topics.last_mut() {
            topic.partitions.push(OngoingPartitionReassignment {
                partition_index: moving.index.0,
                replicas: numbers(&moving.partition.replicas),
                adding_replicas: numbers(&moving.partition.adding),
                removing_replicas: numbers(&moving.partition.removing),
            });
        }
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

fn reassign_asked(
    broker: &mut Broker,
    asked: &Asked,
    topic: &str,
    partition: &ReassignablePartition,
    may_change_factor: bool,
) -> Result<(), NotDone> {
    let target = partition.replicas.as_ref();
    let target: Option<Vec<BrokerId>> =
        target.map(|ids| ids.iter().copied().map(BrokerId).collect());
    let index = PartitionIndex(partition.partition_index);
    let facts = broker.control.facts(&broker.node);
    let records = reassign(facts, topic, index, target.as_deref(), may_change_factor)?;
    let cause = broker.connections.who(asked);
    commit(broker, asked.now, &records, &cause)
}
