//! A log's side of its cleaning: what may be cleaned, and how new segments take the place of old ones.
//!
//! A swap is a few renames. Any other change to the segments meanwhile (a truncation, retention, a moved log start) ends
//! the run, and its remaining output is discarded. Readers that hold bytes of an old file keep them.

use std::ops::Range;
use std::path::Path;

use klar_base::ids::{Offset, Time};

use super::groups::Source;
use super::keys::KeyMap;
use super::merged::MERGED;
use super::run::{Cleaning, Order, Ready};
use super::transactions::LastBatches;
use crate::beside::read_file;
use crate::disk::{Disk, Entry, Synced, UNFINISHED, replace};
use crate::error::StorageError;
use crate::format::{self, Fields};
use crate::log::Log;
use crate::retention::{remove_indexes, remove_segment};
use crate::segment::{ABORTED, FILES, LOG, Segment, file, known_version};
use crate::segment_list::SegmentList;
use crate::sync::SyncState;

/// Where the dirty part begins, by the name of Apache Kafka's file.
pub const CLEANED_FILE: &str = "cleaner-offset-checkpoint";

/// What a log knows of its cleaning.
#[derive(Debug, Default)]
pub(crate) struct Cleaned {
    /// Below it each key is there once.
    first_dirty: Offset,
    /// The run under way, as long as the log is what it was when the run began.
    run: Option<u64>,
    /// A merged segment and the superseded ones whose files are still there.
    leftover: Option<(Offset, Vec<Offset>)>,
    /// Segments that the cleaner has replaced since the log was opened.
    swaps: u64,
}

impl Cleaned {
    /// Ends the run under way, because segments change.
    pub fn interrupt(&mut self) {
        self.run = None;
    }

    /// Removes the files of segments that are part of a merged one by now.
    pub fn finish_merge(&mut self, disk: &mut dyn Disk, dir: &Path) -> Result<(), StorageError> {
        let Some((merged, superseded)) = &mut self.leftover else {
            return Ok(());
        };
        while let Some(base) = superseded.last() {
            remove_segment(disk, dir, *base)?;
            superseded.pop();
        }
        let path = file(dir, *merged, MERGED);
        match disk.remove(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(StorageError::io("remove", &path)(error));
            }
            _ => self.leftover = None,
        }
        Ok(())
    }

    /// Finds out where the dirty part begins, when the log is opened.
    pub fn read_cleaned(
        &mut self,
        disk: &mut dyn Disk,
        dir: &Path,
        entries: &[Entry],
    ) -> Result<(), StorageError> {
        if !entries.iter().any(|entry| entry.name == CLEANED_FILE) {
            return Ok(());
        }
        let path = dir.join(CLEANED_FILE);
        let bytes = read_file(disk, &path)?;
        let opened = bytes.map(|bytes| {
            let body = format::open(format::MAGIC_CLEANED, &bytes)?;
            Fields::new(body).i64().map(Offset)
        });
        // Without it the whole log is dirty.
        self.first_dirty = known_version(opened, &path)?.unwrap_or_default();
        Ok(())
    }

    /// The log ends at `end` now: what is written after that is dirty, also after a restart.
    pub fn cut_cleaned(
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
        let path = dir.join(CLEANED_FILE);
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
pub struct Cleanable {
    pub first_dirty: Offset,
    pub first_uncleanable: Offset,
    pub clean_bytes: u64,
    pub dirty_bytes: u64,
    /// Some of it has waited for `max.compaction.lag.ms`.
    pub overdue: bool,
}

impl Cleanable {
    /// What `min.cleanable.dirty.ratio` is compared with.
    pub fn dirty_ratio(&self) -> f64 {
        let all = self.clean_bytes + self.dirty_bytes;
        self.dirty_bytes as f64 / all.max(1) as f64
    }
}

/// By which rules a run works, beside the log's own settings.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CleaningRules {
    /// No other run of the broker has this number.
    pub run: u64,
    /// For the hashes of keys: nobody may foresee it.
    pub seed: u64,
    /// `log.cleaner.dedupe.buffer.size`.
    pub memory_bytes: u64,
    /// `log.cleaner.io.buffer.load.factor`.
    pub load_factor: f64,
    /// New files are synced before they count.
    pub synced: bool,
}

impl Log {
    /// What may be cleaned of a compacted log; `stable`: everything below is committed, and no open transaction lies there.
    /// `None` if the log is not compacted.
    pub fn cleanable(&self, now: Time, stable: Offset) -> Option<Cleanable> {
        let compaction = self.config.compaction?;
        let sealed = &self.segments[..self.segments.len() - 1];
        let first_dirty = self.cleaned.first_dirty.max(self.log_start);
        let dirty = || sealed.iter().filter(|s| s.facts.end > first_dirty);
        let young = |segment: &&Segment| {
            let latest_ms = segment.latest_ms().unwrap_or(now.as_ms());
            compaction.min_lag_ms > 0
                && latest_ms > now.as_ms().saturating_sub(compaction.min_lag_ms)
        };
        let young = dirty().find(young).map(|segment| segment.facts.base);
        let damaged = sealed.iter().find(|segment| !segment.damages.is_empty());
        let damaged = damaged.map(|segment| segment.facts.base);
        let gap = self.gaps.iter().map(|gap| gap.from).min();
        let limits = [Some(stable), young, damaged, gap];
        let limit = limits.into_iter().flatten().min().unwrap_or(stable);
        // Whole segments: the one that holds the limit stays.
        let first_uncleanable = self.segments[self.segments.segment_of(limit)].facts.base;
        let part = |from: Offset, below: Offset| {
            let inside = |s: &&Segment| s.facts.end > from && s.facts.base < below;
            let bytes = sealed.iter().filter(inside).map(|s| s.facts.bytes);
            bytes.sum::<u64>()
        };
        let since = now.as_ms().saturating_sub(compaction.max_lag_ms);
        let late = |segment: &Segment| (1..since).contains(&segment.facts.first_timestamp_ms);
        Some(Cleanable {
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
        now: Time,
        stable: Offset,
        rules: &CleaningRules,
    ) -> Option<Cleaning> {
        let compaction = self.config.compaction?;
        let cleanable = self.cleanable(now, stable)?;
        let below = cleanable.first_uncleanable;
        let sealed = self.segments[..self.segments.len() - 1].iter();
        let sources = sealed.take_while(|segment| segment.facts.end <= below);
        let sources: Vec<Source> = sources.map(Segment::source).collect();
        if sources.is_empty() || self.sync_failed() {
            return None;
        }
        // Without them aborted records would be taken for the newest of their keys.
        let aborted = self.aborted(disk, Offset::ZERO, below).ok()?;
        let dirty = u64::try_from(below - cleanable.first_dirty).unwrap_or(0);
        let memory = (rules.memory_bytes, rules.load_factor);
        let keys = KeyMap::new(dirty, memory.0, memory.1, rules.seed);
        self.cleaned.run = Some(rules.run);
        let order = Order {
            run: rules.run,
            dir: self.dir.clone(),
            // A run of a broker that was killed may still write: its directory is another one.
            scratch: self
                .dir
                .join(format!("cleaned-{:016x}{UNFINISHED}", rules.seed)),
            now,
            sources,
            first_dirty: cleanable.first_dirty,
            last_readable: stable + -1,
            aborted,
            last_batches: LastBatches::new(&self.producers),
            delete_retention_ms: compaction.delete_retention_ms,
            segment_bytes: u64::from(self.config.segment_bytes),
            index_bytes: u64::from(self.config.segment_index_bytes),
            index_interval_bytes: self.config.index_interval_bytes,
            synced: rules.synced,
        };
        Some(Cleaning::new(order, keys))
    }

    /// Puts the segment in place that a run has ready, if any. False if the log has changed since the run began: then
    /// nothing of it is taken any more.
    ///
    /// # Errors
    /// The disk refuses. The log is what it was.
    pub fn take_cleaned(
        &mut self,
        disk: &mut dyn Disk,
        cleaning: &mut Cleaning,
    ) -> Result<bool, StorageError> {
        let current = self.cleaned.run == Some(cleaning.run()) && !self.sync_failed();
        let Some(ready) = cleaning.take_ready() else {
            return Ok(current);
        };
        let Some(range) = self.segments.replaced_by(&ready).filter(|_| current) else {
            return Ok(false);
        };
        self.cleaned.finish_merge(disk, &self.dir)?;
        self.cleaned.swaps += 1;
        self.swap(disk, cleaning.scratch(), range, ready)?;
        Ok(true)
    }

    /// Grows whenever the cleaner replaces segments: records that were read before may be gone.
    pub fn cleaner_swaps(&self) -> u64 {
        self.cleaned.swaps
    }

    /// A run is over and everything it had ready was taken.
    pub fn end_cleaning(
        &mut self,
        disk: &mut dyn Disk,
        cleaning: &Cleaning,
    ) -> Result<(), StorageError> {
        if self.cleaned.run.take() != Some(cleaning.run()) {
            return Ok(());
        }
        self.cleaned.first_dirty = cleaning.end();
        let path = self.dir.join(CLEANED_FILE);
        let body = cleaning.end().0.to_be_bytes();
        let checkpoint = format::seal(format::MAGIC_CLEANED, &body);
        replace(disk, &path, &checkpoint, Synced::No).map_err(StorageError::io("write", &path))?;
        self.sync.note_written(&self.dir, path);
        Ok(())
    }

    /// Seals the active segment, so that it may be cleaned. Returns the log end.
    pub fn seal(&mut self, disk: &mut dyn Disk, cause: &str) -> Result<Offset, StorageError> {
        self.sync.check_writable(&self.dir)?;
        if self.segments.active().facts.bytes > 0 && self.unfinished_cut.is_none() {
            self.attempt(disk, |log, disk| {
                log.roll_back_torn(disk)?;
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
        ready: Ready,
    ) -> Result<(), StorageError> {
        let mut segment = ready.segment;
        let (base, end) = (segment.facts.base, segment.facts.end);
        let dir = self.dir.clone();
        let put = |disk: &mut dyn Disk, ending: &str| {
            let to = file(&dir, base, ending);
            let renamed = disk.rename(&file(scratch, base, ending), &to);
            renamed.map_err(StorageError::io("replace", &to))
        };
        if range.len() > 1 {
            put(disk, MERGED)?;
        }
        // Other batches of the same length may come in place of the old ones.
        let removed = remove_indexes(disk, &self.dir, base);
        if let Err(error) = removed.and_then(|()| put(disk, LOG)) {
            self.segments[range.start].forget_indexes();
            return Err(error);
        }
        // From here on the new segment counts, whatever happens.
        let endings = FILES[1..].iter();
        let mut endings = endings.filter(|e| **e != ABORTED || segment.facts.has_markers);
        if endings.any(|ending| put(disk, ending).is_err()) {
            segment.forget_indexes();
        }
        segment.written = self.segments[range.end - 1].written;
        let old = self.segments.splice(range, [segment]);
        let superseded: Vec<Offset> = old.skip(1).map(|old| old.facts.base).collect();
        for base in &superseded {
            self.sync.paths.remove(&file(&self.dir, *base, LOG));
        }
        self.sync.paths.insert(self.dir.clone());
        if !superseded.is_empty() {
            self.cleaned.leftover = Some((base, superseded));
        }
        self.aborted_read.clear();
        if self.tail.first().is_some_and(|first| first < end) {
            // Aborted records in memory would be given out without the list that says so.
            self.tail.clear();
        }
        // What cannot be removed now is removed before anything else changes segments.
        let _ = self.cleaned.finish_merge(disk, &self.dir);
        Ok(())
    }
}

impl SegmentList {
    /// The segments that a new one replaces, if all of them are there as they were.
    fn replaced_by(&self, ready: &Ready) -> Option<Range<usize>> {
        let facts = self.iter().map(|s| &s.facts);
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
    fn source(&self) -> Source {
        let (offset, time) = self.index_bytes();
        Source {
            base: self.facts.base,
            end: self.facts.end,
            bytes: self.facts.bytes,
            index_bytes: offset.max(time) as u64,
            header_times: self.facts.header_times,
        }
    }
}
