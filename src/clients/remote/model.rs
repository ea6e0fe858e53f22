//! Everything that a survey knows about a cluster, and which part of it is visible.
//!
//! An unchanged topic or group keeps its allocation in the next snapshot. The details of rows that have left the view
//! are dropped after a minute, so the snapshot never has stale offsets and memory does not grow with scrolling.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_client::BrokerAddress;
use klar_model::{
    BrokerSnapshot, ClusterSnapshot, EventKind, Failure, LogDir, MAX_VISIBLE_ROWS,
    PartitionSnapshot, QuorumSnapshot, RemoteBroker, SecuritySnapshot, SnapshotFocus,
    TopicSnapshot, TransactionSnapshot, VisibleRows,
};

use super::probes::ProbeSubject;
use super::probes::groups::SurveyedGroup;
use super::probes::offsets::{PolledOffsets, forget_offsets};
use super::probes::records::FetchedRecordCache;
use super::probes::share_groups::SurveyedShareGroup;

/// The maximum number of partitions whose offsets are kept up to date. The first visible topic is followed regardless
/// of its size.
const MAX_FOLLOWED_PARTITIONS: usize = 5_000;
/// How long details are kept after their row has left the view.
const DETAILS_TTL_MS: i64 = 60_000;
/// How often expired details are removed.
const SWEEP_INTERVAL_MS: i64 = 1_000;
/// How long a topic that klar created or deleted is requested by name.
const EXPECTED_TTL_MS: i64 = 10_000;

/// A topic's name and a partition's number.
pub type TopicPartitionKey = (String, PartitionIndex);

#[derive(Default)]
pub struct RemoteClusterModel {
    pub focus: SnapshotFocus,
    pub visible_rows: VisibleRows,
    pub cluster_id: String,
    /// The controller according to Metadata. With KRaft that is an arbitrary broker, which forwards requests.
    pub controller: Option<BrokerId>,
    /// The cluster has no DescribeQuorum, so Metadata names the real controller.
    pub has_no_quorum: bool,
    pub quorum: Option<QuorumSnapshot>,
    pub brokers: BTreeMap<BrokerId, SurveyedBroker>,
    pub topics: BTreeMap<String, Arc<TopicSnapshot>>,
    /// When all topics were last listed.
    pub listed_at: Option<Time>,
    /// The topics in view, and those that groups in view read.
    pub followed: BTreeSet<String>,
    /// Topics that klar created or deleted, and when.
    pub expected: BTreeMap<String, Time>,
    /// The details of recently followed topics.
    pub details: BTreeMap<String, FollowedTopic>,
    /// Partitions whose replicas are being reassigned.
    pub reassigning: BTreeSet<TopicPartitionKey>,
    pub groups: BTreeMap<String, SurveyedGroup>,
    pub share_groups: BTreeMap<String, SurveyedShareGroup>,
    pub records: FetchedRecordCache,
    pub security: SecuritySnapshot,
    /// `security` as the last snapshot had it.
    shared_security: Arc<SecuritySnapshot>,
    /// The error that ends the survey.
    pub fatal_error: Option<Failure>,
    /// The probes to send without waiting for their interval.
    pub urgent: BTreeSet<ProbeSubject>,
    pub events: Vec<EventKind>,
    /// Incremented whenever the snapshot changes.
    pub changes: u64,
    last_sweep: Time,
    /// When log directories were last in view.
    sizes_last_visible: Time,
}

pub struct SurveyedBroker {
    pub snapshot: BrokerSnapshot,
    pub rack: Option<String>,
    pub log_dirs: Vec<LogDir>,
    /// The transactional ids it coordinates, and those of them that it has described.
    pub transactional_ids: Vec<String>,
    pub transactions: BTreeMap<String, Arc<TransactionSnapshot>>,
    /// The group of the OffsetFetch request in flight, because before v8 the response does not name it.
    pub pending_group: String,
}

#[derive(Default)]
pub struct FollowedTopic {
    last_visible: Time,
    pub ends: BTreeMap<PartitionIndex, PolledOffsets>,
}

impl RemoteClusterModel {
    pub fn set_focus(&mut self, now: Time, focus: SnapshotFocus) {
        self.focus = focus;
        self.update_followed(now);
        self.update_lanes();
    }

    pub fn set_visible_rows(&mut self, now: Time, mut visible: VisibleRows) {
        visible.topics.truncate(MAX_VISIBLE_ROWS);
        visible.groups.truncate(MAX_VISIBLE_ROWS);
        let before = std::mem::replace(&mut self.visible_rows, visible);
        let visible = &self.visible_rows;
        let has_more_groups = visible
            .groups
            .iter()
            .any(|group| !before.groups.contains(group));
        let opened = [
            (has_more_groups, ProbeSubject::GroupDetails),
            (
                visible.settings && !before.settings,
                ProbeSubject::BrokerSettings,
            ),
            (visible.sizes && !before.sizes, ProbeSubject::LogDirs),
            (visible.quorum && !before.quorum, ProbeSubject::Quorum),
            (visible.moves && !before.moves, ProbeSubject::Reassignments),
            (
                visible.transactions && !before.transactions,
                ProbeSubject::Transactions,
            ),
        ];
        self.urgent.extend(
            opened
                .into_iter()
                .filter_map(|(is, subject)| is.then_some(subject)),
        );
        self.update_followed(now);
    }

    pub fn expect_change(&mut self, now: Time, topic: &str) {
        if self.expected.len() < MAX_VISIBLE_ROWS {
            self.expected.insert(topic.to_owned(), now);
        }
    }

    /// Decides which topics are followed. Call it when the view, the topics or a group's topics have changed.
    pub fn update_followed(&mut self, now: Time) {
        let focus = &self.focus;
        let group_topics = self.groups_in_view().flat_map(SurveyedGroup::topics);
        let share_groups = self.share_groups_in_view();
        let group_topics = group_topics.chain(share_groups.flat_map(SurveyedShareGroup::topics));
        let wanted = focus
            .record
            .iter()
            .map(|record| &record.topic)
            .chain(focus.lanes.iter().map(|lanes| &lanes.topic))
            .chain(&self.visible_rows.topics)
            .chain(group_topics);
        let mut followed = BTreeSet::new();
        let mut partitions = 0;
        for topic in wanted.filter_map(|name| self.topics.get(name)) {
            let fits =
                partitions == 0 || partitions + topic.partitions.len() <= MAX_FOLLOWED_PARTITIONS;
            if fits && !followed.contains(&topic.name) {
                followed.insert(topic.name.clone());
                partitions += topic.partitions.len();
            }
        }
        if !followed.is_subset(&self.followed) {
            self.urgent.extend([
                ProbeSubject::Placement,
                ProbeSubject::LogStarts,
                ProbeSubject::HighWatermarks,
                ProbeSubject::TopicDetails,
            ]);
        }
        for name in &followed {
            self.details.entry(name.clone()).or_default().last_visible = now;
        }
        self.followed = followed;
    }

    pub fn expire_details(&mut self, now: Time) {
        if now < self.last_sweep.plus_ms(SWEEP_INTERVAL_MS) {
            return;
        }
        self.last_sweep = now;
        self.update_followed(now);
        self.expected
            .retain(|_, since| now < since.plus_ms(EXPECTED_TTL_MS));
        let expired = self.details.extract_if(.., |_, details| {
            details.last_visible.plus_ms(DETAILS_TTL_MS) <= now
        });
        for (name, _) in expired {
            if let Some(topic) = self.topics.get_mut(&name).map(Arc::make_mut) {
                topic.configs = Arc::default();
                topic.partitions.iter_mut().for_each(forget_offsets);
                self.changes += 1;
            }
        }
        if self.visible_rows.sizes {
            self.sizes_last_visible = now;
        } else if self.sizes_last_visible.plus_ms(DETAILS_TTL_MS) <= now {
            for broker in self.brokers.values_mut() {
                update(&mut broker.log_dirs, Vec::new(), &mut self.changes);
            }
        }
        let in_view = &self.visible_rows.groups;
        for (name, group) in &mut self.groups {
            if group
                .offsets_requested_at
                .is_some_and(|at| at.plus_ms(DETAILS_TTL_MS) <= now)
                && !in_view.contains(name)
            {
                group.forget_details();
                self.changes += 1;
            }
        }
        for (name, group) in &mut self.share_groups {
            let is_stale = |at: Time| at.plus_ms(DETAILS_TTL_MS) <= now;
            if group.last_visible.is_some_and(is_stale) && !in_view.contains(name) {
                group.forget_details();
                self.changes += 1;
            }
        }
    }

    pub fn share_groups_in_view(&self) -> impl Iterator<Item = &SurveyedShareGroup> {
        let names = self.visible_rows.groups.iter();
        names.filter_map(|name| self.share_groups.get(name))
    }

    pub fn groups_in_view(&self) -> impl Iterator<Item = &SurveyedGroup> {
        self.visible_rows
            .groups
            .iter()
            .filter_map(|name| self.groups.get(name))
    }

    pub fn partition(&self, topic: &str, index: PartitionIndex) -> Option<&PartitionSnapshot> {
        self.topics.get(topic)?.partition(index)
    }

    /// Returns the indexes of the followed partitions that `is_wanted` accepts, by topic, or `None` if there are none.
    pub fn followed_where(
        &self,
        is_wanted: impl Fn(&str, &PartitionSnapshot) -> bool,
    ) -> Option<Vec<(String, Vec<i32>)>> {
        let topics = self.followed.iter().filter_map(|name| {
            let partitions = self.topics.get(name)?.partitions.iter();
            let wanted = partitions.filter(|partition| is_wanted(name, partition));
            Some((
                name.clone(),
                non_empty(wanted.map(|partition| partition.index.0))?,
            ))
        });
        non_empty(topics)
    }

    /// Changes a partition if it is known. Its topic is copied only if that makes a difference.
    pub fn edit_partition(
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

    /// The addresses of the brokers that Metadata lists.
    pub fn addresses(&self) -> BTreeMap<BrokerId, BrokerAddress> {
        let listed = self
            .brokers
            .values()
            .map(|broker| &broker.snapshot)
            .filter(|broker| broker.is_in_use());
        listed
            .map(|broker| {
                (
                    broker.id,
                    BrokerAddress {
                        host: broker.host.clone(),
                        port: broker.port,
                    },
                )
            })
            .collect()
    }

    pub fn remote_brokers(
        &self,
        error_of: impl Fn(BrokerId) -> Option<Failure>,
    ) -> Vec<RemoteBroker> {
        let show = |(id, broker): (&BrokerId, &SurveyedBroker)| RemoteBroker {
            id: *id,
            rack: broker.rack.clone(),
            log_dirs: broker.log_dirs.clone(),
            trouble: error_of(*id),
        };
        self.brokers.iter().map(show).collect()
    }

    pub fn described_groups(&self) -> Vec<String> {
        let described = self.groups.iter().filter(|(_, group)| group.is_described());
        let share = self
            .share_groups
            .iter()
            .filter(|(_, group)| group.is_described());
        let names = described
            .map(|(name, _)| name)
            .chain(share.map(|(name, _)| name));
        let mut names: Vec<String> = names.cloned().collect();
        names.sort();
        names
    }

    pub fn snapshot(&mut self, now: Time) -> ClusterSnapshot {
        if *self.shared_security != self.security {
            self.shared_security = Arc::new(self.security.clone());
        }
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
                .map(|broker| broker.snapshot.clone())
                .collect(),
            topics: self.topics.values().cloned().collect(),
            groups: self
                .groups
                .values()
                .map(|group| Arc::clone(&group.snapshot))
                .collect(),
            share_groups: self
                .share_groups
                .values()
                .map(|group| Arc::clone(&group.snapshot))
                .collect(),
            transactions: transactions.into_values().cloned().collect(),
            lanes: self.records.lanes(),
            record: self.records.record(),
            security: Arc::clone(&self.shared_security),
            ..ClusterSnapshot::default()
        }
    }
}

/// Collects the items, or returns `None` if there are none.
pub fn non_empty<T>(items: impl Iterator<Item = T>) -> Option<Vec<T>> {
    Some(items.collect()).filter(|all: &Vec<T>| !all.is_empty())
}

/// Stores a value, and counts a change if it differs.
pub fn update<T: PartialEq>(known: &mut T, value: T, changes: &mut u64) {
    if *known != value {
        *known = value;
        *changes += 1;
    }
}
