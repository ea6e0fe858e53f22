//! Which transactions the batches of a log belong to, while the log is read from its start on.
//!
//! A marker stays until no batch of its transaction is left, and then as long as a tombstone: a reader in the middle of
//! the transaction needs it. The rules are those of Apache Kafka.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use klar_base::ids::{Offset, ProducerEpoch, ProducerId};
use klar_wire::records::{BatchHeader, BatchView, ControlType};

use crate::aborted::AbortedTransaction;
use crate::producers::Producers;

/// Bytes a marker may unpack to.
const MARKER_BYTES: usize = 64 * 1024;

/// The transactions around the batch that was read last.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// Aborted ones that begin later, by their first offset.
    ahead: VecDeque<AbortedTransaction>,
    /// Aborted ones without their marker so far, and whether a batch of them was seen.
    aborted: BTreeMap<ProducerId, bool>,
    /// Producers of committed batches whose marker is still to come.
    committed: BTreeSet<ProducerId>,
}

impl Transactions {
    /// Before the first batch. `aborted`: every aborted transaction whose marker is still to come.
    pub fn new(aborted: &[AbortedTransaction]) -> Transactions {
        let mut ahead = aborted.to_vec();
        ahead.sort_by_key(|aborted| aborted.first);
        Transactions {
            ahead: ahead.into(),
            ..Transactions::default()
        }
    }

    fn reach(&mut self, offset: Offset) {
        while let Some(next) = self.ahead.pop_front_if(|next| next.first <= offset) {
            self.aborted.entry(next.producer).or_insert(false);
        }
    }

    /// Takes a batch of records; whether they were aborted.
    pub fn on_batch(&mut self, header: &BatchHeader) -> bool {
        self.reach(header.last_offset());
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

    /// Takes a control batch; whether it may go, because nothing is left of what it ended.
    pub fn on_marker(&mut self, batch: &BatchView<'_>) -> bool {
        let header = batch.header();
        self.reach(header.last_offset());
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
    let mut records = batch.records(MARKER_BYTES).ok()?;
    records.next_record().ok()??.control_type()
}

/// The batches that tell a log what its producers wrote last. They keep their headers, so that the log finds its
/// producers again without a snapshot, and followers learn of them (P2).
#[derive(Debug, Default)]
pub(super) struct LastBatches {
    /// First offsets, in order.
    batches: Vec<Offset>,
    /// Producers of which no batch is remembered, with the epoch that fences earlier ones (P3) and the timestamp of their
    /// last write. Clients before transaction version 2 have any number of markers in one epoch, and the last is enough.
    markers: Vec<(ProducerId, ProducerEpoch, i64)>,
}

impl LastBatches {
    pub fn new(producers: &Producers) -> LastBatches {
        let mut last = LastBatches::default();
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

    /// Whether the log still needs what this header says of its producer.
    pub fn need(&self, header: &BatchHeader) -> bool {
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
    use klar_wire::records::{BatchBuilder, emptied};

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

    fn may_go(transactions: &mut Transactions, offset: i64, control: ControlType) -> bool {
        let marker = marker(offset, control);
        transactions.on_marker(&BatchView::first(&marker).unwrap())
    }

    #[test]
    fn a_marker_stays_while_a_batch_of_its_transaction_does() {
        let aborted = [AbortedTransaction {
            producer: P,
            first: Offset(10),
            marker: Offset(11),
            last_stable: Offset(11),
        }];
        let mut read = Transactions::new(&aborted);
        assert!(!read.on_batch(&data(5)), "committed");
        assert!(!may_go(&mut read, 6, ControlType::Commit));
        assert!(read.on_batch(&data(10)));
        assert!(!may_go(&mut read, 11, ControlType::Abort));
        // Nothing is left of them the next time.
        let mut read = Transactions::new(&aborted);
        assert!(may_go(&mut read, 6, ControlType::Commit));
        assert!(may_go(&mut read, 11, ControlType::Abort));
        let header = BatchHeader::parse(&marker(12, ControlType::Abort)).unwrap();
        let empty = emptied(&header);
        assert!(read.on_marker(&BatchView::first(&empty).unwrap()));
    }
}
