//! WriteTxnMarkers (27): ends transactions in partitions that this broker leads.
//!
//! A transaction's coordinator asks for it once it has decided; an operator may, too, to end a hanging transaction
//! (`kafka-transactions.sh abort`). The answer leaves once all in-sync replicas have the markers. One that comes again is
//! written again and changes nothing. In `__consumer_offsets` a marker also decides about a group's offsets.
//!
//! Differs from Apache Kafka: a marker without a producer id or epoch gets INVALID_REQUEST.

use std::collections::BTreeMap;

use klar_base::ids::{
    ConnectionId, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Time,
};
use klar_inspect::{EventKind, is_broker_name};
use klar_state::group::OFFSETS_TOPIC;
use klar_storage::Marker;
use klar_wire::messages::write_txn_markers::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use klar_wire::records::EndMarker;
use klar_wire::{ErrorCode, Reader};

use super::super::Broker;
use super::super::dispatch::{Answer, Answered, Asked, check_lists};
use super::super::parked::Waiting;
use super::super::replicas::partition::{PartitionKey, Role};
use super::super::replicas::roles::partition_of;
use super::append_code;

/// Milliseconds a coordinator waits for replicas, before it is told which partitions are missing: it does not wait for all.
const COORDINATOR_MS: i64 = 1_000;
/// Bytes of a marker in the log.
const MARKER_BYTES: usize = 78;

/// One marker's partition, as the answer names it: producer, topic, index.
type Place = (i64, String, i32);

/// Markers that are in the log and that other replicas do not have yet.
#[derive(Debug)]
pub(crate) struct MarkersWait {
    asked: Asked,
    done: BTreeMap<Place, ErrorCode>,
    pending: Vec<Written>,
    /// The partitions that wake it.
    pub(crate) waits_at: Vec<PartitionKey>,
}

/// A marker in the log.
#[derive(Debug)]
struct Written {
    place: Place,
    key: PartitionKey,
    leader_epoch: LeaderEpoch,
    /// Where it ends.
    next: Offset,
    /// The first offset of the transaction that it ended, if one was open.
    ended: Option<Offset>,
}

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
                match broker.mark(asked.now, &marker, &place) {
                    Ok(written) => {
                        if by_operator && !one.transaction_result {
                            broker.note_hanging(asked, &written);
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
    broker.answer_marked(wait, asked.now.plus_ms(timeout_ms))
}

impl MarkersWait {
    fn answer(self) -> Answered {
        let asked = &self.asked;
        let mut markers: Vec<WritableTxnMarkerResult> = Vec::new();
        for ((producer_id, name, partition_index), error) in self.done {
            if markers
                .last()
                .is_none_or(|last| last.producer_id != producer_id)
            {
                markers.push(WritableTxnMarkerResult {
                    producer_id,
                    topics: Vec::new(),
                });
            }
            let topics = markers.last_mut().map(|marker| &mut marker.topics);
            let topics = topics.expect("one was pushed if there was none");
            if topics.last().is_none_or(|last| last.name != name) {
                topics.push(WritableTxnMarkerTopicResult {
                    name,
                    partitions: Vec::new(),
                });
            }
            if let Some(topic) = topics.last_mut() {
                topic.partitions.push(WritableTxnMarkerPartitionResult {
                    partition_index,
                    error_code: asked.code(error),
                });
            }
        }
        let response = WriteTxnMarkersResponse { markers };
        let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
        Ok(Answer::Reply(parts))
    }
}

impl Broker {
    /// Appends a marker to one partition.
    fn mark(&mut self, now: Time, marker: &Marker, place: &Place) -> Result<Written, ErrorCode> {
        if marker.producer.0 < 0 || marker.epoch.0 < 0 {
            return Err(ErrorCode::InvalidRequest);
        }
        let (_, name, index) = place;
        let id = self.node.image.topic_named(name).map(|topic| topic.id);
        let key = (id.ok_or(ErrorCode::UnknownTopicOrPartition)?, *index);
        let partition = partition_of(&mut self.replicas.topics, key);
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
        let appended = log.append_marker(&mut *self.node.disk, now, marker, leader_epoch);
        let appended = match appended {
            Ok(appended) => appended,
            Err(error) => {
                self.replicas.take_log_notes(&mut self.node, now, key);
                return Err(append_code(&error));
            }
        };
        // No client's record.
        self.replicas
            .on_appended(&mut self.node, now, key, 0, MARKER_BYTES);
        self.joining.on_marker(key, marker);
        if name == OFFSETS_TOPIC {
            self.on_marker(key, marker.producer, marker.end.committed);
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
    fn note_hanging(&mut self, asked: &Asked, marker: &Written) {
        let (producer, topic, index) = &marker.place;
        if let Some(first) = marker.ended {
            let who = self.connections.who(asked);
            self.node.note(EventKind::HangingAborted {
                topic: topic.clone(),
                partition: PartitionIndex(*index),
                producer_id: ProducerId(*producer),
                first,
                cause: format!("WriteTxnMarkers {who}"),
            });
        }
    }

    /// Answers once the in-sync replicas have the markers, or has that waited for.
    fn answer_marked(&mut self, mut wait: MarkersWait, deadline: Time) -> Answered {
        self.settle_markers(&mut wait);
        if wait.pending.is_empty() {
            return wait.answer();
        }
        let connection = wait.asked.connection;
        wait.waits_at = wait.pending.iter().map(|one| one.key).collect();
        for key in &wait.waits_at {
            if let Some(partition) = partition_of(&mut self.replicas.topics, *key) {
                partition.ack_waiters.insert(connection);
            }
        }
        let waiting = Waiting::Markers(Box::new(wait));
        self.parked.put(connection, Some(deadline), waiting);
        Ok(Answer::Parked)
    }

    fn settle_markers(&self, wait: &mut MarkersWait) {
        for one in std::mem::take(&mut wait.pending) {
            match self.replicated(one.key, one.leader_epoch, one.next) {
                Some(outcome) => {
                    let error = outcome.err().unwrap_or(ErrorCode::None);
                    wait.done.insert(one.place, error);
                }
                None => wait.pending.push(one),
            }
        }
    }

    /// Looks again at markers that wait for replicas.
    pub(crate) fn retry_markers(&mut self, connection: ConnectionId) {
        self.look_at_markers(connection, false);
    }

    /// Answers markers that waited for replicas as long as they may.
    pub(crate) fn time_markers_out(&mut self, connection: ConnectionId) {
        self.look_at_markers(connection, true);
    }

    fn look_at_markers(&mut self, connection: ConnectionId, ends: bool) {
        if !matches!(self.parked.get(connection), Some(Waiting::Markers(_))) {
            return;
        }
        let deadline = self.parked.deadline_of(connection);
        let Some(Waiting::Markers(mut wait)) = self.parked.take(connection) else {
            return;
        };
        self.settle_markers(&mut wait);
        if ends {
            for one in std::mem::take(&mut wait.pending) {
                wait.done.insert(one.place, ErrorCode::RequestTimedOut);
            }
        }
        if !wait.pending.is_empty() {
            let waiting = Waiting::Markers(wait);
            return self.parked.put(connection, deadline, waiting);
        }
        self.forget_markers(connection, &wait);
        let asked = wait.asked.clone();
        let answered = wait.answer();
        self.conclude(&asked, answered);
    }

    /// Removes markers from the waiters of their partitions.
    pub(crate) fn forget_markers(&mut self, id: ConnectionId, wait: &MarkersWait) {
        for key in &wait.waits_at {
            if let Some(partition) = partition_of(&mut self.replicas.topics, *key) {
                partition.ack_waiters.remove(&id);
            }
        }
    }
}
