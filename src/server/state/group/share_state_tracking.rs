//! Tracks the partitions for which a share group has state at the share coordinators (KIP-932).
//!
//! A partition is recorded as initializing before its state is created, and is assigned only once it is initialized. A topic
//! is recorded as deleting until all its state is deleted. So whatever a failover interrupts can be resumed or repeated.
//!
//! While a group has members, its coordinator also confirms now and then that the initialized partitions still have state.
//! A power loss, or a deletion that an earlier coordinator began, may have taken it while this group's records survived,
//! and no leader could serve the partition again otherwise.

use std::collections::BTreeSet;

use klar_base::ids::{Offset, Time, TopicId};

use super::GroupError;
use super::consumer_record::GroupEpoch;
use super::kind::GroupKind;
use super::output::{GroupContext, GroupOutput};
use super::partitions::PartitionSet;
use super::record::GroupRecord;
use super::shard::GroupShard;
use super::share::ShareGroup;
use super::share_record::{ShareGroupPart, ShareStatePartitions};
use crate::metadata::MetadataImage;

const CONFIRMATION_INTERVAL_MS: i64 = 15_000;

impl ShareGroup {
    /// Has the state of the initialized partitions confirmed again, if that is due.
    pub(super) fn expire_confirmations(&mut self, now: Time) {
        if self.next_confirmation <= now {
            self.next_confirmation = now.plus_ms(CONFIRMATION_INTERVAL_MS);
            for (topic, index) in self.partitions.initialized.iter() {
                self.unconfirmed.insert(topic, index);
            }
        }
    }

    /// The partitions whose state must be created unless it exists, each with the start offset that it then gets.
    pub fn unconfirmed_partitions(&self) -> impl Iterator<Item = (TopicId, i32, Option<Offset>)> {
        self.unconfirmed.iter().map(|(topic, index)| {
            // A partition that is added to a topic is consumed from its start, whatever the reset policy.
            let is_known = self.partitions.initialized.for_topic(topic).is_some();
            (topic, index, is_known.then_some(Offset::ZERO))
        })
    }

    /// The topics of which share coordinators may have state.
    pub fn topics_with_state(&self) -> BTreeSet<TopicId> {
        self.partitions.names.keys().copied().collect()
    }

    /// # Errors
    /// The group has members, so its offsets must not be changed.
    pub fn check_is_empty(&self) -> Result<(), GroupError> {
        if self.members.is_empty() {
            Ok(())
        } else {
            Err(GroupError::NonEmptyGroup)
        }
    }

    /// Whether it has neither members nor state. A member may have joined and left while the state was being deleted.
    pub(super) fn is_deletable(&self) -> bool {
        let partitions = &self.partitions;
        self.members.is_empty()
            && partitions.initializing.is_empty()
            && partitions.initialized.is_empty()
    }

    /// Begins to initialize the subscribed partitions that have no state yet.
    pub(super) fn track_subscribed_partitions(
        &mut self,
        context: &mut GroupContext,
        topics: &MetadataImage,
    ) {
        let edited = self.edited_partitions(topics, |group, next| {
            let subscribed = group.subscribed_topics().into_iter();
            for topic in subscribed.filter_map(|name| topics.topic_by_name(name)) {
                for (index, _) in (0..).zip(&topic.partitions) {
                    next.add_unless_initialized(topic.id, index);
                }
            }
        });
        if let Some(part) = edited {
            self.write(context, part);
        }
    }

    /// The record of its list of partitions after an edit and without deleted topics; `None` if that is unchanged.
    fn edited_partitions(
        &self,
        topics: &MetadataImage,
        edit: impl FnOnce(&ShareGroup, &mut ShareStatePartitions),
    ) -> Option<ShareGroupPart> {
        let mut next = self.partitions.clone();
        edit(self, &mut next);
        next.retain_partitions(|id| topics.topic(id).is_some());
        next.deleting.retain(|id| topics.topic(*id).is_some());
        let ids = next.initializing.topics().chain(next.initialized.topics());
        let ids = ids.map(|(id, _)| id).chain(next.deleting.iter().copied());
        let names = ids.filter_map(|id| Some((id, topics.topic(id)?.name.clone())));
        next.names = names.collect();
        (next != self.partitions).then_some(ShareGroupPart::StatePartitions(Some(next)))
    }
}

impl ShareStatePartitions {
    fn add_unless_initialized(&mut self, topic: TopicId, index: i32) {
        if !self.initialized.contains(topic, index) {
            self.initializing.insert(topic, index);
            self.deleting.remove(&topic);
        }
    }

    fn retain_partitions(&mut self, keeps_topic: impl Fn(TopicId) -> bool) {
        for set in [&mut self.initializing, &mut self.initialized] {
            *set = set.iter().filter(|(id, _)| keeps_topic(*id)).collect();
        }
    }
}

impl GroupShard {
    /// Changes a group's list of partitions, drops deleted topics from it, and writes it if it differs.
    fn edit_state_partitions(
        &mut self,
        output: &mut GroupOutput,
        topics: &MetadataImage,
        name: &str,
        edit: impl FnOnce(&ShareGroup, &mut ShareStatePartitions),
    ) {
        let group = self.share_group(name).ok();
        if let Some(part) = group.and_then(|group| group.edited_partitions(topics, edit)) {
            let group = name.to_owned();
            self.write(output, GroupRecord::Share { group, part });
        }
    }

    /// Records that the state of these partitions exists.
    pub fn confirm_share_partitions(
        &mut self,
        topics: &MetadataImage,
        name: &str,
        confirmed: &PartitionSet,
    ) -> GroupOutput {
        let mut output = GroupOutput::default();
        if let Some(GroupKind::Share(group)) = self.groups.get_mut(name).map(|one| &mut one.kind) {
            for (topic, index) in confirmed.iter() {
                group.unconfirmed.remove(topic, index);
            }
        }
        self.edit_state_partitions(&mut output, topics, name, |group, next| {
            // A topic's partitions move together, so that a slow one is not mistaken for one that was added later.
            let initializing = &group.partitions.initializing;
            let waiting = initializing.intersection(&group.unconfirmed);
            let done = initializing
                .iter()
                .filter(|(id, _)| waiting.for_topic(*id).is_none());
            for (topic, index) in done {
                next.initializing.remove(topic, index);
                next.initialized.insert(topic, index);
            }
        });
        output
    }

    /// Prepares to set the start offsets of these partitions, and creates the group if necessary.
    ///
    /// # Errors
    /// The group is of another type or has members.
    pub fn begin_share_offset_reset(
        &mut self,
        topics: &MetadataImage,
        name: &str,
        partitions: &PartitionSet,
    ) -> Result<GroupOutput, GroupError> {
        let mut output = GroupOutput::default();
        match self.share_group_if_exists(name)? {
            Some(group) => group.check_is_empty()?,
            None if partitions.is_empty() => {}
            None => {
                let epoch = GroupEpoch {
                    epoch: ShareGroup::default().epoch,
                    topics_hash: 0,
                };
                let (group, part) = (name.to_owned(), ShareGroupPart::Group(Some(epoch)));
                self.write(&mut output, GroupRecord::Share { group, part });
            }
        }
        self.edit_state_partitions(&mut output, topics, name, |_, next| {
            for (topic, index) in partitions.iter() {
                next.add_unless_initialized(topic, index);
            }
        });
        Ok(output)
    }

    /// Records that the state of these topics is about to be deleted. The group must be empty.
    pub fn begin_share_state_deletion(
        &mut self,
        topics: &MetadataImage,
        name: &str,
        deleted: &BTreeSet<TopicId>,
    ) -> GroupOutput {
        let mut output = GroupOutput::default();
        self.edit_state_partitions(&mut output, topics, name, |_, next| {
            next.retain_partitions(|id| !deleted.contains(&id));
            next.deleting.extend(deleted);
        });
        output
    }

    /// Records that the state of these topics is deleted.
    pub fn finish_share_state_deletion(
        &mut self,
        topics: &MetadataImage,
        name: &str,
        deleted: &BTreeSet<TopicId>,
    ) -> GroupOutput {
        let mut output = GroupOutput::default();
        self.edit_state_partitions(&mut output, topics, name, |_, next| {
            next.deleting.retain(|id| !deleted.contains(id));
        });
        output
    }
}
