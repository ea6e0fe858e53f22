//! What has become of one record in a share group, as far as the snapshot says.

use klar_base::ids::{Offset, Time};
use klar_model::{ArchiveCause, SharePartitionSnapshot, ShareRecordState, ShareReturnCause};

use crate::format;

/// A lock with less than this fraction of its time left is about to expire.
const EXPIRING_FRACTION: f32 = 0.25;

/// A record's state together with its cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordPhase {
    /// The group has no start offset in this partition yet.
    NotRead,
    /// Below the start offset, where brokers do not keep whether a record was accepted, archived or skipped.
    BeforeStart,
    /// The snapshot leaves it out, because too many ranges come before it.
    Unlisted,
    Available(Option<ShareReturnCause>),
    Acquired,
    Accepted,
    Archiving,
    Archived(Option<ArchiveCause>),
}

impl RecordPhase {
    pub fn label(self) -> &'static str {
        match self {
            RecordPhase::NotRead => "not read",
            RecordPhase::BeforeStart => "before start",
            RecordPhase::Unlisted => "not listed",
            RecordPhase::Available(None) => "available",
            RecordPhase::Available(Some(ShareReturnCause::Released)) => "released",
            RecordPhase::Available(Some(ShareReturnCause::LockExpired)) => "lock expired",
            RecordPhase::Available(Some(ShareReturnCause::SessionClosed)) => "session closed",
            RecordPhase::Acquired => "acquired",
            RecordPhase::Accepted => "accepted",
            RecordPhase::Archiving => "archiving",
            RecordPhase::Archived(None) => "archived",
            RecordPhase::Archived(Some(ArchiveCause::Rejected)) => "rejected",
            RecordPhase::Archived(Some(ArchiveCause::DeliveryLimit)) => "delivery limit",
            RecordPhase::Archived(Some(ArchiveCause::Deleted)) => "deleted",
            RecordPhase::Archived(Some(ArchiveCause::Gap)) => "no record",
        }
    }

    /// What the phase means for the record, in one sentence.
    pub fn explanation(self) -> &'static str {
        match self {
            RecordPhase::NotRead => "The group's first fetch decides where it starts.",
            RecordPhase::BeforeStart => {
                "It is below the start offset: it was accepted or archived, or the group started after it."
            }
            RecordPhase::Unlisted => "Too many records are in flight to list the state of each.",
            RecordPhase::Available(None) => "Any member can acquire it.",
            RecordPhase::Available(Some(_)) => "It is available again, to any member.",
            RecordPhase::Acquired => "No other member gets it while the lock lasts.",
            RecordPhase::Accepted => "It is done, and stays in the log for other groups.",
            RecordPhase::Archiving => "It is on its way to the dead-letter topic.",
            RecordPhase::Archived(_) => "It is archived, so this group never gets it again.",
        }
    }
}

/// An acquisition lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordLock<'a> {
    pub member: &'a str,
    pub locked_at: Time,
    pub expires_at: Time,
}

impl<'a> RecordLock<'a> {
    pub fn of(state: &'a ShareRecordState) -> Option<RecordLock<'a>> {
        match state {
            ShareRecordState::Acquired {
                member,
                locked_at,
                expires_at,
            } => Some(RecordLock {
                member,
                locked_at: *locked_at,
                expires_at: *expires_at,
            }),
            _ => None,
        }
    }

    /// How much of its time is left, from 1 down to 0.
    pub fn fraction_left(&self, now: Time) -> f32 {
        let whole = self.expires_at.since_us(self.locked_at).max(1);
        (self.expires_at.since_us(now) as f32 / whole as f32).min(1.0)
    }

    pub fn is_expiring(&self, now: Time) -> bool {
        self.fraction_left(now) < EXPIRING_FRACTION
    }

    /// The time that is left, rounded up: `21 s`.
    pub fn time_left_text(&self, now: Time) -> String {
        seconds_text(self.expires_at.since_us(now).div_ceil(1_000_000))
    }
}

/// Whole seconds for a running counter: `4 s`, `1 min 5 s`.
pub fn seconds_text(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds} s"),
        _ => format::duration_ms(seconds.saturating_mul(1_000)),
    }
}

/// One record as a share group sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareGroupRecord<'a> {
    pub offset: Offset,
    pub phase: RecordPhase,
    /// 0 if it was never delivered, or if the count is no longer known.
    pub delivery_count: i16,
    pub lock: Option<RecordLock<'a>>,
}

impl<'a> ShareGroupRecord<'a> {
    pub fn at(state: Option<&'a SharePartitionSnapshot>, offset: Offset) -> ShareGroupRecord<'a> {
        let record = |phase, delivery_count| ShareGroupRecord {
            offset,
            phase,
            delivery_count,
            lock: None,
        };
        let Some((state, start)) = state.and_then(|state| Some((state, state.start_offset?)))
        else {
            return record(RecordPhase::NotRead, 0);
        };
        if let Some(range) = state.range_at(offset) {
            let phase = match range.state {
                ShareRecordState::Available { returned } => RecordPhase::Available(returned),
                ShareRecordState::Acquired { .. } => RecordPhase::Acquired,
                ShareRecordState::Acknowledged => RecordPhase::Accepted,
                ShareRecordState::Archiving { .. } => RecordPhase::Archiving,
                ShareRecordState::Archived { cause } => RecordPhase::Archived(cause),
            };
            return ShareGroupRecord {
                lock: RecordLock::of(&range.state),
                ..record(phase, range.delivery_count)
            };
        }
        let is_listed = state.truncated_from.is_none_or(|from| offset < from);
        if offset >= start && is_listed {
            return record(RecordPhase::Available(None), 0);
        }
        match state.archived.iter().rfind(|one| one.offset == offset) {
            Some(one) => record(RecordPhase::Archived(one.cause), one.delivery_count),
            None if offset < start => record(RecordPhase::BeforeStart, 0),
            None => record(RecordPhase::Unlisted, 0),
        }
    }

    /// Whether its delivery count is worth showing: it has come back, or has been delivered more than once.
    pub fn has_notable_count(&self) -> bool {
        let is_back = matches!(self.phase, RecordPhase::Available(_));
        self.delivery_count > i16::from(!is_back)
    }
}
