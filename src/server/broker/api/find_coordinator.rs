//! FindCoordinator (10): the coordinator of a group, a transactional id or a share partition's state.
//!
//! The first request creates the coordinators' internal topic. The request waits up to a second for the
//! topic to exist and have a leader, so that clients need not retry. Batched from version 4 on (KIP-699).
//!
//! Differs from Apache Kafka: these topics have as many replicas as there are brokers if those are fewer than
//! their configured replication factor.

use klar_protocol::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::share_state::SharePartitionKey;

use super::metadata::advertised_endpoints;
use crate::coordinator_steps::internal_topics::ensure_internal_topic;
use crate::coordinators::lookup::{
    GROUPS_INTERNAL_TOPIC, SHARE_STATE_INTERNAL_TOPIC, TXN_INTERNAL_TOPIC,
};
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

/// First version that asks for several keys at once.
const FIRST_BATCHED_VERSION: i16 = 4;
/// Group, transaction, share group.
const KEY_TYPES: std::ops::RangeInclusive<i8> = 0..=2;
const KEY_TYPE_GROUP: i8 = 0;
const KEY_TYPE_TRANSACTION: i8 = 1;
const FIRST_VERSION_WITH_SHARE_KEYS: i16 = 6;
const INVALID_SHARE_KEY: &str =
    "The key of a share partition is group:topicId:partition, from version 6 on.";
const NOT_AVAILABLE_MESSAGE: &str = "The coordinator is not available.";

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = FindCoordinatorRequest::decode(reader, context.version)?;
    check_entry_count(request.coordinator_keys.len())?;
    let keys = if context.version >= FIRST_BATCHED_VERSION {
        request.coordinator_keys
    } else {
        vec![request.key]
    };
    if let (KEY_TYPE_GROUP, [group]) = (request.key_type, &keys[..])
        && let Some(activity) = broker.connections.activity_mut(context.connection)
    {
        activity.on_group_lookup(group);
    }
    let mut has_created_topic = false;
    let mut found = Vec::with_capacity(keys.len());
    for key in keys {
        match find_coordinator_for_key(
            broker,
            context,
            request.key_type,
            key,
            &mut has_created_topic,
        ) {
            Some(coordinator) => found.push(coordinator),
            None => return Ok(Disposition::RetryLater),
        }
    }
    let mut response = FindCoordinatorResponse::default();
    if context.version >= FIRST_BATCHED_VERSION {
        response.coordinators = found;
    } else if let Some(coordinator_result) = found.pop() {
        response.error_code = coordinator_result.error_code;
        response.error_message = coordinator_result
            .error_message
            .filter(|_| context.version >= 1);
        response.node_id = coordinator_result.node_id;
        response.host = coordinator_result.host;
        response.port = coordinator_result.port;
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

/// The coordinator of a key, or `None` if the request should wait because it may be known soon.
fn find_coordinator_for_key(
    broker: &mut Broker,
    context: &RequestContext,
    key_type: i8,
    key: String,
    has_created_topic: &mut bool,
) -> Option<Coordinator> {
    let error_result = |error: ErrorCode, why: &str| Coordinator {
        key: key.clone(),
        node_id: -1,
        port: -1,
        error_code: context.error_code(error),
        error_message: Some(why.to_owned()),
        ..Coordinator::default()
    };
    if !KEY_TYPES.contains(&key_type) {
        return Some(error_result(ErrorCode::InvalidRequest, "Unknown key type."));
    }
    let (topic, hashed) = match key_type {
        KEY_TYPE_GROUP => (GROUPS_INTERNAL_TOPIC, key.clone()),
        KEY_TYPE_TRANSACTION => (TXN_INTERNAL_TOPIC, key.clone()),
        _ => match SharePartitionKey::parse(&key) {
            Some(parsed) if context.version >= FIRST_VERSION_WITH_SHARE_KEYS => {
                (SHARE_STATE_INTERNAL_TOPIC, parsed.coordinator_key())
            }
            _ => return Some(error_result(ErrorCode::InvalidRequest, INVALID_SHARE_KEY)),
        },
    };
    *has_created_topic |= ensure_internal_topic(broker, context.now, Some(context), &topic);
    // A lone broker creates the topic within this request, which Apache Kafka cannot.
    let is_hidden = context.is_strict && *has_created_topic;
    let leader = broker.node.coordinator_for_key(topic.name, &hashed);
    let leader = leader.filter(|_| !is_hidden);
    let mut brokers = advertised_endpoints(&broker.node, &broker.connections, context).into_iter();
    let endpoint = brokers.find(|broker| Some(broker.id) == leader && !broker.fenced);
    match endpoint {
        Some(endpoint) => Some(Coordinator {
            key,
            node_id: endpoint.id.0,
            host: endpoint.host,
            port: endpoint.port,
            error_code: 0,
            error_message: Some(if context.version >= FIRST_BATCHED_VERSION {
                String::new()
            } else {
                "NONE".to_owned()
            }),
        }),
        None if context.may_wait() => None,
        None => Some(error_result(
            ErrorCode::CoordinatorNotAvailable,
            NOT_AVAILABLE_MESSAGE,
        )),
    }
}
