//! Auxiliary files that a log's owner keeps in its directory, next to the segments. The log itself neither reads nor
//! removes them.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use klar_base::ids::{LeaderEpoch, Offset};

use super::disk::{Disk, SyncMode, read_whole, replace};
use super::error::StorageError;
use super::log::Log;

/// File name suffix of a metadata snapshot.
const METADATA_SNAPSHOT_SUFFIX: &str = ".checkpoint";

/// The file name of a snapshot of the metadata before `end`: `00000000000000000123-0000000004.checkpoint`.
pub fn metadata_snapshot_name(end: Offset, epoch: LeaderEpoch) -> String {
    format!("{:020}-{:010}{METADATA_SNAPSHOT_SUFFIX}", end.0, epoch.0)
}

/// Parses the end offset and epoch from a metadata snapshot's file name.
pub fn metadata_snapshot_id(name: &str) -> Option<(Offset, LeaderEpoch)> {
    let (end, epoch) = name
        .strip_suffix(METADATA_SNAPSHOT_SUFFIX)?
        .split_once('-')?;
    let (end, epoch) = (Offset(end.parse().ok()?), LeaderEpoch(epoch.parse().ok()?));
    (metadata_snapshot_name(end, epoch) == name).then_some((end, epoch))
}

/// A whole small file; `None` if there is none.
pub(super) fn read_file(disk: &mut dyn Disk, path: &Path) -> Result<Option<Bytes>, StorageError> {
    read_whole(disk, path).map_err(StorageError::io("read", path))
}

impl Log {
    /// Names of everything in the log's directory.
    pub fn list_files(&self, disk: &mut dyn Disk) -> Result<Vec<String>, StorageError> {
        let entries = disk.list(&self.dir);
        let entries = entries.map_err(StorageError::io("list", &self.dir))?;
        Ok(entries.into_iter().map(|entry| entry.name).collect())
    }

    /// A whole file; `None` if there is none.
    pub fn read_aux_file(
        &self,
        disk: &mut dyn Disk,
        name: &str,
    ) -> Result<Option<Bytes>, StorageError> {
        read_file(disk, &self.dir.join(name))
    }

    /// Returns the file's size and at most `max_bytes` of it from position `at`.
    pub fn read_aux_file_range(
        &self,
        disk: &mut dyn Disk,
        name: &str,
        at: u64,
        max_bytes: usize,
    ) -> Result<(u64, Bytes), StorageError> {
        let path = self.dir.join(name);
        let size = disk.len(&path).map_err(StorageError::io("read", &path))?;
        let bytes = disk.read_at(&path, at, max_bytes);
        let bytes = bytes.map_err(StorageError::io("read", &path))?;
        Ok((size, bytes))
    }

    /// Replaces a whole file. Returns the paths that the caller must sync if `synced` is `No`.
    pub fn write_aux_file(
        &self,
        disk: &mut dyn Disk,
        name: &str,
        bytes: &[u8],
        synced: SyncMode,
    ) -> Result<Vec<PathBuf>, StorageError> {
        let path = self.dir.join(name);
        replace(disk, &path, bytes, synced).map_err(StorageError::io("write", &path))?;
        Ok(vec![path, self.dir.clone()])
    }

    /// Syncs an existing file and its directory: an earlier run may have crashed before doing so.
    pub fn sync_aux_file(&self, disk: &mut dyn Disk, name: &str) -> Result<(), StorageError> {
        let path = self.dir.join(name);
        let synced = disk.sync(&path).and_then(|()| disk.sync(&self.dir));
        synced.map_err(StorageError::io("sync", &path))
    }

    pub fn remove_aux_file(&self, disk: &mut dyn Disk, name: &str) -> Result<(), StorageError> {
        let path = self.dir.join(name);
        disk.remove(&path)
            .map_err(StorageError::io("remove", &path))
    }
}
