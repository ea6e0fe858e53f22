//! The outcome of each record of an import, by its position in the file.

use std::collections::{BTreeMap, VecDeque};

use klar_base::ids::PartitionIndex;
use klar_client::{CallError, Delivery, SendId};

/// Counts outcomes of records that were handed to a producer. It numbers them from 0, as [`klar_client::SendId`] does.
#[derive(Debug, Default)]
pub struct Tally {
    /// Lines of the records from `settled` on; [`HAS_OUTCOME`] for those that were acknowledged before others.
    lines: VecDeque<u64>,
    /// Records before the first one without an outcome.
    settled: u64,
    written: BTreeMap<PartitionIndex, u64>,
    refused: Option<Refused>,
}

/// Lines are counted from 1.
const HAS_OUTCOME: u64 = 0;

/// The first records in the file that a broker refused.
#[derive(Debug, Clone, PartialEq)]
pub struct Refused {
    /// Number of the first one.
    pub first: u64,
    /// The line of the one at fault, as far as the broker named it, otherwise of the first one.
    pub line: u64,
    pub error: CallError,
}

impl Tally {
    /// One more record was handed over.
    pub fn hand_over(&mut self, line: u64) {
        self.lines.push_back(line.max(1));
    }

    /// Takes in what became of some.
    pub fn take(&mut self, delivery: &Delivery) {
        if let (Ok(_), Some(partition)) = (&delivery.outcome, delivery.partition) {
            *self.written.entry(partition).or_default() += delivery.records.len() as u64;
        }
        if let (Err(error), Some(first)) = (&delivery.outcome, delivery.records.first()) {
            let known = self.refused.as_ref();
            if known.is_none_or(|refused| first.0 < refused.first) {
                let line = self.line_of(delivery.at_fault.unwrap_or(*first));
                self.refused = Some(Refused {
                    first: first.0,
                    line,
                    error: error.clone(),
                });
            }
        }
        for sent in &delivery.records {
            let at = self.place_of(*sent);
            if let Some(line) = self.lines.get_mut(at) {
                *line = HAS_OUTCOME;
            }
        }
        while self
            .lines
            .pop_front_if(|line| *line == HAS_OUTCOME)
            .is_some()
        {
            self.settled += 1;
        }
    }

    fn place_of(&self, sent: SendId) -> usize {
        let place = sent.0.checked_sub(self.settled);
        place.map_or(usize::MAX, |place| {
            usize::try_from(place).unwrap_or(usize::MAX)
        })
    }

    fn line_of(&self, sent: SendId) -> u64 {
        self.lines.get(self.place_of(sent)).copied().unwrap_or(0)
    }

    pub fn handed_over(&self) -> u64 {
        self.settled + self.lines.len() as u64
    }

    /// Records of the file's beginning that were all acknowledged.
    pub fn in_order(&self) -> u64 {
        let first = self.refused.as_ref().map(|refused| refused.first);
        first.map_or(self.settled, |first| first.min(self.settled))
    }

    /// Records that were acknowledged.
    pub fn written(&self) -> u64 {
        self.written.values().sum()
    }

    pub fn written_by_partition(&self) -> &BTreeMap<PartitionIndex, u64> {
        &self.written
    }

    pub fn refused(&self) -> Option<&Refused> {
        self.refused.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use klar_base::ids::Offset;

    use super::*;

    fn delivery(partition: i32, records: &[u64], outcome: Result<(), ()>) -> Delivery {
        Delivery {
            topic: "t".into(),
            partition: Some(PartitionIndex(partition)),
            records: records.iter().copied().map(SendId).collect(),
            outcome: match outcome {
                Ok(()) => Ok(Offset(0)),
                Err(()) => Err(CallError::Malformed("no".into())),
            },
            at_fault: None,
            latency_us: 0,
        }
    }

    #[test]
    fn the_file_is_written_up_to_the_first_record_without_an_outcome() {
        let mut tally = Tally::default();
        (10..16).for_each(|line| tally.hand_over(line));
        tally.take(&delivery(1, &[1, 3], Ok(())));
        assert_eq!((tally.written(), tally.in_order()), (2, 0));
        tally.take(&delivery(0, &[0, 2], Ok(())));
        assert_eq!((tally.written(), tally.in_order()), (4, 4));
        assert_eq!(tally.handed_over(), 6);
        assert!(tally.refused().is_none());
    }

    #[test]
    fn the_first_refused_record_is_the_first_one_in_the_file() {
        let mut tally = Tally::default();
        (10..16).for_each(|line| tally.hand_over(line));
        tally.take(&delivery(0, &[4, 5], Err(())));
        tally.take(&Delivery {
            at_fault: Some(SendId(2)),
            ..delivery(1, &[1, 2], Err(()))
        });
        tally.take(&delivery(2, &[0, 3], Ok(())));
        let refused = tally.refused().unwrap();
        assert_eq!((refused.first, refused.line), (1, 12));
        assert_eq!((tally.written(), tally.in_order()), (2, 1));
    }
}
