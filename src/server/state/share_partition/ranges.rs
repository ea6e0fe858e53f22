//! The offsets in flight as disjoint ranges, with an index for each kind of work, so that no operation scans them all.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use klar_base::ids::{Offset, Time};
use klar_model::{ArchiveCause, ShareGroupSettings, ShareRecordState, ShareReturnCause};

use crate::share_state::StoredDeliveryState;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AcquisitionLock {
    pub member: Arc<str>,
    pub locked_at: Time,
    pub expires_at: Time,
}

/// The state of a record. Causes are not stored, so they are `None` after loading.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum TrackedState {
    Available(Option<ShareReturnCause>),
    Acquired(AcquisitionLock),
    Acknowledged,
    Archiving(Option<ArchiveCause>),
    Archived(Option<ArchiveCause>),
}

/// Consecutive offsets that have the same state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TrackedRange {
    pub offsets: Range<Offset>,
    pub state: TrackedState,
    pub delivery_count: i16,
    /// The offsets that were first acquired together with these. They are delivered together again.
    pub batch: Range<Offset>,
    /// The version of its last change, until that is stored.
    pub unstored: Option<u64>,
}

/// The indexes hold the first offsets of ranges.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct TrackedRanges {
    by_first: BTreeMap<Offset, TrackedRange>,
    unstored: BTreeSet<Offset>,
    /// Available and stored.
    acquirable: BTreeSet<Offset>,
    /// Archiving and stored.
    archiving: BTreeSet<Offset>,
    lock_expiries: BTreeSet<(Time, Offset)>,
    completed_count: i64,
}

impl AcquisitionLock {
    pub fn new(now: Time, member: &Arc<str>, settings: &ShareGroupSettings) -> AcquisitionLock {
        AcquisitionLock {
            member: Arc::clone(member),
            locked_at: now,
            expires_at: now.plus_ms(settings.lock_duration_ms.into()),
        }
    }
}

impl TrackedState {
    /// Locks do not outlive their leader.
    pub fn from_stored(stored: StoredDeliveryState) -> TrackedState {
        match stored {
            StoredDeliveryState::Available | StoredDeliveryState::Acquired => {
                TrackedState::Available(None)
            }
            StoredDeliveryState::Acknowledged => TrackedState::Acknowledged,
            StoredDeliveryState::Archiving => TrackedState::Archiving(None),
            StoredDeliveryState::Archived => TrackedState::Archived(None),
        }
    }

    pub fn to_stored(&self) -> StoredDeliveryState {
        match self {
            TrackedState::Available(_) => StoredDeliveryState::Available,
            TrackedState::Acquired(_) => StoredDeliveryState::Acquired,
            TrackedState::Acknowledged => StoredDeliveryState::Acknowledged,
            TrackedState::Archiving(_) => StoredDeliveryState::Archiving,
            TrackedState::Archived(_) => StoredDeliveryState::Archived,
        }
    }

    pub fn to_snapshot(&self) -> ShareRecordState {
        match *self {
            TrackedState::Available(returned) => ShareRecordState::Available { returned },
            TrackedState::Acquired(ref lock) => ShareRecordState::Acquired {
                member: lock.member.to_string(),
                locked_at: lock.locked_at,
                expires_at: lock.expires_at,
            },
            TrackedState::Acknowledged => ShareRecordState::Acknowledged,
            TrackedState::Archiving(cause) => ShareRecordState::Archiving { cause },
            TrackedState::Archived(cause) => ShareRecordState::Archived { cause },
        }
    }

    pub fn is_complete(&self) -> bool {
        matches!(self, TrackedState::Acknowledged | TrackedState::Archived(_))
    }
}

impl TrackedRange {
    pub fn undelivered(offsets: Range<Offset>) -> TrackedRange {
        TrackedRange {
            batch: offsets.clone(),
            offsets,
            state: TrackedState::Available(None),
            delivery_count: 0,
            unstored: None,
        }
    }

    pub fn count(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }
}

impl TrackedRanges {
    /// Adds a range that overlaps no other.
    pub fn insert(&mut self, range: TrackedRange) {
        let first = range.offsets.start;
        if let Some(index) = self.index_for(&range) {
            index.insert(first);
        }
        if let TrackedState::Acquired(lock) = &range.state {
            self.lock_expiries.insert((lock.expires_at, first));
        } else if range.state.is_complete() {
            self.completed_count += range.count();
        }
        self.by_first.insert(first, range);
    }

    /// Removes the offsets from `wanted.start` to the end of their range or to `wanted.end`, whichever comes first.
    pub fn take(&mut self, wanted: Range<Offset>) -> TrackedRange {
        let first = self.first_of_range_at(wanted.start);
        let range = self.by_first.remove(&first);
        let mut range = range.expect("callers name offsets that are in flight");
        if let Some(index) = self.index_for(&range) {
            index.remove(&first);
        }
        if let TrackedState::Acquired(lock) = &range.state {
            self.lock_expiries.remove(&(lock.expires_at, first));
        } else if range.state.is_complete() {
            self.completed_count -= range.count();
        }
        let end = range.offsets.end;
        range.offsets = wanted.start..wanted.end.min(end);
        for offsets in [first..wanted.start, range.offsets.end..end] {
            if !offsets.is_empty() {
                self.insert(TrackedRange {
                    offsets,
                    ..range.clone()
                });
            }
        }
        range
    }

    pub fn mark_stored(&mut self, version: u64) {
        let stored = self
            .unstored()
            .filter(|range| range.unstored <= Some(version));
        let stored: Vec<_> = stored.map(|range| range.offsets.clone()).collect();
        for offsets in stored {
            let mut range = self.take(offsets);
            range.unstored = None;
            self.insert(range);
        }
    }

    pub fn first(&self) -> Option<&TrackedRange> {
        self.by_first.values().next()
    }

    pub fn overlapping(&self, offsets: Range<Offset>) -> impl Iterator<Item = &TrackedRange> {
        let from = self.first_of_range_at(offsets.start);
        let ranges = self.by_first.range(from..).map(|(_, range)| range);
        ranges.take_while(move |range| range.offsets.start < offsets.end)
    }

    pub fn unstored(&self) -> impl Iterator<Item = &TrackedRange> {
        self.unstored.iter().map(|first| &self.by_first[first])
    }

    pub fn acquirable(&self) -> impl Iterator<Item = &TrackedRange> {
        self.acquirable.iter().map(|first| &self.by_first[first])
    }

    pub fn archiving(&self) -> impl Iterator<Item = (&TrackedRange, Option<ArchiveCause>)> {
        let ranges = self.archiving.iter().map(|first| &self.by_first[first]);
        ranges.filter_map(|range| match range.state {
            TrackedState::Archiving(cause) => Some((range, cause)),
            _ => None,
        })
    }

    /// The locked ranges, in the order in which their locks expire.
    pub fn locks(&self) -> impl Iterator<Item = (&TrackedRange, &AcquisitionLock)> {
        self.lock_expiries.iter().filter_map(|(_, first)| {
            let range = &self.by_first[first];
            match &range.state {
                TrackedState::Acquired(lock) => Some((range, lock)),
                _ => None,
            }
        })
    }

    /// How many offsets are accepted or archived.
    pub fn completed_count(&self) -> i64 {
        self.completed_count
    }

    /// Asserts that the ranges cover exactly these offsets, and that the indexes agree with them.
    pub fn check(&self, covered: Range<Offset>) {
        let (mut rebuilt, mut next) = (TrackedRanges::default(), covered.start);
        for range in self.by_first.values() {
            assert!(range.offsets.start == next && range.count() > 0);
            assert!(range.batch.start <= next && range.offsets.end <= range.batch.end);
            next = range.offsets.end;
            rebuilt.insert(range.clone());
        }
        assert_eq!(next, covered.end);
        assert_eq!(&rebuilt, self);
    }

    fn first_of_range_at(&self, offset: Offset) -> Offset {
        let before = self.by_first.range(..=offset).next_back();
        before.map_or(offset, |(first, _)| *first)
    }

    fn index_for(&mut self, range: &TrackedRange) -> Option<&mut BTreeSet<Offset>> {
        match range.state {
            _ if range.unstored.is_some() => Some(&mut self.unstored),
            TrackedState::Available(_) => Some(&mut self.acquirable),
            TrackedState::Archiving(_) => Some(&mut self.archiving),
            TrackedState::Acquired(_) | TrackedState::Acknowledged | TrackedState::Archived(_) => {
                None
            }
        }
    }
}
