//! Deletes the directories of deleted partitions, each only once its deletion is synced.
//!
//! A power loss undoes whatever the metadata log has not synced. A topic that comes back that way needs its records, so
//! a standalone broker keeps the directory until the sync. In a cluster nothing is applied before it is synced.
//!
//! The directory is then renamed at once, which frees its name, and removed later, a few at a time: removing one can take
//! milliseconds, in which the broker serves nobody. After a crash, the next start removes the rest.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

use klar_base::ids::{Offset, PartitionIndex, Time, TopicId};
use klar_model::EventKind;
use klar_storage::{StorageError, begin_replica_deletion, remove_renamed_dir};

use super::partition::{HostedPartition, checkpoint_log_name};
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;

/// How many renamed directories one slice removes, unless very many wait.
const MIN_DIRS_PER_SLICE: usize = 8;
/// A slice removes at least one in this many of the waiting directories, so that they cannot pile up without limit.
const BACKLOG_DIVISOR: usize = 256;
/// The time from the start of one slice to the next.
const SLICE_INTERVAL_MS: i64 = 100;

/// A deleted partition whose directory is still there.
#[derive(Debug)]
pub(crate) struct PendingDirDeletion {
    /// A unique name: `<topic id>-<partition>`.
    unique_name: String,
    /// The log's name in checkpoints. They must keep its recovery point for as long as the partition may come back.
    pub(super) log_name: String,
    pub(super) recovery_point: Offset,
    /// The end offset of the metadata log after the deletion was written.
    metadata_end: Offset,
}

/// The directories of deleted partitions that are still on disk.
#[derive(Debug, Default)]
pub(crate) struct PendingDeletions {
    /// Those that wait for the metadata log to be synced.
    pub(super) by_dir: BTreeMap<PathBuf, PendingDirDeletion>,
    /// Those that are renamed and wait to be removed, oldest first.
    renamed: VecDeque<PathBuf>,
    /// When the next slice is due, if the last one left directories.
    next_slice: Option<Time>,
}

impl PendingDeletions {
    /// Deletes the directory of a partition whose topic was just deleted. If a power loss could still undo the
    /// deletion, `unsynced` is its end offset in the metadata log, and the directory waits for the sync.
    pub(super) fn delete_partition_dir(
        &mut self,
        node: &mut BrokerNode,
        id: TopicId,
        topic: &str,
        index: i32,
        partition: HostedPartition,
        unsynced: Option<Offset>,
    ) {
        let dir = node.dir.log_dir(&format!("{topic}-{index}"));
        let deletion = PendingDirDeletion {
            unique_name: format!("{id}-{index}"),
            log_name: checkpoint_log_name(topic, index, id),
            recovery_point: partition.recovery_point().unwrap_or(Offset::NONE),
            metadata_end: unsynced.unwrap_or_default(),
        };
        drop(partition);
        match unsynced {
            Some(_) => {
                // If a deletion is already pending there, the files belong to it: this partition could not be opened.
                self.by_dir.entry(dir).or_insert(deletion);
            }
            None => self.delete_dir(node, &dir, &deletion.unique_name),
        }
    }

    /// Whether this partition's directory is still occupied by a pending deletion.
    pub(crate) fn is_dir_pending_deletion(&self, node: &BrokerNode, key: PartitionKey) -> bool {
        if self.by_dir.is_empty() {
            return false;
        }
        let dir = node.partition_dir(key.0, PartitionIndex(key.1));
        dir.is_some_and(|dir| self.by_dir.contains_key(&dir))
    }

    /// Refuses to open a log where the files of a deleted partition wait for a sync.
    pub(super) fn check_dir_is_free(&self, dir: &Path) -> Result<(), StorageError> {
        if !self.by_dir.contains_key(dir) {
            return Ok(());
        }
        let why =
            "it still holds a deleted partition, because the metadata log could not be synced";
        Err(StorageError::Io {
            action: "use",
            path: dir.to_owned(),
            source: std::io::Error::other(why),
        })
    }

    /// Deletes the directories whose deletion is now synced in the metadata log.
    pub(crate) fn delete_dirs_of_synced_deletions(
        &mut self,
        node: &mut BrokerNode,
        synced: Offset,
    ) {
        let deletions = std::mem::take(&mut self.by_dir).into_iter();
        let (due, later) = deletions.partition(|(_, deletion)| deletion.metadata_end <= synced);
        self.by_dir = later;
        for (dir, deletion) in &due {
            self.delete_dir(node, dir, &deletion.unique_name);
        }
    }

    /// Renames a directory whose deletion no power loss can undo, and queues its removal.
    pub(super) fn delete_dir(&mut self, node: &mut BrokerNode, dir: &Path, unique_name: &str) {
        match begin_replica_deletion(&mut *node.disk, dir, unique_name) {
            Ok(renamed) => self.renamed.extend(renamed),
            Err(error) => report_failed_deletion(node, dir, &error),
        }
    }

    /// Removes a slice of the renamed directories, if one is due. Call it after every input.
    pub(crate) fn remove_due_dirs(&mut self, node: &mut BrokerNode, now: Time) {
        if self.renamed.is_empty() || self.next_slice.is_some_and(|due| now < due) {
            return;
        }

        self.remove_slice(node);
        if !self.renamed.is_empty() {
            self.next_slice = Some(now.plus_ms(SLICE_INTERVAL_MS));
        }
    }

    /// Removes a slice of the renamed directories, whether or not one is due.
    pub(super) fn remove_slice(&mut self, node: &mut BrokerNode) {
        let count = MIN_DIRS_PER_SLICE.max(self.renamed.len() / BACKLOG_DIVISOR);
        self.remove_oldest_dirs(node, count);
    }

    /// Removes all renamed directories. Call it at a clean stop, when no request waits any more.
    pub(crate) fn remove_all_dirs(&mut self, node: &mut BrokerNode) {
        self.remove_oldest_dirs(node, self.renamed.len());
    }

    /// When the broker must be woken for the next slice.
    pub(crate) fn next_removal_wakeup(&self) -> Option<Time> {
        self.next_slice
    }

    fn remove_oldest_dirs(&mut self, node: &mut BrokerNode, count: usize) {
        self.next_slice = None;
        let count = count.min(self.renamed.len());
        for dir in self.renamed.drain(..count) {
            if let Err(error) = remove_renamed_dir(&mut *node.disk, &dir) {
                report_failed_deletion(node, &dir, &error);
            }
        }
    }
}

/// A directory that cannot be deleted now is deleted at the next start, based on its name or the metadata log.
fn report_failed_deletion(node: &mut BrokerNode, dir: &Path, error: &StorageError) {
    node.emit_event(EventKind::StorageFailed {
        path: dir.display().to_string(),
        cause: format!("cannot remove the directory of a deleted partition: {error}"),
    });
}
