//! One lane: a cell for each record in a range of offsets. When the range moves, it keeps the cells it has.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex, ProducerId};
use klar_inspect::{
    Cell, CellKind, KEY_BYTES, KeyStart, LANE_KEYS, Lane, TransactionOutcome, TransactionSpan,
    count_keys,
};
use klar_wire::records::{BatchView, Codec, ControlType, RecordSummary, murmur2};

use super::spans::{Batch, spans};

/// A lane decompresses at most this much of one batch, because a broker's thread does the work. Records beyond it get no
/// cells, like those that cannot be read.
const LANE_BATCH_BYTES: usize = 40 * 1024 * 1024;

/// A batch that cannot be read is charged this many bytes beyond its records, which its decoder may have produced.
const FAILED_BATCH_BYTES: usize = 4 * 1024 * 1024;

/// What is known of one lane.
#[derive(Debug, Default)]
pub struct Window {
    from: Offset,
    /// One past the last offset looked at.
    to: Offset,
    cells: VecDeque<Held>,
    batches: VecDeque<Batch>,
    shown: Option<Arc<Lane>>,
}

/// A cell, and the beginning of its record's key: the log is not read again to name keys.
#[derive(Debug, Clone, Copy)]
struct Held {
    cell: Cell,
    start: [u8; KEY_BYTES],
    key_len: u32,
}

impl Window {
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

    /// Forgets what is not wanted any more, or everything if the windows do not touch.
    pub fn move_to(&mut self, log: Range<Offset>, from: Offset, count: u32) {
        let from = from.max(log.start);
        let below = from + i64::from(count);
        if from < self.from || from > self.to || self.to > log.end {
            *self = Window {
                from,
                to: from,
                ..Window::default()
            };
            return;
        }
        let (old_from, old_to) = (self.from, self.to);
        self.from = from;
        while self
            .cells
            .front()
            .is_some_and(|held| held.cell.offset < from)
        {
            self.cells.pop_front();
        }
        while self.batches.front().is_some_and(|batch| batch.end <= from) {
            self.batches.pop_front();
        }
        while self
            .cells
            .back()
            .is_some_and(|held| held.cell.offset >= below)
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
            self.shown = None;
        }
    }

    /// Adds the next batch as far as it lies below an offset. Returns the bytes it had to decompress.
    pub fn take_batch(&mut self, batch: &BatchView<'_>, below: Offset) -> usize {
        let header = batch.header();
        let known = Batch::of(batch);
        if self.batches.back() != Some(&known) {
            self.batches.push_back(known);
        }
        let from = self.to;
        let unpacked = self.take_cells(batch, from..below);
        // A batch whose records do not unpack has no cells, and is looked at once.
        self.to = known.end.min(below).max(self.to);
        self.shown = None;
        if header.codec() == Ok(Codec::None) {
            0
        } else {
            unpacked
        }
    }

    /// Passes over offsets that cannot be read, at least one.
    pub fn skip_to(&mut self, next: Offset) {
        self.to = next.max(self.to + 1);
        self.shown = None;
    }

    /// Makes cells of a batch's records; the bytes that took.
    fn take_cells(&mut self, batch: &BatchView<'_>, wanted: Range<Offset>) -> usize {
        let Ok(mut records) = batch.records(LANE_BATCH_BYTES) else {
            return FAILED_BATCH_BYTES;
        };
        let failed_bytes = loop {
            match records.next_summary() {
                Ok(Some(record)) if record.offset < wanted.end => {
                    // Offsets that repeat or go back are damage, and would let a lane grow without a limit.
                    let last = self.cells.back().map(|held| held.cell.offset);
                    if record.offset >= wanted.start && last.is_none_or(|last| last < record.offset)
                    {
                        let control = batch.header().is_control();
                        self.cells.push_back(hold(&record, control));
                    }
                }
                Ok(_) => break 0,
                Err(_) => break FAILED_BATCH_BYTES,
            }
        };
        let bytes = records.uncompressed_bytes(batch.body().len());
        usize::try_from(bytes).map_or(usize::MAX, |bytes| bytes.saturating_add(failed_bytes))
    }

    pub fn show(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        transactions: Vec<TransactionSpan>,
    ) -> Arc<Lane> {
        // A transaction may end behind the lane.
        let shown = self.shown.take();
        self.shown = shown.filter(|lane| lane.transactions == transactions);
        let build = || {
            Arc::new(Lane {
                transactions,
                topic: topic.to_owned(),
                partition,
                from: self.from,
                to: self.to,
                cells: self.cells.iter().map(|held| held.cell).collect(),
                batches: self
                    .batches
                    .iter()
                    .map(|one| (one.first, one.end))
                    .collect(),
                keys: keys_of(&self.cells),
            })
        };
        Arc::clone(self.shown.get_or_insert_with(build))
    }
}

/// The keys seen most, those seen equally often by hash.
fn keys_of(cells: &VecDeque<Held>) -> Vec<KeyStart> {
    let hashes = cells.iter().filter_map(|held| held.cell.key_hash);
    let mut counted = count_keys(hashes.collect());
    counted.sort_by_key(|(_, times)| Reverse(*times));
    let most = counted.into_iter().take(LANE_KEYS);
    let named = most.filter_map(|(hash, _)| {
        let held = cells.iter().find(|held| held.cell.key_hash == Some(hash))?;
        let shown = held.start.len().min(held.key_len as usize);
        Some(KeyStart {
            hash,
            start: held.start[..shown].to_vec(),
            len: held.key_len,
        })
    });
    named.collect()
}

fn hold(record: &RecordSummary<'_>, control: bool) -> Held {
    let key = record.key.unwrap_or_default();
    let mut start = [0; KEY_BYTES];
    let shown = key.len().min(KEY_BYTES);
    start[..shown].copy_from_slice(&key[..shown]);
    Held {
        cell: cell(record, control),
        start,
        key_len: u32::try_from(key.len()).unwrap_or(u32::MAX),
    }
}

fn cell(record: &RecordSummary<'_>, control: bool) -> Cell {
    let bytes = record.key.map_or(0, <[u8]>::len) + record.value_bytes.unwrap_or(0);
    Cell {
        offset: record.offset,
        key_hash: record.key.filter(|_| !control).map(murmur2),
        bytes: u32::try_from(bytes).unwrap_or(u32::MAX),
        kind: kind(record, control),
    }
}

/// What a record is, for its colour.
pub(super) fn kind(record: &RecordSummary<'_>, control: bool) -> CellKind {
    match (control, record.control_type()) {
        (true, Some(ControlType::Commit)) => CellKind::Commit,
        (true, Some(ControlType::Abort)) => CellKind::Abort,
        (true, _) => CellKind::OtherControl,
        (false, _) if record.value_bytes.is_none() => CellKind::Tombstone,
        (false, _) => CellKind::Record,
    }
}
