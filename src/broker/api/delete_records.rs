//! DeleteRecords (21): moves a partition's log start up (KIP-107). Offset −1 is the high watermark.
//!
//! The records are unreadable at once, and whole segments below go with them; the log start is synced with the next
//! sync. The answer leaves when every live replica has moved its log start as far, or `timeout_ms` is over: before that
//! another leader could serve the records again. A partition named more than once counts once, as the last one said.
//!
//! Differs from Apache Kafka: nothing known.

use std::collections::BTreeMap;

use super::fetch_wakeups::wake_followers;
use crate::parked::Waiting;
use crate::parked::deletion::{DeletionWait, Done};
use crate::partition_key::PartitionKey;
use crate::replicas::Replicas;
use crate::replicas::partition::Role;
use crate::replicas::roles::partition_of;
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::responses::conclude;
use crate::state::Broker;
use klar_base::ids::{ConnectionId, Offset, PartitionIndex};
use klar_inspect::EventKind;
use klar_state::metadata::decide::is_internal;
use klar_wire::messages::delete_records::DeleteRecordsRequest;
use klar_wire::{ErrorCode, Reader};

/// Everything below the high watermark.
const ALL: i64 = -1;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = DeleteRecordsRequest::decode(reader, asked.version)?;
    check_lists(request.topics.iter().map(|topic| topic.partitions.len()))?;
    // A partition named twice is emptied once, as it is said last.
    let mut wanted = BTreeMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let key = (topic.name.clone(), partition.partition_index);
            wanted.insert(key, partition.offset);
        }
    }
    let done = wanted.into_iter().map(|((name, index), offset)| {
        let done = delete_records(broker, asked, &name, index, offset);
        ((name, index), done.unwrap_or_else(Done::Failed))
    });
    let done: BTreeMap<_, _> = done.collect();
    let wait = DeletionWait {
        asked: asked.clone(),
        waits_at: done.values().filter_map(Done::waits_at).collect(),
        done,
    };
    if wait.waits_at.is_empty() || request.timeout_ms <= 0 {
        return wait.answer();
    }
    for key in &wait.waits_at {
        if let Some(partition) = partition_of(&mut broker.replicas.topics, *key) {
            partition.ack_waiters.insert(asked.connection);
        }
        wake_followers(&mut broker.replicas, &mut broker.parked, *key);
    }
    let deadline = asked.now.plus_ms(i64::from(request.timeout_ms));
    let waiting = Waiting::Deletion(Box::new(wait));
    broker.parked.put(asked.connection, Some(deadline), waiting);
    Ok(Answer::Parked)
}

fn delete_records(
    broker: &mut Broker,
    asked: &Asked,
    name: &str,
    index: i32,
    offset: i64,
) -> Result<Done, ErrorCode> {
    if is_internal(name) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let id = broker.node.image.topic_named(name).map(|topic| topic.id);
    let key = (id.ok_or(ErrorCode::UnknownTopicOrPartition)?, index);
    let topic = broker
        .replicas
        .topics
        .get_mut(&key.0)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let deletes = topic.settings.delete || !topic.settings.compact;
    let partition = topic
        .partition_mut(index)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    super::check_leads(partition)?;
    if !deletes {
        return Err(ErrorCode::PolicyViolation);
    }
    let target = match offset {
        ALL => partition.high_watermark,
        offset => Offset(offset),
    };
    if target < Offset::ZERO || target > partition.high_watermark {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let log = partition.log.as_mut().ok_or(ErrorCode::KafkaStorageError)?;
    let (before, bytes) = (log.log_start(), log.bytes());
    let moved = log.set_log_start(&mut *broker.node.disk, target);
    let start = log.log_start();
    // Whole segments go at once if the disk lets them; else with the next round of retention.
    let gone = moved.is_ok()
        && log
            .apply_retention(&mut *broker.node.disk, asked.now, target)
            .is_ok();
    let freed = if gone {
        bytes.saturating_sub(log.bytes())
    } else {
        0
    };
    broker.replicas.unshown.touch(key.0);
    broker
        .replicas
        .take_log_notes(&mut broker.node, asked.now, key);
    broker.replicas.flushes.note_dirty(asked.now, key);
    moved.map_err(|_| ErrorCode::KafkaStorageError)?;
    if start > before && freed == 0 {
        broker.node.note(EventKind::SegmentsDeleted {
            topic: name.to_owned(),
            partition: PartitionIndex(index),
            log_start: start,
            bytes: freed,
            cause: format!("DeleteRecords {}", broker.connections.who(asked)),
        });
    }
    deleted_everywhere(&broker.replicas, key, target)
}

/// Whether every live replica's log starts at `target` or later.
fn deleted_everywhere(
    replicas: &Replicas,
    key: PartitionKey,
    target: Offset,
) -> Result<Done, ErrorCode> {
    let partition = replicas.partition(key);
    let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    super::check_leads(partition)?;
    let log = partition.log.as_ref().ok_or(ErrorCode::KafkaStorageError)?;
    let low = match &partition.role {
        Role::Leader(leader) => leader.low_watermark(log.log_start()),
        _ => log.log_start(),
    };
    Ok(if low >= target {
        Done::Everywhere(low)
    } else {
        Done::Waiting { key, target, low }
    })
}

/// Looks again at a deletion that waits for other replicas.
pub(crate) fn retry_deletion(broker: &mut Broker, connection: ConnectionId) {
    let Some(Waiting::Deletion(wait)) = broker.parked.get(connection) else {
        return;
    };
    let mut settled = Vec::new();
    for (name, done) in &wait.done {
        if let Done::Waiting { key, target, .. } = done {
            let done = deleted_everywhere(&broker.replicas, *key, *target);
            settled.push((name.clone(), done.unwrap_or_else(Done::Failed)));
        }
    }
    settled.retain(|(_, done)| done.waits_at().is_none());
    let Some(wait) = broker.parked.deletion_mut(connection) else {
        return;
    };
    wait.done.extend(settled);
    if wait.done.values().all(|done| done.waits_at().is_none()) {
        end_deletion(broker, connection);
    }
}

/// Answers a deletion that waited for other replicas as long as it may.
pub(crate) fn time_deletion_out(broker: &mut Broker, connection: ConnectionId) {
    retry_deletion(broker, connection);
    end_deletion(broker, connection);
}

fn end_deletion(broker: &mut Broker, connection: ConnectionId) {
    if broker.parked.deletion_mut(connection).is_none() {
        return;
    }
    if let Some(Waiting::Deletion(wait)) = broker.parked.take(connection) {
        broker
            .replicas
            .stop_waiting_for_acks(connection, &wait.waits_at);
        let asked = wait.asked.clone();
        let answered = wait.answer();
        conclude(broker, &asked, answered);
    }
}
