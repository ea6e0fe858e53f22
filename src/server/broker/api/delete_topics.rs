//! DeleteTopics (20): deletes topics by name or, since version 6, by id.
//!
//! Records and directories are deleted when the response is sent; a read that still has a segment open can finish. A
//! topic that appears twice is rejected and not deleted.
//!
//! Differs from Apache Kafka: the response is sent once the deletion is committed, however long the timeout is.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::TopicId;
use klar_protocol::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::decide::{ControllerError, delete_topic};

use super::check_timeout_positive;
use crate::control::ControlPlane;
use crate::control::controller::MetadataChangeError;
use crate::control::error_codes::change_error_code_and_message;
use crate::control_steps::controller::write_metadata_records;
use crate::node::BrokerNode;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

/// First version that names topics in a struct, by name or id.
const FIRST_VERSION_WITH_TOPIC_IDS: i16 = 6;
const FIRST_VERSION_WITH_DELETION_DISABLED: i16 = 3;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DeleteTopicsRequest::decode(reader, context.version)?;
    check_entry_count(request.topics.len() + request.topic_names.len())?;
    let topics = if context.version >= FIRST_VERSION_WITH_TOPIC_IDS {
        request.topics
    } else {
        let named = |name| DeleteTopicState {
            name: Some(name),
            ..DeleteTopicState::default()
        };
        request.topic_names.into_iter().map(named).collect()
    };
    let mut response = DeleteTopicsResponse::default();
    let mut duplicates = find_duplicate_topics(&broker.node, &broker.control, &topics);
    let mut seen = BTreeSet::new();
    for topic in topics {
        // An entry with both a name and an id, or with neither, is rejected each time it occurs.
        let names_one = topic.name.is_some() == (topic.topic_id == TopicId::ZERO);
        if names_one && !seen.insert((topic.name.clone(), topic.topic_id)) {
            continue;
        }
        if let Err(timeout_error) = check_timeout_positive(request.timeout_ms) {
            let (error, message) = change_error_code_and_message(&timeout_error);
            response.responses.push(DeletableTopicResult {
                name: topic.name,
                topic_id: topic.topic_id,
                error_code: context.error_code(error),
                error_message: Some(message),
            });
            continue;
        }
        let result = match duplicates.remove(&(topic.name.clone(), topic.topic_id)) {
            Some(DuplicateTopicEntry::ReportedByName) => continue,
            Some(DuplicateTopicEntry::Rejected(id, message)) => DeletableTopicResult {
                name: topic.name,
                topic_id: id,
                error_code: context.error_code(ErrorCode::InvalidRequest),
                error_message: Some(message.to_owned()),
            },
            None => delete_requested_topic(broker, context, topic),
        };
        response.responses.push(result);
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

/// An entry that deletes nothing, because another entry of the request refers to the same topic.
enum DuplicateTopicEntry {
    /// The entry is rejected, with this topic id and message.
    Rejected(TopicId, &'static str),
    /// The entry is omitted; the entry with the topic's name carries the error.
    ReportedByName,
}

/// Finds the entries that refer to the same topic as another entry, keyed by name and id.
fn find_duplicate_topics(
    node: &BrokerNode,
    control: &ControlPlane,
    topics: &[DeleteTopicState],
) -> BTreeMap<(Option<String>, TopicId), DuplicateTopicEntry> {
    let mut counts: BTreeMap<(Option<&str>, TopicId), u32> = BTreeMap::new();
    for topic in topics {
        *counts
            .entry((topic.name.as_deref(), topic.topic_id))
            .or_default() += 1;
    }
    let mut duplicates = BTreeMap::new();
    for ((name, id), count) in &counts {
        let own = (name.map(str::to_owned), *id);
        match name {
            None if *id == TopicId::ZERO => {}
            None if *count > 1 => {
                duplicates.insert(
                    own,
                    DuplicateTopicEntry::Rejected(*id, "Duplicate topic id."),
                );
            }
            Some(_) if *id != TopicId::ZERO => {}
            Some(_) if *count > 1 => {
                duplicates.insert(
                    own,
                    DuplicateTopicEntry::Rejected(*id, "Duplicate topic name."),
                );
            }
            Some(name) => {
                let known = control
                    .decision_inputs(node)
                    .image
                    .topic_by_name(name)
                    .map(|topic| topic.id);
                if let Some(id) = known.filter(|id| counts.contains_key(&(None, *id))) {
                    let message =
                        "The provided topic name maps to an ID that was already supplied.";
                    duplicates.insert(own, DuplicateTopicEntry::Rejected(id, message));
                    duplicates
                        .entry((None, id))
                        .or_insert(DuplicateTopicEntry::ReportedByName);
                }
            }
            None => {}
        }
    }
    duplicates
}

fn delete_requested_topic(
    broker: &mut Broker,
    context: &RequestContext,
    topic: DeleteTopicState,
) -> DeletableTopicResult {
    let found = match (&topic.name, topic.topic_id) {
        (Some(_), id) if id != TopicId::ZERO => Err(ControllerError::InvalidRequest(
            "You may not specify both topic name and topic id.".to_owned(),
        )),
        (None, TopicId::ZERO) => Err(ControllerError::InvalidRequest(
            "Neither topic name nor id were specified.".to_owned(),
        )),
        (Some(name), _) => broker
            .control
            .decision_inputs(&broker.node)
            .image
            .topic_by_name(name)
            .ok_or(ControllerError::UnknownTopic),
        (None, id) => broker
            .control
            .decision_inputs(&broker.node)
            .image
            .topic(id)
            .ok_or(ControllerError::UnknownTopicId),
    };
    let found = found.map(|topic| (topic.id, topic.name.clone()));
    let named = (topic.topic_id, topic.name.clone());
    let (topic_id, name) = match &found {
        Ok((id, name)) => (*id, Some(name.clone())),
        Err(_) => named,
    };
    let result = found
        .map_err(MetadataChangeError::from)
        .and_then(|(id, _)| {
            let records = delete_topic(broker.control.decision_inputs(&broker.node), id)?;
            let cause = broker.connections.describe_requester(context);
            write_metadata_records(broker, context.now, &records, &cause)
        });
    let (error, message) = match result {
        Ok(()) => (ErrorCode::None, None),
        Err(change_error) => {
            let (error, message) = change_error_code_and_message(&change_error);
            (error, Some(message))
        }
    };
    let error = match error {
        ErrorCode::TopicDeletionDisabled
            if context.version < FIRST_VERSION_WITH_DELETION_DISABLED =>
        {
            ErrorCode::InvalidRequest
        }
        error => error,
    };
    DeletableTopicResult {
        name,
        topic_id,
        error_code: context.error_code(error),
        error_message: message,
    }
}
