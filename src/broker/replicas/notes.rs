//! Turns a log's findings into events.

use super::Replicas;
use super::roles::partition_of;
use crate::node::Node;
use crate::partition_key::PartitionKey;
use klar_base::ids::{Offset, Time};
use klar_inspect::EventKind;
use klar_storage::{Log, Note};

impl Replicas {
    /// Turns what a log noticed into events.
    pub(crate) fn take_log_notes(&mut self, node: &mut Node, now: Time, key: PartitionKey) {
        let notes = self.log_mut(key).map(Log::take_notes).unwrap_or_default();
        self.tell_log_notes(node, now, key, notes);
    }

    /// As [`Replicas::take_log_notes`], for a partition that may not have changed: pictures keep what they had.
    pub(crate) fn take_quiet_log_notes(&mut self, node: &mut Node, now: Time, key: PartitionKey) {
        let partition = partition_of(&mut self.topics, key);
        let log = partition.and_then(|partition| partition.log.as_mut());
        let notes = log.map(Log::take_notes).unwrap_or_default();
        self.tell_log_notes(node, now, key, notes);
    }

    fn tell_log_notes(&mut self, node: &mut Node, now: Time, key: PartitionKey, notes: Vec<Note>) {
        if notes.is_empty() {
            return;
        }
        let topic = self.topics.get(&key.0).map(|topic| topic.name.to_string());
        let topic = topic.unwrap_or_default();
        for note in notes {
            match note {
                Note::Rolled { .. } => self.flushes.hurry(now),
                Note::Damaged { .. } => self.suspect(now, key),
                _ => {}
            }
            node.note(event_of(&topic, key.1, note));
        }
    }
}

/// A log's note as an event.
pub(crate) fn event_of(topic: &str, partition: i32, note: Note) -> EventKind {
    let topic = topic.to_owned();
    let partition = klar_base::ids::PartitionIndex(partition);
    match note {
        Note::Rolled { base, cause } => EventKind::SegmentRolled {
            topic,
            partition,
            base_offset: base,
            cause,
        },
        Note::Deleted {
            log_start,
            bytes,
            cause,
        } => EventKind::SegmentsDeleted {
            topic,
            partition,
            log_start,
            bytes,
            cause,
        },
        Note::Damaged { from, below, cause } => EventKind::LogDamaged {
            topic,
            partition,
            offset: from,
            cause: format!("{cause} (up to offset {})", Offset(below.0 - 1)),
        },
        Note::StartLost { log_start } => EventKind::LogDamaged {
            topic,
            partition,
            offset: log_start,
            cause: "the log start was not written down whole; deleted records from here on are served again"
                .to_owned(),
        },
        Note::WriteFailed { path, cause } => EventKind::StorageFailed {
            path: path.display().to_string(),
            cause,
        },
        Note::WriteHealed { path } => EventKind::StorageHealed {
            path: path.display().to_string(),
        },
    }
}
