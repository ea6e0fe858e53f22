//! Deletes the directories of deleted partitions, each only once its deletion is synced.
//!
//! A power loss undoes whatever the metadata log has not synced. A topic that comes back like that needs its records, so a
//! lone broker keeps the directory until then. In a cluster nothing is applied before it is synced.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::partition::{Partition, log_key};
use crate::node::Node;
use crate::partition_key::PartitionKey;
use klar_base::ids::{Offset, PartitionIndex, TopicId};
use klar_inspect::EventKind;
use klar_storage::{StorageError, delete_replica};

/// A deleted partition whose directory is still there.
#[derive(Debug)]
pub(crate) struct Deletion {
    /// A name nobody else has: `<topic id>-<partition>`.
    unique: String,
    /// What checkpoints call its log, and what they must say of it for as long as it may come back.
    pub(super) log: String,
    pub(super) recovery_point: Offset,
    /// End of the metadata log with the deletion in it.
    decided: Offset,
}

/// The directories of deleted partitions that wait for the metadata log to be synced.
#[derive(Debug, Default)]
pub(crate) struct PendingDeletions {
    pub(super) by_dir: BTreeMap<PathBuf, Deletion>,
}

impl PendingDeletions {
    /// Deletes the directory of a partition whose topic was just deleted. A power loss may take back what the metadata
    /// log has not synced: then the deletion ends at `unsynced` there, and the directory waits for the sync.
    pub(super) fn delete_partition(
        &mut self,
        node: &mut Node,
        id: TopicId,
        topic: &str,
        index: i32,
        partition: Partition,
        unsynced: Option<Offset>,
    ) {
        let dir = node.dir.log_dir(&format!("{topic}-{index}"));
        let deletion = Deletion {
            unique: format!("{id}-{index}"),
            log: log_key(topic, index, id),
            recovery_point: partition.recovery_point().unwrap_or(Offset::NONE),
            decided: unsynced.unwrap_or_default(),
        };
        drop(partition);
        match unsynced {
            Some(_) => {
                // If another one waits there, the files are its own: this partition could not be opened.
                self.by_dir.entry(dir).or_insert(deletion);
            }
            None => delete(node, &dir, &deletion),
        }
    }

    /// Whether a deleted partition whose deletion is not synced yet has the directory of this one.
    pub(crate) fn awaits_dir(&self, node: &Node, key: PartitionKey) -> bool {
        if self.by_dir.is_empty() {
            return false;
        }
        let dir = node.partition_dir(key.0, PartitionIndex(key.1));
        dir.is_some_and(|dir| self.by_dir.contains_key(&dir))
    }

    /// Refuses to open a log where the files of a deleted partition wait for a sync.
    pub(super) fn check_free(&self, dir: &Path) -> Result<(), StorageError> {
        if !self.by_dir.contains_key(dir) {
            return Ok(());
        }
        let why = "a deleted partition is there, and the metadata log could not be synced";
        Err(StorageError::Io {
            doing: "use",
            path: dir.to_owned(),
            source: std::io::Error::other(why),
        })
    }

    /// Deletes what waited for the metadata log to be synced this far.
    pub(crate) fn delete_what_is_synced(&mut self, node: &mut Node, synced: Offset) {
        let deletions = std::mem::take(&mut self.by_dir).into_iter();
        let (due, later) = deletions.partition(|(_, deletion)| deletion.decided <= synced);
        self.by_dir = later;
        for (dir, deletion) in &due {
            delete(node, dir, deletion);
        }
    }
}

fn delete(node: &mut Node, dir: &Path, deletion: &Deletion) {
    let removed = delete_replica(&mut *node.disk, dir, &deletion.unique);
    // What cannot go now goes at the next start: the metadata log says that it is deleted.
    if let Err(error) = removed {
        node.note(EventKind::StorageFailed {
            path: dir.display().to_string(),
            cause: format!("the directory of a deleted partition stays: {error}"),
        });
    }
}
