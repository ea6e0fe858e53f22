//! Finds where the newest N records of a topic begin, for `--last` in copies and exports. The caller does the reading.
//!
//! Offsets cannot simply be subtracted, because compaction, transactions and filters leave gaps. So the search goes
//! backwards in growing steps, and drops a partition once it has only older records left. It keeps only positions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use klar_base::ids::{Offset, PartitionIndex};
use klar_files::FileRecord;

use super::topic_reader::PartitionSpans;

/// Offsets that one step reads, all partitions together.
const MAX_STEP_OFFSETS: u64 = 1_000_000;

/// A timestamp and a position, which order records from old to new.
type RecordOrder = (i64, Offset, PartitionIndex);

pub struct NewestRecordSearch {
    limit: u64,
    newest: BinaryHeap<Reverse<RecordOrder>>,
    oldest_ms: BTreeMap<PartitionIndex, i64>,
    unread: PartitionSpans,
    /// The offsets of each partition in the next step.
    width: u64,
    step_records: Vec<RecordOrder>,
}

impl NewestRecordSearch {
    pub fn new(spans: &PartitionSpans, limit: u64) -> NewestRecordSearch {
        NewestRecordSearch {
            limit,
            newest: BinaryHeap::new(),
            oldest_ms: BTreeMap::new(),
            unread: spans.clone(),
            width: limit.div_ceil(spans.len().max(1) as u64),
            step_records: Vec::new(),
        }
    }

    /// The offsets whose records must be passed to [`NewestRecordSearch::add`] next, or `None` at the end.
    pub fn next_step(&mut self) -> Option<PartitionSpans> {
        while let Some((timestamp_ms, offset, partition)) = self.step_records.pop() {
            // A record never counts as newer than its successor, so each partition keeps an unbroken tail.
            let oldest = self.oldest_ms.entry(partition).or_insert(timestamp_ms);
            *oldest = timestamp_ms.min(*oldest);
            self.newest.push(Reverse((*oldest, offset, partition)));
            if self.newest.len() as u64 > self.limit {
                self.newest.pop();
            }
        }

        let is_full = self.newest.len() as u64 == self.limit;
        let cutoff = self.newest.peek().filter(|_| is_full);
        self.unread.retain(|partition, (from, end)| {
            let ms = self.oldest_ms.get(partition).copied().unwrap_or(i64::MAX);
            from < end && cutoff.is_none_or(|cutoff| (ms, *end, *partition) > cutoff.0)
        });
        if self.limit == 0 || self.unread.is_empty() {
            return None;
        }

        let width = MAX_STEP_OFFSETS
            .div_ceil(self.unread.len() as u64)
            .min(self.width);
        self.width = width * 4;
        Some(split_off_ends(&mut self.unread, width))
    }

    /// Takes a step's records, those of each partition in the order of their offsets.
    pub fn add(&mut self, offset: Offset, record: &FileRecord) {
        let partition = record.partition.unwrap_or_default();
        self.step_records
            .push((record.timestamp_ms.unwrap_or(-1), offset, partition));
    }

    /// Shortens the spans to the records found, and returns their number.
    pub fn shorten(self, spans: &mut PartitionSpans) -> u64 {
        for (from, end) in spans.values_mut() {
            *from = *end;
        }
        for Reverse((_, offset, partition)) in &self.newest {
            spans
                .entry(*partition)
                .and_modify(|span| span.0 = span.0.min(*offset));
        }
        self.newest.len() as u64
    }
}

pub fn split_off_ends(spans: &mut PartitionSpans, width: u64) -> PartitionSpans {
    let mut ends = PartitionSpans::new();
    for (partition, (from, end)) in spans {
        let cut = Offset(end.0 - width as i64).max(*from);
        ends.insert(*partition, (cut, std::mem::replace(end, cut)));
    }
    ends
}
