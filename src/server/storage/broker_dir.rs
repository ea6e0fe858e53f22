//! The data directory: its lock, and the state in which the last run left the logs.
//!
//! One checkpoint holds the recovery points of all logs, and a clean stop leaves one file with the state of all logs,
//! so that opening thousands of logs touches few files. The clean-stop file is removed before anything is written, so a
//! later crash cannot look like a clean stop.
//!
//! These are the bodies of its files, inside the envelope of `format`:
//!
//! ```text
//! recovery-point-offset-checkpoint   per log: name text, recovery point i64
//! clean-stop                         per log: name text, log start i64, recovery point i64, has producers u8,
//!                                    epochs as in leader-epoch-checkpoint,
//!                                    u32 count, then per segment the first 48 bytes of an offset index footer
//! ```
//!
//! A log's name is `<topic>-<partition>@<topic id>`, so that a topic created again is not mistaken for its namesake;
//! the metadata log has no id. An unlisted log is newer than the checkpoint, and has the recovery point 0.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions, TryLockError};
use std::path::{Path, PathBuf};

use klar_base::ids::{BrokerId, Offset};

use super::aux_files::read_file;
use super::disk::{Disk, MemoryDisk, SyncMode, replace, temp_path, write_new};
use super::epochs::LeaderEpochCache;
use super::error::StorageError;
use super::format::{self, FieldReader, FormatError, put_text};
use super::log::{LogOpenMode, LogState};
use super::offset_index::SegmentSummary;
use super::retention::{DELETED_SUFFIX, delete_dir, set_damaged_aside};
use super::segment::ignore_if_damaged;

const LOCK_FILE: &str = ".lock";
const RECOVERY_POINTS_FILE: &str = "recovery-point-offset-checkpoint";
const CLEAN_STOP_FILE: &str = "clean-stop";

/// An exclusive lock on a data directory. It is released on drop, or by the kernel when the process dies.
///
/// It locks the directory itself, because a user may delete `.lock` as if it were stale. It also locks that file, which
/// is all that earlier releases lock, and all that Windows and some network file systems can.
#[derive(Debug)]
pub struct DirLock {
    _dir: Option<File>,
    _file: File,
}

impl DirLock {
    /// Locks the directory, making it if it is missing.
    pub fn acquire(root: &Path) -> Result<DirLock, StorageError> {
        std::fs::create_dir_all(root).map_err(StorageError::io("make", root))?;
        let dir = lock_directory(root)?;

        let path = root.join(LOCK_FILE);
        let mut options = OpenOptions::new();
        options.create(true).write(true).truncate(false);
        klar_os::forbid_deletion(&mut options);
        let file = options
            .open(&path)
            .map_err(StorageError::io("open", &path))?;
        match file.try_lock() {
            Ok(()) => Ok(DirLock {
                _dir: dir,
                _file: file,
            }),
            Err(TryLockError::WouldBlock) => Err(StorageError::Locked {
                path: root.to_owned(),
            }),
            Err(TryLockError::Error(error)) => Err(StorageError::io("lock", &path)(error)),
        }
    }

    /// Locks a directory that an exited process left behind, in order to delete it. Returns `None` if it is still locked
    /// or never was.
    pub fn acquire_abandoned(root: &Path) -> Option<DirLock> {
        // The file is opened first, so that a directory that is just being created is left to its owner.
        let file = OpenOptions::new().write(true).open(root.join(LOCK_FILE));
        let file = file.ok()?;
        let dir = lock_directory(root).ok()?;
        file.try_lock().ok()?;
        Some(DirLock {
            _dir: dir,
            _file: file,
        })
    }
}

/// Locks the directory itself. Returns `None` where a directory cannot be opened or locked.
fn lock_directory(root: &Path) -> Result<Option<File>, StorageError> {
    let Ok(dir) = File::open(root) else {
        return Ok(None);
    };
    match dir.try_lock() {
        Ok(()) => Ok(Some(dir)),
        Err(TryLockError::WouldBlock) => Err(StorageError::Locked {
            path: root.to_owned(),
        }),
        Err(TryLockError::Error(_)) => Ok(None),
    }
}

/// One broker's part of a data directory.
#[derive(Debug)]
pub struct BrokerDir {
    dir: PathBuf,
    /// For each log, the highest recovery point that a restart after a crash may find in the checkpoint.
    highest_on_disk: BTreeMap<String, Offset>,
    /// The checkpoint's contents, provided that the last rename survives.
    latest_checkpoint: BTreeMap<String, Offset>,
    /// The contents of a new checkpoint that is being synced under a temporary name.
    pending_checkpoint: Option<BTreeMap<String, Offset>>,
}

/// The state in which the last run left the logs. The caller chooses the names: a log that is deleted and created again
/// needs a new name here, or it inherits the old one's state.
#[derive(Debug, Default)]
pub struct LastRun {
    /// The broker shut down cleanly and closed every log.
    pub clean: bool,
    states: BTreeMap<String, LogState>,
    /// [`Offset::NONE`] where it was not known.
    recovery_points: BTreeMap<String, Offset>,
    /// There was a checkpoint of recovery points that could not be read.
    checkpoint_lost: bool,
    /// Deletions that could not be finished, and why; they are tried again at the next start.
    pub failed_deletions: Vec<StorageError>,
}

impl LastRun {
    /// How to open the log with this name.
    pub fn take_open_mode(&mut self, name: &str) -> LogOpenMode {
        let point = self.recovery_points.remove(name);
        if let Some(state) = self.states.remove(name) {
            return LogOpenMode::Clean(Box::new(state));
        }
        match point {
            // The recovery point is unknown, so nothing that might have been synced is truncated.
            Some(Offset::NONE) => LogOpenMode::Unknown,
            None if self.checkpoint_lost => LogOpenMode::Unknown,
            Some(recovery_point) => LogOpenMode::Unclean { recovery_point },
            // The log was created after the checkpoint.
            None => LogOpenMode::Unclean {
                recovery_point: Offset::ZERO,
            },
        }
    }

    /// For the logs that were not opened: the states of those closed cleanly, and the number of the others.
    pub fn take_unopened(&mut self) -> (BTreeMap<String, LogState>, usize) {
        let closed = std::mem::take(&mut self.states);
        let points = self.recovery_points.keys();
        let open = points.filter(|name| !closed.contains_key(*name)).count();
        (closed, open)
    }

    /// Forgets the logs whose name ends with `suffix`.
    pub fn forget(&mut self, suffix: &str) {
        self.states.retain(|name, _| !name.ends_with(suffix));
        self.recovery_points
            .retain(|name, _| !name.ends_with(suffix));
    }

    /// Recovery points of the logs that were not opened yet. The next checkpoint must keep them.
    pub fn unopened(&self) -> impl Iterator<Item = (&String, Offset)> {
        self.recovery_points
            .iter()
            .map(|(name, point)| (name, *point))
    }
}

impl BrokerDir {
    /// The name of a broker's directory in the data directory.
    pub fn name_for(broker: BrokerId) -> String {
        format!("broker-{broker}")
    }

    /// Opens a broker's directory under `root`, finds out how the last run ended, and finishes deletions
    /// it began.
    pub fn open(
        disk: &mut dyn Disk,
        root: &Path,
        broker: BrokerId,
    ) -> Result<(BrokerDir, LastRun), StorageError> {
        let dir = root.join(BrokerDir::name_for(broker));
        disk.create_dir_all(&dir)
            .map_err(StorageError::io("make", &dir))?;
        let mut broker_dir = BrokerDir {
            dir,
            highest_on_disk: BTreeMap::new(),
            latest_checkpoint: BTreeMap::new(),
            pending_checkpoint: None,
        };
        let mut last_run = broker_dir.take_last_run(disk)?;
        last_run.failed_deletions = broker_dir.finish_deletions(disk)?;
        Ok((broker_dir, last_run))
    }

    /// Copies one log into memory, with the files that say how the last run left it. Opening that copy shows what a start
    /// would find, and changes no file.
    pub fn copy_log_to_memory(
        disk: &mut dyn Disk,
        root: &Path,
        broker: BrokerId,
        log: &str,
    ) -> Result<MemoryDisk, StorageError> {
        let dir = root.join(BrokerDir::name_for(broker));
        let mut copy = MemoryDisk::new();

        // These come first, because a running broker's log only grows beyond them.
        let is_checkpoint = |name: &str| [RECOVERY_POINTS_FILE, CLEAN_STOP_FILE].contains(&name);
        copy_files((disk, &dir), (&mut copy, &dir), is_checkpoint)?;
        let log_dir = dir.join(log);
        copy_files((disk, &log_dir), (&mut copy, &log_dir), |_| true)?;
        Ok(copy)
    }

    /// Replaces a log that is not open by the files in `source_dir`, and returns where its own files were moved. A crash
    /// leaves the old log, the new one, or none.
    pub fn replace_log(
        &mut self,
        disk: &mut dyn Disk,
        log: &str,
        (source, source_dir): (&mut dyn Disk, &Path),
    ) -> Result<Option<PathBuf>, StorageError> {
        // Under this name, the next start removes an unfinished copy.
        let copy = self.dir.join(format!("{log}.copy{DELETED_SUFFIX}"));
        let mut written = copy_files((source, source_dir), (disk, &copy), |_| true)?;
        written.push(copy.clone());
        for path in &written {
            disk.sync(path).map_err(StorageError::io("sync", path))?;
        }

        let dir = self.log_dir(log);
        let aside = set_damaged_aside(disk, &dir, log)?;
        self.lower_recovery_point(disk, log, Offset::ZERO)?;
        delete_dir(disk, &dir, log)?;
        disk.rename(&copy, &dir)
            .map_err(StorageError::io("rename", &copy))?;
        disk.sync(&self.dir)
            .map_err(StorageError::io("sync", &self.dir))?;
        Ok(aside)
    }

    /// The directory all of the broker's logs are in.
    pub fn path(&self) -> &Path {
        &self.dir
    }

    /// The directory of a log.
    pub fn log_dir(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Names of all log directories there are.
    pub fn log_names(&self, disk: &mut dyn Disk) -> Result<Vec<String>, StorageError> {
        let entries = disk
            .list(&self.dir)
            .map_err(StorageError::io("list", &self.dir))?;
        let dirs = entries.into_iter().filter(|entry| entry.is_dir);
        Ok(dirs.map(|entry| entry.name).collect())
    }

    /// Reads a small file in the broker's directory; `None` if there is none.
    pub fn read_file(
        &self,
        disk: &mut dyn Disk,
        name: &str,
    ) -> Result<Option<bytes::Bytes>, StorageError> {
        read_file(disk, &self.dir.join(name))
    }

    /// Replaces a small file in the broker's directory and syncs it.
    pub fn write_file(
        &self,
        disk: &mut dyn Disk,
        name: &str,
        bytes: &[u8],
    ) -> Result<(), StorageError> {
        let path = self.dir.join(name);
        replace(disk, &path, bytes, SyncMode::Yes).map_err(StorageError::io("write", &path))
    }

    /// Writes and syncs the recovery point checkpoint. Pass every log, with [`Offset::NONE`] if its recovery point is
    /// unknown: a missing log is treated as new after a crash.
    pub fn write_recovery_points(
        &mut self,
        disk: &mut dyn Disk,
        points: &BTreeMap<String, Offset>,
    ) -> Result<(), StorageError> {
        self.pending_checkpoint = None;
        let path = self.dir.join(RECOVERY_POINTS_FILE);
        replace(disk, &path, &encode_recovery_points(points), SyncMode::Yes)
            .map_err(StorageError::io("write", &path))?;
        self.latest_checkpoint.clone_from(points);
        self.highest_on_disk.clone_from(points);
        Ok(())
    }

    /// As [`BrokerDir::write_recovery_points`] for a caller that syncs elsewhere: the files to sync, after which
    /// [`BrokerDir::finish_recovery_points`] puts the new checkpoint in place. Until then a crash finds the last one.
    pub fn begin_recovery_points(
        &mut self,
        disk: &mut dyn Disk,
        points: BTreeMap<String, Offset>,
    ) -> Result<Vec<PathBuf>, StorageError> {
        self.pending_checkpoint = None;
        let path = temp_path(&self.dir.join(RECOVERY_POINTS_FILE));
        write_new(disk, &path, &encode_recovery_points(&points), SyncMode::No)
            .map_err(StorageError::io("write", &path))?;
        self.pending_checkpoint = Some(points);
        // Syncing the directory makes the previous rename durable.
        Ok(vec![path, self.dir.clone()])
    }

    /// Renames the pending checkpoint, which the caller has synced, over the current one.
    pub fn finish_recovery_points(&mut self, disk: &mut dyn Disk) -> Result<(), StorageError> {
        let Some(points) = self.pending_checkpoint.take() else {
            return Ok(());
        };
        let path = self.dir.join(RECOVERY_POINTS_FILE);
        disk.rename(&temp_path(&path), &path)
            .map_err(StorageError::io("write", &path))?;
        // A power loss may undo the rename.
        self.highest_on_disk = std::mem::replace(&mut self.latest_checkpoint, points);
        for (name, point) in &self.latest_checkpoint {
            let highest = self.highest_on_disk.entry(name.clone()).or_insert(*point);
            *highest = (*highest).max(*point);
        }
        Ok(())
    }

    /// Ensures that no checkpoint on disk has the log's recovery point beyond `end`. Call it before truncating the log
    /// there, because what is appended afterwards is not synced.
    pub fn lower_recovery_point(
        &mut self,
        disk: &mut dyn Disk,
        name: &str,
        end: Offset,
    ) -> Result<(), StorageError> {
        let pending = self
            .pending_checkpoint
            .as_ref()
            .and_then(|points| points.get(name));
        if pending.is_some_and(|point| *point > end) {
            // Discard the pending checkpoint; the next one has the lower value.
            self.pending_checkpoint = None;
        }
        if self
            .highest_on_disk
            .get(name)
            .is_none_or(|highest| *highest <= end)
        {
            return Ok(());
        }
        let mut points = self.latest_checkpoint.clone();
        points.insert(name.to_owned(), end);
        self.write_recovery_points(disk, &points)
    }

    /// Marks the stop as clean. Call last, when every log was closed without an error.
    pub fn write_clean_stop(
        &mut self,
        disk: &mut dyn Disk,
        states: &BTreeMap<String, LogState>,
    ) -> Result<(), StorageError> {
        let points = states.iter().map(|(n, s)| (n.clone(), s.recovery_point));
        self.write_recovery_points(disk, &points.collect())?;
        let mut body = Vec::new();
        for (name, state) in states {
            put_text(&mut body, name);
            encode_state(&mut body, state);
        }
        let file = format::seal(format::MAGIC_CLEAN_STOP, &body);
        let path = self.dir.join(CLEAN_STOP_FILE);
        replace(disk, &path, &file, SyncMode::Yes).map_err(StorageError::io("write", &path))
    }

    fn take_last_run(&mut self, disk: &mut dyn Disk) -> Result<LastRun, StorageError> {
        let mut last_run = LastRun::default();
        let path = self.dir.join(RECOVERY_POINTS_FILE);
        let bytes = read_file(disk, &path)?;
        let checkpointed = bytes.is_some();
        let points = bytes.map(|bytes| read_recovery_points(&bytes));
        let points = ignore_if_damaged(points, &path)?;
        last_run.checkpoint_lost = checkpointed && points.is_none();
        last_run.recovery_points = points.unwrap_or_default();
        self.latest_checkpoint.clone_from(&last_run.recovery_points);
        self.highest_on_disk.clone_from(&last_run.recovery_points);
        let path = self.dir.join(CLEAN_STOP_FILE);
        let bytes = read_file(disk, &path)?;
        let Some(bytes) = bytes else {
            return Ok(last_run);
        };
        if let Some(states) = ignore_if_damaged(Some(read_clean_stop(&bytes)), &path)? {
            last_run.clean = true;
            last_run.states = states;
        }
        disk.remove(&path)
            .map_err(StorageError::io("remove", &path))?;
        disk.sync(&self.dir)
            .map_err(StorageError::io("sync", &self.dir))?;
        Ok(last_run)
    }

    /// Finishes interrupted deletions and returns the errors of those that failed.
    fn finish_deletions(&self, disk: &mut dyn Disk) -> Result<Vec<StorageError>, StorageError> {
        let mut unfinished = Vec::new();
        for name in self.log_names(disk)? {
            if name.ends_with(DELETED_SUFFIX) {
                let path = self.dir.join(name);
                let removed = disk.remove_dir_all(&path);
                unfinished.extend(removed.map_err(StorageError::io("remove", &path)).err());
            }
        }
        Ok(unfinished)
    }
}

/// Copies the wanted files of a directory, which may be missing, and returns the paths of the copies.
fn copy_files(
    (source, from): (&mut dyn Disk, &Path),
    (target, to): (&mut dyn Disk, &Path),
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<PathBuf>, StorageError> {
    let entries = match source.list(from) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(StorageError::io("list", from))?,
    };
    target
        .create_dir_all(to)
        .map_err(StorageError::io("make", to))?;

    let mut copies = Vec::new();
    for entry in entries {
        if !entry.is_dir
            && is_wanted(&entry.name)
            && let Some(bytes) = read_file(source, &from.join(&entry.name))?
        {
            let path = to.join(&entry.name);
            write_new(target, &path, &bytes, SyncMode::No)
                .map_err(StorageError::io("write", &path))?;
            copies.push(path);
        }
    }
    Ok(copies)
}

fn encode_recovery_points(points: &BTreeMap<String, Offset>) -> Vec<u8> {
    let mut body = Vec::new();
    for (name, point) in points {
        put_text(&mut body, name);
        body.extend_from_slice(&point.0.to_be_bytes());
    }
    format::seal(format::MAGIC_RECOVERY_POINTS, &body)
}

fn encode_state(out: &mut Vec<u8>, state: &LogState) {
    out.extend_from_slice(&state.log_start.0.to_be_bytes());
    out.extend_from_slice(&state.recovery_point.0.to_be_bytes());
    out.push(u8::from(state.has_producers));
    state.epochs.encode(out);
    let count = u32::try_from(state.segments.len()).expect("segments fit memory");
    out.extend_from_slice(&count.to_be_bytes());
    for facts in &state.segments {
        facts.encode(out);
    }
}

fn decode_state(fields: &mut FieldReader<'_>) -> Result<LogState, FormatError> {
    let log_start = Offset(fields.i64()?);
    let recovery_point = Offset(fields.i64()?);
    let has_producers = fields.bytes(1)? != [0];
    let epochs = LeaderEpochCache::decode(fields)?;
    let mut segments = Vec::new();
    for _ in 0..fields.u32()? {
        segments.push(SegmentSummary::decode(fields)?);
    }
    let state = LogState {
        log_start,
        recovery_point,
        segments,
        epochs,
        has_producers,
    };
    if is_consistent(&state) {
        Ok(state)
    } else {
        Err(FormatError::InvalidValue)
    }
}

/// Whether the state is self-consistent. A checksum only shows that the bytes are intact.
fn is_consistent(state: &LogState) -> bool {
    let Some(last) = state.segments.last() else {
        return false;
    };
    let within = |offset: Offset| Offset::ZERO <= offset && offset <= last.end;
    within(state.log_start)
        && within(state.recovery_point)
        && state
            .segments
            .iter()
            .all(|s| s.base <= s.end && within(s.base))
        && state.segments.windows(2).all(|s| s[0].end <= s[1].base)
}

/// Reads the clean-stop file.
pub(super) fn read_clean_stop(file: &[u8]) -> Result<BTreeMap<String, LogState>, FormatError> {
    let mut fields = FieldReader::new(format::open(format::MAGIC_CLEAN_STOP, file)?);
    let mut states = BTreeMap::new();
    while !fields.is_empty() {
        let name = fields.text()?.to_owned();
        states.insert(name, decode_state(&mut fields)?);
    }
    Ok(states)
}

/// The recovery points that a broker starting on this directory would find; empty if it would scan every log.
///
/// # Errors
/// The checkpoint exists and reading it fails.
pub fn recovery_points(
    disk: &mut dyn Disk,
    dir: &Path,
) -> Result<BTreeMap<String, Offset>, StorageError> {
    let path = dir.join(RECOVERY_POINTS_FILE);
    let bytes = read_file(disk, &path)?;
    let points = bytes.and_then(|bytes| read_recovery_points(&bytes).ok());
    Ok(points.unwrap_or_default())
}

/// Reads the recovery point checkpoint.
pub(super) fn read_recovery_points(file: &[u8]) -> Result<BTreeMap<String, Offset>, FormatError> {
    let mut fields = FieldReader::new(format::open(format::MAGIC_RECOVERY_POINTS, file)?);
    let mut points = BTreeMap::new();
    while !fields.is_empty() {
        let name = fields.text()?.to_owned();
        points.insert(name, Offset(fields.i64()?));
    }
    Ok(points)
}
