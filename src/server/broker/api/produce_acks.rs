//! Produce requests that wait: with acks=all for the in-sync replicas, and otherwise for a sync.
//!
//! Each partition that a request waits for wakes it when the high watermark moves, a sync ends or the leader changes. Appended
//! records stay in the log whatever the response: NOT_ENOUGH_REPLICAS_AFTER_APPEND, NOT_LEADER_OR_FOLLOWER,
//! KAFKA_STORAGE_ERROR and REQUEST_TIMED_OUT all mean that this broker does not know the outcome.
//!
//! While such a request waits, the next ones of its connection are appended, too, so that followers fetch them together
//! and one sync covers them all. Each gets its response after the one before it.
//!
//! Differs from Apache Kafka: it handles one request of a connection at a time. With durability `batch` a replica counts
//! only with what it has synced.

use bytes::Bytes;
use klar_base::ids::{ConnectionId, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_protocol::request::decode_header;
use klar_protocol::{ApiKey, ErrorCode, WireReader};

use super::produce::{ACKS_ALL, finish_produce};
use crate::parked::ParkedRequest;
use crate::parked::produce::{DelayedProduce, PendingAck, PipelinedProduce};
use crate::replicas::ReplicaManager;
use crate::replicas::roles::find_partition_mut;
use crate::request::{Disposition, HandlerResult};
use crate::responses::finish_request;
use crate::state::Broker;

/// How many produce requests of one connection may wait for replicas. An idempotent producer sends no more.
const MAX_PIPELINED_PRODUCES: usize = 5;
/// The same limit with durability `batch`. A request waits for up to two syncs, and a producer without idempotence sends
/// many meanwhile. Their records are in the log, so each keeps only its response in memory.
const MAX_PIPELINED_SYNCED_PRODUCES: usize = 32;
/// Earlier versions have no transactional id, and their records are in a format that Kafka no longer accepts.
const FIRST_PIPELINED_VERSION: i16 = 3;

impl Broker {
    /// Whether a connection's next frame is worth reading before its responses are sent. Quotas charge one request at
    /// a time, so they rule this out.
    pub fn may_read_ahead(&self, id: ConnectionId) -> bool {
        let waiting = self.parked.delayed_produce(id);
        let pipeline = self.parked.pipeline(id);
        let last = pipeline.and_then(|pipeline| pipeline.back());
        let limit = if self.replicas.flushes.acks_wait_for_sync() {
            MAX_PIPELINED_SYNCED_PRODUCES
        } else {
            MAX_PIPELINED_PRODUCES
        };
        waiting.is_some_and(|wait| !wait.pending.is_empty() && !wait.is_transactional)
            && 1 + pipeline.map_or(0, |pipeline| pipeline.len()) < limit
            && !matches!(last, Some(PipelinedProduce::Completed(..)))
            && !self.node.image.clients().has_quotas()
    }

    /// Whether [`Broker::on_frame`] accepts this frame although its connection has yet to get a response.
    pub fn can_pipeline(&self, now: Time, id: ConnectionId, frame: &Bytes) -> bool {
        let connection = self.connections.get(id);
        let waiting = self.parked.delayed_produce(id);
        self.may_read_ahead(id)
            && connection.is_some_and(|open| {
                open.check_login(self.node.wall_time(now), ApiKey::Produce)
                    .is_ok()
            })
            && self.quotas.muted_until(now, id).is_none()
            && waiting.is_some_and(|wait| is_plain_produce(frame, wait.acks))
    }
}

/// Whether a frame is a produce request with these `acks` outside a transaction, which can wait only for replicas and syncs.
fn is_plain_produce(frame: &Bytes, acks: i16) -> bool {
    let mut reader = WireReader::new(frame.clone());
    decode_header(&mut reader).is_ok_and(|header| {
        header.api_key == ApiKey::Produce
            && header.is_version_supported()
            && header.api_version >= FIRST_PIPELINED_VERSION
            && matches!(reader.nullable_string(true), Ok(None))
            && reader.i16().is_ok_and(|requested| requested == acks)
    })
}

/// Responds to a produce request if its records are replicated and synced as needed, and parks it otherwise.
pub(super) fn complete_or_delay_produce(
    broker: &mut Broker,
    mut wait: DelayedProduce,
) -> HandlerResult {
    let connection = wait.context.connection;
    if broker.parked.is_parked(connection) {
        let queued = PipelinedProduce::Appended(Box::new(wait));
        broker.parked.push_pipelined(connection, queued);
        return Ok(Disposition::Parked);
    }
    resolve_pending_acks(broker, &mut wait);
    if wait.pending.is_empty() {
        return finish_produce(broker, &wait.context, wait.acks, &wait.response);
    }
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
fn resolve_pending_acks(broker: &mut Broker, wait: &mut DelayedProduce) {
    let replicas = &broker.replicas;
    for ack in std::mem::take(&mut wait.pending) {
        match ack_outcome(replicas, wait.acks, &ack) {
            // With acks=1, the records have counted since their append.
            Some(Ok(())) if wait.acks != ACKS_ALL => {}
            Some(Ok(())) => {
                if let Some(topic) = replicas.topics.get(&ack.key.0) {
                    broker.connections.on_acknowledged(
                        &wait.context,
                        &topic.name,
                        (ack.producer, ack.key),
                        ack.end_offset,
                        ack.records,
                    );
                }
            }
            Some(Err(error)) => wait.fail(ack.position, error),
            None => wait.pending.push(ack),
        }
    }
}

/// The result for one partition, or `None` while it is not known.
fn ack_outcome(
    replicas: &ReplicaManager,
    acks: i16,
    ack: &PendingAck,
) -> Option<Result<(), ErrorCode>> {
    let replicated = if acks == ACKS_ALL {
        replicas.replication_status(ack.key, ack.leader_epoch, ack.end_offset)?
    } else {
        Ok(())
    };
    if replicated.is_ok() && ack.needs_sync {
        return replicas.sync_status(ack.key, ack.leader_epoch, ack.end_offset);
    }
    Some(replicated)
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
    resolve_pending_acks(broker, &mut wait);
    if wait.pending.is_empty() {
        return respond_in_order(broker, &wait);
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
    resolve_pending_acks(broker, &mut wait);
    for ack in std::mem::take(&mut wait.pending) {
        wait.fail(ack.position, ErrorCode::RequestTimedOut);
    }
    respond_in_order(broker, &wait);
}

/// Responds to a request that was parked, and to those behind it up to the first that must wait in turn.
fn respond_in_order(broker: &mut Broker, wait: &DelayedProduce) {
    let connection = wait.context.connection;
    broker.replicas.unwatch_produce(connection, &wait.watched);
    let result = finish_produce(broker, &wait.context, wait.acks, &wait.response);
    finish_request(broker, &wait.context, result);
    while !broker.parked.is_parked(connection)
        && let Some(next) = broker.parked.pop_pipelined(connection)
    {
        let (context, result) = match next {
            PipelinedProduce::Appended(mut wait) => {
                if is_planted(PlantedBug::AcksPipelinedEarly) {
                    wait.pending.clear();
                }
                (
                    wait.context.clone(),
                    complete_or_delay_produce(broker, *wait),
                )
            }
            PipelinedProduce::Completed(context, result) => (*context, result),
        };
        finish_request(broker, &context, result);
    }
}
