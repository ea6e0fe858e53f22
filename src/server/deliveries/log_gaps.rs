//! Which offsets of a log hold no record, as its leader reports it.
//!
//! A leader forgets the offsets below its log start when it restarts. A group may have skipped those, so they
//! are kept here.

use std::ops::Range;

use klar_base::ids::Offset;
use klar_base::offset_gaps::{GapCounts, OffsetGaps};
use klar_model::{Isolation, PartitionSnapshot, RecordCount};

#[derive(Debug, Default)]
pub struct LogGaps {
    current: OffsetGaps,
    /// From here on, `current` has open transactions or ends.
    end: Offset,
    remembered: OffsetGaps,
    /// The leader has forgotten the offsets below this.
    remembered_end: Offset,
    start: Offset,
}

impl LogGaps {
    /// Returns whether anything has changed.
    pub fn on_snapshot(&mut self, log: &PartitionSnapshot) -> bool {
        let Some(gaps) = &log.gaps else {
            return false;
        };

        let deleted = self.remembered_end..log.log_start;
        if gaps.count(&deleted).unknown > 0 {
            // The earlier snapshot does not cover what was written and deleted since.
            let split = self.end.clamp(deleted.start, deleted.end);
            self.remembered
                .insert_from(&self.current, &(deleted.start..split));
            self.remembered.insert_from(gaps, &(split..deleted.end));
            self.remembered_end = deleted.end;
        }

        let has_changed = self.current != *gaps;
        self.current = gaps.clone();
        self.start = log.log_start;
        self.end = log.last_stable;
        has_changed
    }

    /// The first offset for which `current` counts. A new leader may still have what its predecessor had deleted.
    fn current_start(&self) -> Offset {
        self.remembered_end.min(self.start)
    }

    pub fn count(&self, offsets: &Range<Offset>) -> GapCounts {
        let earlier = offsets.start..offsets.end.min(self.current_start());
        let later = offsets.start.max(self.current_start())..offsets.end;
        self.remembered.count(&earlier) + self.current.count(&later)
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
        if offset < self.current_start() {
            offset = self.remembered.next_record(offset, includes_aborted);
        }
        if offset >= self.current_start() {
            offset = self.current.next_record(offset, includes_aborted);
        }
        offset
    }
}
