//! Decides whether a partition can be written and read right now.
//!
//! The metadata alone does not say so: it names a dead broker as the leader until the controller has fenced it, and it
//! knows nothing of cut links. Every count and sentence about unavailable partitions comes from here, so that they agree.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, PartitionIndex};
use klar_model::{
    BrokerState, ClusterSnapshot, PartitionSnapshot, ReplicaState, TopicSnapshot, WaitReason,
};

/// Whether a partition serves clients and, if it does not, why.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum PartitionAvailability {
    Available,
    /// It has no leader, or its leader is down, paused or fenced. Only a fenced one may still serve its old clients.
    Offline,
    /// Producers are waiting at this broker, which does not know that it is no longer the leader.
    StaleLeader(BrokerId),
    /// The ISR is smaller than `min.insync.replicas` and than the replica set, so writes with acks=all are rejected.
    UnderMinIsr,
    /// This follower is in the ISR but cannot fetch, so writes with acks=all wait.
    UnreachableFollower(BrokerId),
    /// No follower fetches, so writes with acks=all wait.
    ReplicationFrozen,
    /// The disk of this leader or in-sync follower is full or gone, so writes are rejected or wait.
    UnwritableDisk(BrokerId),
}

impl PartitionAvailability {
    /// Whether the partition can be read, but writes with acks=all are rejected or wait.
    pub fn blocks_writes(self) -> bool {
        !matches!(self, Self::Available | Self::Offline)
    }
}

/// Everything outside a topic that its availability depends on. While this stays equal, so does the availability of an
/// unchanged topic.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct AvailabilityCheck {
    /// The brokers that serve no partition.
    down: BTreeSet<BrokerId>,
    /// The brokers whose disk takes no records.
    unwritable: BTreeSet<BrokerId>,
    /// The links that are cut in either direction, the lower id first.
    cut: BTreeSet<(BrokerId, BrokerId)>,
    stale_leaders: BTreeMap<String, BTreeMap<PartitionIndex, BrokerId>>,
    is_replication_frozen: bool,
}

impl AvailabilityCheck {
    pub fn new(snapshot: &ClusterSnapshot) -> AvailabilityCheck {
        // A remote broker that klar cannot reach may still serve other clients.
        if snapshot.remote.is_some() {
            return AvailabilityCheck::default();
        }
        // Without a controller, the metadata may still name a broker as the leader that has restarted and is fenced.
        let down = snapshot.brokers.iter().filter(|one| {
            !matches!(one.state, BrokerState::Running | BrokerState::Stopping)
                || one.registration.is_some_and(|known| known.fenced)
        });
        let unwritable = (snapshot.brokers.iter()).filter(|one| one.disk_problem.is_some());
        let cut = snapshot.links.iter().filter(|link| link.cut);
        AvailabilityCheck {
            down: down.map(|broker| broker.id).collect(),
            unwritable: unwritable.map(|broker| broker.id).collect(),
            cut: cut.map(|link| ordered(link.from, link.to)).collect(),
            stale_leaders: stale_leaders(snapshot),
            is_replication_frozen: snapshot.pace.replication_frozen,
        }
    }

    /// Each partition of the topic with its availability.
    pub fn partitions<'a>(
        &'a self,
        topic: &'a TopicSnapshot,
    ) -> impl Iterator<Item = (&'a PartitionSnapshot, PartitionAvailability)> {
        let min_isr = topic.min_insync_replicas();
        let stale_leaders = self.stale_leaders.get(&topic.name);
        topic.partitions.iter().map(move |partition| {
            let stale_leader = stale_leaders.and_then(|all| all.get(&partition.index));
            (partition, self.check(partition, min_isr, stale_leader))
        })
    }

    /// Whether the partition has no working leader.
    pub fn is_offline(&self, partition: &PartitionSnapshot) -> bool {
        partition.leader.is_none_or(|leader| {
            let state = partition.replica(leader).map(|replica| replica.state);
            self.down.contains(&leader) || state == Some(ReplicaState::Failed)
        })
    }

    fn check(
        &self,
        partition: &PartitionSnapshot,
        min_isr: usize,
        stale_leader: Option<&BrokerId>,
    ) -> PartitionAvailability {
        let Some(leader) = partition.leader.filter(|_| !self.is_offline(partition)) else {
            return PartitionAvailability::Offline;
        };
        let cannot_fetch =
            |id: &&BrokerId| self.down.contains(id) || self.cut.contains(&ordered(leader, **id));
        let mut writers = std::iter::once(&leader).chain(&partition.isr);
        if let Some(broker) = writers.find(|id| self.unwritable.contains(id)) {
            PartitionAvailability::UnwritableDisk(*broker)
        } else if partition.isr.len() < min_isr.min(partition.replicas.len()) {
            PartitionAvailability::UnderMinIsr
        } else if let Some(broker) = stale_leader {
            PartitionAvailability::StaleLeader(*broker)
        } else if let Some(follower) = partition.isr.iter().find(cannot_fetch) {
            PartitionAvailability::UnreachableFollower(*follower)
        } else if self.is_replication_frozen && partition.isr.len() > 1 {
            PartitionAvailability::ReplicationFrozen
        } else {
            PartitionAvailability::Available
        }
    }
}

fn ordered(a: BrokerId, b: BrokerId) -> (BrokerId, BrokerId) {
    (a.min(b), a.max(b))
}

/// Finds the brokers that hold a produce request for a partition that another broker leads by now.
fn stale_leaders(
    snapshot: &ClusterSnapshot,
) -> BTreeMap<String, BTreeMap<PartitionIndex, BrokerId>> {
    let mut found = BTreeMap::<String, BTreeMap<_, _>>::new();
    for request in &snapshot.in_flight {
        if request.waits_for != WaitReason::Replicas || !request.api.starts_with("Produce") {
            continue;
        }
        for (topic, index) in &request.partitions {
            let leader = snapshot.partition(topic, *index).and_then(|one| one.leader);
            if leader.is_some_and(|leader| leader != request.to) {
                let partitions = found.entry(topic.clone()).or_default();
                partitions.insert(*index, request.to);
            }
        }
    }
    found
}
