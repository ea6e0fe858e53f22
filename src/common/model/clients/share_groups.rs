//! Share groups (KIP-932) as they appear in snapshots: their members, and the state of each record in flight.
//!
//! Three brokers may contribute to one group. The group coordinator has the members, a partition's leader has the
//! records and their locks, and the share coordinator has what is stored. The cluster merges them.

use std::sync::Arc;

use klar_base::ids::{BrokerId, Offset, PartitionIndex, Time};
use serde::{Deserialize, Serialize};

use crate::{ClusterSnapshot, GroupState, Isolation, TopicPartitions};

/// The internal topic in which share coordinators store the state of records.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// The most ranges of records that a snapshot lists for one partition. The lowest offsets come first.
pub const MAX_SHARE_RANGES_SHOWN: usize = 256;

/// How many ranges below the start offset a leader remembers for snapshots.
pub const COMPLETED_SHARE_RANGES_SHOWN: usize = 8;

/// How many of its newest archived records a leader remembers for snapshots, per partition.
pub const ARCHIVED_RECORDS_SHOWN: usize = 32;

/// The most members whose activity a snapshot lists for one partition.
pub const MAX_SHARE_MEMBER_ACTIVITIES: usize = 256;

/// One share group.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ShareGroupSnapshot {
    pub group: String,
    /// The broker that coordinates it, or did before it died.
    pub coordinator: Option<BrokerId>,
    /// Its coordinator is dead and no other has loaded it yet, so the members are the last known ones.
    pub orphaned: bool,
    /// The partition of `__consumer_offsets` that it belongs to.
    pub offsets_partition: Option<PartitionIndex>,
    /// Kafka's name: `Empty`, `Stable` or `Dead`.
    pub state: String,
    pub epoch: i32,
    pub assignor: String,
    /// `None` for a remote cluster that has not reported them.
    pub settings: Option<ShareGroupSettings>,
    /// By member id.
    pub members: Vec<ShareMemberSnapshot>,
    /// By topic and partition. Empty in the snapshot of a single broker.
    pub partitions: Vec<Arc<SharePartitionSnapshot>>,
}

/// The settings that apply to a share group, whether the group sets them or the brokers do.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ShareGroupSettings {
    pub lock_duration_ms: i32,
    pub delivery_count_limit: i16,
    pub max_record_locks: i32,
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    /// `earliest`, `latest` or `by_duration:…`.
    pub auto_offset_reset: String,
    pub isolation: Isolation,
    pub allows_renewal: bool,
    pub dead_letter_topic: Option<String>,
    /// Whether a dead letter has the key and value of its record, and not only headers that name it.
    pub copies_dead_letters: bool,
    /// The names and values of the configurations that the group sets itself.
    pub overrides: Vec<(String, String)>,
}

/// One member of a share group, as its coordinator knows it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ShareMemberSnapshot {
    pub id: String,
    pub client_id: String,
    /// As Kafka writes it: `/127.0.0.1`.
    pub host: String,
    pub epoch: i32,
    pub subscribed: Vec<String>,
    /// Other members may be assigned the same partitions.
    pub assigned: Vec<TopicPartitions>,
}

/// A share group's progress in one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharePartitionSnapshot {
    pub group: String,
    pub topic: String,
    pub partition: PartitionIndex,
    /// The leader that has the state in memory. `None` if this is the stored state, which has no locks, counts or
    /// members, or if the cluster is remote.
    pub leader: Option<BrokerId>,
    /// Grows when the start offset is reset. The state with the higher epoch is the current one.
    pub state_epoch: i32,
    /// Every record below it is accepted or archived. `None` until the first fetch has chosen it.
    pub start_offset: Option<Offset>,
    /// Whether this leader chose the first start offset by `share.auto.offset.reset`, and did not load a stored one.
    pub has_chosen_start: bool,
    /// How many offsets at or above the start offset are accepted or archived.
    pub completed_count: i64,
    /// The lag that a remote cluster reported. For klar's own, [`SharePartitionSnapshot::lag`] computes it.
    pub reported_lag: Option<i64>,
    /// Ascending and disjoint: a few ranges below the start offset, then those in flight. An offset at or above the
    /// start offset that is in no range is available and was never delivered.
    pub ranges: Vec<ShareRecordRange>,
    /// The offset from which ranges are left out because of [`MAX_SHARE_RANGES_SHOWN`].
    pub truncated_from: Option<Offset>,
    /// How many records are locked, including those whose ranges are left out.
    pub locked_count: u32,
    /// Since this leader loaded the state.
    pub counts: ShareDeliveryCounts,
    /// By member id: the members that hold records or have a share session for this partition.
    pub members: Vec<ShareMemberActivity>,
    /// The newest records that were rejected or reached the delivery limit under this leader, oldest first.
    pub archived: Vec<ArchivedRecord>,
}

/// Consecutive offsets with the same state and delivery count.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareRecordRange {
    pub first: Offset,
    /// Inclusive.
    pub last: Offset,
    pub state: ShareRecordState,
    pub delivery_count: i16,
}

/// The state of a record for one share group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum ShareRecordState {
    /// Any member may acquire it. `returned` is why it is back, if this leader knows.
    Available { returned: Option<ShareReturnCause> },
    /// Locked to one member. A renewal moves both times.
    Acquired {
        member: String,
        locked_at: Time,
        expires_at: Time,
    },
    /// Accepted.
    Acknowledged,
    /// On its way to the dead-letter topic (KIP-1191).
    Archiving { cause: Option<ArchiveCause> },
    /// Never delivered again. The cause is not stored, so a new leader does not know it.
    Archived { cause: Option<ArchiveCause> },
}

/// Why a record that was acquired is available again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ShareReturnCause {
    Released,
    LockExpired,
    /// The member closed its share session or lost its connection.
    SessionClosed,
}

/// Why a record is never delivered again, although nobody accepted it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ArchiveCause {
    Rejected,
    DeliveryLimit,
    /// Retention or DeleteRecords removed it.
    Deleted,
    /// The offset has no record to deliver: it was compacted away, is a transaction marker, or was aborted.
    Gap,
}

impl ArchiveCause {
    /// A short phrase for tables and events.
    pub const fn description(self) -> &'static str {
        match self {
            ArchiveCause::Rejected => "rejected",
            ArchiveCause::DeliveryLimit => "delivery limit reached",
            ArchiveCause::Deleted => "deleted from the log",
            ArchiveCause::Gap => "no record to deliver",
        }
    }
}

/// Counts of records. A record counts once for each delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ShareDeliveryCounts {
    pub acquired: u64,
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub expired: u64,
    /// Written to the dead-letter topic; always 0 for a member.
    pub dead_lettered: u64,
}

/// What one member does in one partition, as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareMemberActivity {
    pub member: String,
    pub locked_count: u32,
    pub counts: ShareDeliveryCounts,
    /// When it last acquired or acknowledged a record. An empty fetch does not count.
    pub last_active: Time,
    /// When it last accepted or rejected a record.
    #[serde(default)]
    pub last_finished: Option<Time>,
}

/// A record that was rejected or reached the delivery limit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedRecord {
    pub offset: Offset,
    /// `None` if an earlier leader began to archive it.
    pub cause: Option<ArchiveCause>,
    pub delivery_count: i16,
    /// The member that held it last.
    pub member: Option<String>,
    pub at: Time,
    pub dead_letter: DeadLetterStatus,
}

/// Whether an archived record has reached the dead-letter topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "status", rename_all = "snake_case")]
pub enum DeadLetterStatus {
    /// The group has no dead-letter topic.
    NotConfigured,
    Pending {
        topic: String,
    },
    Written {
        topic: String,
        partition: PartitionIndex,
        offset: Offset,
    },
    /// The record was archived without a dead letter.
    Failed {
        topic: String,
        cause: String,
    },
}

impl SharePartitionSnapshot {
    /// A partition of which nothing is known but its name.
    pub fn new(group: &str, topic: &str, partition: PartitionIndex) -> SharePartitionSnapshot {
        SharePartitionSnapshot {
            group: group.to_owned(),
            topic: topic.to_owned(),
            partition,
            leader: None,
            state_epoch: 0,
            start_offset: None,
            has_chosen_start: false,
            completed_count: 0,
            reported_lag: None,
            ranges: Vec::new(),
            truncated_from: None,
            locked_count: 0,
            counts: ShareDeliveryCounts::default(),
            members: Vec::new(),
            archived: Vec::new(),
        }
    }

    /// The range that contains an offset.
    pub fn range_at(&self, offset: Offset) -> Option<&ShareRecordRange> {
        let index = self.ranges.partition_point(|range| range.last < offset);
        self.ranges.get(index).filter(|range| range.first <= offset)
    }

    /// The offsets up to the high watermark that are neither accepted nor archived, as Kafka's tools compute lag
    /// (KIP-1226). `None` without a start offset, and while a remote cluster has not reported the high watermark.
    pub fn lag(&self, snapshot: &ClusterSnapshot) -> Option<i64> {
        if self.reported_lag.is_some() {
            return self.reported_lag;
        }
        let log = snapshot.partition(&self.topic, self.partition);
        let log = log.filter(|log| log.reported >= crate::DetailLevel::Offsets)?;
        Some((log.high_watermark - self.start_offset? - self.completed_count).max(0))
    }
}

impl ShareGroupSnapshot {
    pub fn typed_state(&self) -> GroupState {
        GroupState::from_name(&self.state)
    }

    pub fn partition(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<&Arc<SharePartitionSnapshot>> {
        let found = self
            .partitions
            .binary_search_by(|one| (one.topic.as_str(), one.partition).cmp(&(topic, partition)));
        self.partitions.get(found.ok()?)
    }

    /// The sum of the lags that are known; `None` if none is.
    pub fn lag(&self, snapshot: &ClusterSnapshot) -> Option<i64> {
        let lags = self.partitions.iter().filter_map(|one| one.lag(snapshot));
        lags.reduce(i64::saturating_add)
    }
}

impl ClusterSnapshot {
    pub fn share_group(&self, name: &str) -> Option<&Arc<ShareGroupSnapshot>> {
        let groups = &self.share_groups;
        let found = groups.binary_search_by(|one| one.group.as_str().cmp(name));
        groups.get(found.ok()?)
    }
}
