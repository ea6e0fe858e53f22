//! The producer snapshots in a log's directory: which there are, what the newest sound one knows, and which may go.

use std::path::Path;

use klar_base::ids::Offset;

use super::beside::read_file;
use super::disk::Disk;
use super::error::StorageError;
use super::log::SNAPSHOT;
use super::producers::Producers;
use super::retention::offset_of;
use super::segment::{self, Segment, file};
use super::sync::SyncState;

/// Producer snapshots kept, by age and by segment: if the newest is torn, the one before it serves.
const SNAPSHOTS_KEPT: usize = 2;

/// What a log's snapshots say of its producers.
#[derive(Debug, Default)]
pub(super) struct KnownProducers {
    pub producers: Producers,
    /// Where the snapshot was taken; `None` without a sound one.
    pub at: Option<Offset>,
    /// Newer ones that are damaged.
    pub damaged: u32,
}

impl KnownProducers {
    /// The first batch in the files that a snapshot does not know of.
    pub fn first_unknown(&self, segments: &[Segment]) -> Offset {
        let first = segments[0].facts.base;
        self.at.map_or(first, |at| at.max(first))
    }
}

/// Offsets at which there are producer snapshots, in order.
pub(super) fn snapshots(disk: &mut dyn Disk, dir: &Path) -> Result<Vec<Offset>, StorageError> {
    let entries = disk.list(dir).map_err(StorageError::io("list", dir))?;
    let offsets = entries.iter().filter_map(|e| offset_of(&e.name, SNAPSHOT));
    Ok(offsets.collect())
}

/// What the newest sound snapshot not behind `offset` knows of producers.
pub(super) fn producers_at(
    disk: &mut dyn Disk,
    dir: &Path,
    segments: &[Segment],
    offset: Offset,
) -> Result<KnownProducers, StorageError> {
    let mut known = KnownProducers::default();
    let snapshots = snapshots(disk, dir)?;
    for at in snapshots.into_iter().rev().filter(|at| *at <= offset) {
        let path = file(dir, at, SNAPSHOT);
        let bytes = read_file(disk, &path)?;
        let found = bytes.map(|bytes| Producers::from_file(&bytes));
        if let Some(producers) = segment::known_version(found, &path)? {
            known.producers = producers;
            known.at = Some(at);
            if at < segments[0].facts.base {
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
    let Ok(snapshots) = snapshots(disk, dir) else {
        return;
    };
    let newest = segments.iter().rev().take(SNAPSHOTS_KEPT);
    let bases: Vec<Offset> = newest.map(|segment| segment.facts.base).collect();
    let old = snapshots.len().saturating_sub(SNAPSHOTS_KEPT);
    for at in snapshots[..old].iter().filter(|at| !bases.contains(at)) {
        let path = file(dir, *at, SNAPSHOT);
        let _ = disk.remove(&path);
        sync.paths.remove(&path);
    }
}
