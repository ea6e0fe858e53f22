//! Turns the notes that a log has collected into events.

use klar_base::ids::{Offset, Time};
use klar_model::EventKind;
use klar_storage::{Log, LogNotice};

use super::ReplicaManager;
use super::roles::find_partition_mut;
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;

impl ReplicaManager {
    /// Emits a log's notes as events.
    pub(crate) fn report_log_events(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        key: PartitionKey,
    ) {
        let notes = self
            .partition_log_mut(key)
            .map(Log::take_notices)
            .unwrap_or_default();
        self.emit_log_notes(node, now, key, notes);
    }

    /// Like [`ReplicaManager::report_log_events`], but without marking the topic as changed for snapshots.
    pub(crate) fn report_log_events_untouched(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        key: PartitionKey,
    ) {
        let partition = find_partition_mut(&mut self.topics, key);
        let log = partition.and_then(|partition| partition.log.as_mut());
        let notes = log.map(Log::take_notices).unwrap_or_default();
        self.emit_log_notes(node, now, key, notes);
    }

    fn emit_log_notes(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        key: PartitionKey,
        notes: Vec<LogNotice>,
    ) {
        if notes.is_empty() {
            return;
        }
        let topic = self.topics.get(&key.0).map(|topic| topic.name.to_string());
        let topic = topic.unwrap_or_default();
        for note in notes {
            match note {
                LogNotice::Rolled { .. } => self.flushes.sync_early(now),
                LogNotice::Damaged { .. } => self.mark_lost_if_damaged(now, key),
                LogNotice::WriteFailed { .. } => self.on_write_failed(now, key),
                _ => {}
            }
            node.emit_event(log_note_event(&topic, key.1, note));
        }
    }

    /// Gives up a replica whose failed write is final, as it is when its files were deleted.
    fn on_write_failed(&mut self, now: Time, key: PartitionKey) {
        let Some(partition) = find_partition_mut(&mut self.topics, key) else {
            return;
        };
        if !partition.log.as_ref().is_some_and(Log::sync_failed) {
            return;
        }

        // These requests may wait for a sync that will never begin.
        self.wake_ack_waiters(key);
        self.mark_lost_if_damaged(now, key);
    }
}

/// A log's note as an event.
pub(crate) fn log_note_event(topic: &str, partition: i32, note: LogNotice) -> EventKind {
    let topic = topic.to_owned();
    let partition = klar_base::ids::PartitionIndex(partition);
    match note {
        LogNotice::Rolled { base, cause } => EventKind::SegmentRolled {
            topic,
            partition,
            base_offset: base,
            cause,
        },
        LogNotice::Deleted {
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
        LogNotice::Damaged { from, below, cause } => EventKind::LogDamaged {
            topic,
            partition,
            offset: from,
            cause: format!("{cause} (up to offset {})", Offset(below.0 - 1)),
        },
        LogNotice::StartLost { log_start } => EventKind::LogDamaged {
            topic,
            partition,
            offset: log_start,
            cause: "the log start offset was not fully written, so deleted records from here on are visible again"
                .to_owned(),
        },
        LogNotice::WriteFailed { path, cause } => EventKind::StorageFailed {
            path: path.display().to_string(),
            cause,
        },
        LogNotice::WriteRecovered { path } => EventKind::StorageHealed {
            path: path.display().to_string(),
        },
    }
}
