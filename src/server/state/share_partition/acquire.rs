//! Locks records to the member that fetches them: returned records first, then new ones.
//!
//! The caller reads the log from [`SharePartition::next_offset`], and passes the end of each record batch to
//! [`SharePartition::acquire`] or [`SharePartition::skip_gap`]. No record is decoded.
//!
//! Records that keep coming back are delivered in ever smaller batches, so that one bad record does not take its neighbours
//! to the delivery limit. From half the limit on, each attempt halves the batch, and the last one has a single record.

use std::ops::Range;
use std::sync::Arc;

use klar_base::ids::{Offset, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_model::{ArchiveCause, ShareGroupSettings};

use super::SharePartition;
use super::ranges::{AcquisitionLock, TrackedRange, TrackedState};

/// The lowest delivery count from which batches are halved.
const MIN_HALVING_COUNT: i16 = 2;

/// How many records a fetch asks for.
#[derive(Debug, Clone, Copy)]
pub struct AcquireLimits {
    pub max_records: i64,
    /// New records are divided into batches of about this size, at the boundaries of record batches.
    pub batch_size: i64,
    /// Whether `max_records` is exact (KIP-1206). Otherwise a batch that was begun is completed.
    pub is_record_limit: bool,
}

/// Consecutive offsets that a fetch has acquired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcquiredRange {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
}

/// The progress of one fetch in one partition.
#[derive(Debug)]
pub struct RecordAcquisition<'a> {
    /// Ascending.
    pub acquired: Vec<AcquiredRange>,
    pub count: i64,
    settings: &'a ShareGroupSettings,
    lock: AcquisitionLock,
    limits: AcquireLimits,
    /// The first offset of the batch from which the last records came.
    batch: Option<Offset>,
    /// Whether that batch consists of new records, so that it may grow.
    is_batch_new: bool,
    /// Whether that batch is being halved, so that nothing else is delivered with it.
    is_halving: bool,
    halved_count: Option<i64>,
    is_finished: bool,
}

impl RecordAcquisition<'_> {
    /// How many more records the fetch asks for.
    pub fn remaining(&self) -> i64 {
        (self.limits.max_records - self.count).max(0)
    }

    fn halving_count(&self) -> i16 {
        MIN_HALVING_COUNT.max((self.settings.delivery_count_limit + 1) / 2)
    }

    /// How many records of a returned range may be added.
    fn allowance(&mut self, range: &TrackedRange) -> i64 {
        let limit = self.settings.delivery_count_limit;
        if limit > MIN_HALVING_COUNT && range.delivery_count == limit - 1 {
            self.is_finished = true;
            return i64::from(self.count == 0);
        }
        let halvings = range.delivery_count - self.halving_count() + 1;
        if halvings > 0 && self.halved_count.is_none() {
            let size = range.batch.end - range.batch.start;
            self.halved_count = Some((size >> halvings.min(62)).max(1));
        }
        let mut allowance = range.count();
        if let Some(halved_count) = self.halved_count {
            allowance = allowance.min(halved_count - self.count);
        }
        if self.limits.is_record_limit {
            allowance = allowance.min(self.remaining());
        }
        allowance
    }

    fn add(&mut self, offsets: Range<Offset>, delivery_count: i16, batch: Offset) {
        self.count += offsets.end - offsets.start;
        let is_same_batch = self.batch.replace(batch) == Some(batch);
        match self.acquired.last_mut() {
            Some(before)
                if is_same_batch
                    && (before.offsets.end, before.delivery_count)
                        == (offsets.start, delivery_count) =>
            {
                before.offsets.end = offsets.end;
            }
            _ => self.acquired.push(AcquiredRange {
                offsets,
                delivery_count,
            }),
        }
    }
}

impl SharePartition {
    /// The offset at which the next fetch would begin; `None` if too many records are in flight. It may be the log's end.
    pub fn first_available(&self, settings: &ShareGroupSettings) -> Option<Offset> {
        let returned = self.ranges.acquirable().next();
        let returned = returned.map(|range| range.offsets.start);
        returned.or((self.free_locks(settings) > 0).then_some(self.end))
    }

    pub fn begin_acquisition<'a>(
        &self,
        now: Time,
        member: &Arc<str>,
        mut limits: AcquireLimits,
        settings: &'a ShareGroupSettings,
    ) -> RecordAcquisition<'a> {
        let free_locks = self.free_locks(settings);
        if free_locks > 0 {
            limits.max_records = limits.max_records.min(free_locks);
        }
        RecordAcquisition {
            acquired: Vec::new(),
            count: 0,
            settings,
            lock: AcquisitionLock::new(now, member, settings),
            limits,
            batch: None,
            is_batch_new: false,
            is_halving: false,
            halved_count: None,
            is_finished: !self.can_deliver(),
        }
    }

    /// The next offset that a fetch wants; `None` if it has enough or may get no more.
    pub fn next_offset(&self, fetch: &RecordAcquisition<'_>) -> Option<Offset> {
        if fetch.is_finished {
            return None;
        }
        let wants_more = fetch.remaining() > 0;
        let Some(range) = self.next_returned(fetch) else {
            let may_add = wants_more && !fetch.is_halving && self.free_locks(fetch.settings) > 0;
            return may_add.then_some(self.end);
        };
        let may_add = if fetch.batch == Some(range.batch.start) {
            let is_hole = range.delivery_count == 0 && range.offsets.start < self.loaded_end;
            wants_more || !fetch.limits.is_record_limit && !is_hole
        } else {
            wants_more && !fetch.is_halving
        };
        may_add.then_some(range.offsets.start)
    }

    /// Acquires what the fetch wants of the record batch that ends before `batch_end`. Returns whether it got anything, so
    /// that the batch must be sent.
    pub fn acquire(&mut self, fetch: &mut RecordAcquisition<'_>, batch_end: Offset) -> bool {
        let before = fetch.count;
        while self.next_offset(fetch).is_some_and(|next| next < batch_end) {
            match self.next_returned(fetch).cloned() {
                Some(range) => self.acquire_returned(fetch, &range, batch_end),
                None => self.acquire_new(fetch, batch_end),
            }
        }
        fetch.count > before
    }

    /// Archives the offsets from [`SharePartition::next_offset`] up to `end`, which have no record to deliver.
    pub fn skip_gap(&mut self, end: Offset) {
        let first_below_end = |partition: &SharePartition| {
            let first = partition.ranges.acquirable().next()?.offsets.start;
            (first < end).then_some(first)
        };
        while let Some(first) = first_below_end(self) {
            let range = self.ranges.take(first..end);
            self.change(range, TrackedState::Archived(Some(ArchiveCause::Gap)));
        }
        self.archive_untracked(end, ArchiveCause::Gap);
        self.advance_start();
    }

    fn free_locks(&self, settings: &ShareGroupSettings) -> i64 {
        i64::from(settings.max_record_locks) - (self.end - self.start)
    }

    fn next_returned(&self, fetch: &RecordAcquisition<'_>) -> Option<&TrackedRange> {
        if is_planted(PlantedBug::AcquiresLockedRecords) && fetch.count == 0 {
            let mut locks = self.ranges.locks();
            let stolen = locks.find(|(range, lock)| {
                lock.member != fetch.lock.member && range.delivery_count == 1
            });
            if let Some((range, _)) = stolen {
                return Some(range);
            }
        }
        self.ranges.acquirable().next()
    }

    fn acquire_returned(
        &mut self,
        fetch: &mut RecordAcquisition<'_>,
        range: &TrackedRange,
        batch_end: Offset,
    ) {
        if range.delivery_count >= fetch.settings.delivery_count_limit
            && !is_planted(PlantedBug::IgnoresDeliveryLimit)
        {
            return self.archive_exhausted(range.offsets.clone(), fetch.settings);
        }
        if fetch.batch != Some(range.batch.start) {
            let acquirable = self.ranges.acquirable();
            let mut in_batch = acquirable.take_while(|one| one.offsets.start < range.batch.end);
            fetch.is_halving = in_batch.any(|one| one.delivery_count >= fetch.halving_count());
            if fetch.is_halving && fetch.count > 0 {
                fetch.is_finished = true;
                return;
            }
        }
        let (first, allowance) = (range.offsets.start, fetch.allowance(range));
        if allowance <= 0 {
            fetch.is_finished = true;
            return;
        }
        let mut range = self.ranges.take(first..batch_end.min(first + allowance));
        range.state = TrackedState::Acquired(fetch.lock.clone());
        range.delivery_count = range.delivery_count.saturating_add(1);
        fetch.add(
            range.offsets.clone(),
            range.delivery_count,
            range.batch.start,
        );
        self.ranges.insert(range);
    }

    fn acquire_new(&mut self, fetch: &mut RecordAcquisition<'_>, batch_end: Offset) {
        let (first, limits) = (self.end, fetch.limits);
        let end = if limits.is_record_limit {
            batch_end.min(first + fetch.remaining())
        } else {
            batch_end
        };
        let growing = fetch.acquired.last().map(|last| last.offsets.clone());
        let growing = growing.filter(|last| {
            fetch.is_batch_new
                && last.end == first
                && (limits.is_record_limit || first - last.start < limits.batch_size)
        });
        let batch_first = growing.map_or(first, |last| self.ranges.take(last).offsets.start);
        self.append(TrackedRange {
            offsets: batch_first..end,
            state: TrackedState::Acquired(fetch.lock.clone()),
            delivery_count: 1,
            batch: batch_first..batch_end,
            unstored: None,
        });
        if end < batch_end {
            self.append(TrackedRange {
                batch: batch_first..batch_end,
                ..TrackedRange::undelivered(end..batch_end)
            });
        }
        fetch.is_batch_new = true;
        fetch.add(first..end, 1, batch_first);
    }
}
