//! Which transactions of a log are open, and the last stable offset that follows from them (KIP-98).
//!
//! A transaction counts as open until its marker is known to be committed: before that, another leader may not have the
//! marker.

use std::collections::{BTreeMap, VecDeque};

use klar_base::ids::{Offset, ProducerEpoch, ProducerId, Time};

use super::format::{Fields, FormatError};

/// Ended transactions kept apart until their markers are committed. Of more, the two oldest count as one, which holds the
/// last stable offset back longer than needed, never shorter.
const ENDED_KEPT: usize = 1_000;

/// A transaction that has records in a log and no committed marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    /// Its first record that is still there.
    pub first: Offset,
    /// When its producer last wrote to the log.
    pub last_written: Time,
}

/// A transaction whose marker is in the log and may not be committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Ended {
    first: Offset,
    marker: Offset,
}

/// What keeps readers of committed records waiting.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Transactions {
    /// The producers of those without a marker, by where they begin.
    open: BTreeMap<Offset, ProducerId>,
    /// By their markers.
    ended: VecDeque<Ended>,
}

impl Transactions {
    pub fn begin(&mut self, first: Offset, producer: ProducerId) {
        self.open.insert(first, producer);
    }

    /// The transaction that began at `first` has its marker. Returns how far committed records could be read if the marker
    /// were committed: no transaction that ends later begins before that.
    pub fn end(&mut self, first: Offset, marker: Offset) -> Offset {
        self.open.remove(&first);
        self.ended.push_back(Ended { first, marker });
        if self.ended.len() > ENDED_KEPT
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

    /// Those without a marker, the oldest first.
    pub fn open(&self) -> impl Iterator<Item = (Offset, ProducerId)> {
        self.open
            .iter()
            .map(|(first, producer)| (*first, *producer))
    }

    pub fn put_ended(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.ended.len() as u32).to_be_bytes());
        for ended in &self.ended {
            out.extend_from_slice(&ended.first.0.to_be_bytes());
            out.extend_from_slice(&ended.marker.0.to_be_bytes());
        }
    }

    pub fn take_ended(&mut self, fields: &mut Fields<'_>) -> Result<(), FormatError> {
        for _ in 0..fields.u32()? {
            let (first, marker) = (Offset(fields.i64()?), Offset(fields.i64()?));
            let last = self.ended.back().map_or(Offset::NONE, |last| last.marker);
            if first >= marker || marker <= last {
                return Err(FormatError::Value);
            }
            self.ended.push_back(Ended { first, marker });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_open_until_its_marker_is_committed() {
        let mut transactions = Transactions::default();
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
        let mut transactions = Transactions::default();
        let count = ENDED_KEPT as i64 + 50;
        for n in 0..count {
            transactions.begin(Offset(2 * n), ProducerId(n));
            transactions.end(Offset(2 * n), Offset(2 * n + 1));
        }
        assert_eq!(transactions.ended.len(), ENDED_KEPT);
        for high_watermark in 0..=2 * count {
            let due = high_watermark / 2 * 2;
            let first = transactions.first_unstable(Offset(high_watermark));
            assert!(first.is_none_or(|first| first.0 <= due));
        }
        assert_eq!(transactions.first_unstable(Offset(2 * count)), None);
    }
}
