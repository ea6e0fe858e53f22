//! The state of one share group's records in one partition, as the partition's leader keeps it (KIP-932).
//!
//! Every offset below the start offset is complete, which means accepted or archived. The offsets from there to the end
//! offset are in flight and are tracked as ranges. No new record is acquired while `share.partition.max.record.locks` offsets
//! are in flight, so memory does not depend on the backlog. As in Apache Kafka, a record batch is in flight as a whole, so
//! the limit may be exceeded by one batch.
//!
//! Acquiring a record is not stored. Every other change takes effect here at once, gets a version, and is never rolled
//! back: it is part of each write until one succeeds. Until then it has no effect outside. Its acknowledgement is not
//! confirmed (S2), a returned record is not delivered again (S4), and no dead letter is written (KIP-1191).
//!
//! Reading order: `ranges` (the data structure), this file (loading and storing), `acquire`, `acknowledge`.

mod acknowledge;
mod acquire;
mod ranges;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::ops::Range;

pub use acknowledge::{
    AcknowledgeError, AcknowledgementRun, DeliveryEnding, EndedDelivery, parse_acknowledgements,
};
pub use acquire::{AcquireLimits, AcquiredRange, RecordAcquisition};
use klar_base::ids::{Offset, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_model::{
    ArchiveCause, COMPLETED_SHARE_RANGES_SHOWN, MAX_SHARE_RANGES_SHOWN, SharePartitionSnapshot,
    ShareRecordRange, ShareReturnCause,
};
use ranges::{TrackedRange, TrackedRanges, TrackedState};

use crate::share_state::{ShareStateBatch, StoredDeliveryState, StoredShareState};

/// One share group's records in one partition.
#[derive(Debug)]
pub struct SharePartition {
    state_epoch: i32,
    start: Offset,
    /// The first offset that was never in flight.
    end: Offset,
    /// Covers `start..end` without holes.
    ranges: TrackedRanges,
    /// The end offset after loading. Below it, a range that was never delivered is a hole in the stored state, of any size.
    /// From there on, it is the rest of a record batch that a record limit has cut.
    loaded_end: Offset,
    /// The highest log start offset seen.
    log_start: Offset,
    /// Counts the changes that must be stored.
    version: u64,
    stored_version: u64,
    stored_start: Option<Offset>,
    /// Nothing is delivered before this version is stored.
    first_usable_version: u64,
    /// Whether the stored state names offsets that the log has lost.
    must_replace_stored: bool,
    /// The last ranges that the start offset has passed, for snapshots.
    completed: VecDeque<TrackedRange>,
    ended: Vec<EndedDelivery>,
}

/// Identifies a write to the share coordinator, for [`SharePartition::on_stored`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareWriteToken {
    version: u64,
    start: Offset,
    /// The stored state must be initialized again with this write's start offset and state epoch, because a write cannot
    /// take anything back.
    pub replaces_state: bool,
}

/// A record that waits for its dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ArchivingRecord {
    pub offset: Offset,
    pub delivery_count: i16,
    /// `None` if an earlier leader began to archive it.
    pub cause: Option<ArchiveCause>,
}

impl SharePartition {
    /// Continues from the stored state. `start` is its start offset, or the one that the caller chose if it has none.
    ///
    /// What is stored about offsets from `log_end` on is dropped: the log has lost those records, and new ones will get
    /// their offsets.
    pub fn load(stored: &StoredShareState, start: Offset, log_end: Offset) -> SharePartition {
        let is_log_shorter =
            start > log_end || stored.batches.iter().any(|batch| batch.last >= log_end);
        let version = u64::from(is_log_shorter || stored.start_offset.is_none());
        let start = start.min(log_end);
        let mut partition = SharePartition {
            state_epoch: stored.state_epoch,
            start,
            end: start,
            ranges: TrackedRanges::default(),
            loaded_end: start,
            log_start: Offset::ZERO,
            version,
            stored_version: 0,
            stored_start: stored.start_offset,
            first_usable_version: version,
            must_replace_stored: is_log_shorter,
            completed: VecDeque::new(),
            ended: Vec::new(),
        };
        for batch in &stored.batches {
            let offsets = batch.first.max(partition.end)..batch.last.min(log_end + -1) + 1;
            if offsets.is_empty() {
                continue;
            }
            if partition.end < offsets.start {
                partition.append(TrackedRange::undelivered(partition.end..offsets.start));
            }
            partition.append(TrackedRange {
                state: TrackedState::from_stored(batch.state),
                delivery_count: batch.delivery_count.max(0),
                unstored: is_log_shorter.then_some(version),
                ..TrackedRange::undelivered(offsets)
            });
        }
        partition.loaded_end = partition.end;
        partition.advance_start();
        partition
    }

    /// Whether the share coordinator's state is still the one that this continues. It is not after the group's offsets
    /// were reset or deleted.
    pub fn matches_stored_state(&self, stored: &StoredShareState) -> bool {
        stored.state_epoch == self.state_epoch
            && (self.stored_start..=Some(self.start)).contains(&stored.start_offset)
    }

    pub fn start_offset(&self) -> Offset {
        self.start
    }

    /// Whether records may be delivered. A start offset that this leader chose must be stored first, because the next
    /// leader could choose a later one (S3).
    pub fn can_deliver(&self) -> bool {
        self.stored_version >= self.first_usable_version
    }

    /// Whether no lock, write or dead letter is outstanding.
    pub fn is_idle(&self) -> bool {
        self.version == self.stored_version
            && self.next_lock_expiry().is_none()
            && self.ranges.archiving().next().is_none()
    }

    /// Grows with every change that must be stored.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The newest version that the share coordinator has committed.
    pub fn stored_version(&self) -> u64 {
        self.stored_version
    }

    /// One write with all changes that are not stored yet; `None` if there are none. If it fails, call this again.
    pub fn next_write(&self, leader_epoch: i32) -> Option<(ShareWriteToken, StoredShareState)> {
        if self.version == self.stored_version {
            return None;
        }
        let mut batches: Vec<ShareStateBatch> = Vec::new();
        for range in self.ranges.unstored() {
            let (state, last) = (range.state.to_stored(), range.offsets.end + -1);
            match batches.last_mut() {
                Some(before)
                    if (before.last + 1, before.state, before.delivery_count)
                        == (range.offsets.start, state, range.delivery_count) =>
                {
                    before.last = last;
                }
                _ => batches.push(ShareStateBatch {
                    first: range.offsets.start,
                    last,
                    state,
                    delivery_count: range.delivery_count,
                }),
            }
        }
        let token = ShareWriteToken {
            version: self.version,
            start: self.start,
            replaces_state: self.must_replace_stored,
        };
        let completed_count = self.ranges.completed_count();
        let state = StoredShareState {
            state_epoch: self.state_epoch.saturating_add(token.replaces_state.into()),
            leader_epoch,
            start_offset: Some(self.start),
            delivery_complete_count: i32::try_from(completed_count).unwrap_or(i32::MAX),
            batches,
        };
        Some((token, state))
    }

    /// Call it when the share coordinator has committed a write.
    pub fn on_stored(&mut self, token: ShareWriteToken) {
        self.stored_start = Some(token.start);
        if token.replaces_state {
            self.must_replace_stored = false;
            self.state_epoch = self.state_epoch.saturating_add(1);
        } else {
            self.stored_version = token.version;
            self.ranges.mark_stored(token.version);
        }
    }

    /// Archives what retention or DeleteRecords has removed, locked or not. Returns whether anything changed. A record
    /// that waits for its dead letter still gets it.
    pub fn skip_deleted(&mut self, log_start: Offset) -> bool {
        if log_start <= self.start.max(self.log_start) {
            return false;
        }
        self.log_start = log_start;
        let open = self
            .ranges
            .overlapping(self.start..log_start)
            .filter(|range| {
                matches!(
                    range.state,
                    TrackedState::Available(_) | TrackedState::Acquired(_)
                )
            });
        let open: Vec<Offset> = open.map(|range| range.offsets.start).collect();
        for first in open {
            let range = self.ranges.take(first..log_start);
            self.change(range, TrackedState::Archived(Some(ArchiveCause::Deleted)));
        }
        self.archive_untracked(log_start, ArchiveCause::Deleted);
        self.advance_start();
        true
    }

    /// The records whose dead letters may be written, ascending.
    pub fn archiving(&self) -> impl Iterator<Item = ArchivingRecord> {
        self.ranges.archiving().flat_map(|(range, cause)| {
            (range.offsets.start.0..range.offsets.end.0).map(move |offset| ArchivingRecord {
                offset: Offset(offset),
                delivery_count: range.delivery_count,
                cause,
            })
        })
    }

    /// Archives a record of [`SharePartition::archiving`] whose dead letter is written or cannot be written.
    pub fn finish_archiving(&mut self, record: ArchivingRecord) {
        let range = self.ranges.take(record.offset..record.offset + 1);
        assert!(matches!(range.state, TrackedState::Archiving(_)));
        self.change(range, TrackedState::Archived(record.cause));
        self.advance_start();
    }

    pub fn next_lock_expiry(&self) -> Option<Time> {
        Some(self.ranges.locks().next()?.1.expires_at)
    }

    /// The holder and the number of records of each locked range.
    pub fn lock_holders(&self) -> impl Iterator<Item = (&str, i64)> {
        let locks = self.ranges.locks();
        locks.map(|(range, lock)| (&*lock.member, range.count()))
    }

    /// Whether a member holds unexpired locks on all these offsets.
    pub fn is_held_by(&self, now: Time, member: &str, offsets: Range<Offset>) -> bool {
        let is_held = |range: &TrackedRange| match &range.state {
            TrackedState::Acquired(lock) => *lock.member == *member && now < lock.expires_at,
            _ => false,
        };
        self.start <= offsets.start
            && offsets.end <= self.end
            && self.ranges.overlapping(offsets).all(is_held)
    }

    /// Extends every lock by the time during which the broker could not run.
    pub fn postpone_locks(&mut self, by_us: u64) {
        let locked = self.ranges.locks().map(|(range, _)| range.offsets.clone());
        for offsets in locked.collect::<Vec<_>>() {
            let mut range = self.ranges.take(offsets);
            if let TrackedState::Acquired(lock) = &mut range.state {
                lock.locked_at = lock.locked_at.plus_us(by_us);
                lock.expires_at = lock.expires_at.plus_us(by_us);
            }
            self.ranges.insert(range);
        }
    }

    /// The deliveries that have ended since the last call.
    pub fn take_ended_deliveries(&mut self) -> Vec<EndedDelivery> {
        std::mem::take(&mut self.ended)
    }

    /// Fills in the epoch, the offsets and the ranges of a snapshot.
    pub fn describe(&self, snapshot: &mut SharePartitionSnapshot) {
        snapshot.state_epoch = self.state_epoch;
        snapshot.start_offset = Some(self.start);
        snapshot.completed_count = self.ranges.completed_count();
        let locked: i64 = self.lock_holders().map(|(_, count)| count).sum();
        snapshot.locked_count = u32::try_from(locked).unwrap_or(u32::MAX);
        let in_flight = self.ranges.overlapping(self.start..self.end);
        for range in self.completed.iter().chain(in_flight) {
            if range.delivery_count == 0 && matches!(range.state, TrackedState::Available(_)) {
                continue;
            }
            let (Range { start: first, end }, state) =
                (range.offsets.clone(), range.state.to_snapshot());
            if let Some(before) = snapshot.ranges.last_mut()
                && first != self.start
                && (before.last + 1, &before.state, before.delivery_count)
                    == (first, &state, range.delivery_count)
            {
                before.last = end + -1;
            } else if snapshot.ranges.len() < MAX_SHARE_RANGES_SHOWN {
                snapshot.ranges.push(ShareRecordRange {
                    first,
                    last: end + -1,
                    state,
                    delivery_count: range.delivery_count,
                });
            } else {
                snapshot.truncated_from = Some(first);
                break;
            }
        }
    }

    /// Asserts the invariants. An offset is in one range, so it has at most one lock (S1).
    pub fn check(&self) {
        assert!(self.stored_version <= self.version);
        self.ranges.check(self.start..self.end);
        let first = self.ranges.first();
        assert!(first.is_none_or(|range| !range.state.is_complete()));
        for range in self.ranges.unstored() {
            assert!(range.state.to_stored() != StoredDeliveryState::Acquired);
            assert!(range.unstored > Some(self.stored_version));
            assert!(range.unstored <= Some(self.version));
        }
        assert!(self.completed.len() <= COMPLETED_SHARE_RANGES_SHOWN);
    }

    fn append(&mut self, range: TrackedRange) {
        self.end = range.offsets.end;
        self.ranges.insert(range);
    }

    /// Puts back a range that was taken out, in a state that must be stored.
    fn change(&mut self, range: TrackedRange, state: TrackedState) {
        self.version += 1;
        self.ranges.insert(TrackedRange {
            state,
            unstored: Some(self.version),
            ..range
        });
    }

    /// Archives the offsets from the end offset up to `end`.
    fn archive_untracked(&mut self, end: Offset, cause: ArchiveCause) {
        if self.end < end {
            let range = TrackedRange::undelivered(self.end..end);
            self.end = end;
            self.change(range, TrackedState::Archived(Some(cause)));
        }
    }

    fn advance_start(&mut self) {
        let is_passed = |range: &TrackedRange| {
            range.state.is_complete()
                || is_planted(PlantedBug::SkipsReleasedRecords)
                    && range.state == TrackedState::Available(Some(ShareReturnCause::Released))
        };
        while self.ranges.first().is_some_and(is_passed) {
            let range = self.ranges.take(self.start..self.end);
            self.start = range.offsets.end;
            if let Some(before) = self.completed.back_mut()
                && (&before.state, before.delivery_count) == (&range.state, range.delivery_count)
            {
                before.offsets.end = range.offsets.end;
                continue;
            }
            if self.completed.len() == COMPLETED_SHARE_RANGES_SHOWN {
                self.completed.pop_front();
            }
            self.completed.push_back(range);
        }
    }
}
