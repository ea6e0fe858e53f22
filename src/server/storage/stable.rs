//! The last stable offset and the aborted transactions of a log, for `read_committed` consumers (KIP-98).

use bytes::Bytes;
use klar_base::ids::{Offset, ProducerEpoch, ProducerId};
use klar_base::plants::{PlantedBug, is_planted};
use klar_protocol::records::batches;

use super::aborted::{self, AbortedIndex, AbortedTransaction};
use super::disk::Disk;
use super::error::StorageError;
use super::first_sequences::FirstSequence;
use super::log::Log;
use super::segment_list::SegmentList;
use super::snapshots::load_producer_snapshot;
use super::transactions::OpenLogTransaction;

/// How many sealed segments' aborted indexes a log caches.
const MAX_CACHED_INDEXES: usize = 4;

impl Log {
    /// The last stable offset: every transaction with a record below it has ended, and its marker is committed.
    pub fn last_stable(&self, high_watermark: Offset) -> Offset {
        match self.producers.first_unstable(high_watermark) {
            Some(first) => first.max(self.log_start).min(high_watermark),
            None => high_watermark,
        }
    }

    /// Transactions that have records here and no marker, the oldest first.
    pub fn open_transactions(&self) -> impl Iterator<Item = OpenLogTransaction> {
        let start = self.log_start;
        let open = self.producers.open_transactions();
        open.map(move |one| OpenLogTransaction {
            first: one.first.max(start),
            ..one
        })
    }

    /// Whether a producer has a transaction open here in this epoch.
    pub fn has_open_transaction(&self, producer: ProducerId, epoch: ProducerEpoch) -> bool {
        let entry = self.producers.get(producer);
        entry.is_some_and(|entry| entry.epoch == epoch && entry.transaction.is_some())
    }

    /// Call when the first batch of a producer's transaction has to wait, so that no later batch overtakes it.
    pub fn expect_first_sequence(&mut self, producer: ProducerId, first: FirstSequence) {
        self.producers.first_sequences.expect(producer, first);
    }

    /// Aborted transactions with records before `below` and a marker at `from` or later, by their markers.
    pub fn aborted_transactions(
        &mut self,
        disk: &mut dyn Disk,
        from: Offset,
        below: Offset,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let mut found = Vec::new();
        for n in self.segments.segment_index_for(from)..self.segments.len() {
            if !self.segments[n].summary.has_markers {
                continue;
            }
            AbortedLoader { log: self, disk }.cache_aborted(n)?;
            let base = self.segments[n].summary.base;
            let read = self.aborted_cache.iter().find(|(at, _)| *at == base);
            let list = match (&self.segments[n].aborted, read) {
                (AbortedIndex::Memory(list), _) | (_, Some((_, list))) => list.as_slice(),
                _ => &[],
            };
            if aborted::collect(list, (from, below), &mut found) {
                break;
            }
        }
        if is_planted(PlantedBug::MissesAborted) {
            found.pop();
        }
        Ok(found)
    }

    /// The aborted transactions to return to a `read_committed` consumer with these batches, which were read starting
    /// at `from`.
    pub fn aborted_transactions_for(
        &mut self,
        disk: &mut dyn Disk,
        from: Offset,
        pieces: &[Bytes],
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let segments = &self.segments[self.segments.segment_index_for(from)..];
        let none = !segments.iter().any(|segment| segment.summary.has_markers);
        let last = pieces.last().filter(|_| !none);
        let last = last.and_then(|piece| batches(piece).flatten().last());
        let Some(end) = last.map(|batch| batch.header().next_offset()) else {
            return Ok(Vec::new());
        };
        // Fetch lists aborted transactions up to the next batch with an index entry, or up to the segment's end, as
        // Apache Kafka does.
        let n = self.segments.segment_index_for(end + -1);
        let indexed = self.with_segment(n, |segment, context| {
            segment.indexed_after(disk, context, end)
        })?;
        let below = indexed.unwrap_or(self.segments[n].summary.end);
        self.aborted_transactions(disk, from, below)
    }
}

/// Brings the aborted transactions of segments into memory, and rebuilds their files where those are lost.
pub(super) struct AbortedLoader<'a> {
    pub log: &'a mut Log,
    pub disk: &'a mut dyn Disk,
}

impl AbortedLoader<'_> {
    /// Loads the active segment's aborted index into memory.
    pub fn load_active_aborted(&mut self, n: usize) -> Result<(), StorageError> {
        if let AbortedIndex::Memory(_) = self.log.segments[n].aborted {
            return Ok(());
        }
        let list = self.load_aborted(n)?;
        self.log.segments[n].aborted = AbortedIndex::Memory(list);
        Ok(())
    }

    /// Ensures that a segment's aborted index is in memory; for a sealed segment, in the cache.
    fn cache_aborted(&mut self, n: usize) -> Result<(), StorageError> {
        if n + 1 == self.log.segments.len() {
            return self.load_active_aborted(n);
        }
        let base = self.log.segments[n].summary.base;
        let in_memory = matches!(self.log.segments[n].aborted, AbortedIndex::Memory(_));
        if in_memory || self.log.aborted_cache.iter().any(|(at, _)| *at == base) {
            return Ok(());
        }
        let list = self.load_aborted(n)?;
        if list.is_empty() {
            // Keep an empty index for good: every fetch from an earlier segment consults it.
            self.log.segments[n].aborted = AbortedIndex::Memory(list);
            return Ok(());
        }
        if self.log.aborted_cache.len() >= MAX_CACHED_INDEXES {
            self.log.aborted_cache.pop_front();
        }
        self.log.aborted_cache.push_back((base, list));
        Ok(())
    }

    /// The aborted transactions of a segment from its file, or else from the batches; then the file is written again.
    fn load_aborted(&mut self, n: usize) -> Result<Vec<AbortedTransaction>, StorageError> {
        let summary = self.log.segments[n].summary;
        let range = (summary.base, summary.end);
        if let AbortedIndex::File = self.log.segments[n].aborted
            && let Some(list) = aborted::read(self.disk, &self.log.dir, range)?
        {
            return Ok(list);
        }
        let known =
            load_producer_snapshot(self.disk, &self.log.dir, &self.log.segments, summary.base)?;
        let (start, now) = (known.replay_start(&self.log.segments), self.log.last_append);
        let mut producers = known.producers;
        let mut list = Vec::new();
        self.log
            .for_each_batch(self.disk, start, summary.end, |batch| {
                let aborted = producers.on_append(batch, now);
                list.extend(aborted.filter(|aborted| aborted.marker_offset >= summary.base));
            })?;
        if n + 1 < self.log.segments.len()
            && aborted::write(self.disk, &self.log.dir, range, &list).is_ok()
        {
            // On a full disk the index stays lost and is rebuilt again next time.
            self.log.segments[n].aborted = AbortedIndex::File;
        }
        Ok(list)
    }
}

impl SegmentList {
    /// An aborted transaction's marker was appended.
    pub fn record_aborted(&mut self, aborted: AbortedTransaction) {
        match &mut self.active_mut().aborted {
            AbortedIndex::Memory(list) => list.push(aborted),
            AbortedIndex::File | AbortedIndex::Lost => {
                unreachable!("the active segment's aborted index is in memory")
            }
        }
    }

    /// Distributes the aborted transactions found by a replay from `start` among the segments that were just scanned.
    pub fn assign_aborted(&mut self, start: Offset, found: &[AbortedTransaction]) {
        for segment in self.iter_mut() {
            let summary = &segment.summary;
            if matches!(segment.aborted, AbortedIndex::Lost) && summary.base >= start {
                let from = found.partition_point(|aborted| aborted.marker_offset < summary.base);
                let to = found.partition_point(|aborted| aborted.marker_offset < summary.end);
                segment.aborted = AbortedIndex::Memory(found[from..to].to_vec());
            }
        }
    }
}
