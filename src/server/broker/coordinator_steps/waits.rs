//! Parks the responses of coordinators until a rebalance ends or their records are committed, and then sends them.

use klar_base::ids::{ConnectionId, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_protocol::ApiKey;
use klar_state::group::{GroupError, GroupReply};

use crate::coordinators::group_responses::rebalance_response;
use crate::coordinators::waits::{
    CommitBarrier, CoordinatorResponse, CoordinatorWaits, barrier_partition, is_barrier_resolved,
};
use crate::node::BrokerNode;
use crate::parked::{DelayedCoordinatorResponse, ParkedRequest, ParkedRequests};
use crate::replicas::ReplicaManager;
use crate::request::RequestContext;
use crate::responses::finish_request;
use crate::state::Broker;

/// Delivers a group's reply to a request that waited for a rebalance.
pub(super) fn deliver_group_reply(
    broker: &mut Broker,
    now: Time,
    to: ConnectionId,
    reply: GroupReply,
    gate: CommitBarrier,
) {
    let Some(ParkedRequest::Coordinator(wait)) = broker.parked.get(to) else {
        return;
    };
    if wait.response.is_some() {
        return;
    }
    let Some(ParkedRequest::Coordinator(mut wait)) = broker.parked.unpark(to) else {
        return;
    };
    let answer = rebalance_response(&wait.context, reply);
    wait.response = Some(answer.into());
    wait.barriers = vec![gate];
    wait.deadline = Some(coordinator_commit_deadline(&broker.node, now));
    send_or_delay_coordinator_response(broker, *wait);
}

pub(super) fn fail_rebalance_waiter(broker: &mut Broker, to: ConnectionId, refusal: GroupError) {
    let Some(ParkedRequest::Coordinator(wait)) = broker.parked.get(to) else {
        return;
    };
    let answer = match wait.context.api {
        ApiKey::SyncGroup => GroupReply::Synced(Err(refusal)),
        _ => GroupReply::JoinFailed(refusal, String::new()),
    };
    if wait.response.is_some() {
        return;
    }
    if let Some(ParkedRequest::Coordinator(wait)) = broker.parked.unpark(to) {
        let answer = rebalance_response(&wait.context, answer);
        let result = answer.to_reply(&wait.context);
        finish_request(broker, &wait.context, result);
    }
}

/// Parks a request until its group replies.
pub(crate) fn park_for_rebalance(parked: &mut ParkedRequests, context: &RequestContext) {
    let wait = DelayedCoordinatorResponse {
        context: context.clone(),
        response: None,
        barriers: Vec::new(),
        deadline: None,
    };
    let waiting = ParkedRequest::Coordinator(Box::new(wait));
    parked.park(context.connection, None, waiting);
}

/// Sends a response once everything it reveals is committed.
pub(crate) fn respond_once_committed(
    broker: &mut Broker,
    context: &RequestContext,
    answer: impl Into<CoordinatorResponse>,
    barriers: Vec<CommitBarrier>,
) {
    send_or_delay_coordinator_response(
        broker,
        DelayedCoordinatorResponse {
            context: context.clone(),
            response: Some(answer.into()),
            barriers,
            deadline: Some(coordinator_commit_deadline(&broker.node, context.now)),
        },
    );
}

/// The deadline for committing what a response reveals.
pub(super) fn coordinator_commit_deadline(node: &BrokerNode, now: Time) -> Time {
    let settings = &node.settings;
    now.plus_ms(settings.number(&node.image, "offsets.commit.timeout.ms"))
}

fn send_or_delay_coordinator_response(broker: &mut Broker, mut wait: DelayedCoordinatorResponse) {
    remove_passed_barriers(&broker.replicas, &mut wait);
    let connection = wait.context.connection;
    if wait.barriers.is_empty() {
        if let Some(answer) = wait.response {
            let result = answer.to_reply(&wait.context);
            finish_request(broker, &wait.context, result);
        }
        return;
    }
    broker.coordinator_waits.awaiting_commit.insert(connection);
    let until = wait.deadline;
    let waiting = ParkedRequest::Coordinator(Box::new(wait));
    broker.parked.park(connection, until, waiting);
}

/// Sends the responses whose records are now committed.
pub(crate) fn send_committed_coordinator_responses(broker: &mut Broker) {
    let gated: Vec<ConnectionId> = broker
        .coordinator_waits
        .awaiting_commit
        .iter()
        .copied()
        .collect();
    for connection in gated {
        let open = match broker.parked.get(connection) {
            Some(ParkedRequest::Coordinator(wait)) => wait
                .barriers
                .iter()
                .any(|gate| is_barrier_resolved(&broker.replicas, gate)),
            _ => true,
        };
        if !open {
            continue;
        }
        broker.coordinator_waits.awaiting_commit.remove(&connection);
        if let Some(ParkedRequest::Coordinator(wait)) = broker.parked.unpark(connection) {
            send_or_delay_coordinator_response(broker, *wait);
        }
    }
}

/// Removes the barriers that are passed. Entries that another broker coordinates by now fail with NOT_COORDINATOR.
fn remove_passed_barriers(replicas: &ReplicaManager, wait: &mut DelayedCoordinatorResponse) {
    let DelayedCoordinatorResponse {
        response, barriers, ..
    } = wait;
    barriers.retain(
        |gate| match (barrier_partition(replicas, gate), response.as_mut()) {
            (Some(_), _) if is_planted(PlantedBug::TellsUncommitted) => false,
            (Some(partition), _) => partition.high_watermark < gate.end,
            (None, Some(response)) => {
                response.fail(gate.position, GroupError::NotCoordinator);
                false
            }
            (None, None) => false,
        },
    );
}

/// Fails a response whose records were not committed in time. It is unknown whether they will be.
pub(crate) fn expire_coordinator_response(
    broker: &mut Broker,
    now: Time,
    connection: ConnectionId,
) {
    broker.coordinator_waits.awaiting_commit.remove(&connection);
    let Some(ParkedRequest::Coordinator(mut wait)) = broker.parked.unpark(connection) else {
        return;
    };
    remove_passed_barriers(&broker.replicas, &mut wait);
    if let Some(mut answer) = wait.response {
        for gate in &wait.barriers {
            answer.fail(gate.position, GroupError::NotAvailable);
        }
        wait.context.now = now;
        let result = answer.to_reply(&wait.context);
        finish_request(broker, &wait.context, result);
    }
}

/// Parks a request until its coordinator is available.
pub(crate) fn park_for_coordinator(
    waits: &mut CoordinatorWaits,
    parked: &mut ParkedRequests,
    context: &RequestContext,
) {
    waits.awaiting_coordinator.insert(context.connection);
    let deadline = context.wait_deadline.get();
    let waiting = ParkedRequest::RetryLater(Box::new(context.clone()));
    parked.park(context.connection, deadline, waiting);
}
