//! Tracks which transaction each batch belongs to while the cleaner reads a log from its start.
//!
//! A marker is kept until no batch of its transaction is left, and then as long as a tombstone: a consumer in the
//! middle of the transaction needs it. The rules are those of Apache Kafka.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use klar_base::ids::{Offset, ProducerEpoch, ProducerId};
use klar_protocol::records::{BatchHeader, BatchView, ControlType};

use crate::aborted::AbortedTransaction;
use crate::producers::ProducerStateTable;

/// The limit on a marker's decompressed size.
const MAX_MARKER_BYTES: usize = 64 * 1024;

/// The transactions that are open at the cleaner's read position.
#[derive(Debug, Default)]
pub(super) struct CleanerTransactions {
    /// Aborted ones that begin later, by their first offset.
    upcoming_aborted: VecDeque<AbortedTransaction>,
    /// Aborted ones without their marker so far, and whether a batch of them was seen.
    aborted: BTreeMap<ProducerId, bool>,
    /// Producers of committed batches whose marker is still to come.
    committed: BTreeSet<ProducerId>,
}

impl CleanerTransactions {
    /// Before the first batch. `aborted`: every aborted transaction whose marker is still to come.
    pub fn new(aborted: &[AbortedTransaction]) -> CleanerTransactions {
        let mut ahead = aborted.to_vec();
        ahead.sort_by_key(|aborted| aborted.first_offset);
        CleanerTransactions {
            upcoming_aborted: ahead.into(),
            ..CleanerTransactions::default()
        }
    }

    fn advance_to(&mut self, offset: Offset) {
        while let Some(next) = self
            .upcoming_aborted
            .pop_front_if(|next| next.first_offset <= offset)
        {
            self.aborted.entry(next.producer).or_insert(false);
        }
    }

    /// Processes a data batch and returns whether it was aborted.
    pub fn on_batch(&mut self, header: &BatchHeader) -> bool {
        self.advance_to(header.last_offset());
        if !header.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&header.producer_id) {
            Some(seen) => {
                *seen = true;
                true
            }
            None => {
                self.committed.insert(header.producer_id);
                false
            }
        }
    }

    /// Processes a control batch and returns whether it can be discarded, because none of its transaction's batches
    /// remain.
    pub fn on_marker(&mut self, batch: &BatchView<'_>) -> bool {
        let header = batch.header();
        self.advance_to(header.last_offset());
        match control_type(batch) {
            Some(ControlType::Abort) => {
                let seen = self.aborted.remove(&header.producer_id);
                !seen.unwrap_or(false)
            }
            Some(ControlType::Commit) => !self.committed.remove(&header.producer_id),
            Some(_) => false,
            // It was emptied before.
            None => header.record_count == 0,
        }
    }
}

fn control_type(batch: &BatchView<'_>) -> Option<ControlType> {
    let mut records = batch.records(MAX_MARKER_BYTES).ok()?;
    records.next_record().ok()??.control_type()
}

/// Each producer's most recent batches. The cleaner keeps their headers, so that the producer state can be rebuilt
/// without a snapshot and reaches followers (P2).
#[derive(Debug, Default)]
pub(super) struct LastProducerBatches {
    /// First offsets, in order.
    batches: Vec<Offset>,
    /// Producers of which no batch is remembered, with the epoch that fences earlier ones (P3) and the timestamp of
    /// their last write. Clients before transaction version 2 have any number of markers in one epoch, and the last is
    /// enough.
    markers: Vec<(ProducerId, ProducerEpoch, i64)>,
}

impl LastProducerBatches {
    pub fn new(producers: &ProducerStateTable) -> LastProducerBatches {
        let mut last = LastProducerBatches::default();
        for (id, entry) in producers.entries() {
            if entry.batches.is_empty() {
                last.markers.push((id, entry.epoch, entry.timestamp_ms));
            }
            let batches = entry.batches.iter();
            last.batches.extend(batches.map(|batch| batch.base_offset));
        }
        last.batches.sort_unstable();
        last
    }

    /// Whether this header is needed to rebuild its producer's state.
    pub fn is_needed(&self, header: &BatchHeader) -> bool {
        if !header.has_producer() {
            return false;
        }
        if header.is_control() {
            let marker = (
                header.producer_id,
                header.producer_epoch,
                header.max_timestamp_ms,
            );
            self.markers.binary_search(&marker).is_ok()
        } else {
            self.batches.binary_search(&header.base_offset).is_ok()
        }
    }
}

#[cfg(test)]
mod tests {
    use klar_protocol::records::{BatchBuilder, without_records};

    use super::*;

    const P: ProducerId = ProducerId(7);

    fn data(offset: i64) -> BatchHeader {
        let mut builder = BatchBuilder::new()
            .base(Offset(offset), klar_base::ids::LeaderEpoch(0))
            .producer(P, ProducerEpoch(0), 0);
        builder.push(1, Some(b"k"), Some(b"v"), &[]);
        let mut header = BatchHeader::parse(&builder.build().unwrap()).unwrap();
        header.attributes |= 1 << 4;
        header
    }

    fn marker(offset: i64, control: ControlType) -> Vec<u8> {
        let mut builder = BatchBuilder::new()
            .base(Offset(offset), klar_base::ids::LeaderEpoch(0))
            .producer(P, ProducerEpoch(0), -1);
        builder.push(1, Some(&control.key()), Some(b"\0\0\0\0\0\0"), &[]);
        builder.build().unwrap()
    }

    fn is_discardable(
        transactions: &mut CleanerTransactions,
        offset: i64,
        control: ControlType,
    ) -> bool {
        let marker = marker(offset, control);
        transactions.on_marker(&BatchView::first(&marker).unwrap())
    }

    #[test]
    fn a_marker_stays_while_a_batch_of_its_transaction_does() {
        let aborted = [AbortedTransaction {
            producer: P,
            first_offset: Offset(10),
            marker_offset: Offset(11),
            last_stable: Offset(11),
        }];
        let mut read = CleanerTransactions::new(&aborted);
        assert!(!read.on_batch(&data(5)), "committed");
        assert!(!is_discardable(&mut read, 6, ControlType::Commit));
        assert!(read.on_batch(&data(10)));
        assert!(!is_discardable(&mut read, 11, ControlType::Abort));
        // Nothing is left of them the next time.
        let mut read = CleanerTransactions::new(&aborted);
        assert!(is_discardable(&mut read, 6, ControlType::Commit));
        assert!(is_discardable(&mut read, 11, ControlType::Abort));
        let header = BatchHeader::parse(&marker(12, ControlType::Abort)).unwrap();
        let empty = without_records(&header);
        assert!(read.on_marker(&BatchView::first(&empty).unwrap()));
    }
}
