//! The live reset: one step that writes a group's offsets and removes all its members, which then rejoin by themselves.
//!
//! Kafka's rules refuse a late commit that has an old member id or generation. But an empty group accepts commits
//! without a generation, which a client may send once it knows that it was removed. A [`ResetFence`] refuses those.
//!
//! The fence has no record. A new coordinator recognises the reset's batch, the only kind in which offsets precede a
//! change of members. It finds no members to fence if their records have been compacted away in the meantime.

use std::collections::BTreeMap;

use klar_base::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerId, Time, TopicId};
use klar_base::plants::{PlantedBug, is_planted};

use super::classic::{CONSUMER, ClassicState};
use super::commit_rules::CommitIdentity;
use super::kind::{GroupEntry, GroupKind};
use super::offsets::CommittedOffset;
use super::output::{GroupCaller, GroupContext, GroupOutput};
use super::record::GroupRecord;
use super::shard::{GroupConfig, GroupShard, MAX_GROUPS};
use super::stale_owners::StaleOwners;
use super::timers::GroupTimer;
use super::{GroupError, MAX_GROUP_BYTES, MAX_TEXT_BYTES, deadline_after};
use crate::metadata::MetadataImage;

const REBALANCE_REASON: &str = "its offsets were reset";
/// An upper bound on the size of an offset's record, without the names of its group and topic.
const OFFSET_RECORD_BYTES: usize = 80;

/// A group's offset in one partition; `None` stands for no committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResetOffset {
    pub topic: String,
    pub partition: i32,
    pub offset: Option<Offset>,
}

/// What a live reset changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedReset {
    pub time: Time,
    /// The generation or group epoch after the reset. Members that rejoin get a higher one.
    pub generation: i32,
    /// The earlier offsets, in the order of the new ones.
    pub replaced: Vec<ResetOffset>,
    pub removed_members: usize,
}

struct RemovedMember {
    client_id: String,
    /// The longer of its session and rebalance timeouts.
    rejoin_timeout_ms: i32,
}

/// Why a live reset failed. Nothing has changed, except possibly after `Unconfirmed`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LiveResetError {
    #[error("another broker coordinates the group")]
    NotCoordinator,
    #[error("the group's coordinator is loading, or has too few replicas in sync")]
    NotAvailable,
    #[error("the coordinator could not confirm the reset, which may still take effect")]
    Unconfirmed,
    #[error("the group has offsets in an open transaction of producer {0}")]
    OpenTransaction(ProducerId),
    #[error("the group is not a consumer group")]
    NotConsumerGroup,
    #[error("there is no partition {topic}-{partition}")]
    UnknownPartition { topic: String, partition: i32 },
    #[error("{0}")]
    Invalid(&'static str),
}

/// The clients that may not commit without a generation, because a live reset removed them.
#[derive(Debug, Default)]
pub(super) struct ResetFence {
    /// The fence holds while the group is in this generation.
    generation: i32,
    /// By client id, when the member would have timed out. Other clients, such as admin tools, are not fenced.
    deadlines: BTreeMap<String, Time>,
    pub(super) stale_owners: StaleOwners,
}

/// The batch that a loading shard is reading.
#[derive(Debug, Default)]
pub(super) struct ReplayedBatch {
    time: Time,
    follows_offset: bool,
}

impl ResetFence {
    fn extend(&mut self, now: Time, generation: i32, removed: &[RemovedMember]) {
        self.generation = generation;
        self.stale_owners.on_reset(removed.len());
        // A member that an earlier reset removed may still be busy.
        self.deadlines.retain(|_, deadline| *deadline > now);
        for member in removed {
            let deadline = self.deadlines.entry(member.client_id.clone()).or_default();
            *deadline = deadline_after(now, member.rejoin_timeout_ms).max(*deadline);
        }
    }
}

impl GroupShard {
    /// Writes these offsets and removes all members of the group, in one batch.
    pub fn reset_live(
        &mut self,
        now: Time,
        topics: &MetadataImage,
        name: &str,
        offsets: &[ResetOffset],
    ) -> Result<(AppliedReset, GroupOutput), LiveResetError> {
        validate_targets(topics, name, offsets)?;
        match self.groups.get(name) {
            Some(group) => group.validate_reset()?,
            None if self.groups.len() >= MAX_GROUPS => {
                return Err(LiveResetError::Invalid(
                    "the coordinator has too many groups",
                ));
            }
            None => {}
        }

        let mut replaced = offsets.to_vec();
        for earlier in &mut replaced {
            let committed = self.committed(name, &earlier.topic, earlier.partition);
            earlier.offset = committed.map(|committed| committed.offset);
        }

        let mut output = GroupOutput {
            is_one_batch: true,
            ..GroupOutput::default()
        };
        for target in offsets {
            self.write(&mut output, offset_record(now, name, target));
        }
        let emptied = self.with_group(now, name, &mut output, |group, context| {
            let removed = group.members_to_remove(context.config, name);
            if group.remove_all_members(context, topics) {
                group.fence.extend(now, group.generation(), &removed);
            }
            (group.generation(), removed.len())
        });

        let (generation, removed_members) = emptied.unwrap_or_default();
        Ok((
            AppliedReset {
                time: now,
                generation,
                replaced,
                removed_members,
            },
            output,
        ))
    }

    /// Whether a live reset removed this client from the group, and it has not timed out since.
    pub(super) fn was_removed_by_reset(&self, name: &str, caller: &GroupCaller) -> bool {
        let group = self.groups.get(name);
        let deadline = group.and_then(|group| group.fence.deadlines.get(caller.client_id));
        deadline.is_some_and(|deadline| caller.now < *deadline)
    }

    /// Call while loading, before the records of a batch that was written at `time`.
    pub fn begin_loaded_batch(&mut self, time: Time) {
        self.replayed = ReplayedBatch {
            time,
            follows_offset: false,
        };
    }

    /// Applies a record of the log, and restores the fence if the record belongs to a live reset.
    pub fn apply_loaded(&mut self, record: &GroupRecord) {
        let is_offset = matches!(record, GroupRecord::Offset { .. });
        if std::mem::replace(&mut self.replayed.follows_offset, is_offset)
            && !is_offset
            && let Some(group) = self.groups.get_mut(record.group())
        {
            let generation = match record {
                // A classic group may have had generations that were never stored.
                GroupRecord::Classic {
                    state: Some(state), ..
                } => state.generation,
                _ => group.generation().wrapping_add(1).max(1),
            };
            let removed = group.members_to_remove(&self.config, record.group());
            group.fence.extend(self.replayed.time, generation, &removed);
        }

        self.apply(record);
    }
}

impl GroupEntry {
    /// Refuses a commit without a generation that may come from a member which a live reset removed.
    pub(super) fn check_reset_fence(
        &self,
        caller: &GroupCaller,
        identity: CommitIdentity,
        is_transactional: bool,
    ) -> Result<(), GroupError> {
        if identity.epoch >= 0 || self.fence.generation != self.generation() {
            return Ok(());
        }

        // A transaction's offsets come from a producer, whose client id the group does not know.
        let is_fenced = self.fence.deadlines.iter().any(|(client_id, deadline)| {
            caller.now < *deadline && (is_transactional || client_id == caller.client_id)
        });
        if is_fenced && !is_planted(PlantedBug::CommitsAfterLiveReset) {
            return Err(GroupError::UnknownMember);
        }
        Ok(())
    }

    fn validate_reset(&self) -> Result<(), LiveResetError> {
        // The transaction would commit its output, although its input is read again.
        if let Some((producer, ..)) = self.pending.iter().next() {
            return Err(LiveResetError::OpenTransaction(producer));
        }

        let has_consumers = match &self.kind {
            GroupKind::Classic(classic) => {
                classic.members.is_empty() || classic.protocol_type() == Some(CONSUMER)
            }
            GroupKind::Consumer(_) => true,
            GroupKind::Share(_) => false,
        };
        has_consumers
            .then_some(())
            .ok_or(LiveResetError::NotConsumerGroup)
    }

    fn generation(&self) -> i32 {
        match &self.kind {
            GroupKind::Classic(classic) => classic.generation(),
            GroupKind::Consumer(consumer) => consumer.epoch(),
            GroupKind::Share(_) => 0,
        }
    }

    fn members_to_remove(&self, config: &GroupConfig, name: &str) -> Vec<RemovedMember> {
        let mut removed = Vec::new();
        let mut add = |client_id: &str, rejoin_timeout_ms| {
            removed.push(RemovedMember {
                client_id: client_id.to_owned(),
                rejoin_timeout_ms,
            });
        };

        if let GroupKind::Classic(classic) = &self.kind {
            for member in classic.members.values() {
                let timeout_ms = member.session_timeout_ms.max(member.rebalance_timeout_ms);
                add(&member.client_id, timeout_ms);
            }
        } else if let GroupKind::Consumer(consumer) = &self.kind {
            for member in consumer.members().values() {
                let session_ms = config.session_timeout_ms(name, member);
                let info = &member.info;
                let timeout_ms = session_ms.max(info.rebalance_timeout_ms);
                add(&info.client_id, timeout_ms);
            }
        }
        removed
    }

    /// Returns whether that began a new generation.
    fn remove_all_members(&mut self, context: &mut GroupContext, topics: &MetadataImage) -> bool {
        let before = self.generation();
        match &mut self.kind {
            GroupKind::Classic(classic) => {
                for id in std::mem::take(&mut classic.pending).into_keys() {
                    context.cancel_timer(&GroupTimer::Pending(id));
                }
                // Leaving one by one could complete a rebalance for those that remain.
                while let Some(id) = classic.members.keys().next().cloned() {
                    classic.drop_member(context, &id, GroupError::UnknownMember);
                }
                if classic.state != ClassicState::Empty {
                    REBALANCE_REASON.clone_into(&mut classic.rebalance_reason);
                    classic.become_empty(context);
                }
            }
            GroupKind::Consumer(consumer) if !consumer.members().is_empty() => {
                let ids: Vec<String> = consumer.members().keys().cloned().collect();
                let ids: Vec<&String> = ids.iter().collect();
                consumer.end_membership(context, topics, &ids, REBALANCE_REASON.to_owned());
            }
            GroupKind::Consumer(_) | GroupKind::Share(_) => {}
        }
        self.generation() != before
    }
}

fn validate_targets(
    topics: &MetadataImage,
    group: &str,
    offsets: &[ResetOffset],
) -> Result<(), LiveResetError> {
    let bytes = |target: &ResetOffset| group.len() + target.topic.len() + OFFSET_RECORD_BYTES;
    let invalid = |reason| Err(LiveResetError::Invalid(reason));
    if group.is_empty() || group.len() > MAX_TEXT_BYTES {
        return invalid("the group id is empty or too long");
    } else if offsets.is_empty() {
        return invalid("the reset names no partition");
    } else if offsets.iter().map(bytes).sum::<usize>() > MAX_GROUP_BYTES {
        return invalid("the reset has too many partitions for one batch");
    }

    for target in offsets {
        let partition = target.partition;
        let topic = topics.topic_by_name(&target.topic);
        if topic.is_none_or(|topic| topic.partition(PartitionIndex(partition)).is_none()) {
            let topic = target.topic.clone();
            return Err(LiveResetError::UnknownPartition { topic, partition });
        }
    }
    Ok(())
}

fn offset_record(now: Time, group: &str, target: &ResetOffset) -> GroupRecord {
    GroupRecord::Offset {
        group: group.to_owned(),
        topic: target.topic.clone(),
        partition: target.partition,
        committed: target.offset.map(|offset| CommittedOffset {
            offset,
            leader_epoch: LeaderEpoch(-1),
            metadata: String::new(),
            at_ms: now.as_ms(),
            expires_ms: None,
            topic_id: TopicId::ZERO,
        }),
    }
}
