//! Who may commit a group's offsets, and who may fetch them.

use klar_base::ids::Time;
use klar_base::plants::{PlantedBug, is_planted};

use super::GroupError;
use super::classic::{ClassicGroup, ClassicState};
use super::consumer::ConsumerGroup;
use super::kind::{GroupEntry, GroupKind};
use super::offsets::PartitionCommit;
use super::output::GroupCaller;
use super::shard::GroupShard;
use crate::metadata::MetadataImage;

/// The member identity in an offset commit.
#[derive(Debug, Clone, Copy)]
pub struct CommitIdentity<'a> {
    pub member_id: &'a str,
    pub instance_id: Option<&'a str>,
    /// The generation or member epoch; negative for a client that is not a member.
    pub epoch: i32,
    /// Whether the request is of a version that knows member epochs.
    pub supports_member_epochs: bool,
}

impl CommitIdentity<'_> {
    /// Whether it names no member, like TxnOffsetCommit before KIP-447.
    fn is_anonymous(&self) -> bool {
        self.epoch < 0 && self.member_id.is_empty() && self.instance_id.is_none()
    }

    /// Whether its commit may create the group.
    pub(super) fn validate_group_creation(&self) -> Result<(), GroupError> {
        match self.epoch {
            ..0 => Ok(()),
            // A group that does not exist has no members.
            _ if self.supports_member_epochs => Err(GroupError::GroupNotFound),
            _ => Err(GroupError::IllegalGeneration),
        }
    }
}

impl GroupEntry {
    /// Whether these offsets may be committed in the name of this member.
    pub(super) fn validate_commit<'a>(
        &mut self,
        caller: &GroupCaller,
        identity: CommitIdentity,
        offsets: impl Iterator<Item = &'a PartitionCommit>,
    ) -> Result<(), GroupError> {
        match &mut self.kind {
            GroupKind::Share(_) => Err(GroupError::GroupNotFound),
            GroupKind::Classic(classic) => classic.validate_commit(caller.now, identity),
            GroupKind::Consumer(consumer) => {
                if !identity.supports_member_epochs && consumer.uses_consumer_protocol(identity) {
                    return Err(GroupError::OldVersion);
                }
                consumer.validate_commit(identity, offsets, caller.topics)
            }
        }
    }

    /// Validates a transactional commit. A rebalance does not prevent it, only a newer generation does.
    pub(super) fn validate_txn_commit<'a>(
        &self,
        caller: &GroupCaller,
        identity: CommitIdentity,
        offsets: impl Iterator<Item = &'a PartitionCommit>,
    ) -> Result<(), GroupError> {
        match &self.kind {
            // Kafka reports GROUP_ID_NOT_FOUND only to the versions that know it.
            GroupKind::Share(_) if identity.supports_member_epochs => {
                Err(GroupError::GroupNotFound)
            }
            GroupKind::Share(_) => Err(GroupError::IllegalGeneration),
            _ if identity.is_anonymous() => Ok(()),
            GroupKind::Classic(classic) => classic.validate_txn_commit(identity),
            GroupKind::Consumer(consumer) => {
                match consumer.validate_commit(identity, offsets, caller.topics) {
                    Err(GroupError::StaleMemberEpoch) if !identity.supports_member_epochs => {
                        Err(GroupError::IllegalGeneration)
                    }
                    checked => checked,
                }
            }
        }
    }
}

impl GroupShard {
    /// Whether a member may fetch its group's offsets. Non-members always may.
    pub fn validate_offset_fetch(
        &self,
        group: &str,
        member: Option<&str>,
        epoch: i32,
    ) -> Result<(), GroupError> {
        let is_non_member = member.is_none() && epoch < 0;
        match self.consumer_group(group) {
            Some(consumer) if !is_non_member => {
                consumer.validate_member_epoch(member.unwrap_or_default(), epoch)
            }
            _ => Ok(()),
        }
    }
}

impl ConsumerGroup {
    /// A member may commit with an older epoch if it has owned the partitions since that epoch (KIP-1251): it sent the
    /// commit before it learned the new one.
    fn validate_commit<'a>(
        &self,
        identity: CommitIdentity,
        mut offsets: impl Iterator<Item = &'a PartitionCommit>,
        topics: &MetadataImage,
    ) -> Result<(), GroupError> {
        if identity.epoch < 0 && self.members().is_empty() {
            return Ok(());
        }
        let member = self.members().get(identity.member_id);
        let member = member.ok_or(GroupError::UnknownMember)?;
        let own_since = |one: &PartitionCommit| {
            let topic = topics.topic_by_name(&one.topic)?;
            member
                .current
                .assignment_epochs
                .get(&(topic.id, one.partition))
        };
        let own =
            |one: &PartitionCommit| own_since(one).is_some_and(|epoch| *epoch <= identity.epoch);
        if identity.epoch < member.current.epoch && offsets.all(own) {
            Ok(())
        } else {
            self.validate_member_epoch(identity.member_id, identity.epoch)
        }
    }

    /// Whether this is a member of the consumer protocol.
    fn uses_consumer_protocol(&self, identity: CommitIdentity) -> bool {
        let member = self.members().get(identity.member_id);
        member.is_some_and(|member| !member.is_classic())
    }

    /// Whether there is such a member, and it is in this epoch.
    fn validate_member_epoch(&self, id: &str, epoch: i32) -> Result<(), GroupError> {
        let member = self.members().get(id).ok_or(GroupError::UnknownMember)?;
        match member.current.epoch == epoch {
            true => Ok(()),
            // For a classic member the epoch is its generation.
            false if member.is_classic() => Err(GroupError::IllegalGeneration),
            false => Err(GroupError::StaleMemberEpoch),
        }
    }
}

impl ClassicGroup {
    fn validate_commit(&mut self, now: Time, identity: CommitIdentity) -> Result<(), GroupError> {
        let stale = identity.epoch >= 0 && identity.epoch != self.generation;
        if stale && is_planted(PlantedBug::CommitsStaleGenerations) {
            return Ok(());
        }
        if identity.epoch < 0 && self.state == ClassicState::Empty {
            // As in Kafka, any member id is accepted: no consumer's position is affected.
            return Ok(());
        }
        if identity.is_anonymous() || self.state == ClassicState::Empty {
            // A non-member must not move the positions of active members.
            return Err(GroupError::UnknownMember);
        }
        self.validate_member(identity.member_id, identity.instance_id)?;
        if identity.epoch != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        match self.state {
            ClassicState::CompletingRebalance => Err(GroupError::RebalanceInProgress),
            _ => {
                self.renew_session(now, identity.member_id);
                Ok(())
            }
        }
    }

    /// Whether a transaction may commit offsets as this member, whatever the group is doing.
    fn validate_txn_commit(&self, identity: CommitIdentity) -> Result<(), GroupError> {
        if identity.epoch < 0 && self.state == ClassicState::Empty {
            return Ok(());
        }
        self.validate_member(identity.member_id, identity.instance_id)?;
        if identity.epoch == self.generation {
            Ok(())
        } else {
            Err(GroupError::IllegalGeneration)
        }
    }
}
