//! Keeps the commits of positions from before a live reset from undoing it, without failing them.
//!
//! A handler that was busy during the reset commits its old position later, and some clients send that commit in the
//! new generation. Only the partition's leader knows whether the group has been sent that offset since the reset. So the
//! coordinator acknowledges such a commit and holds it, until the reset's job reports what was sent.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use klar_base::ids::{Offset, Time, TopicId};
use klar_base::plants::{PlantedBug, is_planted};

use super::LiveReset;
use crate::group::GroupError;
use crate::group::commit_rules::CommitIdentity;
use crate::group::kind::{GroupEntry, GroupKind};
use crate::group::offsets::{CommittedOffset, OffsetTable, PartitionCommit};
use crate::group::output::{GroupContext, GroupOutput, OffsetWriter};
use crate::group::record::GroupRecord;
use crate::group::shard::GroupShard;

/// Further commits of a partition between two reports replace the last one.
const MAX_HELD_COMMITS: usize = 8;

/// A moved partition whose commits stay guarded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuardedPartition {
    pub topic: String,
    pub partition: i32,
    /// `None` until the group has fetched at its new offset.
    pub sent: Option<SentSinceReset>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SentSinceReset {
    /// When the group fetched at its new offset.
    pub since: Time,
    /// The offset at which it fetches next.
    pub position: Offset,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GuardStage {
    /// The members have yet to give the partition up.
    Withheld,
    /// Commits are held until another offset than the target is committed.
    Holding,
    /// Only stale commits are still dropped.
    Lifted,
}

#[derive(Debug)]
pub(super) struct CommitGuard {
    pub topic_id: TopicId,
    pub target: Option<Offset>,
    pub stage: GuardStage,
    /// False once the job no longer reports on it.
    is_reported: bool,
    sent: Option<SentSinceReset>,
    /// The oldest first.
    held: Vec<CommittedOffset>,
    /// Whether the last held commit has been compared with what was sent.
    is_compared: bool,
}

/// A held commit that is to be written, with its topic and partition.
pub(super) type ReleasedCommit = (String, i32, CommittedOffset);

/// On what grounds a commit is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitSource {
    /// Kafka's rules accept it.
    Current,
    Transaction,
    /// It is only tolerated, for the sake of the reset.
    Stale,
}

impl CommitGuard {
    pub fn new(topic_id: TopicId, target: Option<Offset>) -> CommitGuard {
        CommitGuard {
            topic_id,
            target,
            stage: GuardStage::Withheld,
            is_compared: false,
            is_reported: true,
            sent: None,
            held: Vec::new(),
        }
    }

    pub fn is_in_force(&self, offsets: &OffsetTable, topic: &str, partition: i32) -> bool {
        let committed = offsets.get(topic, partition).map(|known| known.offset);
        self.stage != GuardStage::Lifted && committed == self.target
    }

    pub fn on_revoked(&mut self) {
        if !self.is_reported {
            self.stage = GuardStage::Lifted;
        } else if self.stage == GuardStage::Withheld {
            self.stage = GuardStage::Holding;
        }
    }

    /// The offsets that the group can have reached from its new one.
    fn reachable(&self) -> Option<RangeInclusive<Offset>> {
        let target = self.target?;
        Some(target..=self.sent.map_or(target, |sent| sent.position))
    }

    fn hold(&mut self, commit: &CommittedOffset) {
        self.held.truncate(MAX_HELD_COMMITS - 1);
        self.held.push(commit.clone());
        self.is_compared = false;
    }

    /// Returns the commit to write, if one of the held ones turns out to be from after the reset.
    fn on_sent(&mut self, sent: Option<SentSinceReset>) -> Option<CommittedOffset> {
        self.sent = sent;
        let (sent, reachable) = sent.zip(self.reachable())?;
        self.held.retain(|held| held.at_ms >= sent.since.as_ms());
        self.is_compared = true;

        // The first commit within what was sent lifts the guard, so the latest commit counts.
        if self
            .held
            .iter()
            .any(|held| reachable.contains(&held.offset))
        {
            return std::mem::take(&mut self.held).pop();
        }
        // A busy group's latest commit is always ahead of the report, so half of them stay for the next one.
        if self.held.len() == MAX_HELD_COMMITS {
            self.held.drain(..MAX_HELD_COMMITS / 2);
        }
        None
    }

    /// Returns the last held commit, unless it is known to be an old position. It was acknowledged, and an idle
    /// consumer does not repeat it.
    fn on_unreported(&mut self) -> Option<CommittedOffset> {
        self.is_reported = false;
        if self.stage == GuardStage::Holding {
            self.stage = GuardStage::Lifted;
        }

        let last = std::mem::take(&mut self.held).pop();
        last.filter(|last| !self.is_compared && Some(last.offset) >= self.target)
    }
}

impl GroupEntry {
    /// Whether a commit that Kafka would refuse is acknowledged, because the reset's rebalances have outdated it.
    pub(in crate::group) fn tolerates(&self, identity: CommitIdentity, error: GroupError) -> bool {
        let Some(reset) = self.reset.as_ref().filter(|_| identity.epoch >= 0) else {
            return false;
        };

        match error {
            GroupError::UnknownMember => reset.late_members.contains(identity.member_id),
            GroupError::IllegalGeneration | GroupError::StaleMemberEpoch => {
                // A removed member may have come back with the same id, and stays fenced.
                let was_removed = identity.epoch < reset.fence.generation;
                !was_removed && (reset.is_revoking || identity.epoch < reset.generation)
            }
            GroupError::RebalanceInProgress => {
                reset.is_revoking || identity.epoch == reset.generation
            }
            _ => false,
        }
    }

    /// Refuses a transaction's offsets from before the reset. It would commit its output, although its input is read again.
    pub(in crate::group) fn check_reset_for_transaction<'a>(
        &self,
        mut offsets: impl Iterator<Item = &'a PartitionCommit>,
    ) -> Result<(), GroupError> {
        if offsets.any(|commit| self.is_withheld(&commit.topic, commit.partition)) {
            return Err(GroupError::IllegalGeneration);
        }
        Ok(())
    }

    /// Whether one offset of an acknowledged commit is written now. Otherwise it is held or dropped.
    pub(in crate::group) fn should_write(
        &mut self,
        topic: &str,
        partition: i32,
        commit: &CommittedOffset,
        source: CommitSource,
    ) -> bool {
        let is_withheld = self.is_withheld(topic, partition);
        let has_members = self.member_count() > 0;
        let Some(reset) = &mut self.reset else {
            return true;
        };

        let guard = reset.guards.get_mut(&(topic.to_owned(), partition));
        match (guard, source) {
            (Some(_), _) if is_planted(PlantedBug::CommitsOldPositions) => true,
            (Some(_), CommitSource::Stale) => false,
            (Some(_), _) if is_withheld => false,
            // Only a tool commits for an empty group. A transaction may be aborted, so its offsets cannot be held.
            (Some(guard), CommitSource::Current)
                if has_members && guard.is_in_force(&self.offsets, topic, partition) =>
            {
                let reachable = guard.reachable();
                let is_reached = reachable.is_none_or(|offsets| offsets.contains(&commit.offset));
                if !is_reached {
                    guard.hold(commit);
                }
                is_reached
            }
            // The partition may have another owner by now, whose later commit must stay.
            (None, CommitSource::Stale) => {
                let known = self.offsets.get(topic, partition);
                known.is_none_or(|known| known.offset < commit.offset)
            }
            (_, CommitSource::Current | CommitSource::Transaction) => true,
        }
    }

    /// Whether this is a moved partition that no member can have got since the reset.
    fn is_withheld(&self, topic: &str, partition: i32) -> bool {
        let Some(reset) = self.reset.as_ref().filter(|reset| reset.is_revoking) else {
            return false;
        };
        let guard = reset.guards.get(&(topic.to_owned(), partition));
        let Some(guard) = guard.filter(|guard| guard.stage == GuardStage::Withheld) else {
            return false;
        };
        let GroupKind::Consumer(consumer) = &self.kind else {
            return true;
        };

        let key = (guard.topic_id, partition);
        let owner = (consumer.stored.owners.get(&key)).and_then(|id| consumer.members().get(id));
        let since = owner.and_then(|owner| owner.current.assignment_epochs.get(&key));
        since.is_none_or(|since| *since < reset.generation)
    }
}

impl LiveReset {
    /// Returns the held commits that are to be written.
    pub(super) fn on_report(
        &mut self,
        context: &mut GroupContext,
        offsets: &OffsetTable,
        guarded: &[GuardedPartition],
    ) -> Vec<ReleasedCommit> {
        let reported = guarded.iter();
        let reported = BTreeMap::from_iter(
            reported.map(|known| ((known.topic.as_str(), known.partition), known.sent)),
        );

        let (mut released, mut has_changed) = (Vec::new(), false);
        for ((topic, partition), guard) in &mut self.guards {
            let (stage, was_in_force) =
                (guard.stage, guard.is_in_force(offsets, topic, *partition));
            let commit = match reported.get(&(topic.as_str(), *partition)) {
                Some(sent) => guard.on_sent(*sent),
                None => guard.on_unreported(),
            };

            let commit = commit.filter(|_| was_in_force);
            released.extend(commit.map(|commit| (topic.clone(), *partition, commit)));
            has_changed |= guard.stage != stage;
        }

        if has_changed {
            self.write(context);
        }
        released
    }
}

impl GroupShard {
    /// Reports what the group has been sent since the reset with this id, and renews that reset's lease. The commits of
    /// other partitions are no longer guarded.
    pub fn guard_reset(
        &mut self,
        now: Time,
        (name, id): (&str, i64),
        guarded: &[GuardedPartition],
    ) -> GroupOutput {
        let mut output = GroupOutput::default();
        let released = self.with_group(now, name, &mut output, |group, context| {
            let reset = group.reset.as_mut().filter(|reset| reset.id == id)?;
            reset.renew_lease(context);
            Some(reset.on_report(context, &group.offsets, guarded))
        });

        self.write_released_commits(&mut output, name, released.flatten().unwrap_or_default());
        output
    }

    pub(super) fn write_released_commits(
        &mut self,
        output: &mut GroupOutput,
        name: &str,
        released: Vec<ReleasedCommit>,
    ) {
        for (topic, partition, commit) in released {
            output.offset_writer = OffsetWriter::HeldCommit;
            let record = GroupRecord::Offset {
                group: name.to_owned(),
                topic,
                partition,
                committed: Some(commit),
            };
            self.write(output, record);
        }
    }
}
