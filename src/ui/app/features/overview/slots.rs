//! Chooses the offsets that a partition's row shows: the newest, and those around the group's flag.

use std::ops::Range;

/// A row needs this many slots for the log's start, the flag's record, a fold and the newest record.
pub const MIN_SLOTS: usize = 4;
/// The most records around the flag of a folded lag. The last of them is the next to be read.
const MAX_RECORDS_AT_FLAG: i64 = 3;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogSlot {
    /// The log's start, once the offsets before it were deleted.
    Start(i64),
    Record(i64),
    /// Offsets that are only counted.
    Fold(Range<i64>),
}

/// The slots of one row, from left to right. A position is measured in slots from the left.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogSlots {
    pub slots: Vec<LogSlot>,
    log: Range<i64>,
    /// The records and the folds cover every offset from this one to the log's end.
    pub first: i64,
}

impl LogSlots {
    /// `known_end` is where the snapshot's records end. The log of a busy partition is already further.
    pub fn new(log: Range<i64>, known_end: i64, flag: Option<i64>, capacity: usize) -> LogSlots {
        let mut slots = Vec::from_iter((log.start > 0).then_some(LogSlot::Start(log.start)));
        let mut room = (capacity.max(MIN_SLOTS) - slots.len()) as i64;
        let mut end = log.end;
        if (log.start + 1..log.end - 1).contains(&known_end) && room >= MIN_SLOTS as i64 {
            end = known_end;
            room -= 1;
        }

        let mut newest = (end - room).max(log.start);
        let mut first = newest;
        let flag = flag.map(|flag| flag.max(log.start));
        if let Some(flag) = flag.filter(|flag| *flag < newest) {
            let count = ((room - 1) / 2).min(MAX_RECORDS_AT_FLAG);
            first = (flag + 1 - count).max(log.start);
            newest += count + 1;
            slots.extend((first..first + count).map(LogSlot::Record));
            slots.push(LogSlot::Fold(first + count..newest));
        }
        slots.extend((newest..end).map(LogSlot::Record));
        slots.extend((end < log.end).then_some(LogSlot::Fold(end..log.end)));

        LogSlots { slots, log, first }
    }

    /// Where a flag at this offset stands: just before that record, or at the edge if it is not in the row.
    pub fn position_of(&self, offset: i64) -> f32 {
        for (index, slot) in self.slots.iter().enumerate() {
            match slot {
                LogSlot::Start(start) if offset < *start => return 0.0,
                LogSlot::Record(record) if offset <= *record => return index as f32,
                LogSlot::Fold(fold) if offset < fold.end => {
                    let share = (offset - fold.start) as f32 / (fold.end - fold.start) as f32;
                    return index as f32 + share;
                }
                _ => {}
            }
        }
        self.slots.len() as f32
    }

    /// The offset of a flag that is dropped at this position. Left of the row, the count goes on backwards.
    pub fn offset_at(&self, position: f32) -> i64 {
        let share = position.fract();
        match self.slots.get(position as usize) {
            Some(LogSlot::Start(start)) if share < 0.5 => *start,
            Some(LogSlot::Start(_)) => self.first,
            Some(_) if position < 0.0 => (self.first + position.round() as i64).max(self.log.start),
            Some(LogSlot::Record(record)) => record + share.round() as i64,
            Some(LogSlot::Fold(fold)) => {
                fold.start + (f64::from(share) * (fold.end - fold.start) as f64).round() as i64
            }
            None => self.log.end,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::LogSlot::{Fold, Record, Start};
    use super::*;

    #[test]
    fn a_long_lag_folds_between_the_flag_and_the_newest_records() {
        let row = LogSlots::new(0..48, 48, Some(18), 6);
        assert_eq!(row.slots[..3], [Record(17), Record(18), Fold(19..45)]);
        assert_eq!(row.slots[3..], [45, 46, 47].map(Record));
    }

    #[test]
    fn a_flag_that_retention_has_overtaken_stands_before_the_start() {
        let row = LogSlots::new(20..22, 22, Some(5), 6);
        assert_eq!(row.slots, [Start(20), Record(20), Record(21)]);
        assert_eq!(row.position_of(5), 0.0);
    }

    #[test]
    fn every_row_fits_and_a_flag_is_dropped_where_it_is_drawn() {
        for (start, end) in [(0, 0), (0, 3), (0, 40), (7, 7), (7, 12), (7, 40)] {
            for capacity in MIN_SLOTS..12 {
                for known_end in 0..=end {
                    for flag in start..=end {
                        let row = LogSlots::new(start..end, known_end, Some(flag), capacity);
                        assert!(row.slots.len() <= capacity, "{row:?}");
                        assert_eq!(row.offset_at(row.position_of(flag)), flag, "{row:?}");
                    }
                }
            }
        }
    }
}
