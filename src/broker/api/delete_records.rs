//! DeleteRecords (21): moves a partition's log start up (KIP-107). Offset −1 is the high watermark.
//!
//! The records are unreadable at once, and whole segments below go with them; the log start is synced with the next
//! sync. The answer leaves when every live replica has moved its log start as far, or `timeout_ms` is over: before that
//! another leader could serve the records again. A partition named more than once counts once, as the last one said.
//!
//! Differs from Apache Kafka: nothing known.

use std::collections::BTreeMap;

use klar_base::ids::{ConnectionId, Offset, PartitionIndex};
use klar_inspect::EventKind;
use klar_state::metadata::decide::is_internal;
use klar_wire::messages::delete_records::{
    DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteRecordsTopicResult,
};
use klar_wire::{ErrorCode, Reader};

use super::super::Broker;
use super::super::dispatch::{Answer, Answered, Asked, check_lists};
use super::super::parked::Waiting;
use super::super::replicas::partition::{PartitionKey, Role};
use super::super::replicas::roles::partition_of;

/// Everything below the high watermark.
const ALL: i64 = -1;

/// Records that are deleted here, and whose deletion other replicas have not taken over yet.
#[derive(Debug)]
pub(crate) struct DeletionWait {
    asked: Asked,
    /// By topic and partition.
    done: BTreeMap<(String, i32), Done>,
    /// The partitions that wake it.
    pub(crate) waits_at: Vec<PartitionKey>,
}

#[derive(Debug, Clone, Copy)]
enum Done {
    /// Every replica's log starts here or later.
    Everywhere(Offset),
    /// Some log starts at `low`, and all have to start at `target`.
    Waiting {
        key: PartitionKey,
        target: Offset,
        low: Offset,
    },
    Failed(ErrorCode),
}

impl Done {
    fn waits_at(&self) -> Option<PartitionKey> {
        match self {
            Done::Waiting { key, .. } => Some(*key),
            Done::Everywhere(_) | Done::Failed(_) => None,
        }
    }
}

impl DeletionWait {
    /// The answer, as things stand: what is still waited for has taken too long.
    fn answer(self) -> Answered {
        let asked = &self.asked;
        let mut response = DeleteRecordsResponse::default();
        for ((name, partition_index), done) in self.done {
            let (low_watermark, error) = match done {
                Done::Everywhere(low) => (low.0, ErrorCode::None),
                Done::Waiting { low, .. } => (low.0, ErrorCode::RequestTimedOut),
                Done::Failed(error) => (-1, error),
            };
            let result = DeleteRecordsPartitionResult {
                partition_index,
                low_watermark,
                error_code: asked.code(error),
            };
            match response.topics.last_mut() {
                Some(topic) if topic.name == name => topic.partitions.push(result),
                _ => response.topics.push(DeleteRecordsTopicResult {
                    name,
                    partitions: vec![result],
                }),
            }
        }
        let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
        Ok(Answer::Reply(parts))
    }
}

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
        let done = broker.delete_records(asked, &name, index, offset);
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
        broker.wake_followers(*key);
    }
    let deadline = asked.now.plus_ms(i64::from(request.timeout_ms));
    let waiting = Waiting::Deletion(Box::new(wait));
    broker.parked.put(asked.connection, Some(deadline), waiting);
    Ok(Answer::Parked)
}

impl Broker {
    fn delete_records(
        &mut self,
        asked: &Asked,
        name: &str,
        index: i32,
        offset: i64,
    ) -> Result<Done, ErrorCode> {
        if is_internal(name) {
            return Err(ErrorCode::InvalidTopicException);
        }
        let id = self.node.image.topic_named(name).map(|topic| topic.id);
        let key = (id.ok_or(ErrorCode::UnknownTopicOrPartition)?, index);
        let topic = self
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
        let moved = log.set_log_start(&mut *self.node.disk, target);
        let start = log.log_start();
        // Whole segments go at once if the disk lets them; else with the next round of retention.
        let gone = moved.is_ok()
            && log
                .apply_retention(&mut *self.node.disk, asked.now, target)
                .is_ok();
        let freed = if gone {
            bytes.saturating_sub(log.bytes())
        } else {
            0
        };
        self.replicas.unshown.touch(key.0);
        self.replicas.take_log_notes(&mut self.node, asked.now, key);
        self.replicas.flushes.note_dirty(asked.now, key);
        moved.map_err(|_| ErrorCode::KafkaStorageError)?;
        if start > before && freed == 0 {
            self.node.note(EventKind::SegmentsDeleted {
                topic: name.to_owned(),
                partition: PartitionIndex(index),
                log_start: start,
                bytes: freed,
                cause: format!("DeleteRecords {}", self.connections.who(asked)),
            });
        }
        self.deleted_everywhere(key, target)
    }

    /// Whether every live replica's log starts at `target` or later.
    fn deleted_everywhere(&self, key: PartitionKey, target: Offset) -> Result<Done, ErrorCode> {
        let partition = self.replicas.partition(key);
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
    pub(crate) fn retry_deletion(&mut self, connection: ConnectionId) {
        let Some(Waiting::Deletion(wait)) = self.parked.get(connection) else {
            return;
        };
        let mut settled = Vec::new();
        for (name, done) in &wait.done {
            if let Done::Waiting { key, target, .. } = done {
                let done = self.deleted_everywhere(*key, *target);
                settled.push((name.clone(), done.unwrap_or_else(Done::Failed)));
            }
        }
        settled.retain(|(_, done)| done.waits_at().is_none());
        let Some(wait) = self.parked.deletion_mut(connection) else {
            return;
        };
        wait.done.extend(settled);
        if wait.done.values().all(|done| done.waits_at().is_none()) {
            self.end_deletion(connection);
        }
    }

    /// Answers a deletion that waited for other replicas as long as it may.
    pub(crate) fn time_deletion_out(&mut self, connection: ConnectionId) {
        self.retry_deletion(connection);
        self.end_deletion(connection);
    }

    fn end_deletion(&mut self, connection: ConnectionId) {
        if self.parked.deletion_mut(connection).is_none() {
            return;
        }
        if let Some(Waiting::Deletion(wait)) = self.parked.take(connection) {
            self.forget_deletion(connection, &wait);
            let asked = wait.asked.clone();
            let answered = wait.answer();
            self.conclude(&asked, answered);
        }
    }

    /// Removes a deletion from the waiters of its partitions.
    pub(crate) fn forget_deletion(&mut self, connection: ConnectionId, wait: &DeletionWait) {
        for key in &wait.waits_at {
            if let Some(partition) = partition_of(&mut self.replicas.topics, *key) {
                partition.ack_waiters.remove(&connection);
            }
        }
    }
}
