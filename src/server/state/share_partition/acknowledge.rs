//! The ways in which a lock ends: an acknowledgement, its timeout, or the end of its member's share session.
//!
//! The acknowledgements of one request and partition take effect together or not at all.

use std::ops::Range;
use std::sync::Arc;

use klar_base::ids::{Offset, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_model::{ArchiveCause, ShareGroupSettings, ShareReturnCause};
use klar_protocol::ErrorCode;

use super::SharePartition;
use super::ranges::{AcquisitionLock, TrackedRange, TrackedState};

/// The most runs of equal acknowledgements that a request may have for one partition.
const MAX_ACKNOWLEDGEMENT_RUNS: usize = 1_000_000;

/// Consecutive offsets that a member acknowledges in the same way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcknowledgementRun {
    offsets: Range<Offset>,
    /// `None` renews the lock (KIP-1222).
    ending: Option<DeliveryEnding>,
    /// The end of the request's batch that it came from.
    batch_end: Offset,
}

/// How a member's delivery ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliveryEnding {
    Accepted,
    Rejected,
    /// The member found no record at the offset.
    Gap,
    Returned(ShareReturnCause),
}

/// Records whose delivery has ended, for statistics and events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndedDelivery {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
    /// `None` for available records that a lowered delivery limit has archived.
    pub holder: Option<(Arc<str>, DeliveryEnding)>,
    /// Set if they were rejected or have reached the delivery limit.
    pub archived: Option<ArchiveCause>,
}

/// Why the acknowledgements of a partition were refused. Where Apache Kafka has a message, this is the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AcknowledgeError {
    #[error("The acknowledgement batches are not in ascending order.")]
    Unordered,
    #[error("A batch needs one acknowledgement type, or one for each of its offsets.")]
    WrongTypeCount,
    #[error("The acknowledgement type {0} is not allowed in this request.")]
    WrongType(i8),
    #[error("A partition has more than {MAX_ACKNOWLEDGEMENT_RUNS} ranges of acknowledgements.")]
    TooMany,
    #[error("Batch record not found. The request batch offsets are not found in the cache.")]
    NothingInFlight,
    #[error("Batch record not found. The first offset in request is past acquired records.")]
    FirstNotInFlight,
    #[error("Batch record not found. The last offset in request is past acquired records.")]
    LastNotInFlight,
    #[error("The batch cannot be acknowledged. The batch is not in the acquired state.")]
    BatchNotAcquired,
    #[error("The offset cannot be acknowledged. The offset is not acquired.")]
    OffsetNotAcquired,
    #[error("Member is not the owner of batch record")]
    ForeignBatch,
    #[error("Member is not the owner of offset")]
    ForeignOffset,
    #[error("Renewing acquisition locks is not enabled for the group.")]
    RenewalDisabled,
}

impl AcknowledgeError {
    pub fn code(self) -> ErrorCode {
        use AcknowledgeError::*;
        match self {
            Unordered | WrongTypeCount | WrongType(_) | TooMany | FirstNotInFlight
            | LastNotInFlight => ErrorCode::InvalidRequest,
            NothingInFlight | BatchNotAcquired | OffsetNotAcquired | ForeignBatch
            | ForeignOffset | RenewalDisabled => ErrorCode::InvalidRecordState,
        }
    }
}

/// Reads a request's batches for one partition: first offset, last offset and acknowledgement types.
///
/// # Errors
/// The batches are malformed, or one renews a lock although `may_renew` is not set.
pub fn parse_acknowledgements<'a>(
    batches: impl IntoIterator<Item = (i64, i64, &'a [i8])>,
    may_renew: bool,
) -> Result<Vec<AcknowledgementRun>, AcknowledgeError> {
    let (mut runs, mut previous_last) = (Vec::new(), -1);
    for (first, last, types) in batches {
        if first > last || first < previous_last {
            return Err(AcknowledgeError::Unordered);
        }
        previous_last = last;
        let batch_end = Offset(last.saturating_add(1));
        if types.len() != 1 && last.saturating_sub(first) != types.len() as i64 - 1 {
            return Err(AcknowledgeError::WrongTypeCount);
        }
        let mut start = Offset(first);
        for run in types.chunk_by(|one, next| one == next) {
            let ending = match run[0] {
                0 => Some(DeliveryEnding::Gap),
                1 => Some(DeliveryEnding::Accepted),
                2 => Some(DeliveryEnding::Returned(ShareReturnCause::Released)),
                3 => Some(DeliveryEnding::Rejected),
                4 if may_renew => None,
                other => return Err(AcknowledgeError::WrongType(other)),
            };
            if runs.len() == MAX_ACKNOWLEDGEMENT_RUNS {
                return Err(AcknowledgeError::TooMany);
            }
            let end = match types.len() {
                1 => batch_end,
                _ => Offset(start.0.saturating_add(run.len() as i64)),
            };
            runs.push(AcknowledgementRun {
                offsets: start..end,
                ending,
                batch_end,
            });
            start = end;
        }
    }
    Ok(runs)
}

impl SharePartition {
    /// Applies a member's acknowledgements. Returns the version that must be stored before they are confirmed. Offsets
    /// below the start offset are ignored, because retention may have deleted records that a member still works on.
    ///
    /// # Errors
    /// The member does not hold one of the records. None of the acknowledgements takes effect.
    pub fn acknowledge(
        &mut self,
        now: Time,
        member: &Arc<str>,
        runs: &[AcknowledgementRun],
        settings: &ShareGroupSettings,
    ) -> Result<u64, AcknowledgeError> {
        self.expire_locks(now, settings);
        let from = self.start.max(self.log_start);
        let open = || runs.iter().filter(|range| range.batch_end > from);
        let mut acknowledged_end = from;
        for range in open() {
            let first = range.offsets.start.max(from);
            if first < acknowledged_end {
                return Err(AcknowledgeError::OffsetNotAcquired);
            }
            self.check_holder(member, first, range, settings)?;
            acknowledged_end = range.offsets.end.max(from);
        }
        for range in open() {
            let mut first = range.offsets.start.max(from);
            while first < range.offsets.end {
                let mut held = self.ranges.take(first..range.offsets.end);
                first = held.offsets.end;
                if let Some(ending) = range.ending {
                    self.end_delivery(held, member, ending, settings);
                } else {
                    held.state =
                        TrackedState::Acquired(AcquisitionLock::new(now, member, settings));
                    self.ranges.insert(held);
                }
            }
        }
        self.advance_start();
        let only_renews = runs.iter().all(|range| range.ending.is_none());
        if only_renews || is_planted(PlantedBug::ConfirmsUnstoredAcknowledgements) {
            return Ok(self.stored_version);
        }
        Ok(self.version)
    }

    /// Takes back the records whose locks have expired.
    pub fn expire_locks(&mut self, now: Time, settings: &ShareGroupSettings) {
        let expired = self
            .ranges
            .locks()
            .take_while(|(_, lock)| lock.expires_at <= now);
        let expired = expired.map(held_offsets).collect();
        self.return_records(expired, ShareReturnCause::LockExpired, settings);
    }

    /// Takes back the records of a member whose share session has ended.
    pub fn release_member(&mut self, member: &str, settings: &ShareGroupSettings) {
        let held = self
            .ranges
            .locks()
            .filter(|(_, lock)| *lock.member == *member);
        let held = held.map(held_offsets).collect();
        self.return_records(held, ShareReturnCause::SessionClosed, settings);
    }

    /// Archives available records that may not be delivered again, because the delivery limit was lowered (S4).
    pub(super) fn archive_exhausted(
        &mut self,
        offsets: Range<Offset>,
        settings: &ShareGroupSettings,
    ) {
        let range = self.ranges.take(offsets);
        self.ended.push(EndedDelivery {
            offsets: range.offsets.clone(),
            delivery_count: range.delivery_count,
            holder: None,
            archived: Some(ArchiveCause::DeliveryLimit),
        });
        self.change(range, archived_state(ArchiveCause::DeliveryLimit, settings));
        self.advance_start();
    }

    /// Checks that a member holds the offsets of an acknowledgement from `first` on (S1).
    fn check_holder(
        &self,
        member: &Arc<str>,
        first: Offset,
        acknowledged: &AcknowledgementRun,
        settings: &ShareGroupSettings,
    ) -> Result<(), AcknowledgeError> {
        if self.start == self.end {
            return Err(AcknowledgeError::NothingInFlight);
        } else if first >= self.end {
            return Err(AcknowledgeError::FirstNotInFlight);
        } else if acknowledged.batch_end > self.end {
            return Err(AcknowledgeError::LastNotInFlight);
        } else if acknowledged.offsets.end <= first {
            return Ok(());
        }
        let accepts_foreign =
            is_planted(PlantedBug::AcceptsForeignAcknowledgements) && acknowledged.ending.is_some();
        for range in self.ranges.overlapping(first..acknowledged.offsets.end) {
            let is_whole_batch = range.offsets == range.batch;
            return Err(match &range.state {
                TrackedState::Acquired(lock) if lock.member == *member => continue,
                TrackedState::Acquired(_) | TrackedState::Available(_) if accepts_foreign => {
                    continue;
                }
                TrackedState::Acquired(_) if is_whole_batch => AcknowledgeError::ForeignBatch,
                TrackedState::Acquired(_) => AcknowledgeError::ForeignOffset,
                _ if is_whole_batch => AcknowledgeError::BatchNotAcquired,
                _ => AcknowledgeError::OffsetNotAcquired,
            });
        }
        if acknowledged.ending.is_none() && !settings.allows_renewal {
            return Err(AcknowledgeError::RenewalDisabled);
        }
        Ok(())
    }

    fn return_records(
        &mut self,
        held: Vec<(Range<Offset>, Arc<str>)>,
        cause: ShareReturnCause,
        settings: &ShareGroupSettings,
    ) {
        for (offsets, member) in held {
            let range = self.ranges.take(offsets);
            self.end_delivery(range, &member, DeliveryEnding::Returned(cause), settings);
        }
        self.advance_start();
    }

    fn end_delivery(
        &mut self,
        range: TrackedRange,
        member: &Arc<str>,
        ending: DeliveryEnding,
        settings: &ShareGroupSettings,
    ) {
        let ignores_limit = is_planted(PlantedBug::IgnoresDeliveryLimit)
            && ending == DeliveryEnding::Returned(ShareReturnCause::LockExpired);
        let is_exhausted = range.delivery_count >= settings.delivery_count_limit && !ignores_limit;
        let archive = |cause| (archived_state(cause, settings), Some(cause));
        let (state, archived) = match ending {
            DeliveryEnding::Accepted => (TrackedState::Acknowledged, None),
            DeliveryEnding::Gap => (TrackedState::Archived(Some(ArchiveCause::Gap)), None),
            DeliveryEnding::Rejected => archive(ArchiveCause::Rejected),
            DeliveryEnding::Returned(_) if is_exhausted => archive(ArchiveCause::DeliveryLimit),
            DeliveryEnding::Returned(cause) => (TrackedState::Available(Some(cause)), None),
        };
        self.ended.push(EndedDelivery {
            offsets: range.offsets.clone(),
            delivery_count: range.delivery_count,
            holder: Some((Arc::clone(member), ending)),
            archived,
        });
        self.change(range, state);
    }
}

fn held_offsets((range, lock): (&TrackedRange, &AcquisitionLock)) -> (Range<Offset>, Arc<str>) {
    (range.offsets.clone(), Arc::clone(&lock.member))
}

fn archived_state(cause: ArchiveCause, settings: &ShareGroupSettings) -> TrackedState {
    match settings.dead_letter_topic {
        Some(_) => TrackedState::Archiving(Some(cause)),
        None => TrackedState::Archived(Some(cause)),
    }
}
