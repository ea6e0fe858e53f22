//! DeleteTopics (20): deletes topics by name or, since version 6, by id.
//!
//! Records and directories are gone when the answer leaves; who reads from a segment still open keeps it. A topic named
//! twice is refused and stays.
//!
//! Differs from Apache Kafka: the answer leaves once the deletion is committed, however long the timeout is.

use std::collections::{BTreeMap, BTreeSet};

use super::check_in_time;
use crate::control::Control;
use crate::control::controller::NotDone;
use crate::control::error_codes::code_of;
use crate::control_steps::controller::commit;
use crate::node::Node;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_base::ids::TopicId;
use klar_state::metadata::decide::{Refusal, delete_topic};
use klar_wire::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use klar_wire::{ErrorCode, Reader};

/// First version that names topics in a struct, by name or id.
const STATES: i16 = 6;
/// First version whose clients know TOPIC_DELETION_DISABLED.
const KNOWS_DISABLED: i16 = 3;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = DeleteTopicsRequest::decode(reader, asked.version)?;
    check_entries(request.topics.len() + request.topic_names.len())?;
    let topics = if asked.version >= STATES {
        request.topics
    } else {
        let named = |name| DeleteTopicState {
            name: Some(name),
            ..DeleteTopicState::default()
        };
        request.topic_names.into_iter().map(named).collect()
    };
    let mut response = DeleteTopicsResponse::default();
    let mut left = named_twice(&broker.node, &broker.control, &topics);
    let mut seen = BTreeSet::new();
    for topic in topics {
        // An entry with both name and id, or with neither, is refused each time.
        let names_one = topic.name.is_some() == (topic.topic_id == TopicId::ZERO);
        if names_one && !seen.insert((topic.name.clone(), topic.topic_id)) {
            continue;
        }
        if let Err(late) = check_in_time(request.timeout_ms) {
            let (error, why) = code_of(&late);
            response.responses.push(DeletableTopicResult {
                name: topic.name,
                topic_id: topic.topic_id,
                error_code: asked.code(error),
                error_message: Some(why),
            });
            continue;
        }
        let result = match left.remove(&(topic.name.clone(), topic.topic_id)) {
            Some(Twice::NamedElsewhere) => continue,
            Some(Twice::Refused(id, why)) => DeletableTopicResult {
                name: topic.name,
                topic_id: id,
                error_code: asked.code(ErrorCode::InvalidRequest),
                error_message: Some(why.to_owned()),
            },
            None => delete_asked(broker, asked, topic),
        };
        response.responses.push(result);
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// Why an entry of a request deletes nothing: another one means the same topic.
enum Twice {
    /// With the id to answer.
    Refused(TopicId, &'static str),
    /// The entry with its name says so.
    NamedElsewhere,
}

/// The entries that mean a topic another one means, too, by name and id.
fn named_twice(
    node: &Node,
    control: &Control,
    topics: &[DeleteTopicState],
) -> BTreeMap<(Option<String>, TopicId), Twice> {
    let mut times: BTreeMap<(Option<&str>, TopicId), u32> = BTreeMap::new();
    for topic in topics {
        *times
            .entry((topic.name.as_deref(), topic.topic_id))
            .or_default() += 1;
    }
    let mut twice = BTreeMap::new();
    for ((name, id), count) in &times {
        let own = (name.map(str::to_owned), *id);
        match name {
            None if *id == TopicId::ZERO => {}
            None if *count > 1 => {
                twice.insert(own, Twice::Refused(*id, "Duplicate topic id."));
            }
            Some(_) if *id != TopicId::ZERO => {}
            Some(_) if *count > 1 => {
                twice.insert(own, Twice::Refused(*id, "Duplicate topic name."));
            }
            Some(name) => {
                let known = control
                    .facts(node)
                    .image
                    .topic_named(name)
                    .map(|topic| topic.id);
                if let Some(id) = known.filter(|id| times.contains_key(&(None, *id))) {
                    let why = "The provided topic name maps to an ID that was already supplied.";
                    twice.insert(own, Twice::Refused(id, why));
                    twice.entry((None, id)).or_insert(Twice::NamedElsewhere);
                }
            }
            None => {}
        }
    }
    twice
}

fn delete_asked(
    broker: &mut Broker,
    asked: &Asked,
    topic: DeleteTopicState,
) -> DeletableTopicResult {
    let found = match (&topic.name, topic.topic_id) {
        (Some(_), id) if id != TopicId::ZERO => Err(Refusal::InvalidRequest(
            "You may not specify both topic name and topic id.".to_owned(),
        )),
        (None, TopicId::ZERO) => Err(Refusal::InvalidRequest(
            "Neither topic name nor id were specified.".to_owned(),
        )),
        (Some(name), _) => broker
            .control
            .facts(&broker.node)
            .image
            .topic_named(name)
            .ok_or(Refusal::UnknownTopic),
        (None, id) => broker
            .control
            .facts(&broker.node)
            .image
            .topic(id)
            .ok_or(Refusal::UnknownTopicId),
    };
    let found = found.map(|topic| (topic.id, topic.name.clone()));
    let named = (topic.topic_id, topic.name.clone());
    let (topic_id, name) = match &found {
        Ok((id, name)) => (*id, Some(name.clone())),
        Err(_) => named,
    };
    let done = found.map_err(NotDone::from).and_then(|(id, _)| {
        let records = delete_topic(broker.control.facts(&broker.node), id)?;
        let cause = broker.connections.who(asked);
        commit(broker, asked.now, &records, &cause)
    });
    let (error, why) = match done {
        Ok(()) => (ErrorCode::None, None),
        Err(not_done) => {
            let (error, why) = code_of(&not_done);
            (error, Some(why))
        }
    };
    let error = match error {
        ErrorCode::TopicDeletionDisabled if asked.version < KNOWS_DISABLED => {
            ErrorCode::InvalidRequest
        }
        error => error,
    };
    DeletableTopicResult {
        name,
        topic_id,
        error_code: asked.code(error),
        error_message: why,
    }
}
