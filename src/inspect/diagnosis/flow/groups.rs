//! Consumer groups and share groups in one form, with the topics that they read.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::offset_gaps::GapCounts;
use klar_model::amounts::count;
use klar_model::{ClusterSnapshot, GroupLag, GroupSnapshot, ShareGroupSnapshot};

use crate::deliveries::{LagSum, described_lags};

#[derive(Debug, Clone, Default)]
pub struct ReadingGroup<'a> {
    pub name: &'a str,
    pub is_share_group: bool,
    /// Its members are Kafka Connect workers.
    pub is_connect_cluster: bool,
    /// The client id and host of each member, unless its process is known to have exited.
    pub members: Vec<(&'a str, &'a str)>,
    /// The topics that it reads, each with its lag if that is known.
    pub topics: BTreeMap<&'a str, Option<i64>>,
    /// For the topics whose lag is more than records, what else it counts.
    pub lag_notes: BTreeMap<&'a str, String>,
    /// The topics that it has read, and no longer subscribes to.
    pub former_topics: BTreeSet<&'a str>,
}

/// A member's client id and host, and a topic that its group reads or `None` for any.
type MemberKey<'a> = ((&'a str, &'a str), Option<&'a str>);

pub fn groups_by_member<'a>(
    groups: &BTreeMap<&'a str, ReadingGroup<'a>>,
) -> BTreeMap<MemberKey<'a>, BTreeSet<&'a str>> {
    let mut index: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for group in groups.values() {
        for member in BTreeSet::from_iter(&group.members) {
            for topic in group.topics.keys().copied().map(Some).chain([None]) {
                index
                    .entry((*member, topic))
                    .or_default()
                    .insert(group.name);
            }
        }
    }
    index
}

/// All groups by name.
pub fn reading_groups(snapshot: &ClusterSnapshot) -> BTreeMap<&str, ReadingGroup<'_>> {
    let exited = snapshot.exited_members.iter();
    let exited: BTreeSet<_> = exited.map(|one| (&*one.group, &*one.member)).collect();
    let consumers = snapshot
        .groups
        .iter()
        .map(|one| consumer_group(snapshot, one, &exited));
    let sharers = snapshot
        .share_groups
        .iter()
        .map(|one| share_group(snapshot, one, &exited));
    consumers
        .chain(sharers)
        .map(|one| (one.name, one))
        .collect()
}

fn consumer_group<'a>(
    snapshot: &'a ClusterSnapshot,
    group: &'a GroupSnapshot,
    exited: &BTreeSet<(&str, &str)>,
) -> ReadingGroup<'a> {
    let members = group.members.iter();
    let assigned = members
        .clone()
        .flat_map(|one| &one.assigned)
        .map(|one| &one.topic);
    let subscribed = members
        .clone()
        .flat_map(|one| &one.subscribed)
        .chain(assigned);

    // A consumer that has left before its first commit and still runs is known only by what it fetched.
    let memory = snapshot.health_memory.group(&group.group);
    let is_running = memory.is_some_and(|memory| memory.members_since.is_some());
    let deliveries = snapshot
        .deliveries
        .group(&group.group)
        .filter(|_| is_running);
    let partitions = deliveries.into_iter().flat_map(|known| &known.partitions);
    let fetched = partitions.filter(|partition| partition.last_fetched.is_some());
    let committed = group.offsets.iter().map(|offset| &offset.topic);
    let committed = committed.chain(fetched.map(|partition| &partition.topic));

    let lags = described_lags(snapshot, group);
    let by_topic = lags.chunk_by(|one, next| one.topic == next.topic);
    let lag_notes =
        (by_topic.clone()).filter_map(|lags| Some((lags[0].topic, lag_note(snapshot, lags)?)));
    let lags = by_topic.map(|lags| (lags[0].topic, LagSum::of(lags).number()));
    let topics = topics_with_lag(snapshot, subscribed, committed.clone(), lags);
    let former = committed.filter(|topic| !topics.contains_key(topic.as_str()));
    ReadingGroup {
        name: &group.group,
        is_share_group: false,
        is_connect_cluster: group.protocol_type == "connect",
        members: members
            .filter(|one| !exited.contains(&(&*group.group, &*one.id)))
            .map(|one| (&*one.client_id, host(&one.host)))
            .collect(),
        former_topics: former.map(String::as_str).collect(),
        lag_notes: lag_notes.collect(),
        topics,
    }
}

/// Such as `70 deleted, 5 without a record`.
fn lag_note(snapshot: &ClusterSnapshot, lags: &[GroupLag<'_>]) -> Option<String> {
    let mut deleted = 0_u64;
    let mut gaps = GapCounts::default();
    for lag in lags.iter().filter(|lag| lag.lag() > Some(0)) {
        deleted = deleted.saturating_add(lag.deleted()?.unsigned_abs());
        gaps = gaps + snapshot.gap_counts(lag.topic, lag.partition, &lag.unread_offsets()?);
    }

    let parts = [
        (deleted, "deleted"),
        (gaps.aborted, "aborted"),
        (gaps.empty, "without a record"),
    ];
    let parts = parts.into_iter().filter(|(offsets, _)| *offsets > 0);
    let parts = Vec::from_iter(parts.map(|(offsets, what)| format!("{} {what}", count(offsets))));
    (!parts.is_empty()).then(|| parts.join(", "))
}

fn share_group<'a>(
    snapshot: &ClusterSnapshot,
    group: &'a ShareGroupSnapshot,
    exited: &BTreeSet<(&str, &str)>,
) -> ReadingGroup<'a> {
    let (members, partitions) = (group.members.iter(), group.partitions.iter());
    let subscribed = members.clone().flat_map(|one| &one.subscribed);
    let committed = partitions.clone().map(|one| &one.topic);
    let lags = partitions.map(|one| (one.topic.as_str(), one.lag(snapshot)));
    let topics = topics_with_lag(snapshot, subscribed, committed.clone(), lags);
    let former = committed.filter(|topic| !topics.contains_key(topic.as_str()));
    ReadingGroup {
        name: &group.group,
        is_share_group: true,
        is_connect_cluster: false,
        lag_notes: BTreeMap::new(),
        members: members
            .filter(|one| !exited.contains(&(&*group.group, &*one.id)))
            .map(|one| (&*one.client_id, host(&one.host)))
            .collect(),
        former_topics: former.map(String::as_str).collect(),
        topics,
    }
}

/// Offsets outlive a subscription, so they name the topics only while no member does.
fn topics_with_lag<'a>(
    snapshot: &ClusterSnapshot,
    subscribed: impl Iterator<Item = &'a String>,
    committed: impl Iterator<Item = &'a String>,
    lags: impl Iterator<Item = (&'a str, Option<i64>)>,
) -> BTreeMap<&'a str, Option<i64>> {
    let mut topics: BTreeMap<&str, Option<i64>> = BTreeMap::new();
    topics.extend(subscribed.map(|topic| (topic.as_str(), None)));
    if topics.is_empty() {
        let existing = committed.filter(|topic| snapshot.topic(topic).is_some());
        topics.extend(existing.map(|topic| (topic.as_str(), None)));
    }
    for (topic, lag) in lags {
        if let (Some(sum), Some(lag)) = (topics.get_mut(topic), lag) {
            *sum = Some(sum.unwrap_or(0).saturating_add(lag));
        }
    }
    topics
}

/// A host without Kafka's slash, the brackets of IPv6 and the prefix of a mapped IPv4 address.
pub fn host(written: &str) -> &str {
    let host = written.trim_matches(['/', '[', ']']);
    host.strip_prefix("::ffff:").unwrap_or(host)
}

/// The group of `groups` from which this one is derived, as `orders-retry-0` is from `orders`; otherwise itself.
pub fn base_group<'a>(group: &'a str, groups: &BTreeSet<&'a str>) -> &'a str {
    let mut prefixes = group
        .match_indices(['-', '.', '_'])
        .map(|(at, _)| &group[..at]);
    prefixes
        .find(|prefix| groups.contains(prefix))
        .unwrap_or(group)
}

/// The groups that are not derived from another one.
pub fn base_groups<'a>(groups: &BTreeSet<&'a str>) -> BTreeSet<&'a str> {
    groups
        .iter()
        .map(|group| base_group(group, groups))
        .collect()
}
