//! What readers of committed records need to know of a log: how far they may read, and what they leave out (KIP-98).

use bytes::Bytes;
use klar_base::ids::{Offset, ProducerEpoch, ProducerId};
use klar_base::plants::{Plant, planted};
use klar_wire::records::batches;

use super::aborted::{self, AbortedList, AbortedTransaction};
use super::disk::Disk;
use super::error::StorageError;
use super::first_sequences::FirstSequence;
use super::log::Log;
use super::segment_list::SegmentList;
use super::snapshots::producers_at;
use super::transactions::OpenTransaction;

/// Segments whose aborted transactions a log keeps in memory besides those of the one that grows.
const LISTS_KEPT: usize = 4;

impl Log {
    /// The last stable offset: every transaction with a record below it has ended, and its marker is committed.
    pub fn last_stable(&self, high_watermark: Offset) -> Offset {
        match self.producers.first_unstable(high_watermark) {
            Some(first) => first.max(self.log_start).min(high_watermark),
            None => high_watermark,
        }
    }

    /// Transactions that have records here and no marker, the oldest first.
    pub fn open_transactions(&self) -> impl Iterator<Item = OpenTransaction> {
        let start = self.log_start;
        let open = self.producers.open_transactions();
        open.map(move |one| OpenTransaction {
            first: one.first.max(start),
            ..one
        })
    }

    /// Whether a producer has a transaction open here in this epoch.
    pub fn has_open_transaction(&self, producer: ProducerId, epoch: ProducerEpoch) -> bool {
        let entry = self.producers.get(producer);
        entry.is_some_and(|entry| entry.epoch == epoch && entry.transaction.is_some())
    }

    /// A producer asked to begin a transaction here and has to wait: no later batch may overtake this one.
    pub fn expect(&mut self, producer: ProducerId, first: FirstSequence) {
        self.producers.first_sequences.expect(producer, first);
    }

    /// Aborted transactions with records before `below` and a marker at `from` or later, by their markers.
    pub fn aborted(
        &mut self,
        disk: &mut dyn Disk,
        from: Offset,
        below: Offset,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let mut found = Vec::new();
        for n in self.segments.segment_of(from)..self.segments.len() {
            if !self.segments[n].facts.has_markers {
                continue;
            }
            AbortedLoader { log: self, disk }.read_aborted(n)?;
            let base = self.segments[n].facts.base;
            let read = self.aborted_read.iter().find(|(at, _)| *at == base);
            let list = match (&self.segments[n].aborted, read) {
                (AbortedList::Memory(list), _) | (_, Some((_, list))) => list.as_slice(),
                _ => &[],
            };
            if aborted::collect(list, (from, below), &mut found) {
                break;
            }
        }
        if planted(Plant::MissesAborted) {
            found.pop();
        }
        Ok(found)
    }

    /// The aborted transactions that a reader of committed records needs to know of with these batches, which were read
    /// from `from` on.
    pub fn aborted_among(
        &mut self,
        disk: &mut dyn Disk,
        from: Offset,
        pieces: &[Bytes],
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let segments = &self.segments[self.segments.segment_of(from)..];
        let none = !segments.iter().any(|segment| segment.facts.has_markers);
        let last = pieces.last().filter(|_| !none);
        let last = last.and_then(|piece| batches(piece).flatten().last());
        let Some(end) = last.map(|batch| batch.header().next_offset()) else {
            return Ok(Vec::new());
        };
        // Fetch lists aborted transactions up to the next batch with an index entry, or up to the segment's end, as
        // Apache Kafka does.
        let n = self.segments.segment_of(end + -1);
        let indexed = self.with_segment(n, |segment, around| {
            segment.indexed_after(disk, around, end)
        })?;
        let below = indexed.unwrap_or(self.segments[n].facts.end);
        self.aborted(disk, from, below)
    }
}

/// Brings the aborted transactions of segments into memory, and rebuilds their files where those are lost.
pub(super) struct AbortedLoader<'a> {
    pub log: &'a mut Log,
    pub disk: &'a mut dyn Disk,
}

impl AbortedLoader<'_> {
    /// Brings the aborted transactions of a segment that grows into memory.
    pub fn hold_aborted(&mut self, n: usize) -> Result<(), StorageError> {
        if let AbortedList::Memory(_) = self.log.segments[n].aborted {
            return Ok(());
        }
        let list = self.load_aborted(n)?;
        self.log.segments[n].aborted = AbortedList::Memory(list);
        Ok(())
    }

    /// Has the aborted transactions of a segment in memory, for a while if it does not grow.
    fn read_aborted(&mut self, n: usize) -> Result<(), StorageError> {
        if n + 1 == self.log.segments.len() {
            return self.hold_aborted(n);
        }
        let base = self.log.segments[n].facts.base;
        let held = matches!(self.log.segments[n].aborted, AbortedList::Memory(_));
        if held || self.log.aborted_read.iter().any(|(at, _)| *at == base) {
            return Ok(());
        }
        let list = self.load_aborted(n)?;
        if list.is_empty() {
            // Whoever reads an earlier segment asks for it with every fetch.
            self.log.segments[n].aborted = AbortedList::Memory(list);
            return Ok(());
        }
        if self.log.aborted_read.len() >= LISTS_KEPT {
            self.log.aborted_read.pop_front();
        }
        self.log.aborted_read.push_back((base, list));
        Ok(())
    }

    /// The aborted transactions of a segment from its file, or else from the batches; then the file is written again.
    fn load_aborted(&mut self, n: usize) -> Result<Vec<AbortedTransaction>, StorageError> {
        let facts = self.log.segments[n].facts;
        let range = (facts.base, facts.end);
        if let AbortedList::File = self.log.segments[n].aborted
            && let Some(list) = aborted::read(self.disk, &self.log.dir, range)?
        {
            return Ok(list);
        }
        let known = producers_at(self.disk, &self.log.dir, &self.log.segments, facts.base)?;
        let (start, now) = (
            known.first_unknown(&self.log.segments),
            self.log.last_append,
        );
        let mut producers = known.producers;
        let mut list = Vec::new();
        self.log.walk(self.disk, start, facts.end, |batch| {
            let aborted = producers.note(batch, now);
            list.extend(aborted.filter(|aborted| aborted.marker >= facts.base));
        })?;
        if n + 1 < self.log.segments.len()
            && aborted::write(self.disk, &self.log.dir, range, &list).is_ok()
        {
            // On a full disk it stays lost, and is looked for again.
            self.log.segments[n].aborted = AbortedList::File;
        }
        Ok(list)
    }
}

impl SegmentList {
    /// An aborted transaction's marker was appended.
    pub fn note_aborted(&mut self, aborted: AbortedTransaction) {
        match &mut self.active_mut().aborted {
            AbortedList::Memory(list) => list.push(aborted),
            AbortedList::File | AbortedList::Lost => unreachable!("it was readied to grow"),
        }
    }

    /// Gives segments that were just scanned the aborted transactions that a walk from `start` on found.
    pub fn place_aborted(&mut self, start: Offset, found: &[AbortedTransaction]) {
        for segment in self.iter_mut() {
            let facts = &segment.facts;
            if matches!(segment.aborted, AbortedList::Lost) && facts.base >= start {
                let from = found.partition_point(|aborted| aborted.marker < facts.base);
                let to = found.partition_point(|aborted| aborted.marker < facts.end);
                segment.aborted = AbortedList::Memory(found[from..to].to_vec());
            }
        }
    }
}
