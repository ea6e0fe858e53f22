//! Produces with acks=all: they wait for the in-sync replicas.
//!
//! Each partition a produce waits at knows it and wakes it when the high watermark moves or another leads. What was
//! appended stays appended whatever the answer: NOT_ENOUGH_REPLICAS_AFTER_APPEND, NOT_LEADER_OR_FOLLOWER,
//! KAFKA_STORAGE_ERROR and REQUEST_TIMED_OUT say that the outcome is not known here.
//!
//! Differs from Apache Kafka: with durability `batch` a replica counts only with what it has synced.

use super::produce::finish_produce;
use crate::parked::Waiting;
use crate::parked::produce::ProduceWait;
use crate::replicas::Replicas;
use crate::replicas::roles::partition_of;
use crate::request::{Answer, Answered};
use crate::responses::conclude;
use crate::state::Broker;
use klar_base::ids::ConnectionId;
use klar_wire::ErrorCode;

/// Answers a produce when its replicas have it, or has it wait for them.
pub(super) fn wait_for_replicas(broker: &mut Broker, mut wait: ProduceWait) -> Answered {
    settle_acks(&broker.replicas, &mut wait);
    if wait.pending.is_empty() {
        return finish_produce(broker, &wait.asked, wait.acks, &wait.response);
    }
    let connection = wait.asked.connection;
    for key in &wait.waits_at {
        if let Some(partition) = partition_of(&mut broker.replicas.topics, *key) {
            partition.ack_waiters.insert(connection);
        }
    }
    let deadline = wait.deadline;
    let waiting = Waiting::Produce(Box::new(wait));
    broker.parked.put(connection, deadline, waiting);
    Ok(Answer::Parked)
}

/// Takes out of what is pending what is decided by now.
fn settle_acks(replicas: &Replicas, wait: &mut ProduceWait) {
    for one in std::mem::take(&mut wait.pending) {
        match replicas.replicated(one.key, one.leader_epoch, one.next) {
            Some(Ok(())) => {}
            Some(Err(error)) => wait.fail(one.place, error),
            None => wait.pending.push(one),
        }
    }
}

/// Looks again at a produce that waits for replicas.
pub(crate) fn retry_produce(broker: &mut Broker, connection: ConnectionId) {
    let waits = broker.parked.produce(connection);
    if waits.is_none_or(|wait| wait.pending.is_empty()) {
        return;
    }
    let Some(Waiting::Produce(mut wait)) = broker.parked.take(connection) else {
        return;
    };
    settle_acks(&broker.replicas, &mut wait);
    if wait.pending.is_empty() {
        broker
            .replicas
            .stop_waiting_for_acks(connection, &wait.waits_at);
        let answered = finish_produce(broker, &wait.asked, wait.acks, &wait.response);
        return conclude(broker, &wait.asked, answered);
    }
    let deadline = wait.deadline;
    let waiting = Waiting::Produce(wait);
    broker.parked.put(connection, deadline, waiting);
}

/// Answers a produce that waited for replicas as long as it may.
pub(crate) fn time_produce_out(broker: &mut Broker, connection: ConnectionId) {
    let Some(Waiting::Produce(mut wait)) = broker.parked.take(connection) else {
        return;
    };
    settle_acks(&broker.replicas, &mut wait);
    for one in std::mem::take(&mut wait.pending) {
        wait.fail(one.place, ErrorCode::RequestTimedOut);
    }
    broker
        .replicas
        .stop_waiting_for_acks(connection, &wait.waits_at);
    let answered = finish_produce(broker, &wait.asked, wait.acks, &wait.response);
    conclude(broker, &wait.asked, answered);
}
