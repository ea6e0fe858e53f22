//! One run of the cleaner over a log: two walks over its sealed segments, a piece at a time.
//!
//! The first walk notes where each key of the dirty part was written last. The second one copies the retained records of
//! all segments into new ones, and hands each over when it is whole. Keys that do not fit the map are left for the next
//! run. Nothing here changes the log: its owner puts the new segments in place (`swap`).

use std::collections::VecDeque;
use std::ops::Range;
use std::path::PathBuf;

use klar_base::ids::{Offset, Time};
use klar_base::plants::{Plant, planted};
use klar_wire::records::{
    BatchHeader, BatchView, Horizon, MAX_DECOMPRESSED_BYTES, RecordSummary, emptied, filtered,
};

use super::groups::{Source, groups};
use super::keys::KeyMap;
use super::merged::{MERGED, Merged};
use super::output::Output;
use super::transactions::{LastBatches, Transactions};
use crate::aborted::AbortedTransaction;
use crate::disk::{Disk, Synced, write_new};
use crate::offset_index::HeaderTimes;
use crate::scan::Window;
use crate::segment::{LOG, Segment, file};

/// Bytes of a segment that are read and written without a look at anything else.
const PIECE_BYTES: u64 = 1024 * 1024;

/// What a run works on, as it was when the run began.
#[derive(Debug)]
pub(super) struct Order {
    pub run: u64,
    /// The log's directory.
    pub dir: PathBuf,
    /// Where new segments are written: a directory inside the log's.
    pub scratch: PathBuf,
    pub now: Time,
    /// Every sealed segment that may be cleaned, from the log's first on.
    pub sources: Vec<Source>,
    pub first_dirty: Offset,
    /// The last offset that consumers can be sure to read. Its record stays, as it would in Kafka's active segment:
    /// consumers wait for it to know that they have reached the end.
    pub last_readable: Offset,
    /// By their markers.
    pub aborted: Vec<AbortedTransaction>,
    pub last_batches: LastBatches,
    pub delete_retention_ms: i64,
    pub segment_bytes: u64,
    pub index_bytes: u64,
    pub index_interval_bytes: u32,
    /// New files are synced before they count.
    pub synced: bool,
}

/// What a run has read and what is left of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CleaningTally {
    pub bytes_before: u64,
    pub bytes_after: u64,
    pub records_before: u64,
    pub records_after: u64,
}

/// A segment that is whole, on its disk, and not part of the log yet.
#[derive(Debug)]
pub(super) struct Ready {
    pub segment: Segment,
    /// Base, end and bytes of the segments that it replaces.
    pub replaces: Vec<(Offset, Offset, u64)>,
}

/// One run of the cleaner. See the module.
pub struct Cleaning {
    order: Order,
    keys: KeyMap,
    transactions: Transactions,
    /// Every key of the dirty part before it is in the map.
    end: Offset,
    /// The segment being read, the position in it, and the offset due there.
    at: (usize, u64, Offset),
    /// Groups of segments that are still to be copied; `None` while keys are noted.
    groups: Option<VecDeque<Range<usize>>>,
    output: Option<Output>,
    /// Checksum of what was read for `output`.
    read: crc32fast::Hasher,
    ready: Option<Ready>,
    failure: Option<String>,
    tally: CleaningTally,
    /// Bytes read, of all that there are to read in both walks.
    progress: (u64, u64),
    moved: u64,
}

impl std::fmt::Debug for Cleaning {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cleaning")
            .field("run", &self.order.run)
            .field("dir", &self.order.dir)
            .field("progress", &self.progress)
            .finish_non_exhaustive()
    }
}

impl Cleaning {
    pub(super) fn new(order: Order, keys: KeyMap) -> Cleaning {
        let dirty = order.sources.iter().filter(|s| s.end > order.first_dirty);
        let dirty: u64 = dirty.map(|source| source.bytes).sum();
        let all: u64 = order.sources.iter().map(|source| source.bytes).sum();
        let first = order
            .sources
            .partition_point(|s| s.end <= order.first_dirty);
        let due = order.sources.get(first).map_or(Offset::ZERO, |s| s.base);
        // Earlier markers are not read again: their transactions would never end, and hide what a producer wrote since.
        let ended = order.aborted.partition_point(|one| one.marker < due);
        Cleaning {
            transactions: Transactions::new(&order.aborted[ended..]),
            end: order.first_dirty,
            at: (first, 0, due),
            groups: None,
            output: None,
            read: crc32fast::Hasher::new(),
            ready: None,
            failure: None,
            tally: CleaningTally::default(),
            progress: (0, dirty + all),
            moved: 0,
            order,
            keys,
        }
    }

    /// Goes on until about this many bytes were read, a new segment is ready, or `goes_on` says no. To be called where
    /// it may block, and followed by whatever takes the run on the log's thread.
    pub fn step(&mut self, disk: &mut dyn Disk, most_bytes: u64, goes_on: impl Fn() -> bool) {
        let mut left = most_bytes;
        while left > 0 && self.ready.is_none() && !self.is_over() && goes_on() {
            let before = self.progress.0;
            let done = match self.groups {
                None => self.note_keys(disk, left.min(PIECE_BYTES)),
                Some(_) => self.copy(disk, left.min(PIECE_BYTES)),
            };
            if let Err(why) = done {
                self.failure = Some(why);
            }
            left = left.saturating_sub((self.progress.0 - before).max(1));
        }
    }

    /// Names the run among those of its broker.
    pub fn run(&self) -> u64 {
        self.order.run
    }

    /// Whether it has nothing more to do, for it is done or has failed.
    pub fn is_over(&self) -> bool {
        let done = self.groups.as_ref().is_some_and(VecDeque::is_empty);
        self.failure.is_some() || done
    }

    /// Why it cannot go on.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// How far it is, in thousandths.
    pub fn progress(&self) -> u16 {
        let (done, all) = self.progress;
        u16::try_from(done.min(all) * 1_000 / all.max(1)).unwrap_or(1_000)
    }

    /// The end of the last segment that it may rewrite.
    pub fn limit(&self) -> Offset {
        let last = self.order.sources.last();
        last.map_or(Offset::ZERO, |source| source.end)
    }

    /// The offset it reads next.
    pub fn position(&self) -> Offset {
        self.at.2
    }

    /// What came of it so far.
    pub fn tally(&self) -> CleaningTally {
        self.tally
    }

    /// Bytes read and written since the last call.
    pub fn take_moved_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.moved)
    }

    /// Below it each key is there once when the run is over.
    pub(super) fn end(&self) -> Offset {
        self.end
    }

    pub(super) fn scratch(&self) -> &std::path::Path {
        &self.order.scratch
    }

    pub(super) fn take_ready(&mut self) -> Option<Ready> {
        self.ready.take()
    }

    /// Removes what it has written and nobody took. What stays is removed when the log is opened next.
    pub fn discard(&self, disk: &mut dyn Disk) {
        let _ = disk.remove_dir_all(&self.order.scratch);
    }

    /// Notes the keys of the next piece of the dirty part.
    fn note_keys(&mut self, disk: &mut dyn Disk, piece_bytes: u64) -> Result<(), String> {
        let (n, mut position, mut due) = self.at;
        let Some(source) = self.order.sources.get(n).copied() else {
            let read = self.order.sources.last().map_or(self.end, |last| last.end);
            self.end = self.end.max(read);
            self.begin_to_copy();
            return Ok(());
        };
        let path = file(&self.order.dir, source.base, LOG);
        let mut window = Window::new(disk, &path, source.bytes);
        let from = position;
        let mut full = false;
        while position < source.bytes && position - from < piece_bytes && !full {
            let batch = sound(&mut window, position, due)?;
            full = !note_batch(
                &batch,
                self.order.first_dirty,
                &mut self.transactions,
                &mut self.keys,
                &mut self.end,
            );
            position += batch.bytes().len() as u64;
            due = batch.header().next_offset();
        }
        self.on_read(position - from);
        self.at = if position < source.bytes {
            (n, position, due)
        } else {
            (n + 1, 0, source.end)
        };
        if full {
            self.begin_to_copy();
        }
        Ok(())
    }

    fn on_read(&mut self, bytes: u64) {
        self.progress.0 += bytes;
        self.moved += bytes;
    }

    /// Every key that fits is noted: whatever the map does not reach stays as it is.
    fn begin_to_copy(&mut self) {
        let sources = &mut self.order.sources;
        sources.retain(|source| source.base < self.end);
        let (bytes, index_bytes) = (self.order.segment_bytes, self.order.index_bytes);
        self.groups = Some(groups(sources, bytes, index_bytes).into());
        let first = sources.first().map_or(Offset::ZERO, |source| source.base);
        self.at = (0, 0, first);
        self.transactions = Transactions::new(&self.order.aborted);
        let all: u64 = sources.iter().map(|source| source.bytes).sum();
        self.progress.1 = self.progress.0 + all;
    }

    /// Copies what stays of the next piece.
    fn copy(&mut self, disk: &mut dyn Disk, piece_bytes: u64) -> Result<(), String> {
        let (n, mut position, mut due) = self.at;
        let group = self.groups.as_ref().and_then(|groups| groups.front());
        let Some(group) = group.cloned() else {
            return Ok(());
        };
        let source = self.order.sources[n];
        let mut output = match self.output.take() {
            Some(output) => output,
            None => self.begin_output(disk, source.base)?,
        };
        let path = file(&self.order.dir, source.base, LOG);
        let mut window = Window::new(disk, &path, source.bytes);
        let from = position;
        while position < source.bytes && position - from < piece_bytes {
            let batch = sound(&mut window, position, due)?;
            self.read.update(batch.bytes());
            self.copy_batch(&batch, &mut output, source.header_times);
            position += batch.bytes().len() as u64;
            due = batch.header().next_offset();
        }
        self.on_read(position - from);
        let written = output.write(disk);
        self.moved += written.map_err(|error| self.cannot("write", &error))?;
        self.at = if position < source.bytes {
            (n, position, due)
        } else {
            (n + 1, 0, source.end)
        };
        self.output = Some(output);
        if self.at.0 == group.end {
            self.end_group(disk, group)
        } else {
            Ok(())
        }
    }

    fn cannot(&self, doing: &str, error: &std::io::Error) -> String {
        format!(
            "cannot {doing} in {}: {error}",
            self.order.scratch.display()
        )
    }

    fn begin_output(&mut self, disk: &mut dyn Disk, base: Offset) -> Result<Output, String> {
        let scratch = &self.order.scratch;
        let made = disk.create_dir_all(scratch);
        made.map_err(|error| self.cannot("begin", &error))?;
        self.read = crc32fast::Hasher::new();
        let every = self.order.index_interval_bytes;
        Ok(Output::new(scratch, base, self.order.now, every))
    }

    fn copy_batch(&mut self, batch: &BatchView<'_>, output: &mut Output, times: HeaderTimes) {
        let header = batch.header();
        let before = u64::try_from(header.record_count).unwrap_or(0);
        self.tally.records_before += before;
        let control = header.is_control();
        let needless = if control {
            self.transactions.on_marker(batch)
        } else {
            self.transactions.on_batch(header)
        };
        // A marker that is the last word of a producer stays, for its epoch fences earlier ones.
        let needed = self.order.last_batches.need(header);
        let goes = needless && (!control || self.is_past_horizon(header) && !needed);
        let horizon = Horizon {
            at_ms: (self.order.now.as_ms()).saturating_add(self.order.delete_retention_ms),
            always: control && needless,
        };
        let aborted = needless && !control;
        let keep = |record: &RecordSummary<'_>| {
            let is_last = record.offset == self.order.last_readable && !aborted;
            is_last || !goes && (control || self.stays(header, record))
        };
        let believed = times == HeaderTimes::Right;
        let Ok(left) = filtered(batch, horizon, MAX_DECOMPRESSED_BYTES, keep) else {
            // Whatever is in it, nobody can say that it is not needed.
            self.tally.records_after += before;
            return output.keep(batch.bytes(), believed);
        };
        self.tally.records_after += u64::try_from(left.records).unwrap_or(0);
        match left.batch {
            Some(fewer) => output.keep(&fewer, true),
            None if left.records > 0 => output.keep(batch.bytes(), believed),
            None if needed => output.keep(&emptied(header), true),
            None => output.leave_out(header),
        }
        if control && left.records > 0 {
            let aborted = &self.order.aborted;
            let marked = aborted.binary_search_by_key(&header.base_offset, |one| one.marker);
            output.note_aborted(marked.ok().map(|at| aborted[at]));
        }
    }

    fn is_past_horizon(&self, header: &BatchHeader) -> bool {
        header.has_delete_horizon() && header.base_timestamp_ms <= self.order.now.as_ms()
    }

    /// Whether a record is the newest of its key, and no tombstone that every reader has had time to see.
    fn stays(&self, header: &BatchHeader, record: &RecordSummary<'_>) -> bool {
        if record.offset >= self.end {
            return true;
        }
        let Some(key) = record.key else {
            // From before the topic was compacted: nothing says what it is the newest of.
            return false;
        };
        let expired = self.is_past_horizon(header) || planted(Plant::DropsTombstonesEarly);
        let newest = self.keys.latest(key).is_none_or(|at| {
            if planted(Plant::KeepsOlderValue) {
                record.offset < at
            } else {
                record.offset >= at
            }
        });
        newest && (record.value_bytes.is_some() || !expired)
    }

    /// Makes the new segment whole, unless it says what the old one does.
    fn end_group(&mut self, disk: &mut dyn Disk, group: Range<usize>) -> Result<(), String> {
        let Some(mut output) = self.output.take() else {
            return Ok(());
        };
        let finished = output.finish(disk);
        let checksum = finished.map_err(|error| self.cannot("write", &error))?;
        let sources = &self.order.sources[group];
        let bytes: u64 = sources.iter().map(|source| source.bytes).sum();
        let facts = output.segment.facts;
        self.tally.bytes_before += bytes;
        self.tally.bytes_after += facts.bytes;
        let same = sources.len() == 1 && facts.bytes == bytes;
        if same && checksum == self.read.clone().finalize() || facts.bytes == 0 {
            self.drop_first_group();
            return Ok(());
        }
        let merged = Merged {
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
        written.map_err(|error| self.cannot("finish", &error))?;
        self.ready = Some(Ready {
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

    /// Writes what stands beside the new segment, and syncs what must not be torn.
    fn seal(
        &self,
        disk: &mut dyn Disk,
        segment: &mut Segment,
        merged: Option<Merged>,
    ) -> std::io::Result<()> {
        let scratch = &self.order.scratch;
        let synced = if self.order.synced && !planted(Plant::SwapsUnsynced) {
            Synced::Yes
        } else {
            Synced::No
        };
        // Without indexes it serves as well: they are made anew when somebody needs them.
        if segment.write_indexes(disk, scratch, true).is_err() {
            segment.forget_indexes();
        }
        if let Some(merged) = merged {
            let path = file(scratch, merged.base, MERGED);
            write_new(disk, &path, &merged.to_file(), synced)?;
        }
        match synced {
            Synced::Yes => disk.sync(&segment.path(scratch)),
            Synced::No => Ok(()),
        }
    }
}

/// The batch at a position, if it is whole and the one that is due.
fn sound<'a>(
    window: &'a mut Window<'_>,
    position: u64,
    due: Offset,
) -> Result<BatchView<'a>, String> {
    let batch = window.batch(position).map_err(|error| error.to_string())?;
    let batch = batch.map_err(|error| format!("at offset {due}: {error}"))?;
    let header = batch.header();
    if header.base_offset == due && header.next_offset() > due && batch.crc_ok() {
        Ok(batch)
    } else {
        Err(format!("the batch at offset {due} is damaged"))
    }
}

/// Puts the keys of a batch into the map, as far as there is room; false if one had none. Everything before `end` is in
/// it afterwards.
fn note_batch(
    batch: &BatchView<'_>,
    first_dirty: Offset,
    transactions: &mut Transactions,
    keys: &mut KeyMap,
    end: &mut Offset,
) -> bool {
    let header = batch.header();
    let readable = match header.is_control() {
        true => {
            transactions.on_marker(batch);
            None
        }
        false if transactions.on_batch(header) || header.next_offset() <= first_dirty => None,
        // One that does not unpack stays whole, and so does what its keys had before.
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
