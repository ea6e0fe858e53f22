//! Which transactions of a log are open, and the last stable offset that follows from them (KIP-98).
//!
//! A transaction counts as open until its marker is known to be committed: before that, another leader may not have the
//! marker.

use std::collections::{BTreeMap, VecDeque};

use klar_base::ids::{Offset, ProducerEpoch, ProducerId};
use klar_base::wall_clock::WallTime;

use super::format::{FieldReader, FormatError};

/// How many ended transactions are tracked until their markers are committed. Beyond that the two oldest are merged,
/// which can only hold the last stable offset back longer.
const MAX_UNCOMMITTED_MARKERS: usize = 1_000;

/// A transaction that has records in a log and no committed marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenLogTransaction {
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    /// Its first record that is still there.
    pub first: Offset,
    /// When its producer last wrote to the log.
    pub last_written: WallTime,
}

/// A transaction whose marker is in the log and may not be committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct UnreplicatedTransaction {
    first: Offset,
    marker: Offset,
}

/// The transactions that hold back the last stable offset.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct UnstableTransactions {
    /// The producers of transactions without a marker, by first offset.
    open: BTreeMap<Offset, ProducerId>,
    /// Sorted by marker offset.
    ended: VecDeque<UnreplicatedTransaction>,
}

impl UnstableTransactions {
    pub fn begin(&mut self, first: Offset, producer: ProducerId) {
        self.open.insert(first, producer);
    }

    /// Records the marker of the transaction that began at `first`. Returns the last stable offset once that marker is
    /// committed: no transaction that ends later begins before it.
    pub fn end(&mut self, first: Offset, marker: Offset) -> Offset {
        self.open.remove(&first);
        self.ended
            .push_back(UnreplicatedTransaction { first, marker });
        if self.ended.len() > MAX_UNCOMMITTED_MARKERS
            && let Some(oldest) = self.ended.pop_front()
            && let Some(next) = self.ended.front_mut()
        {
            next.first = next.first.min(oldest.first);
        }
        self.open.keys().next().map_or(marker + 1, |first| *first)
    }

    /// Everything below `upto` is committed.
    pub fn on_committed(&mut self, upto: Offset) {
        while self.ended.front().is_some_and(|ended| ended.marker < upto) {
            self.ended.pop_front();
        }
    }

    /// Where the first transaction begins that was open when everything below `high_watermark` was committed.
    pub fn first_unstable(&self, high_watermark: Offset) -> Option<Offset> {
        let open = self.open.keys().next().copied();
        let committed = self
            .ended
            .partition_point(|ended| ended.marker < high_watermark);
        let ended = self.ended.range(committed..).map(|ended| ended.first);
        ended.chain(open).min()
    }

    /// The transactions that have no marker yet, the oldest first.
    pub fn open(&self) -> impl Iterator<Item = (Offset, ProducerId)> {
        self.open
            .iter()
            .map(|(first, producer)| (*first, *producer))
    }

    pub fn encode_ended(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.ended.len() as u32).to_be_bytes());
        for ended in &self.ended {
            out.extend_from_slice(&ended.first.0.to_be_bytes());
            out.extend_from_slice(&ended.marker.0.to_be_bytes());
        }
    }

    pub fn decode_ended(&mut self, fields: &mut FieldReader<'_>) -> Result<(), FormatError> {
        for _ in 0..fields.u32()? {
            let (first, marker) = (Offset(fields.i64()?), Offset(fields.i64()?));
            let last = self.ended.back().map_or(Offset::NONE, |last| last.marker);
            if first >= marker || marker <= last {
                return Err(FormatError::InvalidValue);
            }
            self.ended
                .push_back(UnreplicatedTransaction { first, marker });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_open_until_its_marker_is_committed() {
        let mut transactions = UnstableTransactions::default();
        transactions.begin(Offset(10), ProducerId(1));
        transactions.begin(Offset(12), ProducerId(2));
        assert_eq!(transactions.end(Offset(10), Offset(20)), Offset(12));
        assert_eq!(transactions.end(Offset(12), Offset(21)), Offset(22));
        let first = |high_watermark| transactions.first_unstable(Offset(high_watermark));
        assert_eq!(first(20), Some(Offset(10)));
        assert_eq!(first(21), Some(Offset(12)));
        assert_eq!(first(22), None);
        let mut later = transactions.clone();
        later.on_committed(Offset(21));
        assert_eq!(later.first_unstable(Offset(15)), Some(Offset(12)));
    }

    #[test]
    fn too_many_uncommitted_markers_hold_readers_back_longer_never_shorter() {
        let mut transactions = UnstableTransactions::default();
        let count = MAX_UNCOMMITTED_MARKERS as i64 + 50;
        for n in 0..count {
            transactions.begin(Offset(2 * n), ProducerId(n));
            transactions.end(Offset(2 * n), Offset(2 * n + 1));
        }
        assert_eq!(transactions.ended.len(), MAX_UNCOMMITTED_MARKERS);
        for high_watermark in 0..=2 * count {
            let due = high_watermark / 2 * 2;
            let first = transactions.first_unstable(Offset(high_watermark));
            assert!(first.is_none_or(|first| first.0 <= due));
        }
        assert_eq!(transactions.first_unstable(Offset(2 * count)), None);
    }
}
