//! Read-only accessors for a group member's state.

use klar_base::ids::{BrokerId, Offset, PartitionIndex};

use super::GroupConsumer;
use super::owned::ReadPhase;
use crate::{ClientError, ConsumerGroupMetadata, FetchProgress};

/// The state of a group member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberState {
    /// In no group: it looks for the coordinator, or waits to join.
    Unjoined,
    /// Its JoinGroup waits for the other members.
    Joining,
    /// It leads the group and waits for metadata to compute the assignment.
    Assigning,
    /// It waits for its assignment.
    Syncing,
    Stable,
    /// It is revoking partitions, because the group is rebalancing or its assignment changed.
    Revoking,
    /// It left because its caller was busy longer than `max.poll.interval.ms`.
    Away,
    Leaving,
    Closed,
    Failed,
}

/// The state of one assigned partition.
#[derive(Debug, Clone, PartialEq)]
pub struct OwnedPartitionView {
    pub topic: String,
    pub partition: PartitionIndex,
    /// The next offset to be returned; `None` until it is known.
    pub position: Option<Offset>,
    /// All records before this offset are processed.
    pub processed: Option<Offset>,
    /// The committed offset, as far as this member knows.
    pub committed: Option<Offset>,
    /// How far it is fetched.
    pub fetched: Option<FetchProgress>,
    pub paused: bool,
    /// Whether the partition is being revoked.
    pub revoking: bool,
    pub error: Option<ClientError>,
}

impl GroupConsumer {
    pub fn state(&self) -> MemberState {
        match self.member.state {
            MemberState::Closed | MemberState::Failed => self.member.state,
            _ if self.leaving.is_some() => MemberState::Leaving,
            MemberState::Stable if self.partitions.revocation.is_some() => MemberState::Revoking,
            state => state,
        }
    }

    /// Empty until the member has one.
    pub fn member_id(&self) -> &str {
        &self.member.id
    }

    /// The group's generation or the member's epoch; −1 outside of the group.
    pub fn generation(&self) -> i32 {
        self.member.generation
    }

    /// Whether it computes the assignment.
    pub fn is_leader(&self) -> bool {
        self.classic.assigned_topics.is_some()
    }

    /// The assignor in use, by Kafka's name.
    pub fn assignor(&self) -> Option<&'static str> {
        self.classic.chosen.map(|assignor| assignor.name())
    }

    /// What a producer needs to commit this member's offsets in a transaction.
    pub fn metadata(&self) -> ConsumerGroupMetadata {
        ConsumerGroupMetadata {
            group_id: self.config.group_id.clone(),
            member_id: self.member.id.clone(),
            generation: self.member.generation,
            instance_id: self.config.instance_id.clone(),
        }
    }

    pub fn coordinator(&self) -> Option<BrokerId> {
        self.coordinator.known.as_ref().map(|(broker, _)| *broker)
    }

    pub fn group_id(&self) -> &str {
        &self.config.group_id
    }

    /// Whether everything that can be committed is, and no commit is under way.
    pub fn is_committed(&self) -> bool {
        !self.commits.in_flight && self.partitions.uncommitted().next().is_none()
    }

    /// Whether a partition has records that are waiting for their commit. They are returned after it, even if the
    /// position has moved.
    pub fn has_staged(&self, key: &super::PartitionKey) -> bool {
        self.partitions
            .staged
            .as_ref()
            .is_some_and(|staged| staged.holds(key))
    }

    /// The member's partitions, in order.
    pub fn assignment(&self) -> Vec<OwnedPartitionView> {
        let view =
            |(key, owned): (&super::PartitionKey, &super::OwnedPartition)| OwnedPartitionView {
                topic: key.0.clone(),
                partition: key.1,
                position: owned.position,
                processed: owned.processed,
                committed: owned.committed,
                fetched: self.partitions.fetcher.progress(&key.0, key.1),
                paused: owned.paused,
                revoking: self.partitions.is_revoking(key),
                error: match &owned.phase {
                    ReadPhase::Failed { error, .. } => Some(error.clone()),
                    _ => None,
                },
            };
        self.partitions.owned.iter().map(view).collect()
    }
}
