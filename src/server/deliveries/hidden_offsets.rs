//! The offsets of a log that hold no record for an application: transaction markers and aborted records.

use std::collections::VecDeque;
use std::ops::Range;

use klar_base::ids::Offset;

/// Beyond this, the lowest range is forgotten, and counts below it are upper bounds.
const MAX_HIDDEN_RANGES: usize = 4_096;

#[derive(Debug, Default)]
pub struct HiddenOffsets {
    /// In order, each with the number of hidden offsets before it, so that counting takes a binary search.
    ranges: VecDeque<(Range<Offset>, i64)>,
    pub forgotten_below: Offset,
}

impl HiddenOffsets {
    pub fn insert(&mut self, mut added: Range<Offset>) {
        added.start = added.start.max(self.forgotten_below);
        if added.is_empty() || self.skip(added.start) >= added.end {
            return;
        }

        let first = self
            .ranges
            .partition_point(|(range, _)| range.end < added.start);
        let last = self
            .ranges
            .partition_point(|(range, _)| range.start <= added.end);
        let mut before = self.hidden_below(added.start);
        for (merged, count) in self.ranges.drain(first..last) {
            added = added.start.min(merged.start)..added.end.max(merged.end);
            before = before.min(count);
        }

        self.ranges.insert(first, (added, before));
        for (range, count) in self.ranges.range_mut(first..) {
            *count = before;
            before += range.end - range.start;
        }

        if self.ranges.len() > MAX_HIDDEN_RANGES
            && let Some((oldest, _)) = self.ranges.pop_front()
        {
            self.forgotten_below = oldest.end;
        }
    }

    /// Call when the log has lost this offset and all later ones. A lost marker may have aborted any earlier record.
    pub fn truncate(&mut self, from: Offset) {
        if self.ranges.back().is_some_and(|(last, _)| last.end > from) {
            self.ranges.clear();
            self.forgotten_below = self.forgotten_below.max(from);
        }
    }

    pub fn count_records(&self, offsets: &Range<Offset>) -> u64 {
        let hidden = self.hidden_below(offsets.end) - self.hidden_below(offsets.start);
        u64::try_from(offsets.end - offsets.start - hidden).unwrap_or(0)
    }

    /// The first offset from this one on that is not hidden.
    pub fn skip(&self, offset: Offset) -> Offset {
        let index = self
            .ranges
            .partition_point(|(range, _)| range.end <= offset);
        let covering = self
            .ranges
            .get(index)
            .filter(|(range, _)| range.start <= offset);
        covering.map_or(offset, |(range, _)| range.end)
    }

    fn hidden_below(&self, offset: Offset) -> i64 {
        let index = self
            .ranges
            .partition_point(|(range, _)| range.start < offset);
        let nearest = self.ranges.get(index.saturating_sub(1));
        nearest.map_or(0, |(range, before)| {
            before + (offset.clamp(range.start, range.end) - range.start)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_right_in_any_order_of_insertion() {
        let (mut hidden, mut expected) = (HiddenOffsets::default(), [false; 60]);
        for (start, end) in [
            (20, 21),
            (40, 45),
            (5, 8),
            (19, 20),
            (30, 31),
            (29, 42),
            (0, 1),
        ] {
            hidden.insert(Offset(start)..Offset(end));
            for (offset, is_hidden) in (0..).zip(&mut expected) {
                *is_hidden |= (start..end).contains(&offset);
            }

            for (from, rest) in (0..).zip((0..60).map(|from| &expected[from..])) {
                let records = rest.iter().filter(|is_hidden| !**is_hidden).count();
                assert_eq!(
                    hidden.count_records(&(Offset(from)..Offset(60))),
                    records as u64
                );
            }
        }
    }
}
