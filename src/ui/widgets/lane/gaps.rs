//! Finds the offsets of a lane that have no record, usually because of compaction.

use klar_model::RecordLane;

/// The half-open ranges without a record between two offsets, as far as the lane covers them.
pub fn find(lane: &RecordLane, from: i64, to: i64) -> Vec<(i64, i64)> {
    let (from, to) = (from.max(lane.from.0), to.min(lane.to.0));
    let start = lane.cells.partition_point(|cell| cell.offset.0 < from);
    let offsets = lane.cells[start..].iter().map(|cell| cell.offset.0);
    let mut gaps = Vec::new();
    let mut next = from;
    for offset in offsets.take_while(|offset| *offset < to).chain([to]) {
        if offset > next {
            gaps.push((next, offset));
        }
        next = offset + 1;
    }
    gaps
}

#[cfg(test)]
mod tests {
    use klar_base::ids::{Offset, PartitionIndex};
    use klar_model::{CellKind, RecordCell};

    use super::*;

    #[test]
    fn every_offset_is_a_record_or_in_a_gap() {
        let cell = |offset| RecordCell {
            offset: Offset(offset),
            key_hash: None,
            bytes: 1,
            kind: CellKind::Record,
        };
        let lane = |offsets: &[i64]| RecordLane {
            previews: Vec::new(),
            transactions: Vec::new(),
            topic: "cars".into(),
            partition: PartitionIndex(0),
            from: Offset(10),
            to: Offset(20),
            cells: offsets.iter().copied().map(cell).collect(),
            batches: Vec::new(),
            keys: Vec::new(),
        };
        let some = lane(&[12, 13, 17]);
        assert_eq!(find(&some, 0, 99), [(10, 12), (14, 17), (18, 20)]);
        assert_eq!(find(&some, 13, 16), [(14, 16)]);
        assert_eq!(find(&lane(&[]), 0, 99), [(10, 20)]);
        let all: Vec<i64> = (10..20).collect();
        assert_eq!(find(&lane(&all), 0, 99), []);
    }
}
