//! One lane: a cell for each record in a range of offsets. When the range moves, it keeps the cells it has.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex, ProducerId};
use klar_model::{
    CellKind, KEY_BYTES, KeyPrefix, LANE_KEYS, PREVIEW_VALUE_BYTES, PREVIEWED_CELLS, RecordCell,
    RecordLane, RecordPreview, TransactionOutcome, TransactionSpan, count_keys,
};
use klar_protocol::records::{BatchView, CompressionCodec, ControlType, RecordSummary, murmur2};

use super::spans::{LaneBatch, spans};

/// A lane decompresses at most this much of one batch, because a broker's thread does the work. Records beyond it get
/// no cells, like those that cannot be read.
const LANE_BATCH_BYTES: usize = 40 * 1024 * 1024;

/// A batch that cannot be read is charged this many bytes beyond its records, which its decoder may have produced.
const FAILED_BATCH_BYTES: usize = 4 * 1024 * 1024;

/// The cached cells and batches of one lane.
#[derive(Debug, Default)]
pub struct LaneContents {
    from: Offset,
    /// One past the last offset looked at.
    to: Offset,
    cells: VecDeque<CachedCell>,
    batches: VecDeque<LaneBatch>,
    built: Option<Arc<RecordLane>>,
}

/// A cell with the start of its record's key and value, so that labelling it needs no second read.
#[derive(Debug, Clone, Copy)]
struct CachedCell {
    cell: RecordCell,
    key_start: [u8; KEY_BYTES],
    key_len: u32,
    value_start: [u8; PREVIEW_VALUE_BYTES],
    /// How much of `value_start` is filled.
    value_kept: usize,
    timestamp_ms: i64,
}

impl CachedCell {
    fn preview(&self) -> RecordPreview {
        let key = &self.key_start[..KEY_BYTES.min(self.key_len as usize)];
        let value = &self.value_start[..self.value_kept];
        let value_len = self.cell.bytes.saturating_sub(self.key_len);
        RecordPreview::new(self.timestamp_ms, (key, self.key_len), (value, value_len))
    }
}

impl LaneContents {
    pub fn from(&self) -> Offset {
        self.from
    }

    /// The next offset to read.
    pub fn to(&self) -> Offset {
        self.to
    }

    pub fn cell_count(&self) -> u32 {
        u32::try_from(self.cells.len()).unwrap_or(u32::MAX)
    }

    /// The offsets of its batches, which may reach beyond its cells.
    pub fn batch_range(&self) -> Option<Range<Offset>> {
        Some(self.batches.front()?.first..self.batches.back()?.end)
    }

    /// Its transactions. For one without a marker here, `later` gets the producer and its first batch's offset.
    pub fn spans(
        &self,
        later: impl FnMut(ProducerId, Offset) -> TransactionOutcome,
    ) -> Vec<TransactionSpan> {
        spans(self.batches.iter(), later)
    }

    /// Moves the range, dropping what is outside it, or everything if the old and new ranges do not touch.
    pub fn move_to(&mut self, log: Range<Offset>, from: Offset, count: u32) {
        let from = from.max(log.start);
        let below = from + i64::from(count);
        if from < self.from || from > self.to || self.to > log.end {
            *self = LaneContents {
                from,
                to: from,
                ..LaneContents::default()
            };
            return;
        }
        let (old_from, old_to) = (self.from, self.to);
        self.from = from;
        while self
            .cells
            .front()
            .is_some_and(|cached| cached.cell.offset < from)
        {
            self.cells.pop_front();
        }
        while self.batches.front().is_some_and(|batch| batch.end <= from) {
            self.batches.pop_front();
        }
        while self
            .cells
            .back()
            .is_some_and(|cached| cached.cell.offset >= below)
        {
            self.cells.pop_back();
        }
        while self
            .batches
            .back()
            .is_some_and(|batch| batch.first >= below)
        {
            self.batches.pop_back();
        }
        self.to = self.to.min(below);
        if (old_from, old_to) != (self.from, self.to) {
            self.built = None;
        }
    }

    /// Adds the next batch as far as it lies below an offset. Returns the bytes it had to decompress.
    pub fn add_batch(&mut self, batch: &BatchView<'_>, below: Offset) -> usize {
        let header = batch.header();
        let known = LaneBatch::from_view(batch);
        if self.batches.back() != Some(&known) {
            self.batches.push_back(known);
        }
        let from = self.to;
        let decompressed = self.add_cells(batch, from..below);
        // A batch that does not decompress has no cells, and is tried only once.
        self.to = known.end.min(below).max(self.to);
        self.built = None;
        if header.codec() == Ok(CompressionCodec::None) {
            0
        } else {
            decompressed
        }
    }

    /// Passes over offsets that cannot be read, at least one.
    pub fn skip_to(&mut self, next: Offset) {
        self.to = next.max(self.to + 1);
        self.built = None;
    }

    /// Adds cells for a batch's records and returns the bytes decompressed.
    fn add_cells(&mut self, batch: &BatchView<'_>, wanted: Range<Offset>) -> usize {
        let Ok(mut records) = batch.records(LANE_BATCH_BYTES) else {
            return FAILED_BATCH_BYTES;
        };
        let failed_bytes = loop {
            match records.next_summary() {
                Ok(Some(record)) if record.offset < wanted.end => {
                    // Offsets that repeat or go back are damage, and would let a lane grow without a limit.
                    let last = self.cells.back().map(|cached| cached.cell.offset);
                    if record.offset >= wanted.start && last.is_none_or(|last| last < record.offset)
                    {
                        let control = batch.header().is_control();
                        self.cells.push_back(cached_cell(&record, control));
                    }
                }
                Ok(_) => break 0,
                Err(_) => break FAILED_BATCH_BYTES,
            }
        };
        let bytes = records.uncompressed_bytes(batch.body().len());
        usize::try_from(bytes).map_or(usize::MAX, |bytes| bytes.saturating_add(failed_bytes))
    }

    pub fn to_lane(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        transactions: Vec<TransactionSpan>,
    ) -> Arc<RecordLane> {
        // A transaction's outcome may change through a marker beyond the lane.
        let shown = self.built.take();
        self.built = shown.filter(|lane| lane.transactions == transactions);
        let build = || {
            Arc::new(RecordLane {
                transactions,
                topic: topic.to_owned(),
                partition,
                from: self.from,
                to: self.to,
                cells: self.cells.iter().map(|cached| cached.cell).collect(),
                batches: self
                    .batches
                    .iter()
                    .map(|one| (one.first, one.end))
                    .collect(),
                keys: top_keys(&self.cells),
                previews: previews(&self.cells),
            })
        };
        Arc::clone(self.built.get_or_insert_with(build))
    }
}

/// The previews of a lane with so few records that they can be drawn large.
fn previews(cells: &VecDeque<CachedCell>) -> Vec<RecordPreview> {
    if cells.len() > PREVIEWED_CELLS as usize {
        return Vec::new();
    }
    cells.iter().map(CachedCell::preview).collect()
}

/// The most frequent keys; ties are ordered by hash.
fn top_keys(cells: &VecDeque<CachedCell>) -> Vec<KeyPrefix> {
    let hashes = cells.iter().filter_map(|cached| cached.cell.key_hash);
    let mut counted = count_keys(hashes.collect());
    counted.sort_by_key(|(_, times)| Reverse(*times));
    let most = counted.into_iter().take(LANE_KEYS);
    let named = most.filter_map(|(hash, _)| {
        let cached = cells
            .iter()
            .find(|cached| cached.cell.key_hash == Some(hash))?;
        let shown = cached.key_start.len().min(cached.key_len as usize);
        Some(KeyPrefix {
            hash,
            start: cached.key_start[..shown].to_vec(),
            len: cached.key_len,
        })
    });
    named.collect()
}

fn cached_cell(record: &RecordSummary<'_>, control: bool) -> CachedCell {
    let key = record.key.unwrap_or_default();
    let mut key_start = [0; KEY_BYTES];
    let shown = key.len().min(KEY_BYTES);
    key_start[..shown].copy_from_slice(&key[..shown]);
    let mut value_start = [0; PREVIEW_VALUE_BYTES];
    let value_kept = record.short_value.len().min(PREVIEW_VALUE_BYTES);
    value_start[..value_kept].copy_from_slice(&record.short_value[..value_kept]);
    CachedCell {
        cell: cell(record, control),
        value_start,
        value_kept,
        timestamp_ms: record.timestamp_ms,
        key_start,
        key_len: u32::try_from(key.len()).unwrap_or(u32::MAX),
    }
}

fn cell(record: &RecordSummary<'_>, control: bool) -> RecordCell {
    let bytes = record.key.map_or(0, <[u8]>::len) + record.value_bytes.unwrap_or(0);
    RecordCell {
        offset: record.offset,
        key_hash: record.key.filter(|_| !control).map(murmur2),
        bytes: u32::try_from(bytes).unwrap_or(u32::MAX),
        kind: cell_kind(record, control),
    }
}

/// What a record is, for its colour.
pub(super) fn cell_kind(record: &RecordSummary<'_>, control: bool) -> CellKind {
    match (control, record.control_type()) {
        (true, Some(ControlType::Commit)) => CellKind::Commit,
        (true, Some(ControlType::Abort)) => CellKind::Abort,
        (true, _) => CellKind::OtherControl,
        (false, _) if record.value_bytes.is_none() => CellKind::Tombstone,
        (false, _) => CellKind::Record,
    }
}
