//! Passes a peer's response, or the loss of the request, to the part that sent the request.

use bytes::Bytes;

use crate::control_steps::forwarding::{on_forward_answer, on_forward_lost};
use crate::control_steps::producer_ids::on_producer_ids_answer;
use crate::control_steps::quorum_log::{on_quorum_answer, on_quorum_lost};
use crate::control_steps::registration::{on_register_answer, take_control_loss};
use crate::dispatch::dispatch;
use crate::effect::{Effect, PeerLane};
use crate::itself::connection_of;
use crate::peers::{Purpose, Told};
use crate::responses::forget_connection;
use crate::state::Broker;
use klar_base::ids::{BrokerId, Time};
use klar_state::quorum::QuorumLane;

/// Gives an answer to whoever asked; a late one is dropped.
pub(crate) fn take_peer_frame(
    broker: &mut Broker,
    now: Time,
    from: BrokerId,
    lane: PeerLane,
    frame: Bytes,
) {
    if let Some(told) = broker.node.peers.answered(from, lane, &frame) {
        take_answer(broker, now, from, told);
        broker.changed += 1;
    }
}

/// Gives up what takes too long.
pub(crate) fn give_up_overdue(broker: &mut Broker, now: Time) {
    for (to, lane) in broker.node.peers.overdue(now) {
        if to == broker.node.config.id {
            stop_asking_itself(broker, now, lane)
        } else {
            broker.node.effects.push(Effect::Hangup { to, lane })
        }
        lose_lane(broker, now, to, lane);
    }
}

/// Tells whoever asked on a lane that no answer will come.
fn lose_lane(broker: &mut Broker, now: Time, peer: BrokerId, lane: PeerLane) {
    if let Some(purpose) = broker.node.peers.forget(peer, lane) {
        take_loss(broker, now, peer, purpose);
    }
}

fn take_answer(broker: &mut Broker, now: Time, from: BrokerId, told: Told) {
    match told.purpose {
        Purpose::Vote | Purpose::Begin | Purpose::End | Purpose::Metadata | Purpose::Snapshot => {
            on_quorum_answer(broker, now, from, told);
        }
        Purpose::Register => on_register_answer(broker, now, told),
        Purpose::Heartbeat => broker
            .control
            .on_heartbeat_answer(&mut broker.node, now, told),
        Purpose::Alter(proposals) => {
            broker
                .replicas
                .on_alter_answer(now, &proposals, told.version, told.body);
        }
        Purpose::Lost(keys) => broker.replicas.on_lost_told(now, &keys),
        Purpose::ProducerIds => on_producer_ids_answer(broker, now, told),
        Purpose::Replicate => broker
            .replicas
            .on_replica_answer(&mut broker.node, now, from, told),
        Purpose::Markers(markers) => {
            broker
                .transactions
                .on_markers_answer(now, &markers, told.version, told.body);
        }
        Purpose::DescribeProducers => broker
            .transactions
            .on_producers_described(now, from, told.body),
        Purpose::Join(connections) => {
            broker
                .joining
                .on_join_answer(&broker.node, now, &connections, told.version, told.body);
        }
        Purpose::Forward(forward) => {
            on_forward_answer(broker, now, *forward, told.version, told.body)
        }
    }
}

pub(crate) fn take_loss(broker: &mut Broker, now: Time, peer: BrokerId, purpose: Purpose) {
    match purpose {
        Purpose::Vote | Purpose::Begin | Purpose::End => {
            on_quorum_lost(broker, now, peer, QuorumLane::Election);
        }
        Purpose::Metadata | Purpose::Snapshot => {
            on_quorum_lost(broker, now, peer, QuorumLane::Fetch)
        }
        Purpose::Register
        | Purpose::Heartbeat
        | Purpose::Alter(_)
        | Purpose::Lost(_)
        | Purpose::ProducerIds => {
            take_control_loss(&mut broker.control, &mut broker.replicas, now, purpose)
        }
        Purpose::Replicate => broker.replicas.on_replica_lost(now, peer),
        Purpose::Markers(markers) => broker.transactions.on_markers_lost(now, &markers),
        Purpose::DescribeProducers => broker.transactions.markers_due = true,
        Purpose::Join(connections) => broker.joining.on_join_lost(now, &connections),
        Purpose::Forward(forward) => on_forward_lost(broker, now, *forward),
    }
}

/// Answers what this broker asked itself, and takes its answers in. Returns whether there was anything.
pub(crate) fn hear_itself(broker: &mut Broker, now: Time) -> bool {
    let requests = std::mem::take(&mut broker.node.itself.requests);
    let mut heard = !requests.is_empty();
    for (lane, frame) in requests {
        dispatch(broker, now, connection_of(lane), frame);
    }
    let me = broker.node.config.id;
    for (lane, answer) in std::mem::take(&mut broker.node.itself.answers) {
        heard = true;
        match answer {
            Some(frame) => take_peer_frame(broker, now, me, lane, frame),
            None => lose_lane(broker, now, me, lane),
        }
    }
    if heard {
        broker.changed += 1;
    }
    heard
}

/// Forgets a request of this broker to itself that took too long.
fn stop_asking_itself(broker: &mut Broker, now: Time, lane: PeerLane) {
    broker.node.itself.forget(lane);
    forget_connection(broker, now, connection_of(lane), "");
}
