//! Parks the responses of coordinators until a rebalance ends or their records are committed, and then sends them.

use crate::coordinators::answers::answer_to;
use crate::coordinators::waits::{Gate, Held, Waits, behind, is_open};
use crate::node::Node;
use crate::parked::{GroupWait, Parked, Waiting};
use crate::replicas::Replicas;
use crate::request::Asked;
use crate::responses::conclude;
use crate::state::Broker;
use klar_base::ids::{ConnectionId, Time};
use klar_base::plants::{Plant, planted};
use klar_state::group::{Refusal, Reply};
use klar_wire::ApiKey;

/// A group answers somebody who waited.
pub(super) fn deliver(broker: &mut Broker, now: Time, to: ConnectionId, reply: Reply, gate: Gate) {
    let Some(Waiting::Group(wait)) = broker.parked.get(to) else {
        return;
    };
    if wait.answer.is_some() {
        return;
    }
    let Some(Waiting::Group(mut wait)) = broker.parked.take(to) else {
        return;
    };
    let answer = answer_to(&wait.asked, reply);
    wait.answer = Some(answer.into());
    wait.gates = vec![gate];
    wait.until = Some(committed_by_then(&broker.node, now));
    send_or_gate(broker, *wait);
}

pub(super) fn refuse_waiting(broker: &mut Broker, to: ConnectionId, refusal: Refusal) {
    let Some(Waiting::Group(wait)) = broker.parked.get(to) else {
        return;
    };
    let answer = match wait.asked.api {
        ApiKey::SyncGroup => Reply::Synced(Err(refusal)),
        _ => Reply::NotJoined(refusal, String::new()),
    };
    if wait.answer.is_some() {
        return;
    }
    if let Some(Waiting::Group(wait)) = broker.parked.take(to) {
        let answer = answer_to(&wait.asked, answer);
        let answered = answer.send(&wait.asked);
        conclude(broker, &wait.asked, answered);
    }
}

/// Has a request wait for its group.
pub(crate) fn await_group(parked: &mut Parked, asked: &Asked) {
    let wait = GroupWait {
        asked: asked.clone(),
        answer: None,
        gates: Vec::new(),
        until: None,
    };
    let waiting = Waiting::Group(Box::new(wait));
    parked.put(asked.connection, None, waiting);
}

/// Sends an answer once everything it reveals is committed.
pub(crate) fn answer_once_committed(
    broker: &mut Broker,
    asked: &Asked,
    answer: impl Into<Held>,
    gates: Vec<Gate>,
) {
    send_or_gate(
        broker,
        GroupWait {
            asked: asked.clone(),
            answer: Some(answer.into()),
            gates,
            until: Some(committed_by_then(&broker.node, asked.now)),
        },
    );
}

/// Deadline for committing what an answer reveals.
fn committed_by_then(node: &Node, now: Time) -> Time {
    let settings = &node.settings;
    now.plus_ms(settings.number(&node.image, "offsets.commit.timeout.ms"))
}

fn send_or_gate(broker: &mut Broker, mut wait: GroupWait) {
    open_gates(&broker.replicas, &mut wait);
    let connection = wait.asked.connection;
    if wait.gates.is_empty() {
        if let Some(answer) = wait.answer {
            let answered = answer.send(&wait.asked);
            conclude(broker, &wait.asked, answered);
        }
        return;
    }
    broker.waits.gated.insert(connection);
    let until = wait.until;
    let waiting = Waiting::Group(Box::new(wait));
    broker.parked.put(connection, until, waiting);
}

/// Sends the answers whose records are committed by now.
pub(crate) fn answer_gated(broker: &mut Broker) {
    let gated: Vec<ConnectionId> = broker.waits.gated.iter().copied().collect();
    for connection in gated {
        let open = match broker.parked.get(connection) {
            Some(Waiting::Group(wait)) => wait
                .gates
                .iter()
                .any(|gate| is_open(&broker.replicas, gate)),
            _ => true,
        };
        if !open {
            continue;
        }
        broker.waits.gated.remove(&connection);
        if let Some(Waiting::Group(wait)) = broker.parked.take(connection) {
            send_or_gate(broker, *wait);
        }
    }
}

/// Removes the gates that are open. What another broker coordinates by now fails with NOT_COORDINATOR.
fn open_gates(replicas: &Replicas, wait: &mut GroupWait) {
    let GroupWait { answer, gates, .. } = wait;
    gates.retain(|gate| match (behind(replicas, gate), answer.as_mut()) {
        (Some(_), _) if planted(Plant::TellsUncommitted) => false,
        (Some(partition), _) => partition.high_watermark < gate.end,
        (None, Some(answer)) => {
            answer.fail(gate.place, Refusal::NotCoordinator);
            false
        }
        (None, None) => false,
    });
}

/// An answer has waited for its records as long as it may: nobody knows whether they will be committed.
pub(crate) fn time_group_out(broker: &mut Broker, now: Time, connection: ConnectionId) {
    broker.waits.gated.remove(&connection);
    let Some(Waiting::Group(mut wait)) = broker.parked.take(connection) else {
        return;
    };
    open_gates(&broker.replicas, &mut wait);
    if let Some(mut answer) = wait.answer {
        for gate in &wait.gates {
            answer.fail(gate.place, Refusal::NotAvailable);
        }
        wait.asked.now = now;
        let answered = answer.send(&wait.asked);
        conclude(broker, &wait.asked, answered);
    }
}

/// Keeps a request until its coordinator is there.
pub(crate) fn keep_for_later(waits: &mut Waits, parked: &mut Parked, asked: &Asked) {
    waits.later.insert(asked.connection);
    let deadline = asked.patience.get();
    let waiting = Waiting::Later(Box::new(asked.clone()));
    parked.put(asked.connection, deadline, waiting);
}
