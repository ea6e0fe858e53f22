//! FindCoordinator (10): who coordinates a group or a transactional id.
//!
//! The first one to ask has `__consumer_offsets` or `__transaction_state` made. Until it is there and led the request waits a
//! second, so that clients need not come again. Batched from version 4 on (KIP-699).
//!
//! Differs from Apache Kafka: these topics have as many replicas as there are brokers if those are fewer than
//! `offsets.topic.replication.factor` or `transaction.state.log.replication.factor`; share groups have no coordinator. A
//! share group's key, which only brokers ask for, gets INVALID_REQUEST.

use super::metadata::brokers_for;
use crate::coordinator_steps::internal_topics::make_internal_topic;
use crate::coordinators::finding::{GROUPS, TRANSACTIONS};
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_wire::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use klar_wire::{ErrorCode, Reader};

/// First version that asks for several keys at once.
const BATCHED: i16 = 4;
/// Group, transaction, share group.
const KEY_TYPES: std::ops::RangeInclusive<i8> = 0..=2;
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const NO_SHARE_GROUPS: &str = "This broker has no share groups.";
const NOT_YET: &str = "The coordinator is not available.";

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = FindCoordinatorRequest::decode(reader, asked.version)?;
    check_entries(request.coordinator_keys.len())?;
    let keys = if asked.version >= BATCHED {
        request.coordinator_keys
    } else {
        vec![request.key]
    };
    let mut found = Vec::with_capacity(keys.len());
    for key in keys {
        match find_coordinator(broker, asked, request.key_type, key) {
            Some(coordinator) => found.push(coordinator),
            None => return Ok(Answer::Later),
        }
    }
    let mut response = FindCoordinatorResponse::default();
    if asked.version >= BATCHED {
        response.coordinators = found;
    } else if let Some(one) = found.pop() {
        response.error_code = one.error_code;
        response.error_message = one.error_message.filter(|_| asked.version >= 1);
        response.node_id = one.node_id;
        response.host = one.host;
        response.port = one.port;
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// Who coordinates; `None` if that may be known soon.
fn find_coordinator(
    broker: &mut Broker,
    asked: &Asked,
    kind: i8,
    key: String,
) -> Option<Coordinator> {
    let nobody = |error: ErrorCode, why: &str| Coordinator {
        key: key.clone(),
        node_id: -1,
        port: -1,
        error_code: asked.code(error),
        error_message: Some(why.to_owned()),
        ..Coordinator::default()
    };
    if !KEY_TYPES.contains(&kind) {
        return Some(nobody(ErrorCode::InvalidRequest, "Unknown key type."));
    }
    let topic = match kind {
        GROUP => GROUPS,
        TRANSACTION => TRANSACTIONS,
        _ => return Some(nobody(ErrorCode::InvalidRequest, NO_SHARE_GROUPS)),
    };
    make_internal_topic(broker, asked, &topic);
    let leader = broker.node.coordinator_of(topic.name, &key);
    let mut brokers = brokers_for(&broker.node, &broker.connections, asked).into_iter();
    let reached = brokers.find(|broker| Some(broker.id) == leader && !broker.fenced);
    match reached {
        Some(reached) => Some(Coordinator {
            key,
            node_id: reached.id.0,
            host: reached.host,
            port: reached.port,
            error_code: 0,
            error_message: Some(if asked.version >= BATCHED {
                String::new()
            } else {
                "NONE".to_owned()
            }),
        }),
        None if asked.patience.get().is_some() => None,
        None => Some(nobody(ErrorCode::CoordinatorNotAvailable, NOT_YET)),
    }
}
