//! A partition's follower in one leader epoch: what to fetch from its leader, and what to do with the response.
//!
//! Usage: call [`PartitionFollower::new`] once per leader epoch, when the metadata names a leader;
//! [`PartitionFollower::fetch_position`] to learn what to fetch; [`PartitionFollower::on_response`] with the response
//! and the position that was sent; then execute the step and call [`PartitionFollower::on_step_done`] or
//! [`PartitionFollower::on_step_failed`].
//!
//! Guarantees: a response for a position that this follower would not fetch from now changes nothing. The log is
//! truncated only where the leader's epochs prove that it diverges, and a truncation below the high watermark is
//! flagged. The high watermark is never beyond the log end and falls only with it. The retry backoff doubles each time.
//! The follower does not touch the log and knows no connections (`fetcher`).

use bytes::Bytes;
use klar_base::ids::{BrokerId, LeaderEpoch, Offset, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_protocol::ErrorCode;
use klar_protocol::records::{BatchError, batches, begin_filler_at};

use super::truncation::{LogTruncation, ReplicaLogView, truncation_point};

/// The backoff after the first failure.
const FIRST_BACKOFF_MS: i64 = 20;
/// The backoff after many failures (`replica.fetch.backoff.ms` in Kafka).
const MAX_BACKOFF_MS: i64 = 1_000;

/// The position that a follower sends in a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPosition {
    pub leader_epoch: LeaderEpoch,
    pub fetch_offset: Offset,
    pub last_fetched_epoch: LeaderEpoch,
    pub log_start: Offset,
    pub high_watermark: Offset,
}

/// The leader's response for one partition, without the records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderFetchReply {
    pub error: ErrorCode,
    pub high_watermark: Offset,
    pub log_start: Offset,
    pub diverging: Option<(LeaderEpoch, Offset)>,
}

/// What to do with the follower's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplicationStep {
    /// Only call [`PartitionFollower::on_step_done`], because the high watermark may have moved.
    UpdateHighWatermark,
    /// Append as a follower (`Log::append_as_follower`). The bytes have been checked.
    Append(Bytes),
    /// Shorten the log (`Log::truncate_to`).
    Truncate(LogTruncation),
    /// Empty the log and continue at this offset (`Log::restart_at`).
    Restart(LogTruncation),
    /// Restart the empty log at this earlier offset, as with [`ReplicationStep::Restart`], then append. The leader's
    /// log starts within a batch.
    RestartAndAppend(Offset, Bytes),
    /// Do nothing, because the response is of no use. [`PartitionFollower::error`] says whether the follower is backing
    /// off.
    Ignore,
}

/// Why the follower is backing off.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FollowerError {
    /// The leader responded with an error.
    Rejected(ErrorCode),
    /// The leader sent records that cannot be appended.
    InvalidRecords(String),
    /// The log could not be changed.
    Storage(String),
}

/// Why a leader's records must not be appended.
#[derive(Debug, thiserror::Error)]
pub enum FetchedRecordsError {
    #[error(transparent)]
    Malformed(#[from] BatchError),
    #[error("the batch at offset {0} fails its checksum")]
    Checksum(Offset),
    #[error("the log ends at {expected}, but the batch begins at {found}")]
    UnexpectedOffset { expected: Offset, found: Offset },
    #[error("the batch at offset {at} has leader epoch {found}, outside {min} to {max}")]
    Epoch {
        at: Offset,
        found: LeaderEpoch,
        min: LeaderEpoch,
        max: LeaderEpoch,
    },
}

/// One partition this broker follows, in one leader epoch.
#[derive(Debug, Clone)]
pub struct PartitionFollower {
    leader: BrokerId,
    leader_epoch: LeaderEpoch,
    high_watermark: Offset,
    /// The last value from the leader; −1 before its first response.
    leader_high_watermark: Offset,
    leader_log_start: Offset,
    failures: u32,
    retry_at: Option<Time>,
    error: Option<FollowerError>,
}

impl PartitionFollower {
    /// Follows `leader` with a log of which everything below `high_watermark` is known to be committed.
    pub fn new(
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
        log: ReplicaLogView<'_>,
        high_watermark: Offset,
    ) -> PartitionFollower {
        PartitionFollower {
            leader,
            leader_epoch,
            high_watermark: high_watermark.min(log.end),
            leader_high_watermark: Offset::NONE,
            leader_log_start: Offset::NONE,
            failures: 0,
            retry_at: None,
            error: None,
        }
    }

    /// The position to fetch from; `None` during the backoff after a failure, until [`PartitionFollower::next_wakeup`].
    pub fn fetch_position(&self, now: Time, log: ReplicaLogView<'_>) -> Option<FetchPosition> {
        if self.retry_at.is_some_and(|at| now < at) {
            return None;
        }
        Some(FetchPosition {
            leader_epoch: self.leader_epoch,
            fetch_offset: log.end,
            last_fetched_epoch: log.epochs.latest(),
            log_start: log.start,
            high_watermark: self.high_watermark,
        })
    }

    /// The step that follows from the leader's response to a fetch at `position`.
    pub fn on_response(
        &mut self,
        now: Time,
        position: &FetchPosition,
        reply: &LeaderFetchReply,
        records: Bytes,
        log: ReplicaLogView<'_>,
    ) -> ReplicationStep {
        let current = position.leader_epoch == self.leader_epoch
            && position.fetch_offset == log.end
            && position.last_fetched_epoch == log.epochs.latest();
        let accepts_any = is_planted(PlantedBug::TakesLateAnswers);
        let is_accepted = current || (accepts_any && position.fetch_offset == log.end);
        if !is_accepted {
            return ReplicationStep::Ignore;
        }
        match reply.error {
            ErrorCode::None => {}
            ErrorCode::OffsetOutOfRange => return self.on_out_of_range(now, reply, log),
            error => return self.fail(now, FollowerError::Rejected(error)),
        }
        if let Some(diverging) = reply.diverging {
            return self.on_divergence(now, diverging, log);
        }
        let records = begin_filler_at(records, log.end);
        let straddling_base = straddling_batch_base(&records, log);
        let end = straddling_base.unwrap_or(log.end);
        if let Err(invalid) =
            check_fetched_records(&records, ReplicaLogView { end, ..log }, self.leader_epoch)
            && !accepts_any
        {
            return self.fail(now, FollowerError::InvalidRecords(invalid.to_string()));
        }
        self.failures = 0;
        self.retry_at = None;
        self.error = None;
        self.leader_high_watermark = reply.high_watermark;
        self.leader_log_start = reply.log_start;
        match straddling_base {
            Some(base) => ReplicationStep::RestartAndAppend(base, records),
            None if records.is_empty() => ReplicationStep::UpdateHighWatermark,
            None => ReplicationStep::Append(records),
        }
    }

    /// Call it with the log's state after the step was executed. Returns the new log start if the leader's is now later
    /// (`Log::set_log_start`).
    pub fn on_step_done(&mut self, log: ReplicaLogView<'_>) -> Option<Offset> {
        // What lies below a log's start was committed before it was deleted.
        let known = self.high_watermark.max(self.leader_high_watermark);
        self.high_watermark = known.max(log.start).min(log.end);
        let start = self.leader_log_start.min(self.high_watermark);
        (start > log.start).then_some(start)
    }

    /// Call it when the step failed, even partly.
    pub fn on_step_failed(&mut self, now: Time, why: String, log: ReplicaLogView<'_>) {
        self.high_watermark = self.high_watermark.min(log.end);
        self.fail(now, FollowerError::Storage(why));
    }

    pub fn leader(&self) -> BrokerId {
        self.leader
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// The end of this log's committed records, as far as the follower knows.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Why the follower is backing off, if it is.
    pub fn error(&self) -> Option<&FollowerError> {
        self.error.as_ref()
    }

    /// When the backoff after a failure ends.
    pub fn next_wakeup(&self) -> Option<Time> {
        self.retry_at
    }

    /// Asserts the invariants against this log.
    pub fn check(&self, log: ReplicaLogView<'_>) {
        assert!(self.high_watermark <= log.end, "{self:?}");
        assert!(self.retry_at.is_none() || self.error.is_some());
    }

    fn on_divergence(
        &mut self,
        now: Time,
        reply: (LeaderEpoch, Offset),
        log: ReplicaLogView<'_>,
    ) -> ReplicationStep {
        let Some(mut cut) = truncation_point(log, self.high_watermark, reply) else {
            let (epoch, end) = reply;
            let why = format!(
                "epoch {epoch} ends at {end} on the leader, but this log does not diverge there"
            );
            return self.fail(now, FollowerError::InvalidRecords(why));
        };
        if is_planted(PlantedBug::TruncatesToHighWatermark) {
            cut.to = cut.to.min(self.high_watermark);
        }
        if cut.to < log.start {
            ReplicationStep::Restart(cut)
        } else {
            ReplicationStep::Truncate(cut)
        }
    }

    /// Handles OFFSET_OUT_OF_RANGE: the log ends at or before the leader's log start, or it is empty and starts
    /// somewhere else.
    fn on_out_of_range(
        &mut self,
        now: Time,
        reply: &LeaderFetchReply,
        log: ReplicaLogView<'_>,
    ) -> ReplicationStep {
        let to = reply.log_start;
        let empty = log.start == log.end;
        let all_below = to > log.end || (to == log.end && !empty);
        let begins_elsewhere = empty && to != log.end;
        if to < Offset::ZERO || !(all_below || begins_elsewhere) {
            let refused = FollowerError::Rejected(ErrorCode::OffsetOutOfRange);
            return self.fail(now, refused);
        }
        // The leader has deleted everything below its log start, too, so dropping that loses nothing committed.
        let high_watermark = self.high_watermark;
        let lost = (to < high_watermark).then_some(high_watermark);
        ReplicationStep::Restart(LogTruncation {
            to,
            below_high_watermark: lost,
        })
    }

    fn fail(&mut self, now: Time, follower_error: FollowerError) -> ReplicationStep {
        let doublings = self.failures.min(10);
        let wait_ms = (FIRST_BACKOFF_MS << doublings).min(MAX_BACKOFF_MS);
        self.failures = self.failures.saturating_add(1);
        self.retry_at = Some(now.plus_ms(wait_ms));
        self.error = Some(follower_error);
        ReplicationStep::Ignore
    }
}

/// The base offset of the first batch, if an empty log ends within it because records were deleted up to its middle.
fn straddling_batch_base(records: &[u8], log: ReplicaLogView<'_>) -> Option<Offset> {
    if log.start < log.end {
        return None;
    }
    let first = batches(records).next()?.ok()?;
    let header = first.header();
    let within = header.base_offset < log.end && log.end < header.next_offset();
    within.then_some(header.base_offset)
}

/// Checks that the records continue at the log end, are intact (CRC-32C), and have non-decreasing leader epochs that
/// this leader can have.
pub fn check_fetched_records(
    records: &[u8],
    log: ReplicaLogView<'_>,
    leader_epoch: LeaderEpoch,
) -> Result<(), FetchedRecordsError> {
    let mut next = log.end;
    let mut min = log.epochs.latest();
    for batch in batches(records) {
        let batch = batch?;
        let header = batch.header();
        let at = header.base_offset;
        if at != next {
            return Err(FetchedRecordsError::UnexpectedOffset {
                expected: next,
                found: at,
            });
        }
        if !batch.crc_ok() {
            return Err(FetchedRecordsError::Checksum(at));
        }
        let found = header.leader_epoch;
        if found < min || found > leader_epoch {
            return Err(FetchedRecordsError::Epoch {
                at,
                found,
                min,
                max: leader_epoch,
            });
        }
        next = header.next_offset();
        min = found;
    }
    Ok(())
}
