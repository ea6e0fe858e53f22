//! Chooses the offsets that a partition's row shows: the newest, and those around the group's flag.
//!
//! A position is measured in cards from the row's left edge.

use std::ops::Range;

/// A row needs this many slots for the log's start, the flag's record, a fold and the newest record.
pub const MIN_SLOTS: usize = 4;
/// The most records around the flag of a folded lag. The last of them is the next to be read.
const MAX_RECORDS_AT_FLAG: i64 = 3;
/// The width of a transaction's marker. It is a power of two, so that positions add up exactly.
const MARKER_WIDTH: f32 = 0.25;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogSlot {
    /// The log's start, once the offsets before it were deleted.
    Start(i64),
    Record(i64),
    Marker(i64),
    /// Offsets that are only counted.
    Fold(Range<i64>),
}

impl LogSlot {
    pub fn width(&self) -> f32 {
        match self {
            LogSlot::Marker(_) => MARKER_WIDTH,
            LogSlot::Start(_) | LogSlot::Record(_) | LogSlot::Fold(_) => 1.0,
        }
    }
}

/// What a row is to show.
pub struct SlotRequest<'a> {
    pub log: Range<i64>,
    /// Where the cards end. The log of a busy partition is already further.
    pub known_end: i64,
    pub flag: Option<i64>,
    pub is_marker: &'a dyn Fn(i64) -> bool,
}

/// The slots of one row, from left to right.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogSlots {
    slots: Vec<LogSlot>,
    log: Range<i64>,
    /// The records and the folds cover every offset from this one to the log's end.
    pub first: i64,
}

impl LogSlots {
    pub fn new(request: &SlotRequest<'_>, capacity: usize) -> LogSlots {
        let log = request.log.clone();
        let slot = |offset| {
            if (request.is_marker)(offset) {
                LogSlot::Marker(offset)
            } else {
                LogSlot::Record(offset)
            }
        };
        // The oldest offset from which on the records before `end` fit into this room.
        let oldest_fitting = |end: i64, mut room: f32| {
            let mut oldest = end;
            while oldest > log.start && slot(oldest - 1).width() <= room {
                oldest -= 1;
                room -= slot(oldest).width();
            }
            oldest
        };

        let mut slots = Vec::from_iter((log.start > 0).then_some(LogSlot::Start(log.start)));
        let mut room = (capacity.max(MIN_SLOTS) - slots.len()) as i64;
        let mut end = log.end;
        if (log.start + 1..log.end - 1).contains(&request.known_end) && room >= MIN_SLOTS as i64 {
            end = request.known_end;
            room -= 1;
        }

        let mut newest = oldest_fitting(end, room as f32);
        let mut first = newest;
        let flag = request.flag.map(|flag| flag.max(log.start));
        if let Some(flag) = flag.filter(|flag| *flag < newest) {
            let count = ((room - 1) / 2).min(MAX_RECORDS_AT_FLAG);
            first = (flag + 1 - count).max(log.start);
            newest = oldest_fitting(end, (room - count - 1) as f32);
            assert!(
                flag < newest,
                "the flag's record did not fit beside the newest"
            );
            let folded = (first + count).min(newest)..newest;
            slots.extend((first..folded.start).map(slot));
            slots.extend((!folded.is_empty()).then_some(LogSlot::Fold(folded)));
        }
        slots.extend((newest..end).map(slot));
        slots.extend((end < log.end).then_some(LogSlot::Fold(end..log.end)));

        LogSlots { slots, log, first }
    }

    /// Each slot with the position of its left edge.
    pub fn placed(&self) -> impl Iterator<Item = (f32, &LogSlot)> {
        self.slots.iter().scan(0.0, |left, slot| {
            let position = *left;
            *left += slot.width();
            Some((position, slot))
        })
    }

    pub fn width(&self) -> f32 {
        self.slots.iter().map(LogSlot::width).sum()
    }

    /// Where a flag at this offset stands: just before that record, or at the edge if it is not in the row.
    pub fn position_of(&self, offset: i64) -> f32 {
        for (left, slot) in self.placed() {
            match slot {
                LogSlot::Start(start) if offset < *start => return 0.0,
                LogSlot::Record(shown) | LogSlot::Marker(shown) if offset <= *shown => return left,
                LogSlot::Fold(fold) if offset < fold.end => {
                    return left + (offset - fold.start) as f32 / (fold.end - fold.start) as f32;
                }
                _ => {}
            }
        }
        self.width()
    }

    /// The offset of a flag that is dropped at this position. Left of the row, the count goes on backwards.
    pub fn offset_at(&self, position: f32) -> i64 {
        let Some((left, slot)) = self
            .placed()
            .find(|(left, slot)| position < left + slot.width())
        else {
            return self.log.end;
        };

        let share = (position - left) / slot.width();
        match slot {
            LogSlot::Start(start) if share < 0.5 => *start,
            LogSlot::Start(_) => self.first,
            _ if position < 0.0 => (self.first + position.round() as i64).max(self.log.start),
            LogSlot::Record(shown) | LogSlot::Marker(shown) => shown + share.round() as i64,
            LogSlot::Fold(fold) => {
                fold.start + (f64::from(share) * (fold.end - fold.start) as f64).round() as i64
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::LogSlot::{Fold, Marker, Record, Start};
    use super::*;

    fn plain(log: Range<i64>, flag: i64) -> SlotRequest<'static> {
        SlotRequest {
            known_end: log.end,
            log,
            flag: Some(flag),
            is_marker: &|_| false,
        }
    }

    #[test]
    fn a_long_lag_folds_between_the_flag_and_the_newest_records() {
        let row = LogSlots::new(&plain(0..48, 18), 6);
        assert_eq!(row.slots[..3], [Record(17), Record(18), Fold(19..45)]);
        assert_eq!(row.slots[3..], [45, 46, 47].map(Record));
    }

    #[test]
    fn a_flag_that_retention_has_overtaken_stands_before_the_start() {
        let row = LogSlots::new(&plain(20..22, 5), 6);
        assert_eq!(row.slots, [Start(20), Record(20), Record(21)]);
        assert_eq!(row.position_of(5), 0.0);
    }

    #[test]
    fn markers_leave_their_room_to_records() {
        let request = SlotRequest {
            is_marker: &|offset| offset % 2 == 1,
            ..plain(0..40, 40)
        };
        let row = LogSlots::new(&request, 5);
        assert_eq!((row.first, row.slots.last()), (32, Some(&Marker(39))));
    }

    #[test]
    fn every_row_fits_and_a_flag_is_dropped_where_it_is_drawn() {
        for (start, end) in [(0, 0), (0, 3), (0, 40), (7, 7), (7, 12), (7, 40)] {
            for (capacity, marker_step) in
                (MIN_SLOTS..12).flat_map(|capacity| [1, 2, 5, 99].map(|step| (capacity, step)))
            {
                for known_end in 0..=end {
                    for flag in start..=end {
                        let is_marker = &|offset| (offset + 1) % marker_step == 0;
                        let request = SlotRequest {
                            known_end,
                            is_marker,
                            ..plain(start..end, flag)
                        };
                        let row = LogSlots::new(&request, capacity);
                        assert!(row.width() <= capacity as f32, "{row:?}");
                        assert_eq!(row.offset_at(row.position_of(flag)), flag, "{row:?}");
                    }
                }
            }
        }
    }
}
