//! Consumer groups as they appear in snapshots.

use std::ops::Range;

use klar_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Time};
use serde::{Deserialize, Serialize};

use crate::{ClusterSnapshot, DetailLevel, PartitionSnapshot, ReplicaState};

/// A topic name and a partition index.
pub type NamedPartition = (String, PartitionIndex);

/// The rebalance protocol of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GroupType {
    /// JoinGroup and SyncGroup: a member computes the assignment.
    Classic,
    /// KIP-848: the coordinator computes the assignment.
    Consumer,
}

/// The state of a group of any type. Snapshots, events and the protocol hold its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum GroupState {
    #[default]
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    /// The group epoch has grown, and the target assignment is not computed yet (KIP-848).
    Assigning,
    /// Some members have not reached their target assignment (KIP-848).
    Reconciling,
    Stable,
    Dead,
    /// A remote cluster has not reported the state.
    Unreported,
    /// A remote cluster has reported a state that klar does not know.
    Unknown,
}

impl GroupState {
    /// Kafka's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
            Self::Unreported => "",
            Self::Unknown => "Unknown",
        }
    }

    pub fn from_name(name: &str) -> GroupState {
        use GroupState::*;
        #[rustfmt::skip]
        let known = [Stable, Empty, PreparingRebalance, CompletingRebalance, Assigning, Reconciling, Dead, Unreported];
        let found = known.into_iter().find(|state| state.name() == name);
        found.unwrap_or(Unknown)
    }
}

/// A partition of `__consumer_offsets` or `__transaction_state` that its leader is still loading, or whose loaded
/// records still wait for replication. Until then, the leader serves none of the partition's groups or transactional ids.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinatorLoad {
    pub broker: BrokerId,
    pub topic: String,
    pub partition: PartitionIndex,
    /// How many offsets it has read, and how many the log has.
    pub read: i64,
    pub of: i64,
}

/// One group, as its coordinator has it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GroupSnapshot {
    pub group: String,
    pub kind: GroupType,
    /// The broker that coordinates it, or did so last.
    pub coordinator: BrokerId,
    /// Its coordinator is dead or has resigned, and no other serves it yet: this is its last known state.
    pub orphaned: bool,
    /// The partition of `__consumer_offsets` it belongs to.
    pub offsets_partition: PartitionIndex,
    /// Kafka's name: `Stable`, `PreparingRebalance`, `Empty`, …
    pub state: String,
    /// Since when it is in this state.
    pub since: Time,
    /// The protocol type, usually `consumer`; empty for a group that only commits offsets.
    pub protocol_type: String,
    /// The assignor: `range`, `cooperative-sticky`, `uniform`, …
    pub assignor: String,
    /// The generation of a classic group, or the group epoch under KIP-848.
    pub generation: i32,
    /// The leader of a classic group.
    pub leader: Option<String>,
    /// The reason for the current or last rebalance.
    pub cause: String,
    /// By member id.
    pub members: Vec<GroupMember>,
    /// By topic and partition.
    pub offsets: Vec<GroupOffset>,
    /// What open transactions will commit for it.
    #[serde(default)]
    pub pending: Vec<crate::PendingOffset>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaited: Vec<AwaitedMember>,
}

/// A member that the current rebalance waits for. It is removed at the earlier of its deadlines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AwaitedMember {
    pub id: String,
    /// Each heartbeat moves it.
    pub session_deadline: Time,
    pub rebalance_deadline: Option<Time>,
}

/// One member of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupMember {
    pub id: String,
    /// `group.instance.id`: a static member.
    pub instance: Option<String>,
    pub client_id: String,
    /// As Kafka writes it: `/127.0.0.1`.
    pub host: String,
    /// The member's own protocol. A KIP-848 group may also have classic members.
    pub protocol: GroupType,
    /// The topics it subscribes to.
    pub subscribed: Vec<String>,
    /// Its assigned partitions, by topic.
    pub assigned: Vec<TopicPartitions>,
    pub session_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    /// The member epoch, or the generation in a classic group.
    pub epoch: i32,
    /// Its progress towards its target assignment; `None` in a classic group.
    pub reconciliation: Option<MemberReconciliation>,
}

impl GroupMember {
    /// What it is assigned, and what it has not revoked yet.
    pub fn owned(&self) -> impl Iterator<Item = &TopicPartitions> {
        let revoking = self.reconciliation.iter().flat_map(|one| &one.revoking);
        self.assigned.iter().chain(revoking)
    }
}

/// A member's progress towards its target assignment (KIP-848).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReconciliation {
    /// Kafka's name: `STABLE`, `UNREVOKED_PARTITIONS`, `UNRELEASED_PARTITIONS`.
    pub state: String,
    /// The partitions that it owns and must revoke.
    pub revoking: Vec<TopicPartitions>,
    /// Its target assignment.
    pub target: Vec<TopicPartitions>,
}

/// Partitions of one topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicPartitions {
    pub topic: String,
    pub partitions: Vec<PartitionIndex>,
}

/// What a group has committed for one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffset {
    pub topic: String,
    pub partition: PartitionIndex,
    /// The next offset it wants to read.
    pub committed: Offset,
    pub leader_epoch: LeaderEpoch,
    pub metadata: String,
    pub at: Time,
}

/// One partition a group reads or has read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupLag<'a> {
    pub topic: &'a str,
    pub partition: PartitionIndex,
    /// The member that reads it.
    pub owner: Option<&'a GroupMember>,
    pub committed: Option<Offset>,
    pub log_start: Offset,
    /// The high watermark, up to which consumers can read, or the committed offset if the high watermark trails it.
    pub end: Offset,
}

/// Where the leader's log ends, or else the longest replica's; `None` if that is not known.
fn known_log_end(partition: &PartitionSnapshot) -> Option<Offset> {
    let leader = partition.leader.map(|leader| partition.replica(leader));
    let state = leader.flatten().map(|replica| replica.state);
    let is_out = matches!(state, Some(ReplicaState::Offline | ReplicaState::Failed));
    if leader.is_some() && !is_out {
        return Some(partition.log_end);
    }

    let ends = partition.replicas.iter().map(|replica| replica.log_end);
    let are_known = ends.clone().all(|end| end >= Offset::ZERO);
    are_known.then(|| ends.max()).flatten()
}

impl<'a> GroupLag<'a> {
    /// The lag of an offset in a partition, without an owner.
    ///
    /// An offset is beyond the end only if the leader's log is known to end before it. The high watermark does not show
    /// that: a new leader begins with an older one, which stands still while too few replicas are in sync.
    pub fn new(
        topic: &'a str,
        partition: &PartitionSnapshot,
        committed: Option<Offset>,
    ) -> GroupLag<'a> {
        let log_end = known_log_end(partition);
        let reached = committed.filter(|offset| log_end.is_none_or(|end| *offset <= end));
        let high_watermark = partition.high_watermark;

        GroupLag {
            topic,
            partition: partition.index,
            owner: None,
            // Clients read a negative offset as none.
            committed: committed.filter(|offset| *offset >= Offset::ZERO),
            log_start: partition.log_start,
            end: reached.map_or(high_watermark, |offset| offset.max(high_watermark)),
        }
    }

    /// The high watermark minus the committed offset, as Kafka's tools compute lag. `None` without a committed offset,
    /// and with one beyond the end of the leader's log.
    pub fn lag(&self) -> Option<i64> {
        Some(self.end - self.committed?).filter(|lag| *lag >= 0)
    }

    /// The offsets that the group has yet to read. `None` without a committed offset.
    pub fn unread_offsets(&self) -> Option<Range<Offset>> {
        Some(self.committed?.max(self.log_start)..self.end)
    }

    /// The offsets after the committed one that were deleted. `None` without a committed offset.
    pub fn deleted_offsets(&self) -> Option<Range<Offset>> {
        Some(self.committed?..self.log_start.min(self.end))
    }

    /// The lag without the offsets that have been deleted: the most that the group can still receive.
    pub fn to_receive(&self) -> Option<i64> {
        Some((self.end - self.committed?.max(self.log_start)).max(0))
    }

    /// How many offsets after the committed one were deleted before the group read them.
    pub fn deleted(&self) -> Option<i64> {
        Some((self.log_start.min(self.end) - self.committed?).max(0))
    }
}

impl GroupSnapshot {
    pub fn typed_state(&self) -> GroupState {
        GroupState::from_name(&self.state)
    }

    pub fn is_stable(&self) -> bool {
        self.typed_state() == GroupState::Stable
    }

    /// Whether they differ at most in when their offsets were committed. An idle consumer may commit the same ones again.
    pub fn equals_besides_commit_times(&self, other: &GroupSnapshot) -> bool {
        let mut aligned = self.clone();
        for (offset, other) in aligned.offsets.iter_mut().zip(&other.offsets) {
            offset.at = other.at;
        }
        aligned == *other
    }

    /// When its state last changed. A group that only commits offsets has never changed its state.
    pub fn changed(&self) -> Option<Time> {
        (self.since.as_ms() > 0).then_some(self.since)
    }

    /// The member that a partition is assigned to, or that has not revoked it yet.
    pub fn owner(&self, topic: &str, partition: PartitionIndex) -> Option<&GroupMember> {
        let owns = |member: &&GroupMember| {
            let mut owned = member.owned();
            owned.any(|a| a.topic == topic && a.partitions.contains(&partition))
        };
        self.members.iter().find(owns)
    }

    /// Whether its members read other topics, and not this one. Offsets outlive a subscription, so they name a group's
    /// topics only while no member does.
    pub fn reads_only_other_topics(&self, topic: &str) -> bool {
        let topics = self.members.iter().flat_map(|member| {
            let owned = member.owned().map(|owned| &owned.topic);
            member.subscribed.iter().chain(owned)
        });
        let mut topics = topics.peekable();
        topics.peek().is_some() && topics.all(|name| name != topic)
    }

    /// What is committed for a partition.
    pub fn offset(&self, topic: &str, partition: PartitionIndex) -> Option<&GroupOffset> {
        let key = |offset: &GroupOffset| (offset.topic.as_str() == topic, offset.partition);
        self.offsets.iter().find(|o| key(o) == (true, partition))
    }

    /// The offset that an open transaction will commit for a partition; the latest if there are several.
    pub fn pending_offset(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<&crate::PendingOffset> {
        let mut newest = self.pending.iter().rev();
        newest.find(|one| one.topic == topic && one.partition == partition)
    }

    /// The lag of the group's committed offset in a partition, without an owner.
    ///
    /// The coordinator and the leader report at different moments, so a commit can be newer than the high watermark.
    /// Where the deliveries show that, the log is taken to reach the committed offset. The survey of a remote cluster
    /// holds such a commit back until it has read the high watermark again.
    pub fn lag_in<'a>(
        &self,
        snapshot: &ClusterSnapshot,
        topic: &'a str,
        partition: &PartitionSnapshot,
        committed: Option<Offset>,
    ) -> GroupLag<'a> {
        let lag = GroupLag::new(topic, partition, committed);
        let Some(ahead) = committed.filter(|committed| *committed > lag.end) else {
            return lag;
        };

        let is_reported_together = partition.leader == Some(self.coordinator);
        let known = (snapshot.deliveries).partition(&self.group, topic, partition.index);
        let is_end_older =
            !is_reported_together && known.is_some_and(|known| !known.is_commit_beyond_end);
        let end = if is_end_older { ahead } else { lag.end };
        GroupLag { end, ..lag }
    }

    /// The lag of every partition of the topics that it subscribes to, or in which it has a partition or a committed or
    /// pending offset, sorted by topic and partition. Deleted topics are left out, as are the partitions of a remote
    /// cluster whose offsets are not known yet.
    pub fn lags<'a>(&'a self, snapshot: &'a ClusterSnapshot) -> Vec<GroupLag<'a>> {
        let mut owners = std::collections::BTreeMap::new();
        for member in &self.members {
            for owned in member.owned() {
                for partition in &owned.partitions {
                    owners.insert((owned.topic.as_str(), *partition), member);
                }
            }
        }
        let committed = self.offsets.iter();
        let committed: std::collections::BTreeMap<_, _> = committed
            .map(|o| ((o.topic.as_str(), o.partition), o.committed))
            .collect();

        let placed = owners.keys().chain(committed.keys());
        let pending = self.pending.iter().map(|pending| pending.topic.as_str());
        let subscribed = self.members.iter().flat_map(|member| &member.subscribed);
        let mut topics = std::collections::BTreeSet::from_iter(placed.map(|(topic, _)| *topic));
        topics.extend(pending.chain(subscribed.map(String::as_str)));
        let keys = topics.into_iter().flat_map(|name| {
            let topic = snapshot.topic(name).into_iter();
            let partitions = topic.flat_map(|topic| &topic.partitions);
            partitions.map(move |partition| (name, partition.index))
        });

        let one = |(topic, partition): (&'a str, PartitionIndex)| {
            let shown = snapshot
                .partition(topic, partition)
                .filter(|shown| shown.reported > DetailLevel::Placement)?;
            Some(GroupLag {
                owner: owners.get(&(topic, partition)).copied(),
                ..self.lag_in(
                    snapshot,
                    topic,
                    shown,
                    committed.get(&(topic, partition)).copied(),
                )
            })
        };
        keys.filter_map(one).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_counts_offsets_and_what_is_received_begins_at_the_log_start() {
        let reads = |committed| GroupLag {
            topic: "t",
            partition: PartitionIndex(0),
            owner: None,
            committed,
            log_start: Offset(4_000),
            end: Offset(5_000),
        };
        let told = |committed: Option<i64>| {
            let reads = reads(committed.map(Offset));
            (reads.lag(), reads.to_receive(), reads.deleted())
        };
        assert_eq!(told(Some(4_200)), (Some(800), Some(800), Some(0)));
        assert_eq!(told(Some(1_000)), (Some(4_000), Some(1_000), Some(3_000)));
        // The committed offset is beyond the end after records were lost, so there is no lag.
        assert_eq!(told(Some(6_000)), (None, Some(0), Some(0)));
        assert_eq!(told(None), (None, None, None));
    }

    #[test]
    fn a_commit_is_beyond_the_end_only_if_the_leaders_log_ends_before_it() {
        for (leader_state, committed, expected) in [
            (Some(ReplicaState::Leader), 80, Some(10)),
            (Some(ReplicaState::Leader), 95, Some(0)),
            (Some(ReplicaState::Leader), 100, Some(0)),
            (Some(ReplicaState::Leader), 101, None),
            (Some(ReplicaState::Offline), 101, Some(0)),
            (Some(ReplicaState::Failed), 101, Some(0)),
            (None, 80, Some(10)),
            (None, 101, Some(0)),
        ] {
            let replica = crate::ReplicaSnapshot {
                state: leader_state.unwrap_or(ReplicaState::Follower),
                ..crate::ReplicaSnapshot::unknown(BrokerId(1))
            };
            let partition = PartitionSnapshot {
                leader: leader_state.map(|_| replica.broker),
                replicas: vec![replica],
                high_watermark: Offset(90),
                log_end: Offset(100),
                ..PartitionSnapshot::default()
            };

            let lag = GroupLag::new("t", &partition, Some(Offset(committed)));
            assert_eq!(lag.lag(), expected, "{committed} with {leader_state:?}");
        }
    }

    #[test]
    fn without_a_leader_a_commit_is_beyond_the_end_if_no_replica_reaches_it() {
        let replica = |(broker, end)| crate::ReplicaSnapshot {
            log_end: Offset(end),
            ..crate::ReplicaSnapshot::unknown(BrokerId(broker))
        };
        let partition = PartitionSnapshot {
            replicas: [(1, 90), (2, 100)].map(replica).into(),
            high_watermark: Offset(90),
            ..PartitionSnapshot::default()
        };

        let lag = |committed| GroupLag::new("t", &partition, Some(Offset(committed))).lag();
        assert_eq!([100, 101].map(lag), [Some(0), None]);
    }
}
