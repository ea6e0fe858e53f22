//! The producer snapshots in a log's directory: lists them, loads the newest valid one, and deletes old ones.

use std::path::Path;

use klar_base::ids::Offset;

use super::aux_files::read_file;
use super::disk::Disk;
use super::error::StorageError;
use super::log::SNAPSHOT_EXT;
use super::producers::ProducerStateTable;
use super::retention::offset_from_file_name;
use super::segment::{self, Segment, segment_path};
use super::sync::SyncState;

/// How many of the newest producer snapshots, and of the newest segments' snapshots, are kept. If the newest is torn,
/// the previous one is used.
const SNAPSHOTS_KEPT: usize = 2;

/// The producer state loaded from a snapshot.
#[derive(Debug, Default)]
pub(super) struct LoadedProducerSnapshot {
    pub producers: ProducerStateTable,
    /// The snapshot's offset; `None` if there is no valid snapshot.
    pub at: Option<Offset>,
    /// The number of newer snapshots that are damaged.
    pub damaged: u32,
}

impl LoadedProducerSnapshot {
    /// The first offset in the files that a snapshot does not cover.
    pub fn replay_start(&self, segments: &[Segment]) -> Offset {
        let first = segments[0].summary.base;
        self.at.map_or(first, |at| at.max(first))
    }
}

/// Offsets at which there are producer snapshots, in order.
pub(super) fn snapshot_offsets(
    disk: &mut dyn Disk,
    dir: &Path,
) -> Result<Vec<Offset>, StorageError> {
    let entries = disk.list(dir).map_err(StorageError::io("list", dir))?;
    let offsets = entries
        .iter()
        .filter_map(|e| offset_from_file_name(&e.name, SNAPSHOT_EXT));
    Ok(offsets.collect())
}

/// Loads the newest valid producer snapshot at or before `offset`.
pub(super) fn load_producer_snapshot(
    disk: &mut dyn Disk,
    dir: &Path,
    segments: &[Segment],
    offset: Offset,
) -> Result<LoadedProducerSnapshot, StorageError> {
    let mut known = LoadedProducerSnapshot::default();
    let snapshots = snapshot_offsets(disk, dir)?;
    for at in snapshots.into_iter().rev().filter(|at| *at <= offset) {
        let path = segment_path(dir, at, SNAPSHOT_EXT);
        let bytes = read_file(disk, &path)?;
        let found = bytes.map(|bytes| ProducerStateTable::from_file(&bytes));
        if let Some(producers) = segment::ignore_if_damaged(found, &path)? {
            known.producers = producers;
            known.at = Some(at);
            if at < segments[0].summary.base {
                // Their markers may have been deleted since.
                known.producers.forget_transactions();
            }
            break;
        }
        known.damaged += 1;
    }
    Ok(known)
}

/// Keeps the two newest producer snapshots and those the two newest segments begin with. One that cannot
/// be removed does no harm.
pub(super) fn drop_old_snapshots(
    disk: &mut dyn Disk,
    dir: &Path,
    segments: &[Segment],
    sync: &mut SyncState,
) {
    let Ok(snapshots) = snapshot_offsets(disk, dir) else {
        return;
    };
    let newest = segments.iter().rev().take(SNAPSHOTS_KEPT);
    let bases: Vec<Offset> = newest.map(|segment| segment.summary.base).collect();
    let old = snapshots.len().saturating_sub(SNAPSHOTS_KEPT);
    for at in snapshots[..old].iter().filter(|at| !bases.contains(at)) {
        let path = segment_path(dir, *at, SNAPSHOT_EXT);
        let _ = disk.remove(&path);
        sync.paths.remove(&path);
    }
}
