//! Routes a frame to the function that answers it.
//!
//! The header decides: a key or version that is not answered closes the connection, except that ApiVersions
//! in an unknown version is answered in version 0 (KIP-511). A body that does not decode closes, too.

use bytes::Bytes;

use crate::api::produce_transactional::retry_joined;
use crate::api::{api_versions, row_of};
use crate::control_steps::forwarding::{forward, on_forward_lost};
use crate::coordinator_steps::waits::keep_for_later;
use crate::coordinators::waits::Waits;
use crate::effect::PeerLane;
use crate::itself;
use crate::parked::{Parked, Waiting};
use crate::peers::{Forward, Purpose};
use crate::request::{Answer, Answered, ApiRoute, Asked, ENVELOPE_VERSION};
use crate::responses::{close, conclude};
use crate::state::Broker;
use klar_base::ids::{ConnectionId, Time};
use klar_wire::request::decode_header;
use klar_wire::{ApiKey, Reader};

pub(crate) fn dispatch(broker: &mut Broker, now: Time, id: ConnectionId, frame: Bytes) {
    let key = frame.first_chunk::<2>().map(|key| i16::from_be_bytes(*key));
    let route = key
        .and_then(row_of)
        .map_or(ApiRoute::AnyBroker, |row| row.route);
    // The frame is kept only if the request may be passed on or answered later: records are changed in place where
    // nobody else holds the frame.
    let kept = broker.control.may_wait(route).then(|| frame.clone());
    let mut reader = Reader::new(frame);
    let header = match decode_header(&mut reader) {
        Ok(header) => header,
        Err(error) => return close(broker, now, id, format!("not a Kafka request: {error}")),
    };
    // What this broker asks itself comes over no connection.
    broker.totals.requests += u64::from(itself::lane_of(id).is_none());
    let config = &broker.node.config;
    let mut local = config.between_brokers().address;
    let mut peer = local;
    if let Some(connection) = broker.connections.get_mut(id) {
        let (api, version) = (header.api_key, header.api_version);
        connection.on_request(now, api, version, header.client_id.as_deref());
        (local, peer) = (connection.facts.local, connection.facts.peer);
    }
    let origin = (config.listener_on(local.port()), peer.ip().to_canonical());
    let mut asked = Asked::new(now, id, origin, &header, route);
    asked.body = kept.map(|frame| frame.slice(reader.position()..));
    let answered = if header.version_known() {
        let forwarded = forward(&mut broker.control, &mut broker.parked, &asked, &header);
        let answered = forwarded.unwrap_or_else(|| answer(broker, &asked, &mut reader));
        or_later(&mut broker.waits, &mut broker.parked, &asked, answered)
    } else if asked.api == ApiKey::ApiVersions {
        api_versions::answer_unknown_version(broker, &asked)
    } else {
        let (name, version) = (asked.api.name(), asked.version);
        Ok(Answer::Close(format!("{name} has no version {version}")))
    };
    conclude(broker, &asked, answered);
}

fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    if broker.control.should_wait_to_join(asked) {
        return Ok(Answer::Later);
    }
    match row_of(asked.api as i16) {
        Some(row) => (row.answer)(broker, asked, reader),
        None => {
            let why = format!("{} is not answered", asked.api.name());
            Ok(Answer::Close(why))
        }
    }
}

/// Keeps what is to be answered later.
fn or_later(waits: &mut Waits, parked: &mut Parked, asked: &Asked, answered: Answered) -> Answered {
    match answered {
        Ok(Answer::Later) if asked.body.is_some() => {
            keep_for_later(waits, parked, asked);
            Ok(Answer::Parked)
        }
        answered => answered,
    }
}

/// Answers a request that had to wait and that this broker can answer by now.
fn answer_here(broker: &mut Broker, asked: &Asked) {
    let mut reader = Reader::new(asked.body.clone().unwrap_or_default());
    let flexible = klar_wire::apis::api(asked.api).is_flexible(asked.version);
    reader.set_flexible(flexible);
    let answered = answer(broker, asked, &mut reader);
    let answered = or_later(&mut broker.waits, &mut broker.parked, asked, answered);
    conclude(broker, asked, answered);
}

/// Answers the requests that waited for their coordinator, if it may be there now. Returns whether there were any.
pub(crate) fn answer_all_later(broker: &mut Broker, now: Time) -> bool {
    if !std::mem::take(&mut broker.waits.retry) || broker.waits.later.is_empty() {
        return false;
    }
    let later: Vec<ConnectionId> = broker.waits.later.iter().copied().collect();
    for connection in later {
        answer_later(broker, now, connection, true);
    }
    true
}

/// Answers a request that waited for its coordinator. Without patience it gets an answer now, whatever the state.
pub(crate) fn answer_later(
    broker: &mut Broker,
    now: Time,
    connection: ConnectionId,
    patient: bool,
) {
    broker.waits.later.remove(&connection);
    if let Some(Waiting::Later(mut asked)) = broker.parked.take(connection) {
        asked.now = now;
        if !patient {
            asked.patience.set(None);
        }
        answer_here(broker, &asked);
    }
}

/// Asks the coordinators of transactions, and wakes the requests whose answers are there.
pub(crate) fn drive_joining(broker: &mut Broker, now: Time) {
    for connection in broker.joining.drive(&mut broker.node, now) {
        match broker.parked.get(connection) {
            Some(Waiting::Joining(_)) => retry_joined(broker, now, connection),
            Some(Waiting::Later(_)) => answer_later(broker, now, connection, true),
            // Its own verb is not over yet.
            _ => {}
        }
    }
}

/// Passes the next request on. Call at the end of every verb.
pub(crate) fn drive_forwards(broker: &mut Broker, now: Time) {
    loop {
        let me = broker.node.config.id;
        let Some(next) = broker.control.forwards.front_mut() else {
            return;
        };
        if next.until <= now {
            if let Some(late) = broker.control.forwards.pop_front() {
                on_forward_lost(broker, now, late);
            }
            continue;
        }
        if next.again.is_some_and(|again| again > now) {
            return;
        }
        next.again = None;
        let itself = broker.control.controller.is_some();
        let to = broker.control.other_controller(me);
        let to = to.filter(|to| broker.node.peers.is_free(*to, PeerLane::Forward));
        if to.is_none() && !itself {
            return;
        }
        let Some(next) = broker.control.forwards.pop_front() else {
            return;
        };
        match to {
            Some(to) => {
                let envelope = next.envelope.clone();
                let purpose = Purpose::Forward(Box::new(next));
                broker
                    .node
                    .ask(now, to, ENVELOPE_VERSION, purpose, |writer| {
                        envelope.encode(writer, ENVELOPE_VERSION)
                    });
            }

            None => answer_forward_here(broker, now, next),
        }
    }
}

/// This broker became the controller while the request waited.
fn answer_forward_here(broker: &mut Broker, now: Time, forward: Forward) {
    let Some(origin) = forward.origin else {
        return;
    };
    let connection = origin.connection;
    if !matches!(broker.parked.get(connection), Some(Waiting::Forwarded)) {
        return;
    }
    broker.parked.take(connection);
    let mut asked = *origin;
    asked.now = now;
    answer_here(broker, &asked);
}
