//! A share group (KIP-932) as its group coordinator knows it: members, assignments, and the partitions that have state.
//!
//! Members may share partitions, so nothing is ever revoked: a member gets its target assignment with its next heartbeat.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::Time;
use klar_model::GroupState;

use super::output::GroupContext;
use super::partitions::PartitionSet;
use super::record::GroupRecord;
use super::share_record::{
    ShareGroupPart, ShareMemberAssignment, ShareMemberInfo, ShareStatePartitions,
};

/// The name of the only assignor of share groups.
pub const SHARE_ASSIGNOR: &str = "simple";

/// The group epoch before the first member joins, as in Kafka.
const FIRST_EPOCH: i32 = 1;

/// One member of a share group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareGroupMember {
    pub info: ShareMemberInfo,
    pub current: ShareMemberAssignment,
    pub target: PartitionSet,
}

/// A share group. Only the public fields and the hash are stored.
#[derive(Debug)]
pub struct ShareGroup {
    pub epoch: i32,
    pub target_epoch: i32,
    pub members: BTreeMap<String, ShareGroupMember>,
    pub partitions: ShareStatePartitions,
    pub(super) topics_hash: i64,
    pub(super) session_deadlines: BTreeMap<String, Time>,
    /// The shard's version of the topics when the group last compared its assignment with them.
    pub(super) checked_topics_version: u64,
    /// When this coordinator last computed the target assignment.
    pub(super) assigned_at: Option<Time>,
    /// The partitions, initializing or initialized, whose state this coordinator has not seen to exist yet.
    pub(super) unconfirmed: PartitionSet,
    pub(super) next_confirmation: Time,
}

impl Default for ShareGroup {
    fn default() -> ShareGroup {
        ShareGroup {
            epoch: FIRST_EPOCH,
            target_epoch: FIRST_EPOCH,
            members: BTreeMap::new(),
            partitions: ShareStatePartitions::default(),
            topics_hash: 0,
            session_deadlines: BTreeMap::new(),
            checked_topics_version: 0,
            assigned_at: None,
            unconfirmed: PartitionSet::default(),
            next_confirmation: Time::default(),
        }
    }
}

impl ShareGroup {
    /// Kafka's name for the group's state.
    pub fn state_name(&self) -> &'static str {
        if self.members.is_empty() {
            GroupState::Empty.name()
        } else {
            GroupState::Stable.name()
        }
    }

    pub(super) fn subscribed_topics(&self) -> BTreeSet<&str> {
        let topics = self.members.values().flat_map(|member| &member.info.topics);
        topics.map(String::as_str).collect()
    }

    /// Applies a record, and has it appended.
    pub(super) fn write(&mut self, context: &mut GroupContext, part: ShareGroupPart) {
        self.apply(&part);
        let group = context.name.to_owned();
        context
            .output
            .records
            .push(GroupRecord::Share { group, part });
    }

    /// Applies a record. After compaction, the records of a member may come in any order.
    pub(super) fn apply(&mut self, part: &ShareGroupPart) {
        match part {
            ShareGroupPart::Group(Some(epoch)) => {
                (self.epoch, self.topics_hash) = (epoch.epoch, epoch.topics_hash);
            }
            ShareGroupPart::TargetEpoch(epoch) => self.target_epoch = epoch.unwrap_or(FIRST_EPOCH),
            ShareGroupPart::Member(id, Some(info)) => self.member_mut(id).info.clone_from(info),
            ShareGroupPart::Target(id, Some(set)) => self.member_mut(id).target.clone_from(set),
            ShareGroupPart::Current(id, Some(now)) => self.member_mut(id).current.clone_from(now),
            ShareGroupPart::Member(id, None) => {
                self.members.remove(id);
                self.session_deadlines.remove(id);
            }
            ShareGroupPart::StatePartitions(all) => {
                self.apply_state_partitions(all.clone().unwrap_or_default());
            }
            // The first is the shard's business, and the others come with the tombstone of their member.
            ShareGroupPart::Group(None)
            | ShareGroupPart::Target(_, None)
            | ShareGroupPart::Current(_, None) => {}
        }
    }

    fn member_mut(&mut self, id: &str) -> &mut ShareGroupMember {
        self.members.entry(id.to_owned()).or_default()
    }

    fn apply_state_partitions(&mut self, next: ShareStatePartitions) {
        let before = std::mem::replace(&mut self.partitions, next);
        let all = self.partitions.initializing.iter();
        let all = all.chain(self.partitions.initialized.iter());
        let unconfirmed = all.filter(|(topic, index)| {
            let was_known = before.initializing.contains(*topic, *index)
                || before.initialized.contains(*topic, *index);
            !was_known || self.unconfirmed.contains(*topic, *index)
        });
        self.unconfirmed = unconfirmed.collect();
        self.checked_topics_version = 0;
    }

    pub(super) fn check_invariants(&self) {
        let partitions = &self.partitions;
        assert!(!partitions.initializing.overlaps(&partitions.initialized));
        assert!(self.session_deadlines.keys().eq(self.members.keys()));
    }
}
