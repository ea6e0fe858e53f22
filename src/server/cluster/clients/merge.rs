//! Merges the records of several partitions into one sequence.
//!
//! The records of a partition stay in the order of their offsets. The partition whose next record has the earliest
//! timestamp comes first, so the result is in time order if each partition is.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

use klar_base::ids::{Offset, PartitionIndex};
use klar_files::FileRecord;

/// A k-way merge of the buffered records of several partitions.
#[derive(Debug, Default)]
pub struct PartitionMerger {
    buffered: BTreeMap<PartitionIndex, VecDeque<(Offset, FileRecord)>>,
    /// The timestamp of each partition's next record.
    next: BinaryHeap<Reverse<(i64, PartitionIndex)>>,
    /// The partitions that have more records, but none buffered.
    awaited: BTreeSet<PartitionIndex>,
    unfinished: BTreeSet<PartitionIndex>,
}

impl PartitionMerger {
    /// Registers a partition whose records will follow.
    pub fn register(&mut self, partition: PartitionIndex) {
        self.awaited.insert(partition);
        self.unfinished.insert(partition);
    }

    /// Adds the next records of a partition.
    pub fn add(&mut self, partition: PartitionIndex, records: Vec<(Offset, FileRecord)>) {
        let Some((_, first)) = records.first() else {
            return;
        };
        let waiting = self.buffered.entry(partition).or_default();
        if waiting.is_empty() {
            self.next.push(Reverse((timestamp_of(first), partition)));
        }
        waiting.extend(records);
        self.awaited.remove(&partition);
    }

    /// No more records of this partition will come.
    pub fn finish(&mut self, partition: PartitionIndex) {
        self.awaited.remove(&partition);
        self.unfinished.remove(&partition);
    }

    /// Returns the next record. Returns `None` at the end, and while an awaited partition may still have an earlier
    /// record.
    pub fn next(&mut self) -> Option<(Offset, FileRecord)> {
        if !self.awaited.is_empty() {
            return None;
        }
        let Reverse((_, partition)) = self.next.pop()?;
        let waiting = self.buffered.get_mut(&partition)?;
        let record = waiting.pop_front();
        match waiting.front() {
            Some((_, next)) => self.next.push(Reverse((timestamp_of(next), partition))),
            None if self.unfinished.contains(&partition) => {
                self.awaited.insert(partition);
            }
            None => {}
        }
        record
    }

    /// The number of buffered records of a partition.
    pub fn buffered_count(&self, partition: PartitionIndex) -> usize {
        self.buffered.get(&partition).map_or(0, VecDeque::len)
    }

    /// Whether [`PartitionMerger::next`] has a record.
    pub fn is_ready(&self) -> bool {
        self.awaited.is_empty() && !self.next.is_empty()
    }

    /// The partitions whose next records the merge is waiting for.
    pub fn awaited(&self) -> impl Iterator<Item = PartitionIndex> {
        self.awaited.iter().copied()
    }

    pub fn is_finished(&self) -> bool {
        self.unfinished.is_empty() && self.next.is_empty()
    }
}

fn timestamp_of(record: &FileRecord) -> i64 {
    record.timestamp_ms.unwrap_or(i64::MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(from: i64, times: &[i64]) -> Vec<(Offset, FileRecord)> {
        let record = |(offset, time): (i64, &i64)| {
            let record = FileRecord {
                timestamp_ms: Some(*time),
                ..FileRecord::default()
            };
            (Offset(offset), record)
        };
        (from..).zip(times).map(record).collect()
    }

    fn taken(merge: &mut PartitionMerger) -> Vec<i64> {
        let next = std::iter::from_fn(|| merge.next());
        next.filter_map(|(_, record)| record.timestamp_ms).collect()
    }

    #[test]
    fn records_are_merged_by_timestamp_and_wait_for_every_partition() {
        let (a, b) = (PartitionIndex(0), PartitionIndex(1));
        let mut merge = PartitionMerger::default();
        merge.register(a);
        merge.register(b);
        merge.add(a, records(0, &[1, 4, 2, 9]));
        assert_eq!(taken(&mut merge), [0; 0]);
        merge.add(b, records(0, &[3]));
        // A partition's own order is kept: 2 comes after 4.
        assert_eq!(taken(&mut merge), [1, 3]);
        merge.finish(b);
        assert_eq!(taken(&mut merge), [4, 2, 9]);
        assert!(!merge.is_finished());
        merge.finish(a);
        assert!(merge.is_finished());
    }
}
