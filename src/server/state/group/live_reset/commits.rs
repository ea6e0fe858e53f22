//! Keeps the commits of positions from before a live reset from undoing it, without failing them.
//!
//! A handler that was busy during the reset commits its old position later, and some clients send that commit in the
//! new generation. Only the partition's leader knows whether the group has been sent that offset since the reset. So the
//! coordinator acknowledges such a commit and holds it, until the reset's driver reports what was sent.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use klar_base::ids::{Offset, Time, TopicId};
use klar_base::plants::{PlantedBug, is_planted};

use super::LiveReset;
use crate::group::GroupError;
use crate::group::commit_rules::CommitIdentity;
use crate::group::kind::{GroupEntry, GroupKind};
use crate::group::offsets::{CommittedOffset, OffsetTable};
use crate::group::output::{GroupOutput, OffsetWriter};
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

/// It is in force until another offset than its target is committed.
#[derive(Debug)]
pub(super) struct CommitGuard {
    pub topic_id: TopicId,
    pub target: Option<Offset>,
    /// False once the driver no longer reports on it. It then ends with the revocation.
    pub is_reported: bool,
    sent: Option<SentSinceReset>,
    /// The oldest first.
    held: Vec<CommittedOffset>,
}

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
            is_reported: true,
            sent: None,
            held: Vec::new(),
        }
    }

    fn is_in_force(&self, offsets: &OffsetTable, topic: &str, partition: i32) -> bool {
        offsets.get(topic, partition).map(|known| known.offset) == self.target
    }

    /// The offsets that the group can have reached from its new one.
    fn reachable(&self) -> Option<RangeInclusive<Offset>> {
        let target = self.target?;
        Some(target..=self.sent.map_or(target, |sent| sent.position))
    }

    fn hold(&mut self, commit: &CommittedOffset) {
        self.held.truncate(MAX_HELD_COMMITS - 1);
        self.held.push(commit.clone());
    }

    /// Returns the commit to write, if one of the held ones turns out to be from after the reset.
    fn on_sent(&mut self, sent: Option<SentSinceReset>) -> Option<CommittedOffset> {
        self.sent = sent;
        let (sent, reachable) = sent.zip(self.reachable())?;
        self.held.retain(|held| held.at_ms >= sent.since.as_ms());

        // Every commit that follows such a one would have been written.
        if self
            .held
            .iter()
            .any(|held| reachable.contains(&held.offset))
        {
            return std::mem::take(&mut self.held).pop();
        }
        // A busy group is always ahead of the report, so the older ones make room only slowly.
        if self.held.len() == MAX_HELD_COMMITS {
            self.held.drain(..MAX_HELD_COMMITS / 2);
        }
        None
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

    /// Whether one offset of an acknowledged commit is written now. Otherwise it is held or dropped.
    pub(in crate::group) fn should_write(
        &mut self,
        topic: &str,
        partition: i32,
        commit: &CommittedOffset,
        source: CommitSource,
    ) -> bool {
        let is_unreleased = self.is_unreleased(topic, partition);
        let has_members = self.member_count() > 0;
        let Some(reset) = &mut self.reset else {
            return true;
        };

        let guard = reset.guards.get_mut(&(topic.to_owned(), partition));
        match (guard, source) {
            (Some(_), _) if is_planted(PlantedBug::CommitsOldPositions) => true,
            (Some(_), CommitSource::Stale) => false,
            (Some(_), _) if is_unreleased => false,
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

    /// Whether no member can have got this partition since the reset.
    fn is_unreleased(&self, topic: &str, partition: i32) -> bool {
        let Some(reset) = self.reset.as_ref().filter(|reset| reset.is_revoking) else {
            return false;
        };
        let GroupKind::Consumer(consumer) = &self.kind else {
            return true;
        };

        let since = reset
            .guards
            .get(&(topic.to_owned(), partition))
            .and_then(|guard| {
                let key = (guard.topic_id, partition);
                let owner = consumer.members().get(consumer.stored.owners.get(&key)?)?;
                owner.current.assignment_epochs.get(&key)
            });
        since.is_none_or(|since| *since < reset.generation)
    }
}

impl LiveReset {
    /// Returns the held commits that are to be written.
    fn on_report(
        &mut self,
        offsets: &OffsetTable,
        guarded: &[GuardedPartition],
    ) -> Vec<(String, i32, CommittedOffset)> {
        let reported = guarded.iter();
        let reported = BTreeMap::from_iter(
            reported.map(|known| ((known.topic.as_str(), known.partition), known.sent)),
        );

        let (is_revoking, mut released) = (self.is_revoking, Vec::new());
        self.guards.retain(|(topic, partition), guard| {
            let sent = reported.get(&(topic.as_str(), *partition));
            if let Some(commit) = guard.on_sent(sent.copied().flatten())
                && guard.is_in_force(offsets, topic, *partition)
            {
                released.push((topic.clone(), *partition, commit));
            }
            // The members give up all moved partitions, whether or not anybody still watches them.
            guard.is_reported = sent.is_some();
            guard.is_reported || is_revoking
        });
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
        let mut output = GroupOutput {
            offset_writer: OffsetWriter::HeldCommit,
            ..GroupOutput::default()
        };
        let released = self.with_group(now, name, &mut output, |group, context| {
            let reset = group.reset.as_mut().filter(|reset| reset.id == id)?;
            reset.renew_lease(context);

            let guards_before = reset.guards.len();
            let released = reset.on_report(&group.offsets, guarded);
            if reset.guards.len() < guards_before {
                reset.write(context);
            }
            Some(released)
        });

        for (topic, partition, commit) in released.flatten().unwrap_or_default() {
            let record = GroupRecord::Offset {
                group: name.to_owned(),
                topic,
                partition,
                committed: Some(commit),
            };
            self.write(&mut output, record);
        }
        output
    }
}
