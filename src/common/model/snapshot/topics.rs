//! The topics of a snapshot, with their partitions, replicas and segments.

use std::ops::Range;
use std::sync::Arc;

use klar_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use klar_base::offset_gaps::OffsetGaps;
use serde::{Deserialize, Serialize};

use crate::static_str::{self, StaticStr};
use crate::{CleaningSnapshot, OpenTransaction};

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TopicSnapshot {
    pub name: String,
    pub id: TopicId,
    pub internal: bool,
    pub replication_factor: i16,
    /// Effective settings by Kafka's names, all of them.
    pub configs: Arc<Vec<ConfigValue>>,
    pub partitions: Vec<PartitionSnapshot>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigValue {
    #[serde(deserialize_with = "static_str::read")]
    pub name: StaticStr,
    pub value: String,
    /// True when the topic sets it; false when it is the broker's value.
    pub set: bool,
    #[serde(deserialize_with = "static_str::read")]
    pub doc: StaticStr,
}

/// One partition as its leader reports it, or as the last leader did while there is none.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PartitionSnapshot {
    pub index: PartitionIndex,
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    /// Counts every metadata change of the partition, including leader changes.
    pub partition_epoch: i32,
    /// In the order of the assignment: the first is the preferred leader.
    pub replicas: Vec<ReplicaSnapshot>,
    pub isr: Vec<BrokerId>,
    /// Eligible leader replicas (KIP-966): outside the ISR, but with every committed record.
    pub elr: Vec<BrokerId>,
    /// The replicas that a reassignment adds. This and `removing` are empty without one.
    pub adding: Vec<BrokerId>,
    pub removing: Vec<BrokerId>,
    /// Whether the leader was elected uncleanly and has not yet reported that it has recovered.
    pub recovering: bool,
    pub log_start: Offset,
    pub high_watermark: Offset,
    pub last_stable: Offset,
    pub log_end: Offset,
    pub bytes: u64,
    pub records_in: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// Timestamp of the newest record, milliseconds since the Unix epoch; −1 without one.
    pub max_timestamp_ms: i64,
    pub segments: Vec<SegmentSnapshot>,
    /// Leader epochs and the offset each began at.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// Idempotent producers with state in this partition.
    pub producers: u32,
    /// The oldest first, at most [`OPEN_TRANSACTIONS`](crate::OPEN_TRANSACTIONS).
    #[serde(default)]
    pub open_transactions: Vec<OpenTransaction>,
    /// Whether one of the `producers` has ended a transaction here, or they are too many to check. A remote cluster
    /// does not report it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_have_markers: bool,
    /// The offsets that hold no record. A remote cluster and older recordings do not report them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gaps: Option<OffsetGaps>,
    /// Set only for a compacted topic.
    #[serde(default)]
    pub cleaning: Option<CleaningSnapshot>,
    /// Set while a range of the log is known to be damaged, or its disk refuses writes.
    pub trouble: Option<String>,
    /// Set if the newest batch begins with a dead letter. A remote cluster does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<Arc<crate::DeadLetterSample>>,
    /// How much of all this is known.
    #[serde(default, skip_serializing_if = "crate::DetailLevel::is_everything")]
    pub reported: crate::DetailLevel,
}

/// One replica of a partition as the broker that holds it reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSnapshot {
    pub broker: BrokerId,
    /// Whether log start and log end were read from the files of a broker that is down. Until then, and if there are no
    /// files, they are the last values that it reported.
    pub from_files: bool,
    /// Offsets are −1 while the broker has not reported them.
    pub log_start: Offset,
    pub log_end: Offset,
    /// As this replica knows it; a follower's is behind its leader's.
    pub high_watermark: Offset,
    pub leader_epoch: LeaderEpoch,
    /// What its own log takes on disk; `None` where only the size of the leader's log is known.
    pub size: Option<LogSize>,
    /// Leader epochs and the offset each began at in this replica's log, the newest [`EPOCHS_SHOWN`].
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// It is in the partition's ISR.
    pub in_sync: bool,
    /// Whether the high watermark waits for it: it is in the ISR, or its addition was proposed to the controller and
    /// may have been accepted.
    pub in_maximal_isr: bool,
    /// Milliseconds since a follower was last caught up, as the leader sees it: 0 while it is caught up, `None` if it
    /// never was in this leader epoch. The value dates from the topic's last refresh: a fresh snapshot refreshes all
    /// topics, any other only the focused topic and those that changed.
    pub caught_up_ms: Option<u64>,
    /// Milliseconds until a lagging follower leaves the ISR. Refreshed like `caught_up_ms`.
    pub leaves_isr_ms: Option<u64>,
    /// The records below this offset are synced to its disk; `None` while its broker has not reported that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub synced: Option<Offset>,
    pub state: ReplicaState,
    /// Whether its broker still acts as the leader, although the newest metadata names another one or none.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stale_leader: bool,
    /// `None` if it has not led since its broker started, in older recordings, and on a remote cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_appends: Option<LeaderAppends>,
    /// Older recordings and a remote cluster do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_problem: Option<Arc<LogProblem>>,
}

/// What is wrong with the files of a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogProblem {
    /// The first range of offsets that cannot be read. The rest of the log is served.
    Damaged {
        offsets: Range<Offset>,
        cause: String,
    },
    /// The log cannot be opened, written or synced.
    Unusable { cause: String },
}

/// What a replica appended during its latest time as the leader. Truncating the log does not change it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeaderAppends {
    /// The epoch in which it became the leader.
    pub first_epoch: LeaderEpoch,
    pub start: Offset,
    /// One past the last offset that it appended.
    pub end: Offset,
    /// One past the newest batch that was produced with acks=0 or acks=1, if there is any.
    pub weak_acks_end: Option<Offset>,
    /// The start and the end of the newest run of offsets below `weak_acks_end` that were produced with acks=all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weak_acks_gap: Option<(Offset, Offset)>,
}

/// The part of a log's tail that was produced with acks=0 or acks=1.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WeakAcksRange {
    pub offsets: Range<Offset>,
    /// False if some of these offsets may have been produced with acks=all.
    pub is_exact: bool,
}

impl LeaderAppends {
    /// For a replica that becomes the leader while its log ends at `log_end`.
    pub fn new(first_epoch: LeaderEpoch, log_end: Offset) -> LeaderAppends {
        LeaderAppends {
            first_epoch,
            start: log_end,
            end: log_end,
            weak_acks_end: None,
            weak_acks_gap: None,
        }
    }

    /// Notes a batch that counts as written before any follower has it.
    pub fn note_weak_acks(&mut self, batch: Range<Offset>) {
        let previous_end = self.weak_acks_end.unwrap_or(self.start);
        if previous_end < batch.start {
            self.weak_acks_gap = Some((previous_end, batch.start));
        }
        self.weak_acks_end = Some(batch.end);
    }

    /// `None` if this leader has appended no batch of `tail` with acks=0 or acks=1.
    pub fn weak_acks_in(&self, tail: &Range<Offset>) -> Option<WeakAcksRange> {
        let mut offsets = tail.start..tail.end.min(self.weak_acks_end?);
        let (gap_start, gap_end) = self.weak_acks_gap.unwrap_or((self.start, self.start));

        // Only the newest gap is kept, so nothing is known about the offsets before it.
        let is_exact = gap_start <= offsets.start;
        if is_exact {
            offsets.start = offsets.start.max(gap_end);
        }
        (!offsets.is_empty()).then_some(WeakAcksRange { offsets, is_exact })
    }
}

/// What one log takes on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSize {
    pub bytes: u64,
    pub segments: u32,
}

impl LogSize {
    /// The size of the log that represents the partition.
    pub fn of(partition: &PartitionSnapshot) -> LogSize {
        LogSize {
            bytes: partition.bytes,
            segments: u32::try_from(partition.segments.len()).unwrap_or(u32::MAX),
        }
    }
}

/// The most leader epochs that a replica reports.
pub const EPOCHS_SHOWN: usize = 32;

/// The role or state of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaState {
    Leader,
    Follower,
    /// Its log cannot be used.
    Failed,
    /// Its broker is down.
    Offline,
    /// Its broker has not reported it.
    Unknown,
}

impl ReplicaSnapshot {
    /// A replica that nobody has reported.
    pub fn unknown(broker: BrokerId) -> ReplicaSnapshot {
        ReplicaSnapshot {
            broker,
            from_files: false,
            log_start: Offset::NONE,
            log_end: Offset::NONE,
            high_watermark: Offset::NONE,
            leader_epoch: LeaderEpoch::NONE,
            size: None,
            epochs: Vec::new(),
            in_sync: false,
            in_maximal_isr: false,
            caught_up_ms: None,
            leaves_isr_ms: None,
            synced: None,
            state: ReplicaState::Unknown,
            is_stale_leader: false,
            leader_appends: None,
            log_problem: None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentSnapshot {
    pub base_offset: Offset,
    /// One past the last offset in it.
    pub end_offset: Offset,
    pub bytes: u64,
    pub index_entries: u32,
    pub index_bytes: u64,
    pub time_index_entries: u32,
    pub time_index_bytes: u64,
    pub max_timestamp_ms: i64,
    pub active: bool,
}
