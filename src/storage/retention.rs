//! Deleting: old segments, forgotten producers, truncated ends, whole logs.
//!
//! Deleting from the front goes from the oldest segment on, so that a crash in between leaves no hole: the
//! first file's name says where the log starts, whether the log start could be written down or not. On a
//! full disk this is what makes room. Nothing at or above the high watermark is deleted by retention.

use std::path::{Path, PathBuf};

use klar_base::ids::{Offset, Time};
use klar_base::plants::{Plant, planted};

use super::ages::LEARN_BYTES;
use super::config::LogConfig;
use super::disk::{Disk, Synced, UNFINISHED, replace_by_prefix};
use super::error::{ReadError, StorageError};
use super::log::{Log, Note, SNAPSHOT, write_log_start};
use super::producers::Producers;
use super::segment::{self, Segment, file};
use super::segment_list::SegmentList;
use super::snapshots::{drop_old_snapshots, producers_at, snapshots};

/// Name ending of a directory that is being deleted.
pub const DELETED: &str = ".deleted";

/// Name ending of a directory that was set aside.
const STRAY: &str = ".stray";
/// Name ending of a copy that was damaged and is fetched again.
const DAMAGED: &str = ".damaged";
/// Directories of one name that are set aside at most.
const STRAYS_OF_A_NAME: usize = 100;
/// Bytes file systems allow in a name.
const MAX_NAME_BYTES: usize = 255;

/// Milliseconds without an append after which a log's newest batches leave memory.
const TAIL_IDLE_MS: i64 = 30_000;

impl Log {
    /// Forgets idle producers and gives up idle memory. Call every few seconds.
    pub fn forget_idle(&mut self, now: Time) {
        let silent_since = now.plus_ms(-self.config.producer_expiration_ms);
        self.producers.expire(silent_since);
        if self.tail.bytes() > 0 && self.last_append.plus_ms(TAIL_IDLE_MS) < now {
            self.tail.clear();
        }
        self.aborted_read.clear();
    }

    /// Applies retention.ms, retention.bytes and the log start, and writes indexes that are still owed. Returns the
    /// bytes deleted. Call every few minutes, for a few logs at a time.
    pub fn apply_retention(
        &mut self,
        disk: &mut dyn Disk,
        now: Time,
        high_watermark: Offset,
    ) -> Result<u64, StorageError> {
        let mut learn_bytes = LEARN_BYTES;
        self.apply_retention_within(disk, now, high_watermark, &mut learn_bytes)
    }

    /// The same for one of several logs, which share the bytes that may be read to learn how old records are. Once they
    /// are used up, this log may need another look.
    pub fn apply_retention_within(
        &mut self,
        disk: &mut dyn Disk,
        now: Time,
        high_watermark: Offset,
        learn_bytes: &mut u64,
    ) -> Result<u64, StorageError> {
        if self.sync.failed.is_some() {
            return Ok(0);
        }
        // Another try, if the disk refused before: deleting insists on it.
        let _ = self.cleaned.finish_merge(disk, &self.dir);
        if self.config.retention_ms >= 0 {
            self.learn_ages(disk, now, self.config.oldest_kept(now), learn_bytes)?;
        }
        let deletable = self
            .segments
            .deletable(&self.config, self.log_start, now, high_watermark);
        let Some((count, cause)) = deletable else {
            self.segments.save_indexes(disk, &self.dir);
            return Ok(0);
        };
        self.attempt(disk, |log, disk| {
            SegmentDeletion { log, disk }.delete_first(count, cause)
        })
    }

    /// Moves the log start up, as DeleteRecords does, and writes it down before it counts; it is safe with the
    /// log's next sync. Never beyond the log end. Segments wholly below go with the next
    /// [`Log::apply_retention`].
    pub fn set_log_start(
        &mut self,
        disk: &mut dyn Disk,
        start: Offset,
    ) -> Result<(), StorageError> {
        let start = start.min(self.log_end());
        if start <= self.log_start {
            return Ok(());
        }
        if self.producers.count() > 0 && self.snapshot_at.is_none_or(|at| at < start) {
            // Sequences outlive their records (P2), and what rebuilds them begins at the log start. On a full disk
            // they are lost by a crash before the next roll.
            let _ = self.write_producers(disk);
            drop_old_snapshots(disk, &self.dir, &self.segments, &mut self.sync);
        }
        if let Err(error) = self.sync.put_log_start(disk, &self.dir, start) {
            // On a full disk the segments wholly below make the room.
            let sealed = &self.segments[..self.segments.len() - 1];
            let below = sealed.iter().take_while(|s| s.facts.end <= start).count();
            if below == 0 {
                return Err(error);
            }
            SegmentDeletion { log: self, disk }
                .delete_first(below, "below the log start".to_owned())?;
            self.sync.put_log_start(disk, &self.dir, start)?;
        }
        self.raise_log_start(start);
        Ok(())
    }

    fn raise_log_start(&mut self, start: Offset) {
        self.log_start = start;
        self.cleaned.interrupt();
        self.epochs.advance(start);
        self.gaps.retain(|gap| gap.below > start);
    }

    /// Cuts the log so that it ends at `end`, or where the batch or damage that holds `end` begins: what
    /// a follower does when its leader's log diverges. Returns the bytes cut. For `replica`, which is being
    /// built; a broker alone never truncates. Syncs on its own: what is cut must not come back.
    pub fn truncate_to(
        &mut self,
        disk: &mut dyn Disk,
        now: Time,
        end: Offset,
    ) -> Result<u64, StorageError> {
        if end >= self.log_end() {
            self.finish_cut(disk, now)?;
            return Ok(0);
        }
        self.sync.check_writable(&self.dir)?;
        self.attempt(disk, |log, disk| {
            if log.unfinished_cut.is_none() {
                log.roll_back_torn(disk)?;
            }
            let mut truncation = LogTruncation { log, disk };
            let end = truncation.boundary_before(end)?;
            truncation.cut(now, end)
        })
    }

    /// Does the rest of a cut that failed half way.
    pub(super) fn finish_cut(
        &mut self,
        disk: &mut dyn Disk,
        now: Time,
    ) -> Result<(), StorageError> {
        let Some(end) = self.unfinished_cut else {
            return Ok(());
        };
        self.sync.check_writable(&self.dir)?;
        self.attempt(disk, |log, disk| {
            LogTruncation { log, disk }.cut(now, end).map(drop)
        })
    }

    /// The end of the segments that lie wholly below an offset: whatever cutting there leaves, it leaves these.
    pub fn whole_segments_end(&self, offset: Offset) -> Offset {
        let bases = self.segments.iter().map(|segment| segment.facts.base);
        bases
            .filter(|base| *base <= offset)
            .max()
            .unwrap_or_default()
    }

    /// Empties the log and lets it go on at `start`: what a follower does when its leader's log begins
    /// later than its own ends. For `replica`, which is being built.
    pub fn restart_at(&mut self, disk: &mut dyn Disk, start: Offset) -> Result<(), StorageError> {
        self.sync.check_writable(&self.dir)?;
        self.attempt(disk, |log, disk| {
            log.cleaned.finish_merge(disk, &log.dir)?;
            write_log_start(disk, &log.dir, start, Synced::Yes)?;
            log.cleaned
                .cut_cleaned(disk, &log.dir, &mut log.sync, start)?;
            log.tail.clear();
            log.aborted_read.clear();
            log.sync.generation += 1;
            for segment in log.segments.iter() {
                remove_segment(disk, &log.dir, segment.facts.base)?;
            }
            log.segments = SegmentList::starting_at(start);
            log.gaps.clear();
            log.log_start = start;
            log.sync.recovery_point = start;
            log.torn = false;
            log.unfinished_cut = None;
            log.epochs_ahead |= log.epochs.truncate(Offset::ZERO);
            log.producers = Producers::default();
            log.write_epochs(disk)
        })
    }

    /// Rebuilds producer state: from the newest sound snapshot not beyond the log end, and the batches
    /// behind it. Snapshots beyond the log end are removed. Returns how many were damaged.
    pub(super) fn rebuild_producers(
        &mut self,
        disk: &mut dyn Disk,
        now: Time,
    ) -> Result<u32, StorageError> {
        let end = self.log_end();
        let mut newest = end;
        for at in snapshots(disk, &self.dir)?
            .into_iter()
            .filter(|at| *at > end)
        {
            if planted(Plant::TakesFutureSnapshot) {
                newest = at;
                continue;
            }
            let path = file(&self.dir, at, SNAPSHOT);
            disk.remove(&path)
                .map_err(StorageError::io("remove", &path))?;
        }
        let known = producers_at(disk, &self.dir, &self.segments, newest)?;
        let start = known.first_unknown(&self.segments);
        let mut producers = known.producers;
        let mut aborted = Vec::new();
        self.walk(disk, start, end, |batch| {
            aborted.extend(producers.note(batch, now));
        })?;
        if planted(Plant::ForgetsOpenTransactions) {
            producers.forget_transactions();
        }
        self.segments.place_aborted(start, &aborted);
        self.snapshot_at = known.at;
        self.producers = if planted(Plant::ForgetsProducers) {
            Producers::default()
        } else {
            producers
        };
        Ok(known.damaged)
    }
}

impl LogConfig {
    /// Records from before this moment, milliseconds, have expired.
    fn oldest_kept(&self, now: Time) -> i64 {
        now.as_ms().saturating_sub(self.retention_ms.max(0))
    }
}

impl SegmentList {
    /// How many of the oldest segments may go, and why.
    fn deletable(
        &self,
        config: &LogConfig,
        log_start: Offset,
        now: Time,
        high_watermark: Offset,
    ) -> Option<(usize, String)> {
        let mut size = self.bytes();
        let oldest_kept = config.oldest_kept(now);
        let (by_age, by_size) = (config.retention_ms >= 0, config.retention_bytes);
        let mut cause = None;
        let mut count = 0;
        for segment in self.iter() {
            let facts = &segment.facts;
            if facts.end > high_watermark || facts.bytes == 0 {
                break;
            }
            let last = count + 1 == self.len();
            size -= facts.bytes;
            let because = if facts.end <= log_start && !last {
                "below the log start".to_owned()
            } else if by_age && segment.is_before(oldest_kept) {
                format!("retention.ms = {} passed", config.retention_ms)
            } else if by_size >= 0 && size >= by_size as u64 {
                format!("retention.bytes = {by_size} reached")
            } else {
                break;
            };
            cause.get_or_insert(because);
            count += 1;
        }
        cause.map(|cause| (count, cause))
    }
}

/// Deletes the oldest segments of a log and moves its start past them.
struct SegmentDeletion<'a> {
    log: &'a mut Log,
    disk: &'a mut dyn Disk,
}

impl SegmentDeletion<'_> {
    fn delete_first(&mut self, count: usize, cause: String) -> Result<u64, StorageError> {
        let mut owed = false;
        self.log.cleaned.finish_merge(self.disk, &self.log.dir)?;
        if count == self.log.segments.len() {
            // Sequences outlive their records (P2); on a full disk there is room for them afterwards.
            owed = self.log.write_producers(self.disk).is_err();
            self.begin_empty(cause.clone())?;
        }
        let start = self.log.segments[count].facts.base.max(self.log.log_start);
        let moves = start > self.log.log_start;
        let noted = !moves
            || self
                .log
                .sync
                .put_log_start(self.disk, &self.log.dir, start)
                .is_ok();
        self.log.raise_log_start(start);
        let mut bytes = 0;
        for _ in 0..count {
            let base = self.log.segments[0].facts.base;
            remove_segment(self.disk, &self.log.dir, base)?;
            let gone = self.log.segments.remove(0);
            bytes += gone.facts.bytes;
            self.log.sync.paths.remove(&gone.path(&self.log.dir));
        }
        self.log.sync.paths.insert(self.log.dir.clone());
        // What still does not fit is known from the first file's name, or comes with the next snapshot.
        if !noted {
            let _ = self.log.sync.put_log_start(self.disk, &self.log.dir, start);
        }
        if owed {
            let _ = self.log.write_producers(self.disk);
        }
        self.log.notes.push(Note::Deleted {
            log_start: start,
            bytes,
            cause,
        });
        Ok(bytes)
    }

    /// Puts an empty segment behind the last one, which is about to go: the file's name keeps the log end, and
    /// that takes no room.
    fn begin_empty(&mut self, cause: String) -> Result<(), StorageError> {
        let base = self.log.log_end();
        let segment = Segment::new(base);
        let path = segment.path(&self.log.dir);
        self.disk
            .write_at(&path, 0, &[])
            .map_err(StorageError::io("make", &path))?;
        // Torn bytes behind the last batch go with their segment.
        self.log.torn = false;
        self.log.sync.paths.insert(self.log.dir.clone());
        self.log.segments.push(segment);
        self.log.notes.push(Note::Rolled { base, cause });
        Ok(())
    }
}

/// Cuts the end off a log, and off everything that was derived from its batches.
struct LogTruncation<'a> {
    log: &'a mut Log,
    disk: &'a mut dyn Disk,
}

impl LogTruncation<'_> {
    fn cut(&mut self, now: Time, end: Offset) -> Result<u64, StorageError> {
        let before = self.log.bytes();
        self.log.cleaned.finish_merge(self.disk, &self.log.dir)?;
        self.log
            .cleaned
            .cut_cleaned(self.disk, &self.log.dir, &mut self.log.sync, end)?;
        self.log.unfinished_cut = Some(end);
        // At once, as the end is told at once: a follower that asked behind a record that is going would be told to
        // cut where its log already ends, for ever.
        self.log.epochs_ahead |= self.log.epochs.truncate(end);
        // Also where an earlier try got no further than this.
        let empties = self.log.log_start >= end;
        self.log.log_start = self.log.log_start.min(end);
        self.log.tail.clear();
        self.log.aborted_read.clear();
        self.log.sync.generation += 1;
        self.log.sync.recovery_point = self.log.sync.recovery_point.min(end);
        while self.log.segments.len() > 1 && self.log.segments.active().facts.base >= end {
            remove_segment(
                self.disk,
                &self.log.dir,
                self.log.segments.active().facts.base,
            )?;
            self.log.segments.pop();
        }
        if self.log.segments.active().facts.end > end {
            self.shorten_active(end)?;
        }
        self.log.write_epochs(self.disk)?;
        self.log.gaps.retain(|gap| gap.from < end);
        if empties {
            write_log_start(self.disk, &self.log.dir, end, Synced::Yes)?;
        }
        self.log.rebuild_producers(self.disk, now)?;
        self.log.unfinished_cut = None;
        Ok(before.saturating_sub(self.log.bytes()))
    }

    /// Shortens the last segment. If readers may hold what goes, its file is replaced, so that maps of it
    /// stay whole.
    fn shorten_active(&mut self, end: Offset) -> Result<(), StorageError> {
        let base = self.log.segments.active().facts.base;
        let path = self.log.segments.active().path(&self.log.dir);
        if end <= base {
            remove_segment(self.disk, &self.log.dir, base)?;
            *self.log.segments.active_mut() = Segment::new(end);
            return Ok(());
        }
        let last = self.log.segments.len() - 1;
        let keep = self.log.with_segment(last, |segment, around| {
            segment.byte_end_of(self.disk, around, end)
        })?;
        // Other batches of the same length may come in place of those that go.
        remove_indexes(self.disk, &self.log.dir, base)?;
        self.log.sync.paths.insert(self.log.dir.clone());
        let cut = if self.log.segments.active().lent_beyond(keep) {
            replace_by_prefix(self.disk, &path, keep)
        } else {
            let cut = self.disk.truncate(&path, keep);
            cut.and_then(|()| self.disk.sync(&path))
        };
        cut.map_err(StorageError::io("shorten", &path))?;
        let rules = super::scan::ScanRules {
            base,
            recovery_point: end,
            next_base: Some(end),
            epochs: Some(&self.log.epochs),
            epoch_before: self.log.epochs.epoch_before(base),
            unpack_bytes: self.log.segments.active().unpack_bytes(),
        };
        let every = self.log.config.index_interval_bytes;
        let (mut segment, _) = Segment::scanned(self.disk, &path, keep, &rules, every)?;
        segment.keep_lent(self.log.segments.active(), keep);
        *self.log.segments.active_mut() = segment;
        Ok(())
    }

    /// `end`, or where the batch or damage that holds it begins.
    fn boundary_before(&mut self, end: Offset) -> Result<Offset, StorageError> {
        match self.log.batch_at(self.disk, end) {
            Ok(Some(place)) => Ok(place.header.base_offset),
            Ok(None) => Ok(end),
            Err(ReadError::Corrupt { from, .. }) => Ok(from),
            Err(ReadError::OutOfRange { .. }) => Ok(end),
            Err(ReadError::Storage(error)) => Err(error),
        }
    }
}

/// Deletes a log directory that no [`Log`] has open. It is renamed first, to `name` and an ending, so that a
/// crash in between leaves no half of a log. Give a short name nobody else has: the directory's own may
/// leave no room for an ending.
pub fn delete_dir(disk: &mut dyn Disk, dir: &Path, name: &str) -> Result<(), StorageError> {
    let gone = &dir.with_file_name(format!("{name}{DELETED}"));
    match disk.remove_dir_all(gone) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(StorageError::io("remove", gone)(error));
        }
        _ => {}
    }
    match disk.rename(dir, gone) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        renamed => renamed.map_err(StorageError::io("rename", dir))?,
    }
    disk.remove_dir_all(gone)
        .map_err(StorageError::io("remove", gone))
}

/// Moves a directory that holds what is not ours out of the way, and says where to. One that is empty or
/// missing is in nobody's way.
pub fn set_aside(disk: &mut dyn Disk, dir: &Path) -> Result<Option<PathBuf>, StorageError> {
    if !holds_anything(disk, dir)? {
        return Ok(None);
    }
    for n in 0..STRAYS_OF_A_NAME {
        let ending = match n {
            0 => STRAY.to_owned(),
            n => format!(".{n}{STRAY}"),
        };
        let aside = aside_path(dir, &ending);
        if !holds_anything(disk, &aside)? {
            disk.rename(dir, &aside)
                .map_err(StorageError::io("rename", dir))?;
            return Ok(Some(aside));
        }
    }
    let taken = std::io::ErrorKind::AlreadyExists.into();
    Err(StorageError::io("set aside", dir)(taken))
}

/// Moves a log that is not to be relied on out of the way, for somebody to look at, and says where to. The one moved
/// there before goes: another replica had its records. `name` as for [`delete_dir`].
pub fn set_damaged_aside(
    disk: &mut dyn Disk,
    dir: &Path,
    name: &str,
) -> Result<Option<PathBuf>, StorageError> {
    if !holds_anything(disk, dir)? {
        return Ok(None);
    }
    let aside = aside_path(dir, DAMAGED);
    delete_dir(disk, &aside, name)?;
    disk.rename(dir, &aside)
        .map_err(StorageError::io("rename", dir))?;
    // What is fetched again must not be vouched for while a power loss could bring this one back.
    let parent = dir.parent().unwrap_or(Path::new(""));
    disk.sync(parent)
        .map_err(StorageError::io("sync", parent))?;
    Ok(Some(aside))
}

/// Deletes a log directory as [`delete_dir`] does, and the damaged copy that was set aside for it.
pub fn delete_replica(disk: &mut dyn Disk, dir: &Path, name: &str) -> Result<(), StorageError> {
    delete_dir(disk, dir, name)?;
    delete_dir(disk, &aside_path(dir, DAMAGED), name)
}

/// The directory beside this one with an ending to its name, cut to what fits.
fn aside_path(dir: &Path, ending: &str) -> PathBuf {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let fits = |at: &usize| name.is_char_boundary(*at);
    let longest = name.len().min(MAX_NAME_BYTES - ending.len());
    let kept = (0..=longest).rev().find(fits).unwrap_or(0);
    dir.with_file_name(format!("{}{ending}", &name[..kept]))
}

fn holds_anything(disk: &mut dyn Disk, dir: &Path) -> Result<bool, StorageError> {
    match disk.list(dir) {
        Ok(entries) => Ok(!entries.is_empty()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(StorageError::io("list", dir)(error)),
    }
}

/// The offset a file is named after, if it has this ending.
pub(super) fn offset_of(name: &str, ending: &str) -> Option<Offset> {
    let digits = name.strip_suffix(ending)?.strip_suffix('.')?;
    let named = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    named.then(|| digits.parse().ok()).flatten().map(Offset)
}

/// Removes the files of a segment; those that are missing are no error.
pub(super) fn remove_segment(
    disk: &mut dyn Disk,
    dir: &Path,
    base: Offset,
) -> Result<(), StorageError> {
    remove_files(disk, dir, base, &segment::FILES)
}

/// Removes what a segment has beside its records.
pub(super) fn remove_indexes(
    disk: &mut dyn Disk,
    dir: &Path,
    base: Offset,
) -> Result<(), StorageError> {
    remove_files(disk, dir, base, &segment::FILES[1..])
}

fn remove_files(
    disk: &mut dyn Disk,
    dir: &Path,
    base: Offset,
    endings: &[&str],
) -> Result<(), StorageError> {
    for ending in endings {
        let path = file(dir, base, ending);
        match disk.remove(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(StorageError::io("remove", &path)(error));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Whether a file was being written when the program ended.
pub(super) fn is_unfinished(name: &str) -> bool {
    name.ends_with(UNFINISHED)
}
