//! The metadata snapshots next to the metadata log, and the log start offset that follows from them.
//!
//! The two newest are kept, and the log starts at the end of the older one. A damaged snapshot therefore loses nothing:
//! the previous one and the log rebuild the same image. A log that starts after 0 is useless without a valid snapshot
//! at or after its start. A voter or a standalone broker refuses to start with such a log; an observer fetches the
//! metadata again.

use std::path::PathBuf;

use klar_base::ids::{LeaderEpoch, Offset, Time};
use klar_base::wall_clock::WallTime;
use klar_protocol::{ErrorCode, RecordRanges};
use klar_state::metadata::MetadataImage;
use klar_state::quorum::{SnapshotChunk, SnapshotChunkRequest, SnapshotId};
use klar_storage::{BrokerDir, Disk, StorageError, SyncMode};

use super::metadata_log::{METADATA_LOG_DIR, MetadataLog, MetadataLogError};
use super::snapshot_file;
use crate::config::BrokerOpenError;

const SNAPSHOTS_KEPT: usize = 2;

/// The snapshots of a metadata log.
#[derive(Debug)]
pub(crate) struct MetadataSnapshots {
    /// The valid and durable snapshots, oldest first.
    valid: Vec<SnapshotId>,
    /// Epoch of the last record before the log's start.
    pub epoch_before_start: LeaderEpoch,
    /// Bytes of the log that were applied since the newest snapshot.
    pub bytes_since_snapshot: u64,
    /// When the first of those bytes were applied.
    pub stale_since: Option<Time>,
    /// Whether the newest snapshot is damaged, which makes the next one due at once.
    pub newest_is_damaged: bool,
    /// The sync in progress for the next snapshot.
    pub syncing: Option<(u64, SnapshotId)>,
}

/// Whether an unusable log may be discarded. A voter has promised to keep it; any other broker can fetch it again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MayDiscardLog {
    No,
    Yes,
}

/// The snapshots found when the log was opened.
#[derive(Debug, Default)]
pub(crate) struct LoadedSnapshots {
    /// The newest valid snapshot.
    pub snapshot: Option<(SnapshotId, MetadataImage)>,
    /// The damaged snapshots, each with its error.
    pub damaged: Vec<(SnapshotId, String)>,
}

impl MetadataSnapshots {
    pub fn newest(&self) -> Option<SnapshotId> {
        self.valid.last().copied()
    }

    /// Counts applied bytes of the log that are in no snapshot yet.
    pub fn record_applied_bytes(&mut self, now: Time, bytes: u64) {
        self.bytes_since_snapshot += bytes;
        if bytes > 0 {
            self.stale_since.get_or_insert(now);
        }
    }

    /// Resets the counters when a snapshot is started, so that later records count towards the next one.
    pub fn on_snapshot_started(&mut self) {
        self.bytes_since_snapshot = 0;
        self.stale_since = None;
        self.newest_is_damaged = false;
    }
}

impl Default for MetadataSnapshots {
    fn default() -> MetadataSnapshots {
        MetadataSnapshots {
            valid: Vec::new(),
            epoch_before_start: LeaderEpoch::NONE,
            bytes_since_snapshot: 0,
            stale_since: None,
            newest_is_damaged: false,
            syncing: None,
        }
    }
}

impl MetadataLog {
    /// Loads the newest valid snapshot. If the log ends before it or diverges from it, the log restarts from the
    /// snapshot. Without one, a log that starts after 0 is an error, or is discarded if `may_discard` allows that.
    pub fn load_snapshot(
        &mut self,
        disk: &mut dyn Disk,
        dir: &mut BrokerDir,
        may_discard: MayDiscardLog,
    ) -> Result<LoadedSnapshots, BrokerOpenError> {
        let mut ids = self.list_snapshot_files(disk)?;
        let start = self.log().log_start();
        ids.retain(|id| id.end >= start);
        let mut found = LoadedSnapshots::default();
        for id in ids.iter().rev() {
            let name = snapshot_file::file_name(*id);
            let file = self.log().read_aux_file(disk, &name)?;
            match snapshot_file::decode(*id, &file.unwrap_or_default()) {
                Ok(image) => {
                    found.snapshot = Some((*id, image));
                    break;
                }
                Err(error) => found.damaged.push((*id, error.to_string())),
            }
        }
        let Some((newest, _)) = &found.snapshot else {
            return match may_discard {
                _ if start == Offset::ZERO => Ok(found),
                MayDiscardLog::No => Err(self.no_snapshot_error(start, &found.damaged)),
                MayDiscardLog::Yes => {
                    dir.lower_recovery_point(disk, METADATA_LOG_DIR, Offset::ZERO)?;
                    self.log_mut().restart_at(disk, Offset::ZERO)?;
                    Ok(found)
                }
            };
        };
        let newest = *newest;
        let known = ids.iter().filter(|id| **id <= newest);
        self.snapshots.valid = known.copied().collect();
        // Sync the snapshot, because the log before it may be deleted from now on.
        self.log()
            .sync_aux_file(disk, &snapshot_file::file_name(newest))?;
        self.align_log_start(disk, dir, newest, &ids)?;
        Ok(found)
    }

    fn no_snapshot_error(
        &self,
        start: Offset,
        damaged: &[(SnapshotId, String)],
    ) -> BrokerOpenError {
        let why = match damaged.first() {
            Some((id, why)) => {
                let name = snapshot_file::file_name(*id);
                format!("the snapshot {name} is damaged: {why}")
            }
            None => "there is no snapshot of the earlier records".to_owned(),
        };
        BrokerOpenError::NoMetadataSnapshot {
            path: self.log().dir().to_owned(),
            offset: start.0,
            why: format!("the log begins here, and {why}"),
        }
    }

    /// Sets the log start, given the newest valid snapshot and the ids of all snapshots, valid or not.
    fn align_log_start(
        &mut self,
        disk: &mut dyn Disk,
        dir: &mut BrokerDir,
        newest: SnapshotId,
        ids: &[SnapshotId],
    ) -> Result<(), StorageError> {
        let start = self.log().log_start();
        let at_start = ids.iter().find(|id| id.end == start);
        self.snapshots.epoch_before_start = at_start.map_or(LeaderEpoch::NONE, |id| id.epoch);
        let (log_end, latest) = (self.log().log_end(), self.log().epochs().latest());
        let older = log_end > newest.end && latest < newest.epoch;
        let agrees = self.epoch_before(newest.end) == newest.epoch;
        if log_end < newest.end || older || !agrees {
            // A follower crashed between writing a fetched snapshot and emptying its log, perhaps after the new log
            // start was written.
            dir.lower_recovery_point(disk, METADATA_LOG_DIR, newest.end)?;
            return self.restart_at(disk, newest);
        }
        if start > Offset::ZERO && at_start.is_none() {
            // The log start offset was not written completely.
            self.log_mut().set_log_start(disk, newest.end)?;
            self.snapshots.epoch_before_start = newest.epoch;
        }
        Ok(())
    }

    /// Epoch of the last record before an offset.
    pub fn epoch_before(&self, end: Offset) -> LeaderEpoch {
        let known = self.log().epochs().at(end + -1);
        known.max(self.snapshots.epoch_before_start)
    }

    /// Empties the log, which continues from the end of a snapshot that is in place. No recovery point may be beyond
    /// it.
    pub(crate) fn restart_at(
        &mut self,
        disk: &mut dyn Disk,
        id: SnapshotId,
    ) -> Result<(), StorageError> {
        self.log_mut().restart_at(disk, id.end)?;
        self.snapshots = MetadataSnapshots {
            valid: vec![id],
            epoch_before_start: id.epoch,
            ..MetadataSnapshots::default()
        };
        Ok(())
    }

    /// Writes a snapshot of an image. Returns the files that must be synced before it is valid, and its size.
    pub fn write_snapshot(
        &mut self,
        disk: &mut dyn Disk,
        id: SnapshotId,
        image: &MetadataImage,
    ) -> Result<(Vec<PathBuf>, u64), MetadataLogError> {
        let file = snapshot_file::encode(id, image, self.log().max_timestamp_ms())?;
        let name = snapshot_file::file_name(id);
        let to_sync = self
            .log()
            .write_aux_file(disk, &name, &file, SyncMode::No)?;
        Ok((to_sync, file.len() as u64))
    }

    /// Registers a snapshot that is now durable, and deletes the log before the previous one.
    pub fn on_snapshot_durable(
        &mut self,
        disk: &mut dyn Disk,
        now: WallTime,
        id: SnapshotId,
    ) -> Result<(), StorageError> {
        if self.snapshots.newest().is_some_and(|newest| newest >= id) {
            return Ok(());
        }
        self.snapshots.valid.push(id);
        let Some(oldest) = self.snapshots.valid.len().checked_sub(SNAPSHOTS_KEPT) else {
            return Ok(());
        };
        let oldest = self.snapshots.valid[oldest];
        self.log_mut().set_log_start(disk, oldest.end)?;
        self.snapshots.epoch_before_start = oldest.epoch;
        self.snapshots.valid.retain(|id| *id >= oldest);
        self.log_mut().apply_retention(disk, now, oldest.end)?;
        self.remove_older_snapshots(disk, oldest)
    }

    /// Writes a snapshot from the controller next to the log that it replaces. After that the log must continue from
    /// it, or be opened again.
    pub fn write_fetched_snapshot(
        &mut self,
        disk: &mut dyn Disk,
        dir: &mut BrokerDir,
        id: SnapshotId,
        file: &[u8],
    ) -> Result<(), StorageError> {
        dir.lower_recovery_point(disk, METADATA_LOG_DIR, id.end)?;
        let name = snapshot_file::file_name(id);
        let written = self.log().write_aux_file(disk, &name, file, SyncMode::Yes);
        written.map(|_| ())
    }

    /// Restarts the log from a snapshot. Call it after [`MetadataLog::write_fetched_snapshot`].
    pub fn continue_from_snapshot(
        &mut self,
        disk: &mut dyn Disk,
        id: SnapshotId,
    ) -> Result<(), StorageError> {
        self.restart_at(disk, id)?;
        self.remove_older_snapshots(disk, id)
    }

    /// Removes the file of an unregistered snapshot, unless a valid snapshot has the same name.
    pub fn discard_snapshot(
        &self,
        disk: &mut dyn Disk,
        id: SnapshotId,
    ) -> Result<(), StorageError> {
        if self.has_snapshot(id) {
            Ok(())
        } else {
            self.log()
                .remove_aux_file(disk, &snapshot_file::file_name(id))
        }
    }

    /// Verifies a snapshot before it is served. Returns the error if it is damaged.
    pub fn find_snapshot_damage(&self, disk: &mut dyn Disk, id: SnapshotId) -> Option<String> {
        let name = snapshot_file::file_name(id);
        let file = match self.log().read_aux_file(disk, &name) {
            Ok(file) => file.unwrap_or_default(),
            Err(error) => return Some(error.to_string()),
        };
        snapshot_file::verify(id, &file)
            .err()
            .map(|e| e.to_string())
    }

    /// Whether this is one of the valid snapshots.
    pub fn has_snapshot(&self, id: SnapshotId) -> bool {
        self.snapshots.valid.contains(&id)
    }

    pub fn read_snapshot_chunk(
        &self,
        disk: &mut dyn Disk,
        request: &SnapshotChunkRequest,
        max_bytes: usize,
    ) -> Result<SnapshotChunk, ErrorCode> {
        if !self.has_snapshot(request.id) {
            return Err(ErrorCode::SnapshotNotFound);
        }
        let name = snapshot_file::file_name(request.id);
        let (size, bytes) = self
            .log()
            .read_aux_file_range(disk, &name, request.position, max_bytes)
            .map_err(|_| ErrorCode::KafkaStorageError)?;
        if bytes.is_empty() {
            return Err(ErrorCode::PositionOutOfRange);
        }
        let bytes = RecordRanges::from(bytes);
        Ok(SnapshotChunk { size, bytes })
    }

    /// The ids of all snapshot files, oldest first.
    fn list_snapshot_files(&self, disk: &mut dyn Disk) -> Result<Vec<SnapshotId>, StorageError> {
        let names = self.log().list_files(disk)?;
        let ids = names
            .iter()
            .filter_map(|name| snapshot_file::parse_file_name(name));
        let mut ids: Vec<SnapshotId> = ids.collect();
        ids.sort();
        Ok(ids)
    }

    fn remove_older_snapshots(
        &mut self,
        disk: &mut dyn Disk,
        than: SnapshotId,
    ) -> Result<(), StorageError> {
        for id in self.list_snapshot_files(disk)? {
            if id < than {
                let name = snapshot_file::file_name(id);
                self.log().remove_aux_file(disk, &name)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use klar_base::ids::BrokerId;
    use klar_state::metadata::{ConfigResourceId, MetadataRecord};
    use klar_state::quorum::LogView as _;
    use klar_storage::{LogConfig, LogOpenMode, MemoryDisk};

    use super::*;

    const NOW: WallTime = WallTime(1_000_000);

    fn open(disk: &mut MemoryDisk) -> (MetadataLog, BrokerDir, LogOpenMode) {
        let (dir, mut last) = BrokerDir::open(disk, "/k".as_ref(), BrokerId(1)).unwrap();
        let config = MetadataLog::config(LogConfig::default(), 1_000);
        let opening = last.take_open_mode(METADATA_LOG_DIR);
        let (log, _) = MetadataLog::open(
            disk,
            &dir.log_dir(METADATA_LOG_DIR),
            config,
            NOW,
            opening.clone(),
        )
        .unwrap();
        (log, dir, opening)
    }

    fn record(name: &str) -> MetadataRecord {
        MetadataRecord::Config {
            resource: ConfigResourceId::Broker(None),
            name: name.to_owned(),
            value: Some("1".to_owned()),
        }
    }

    /// After a crash, nothing beyond the snapshot counts as synced, however much of the replaced log was.
    #[test]
    fn a_log_replaced_by_a_snapshot_has_no_recovery_point_beyond_it() {
        let mut disk = MemoryDisk::new();
        let (mut log, mut dir, _) = open(&mut disk);
        for _ in 0..9 {
            log.append(&mut disk, NOW, &[record("a")]).unwrap();
        }
        let points = BTreeMap::from([(METADATA_LOG_DIR.to_owned(), Offset(9))]);
        dir.write_recovery_points(&mut disk, &points).unwrap();
        let id = SnapshotId {
            end: Offset(5),
            epoch: LeaderEpoch(2),
        };
        let mut image = MetadataImage::default();
        image.apply(&record("b"));
        let file = snapshot_file::encode(id, &image, 7).unwrap();
        log.write_fetched_snapshot(&mut disk, &mut dir, id, &file)
            .unwrap();

        // The broker crashes here, crashes when the log start is written, or continues.
        let (mut early, mut late) = (disk.fork(), disk.fork());
        let (mut dying, _, _) = open(&mut late);
        dying.log_mut().set_log_start(&mut late, id.end).unwrap();
        log.continue_from_snapshot(&mut disk, id).unwrap();
        for disk in [&mut early, &mut late, &mut disk] {
            let (mut log, mut dir, opening) = open(disk);
            let recovery_point = Offset(5);
            assert_eq!(opening, LogOpenMode::Unclean { recovery_point });
            let found = log
                .load_snapshot(disk, &mut dir, MayDiscardLog::No)
                .unwrap();
            assert_eq!(found.snapshot, Some((id, image.clone())));
            let view = log.view(false);
            assert_eq!(
                (log.log().log_start(), log.log().log_end()),
                (id.end, id.end)
            );
            assert_eq!((view.last_epoch(), view.snapshot()), (id.epoch, Some(id)));
        }
    }

    #[test]
    fn only_a_known_snapshot_is_served_in_chunks() {
        let mut disk = MemoryDisk::new();
        let (mut log, mut dir, _) = open(&mut disk);
        let (end, epoch) = (Offset(5), LeaderEpoch(2));
        let id = SnapshotId { end, epoch };
        let file = snapshot_file::encode(id, &MetadataImage::default(), 7).unwrap();
        log.write_fetched_snapshot(&mut disk, &mut dir, id, &file)
            .unwrap();
        log.continue_from_snapshot(&mut disk, id).unwrap();
        let request = |id, position| SnapshotChunkRequest {
            replica: BrokerId(2),
            leader_epoch: epoch,
            id,
            position,
        };
        let mut got = Vec::new();
        while got.len() < file.len() {
            let piece = log.read_snapshot_chunk(&mut disk, &request(id, got.len() as u64), 50);
            let piece = piece.unwrap();
            assert_eq!(piece.size, file.len() as u64);
            got.extend_from_slice(&piece.bytes.joined());
        }
        assert_eq!(got, file);
        let beyond = log.read_snapshot_chunk(&mut disk, &request(id, file.len() as u64), 50);
        assert_eq!(beyond, Err(ErrorCode::PositionOutOfRange));
        let other = SnapshotId {
            end: Offset(4),
            epoch,
        };
        let other = log.read_snapshot_chunk(&mut disk, &request(other, 0), 50);
        assert_eq!(other, Err(ErrorCode::SnapshotNotFound));
    }
}
