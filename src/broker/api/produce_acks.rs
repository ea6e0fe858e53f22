//! Produce requests with acks=all, which wait for the in-sync replicas.
//!
//! Each partition that a request waits for wakes it when the high watermark moves or the leader changes. Appended
//! records stay in the log whatever the response: NOT_ENOUGH_REPLICAS_AFTER_APPEND, NOT_LEADER_OR_FOLLOWER,
//! KAFKA_STORAGE_ERROR and REQUEST_TIMED_OUT all mean that this broker does not know the outcome.
//!
//! Differs from Apache Kafka: with durability `batch` a replica counts only with what it has synced.

use klar_base::ids::ConnectionId;
use klar_wire::ErrorCode;

use super::produce::finish_produce;
use crate::parked::ParkedRequest;
use crate::parked::produce::DelayedProduce;
use crate::replicas::ReplicaManager;
use crate::replicas::roles::find_partition_mut;
use crate::request::{Disposition, HandlerResult};
use crate::responses::finish_request;
use crate::state::Broker;

/// Responds to a produce request if its records are replicated, and parks it otherwise.
pub(super) fn complete_or_delay_produce(
    broker: &mut Broker,
    mut wait: DelayedProduce,
) -> HandlerResult {
    resolve_pending_acks(&broker.replicas, &mut wait);
    if wait.pending.is_empty() {
        return finish_produce(broker, &wait.context, wait.acks, &wait.response);
    }
    let connection = wait.context.connection;
    for key in &wait.watched {
        if let Some(partition) = find_partition_mut(&mut broker.replicas.topics, *key) {
            partition.ack_waiters.insert(connection);
        }
    }
    let deadline = wait.deadline;
    let waiting = ParkedRequest::Produce(Box::new(wait));
    broker.parked.park(connection, deadline, waiting);
    Ok(Disposition::Parked)
}

/// Removes the pending acks whose outcome is known by now.
fn resolve_pending_acks(replicas: &ReplicaManager, wait: &mut DelayedProduce) {
    for ack in std::mem::take(&mut wait.pending) {
        match replicas.replication_status(ack.key, ack.leader_epoch, ack.end_offset) {
            Some(Ok(())) => {}
            Some(Err(error)) => wait.fail(ack.position, error),
            None => wait.pending.push(ack),
        }
    }
}

/// Completes a delayed produce request if all its acks are resolved.
pub(crate) fn try_complete_produce(broker: &mut Broker, connection: ConnectionId) {
    let delayed = broker.parked.delayed_produce(connection);
    if delayed.is_none_or(|wait| wait.pending.is_empty()) {
        return;
    }
    let Some(ParkedRequest::Produce(mut wait)) = broker.parked.unpark(connection) else {
        return;
    };
    resolve_pending_acks(&broker.replicas, &mut wait);
    if wait.pending.is_empty() {
        broker.replicas.unwatch_produce(connection, &wait.watched);
        let result = finish_produce(broker, &wait.context, wait.acks, &wait.response);
        return finish_request(broker, &wait.context, result);
    }
    let deadline = wait.deadline;
    let waiting = ParkedRequest::Produce(wait);
    broker.parked.park(connection, deadline, waiting);
}

/// Responds to a delayed produce request whose timeout has expired.
pub(crate) fn expire_produce(broker: &mut Broker, connection: ConnectionId) {
    let Some(ParkedRequest::Produce(mut wait)) = broker.parked.unpark(connection) else {
        return;
    };
    resolve_pending_acks(&broker.replicas, &mut wait);
    for ack in std::mem::take(&mut wait.pending) {
        wait.fail(ack.position, ErrorCode::RequestTimedOut);
    }
    broker.replicas.unwatch_produce(connection, &wait.watched);
    let result = finish_produce(broker, &wait.context, wait.acks, &wait.response);
    finish_request(broker, &wait.context, result);
}
