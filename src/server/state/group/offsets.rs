//! Committed offsets: a group's progress as its members reported it, and when it expires.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{LeaderEpoch, Offset, Time, TopicId};

use super::classic::{CONSUMER, ClassicState};
use super::commit_rules::CommitIdentity;
use super::kind::{GroupEntry, GroupKind};
use super::live_reset::CommitSource;
use super::output::{GroupCaller, GroupNotice, GroupOutput, GroupReply, ProducerIdAndEpoch};
use super::record::GroupRecord;
use super::shard::{GroupShard, MAX_GROUPS};
use super::{GroupError, MAX_TEXT_BYTES};

/// The next offset a group wants to read of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    pub offset: Offset,
    /// The leader epoch of the last consumed record; −1 if it was not given.
    pub leader_epoch: LeaderEpoch,
    /// Whatever the member wanted to keep with it.
    pub metadata: String,
    /// When it was committed, in milliseconds of cluster time.
    pub at_ms: i64,
    /// When it expires, if the commit set that; otherwise `offsets.retention.minutes` applies.
    pub expires_ms: Option<i64>,
    /// All zeros if the member named the topic only.
    pub topic_id: TopicId,
}

/// Offsets by topic and partition.
#[derive(Debug, Default)]
pub struct OffsetTable(BTreeMap<String, BTreeMap<i32, OrderedOffset>>);

/// An offset, and its place in the order in which offsets were written.
#[derive(Debug)]
struct OrderedOffset {
    order: u64,
    committed: CommittedOffset,
}

impl OffsetTable {
    /// What is committed for one partition.
    pub fn get(&self, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        let entry = self.0.get(topic)?.get(&partition);
        entry.map(|entry| &entry.committed)
    }

    /// All of them, by topic and partition.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i32, &CommittedOffset)> {
        self.0.iter().flat_map(|(topic, partitions)| {
            let partitions = partitions.iter();
            partitions.map(move |(index, entry)| (topic.as_str(), *index, &entry.committed))
        })
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }

    pub(super) fn put(
        &mut self,
        topic: &str,
        partition: i32,
        order: u64,
        committed: CommittedOffset,
    ) {
        let partitions = self.0.entry(topic.to_owned()).or_default();
        partitions.insert(partition, OrderedOffset { order, committed });
    }

    pub(super) fn remove(&mut self, topic: &str, partition: i32) {
        if let Some(partitions) = self.0.get_mut(topic) {
            partitions.remove(&partition);
            if partitions.is_empty() {
                self.0.remove(topic);
            }
        }
    }

    /// Merges offsets, except those written before the existing ones: compaction keeps the last record of each
    /// partition, and a new coordinator must reach the same state.
    pub(super) fn merge_newer(&mut self, others: OffsetTable) {
        for (topic, partitions) in others.0 {
            let known = self.0.entry(topic).or_default();
            for (partition, entry) in partitions {
                let existing = known.get(&partition);
                if existing.is_none_or(|existing| existing.order < entry.order) {
                    known.insert(partition, entry);
                }
            }
        }
    }
}

/// One offset to be committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionCommit {
    pub topic: String,
    pub topic_id: TopicId,
    pub partition: i32,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub metadata: String,
    /// How long to keep it.
    pub retention_ms: Option<i64>,
}

impl PartitionCommit {
    /// Whether its metadata is longer than this many characters, as Java counts them, or than a record can hold.
    pub(super) fn is_too_long(&self, max_metadata: usize) -> bool {
        let metadata = &self.metadata;
        metadata.len() > MAX_TEXT_BYTES || metadata.encode_utf16().count() > max_metadata
    }
}

impl GroupShard {
    /// Commits offsets: all or, where the group refuses its member, none.
    pub fn commit(
        &mut self,
        caller: &GroupCaller,
        group: &str,
        identity: CommitIdentity,
        offsets: Vec<PartitionCommit>,
    ) -> GroupOutput {
        self.commit_for(None, caller, group, identity, offsets)
    }

    /// Commits offsets once a transaction commits; until then they are pending (KIP-98, KIP-447).
    pub fn commit_in_transaction(
        &mut self,
        producer: ProducerIdAndEpoch,
        caller: &GroupCaller,
        group: &str,
        identity: CommitIdentity,
        offsets: Vec<PartitionCommit>,
    ) -> GroupOutput {
        self.commit_for(Some(producer), caller, group, identity, offsets)
    }

    fn commit_for(
        &mut self,
        producer: Option<ProducerIdAndEpoch>,
        caller: &GroupCaller,
        group: &str,
        identity: CommitIdentity,
        offsets: Vec<PartitionCommit>,
    ) -> GroupOutput {
        let mut output = GroupOutput {
            transaction: producer,
            ..GroupOutput::default()
        };
        let max_metadata = self.config.offset_metadata_max_bytes;
        let checked = offsets.iter().filter(|one| !one.is_too_long(max_metadata));
        let source = self.admit_commit(producer, caller, group, identity, checked);

        let mut results = Vec::with_capacity(offsets.len());
        for one in offsets {
            let source = match source {
                Ok(source) => source,
                Err(error) => {
                    results.push(Err(error));
                    continue;
                }
            };
            if one.is_too_long(max_metadata) {
                results.push(Err(GroupError::OffsetMetadataTooLarge));
                continue;
            }
            results.push(Ok(()));
            let committed = CommittedOffset {
                offset: one.offset,
                leader_epoch: one.leader_epoch,
                metadata: one.metadata,
                at_ms: caller.now.as_ms(),
                expires_ms: one
                    .retention_ms
                    .map(|ms| caller.now.as_ms().saturating_add(ms)),
                topic_id: one.topic_id,
            };

            if let Some(entry) = self.groups.get_mut(group)
                && !entry.should_write(&one.topic, one.partition, &committed, source)
            {
                continue;
            }
            let record = GroupRecord::Offset {
                group: group.to_owned(),
                topic: one.topic,
                partition: one.partition,
                committed: Some(committed),
            };
            match producer {
                Some((id, _)) => {
                    self.apply_pending(id, &record);
                    output.records.push(record);
                }
                None => self.write(&mut output, record),
            }
        }
        output.reply(caller.connection, GroupReply::OffsetsCommitted(results));
        output
    }

    /// Whether the group acknowledges a commit of these offsets.
    fn admit_commit<'a>(
        &mut self,
        producer: Option<ProducerIdAndEpoch>,
        caller: &GroupCaller,
        name: &str,
        identity: CommitIdentity,
        offsets: impl Iterator<Item = &'a PartitionCommit> + Clone,
    ) -> Result<CommitSource, GroupError> {
        let is_full = self.groups.len() >= MAX_GROUPS;
        let source = producer.map_or(CommitSource::Current, |_| CommitSource::Transaction);
        let Some(group) = self.groups.get_mut(name) else {
            if is_full {
                return Err(GroupError::NotAvailable);
            }
            return identity.validate_group_creation().map(|()| source);
        };

        if producer.is_some() {
            group.validate_txn_commit(caller, identity, offsets.clone())?;
            group.check_reset_for_transaction(offsets)?;
        } else if let Err(error) = group.validate_commit(caller, identity, offsets) {
            let is_tolerated = group.tolerates(identity, error);
            return is_tolerated.then_some(CommitSource::Stale).ok_or(error);
        }
        group.check_reset_fence(caller, identity, producer.is_some())?;
        Ok(source)
    }

    /// Writes tombstones for offsets of one group.
    pub(super) fn remove_offsets(
        &mut self,
        output: &mut GroupOutput,
        group: &str,
        removed: Vec<(String, i32)>,
    ) {
        for (topic, partition) in removed {
            let record = GroupRecord::Offset {
                group: group.to_owned(),
                topic,
                partition,
                committed: None,
            };
            self.write(output, record);
        }
    }

    /// What a group has committed for one partition.
    pub fn committed(&self, group: &str, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.groups.get(group)?.offsets.get(topic, partition)
    }

    /// The topics with committed or pending offsets, possibly with duplicates.
    pub fn topics_committed(&self) -> impl Iterator<Item = &str> {
        let groups = self.groups.values();
        groups.flat_map(|group| {
            let committed = group.offsets.0.keys().map(String::as_str);
            committed.chain(group.pending.iter().map(|(_, topic, ..)| topic))
        })
    }

    /// Everything a group has committed, by topic and partition.
    pub fn all_committed(&self, group: &str) -> Vec<(String, i32, CommittedOffset)> {
        let offsets = self.groups.get(group).map(|group| group.offsets.iter());
        let one = |(topic, partition, committed): (&str, i32, &CommittedOffset)| {
            (topic.to_owned(), partition, committed.clone())
        };
        offsets.into_iter().flatten().map(one).collect()
    }

    /// Handles OffsetDelete. Offsets of subscribed topics are not deleted.
    pub fn delete_offsets(
        &mut self,
        caller: &GroupCaller,
        group: &str,
        named: &[(String, i32)],
    ) -> GroupOutput {
        let mut output = GroupOutput::default();
        let deleted = self.try_delete_offsets(&mut output, group, named);
        output.reply(caller.connection, GroupReply::OffsetsDeleted(deleted));
        output
    }

    fn try_delete_offsets(
        &mut self,
        output: &mut GroupOutput,
        group: &str,
        named: &[(String, i32)],
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        let found = self.groups.get(group).ok_or(GroupError::GroupNotFound)?;
        if matches!(found.kind, GroupKind::Share(_)) {
            return Err(GroupError::GroupNotFound);
        }
        let subscribed = found.subscribed_topics();
        if subscribed.is_none() && !found.has_consumers() {
            return Err(GroupError::NonEmptyGroup);
        }
        let mut results = Vec::with_capacity(named.len());
        for (topic, partition) in named {
            // If the subscriptions are unknown, any topic may be in use.
            if subscribed.as_ref().is_none_or(|read| read.contains(topic)) {
                results.push(Err(GroupError::SubscribedToTopic));
                continue;
            }
            results.push(Ok(()));
            let existing = self.groups.get(group);
            if existing.is_some_and(|group| group.has_offset(topic, *partition)) {
                self.remove_offsets(output, group, vec![(topic.clone(), *partition)]);
            }
        }
        Ok(results)
    }

    /// Removes all groups' offsets of deleted topics.
    pub fn on_topics_deleted(&mut self, removed: &BTreeSet<String>) -> GroupOutput {
        self.remove_selected_offsets(|_, group| {
            let known = group.partitions_with_offsets();
            known
                .filter(|(topic, _)| removed.contains(*topic))
                .collect()
        })
    }

    /// Removes expired offsets, and groups that have neither members nor offsets.
    pub(super) fn expire_offsets(&mut self, now: Time) -> GroupOutput {
        let retention_ms = self.config.offsets_retention_ms;
        let mut notices = Vec::new();
        let mut output = self.remove_selected_offsets(|name, group| {
            let expired = group.expired_offsets(now.as_ms(), retention_ms);
            if !expired.is_empty() {
                notices.push(GroupNotice::OffsetsExpired {
                    group: name.to_owned(),
                    partitions: expired.len(),
                    has_members: !group.is_empty(),
                });
            }
            expired
        });
        output.events.extend(notices);

        // Share groups stay until they are deleted, as in Kafka.
        let empty = |group: &GroupEntry| {
            group.is_empty() && group.has_no_offsets() && !matches!(group.kind, GroupKind::Share(_))
        };
        let groups = self.groups.iter().filter(|(_, group)| empty(group));
        let names: Vec<String> = groups.map(|(name, _)| name.clone()).collect();
        for name in names {
            self.remove_group(&mut output, now, &name);
        }
        output
    }

    /// Removes the offsets that `select` returns for each group.
    fn remove_selected_offsets(
        &mut self,
        mut select: impl for<'a> FnMut(&str, &'a GroupEntry) -> Vec<(&'a str, i32)>,
    ) -> GroupOutput {
        let owned = |(topic, partition): (&str, i32)| (topic.to_owned(), partition);
        let mut removals: Vec<(String, Vec<(String, i32)>)> = Vec::new();
        for (name, group) in &self.groups {
            let removed = select(name, group);
            if !removed.is_empty() {
                removals.push((name.clone(), removed.into_iter().map(owned).collect()));
            }
        }
        let mut output = GroupOutput::default();
        for (group, removed) in removals {
            self.remove_offsets(&mut output, &group, removed);
        }
        output
    }
}

/// From when the retention of a group's offsets is counted.
enum OffsetExpiry {
    /// They do not expire at present.
    Never,
    /// From when the group became empty, also for offsets committed after that.
    Since(i64),
    /// From their commit, except for these subscribed topics.
    UnlessSubscribed(BTreeSet<String>),
}

impl OffsetExpiry {
    /// When an offset's retention began; `None` while it cannot expire.
    fn retention_start(&self, topic: &str, committed: &CommittedOffset) -> Option<i64> {
        match self {
            OffsetExpiry::Never => None,
            OffsetExpiry::Since(since_ms) => Some(*since_ms),
            OffsetExpiry::UnlessSubscribed(read) => {
                (!read.contains(topic)).then_some(committed.at_ms)
            }
        }
    }
}

impl GroupEntry {
    fn expired_offsets(&self, now_ms: i64, retention_ms: i64) -> Vec<(&str, i32)> {
        if self.offsets.is_empty() {
            return Vec::new();
        }
        let expiry = self.expiry();
        let expired = |topic: &str, committed: &CommittedOffset| match (
            expiry.retention_start(topic, committed),
            committed.expires_ms,
        ) {
            (None, _) => false,
            (Some(_), Some(expires_ms)) => now_ms >= expires_ms,
            (Some(since_ms), None) => now_ms.saturating_sub(since_ms) >= retention_ms,
        };
        let expired = self.offsets.iter().filter(|(topic, partition, committed)| {
            // What an open transaction is about to replace stays until it ends.
            expired(topic, committed) && !self.pending.contains(topic, *partition)
        });
        expired
            .map(|(topic, partition, _)| (topic, partition))
            .collect()
    }

    fn expiry(&self) -> OffsetExpiry {
        let subscribed = || {
            self.subscribed_topics()
                .map_or(OffsetExpiry::Never, OffsetExpiry::UnlessSubscribed)
        };
        let GroupKind::Classic(classic) = &self.kind else {
            return subscribed();
        };
        match (classic.state(), classic.protocol_type()) {
            // Old records do not say when it became empty.
            (ClassicState::Empty, Some(_)) if classic.since_ms() >= 0 => {
                OffsetExpiry::Since(classic.since_ms())
            }
            (ClassicState::Empty | ClassicState::Stable, _) => subscribed(),
            _ => OffsetExpiry::Never,
        }
    }

    /// Whether its members are consumers, as opposed to Connect's workers, for example.
    fn has_consumers(&self) -> bool {
        match &self.kind {
            GroupKind::Classic(classic) => classic.protocol_type() == Some(CONSUMER),
            GroupKind::Consumer(_) => true,
            GroupKind::Share(_) => false,
        }
    }

    /// The topics its members subscribe to; `None` if that is unknown.
    fn subscribed_topics(&self) -> Option<BTreeSet<String>> {
        match &self.kind {
            GroupKind::Classic(classic) if classic.members.is_empty() => Some(BTreeSet::new()),
            GroupKind::Classic(classic) => classic.subscribed_topics(),
            GroupKind::Share(_) => None,
            GroupKind::Consumer(consumer) => {
                let topics = consumer.subscribed_topics().into_iter();
                Some(topics.map(str::to_owned).collect())
            }
        }
    }
}
