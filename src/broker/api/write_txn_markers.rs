//! WriteTxnMarkers (27): ends transactions in partitions that this broker leads.
//!
//! A transaction's coordinator asks for it once it has decided; an operator may, too, to end a hanging transaction
//! (`kafka-transactions.sh abort`). The answer leaves once all in-sync replicas have the markers. One that comes again is
//! written again and changes nothing. In `__consumer_offsets` a marker also decides about a group's offsets.
//!
//! Differs from Apache Kafka: a marker without a producer id or epoch gets INVALID_REQUEST.

use std::collections::BTreeMap;

use super::append_code;
use crate::connections::Connections;
use crate::node::Node;
use crate::parked::markers::{MarkersWait, Place, Written};
use crate::parked::{Parked, Waiting};
use crate::replicas::Replicas;
use crate::replicas::partition::Role;
use crate::replicas::roles::partition_of;
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::responses::conclude;
use crate::state::Broker;
use klar_base::ids::{ConnectionId, LeaderEpoch, PartitionIndex, ProducerEpoch, ProducerId, Time};
use klar_inspect::{EventKind, is_broker_name};
use klar_state::group::OFFSETS_TOPIC;
use klar_storage::Marker;
use klar_wire::messages::write_txn_markers::WriteTxnMarkersRequest;
use klar_wire::records::EndMarker;
use klar_wire::{ErrorCode, Reader};

/// Milliseconds a coordinator waits for replicas, before it is told which partitions are missing: it does not wait for all.
const COORDINATOR_MS: i64 = 1_000;
/// Bytes of a marker in the log.
const MARKER_BYTES: usize = 78;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = WriteTxnMarkersRequest::decode(reader, asked.version)?;
    let topics = request.markers.iter().flat_map(|marker| &marker.topics);
    check_lists(topics.map(|topic| topic.partition_indexes.len()))?;
    let connection = broker.connections.get(asked.connection);
    let by_operator = connection.is_some_and(|asker| !is_broker_name(asker.client_id()));
    let mut wait = MarkersWait {
        asked: asked.clone(),
        done: BTreeMap::new(),
        pending: Vec::new(),
        waits_at: Vec::new(),
    };
    for one in &request.markers {
        let marker = Marker {
            producer: ProducerId(one.producer_id),
            epoch: ProducerEpoch(one.producer_epoch),
            end: EndMarker {
                committed: one.transaction_result,
                coordinator_epoch: LeaderEpoch(one.coordinator_epoch),
            },
            transaction_version: one.transaction_version,
        };
        for topic in &one.topics {
            for index in &topic.partition_indexes {
                let place = (one.producer_id, topic.name.clone(), *index);
                match mark(broker, asked.now, &marker, &place) {
                    Ok(written) => {
                        if by_operator && !one.transaction_result {
                            note_hanging(&mut broker.node, &broker.connections, asked, &written);
                        }
                        wait.pending.push(written);
                    }
                    Err(error) => {
                        wait.done.insert(place, error);
                    }
                }
            }
        }
    }
    let timeout_ms = if by_operator {
        broker.node.number("request.timeout.ms")
    } else {
        COORDINATOR_MS
    };
    answer_marked(
        &mut broker.replicas,
        &mut broker.parked,
        wait,
        asked.now.plus_ms(timeout_ms),
    )
}

/// Appends a marker to one partition.
fn mark(
    broker: &mut Broker,
    now: Time,
    marker: &Marker,
    place: &Place,
) -> Result<Written, ErrorCode> {
    if marker.producer.0 < 0 || marker.epoch.0 < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    let (_, name, index) = place;
    let id = broker.node.image.topic_named(name).map(|topic| topic.id);
    let key = (id.ok_or(ErrorCode::UnknownTopicOrPartition)?, *index);
    let partition = partition_of(&mut broker.replicas.topics, key);
    let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    super::check_leads(partition)?;
    if let Role::Leader(leader) = &partition.role
        && leader.judge_append().is_err()
    {
        return Err(ErrorCode::NotEnoughReplicas);
    }
    let leader_epoch = partition.leader_epoch;
    let log = partition.log.as_mut().ok_or(ErrorCode::KafkaStorageError)?;
    let known = log.producers().get(marker.producer);
    let ended = known.and_then(|producer| producer.transaction);
    let appended = log.append_marker(&mut *broker.node.disk, now, marker, leader_epoch);
    let appended = match appended {
        Ok(appended) => appended,
        Err(error) => {
            broker.replicas.take_log_notes(&mut broker.node, now, key);
            return Err(append_code(&error));
        }
    };
    // No client's record.
    broker
        .replicas
        .on_appended(&mut broker.node, now, key, 0, MARKER_BYTES);
    broker.joining.on_marker(key, marker);
    if name == OFFSETS_TOPIC {
        broker
            .groups
            .on_marker(&broker.replicas, key, marker.producer, marker.end.committed);
    }
    Ok(Written {
        place: place.clone(),
        key,
        leader_epoch,
        next: appended.last + 1,
        ended,
    })
}

/// Reports a transaction that an operator had aborted in one partition.
fn note_hanging(node: &mut Node, connections: &Connections, asked: &Asked, marker: &Written) {
    let (producer, topic, index) = &marker.place;
    if let Some(first) = marker.ended {
        let who = connections.who(asked);
        node.note(EventKind::HangingAborted {
            topic: topic.clone(),
            partition: PartitionIndex(*index),
            producer_id: ProducerId(*producer),
            first,
            cause: format!("WriteTxnMarkers {who}"),
        });
    }
}

/// Answers once the in-sync replicas have the markers, or has that waited for.
fn answer_marked(
    replicas: &mut Replicas,
    parked: &mut Parked,
    mut wait: MarkersWait,
    deadline: Time,
) -> Answered {
    settle_markers(replicas, &mut wait);
    if wait.pending.is_empty() {
        return wait.answer();
    }
    let connection = wait.asked.connection;
    wait.waits_at = wait.pending.iter().map(|one| one.key).collect();
    for key in &wait.waits_at {
        if let Some(partition) = partition_of(&mut replicas.topics, *key) {
            partition.ack_waiters.insert(connection);
        }
    }
    let waiting = Waiting::Markers(Box::new(wait));
    parked.put(connection, Some(deadline), waiting);
    Ok(Answer::Parked)
}

fn settle_markers(replicas: &Replicas, wait: &mut MarkersWait) {
    for one in std::mem::take(&mut wait.pending) {
        match replicas.replicated(one.key, one.leader_epoch, one.next) {
            Some(outcome) => {
                let error = outcome.err().unwrap_or(ErrorCode::None);
                wait.done.insert(one.place, error);
            }
            None => wait.pending.push(one),
        }
    }
}

/// Looks again at markers that wait for replicas.
pub(crate) fn retry_markers(broker: &mut Broker, connection: ConnectionId) {
    look_at_markers(broker, connection, false);
}

/// Answers markers that waited for replicas as long as they may.
pub(crate) fn time_markers_out(broker: &mut Broker, connection: ConnectionId) {
    look_at_markers(broker, connection, true);
}

fn look_at_markers(broker: &mut Broker, connection: ConnectionId, ends: bool) {
    if !matches!(broker.parked.get(connection), Some(Waiting::Markers(_))) {
        return;
    }
    let deadline = broker.parked.deadline_of(connection);
    let Some(Waiting::Markers(mut wait)) = broker.parked.take(connection) else {
        return;
    };
    settle_markers(&broker.replicas, &mut wait);
    if ends {
        for one in std::mem::take(&mut wait.pending) {
            wait.done.insert(one.place, ErrorCode::RequestTimedOut);
        }
    }
    if !wait.pending.is_empty() {
        let waiting = Waiting::Markers(wait);
        return broker.parked.put(connection, deadline, waiting);
    }
    broker
        .replicas
        .stop_waiting_for_acks(connection, &wait.waits_at);
    let asked = wait.asked.clone();
    let answered = wait.answer();
    conclude(broker, &asked, answered);
}
