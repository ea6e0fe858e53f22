//! Everything a survey has found out, and which part of it is in view.
//!
//! A topic or group that did not change is the same allocation in the next picture. Details of rows that have left the
//! view are forgotten after a minute, so the picture never has old offsets and memory does not grow with scrolling.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_client::Address;
use klar_inspect::{
    BrokerSnapshot, ClusterSnapshot, EventKind, Failure, Focus, LogDir, PartitionSnapshot,
    QuorumSnapshot, RemoteBroker, SIGHT_ROWS, Sight, TopicSnapshot, TransactionSnapshot,
};

use super::questions::Subject;
use super::questions::groups::Group;
use super::questions::offsets::{Ends, forget_offsets};
use super::questions::records::Records;

/// Partitions whose offsets are kept fresh. The first topic in view is followed whatever its size.
const FOLLOWED_PARTITIONS: usize = 5_000;
/// How long details outlive the view of their row, milliseconds.
const KEPT_MS: i64 = 60_000;
/// Between two looks for such details, milliseconds.
const SWEEP_MS: i64 = 1_000;
/// How long a topic that klar created or deleted is asked for by name, milliseconds.
const EXPECTED_MS: i64 = 10_000;

/// A topic's name and a partition's number.
pub type Place = (String, PartitionIndex);

#[derive(Default)]
pub struct Findings {
    pub focus: Focus,
    pub sight: Sight,
    pub cluster_id: String,
    /// As Metadata names it. With KRaft that is any broker, which forwards requests.
    pub controller: Option<BrokerId>,
    /// The cluster has no DescribeQuorum, so Metadata names the real controller.
    pub has_no_quorum: bool,
    pub quorum: Option<QuorumSnapshot>,
    pub brokers: BTreeMap<BrokerId, Broker>,
    pub topics: BTreeMap<String, Arc<TopicSnapshot>>,
    /// When all topics were last listed.
    pub listed: Option<Time>,
    /// The topics in view, and those that groups in view read.
    pub followed: BTreeSet<String>,
    /// Topics that klar created or deleted, and when.
    pub expected: BTreeMap<String, Time>,
    /// Topics that were followed lately.
    pub details: BTreeMap<String, Details>,
    /// Partitions whose replicas are being reassigned.
    pub moving: BTreeSet<Place>,
    pub groups: BTreeMap<String, Group>,
    pub records: Records,
    /// Why the survey has to end.
    pub refusal: Option<Failure>,
    /// Questions to ask without waiting for their interval.
    pub hurried: BTreeSet<Subject>,
    pub events: Vec<EventKind>,
    /// Grows whenever the picture changes.
    pub changes: u64,
    swept: Time,
    /// When log directories were last in view.
    sizes_seen: Time,
}

pub struct Broker {
    pub shown: BrokerSnapshot,
    pub rack: Option<String>,
    pub log_dirs: Vec<LogDir>,
    /// The transactional ids it coordinates, and those of them that it has described.
    pub transactional_ids: Vec<String>,
    pub transactions: BTreeMap<String, Arc<TransactionSnapshot>>,
    /// Before OffsetFetch v8 an answer does not name its group.
    pub asked_group: String,
}

#[derive(Default)]
pub struct Details {
    seen: Time,
    pub ends: BTreeMap<PartitionIndex, Ends>,
}

impl Findings {
    pub fn set_focus(&mut self, now: Time, focus: Focus) {
        self.focus = focus;
        self.follow(now);
        self.move_lanes();
    }

    pub fn set_sight(&mut self, now: Time, mut sight: Sight) {
        sight.topics.truncate(SIGHT_ROWS);
        sight.groups.truncate(SIGHT_ROWS);
        let before = std::mem::replace(&mut self.sight, sight);
        let sight = &self.sight;
        let has_more_groups = sight
            .groups
            .iter()
            .any(|group| !before.groups.contains(group));
        let opened = [
            (has_more_groups, Subject::GroupDetails),
            (sight.settings && !before.settings, Subject::BrokerSettings),
            (sight.sizes && !before.sizes, Subject::LogDirs),
            (sight.quorum && !before.quorum, Subject::Quorum),
            (sight.moves && !before.moves, Subject::Moves),
            (
                sight.transactions && !before.transactions,
                Subject::Transactions,
            ),
        ];
        self.hurried.extend(
            opened
                .into_iter()
                .filter_map(|(is, subject)| is.then_some(subject)),
        );
        self.follow(now);
    }

    pub fn expect_change(&mut self, now: Time, topic: &str) {
        if self.expected.len() < SIGHT_ROWS {
            self.expected.insert(topic.to_owned(), now);
        }
    }

    /// Decides which topics are followed. Call it when the view, the topics or a group's topics have changed.
    pub fn follow(&mut self, now: Time) {
        let focus = &self.focus;
        let of_groups = self.groups_in_view().flat_map(Group::topics);
        let wanted = focus
            .record
            .iter()
            .map(|record| &record.topic)
            .chain(focus.lanes.iter().map(|lanes| &lanes.topic))
            .chain(&self.sight.topics)
            .chain(of_groups);
        let mut followed = BTreeSet::new();
        let mut partitions = 0;
        for topic in wanted.filter_map(|name| self.topics.get(name)) {
            let fits =
                partitions == 0 || partitions + topic.partitions.len() <= FOLLOWED_PARTITIONS;
            if fits && !followed.contains(&topic.name) {
                followed.insert(topic.name.clone());
                partitions += topic.partitions.len();
            }
        }
        if !followed.is_subset(&self.followed) {
            self.hurried.extend([
                Subject::Placement,
                Subject::Starts,
                Subject::Ends,
                Subject::TopicDetails,
            ]);
        }
        for name in &followed {
            self.details.entry(name.clone()).or_default().seen = now;
        }
        self.followed = followed;
    }

    pub fn forget_unseen(&mut self, now: Time) {
        if now < self.swept.plus_ms(SWEEP_MS) {
            return;
        }
        self.swept = now;
        self.follow(now);
        self.expected
            .retain(|_, since| now < since.plus_ms(EXPECTED_MS));
        let unseen = self
            .details
            .extract_if(.., |_, details| details.seen.plus_ms(KEPT_MS) <= now);
        for (name, _) in unseen {
            if let Some(topic) = self.topics.get_mut(&name).map(Arc::make_mut) {
                topic.configs = Arc::default();
                topic.partitions.iter_mut().for_each(forget_offsets);
                self.changes += 1;
            }
        }
        if self.sight.sizes {
            self.sizes_seen = now;
        } else if self.sizes_seen.plus_ms(KEPT_MS) <= now {
            for broker in self.brokers.values_mut() {
                update(&mut broker.log_dirs, Vec::new(), &mut self.changes);
            }
        }
        let in_view = &self.sight.groups;
        for (name, group) in &mut self.groups {
            if group.asked.is_some_and(|at| at.plus_ms(KEPT_MS) <= now) && !in_view.contains(name) {
                group.forget_details();
                self.changes += 1;
            }
        }
    }

    pub fn groups_in_view(&self) -> impl Iterator<Item = &Group> {
        self.sight
            .groups
            .iter()
            .filter_map(|name| self.groups.get(name))
    }

    pub fn partition(&self, topic: &str, index: PartitionIndex) -> Option<&PartitionSnapshot> {
        self.topics.get(topic)?.partition(index)
    }

    /// The numbers of the followed partitions that `is_wanted` accepts, by topic; `None` if there are none.
    pub fn followed_where(
        &self,
        is_wanted: impl Fn(&str, &PartitionSnapshot) -> bool,
    ) -> Option<Vec<(String, Vec<i32>)>> {
        let topics = self.followed.iter().filter_map(|name| {
            let partitions = self.topics.get(name)?.partitions.iter();
            let wanted = partitions.filter(|partition| is_wanted(name, partition));
            Some((
                name.clone(),
                some(wanted.map(|partition| partition.index.0))?,
            ))
        });
        some(topics)
    }

    /// Changes a partition if it is known. Its topic is copied only if that makes a difference.
    pub fn edit(
        &mut self,
        topic: &str,
        index: PartitionIndex,
        edit: impl FnOnce(&mut PartitionSnapshot),
    ) {
        let Some(topic) = self.topics.get_mut(topic) else {
            return;
        };
        let Ok(at) = topic
            .partitions
            .binary_search_by_key(&index, |partition| partition.index)
        else {
            return;
        };
        let mut edited = topic.partitions[at].clone();
        edit(&mut edited);
        if edited != topic.partitions[at] {
            Arc::make_mut(topic).partitions[at] = edited;
            self.changes += 1;
        }
    }

    /// Where the listed brokers are.
    pub fn addresses(&self) -> BTreeMap<BrokerId, Address> {
        let listed = self
            .brokers
            .values()
            .map(|broker| &broker.shown)
            .filter(|broker| broker.is_in_use());
        listed
            .map(|broker| {
                (
                    broker.id,
                    Address {
                        host: broker.host.clone(),
                        port: broker.port,
                    },
                )
            })
            .collect()
    }

    pub fn remote_brokers(
        &self,
        trouble_of: impl Fn(BrokerId) -> Option<Failure>,
    ) -> Vec<RemoteBroker> {
        let show = |(id, broker): (&BrokerId, &Broker)| RemoteBroker {
            id: *id,
            rack: broker.rack.clone(),
            log_dirs: broker.log_dirs.clone(),
            trouble: trouble_of(*id),
        };
        self.brokers.iter().map(show).collect()
    }

    pub fn described(&self) -> Vec<String> {
        let described = self.groups.iter().filter(|(_, group)| group.is_described());
        described.map(|(name, _)| name.clone()).collect()
    }

    pub fn picture(&mut self, now: Time) -> ClusterSnapshot {
        let transactions = self
            .brokers
            .values()
            .flat_map(|broker| &broker.transactions);
        let transactions: BTreeMap<_, _> = transactions.collect();
        let leader = self.quorum.as_ref().and_then(|quorum| quorum.leader);
        ClusterSnapshot {
            time: now,
            cluster_id: self.cluster_id.clone(),
            controller: leader.or(self.controller.filter(|_| self.has_no_quorum)),
            quorum: self.quorum.clone(),
            brokers: self
                .brokers
                .values()
                .map(|broker| broker.shown.clone())
                .collect(),
            topics: self.topics.values().cloned().collect(),
            groups: self
                .groups
                .values()
                .map(|group| Arc::clone(&group.shown))
                .collect(),
            transactions: transactions.into_values().cloned().collect(),
            lanes: self.records.lanes(),
            record: self.records.record(),
            ..ClusterSnapshot::default()
        }
    }
}

/// The items, unless there are none.
pub fn some<T>(items: impl Iterator<Item = T>) -> Option<Vec<T>> {
    Some(items.collect()).filter(|all: &Vec<T>| !all.is_empty())
}

/// Stores a value, and counts a change if it differs.
pub fn update<T: PartialEq>(known: &mut T, value: T, changes: &mut u64) {
    if *known != value {
        *known = value;
        *changes += 1;
    }
}
