//! Which offsets of a log hold no record, as its leader reports it.
//!
//! A leader forgets the offsets below its log start when it rebuilds its index. A group may have skipped those, so they
//! are kept here.

use std::ops::Range;

use klar_base::ids::Offset;
use klar_base::offset_gaps::{GapCounts, OffsetGaps};
use klar_model::{Isolation, PartitionSnapshot, RecordCount};

#[derive(Debug, Default)]
pub struct LogGaps {
    current: OffsetGaps,
    start: Offset,
    /// From here on, `current` has open transactions or ends.
    end: Offset,
    deleted: OffsetGaps,
    /// The highest log start so far. A new leader's may be lower.
    deleted_end: Offset,
}

impl LogGaps {
    /// Returns whether anything has changed.
    pub fn on_snapshot(&mut self, log: &PartitionSnapshot) -> bool {
        let Some(gaps) = &log.gaps else {
            return false;
        };

        let deleted = self.deleted_end..log.log_start;
        if !deleted.is_empty() {
            // The earlier snapshot does not cover what was written and deleted since.
            let remembered = deleted.start..self.end.clamp(deleted.start, deleted.end);
            let is_forgotten = gaps.count(&remembered).unknown > 0;
            let source = if is_forgotten { &self.current } else { gaps };
            self.deleted.insert_from(source, &remembered);
            self.deleted
                .insert_from(gaps, &(remembered.end..deleted.end));
            self.deleted_end = deleted.end;
        }

        let has_changed = self.current != *gaps;
        self.current = gaps.clone();
        self.start = log.log_start;
        self.end = log.last_stable;
        has_changed
    }

    pub fn count(&self, offsets: &Range<Offset>) -> GapCounts {
        let deleted = offsets.start..offsets.end.min(self.start);
        let present = offsets.start.max(self.start)..offsets.end;
        self.deleted.count(&deleted) + self.current.count(&present)
    }

    pub fn count_records(
        &self,
        offsets: &Range<Offset>,
        isolation: Option<Isolation>,
    ) -> RecordCount {
        RecordCount::of(offsets, self.count(offsets), isolation)
    }

    /// The first offset from this one on that may hold a record. An aborted one counts only if it is certainly received.
    pub fn next_record(&self, mut offset: Offset, isolation: Option<Isolation>) -> Offset {
        let includes_aborted = isolation == Some(Isolation::ReadUncommitted);
        if offset < self.start {
            offset = self.deleted.next_record(offset, includes_aborted);
        }
        if offset >= self.start {
            offset = self.current.next_record(offset, includes_aborted);
        }
        offset
    }
}
