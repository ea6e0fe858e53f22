//! The target offsets of a group's reset, computed the same way for the window and for `klar ctl groups reset`.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex};
use klar_model::{ClusterSnapshot, NamedPartition, ShareRecordState};

/// The target of an offset reset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResetTo {
    /// The log start.
    Earliest,
    /// The high watermark.
    Latest,
    /// The first record at or after a timestamp, for each partition where it was found.
    Time(BTreeMap<NamedPartition, Offset>),
    /// A shift by this many offsets, forwards or backwards.
    Shift(i64),
    Exact(Offset),
    /// The offsets of another group.
    As(BTreeMap<NamedPartition, Offset>),
}

/// One partition's committed offset before and after a reset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResetRow {
    pub topic: String,
    pub partition: PartitionIndex,
    pub log_start: Offset,
    /// The high watermark.
    pub end: Offset,
    pub now: Option<Offset>,
    /// The new offset; `None` while it is unknown or if nothing is to change.
    pub becomes: Option<Offset>,
}

impl ResetRow {
    /// A partition whose offset stays as it is.
    pub fn new(
        place: NamedPartition,
        now: Option<Offset>,
        log_start: Offset,
        end: Offset,
    ) -> ResetRow {
        ResetRow {
            topic: place.0,
            partition: place.1,
            log_start,
            end,
            now,
            becomes: None,
        }
    }

    /// Sets the new offset, clamped to the log's range.
    pub fn to(mut self, to: &ResetTo) -> ResetRow {
        let place = (self.topic.clone(), self.partition);
        let wanted = match to {
            ResetTo::Earliest => Some(self.log_start),
            ResetTo::Latest => Some(self.end),
            ResetTo::Time(found) | ResetTo::As(found) => found.get(&place).copied(),
            ResetTo::Shift(by) => self.now.map(|now| Offset(now.0.saturating_add(*by))),
            ResetTo::Exact(offset) => Some(*offset),
        };
        self.becomes = wanted.map(|at| at.clamp(self.log_start, self.end.max(self.log_start)));
        self
    }

    /// Whether applying it changes anything.
    pub fn moves(&self) -> bool {
        self.becomes.is_some() && self.becomes != self.now
    }

    /// How many offsets the reset skips (positive) or rereads (negative). `None` without a previous commit.
    pub fn skipped(&self) -> Option<i64> {
        Some(self.becomes? - self.now?.max(self.log_start))
    }
}

/// How many unfinished records a reset skips, and how many finished ones it delivers again. A share group may
/// have finished records above its start offset.
pub fn reset_effect(snapshot: &ClusterSnapshot, group: &str, row: &ResetRow) -> (i64, i64) {
    let (Some(now), Some(becomes), Some(moved)) = (row.now, row.becomes, row.skipped()) else {
        return (0, 0);
    };
    let (skipped, again) = (moved.max(0), (-moved).max(0));
    let group = snapshot.share_group(group);
    let Some(state) = group.and_then(|group| group.partition(&row.topic, row.partition)) else {
        return (skipped, again);
    };
    let finished = state
        .lag(snapshot)
        .map_or(0, |lag| (row.end - now - lag).max(0));
    let finished_below = |end: Offset| {
        if end >= row.end {
            return finished;
        }
        let ranges = state.ranges.iter().filter(|range| {
            matches!(
                range.state,
                ShareRecordState::Acknowledged | ShareRecordState::Archived { .. }
            )
        });
        ranges
            .map(|range| (end.min(range.last + 1) - now.max(range.first)).max(0))
            .sum::<i64>()
    };
    let (deleted, passed) = (finished_below(row.log_start), finished_below(becomes));
    (
        (skipped - (passed - deleted)).max(0),
        again + (finished - passed).max(0),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(now: Option<i64>) -> ResetRow {
        let place = ("orders".to_owned(), PartitionIndex(1));
        ResetRow::new(place, now.map(Offset), Offset(100), Offset(900))
    }

    #[test]
    fn offsets_stay_within_the_log() {
        let found = |offset| {
            let place = ("orders".to_owned(), PartitionIndex(1));
            BTreeMap::from([(place, Offset(offset))])
        };
        for (to, expected) in [
            (ResetTo::Earliest, Some(100)),
            (ResetTo::Latest, Some(900)),
            (ResetTo::Shift(-50), Some(450)),
            (ResetTo::Shift(-500), Some(100)),
            (ResetTo::Shift(i64::MAX), Some(900)),
            (ResetTo::Exact(Offset(7)), Some(100)),
            (ResetTo::Time(found(321)), Some(321)),
            (ResetTo::As(found(5_000)), Some(900)),
            (ResetTo::As(BTreeMap::new()), None),
        ] {
            let moved = row(Some(500)).to(&to);
            assert_eq!(moved.becomes, expected.map(Offset), "{to:?}");
        }
    }

    #[test]
    fn what_is_read_again_and_what_is_skipped_differ_by_sign() {
        assert_eq!(row(Some(500)).to(&ResetTo::Earliest).skipped(), Some(-400));
        assert_eq!(row(Some(500)).to(&ResetTo::Latest).skipped(), Some(400));
        // What was deleted meanwhile is not read again.
        assert_eq!(row(Some(20)).to(&ResetTo::Earliest).skipped(), Some(0));
        assert_eq!(row(None).to(&ResetTo::Latest).skipped(), None);
        assert!(!row(Some(500)).to(&ResetTo::Shift(0)).moves());
        assert!(row(None).to(&ResetTo::Latest).moves());
    }
}
