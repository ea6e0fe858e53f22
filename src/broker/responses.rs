//! The last step of every request: its response is sent or parked, or its connection is closed.
//!
//! A response that reveals a metadata change waits until the change is committed, and some until every live broker knows it.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::control::Control;
use crate::parked::{Committed, Parked, Spreading, Waiting};
use crate::request::{Answer, Answered, Asked};
use crate::state::Broker;
use klar_base::ids::{ConnectionId, Offset, Time};
use klar_inspect::EventKind;

const NOT_SYNCED: &str = "the metadata log could not be synced, so the outcome is unknown";

/// Carries an answer out and counts it.
pub(crate) fn conclude(broker: &mut Broker, asked: &Asked, answered: Answered) {
    if let Some(error) = asked.take_failure() {
        broker.totals.errors += 1;
        if let Some(connection) = broker.connections.get_mut(asked.connection) {
            connection.on_error(asked.api, asked.version, error);
        }
    }
    let committed =
        std::mem::take(&mut broker.committed) || broker.control.judged_ahead(asked.route);
    match answered {
        Ok(Answer::Spread {
            parts,
            late,
            timeout_ms,
        }) if committed && !broker.control.is_lone => {
            wait_for_spread(
                &mut broker.control,
                &mut broker.parked,
                asked,
                parts,
                late,
                timeout_ms,
            );
        }
        Ok(Answer::Spread { parts, .. }) => {
            broker.committed = committed;
            conclude(broker, asked, Ok(Answer::Reply(parts)));
        }
        Ok(Answer::Reply(parts)) if committed => {
            let synced = broker.replicas.flushes.holds_acks();
            wait_for_commit(broker, asked, parts, synced);
        }
        Ok(Answer::Synced(parts)) => {
            wait_for_commit(broker, asked, parts, true);
        }
        Ok(Answer::Reply(parts)) => broker.node.reply(asked.connection, parts),
        Ok(Answer::Silent) => {
            let to = asked.connection;
            broker
                .node
                .effects
                .push(crate::effect::Effect::NoReply { to });
        }
        Ok(Answer::Parked | Answer::Later) => {}
        Ok(Answer::Close(why)) => close(broker, asked.now, asked.connection, why),
        Err(error) => {
            let why = format!("{}: {error}", asked.api.name());
            close(broker, asked.now, asked.connection, why);
        }
    }
}

/// Closes a connection and forgets it.
pub(crate) fn close(broker: &mut Broker, now: Time, id: ConnectionId, why: String) {
    if let Some(connection) = broker.connections.get(id) {
        let peer = connection.facts.peer.to_string();
        if let Some(cause) = broker.connections.tell_closing(now, &why) {
            broker
                .node
                .note(EventKind::ConnectionRefused { peer, cause });
        }
    }
    forget_connection(broker, now, id, &why);
    broker.node.close(id, why);
}

pub(crate) fn forget_connection(broker: &mut Broker, now: Time, id: ConnectionId, why: &str) {
    broker
        .connections
        .remove(now, broker.node.config.id, id, why);
    broker.replicas.news.woken.remove(&id);
    broker.waits.forget_connection(id);
    broker.joining.forget_connection(id);
    match broker.parked.take(id) {
        Some(Waiting::Fetch(wait)) => broker.replicas.stop_watching(id, &wait.watched),
        Some(Waiting::Produce(wait)) => broker.replicas.stop_waiting_for_acks(id, &wait.waits_at),
        Some(Waiting::Markers(wait)) => broker.replicas.stop_waiting_for_acks(id, &wait.waits_at),
        Some(Waiting::Deletion(wait)) => broker.replicas.stop_waiting_for_acks(id, &wait.waits_at),
        Some(Waiting::Spreading(wait)) => broker.control.forget_spreading(id, wait.end),
        Some(Waiting::Metadata(_)) => {
            broker.control.polls.remove(&id);
        }
        _ => {}
    }
}

/// Sends an answer once everything written so far is applied, and `synced` if it says so. With several voters, what
/// is applied is always synced.
fn wait_for_commit(broker: &mut Broker, asked: &Asked, parts: Vec<Bytes>, synced: bool) {
    let (now, connection) = (asked.now, asked.connection);
    let end = broker.control.metadata_log.log().log_end();
    let waiting = Waiting::Committed(Box::new(Committed {
        parts,
        asked: asked.clone(),
    }));
    broker.parked.put(connection, None, waiting);
    if synced {
        broker.control.syncing.insert((end, connection))
    } else {
        broker.control.committing.insert((end, connection))
    };
    answer_committed(broker);
    if broker.control.metadata_log.log().sync_failed() {
        leave_unsynced(broker, now);
    }
}

/// Sends the answers that waited for metadata that is applied by now, and synced if they wait for that, too.
pub(crate) fn answer_committed(broker: &mut Broker) {
    let synced = broker.control.synced_metadata(&broker.node);
    let synced = synced.min(broker.control.applied);
    let mut ready = take_up_to(&mut broker.control.committing, broker.control.applied);
    ready.extend(take_up_to(&mut broker.control.syncing, synced));
    for connection in ready {
        if let Some(Waiting::Committed(waited)) = broker.parked.take(connection) {
            broker.node.reply(connection, waited.parts);
        }
    }
}

/// The metadata log could not be synced: closes the connections that wait for it.
pub(crate) fn leave_unsynced(broker: &mut Broker, now: Time) {
    for (_, connection) in broker.control.take_committing() {
        close(broker, now, connection, NOT_SYNCED.to_owned());
    }
}

/// Takes out who waits for an offset up to this one.
fn take_up_to(waiting: &mut BTreeSet<(Offset, ConnectionId)>, upto: Offset) -> Vec<ConnectionId> {
    let later = waiting.split_off(&(upto + 1, ConnectionId(0)));
    let ready = std::mem::replace(waiting, later);
    ready
        .into_iter()
        .map(|(_, connection)| connection)
        .collect()
}

/// Sends an answer once every live broker has applied everything written so far.
fn wait_for_spread(
    control: &mut Control,
    parked: &mut Parked,
    asked: &Asked,
    parts: Vec<Bytes>,
    late: Vec<Bytes>,
    timeout_ms: i32,
) {
    let (connection, end) = (asked.connection, control.metadata_log.log().log_end());
    control.spreading.insert((end, connection));
    let deadline = asked.now.plus_ms(i64::from(timeout_ms));
    let waiting = Waiting::Spreading(Box::new(Spreading {
        parts,
        late,
        end,
        asked: asked.clone(),
    }));
    parked.put(connection, Some(deadline), waiting);
}

/// Answers what every live broker has applied by now. Call at the end of every verb.
pub(crate) fn answer_spread(broker: &mut Broker) {
    while let Some(&(end, connection)) = broker.control.spreading.first() {
        if !broker.control.all_know(&broker.node, end) {
            return;
        }
        if let Some(waited) = take_spreading(&mut broker.control, &mut broker.parked, connection) {
            broker.node.reply(connection, waited.parts);
        }
    }
}

/// Not every live broker has applied it in time, and the answer says so, whatever the outcome.
pub(crate) fn answer_late(broker: &mut Broker, connection: ConnectionId) {
    if let Some(waited) = take_spreading(&mut broker.control, &mut broker.parked, connection) {
        broker.node.reply(connection, waited.late);
    }
}

pub(crate) fn take_spreading(
    control: &mut Control,
    parked: &mut Parked,
    connection: ConnectionId,
) -> Option<Spreading> {
    let Some(Waiting::Spreading(waited)) = parked.take(connection) else {
        return None;
    };
    control.forget_spreading(connection, waited.end);
    Some(*waited)
}
