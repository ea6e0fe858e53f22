//! Committed offsets: a group's progress as its members reported it, and when it expires.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{LeaderEpoch, Offset, Time, TopicId};

use super::classic::{CONSUMER, ClassicState};
use super::commit_rules::CommitAs;
use super::kind::{Group, GroupKind};
use super::record::Record;
use super::shard::Shard;
use super::turn::{Caller, Producer, Reply, Turn};
use super::{MAX_TEXT_BYTES, Refusal};

/// The next offset a group wants to read of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    pub offset: Offset,
    /// Of the last record read; −1 if the member did not say.
    pub leader_epoch: LeaderEpoch,
    /// Whatever the member wanted to keep with it.
    pub metadata: String,
    /// When it was committed, milliseconds since the Unix epoch.
    pub at_ms: i64,
    /// When it is to be forgotten, if whoever committed it said so; else `offsets.retention.minutes` decides.
    pub expires_ms: Option<i64>,
    /// All zeros if the member named the topic only.
    pub topic_id: TopicId,
}

/// Offsets by topic and partition.
#[derive(Debug, Default)]
pub struct Offsets(BTreeMap<String, BTreeMap<i32, Kept>>);

/// An offset, and its place in the order in which offsets were written.
#[derive(Debug)]
struct Kept {
    order: u64,
    committed: Committed,
}

impl Offsets {
    /// What is committed for one partition.
    pub fn get(&self, topic: &str, partition: i32) -> Option<&Committed> {
        let kept = self.0.get(topic)?.get(&partition);
        kept.map(|kept| &kept.committed)
    }

    /// All of them, by topic and partition.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i32, &Committed)> {
        self.0.iter().flat_map(|(topic, partitions)| {
            let partitions = partitions.iter();
            partitions.map(move |(index, kept)| (topic.as_str(), *index, &kept.committed))
        })
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }

    pub(super) fn put(&mut self, topic: &str, partition: i32, order: u64, committed: Committed) {
        let partitions = self.0.entry(topic.to_owned()).or_default();
        partitions.insert(partition, Kept { order, committed });
    }

    pub(super) fn remove(&mut self, topic: &str, partition: i32) {
        if let Some(partitions) = self.0.get_mut(topic) {
            partitions.remove(&partition);
            if partitions.is_empty() {
                self.0.remove(topic);
            }
        }
    }

    /// Takes offsets over, but for those that were written before what is there: compaction keeps the last record
    /// of each partition, and a new coordinator has to come to the same.
    pub(super) fn take_newer(&mut self, others: Offsets) {
        for (topic, partitions) in others.0 {
            let known = self.0.entry(topic).or_default();
            for (partition, kept) in partitions {
                let there = known.get(&partition);
                if there.is_none_or(|there| there.order < kept.order) {
                    known.insert(partition, kept);
                }
            }
        }
    }
}

/// One offset to be committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitOne {
    pub topic: String,
    pub topic_id: TopicId,
    pub partition: i32,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub metadata: String,
    /// How long to keep it.
    pub retention_ms: Option<i64>,
}

impl CommitOne {
    /// Whether its metadata is longer than this many characters, as Java counts them, or than a record can hold.
    pub(super) fn is_too_long(&self, most: usize) -> bool {
        let metadata = &self.metadata;
        metadata.len() > MAX_TEXT_BYTES || metadata.encode_utf16().count() > most
    }
}

impl Shard {
    /// Commits offsets: all or, where the group refuses its member, none.
    pub fn commit(
        &mut self,
        caller: &Caller,
        group: &str,
        by: CommitAs,
        offsets: Vec<CommitOne>,
    ) -> Turn {
        self.commit_for(None, caller, group, by, offsets)
    }

    /// Commits offsets once a transaction commits; until then they are pending (KIP-98, KIP-447).
    pub fn commit_in_transaction(
        &mut self,
        producer: Producer,
        caller: &Caller,
        group: &str,
        by: CommitAs,
        offsets: Vec<CommitOne>,
    ) -> Turn {
        self.commit_for(Some(producer), caller, group, by, offsets)
    }

    fn commit_for(
        &mut self,
        producer: Option<Producer>,
        caller: &Caller,
        group: &str,
        by: CommitAs,
        offsets: Vec<CommitOne>,
    ) -> Turn {
        let mut turn = Turn {
            transaction: producer,
            ..Turn::default()
        };
        let most = self.config.offset_metadata_max_bytes;
        let allowed = match producer {
            Some(_) => self.may_commit_later(caller, group, by, &offsets),
            None => self.may_commit(caller, group, by, &offsets),
        };
        let mut results = Vec::with_capacity(offsets.len());
        for one in offsets {
            if let Err(refusal) = allowed {
                results.push(Err(refusal));
                continue;
            }
            if one.is_too_long(most) {
                results.push(Err(Refusal::OffsetMetadataTooLarge));
                continue;
            }
            results.push(Ok(()));
            let committed = Committed {
                offset: one.offset,
                leader_epoch: one.leader_epoch,
                metadata: one.metadata,
                at_ms: caller.now.as_ms(),
                expires_ms: one
                    .retention_ms
                    .map(|ms| caller.now.as_ms().saturating_add(ms)),
                topic_id: one.topic_id,
            };
            let record = Record::Offset {
                group: group.to_owned(),
                topic: one.topic,
                partition: one.partition,
                committed: Some(committed),
            };
            match producer {
                Some((id, _)) => self.apply_pending(id, &record),
                None => self.apply(&record),
            }
            turn.records.push(record);
        }
        turn.reply(caller.connection, Reply::OffsetsCommitted(results));
        turn
    }

    /// Writes that offsets are forgotten: of one group, by topic and partition.
    pub(super) fn forget(&mut self, turn: &mut Turn, group: &str, gone: Vec<(String, i32)>) {
        for (topic, partition) in gone {
            let record = Record::Offset {
                group: group.to_owned(),
                topic,
                partition,
                committed: None,
            };
            self.apply(&record);
            turn.records.push(record);
        }
    }

    /// What a group has committed for one partition.
    pub fn committed(&self, group: &str, topic: &str, partition: i32) -> Option<&Committed> {
        self.groups.get(group)?.offsets.get(topic, partition)
    }

    /// The topics offsets are committed for or will be; one may come several times.
    pub fn topics_committed(&self) -> impl Iterator<Item = &str> {
        let groups = self.groups.values();
        groups.flat_map(|group| {
            let committed = group.offsets.0.keys().map(String::as_str);
            committed.chain(group.pending.iter().map(|(_, topic, ..)| topic))
        })
    }

    /// Everything a group has committed, by topic and partition.
    pub fn all_committed(&self, group: &str) -> Vec<(String, i32, Committed)> {
        let offsets = self.groups.get(group).map(|group| group.offsets.iter());
        let one = |(topic, partition, committed): (&str, i32, &Committed)| {
            (topic.to_owned(), partition, committed.clone())
        };
        offsets.into_iter().flatten().map(one).collect()
    }

    /// Forgets single offsets, where no member subscribes to their topic.
    pub fn delete_offsets(
        &mut self,
        caller: &Caller,
        group: &str,
        named: &[(String, i32)],
    ) -> Turn {
        let mut turn = Turn::default();
        let deleted = self.try_delete_offsets(&mut turn, group, named);
        turn.reply(caller.connection, Reply::OffsetsDeleted(deleted));
        turn
    }

    fn try_delete_offsets(
        &mut self,
        turn: &mut Turn,
        group: &str,
        named: &[(String, i32)],
    ) -> Result<Vec<Result<(), Refusal>>, Refusal> {
        let found = self.groups.get(group).ok_or(Refusal::GroupNotFound)?;
        let subscribed = found.subscribed();
        if subscribed.is_none() && !found.has_consumers() {
            return Err(Refusal::NonEmptyGroup);
        }
        let mut results = Vec::with_capacity(named.len());
        for (topic, partition) in named {
            // Consumers that do not say what they read may read anything.
            if subscribed.as_ref().is_none_or(|read| read.contains(topic)) {
                results.push(Err(Refusal::SubscribedToTopic));
                continue;
            }
            results.push(Ok(()));
            let there = self.groups.get(group);
            if there.is_some_and(|group| group.knows(topic, *partition)) {
                self.forget(turn, group, vec![(topic.clone(), *partition)]);
            }
        }
        Ok(results)
    }

    /// Forgets what groups committed for topics that are gone.
    pub fn forget_topics(&mut self, gone: &BTreeSet<String>) -> Turn {
        self.forget_offsets(|group| {
            let known = group.partitions_known();
            known.filter(|(topic, _)| gone.contains(*topic)).collect()
        })
    }

    /// Forgets offsets that are older than they may be, and groups that have neither members nor offsets.
    pub(super) fn expire_offsets(&mut self, now: Time) -> Turn {
        let retention_ms = self.config.offsets_retention_ms;
        let now_ms = now.as_ms();
        let mut turn = self.forget_offsets(|group| {
            if group.offsets.is_empty() {
                return Vec::new();
            }
            let expiry = group.expiry();
            let expired = |topic: &str, committed: &Committed| match (
                expiry.base(topic, committed),
                committed.expires_ms,
            ) {
                (None, _) => false,
                (Some(_), Some(expires_ms)) => now_ms >= expires_ms,
                (Some(since_ms), None) => now_ms.saturating_sub(since_ms) >= retention_ms,
            };
            let committed = group.offsets.iter();
            let expired = committed.filter(|(topic, partition, committed)| {
                // What an open transaction is about to replace stays until it ends.
                expired(topic, committed) && !group.pending.holds(topic, *partition)
            });
            expired
                .map(|(topic, partition, _)| (topic, partition))
                .collect()
        });
        self.bury_empty(&mut turn);
        turn
    }

    /// Writes that groups are gone that have neither members nor offsets.
    fn bury_empty(&mut self, turn: &mut Turn) {
        let empty = |group: &Group| group.is_empty() && group.has_no_offsets();
        let groups = self.groups.iter().filter(|(_, group)| empty(group));
        let names: Vec<String> = groups.map(|(name, _)| name.clone()).collect();
        for name in names {
            self.write_gone(turn, &name);
        }
    }

    /// Forgets the offsets that `of` names for each group.
    fn forget_offsets(&mut self, of: impl Fn(&Group) -> Vec<(&str, i32)>) -> Turn {
        let owned = |(topic, partition): (&str, i32)| (topic.to_owned(), partition);
        let mut going: Vec<(String, Vec<(String, i32)>)> = Vec::new();
        for (name, group) in &self.groups {
            let gone = of(group);
            if !gone.is_empty() {
                going.push((name.clone(), gone.into_iter().map(owned).collect()));
            }
        }
        let mut turn = Turn::default();
        for (group, gone) in going {
            self.forget(&mut turn, &group, gone);
        }
        turn
    }
}

/// When a group's offsets begin to grow old.
enum Expiry {
    /// Not now.
    Never,
    /// When the last member went, also of those committed by hand after that.
    Since(i64),
    /// When they were committed, but for these topics: its members read them.
    Unless(BTreeSet<String>),
}

impl Expiry {
    /// Since when an offset counts as left alone; `None` while its group reads the topic.
    fn base(&self, topic: &str, committed: &Committed) -> Option<i64> {
        match self {
            Expiry::Never => None,
            Expiry::Since(since_ms) => Some(*since_ms),
            Expiry::Unless(read) => (!read.contains(topic)).then_some(committed.at_ms),
        }
    }
}

impl Group {
    fn expiry(&self) -> Expiry {
        let subscribed = || self.subscribed().map_or(Expiry::Never, Expiry::Unless);
        let GroupKind::Classic(classic) = &self.kind else {
            return subscribed();
        };
        match (classic.state(), classic.protocol_type()) {
            // Old records do not say when it became empty.
            (ClassicState::Empty, Some(_)) if classic.since_ms() >= 0 => {
                Expiry::Since(classic.since_ms())
            }
            (ClassicState::Empty | ClassicState::Stable, _) => subscribed(),
            _ => Expiry::Never,
        }
    }

    /// Whether its members are consumers, as opposed to Connect's workers, for example.
    fn has_consumers(&self) -> bool {
        match &self.kind {
            GroupKind::Classic(classic) => classic.protocol_type() == Some(CONSUMER),
            GroupKind::Consumer(_) => true,
        }
    }

    /// The topics its members subscribe to, if they say so.
    fn subscribed(&self) -> Option<BTreeSet<String>> {
        match &self.kind {
            GroupKind::Classic(classic) if classic.members.is_empty() => Some(BTreeSet::new()),
            GroupKind::Classic(classic) => classic.subscribed(),
            GroupKind::Consumer(consumer) => {
                let topics = consumer.subscribed().into_iter();
                Some(topics.map(str::to_owned).collect())
            }
        }
    }
}
