//! The group coordinator's state machine, without I/O: members, committed offsets, and the records that it writes.
//!
//! A group's coordinator is the leader of one partition of `__consumer_offsets`; a [`GroupShard`] holds all groups of
//! one such partition. Its methods take a request and the time and return a [`GroupOutput`]: records to append to that
//! partition, and replies to send once everything written so far is committed. Another broker that replays the same
//! records ([`GroupShard::apply`]) continues where this one left off: offsets, members and assignments are kept,
//! rebalances in progress are not.
//!
//! The shard finds, creates and removes groups. What happens within one is a method of its `ClassicGroup`,
//! `ConsumerGroup` or `ShareGroup`, and a change of protocol is a method of its `GroupEntry`.
//!
//! Offsets that a transaction commits are `pending` until its marker is written (KIP-98).
//!
//! Reading order: `record` (what is written), `shard`, `kind`, `offsets`, `pending`, `commit_rules`, `classic*`
//! (JoinGroup, SyncGroup, Heartbeat, LeaveGroup), `consumer*` and `assignor` (ConsumerGroupHeartbeat: the consumer
//! protocol, KIP-848; `consumer_classic` and `consumer_migration` handle both protocols in one group), `listing`
//! (ListGroups, DescribeGroups), `live_reset/`, `share*` (share groups, KIP-932).

mod assignor;
mod classic;
mod classic_join;
mod classic_leave;
mod classic_rebalance;
mod classic_sync;
mod commit_rules;
mod config;
mod consumer;
mod consumer_classic;
mod consumer_epoch;
mod consumer_heartbeat;
mod consumer_leave;
mod consumer_migration;
mod consumer_reconcile;
mod consumer_record;
mod error;
mod kind;
mod listing;
mod live_reset;
mod offset_history;
mod offsets;
mod output;
mod partitions;
mod pattern_syntax;
mod pending;
mod record;
mod shard;
mod share;
mod share_heartbeat;
mod share_record;
mod share_state_tracking;
mod stall;
mod timers;
mod topic_pattern;

pub use assignor::ServerAssignor;
pub use classic::{ClassicGroup, ClassicMember, ClassicState};
pub use classic_join::{JoinGroupResult, JoinedMember};
pub use classic_leave::LeavingMember;
pub use classic_sync::SyncGroupResult;
pub use commit_rules::CommitIdentity;
pub use config::{GroupConfig, GroupTimeoutOverrides, MigrationPolicy};
pub use consumer::{ConsumerGroup, ConsumerMember};
pub use consumer_heartbeat::ConsumerHeartbeatResult;
pub use consumer_record::{
    AssignmentEpochs, ClassicMemberInfo, ConsumerMemberInfo, ConsumerPart, CurrentAssignment,
    ReconciliationState,
};
pub use error::GroupError;
pub use kind::{GroupEntry, GroupKind};
pub use listing::{DescribedGroup, DescribedMember, ListedGroup};
pub use live_reset::{
    AppliedReset, GuardStage, GuardedPartition, LiveResetError, LiveResetRequest, ResetMethod,
    ResetOffset, ResetRecord, SentSinceReset, StoredTarget,
};
pub use offset_history::{OffsetHistory, ReplacedOffset};
pub use offsets::{CommittedOffset, OffsetTable, PartitionCommit};
pub use output::{
    GroupCaller, GroupNotice, GroupOutput, GroupReply, OffsetWriter, ProducerIdAndEpoch,
};
pub use partitions::PartitionSet;
pub use pending::PendingOffsets;
pub use record::{GroupRecord, GroupRecordError, MemberRecord};
pub use shard::GroupShard;
pub use share::{SHARE_ASSIGNOR, ShareGroup, ShareGroupMember};
pub use share_heartbeat::{
    ShareGroupTimeouts, ShareMembershipConfig, is_valid_share_member_id, validate_share_heartbeat,
};
pub use share_record::{
    ShareGroupPart, ShareMemberAssignment, ShareMemberInfo, ShareStatePartitions,
};
pub use topic_pattern::TopicPattern;

#[cfg(test)]
mod tests;

pub use klar_base::OFFSETS_TOPIC;
use klar_base::ids::Time;

/// The longest string in a coordinator's record, whose length is an int16.
pub const MAX_TEXT_BYTES: usize = i16::MAX as usize;

/// The limit on a group's total member metadata, and on its assignments. A classic group is stored as one record, which
/// must stay readable.
const MAX_GROUP_BYTES: usize = 8 * 1024 * 1024;

/// The partition of `__consumer_offsets` a group belongs to: Java's string hash over `partitions`, as every
/// client and tool expects.
pub fn partition_for_group(group: &str, partitions: i32) -> i32 {
    let hash = group.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(unit.into())
    });
    // Java's absolute value of the smallest integer is negative; Kafka takes 0 then.
    hash.checked_abs().unwrap_or(0) % partitions.max(1)
}

/// The deadline `ms` after `now`; a negative timeout counts as 0.
fn deadline_after(now: Time, ms: i32) -> Time {
    now.plus_ms(i64::from(ms.max(0)))
}
