//! The log's side of compaction: what may be cleaned, and how new segments replace old ones.
//!
//! A swap is a few renames. Any other change to the segments meanwhile (a truncation, retention, a moved log start)
//! ends the run, and its remaining output is discarded. Readers that hold bytes of an old file keep them.
//!
//! New segments are synced in `cleaned-<random>.tmp` and renamed over the old ones, the `.log` first. The body of
//! `cleaner-offset-checkpoint` is the first dirty offset (i64).

use std::ops::Range;
use std::path::Path;

use klar_base::ids::Offset;
use klar_base::wall_clock::WallTime;

use super::groups::SourceSegment;
use super::merged::MERGED_EXT;
use super::offset_map::OffsetMap;
use super::run::{CleanedSegment, CleanerInput, CleanerRun};
use super::transactions::LastProducerBatches;
use crate::aux_files::read_file;
use crate::disk::{DirEntryInfo, Disk, SyncMode, TEMP_SUFFIX, replace};
use crate::error::StorageError;
use crate::format::{self, FieldReader};
use crate::log::Log;
use crate::retention::{remove_indexes, remove_segment};
use crate::segment::{
    LOG_EXT, SEGMENT_EXTS, Segment, TXN_INDEX_EXT, ignore_if_damaged, segment_path,
};
use crate::segment_list::SegmentList;
use crate::sync::SyncState;

/// The checkpoint of the first dirty offset, named as in Apache Kafka.
pub const CLEANER_CHECKPOINT_FILE: &str = "cleaner-offset-checkpoint";

/// A log's compaction state.
#[derive(Debug, Default)]
pub(crate) struct CleanerState {
    /// Below this offset each key occurs only once.
    first_dirty: Offset,
    /// The id of the current run; cleared when the log's segments change.
    current_run: Option<u64>,
    /// A merged segment and the superseded ones whose files are still there.
    unfinished_merge: Option<(Offset, Vec<Offset>)>,
    /// Segments that the cleaner has replaced since the log was opened.
    swaps: u64,
}

impl CleanerState {
    /// Whether it may have removed records from this offset on.
    pub fn has_cleaned_beyond(&self, offset: Offset) -> bool {
        self.swaps > 0 || self.first_dirty > offset
    }

    /// Ends the run under way, because segments change.
    pub fn interrupt(&mut self) {
        self.current_run = None;
    }

    /// Removes the files of segments that were merged into another.
    pub fn finish_merge(&mut self, disk: &mut dyn Disk, dir: &Path) -> Result<(), StorageError> {
        let Some((merged, superseded)) = &mut self.unfinished_merge else {
            return Ok(());
        };
        while let Some(base) = superseded.last() {
            remove_segment(disk, dir, *base)?;
            superseded.pop();
        }
        let path = segment_path(dir, *merged, MERGED_EXT);
        match disk.remove(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(StorageError::io("remove", &path)(error));
            }
            _ => self.unfinished_merge = None,
        }
        Ok(())
    }

    /// Loads the first dirty offset when the log is opened.
    pub fn load_cleaner_checkpoint(
        &mut self,
        disk: &mut dyn Disk,
        dir: &Path,
        entries: &[DirEntryInfo],
    ) -> Result<(), StorageError> {
        if !entries
            .iter()
            .any(|entry| entry.name == CLEANER_CHECKPOINT_FILE)
        {
            return Ok(());
        }
        let path = dir.join(CLEANER_CHECKPOINT_FILE);
        let bytes = read_file(disk, &path)?;
        let opened = bytes.map(|bytes| {
            let body = format::open(format::MAGIC_CLEANED, &bytes)?;
            FieldReader::new(body).i64().map(Offset)
        });
        // Without it the whole log is dirty.
        self.first_dirty = ignore_if_damaged(opened, &path)?.unwrap_or_default();
        Ok(())
    }

    /// Call when the log is truncated to `end`: later records are dirty, also after a restart.
    pub fn truncate_cleaner_checkpoint(
        &mut self,
        disk: &mut dyn Disk,
        dir: &Path,
        sync: &mut SyncState,
        end: Offset,
    ) -> Result<(), StorageError> {
        self.interrupt();
        if self.first_dirty <= end {
            return Ok(());
        }
        let path = dir.join(CLEANER_CHECKPOINT_FILE);
        match disk.remove(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(StorageError::io("remove", &path)(error));
            }
            _ => self.first_dirty = end,
        }
        sync.paths.remove(&path);
        sync.paths.insert(dir.to_owned());
        Ok(())
    }
}

/// How much of a log is clean, and how much may be cleaned now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanableRange {
    pub first_dirty: Offset,
    pub first_uncleanable: Offset,
    pub clean_bytes: u64,
    pub dirty_bytes: u64,
    /// Some dirty records are older than `max.compaction.lag.ms`.
    pub overdue: bool,
}

impl CleanableRange {
    /// What `min.cleanable.dirty.ratio` is compared with.
    pub fn dirty_ratio(&self) -> f64 {
        let all = self.clean_bytes + self.dirty_bytes;
        self.dirty_bytes as f64 / all.max(1) as f64
    }
}

/// The parameters of a run that do not come from the log's own config.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CleanerConfig {
    /// Unique among the runs of a broker.
    pub run_id: u64,
    /// Seeds the key hashes; it must be unpredictable.
    pub seed: u64,
    /// `log.cleaner.dedupe.buffer.size`.
    pub memory_bytes: u64,
    /// `log.cleaner.io.buffer.load.factor`.
    pub load_factor: f64,
    /// Whether new files are synced before they are swapped in.
    pub synced: bool,
}

impl Log {
    /// What may be cleaned of a compacted log; `stable`: everything below is committed, and no open transaction lies
    /// there. `None` if the log is not compacted.
    pub fn cleanable(&self, now: WallTime, stable: Offset) -> Option<CleanableRange> {
        let compaction = self.config.compaction?;
        let sealed = &self.segments[..self.segments.len() - 1];
        let first_dirty = self.cleaner.first_dirty.max(self.log_start);
        let dirty = || sealed.iter().filter(|s| s.summary.end > first_dirty);
        let young = |segment: &&Segment| {
            let latest_ms = segment.latest_ms().unwrap_or(now.as_ms());
            compaction.min_lag_ms > 0
                && latest_ms > now.as_ms().saturating_sub(compaction.min_lag_ms)
        };
        let young = dirty().find(young).map(|segment| segment.summary.base);
        let damaged = sealed
            .iter()
            .find(|segment| !segment.damaged_ranges.is_empty());
        let damaged = damaged.map(|segment| segment.summary.base);
        let gap = self.gaps.iter().map(|gap| gap.from).min();
        let limits = [Some(stable), young, damaged, gap];
        let limit = limits.into_iter().flatten().min().unwrap_or(stable);
        // Only whole segments are cleaned, so the one that contains the limit is excluded.
        let first_uncleanable = self.segments[self.segments.segment_index_for(limit)]
            .summary
            .base;
        let part = |from: Offset, below: Offset| {
            let inside = |s: &&Segment| s.summary.end > from && s.summary.base < below;
            let bytes = sealed.iter().filter(inside).map(|s| s.summary.bytes);
            bytes.sum::<u64>()
        };
        let since = now.as_ms().saturating_sub(compaction.max_lag_ms);
        let late = |segment: &Segment| (1..since).contains(&segment.summary.first_timestamp_ms);
        Some(CleanableRange {
            first_dirty,
            first_uncleanable,
            clean_bytes: part(Offset::ZERO, first_dirty),
            dirty_bytes: part(first_dirty, first_uncleanable),
            overdue: dirty().any(late),
        })
    }

    /// Begins a run over everything that may be cleaned; `None` if that is nothing. A run under way ends.
    pub fn begin_cleaning(
        &mut self,
        disk: &mut dyn Disk,
        now: WallTime,
        stable: Offset,
        cleaner_config: &CleanerConfig,
    ) -> Option<CleanerRun> {
        let compaction = self.config.compaction?;
        let cleanable = self.cleanable(now, stable)?;
        let below = cleanable.first_uncleanable;
        let sealed = self.segments[..self.segments.len() - 1].iter();
        let sources = sealed.take_while(|segment| segment.summary.end <= below);
        let sources: Vec<SourceSegment> = sources.map(Segment::as_source).collect();
        if sources.is_empty() || self.sync_failed() {
            return None;
        }
        // Without this list, aborted records would be mistaken for the newest of their keys.
        let aborted = self.aborted_transactions(disk, Offset::ZERO, below).ok()?;
        let dirty = u64::try_from(below - cleanable.first_dirty).unwrap_or(0);
        let memory = (cleaner_config.memory_bytes, cleaner_config.load_factor);
        let keys = OffsetMap::new(dirty, memory.0, memory.1, cleaner_config.seed);
        self.cleaner.current_run = Some(cleaner_config.run_id);
        let input = CleanerInput {
            run_id: cleaner_config.run_id,
            dir: self.dir.clone(),
            // A killed broker's run may still be writing, so each run has its own directory.
            scratch: self
                .dir
                .join(format!("cleaned-{:016x}{TEMP_SUFFIX}", cleaner_config.seed)),
            now,
            sources,
            first_dirty: cleanable.first_dirty,
            last_readable: stable + -1,
            aborted,
            last_batches: LastProducerBatches::new(&self.producers),
            delete_retention_ms: compaction.delete_retention_ms,
            segment_bytes: u64::from(self.config.segment_bytes),
            index_bytes: u64::from(self.config.segment_index_bytes),
            index_interval_bytes: self.config.index_interval_bytes,
            synced: cleaner_config.synced,
        };
        Some(CleanerRun::new(input, keys))
    }

    /// Swaps in the segment that a run has ready, if any. Returns false if the log has changed since the run began;
    /// none of its output is used after that.
    ///
    /// # Errors
    /// A disk operation failed. The log is unchanged.
    pub fn swap_in_cleaned(
        &mut self,
        disk: &mut dyn Disk,
        run: &mut CleanerRun,
    ) -> Result<bool, StorageError> {
        let current = self.cleaner.current_run == Some(run.run_id()) && !self.sync_failed();
        let Some(ready) = run.take_ready() else {
            return Ok(current);
        };
        let Some(range) = self.segments.replaced_by(&ready).filter(|_| current) else {
            return Ok(false);
        };
        self.cleaner.finish_merge(disk, &self.dir)?;
        self.cleaner.swaps += 1;
        self.swap(disk, run.scratch(), range, ready)?;
        Ok(true)
    }

    /// Grows whenever the cleaner replaces segments: records that were read before may be gone.
    pub fn cleaner_swaps(&self) -> u64 {
        self.cleaner.swaps
    }

    /// Checkpoints the first dirty offset, after a run has finished and all its segments were swapped in.
    pub fn end_cleaning(
        &mut self,
        disk: &mut dyn Disk,
        run: &CleanerRun,
    ) -> Result<(), StorageError> {
        if self.cleaner.current_run.take() != Some(run.run_id()) {
            return Ok(());
        }
        self.cleaner.first_dirty = run.end();
        let path = self.dir.join(CLEANER_CHECKPOINT_FILE);
        let body = run.end().0.to_be_bytes();
        let checkpoint = format::seal(format::MAGIC_CLEANED, &body);
        replace(disk, &path, &checkpoint, SyncMode::No)
            .map_err(StorageError::io("write", &path))?;
        self.sync.note_written(&self.dir, path);
        Ok(())
    }

    /// Seals the active segment, so that it may be cleaned. Returns the log end.
    pub fn seal(&mut self, disk: &mut dyn Disk, cause: &str) -> Result<Offset, StorageError> {
        self.sync.check_writable(&self.dir)?;
        if self.segments.active().summary.bytes > 0 && self.pending_truncation.is_none() {
            self.try_write(disk, |log, disk| {
                log.roll_back_torn_write(disk)?;
                log.roll(disk, cause.to_owned())
            })?;
        }
        Ok(self.log_end())
    }

    fn swap(
        &mut self,
        disk: &mut dyn Disk,
        scratch: &Path,
        range: Range<usize>,
        ready: CleanedSegment,
    ) -> Result<(), StorageError> {
        let mut segment = ready.segment;
        let (base, end) = (segment.summary.base, segment.summary.end);
        let dir = self.dir.clone();
        let put = |disk: &mut dyn Disk, extension: &str| {
            let to = segment_path(&dir, base, extension);
            let renamed = disk.rename(&segment_path(scratch, base, extension), &to);
            renamed.map_err(StorageError::io("replace", &to))
        };
        if range.len() > 1 {
            put(disk, MERGED_EXT)?;
        }
        // Other batches of the same length may come in place of the old ones.
        let removed = remove_indexes(disk, &self.dir, base);
        if let Err(error) = removed.and_then(|()| put(disk, LOG_EXT)) {
            self.segments[range.start].forget_indexes();
            return Err(error);
        }
        // From here on the new segment is in effect, even if a later step fails.
        let extensions = SEGMENT_EXTS[1..].iter();
        let mut extensions =
            extensions.filter(|e| **e != TXN_INDEX_EXT || segment.summary.has_markers);
        if extensions.any(|extension| put(disk, extension).is_err()) {
            segment.forget_indexes();
        }
        segment.last_write_at = self.segments[range.end - 1].last_write_at;
        let old = self.segments.splice(range, [segment]);
        let superseded: Vec<Offset> = old.skip(1).map(|old| old.summary.base).collect();
        for base in &superseded {
            self.sync
                .paths
                .remove(&segment_path(&self.dir, *base, LOG_EXT));
        }
        self.sync.paths.insert(self.dir.clone());
        if !superseded.is_empty() {
            self.cleaner.unfinished_merge = Some((base, superseded));
        }
        self.aborted_cache.clear();
        self.gap_index.forget_from(self.log_start);
        if self.tail.first_offset().is_some_and(|first| first < end) {
            // Cached aborted records would be served without their entry in the aborted index.
            self.tail.clear();
        }
        // What cannot be removed now is removed before anything else changes segments.
        let _ = self.cleaner.finish_merge(disk, &self.dir);
        Ok(())
    }
}

impl SegmentList {
    /// The segments that a new one replaces, if all of them are there as they were.
    fn replaced_by(&self, ready: &CleanedSegment) -> Option<Range<usize>> {
        let facts = self.iter().map(|s| &s.summary);
        let sealed: Vec<_> = facts.map(|f| (f.base, f.end, f.bytes)).collect();
        let first = sealed
            .iter()
            .position(|old| Some(old) == ready.replaces.first())?;
        let range = first..first + ready.replaces.len();
        let same = sealed.get(range.clone()) == Some(&ready.replaces[..]);
        (same && range.end < self.len()).then_some(range)
    }
}

impl Segment {
    fn as_source(&self) -> SourceSegment {
        let (offset, time) = self.index_bytes();
        SourceSegment {
            base: self.summary.base,
            end: self.summary.end,
            bytes: self.summary.bytes,
            index_bytes: offset.max(time) as u64,
            header_times: self.summary.header_timestamps,
        }
    }
}
