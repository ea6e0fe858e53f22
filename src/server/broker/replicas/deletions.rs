//! Deletes the directories of deleted partitions, each only once its deletion is synced.
//!
//! A power loss undoes whatever the metadata log has not synced. A topic that comes back that way needs its records, so
//! a standalone broker keeps the directory until the sync. In a cluster nothing is applied before it is synced.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klar_base::ids::{Offset, PartitionIndex, TopicId};
use klar_model::EventKind;
use klar_storage::{StorageError, delete_replica};

use super::partition::{HostedPartition, checkpoint_log_name};
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;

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

/// The directories of deleted partitions that wait for the metadata log to be synced.
#[derive(Debug, Default)]
pub(crate) struct PendingDeletions {
    pub(super) by_dir: BTreeMap<PathBuf, PendingDirDeletion>,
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
            None => delete_dir(node, &dir, &deletion),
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
            delete_dir(node, dir, deletion);
        }
    }
}

fn delete_dir(node: &mut BrokerNode, dir: &Path, deletion: &PendingDirDeletion) {
    let removed = delete_replica(&mut *node.disk, dir, &deletion.unique_name);
    // A directory that cannot be deleted now is deleted at the next start, based on the metadata log.
    if let Err(error) = removed {
        node.emit_event(EventKind::StorageFailed {
            path: dir.display().to_string(),
            cause: format!("cannot remove the directory of a deleted partition: {error}"),
        });
    }
}
