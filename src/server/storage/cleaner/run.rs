//! One run of the cleaner over a log: two passes over its sealed segments, in chunks.
//!
//! The first pass records the latest offset of each key in the dirty section. The second copies the retained records of
//! all segments into new ones, and hands over each when it is complete. Keys that do not fit the offset map are left
//! for the next run. Nothing here changes the log: its owner swaps in the new segments (`swap`).

use std::collections::VecDeque;
use std::ops::Range;
use std::path::PathBuf;

use klar_base::ids::Offset;
use klar_base::plants::{PlantedBug, is_planted};
use klar_base::wall_clock::WallTime;
use klar_protocol::records::{
    BatchHeader, BatchView, DeleteHorizon, MAX_DECOMPRESSED_BYTES, RecordSummary, filter_batch,
    without_records,
};

use super::groups::{SourceSegment, group_segments};
use super::merged::{MERGED_EXT, MergeMarker};
use super::offset_map::OffsetMap;
use super::output::OutputSegment;
use super::transactions::{CleanerTransactions, LastProducerBatches};
use crate::aborted::AbortedTransaction;
use crate::disk::{Disk, SyncMode, write_new};
use crate::offset_index::HeaderTimestamps;
use crate::scan::FileWindow;
use crate::segment::{LOG_EXT, Segment, segment_path};

/// Bytes that are processed between two checks for cancellation.
const CHUNK_BYTES: u64 = 1024 * 1024;

/// The input of a run, captured when it began.
#[derive(Debug)]
pub(super) struct CleanerInput {
    pub run_id: u64,
    /// The log's directory.
    pub dir: PathBuf,
    /// Where new segments are written: a directory inside the log's.
    pub scratch: PathBuf,
    pub now: WallTime,
    /// Every sealed segment that may be cleaned, from the log's first on.
    pub sources: Vec<SourceSegment>,
    pub first_dirty: Offset,
    /// The last offset that consumers can be sure to read. Its record stays, as it would in Kafka's active segment:
    /// consumers wait for it to know that they have reached the end.
    pub last_readable: Offset,
    /// Sorted by marker offset.
    pub aborted: Vec<AbortedTransaction>,
    pub last_batches: LastProducerBatches,
    pub delete_retention_ms: i64,
    pub segment_bytes: u64,
    pub index_bytes: u64,
    pub index_interval_bytes: u32,
    /// Whether new files are synced before they are swapped in.
    pub synced: bool,
}

/// Bytes and records before and after cleaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CleanerStats {
    pub bytes_before: u64,
    pub bytes_after: u64,
    pub records_before: u64,
    pub records_after: u64,
}

/// A segment that is completely written but not yet part of the log.
#[derive(Debug)]
pub(super) struct CleanedSegment {
    pub segment: Segment,
    /// Base, end and bytes of the segments that it replaces.
    pub replaces: Vec<(Offset, Offset, u64)>,
}

/// One run of the cleaner. See the module.
pub struct CleanerRun {
    input: CleanerInput,
    keys: OffsetMap,
    transactions: CleanerTransactions,
    /// Every key of the dirty part before it is in the map.
    end: Offset,
    /// The index of the segment being read, the position in it, and the offset expected there.
    cursor: (usize, u64, Offset),
    /// Groups of segments that are still to be copied; `None` during the first pass.
    groups: Option<VecDeque<Range<usize>>>,
    output: Option<OutputSegment>,
    /// Checksum of what was read for `output`.
    input_checksum: crc32fast::Hasher,
    ready: Option<CleanedSegment>,
    failure: Option<String>,
    stats: CleanerStats,
    /// Bytes read so far, and the total for both passes.
    progress: (u64, u64),
    io_bytes: u64,
}

impl std::fmt::Debug for CleanerRun {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CleanerRun")
            .field("run", &self.input.run_id)
            .field("dir", &self.input.dir)
            .field("progress", &self.progress)
            .finish_non_exhaustive()
    }
}

impl CleanerRun {
    pub(super) fn new(input: CleanerInput, keys: OffsetMap) -> CleanerRun {
        let dirty = input.sources.iter().filter(|s| s.end > input.first_dirty);
        let dirty: u64 = dirty.map(|source| source.bytes).sum();
        let all: u64 = input.sources.iter().map(|source| source.bytes).sum();
        let first = input
            .sources
            .partition_point(|s| s.end <= input.first_dirty);
        let expected = input.sources.get(first).map_or(Offset::ZERO, |s| s.base);
        // Skip transactions whose marker precedes the dirty section: they would never be seen to end, and would hide
        // the producer's later records.
        let ended = input
            .aborted
            .partition_point(|one| one.marker_offset < expected);
        CleanerRun {
            transactions: CleanerTransactions::new(&input.aborted[ended..]),
            end: input.first_dirty,
            cursor: (first, 0, expected),
            groups: None,
            output: None,
            input_checksum: crc32fast::Hasher::new(),
            ready: None,
            failure: None,
            stats: CleanerStats::default(),
            progress: (0, dirty + all),
            io_bytes: 0,
            input,
            keys,
        }
    }

    /// Works until about `max_bytes` were read, a new segment is ready, or `should_continue` returns false. It blocks.
    /// Afterwards, hand the run back to the log's thread.
    pub fn step(
        &mut self,
        disk: &mut dyn Disk,
        max_bytes: u64,
        should_continue: impl Fn() -> bool,
    ) {
        let mut left = max_bytes;
        while left > 0 && self.ready.is_none() && !self.is_finished() && should_continue() {
            let before = self.progress.0;
            let done = match self.groups {
                None => self.map_next_chunk(disk, left.min(CHUNK_BYTES)),
                Some(_) => self.copy_next_chunk(disk, left.min(CHUNK_BYTES)),
            };
            if let Err(why) = done {
                self.failure = Some(why);
            }
            left = left.saturating_sub((self.progress.0 - before).max(1));
        }
    }

    /// Identifies the run within its broker.
    pub fn run_id(&self) -> u64 {
        self.input.run_id
    }

    /// Whether the run has completed or failed.
    pub fn is_finished(&self) -> bool {
        let done = self.groups.as_ref().is_some_and(VecDeque::is_empty);
        self.failure.is_some() || done
    }

    /// Why the run failed, if it did.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Progress in thousandths.
    pub fn progress(&self) -> u16 {
        let (done, all) = self.progress;
        u16::try_from(done.min(all) * 1_000 / all.max(1)).unwrap_or(1_000)
    }

    /// The end of the last segment that it may rewrite.
    pub fn limit(&self) -> Offset {
        let last = self.input.sources.last();
        last.map_or(Offset::ZERO, |source| source.end)
    }

    /// The offset it reads next.
    pub fn position(&self) -> Offset {
        self.cursor.2
    }

    pub fn stats(&self) -> CleanerStats {
        self.stats
    }

    /// Bytes read and written since the last call.
    pub fn take_io_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.io_bytes)
    }

    /// Once the run has finished, each key occurs only once below this offset.
    pub(super) fn end(&self) -> Offset {
        self.end
    }

    pub(super) fn scratch(&self) -> &std::path::Path {
        &self.input.scratch
    }

    pub(super) fn take_ready(&mut self) -> Option<CleanedSegment> {
        self.ready.take()
    }

    /// Removes output that was not swapped in. If that fails, it is removed when the log is next opened.
    pub fn discard(&self, disk: &mut dyn Disk) {
        let _ = disk.remove_dir_all(&self.input.scratch);
    }

    /// Adds the keys of the next chunk of the dirty section to the offset map.
    fn map_next_chunk(&mut self, disk: &mut dyn Disk, chunk_bytes: u64) -> Result<(), String> {
        let (n, mut position, mut expected) = self.cursor;
        let Some(source) = self.input.sources.get(n).copied() else {
            let read = self.input.sources.last().map_or(self.end, |last| last.end);
            self.end = self.end.max(read);
            self.begin_copy_pass();
            return Ok(());
        };
        let path = segment_path(&self.input.dir, source.base, LOG_EXT);
        let mut window = FileWindow::new(disk, &path, source.bytes);
        let from = position;
        let mut full = false;
        while position < source.bytes && position - from < chunk_bytes && !full {
            let batch = read_valid_batch(&mut window, position, expected)?;
            full = !map_batch_keys(
                &batch,
                self.input.first_dirty,
                &mut self.transactions,
                &mut self.keys,
                &mut self.end,
            );
            position += batch.bytes().len() as u64;
            expected = batch.header().next_offset();
        }
        self.on_read(position - from);
        self.cursor = if position < source.bytes {
            (n, position, expected)
        } else {
            (n + 1, 0, source.end)
        };
        if full {
            self.begin_copy_pass();
        }
        Ok(())
    }

    fn on_read(&mut self, bytes: u64) {
        self.progress.0 += bytes;
        self.io_bytes += bytes;
    }

    /// Starts the second pass. Segments beyond the reach of the offset map stay unchanged.
    fn begin_copy_pass(&mut self) {
        let sources = &mut self.input.sources;
        sources.retain(|source| source.base < self.end);
        let (bytes, index_bytes) = (self.input.segment_bytes, self.input.index_bytes);
        self.groups = Some(group_segments(sources, bytes, index_bytes).into());
        let first = sources.first().map_or(Offset::ZERO, |source| source.base);
        self.cursor = (0, 0, first);
        self.transactions = CleanerTransactions::new(&self.input.aborted);
        let all: u64 = sources.iter().map(|source| source.bytes).sum();
        self.progress.1 = self.progress.0 + all;
    }

    /// Copies the retained records of the next chunk.
    fn copy_next_chunk(&mut self, disk: &mut dyn Disk, chunk_bytes: u64) -> Result<(), String> {
        let (n, mut position, mut expected) = self.cursor;
        let group = self.groups.as_ref().and_then(|groups| groups.front());
        let Some(group) = group.cloned() else {
            return Ok(());
        };
        let source = self.input.sources[n];
        let mut output = match self.output.take() {
            Some(output) => output,
            None => self.begin_output(disk, source.base)?,
        };
        let path = segment_path(&self.input.dir, source.base, LOG_EXT);
        let mut window = FileWindow::new(disk, &path, source.bytes);
        let from = position;
        while position < source.bytes && position - from < chunk_bytes {
            let batch = read_valid_batch(&mut window, position, expected)?;
            self.input_checksum.update(batch.bytes());
            self.copy_batch(&batch, &mut output, source.header_times);
            position += batch.bytes().len() as u64;
            expected = batch.header().next_offset();
        }
        self.on_read(position - from);
        let written = output.write(disk);
        self.io_bytes += written.map_err(|error| self.describe_error("write", &error))?;
        self.cursor = if position < source.bytes {
            (n, position, expected)
        } else {
            (n + 1, 0, source.end)
        };
        self.output = Some(output);
        if self.cursor.0 == group.end {
            self.end_group(disk, group)
        } else {
            Ok(())
        }
    }

    fn describe_error(&self, action: &str, error: &std::io::Error) -> String {
        format!(
            "cannot {action} in {}: {error}",
            self.input.scratch.display()
        )
    }

    fn begin_output(&mut self, disk: &mut dyn Disk, base: Offset) -> Result<OutputSegment, String> {
        let scratch = &self.input.scratch;
        let made = disk.create_dir_all(scratch);
        made.map_err(|error| self.describe_error("begin", &error))?;
        self.input_checksum = crc32fast::Hasher::new();
        let every = self.input.index_interval_bytes;
        Ok(OutputSegment::new(scratch, base, self.input.now, every))
    }

    fn copy_batch(
        &mut self,
        batch: &BatchView<'_>,
        output: &mut OutputSegment,
        times: HeaderTimestamps,
    ) {
        let header = batch.header();
        let before = u64::try_from(header.record_count).unwrap_or(0);
        self.stats.records_before += before;
        let control = header.is_control();
        let discardable = if control {
            self.transactions.on_marker(batch)
        } else {
            self.transactions.on_batch(header)
        };
        // A marker that is a producer's last batch is kept, because its epoch fences earlier ones.
        let needed = self.input.last_batches.is_needed(header);
        let discard = discardable && (!control || self.is_past_horizon(header) && !needed);
        let horizon = DeleteHorizon {
            at_ms: (self.input.now.as_ms()).saturating_add(self.input.delete_retention_ms),
            always: control && discardable,
        };
        let aborted = discardable && !control;
        let keep = |record: &RecordSummary<'_>| {
            let is_last = record.offset == self.input.last_readable && !aborted;
            is_last || !discard && (control || self.should_retain(header, record))
        };
        let timestamp_trusted = times == HeaderTimestamps::Correct;
        let Ok(left) = filter_batch(batch, horizon, MAX_DECOMPRESSED_BYTES, keep) else {
            // The batch cannot be decoded, so it is kept whole.
            self.stats.records_after += before;
            return output.keep(batch.bytes(), timestamp_trusted);
        };
        self.stats.records_after += u64::try_from(left.records).unwrap_or(0);
        match left.batch {
            Some(rewritten) => output.keep(&rewritten, true),
            None if left.records > 0 => output.keep(batch.bytes(), timestamp_trusted),
            None if needed => output.keep(&without_records(header), true),
            None => output.discard(header),
        }
        if control && left.records > 0 {
            let aborted = &self.input.aborted;
            let marked = aborted.binary_search_by_key(&header.base_offset, |one| one.marker_offset);
            output.record_aborted(marked.ok().map(|at| aborted[at]));
        }
    }

    fn is_past_horizon(&self, header: &BatchHeader) -> bool {
        header.has_delete_horizon() && header.base_timestamp_ms <= self.input.now.as_ms()
    }

    /// Whether a record is the newest of its key and is not an expired tombstone.
    fn should_retain(&self, header: &BatchHeader, record: &RecordSummary<'_>) -> bool {
        if record.offset >= self.end {
            return true;
        }
        let Some(key) = record.key else {
            // A record without a key was written before the topic became compacted.
            return false;
        };
        let expired = self.is_past_horizon(header) || is_planted(PlantedBug::DropsTombstonesEarly);
        let newest = self.keys.latest(key).is_none_or(|at| {
            if is_planted(PlantedBug::KeepsOlderValue) {
                record.offset < at
            } else {
                record.offset >= at
            }
        });
        newest && (record.value_bytes.is_some() || !expired)
    }

    /// Completes the new segment, unless it is identical to the old one.
    fn end_group(&mut self, disk: &mut dyn Disk, group: Range<usize>) -> Result<(), String> {
        let Some(mut output) = self.output.take() else {
            return Ok(());
        };
        let finished = output.finish(disk);
        let checksum = finished.map_err(|error| self.describe_error("write", &error))?;
        let sources = &self.input.sources[group];
        let bytes: u64 = sources.iter().map(|source| source.bytes).sum();
        let facts = output.segment.summary;
        self.stats.bytes_before += bytes;
        self.stats.bytes_after += facts.bytes;
        let same = sources.len() == 1 && facts.bytes == bytes;
        if same && checksum == self.input_checksum.clone().finalize() || facts.bytes == 0 {
            self.drop_first_group();
            return Ok(());
        }
        let merged = MergeMarker {
            base: facts.base,
            end: facts.end,
            bytes: facts.bytes,
            checksum,
        };
        let replaces = sources.iter().map(|s| (s.base, s.end, s.bytes)).collect();
        let written = self.seal(
            disk,
            &mut output.segment,
            (sources.len() > 1).then_some(merged),
        );
        written.map_err(|error| self.describe_error("finish", &error))?;
        self.ready = Some(CleanedSegment {
            segment: output.segment,
            replaces,
        });
        self.drop_first_group();
        Ok(())
    }

    fn drop_first_group(&mut self) {
        if let Some(groups) = &mut self.groups {
            groups.pop_front();
        }
    }

    /// Writes the new segment's indexes and merge marker, and syncs the files that must not be torn.
    fn seal(
        &self,
        disk: &mut dyn Disk,
        segment: &mut Segment,
        merged: Option<MergeMarker>,
    ) -> std::io::Result<()> {
        let scratch = &self.input.scratch;
        let synced = if self.input.synced && !is_planted(PlantedBug::SwapsUnsynced) {
            SyncMode::Yes
        } else {
            SyncMode::No
        };
        // Indexes are optional: they are rebuilt on demand.
        if segment.write_indexes(disk, scratch, true).is_err() {
            segment.forget_indexes();
        }
        if let Some(merged) = merged {
            let path = segment_path(scratch, merged.base, MERGED_EXT);
            write_new(disk, &path, &merged.to_file(), synced)?;
        }
        match synced {
            SyncMode::Yes => disk.sync(&segment.path(scratch)),
            SyncMode::No => Ok(()),
        }
    }
}

/// Reads the batch at a position and checks its CRC and base offset.
fn read_valid_batch<'a>(
    window: &'a mut FileWindow<'_>,
    position: u64,
    expected: Offset,
) -> Result<BatchView<'a>, String> {
    let batch = window.batch(position).map_err(|error| error.to_string())?;
    let batch = batch.map_err(|error| format!("at offset {expected}: {error}"))?;
    let header = batch.header();
    if header.base_offset == expected && header.next_offset() > expected && batch.crc_ok() {
        Ok(batch)
    } else {
        Err(format!("the batch at offset {expected} is damaged"))
    }
}

/// Adds a batch's keys to the map. Returns false if the map is full. Afterwards the map covers everything before `end`.
fn map_batch_keys(
    batch: &BatchView<'_>,
    first_dirty: Offset,
    transactions: &mut CleanerTransactions,
    keys: &mut OffsetMap,
    end: &mut Offset,
) -> bool {
    let header = batch.header();
    let readable = match header.is_control() {
        true => {
            transactions.on_marker(batch);
            None
        }
        false if transactions.on_batch(header) || header.next_offset() <= first_dirty => None,
        // A batch that does not decompress is kept whole, and so are the earlier values of its keys.
        false => batch.records(MAX_DECOMPRESSED_BYTES).ok(),
    };
    if let Some(mut records) = readable {
        while let Ok(Some(record)) = records.next_summary() {
            let Some(key) = record.key.filter(|_| record.offset >= first_dirty) else {
                continue;
            };
            if !keys.put(key, record.offset) {
                *end = record.offset.max(*end);
                return false;
            }
        }
    }
    *end = header.next_offset().max(*end);
    true
}
