//! Plans a reassignment that gives more replicas to the partitions that have only one.
//!
//! Every partition keeps its replica, and so its leader. Internal topics are included, because a group cannot commit
//! while its partition of `__consumer_offsets` is offline. A partition with two replicas has them on purpose, and stays.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, PartitionIndex};
use klar_model::{BrokerSnapshot, ClusterSnapshot, Command};

use crate::MAX_SPREAD_MOVES;

/// The replication factor that is usual in production.
const USUAL_REPLICATION_FACTOR: usize = 3;

/// The new replicas of all partitions that have only one; none in a cluster of one broker.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ReplicationPlan {
    /// The replicas of each partition afterwards, the present one first. The user's topics come first, and there are at
    /// most [`MAX_SPREAD_MOVES`] partitions.
    pub assignments: Vec<(String, PartitionIndex, Vec<BrokerId>)>,
    /// The partitions that a further plan must take care of.
    pub partitions_left: usize,
    /// The brokers that are down or fenced, although they have a log to copy or get a new replica.
    pub awaited_brokers: BTreeSet<BrokerId>,
    /// The number of bytes that the new replicas copy.
    pub bytes: u64,
}

impl ReplicationPlan {
    /// The number of replicas that a plan gives each partition: three, or one on every broker of a smaller cluster.
    pub fn replication_factor(snapshot: &ClusterSnapshot) -> usize {
        snapshot.brokers.len().min(USUAL_REPLICATION_FACTOR)
    }

    pub fn new(snapshot: &ClusterSnapshot) -> ReplicationPlan {
        let mut plan = ReplicationPlan::default();
        let factor = ReplicationPlan::replication_factor(snapshot);
        if factor < 2 {
            return plan;
        }
        let mut loads = BTreeMap::new();
        for replica in snapshot.partitions().flat_map(|one| &one.replicas) {
            *loads.entry(replica.broker).or_default() += 1;
        }
        let mut topics: Vec<_> = snapshot.topics.iter().collect();
        topics.sort_by_key(|topic| topic.internal);
        for topic in topics {
            for partition in &topic.partitions {
                let [only] = partition.replicas.as_slice() else {
                    continue;
                };
                if plan.assignments.len() == MAX_SPREAD_MOVES {
                    plan.partitions_left += 1;
                    continue;
                }
                let replicas = choose_replicas(snapshot, only.broker, factor, &mut loads);
                plan.bytes += partition.bytes * (replicas.len() as u64 - 1);
                let is_in_use = |id| snapshot.broker(id).is_some_and(BrokerSnapshot::is_in_use);
                let awaited = replicas.iter().filter(|id| !is_in_use(**id));
                plan.awaited_brokers.extend(awaited);
                plan.assignments
                    .push((topic.name.clone(), partition.index, replicas));
            }
        }
        plan
    }

    /// The command that starts all copies.
    pub fn command(&self) -> Command {
        Command::ReassignPartitions {
            assignments: self.assignments.clone(),
        }
    }
}

/// Adds brokers to `first` until there are `factor`. It prefers, in this order, a broker that is in use, one in another
/// rack, and the one with the fewest replicas.
fn choose_replicas(
    snapshot: &ClusterSnapshot,
    first: BrokerId,
    factor: usize,
    loads: &mut BTreeMap<BrokerId, usize>,
) -> Vec<BrokerId> {
    let rack = |id| snapshot.broker(id)?.setting("broker.rack");
    // Counting on from the leader gives each broker's partitions another successor.
    let after_first = |id: BrokerId| (id < first, id);
    let mut replicas = vec![first];
    while replicas.len() < factor {
        let others = snapshot.brokers.iter();
        let others = others.filter(|broker| !replicas.contains(&broker.id));
        let Some(next) = others.min_by_key(|broker| {
            let shares_rack = replicas.iter().any(|id| rack(*id) == rack(broker.id));
            let load = loads.get(&broker.id).copied().unwrap_or(0);
            (
                !broker.is_in_use(),
                shares_rack,
                load,
                after_first(broker.id),
            )
        }) else {
            break;
        };
        *loads.entry(next.id).or_default() += 1;
        replicas.push(next.id);
    }
    replicas.sort_by_key(|id| after_first(*id));
    replicas
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klar_model::{BrokerState, PartitionSnapshot, ReplicaSnapshot, TopicSnapshot};

    use super::*;

    /// Adds a topic whose replicas are assigned round-robin.
    fn add_topic(snapshot: &mut ClusterSnapshot, name: &str, partitions: i32, factor: i32) {
        let brokers = snapshot.brokers.len() as i32;
        let partition = |index: i32| PartitionSnapshot {
            index: PartitionIndex(index),
            replicas: (0..factor)
                .map(|nth| ReplicaSnapshot::unknown(BrokerId((index + nth) % brokers + 1)))
                .collect(),
            bytes: 100,
            ..PartitionSnapshot::default()
        };
        snapshot.topics.push(Arc::new(TopicSnapshot {
            name: name.into(),
            internal: name.starts_with("__"),
            partitions: (0..partitions).map(partition).collect(),
            ..TopicSnapshot::default()
        }));
    }

    fn cluster(brokers: i32, partitions: i32) -> ClusterSnapshot {
        let brokers = (1..=brokers).map(BrokerId).map(BrokerSnapshot::running);
        let mut snapshot = ClusterSnapshot {
            brokers: brokers.collect(),
            ..ClusterSnapshot::default()
        };
        add_topic(&mut snapshot, "orders", partitions, 1);
        snapshot
    }

    fn replicas(snapshot: &ClusterSnapshot) -> Vec<Vec<i32>> {
        let all = ReplicationPlan::new(snapshot).assignments.into_iter();
        all.map(|(.., ids)| ids.iter().map(|id| id.0).collect())
            .collect()
    }

    #[test]
    fn partitions_keep_their_leader_and_get_as_many_replicas_as_the_cluster_allows() {
        assert_eq!(ReplicationPlan::new(&cluster(1, 3)).assignments, []);
        assert_eq!(replicas(&cluster(2, 2)), [[1, 2], [2, 1]]);
        assert_eq!(replicas(&cluster(3, 3)), [[1, 2, 3], [2, 3, 1], [3, 1, 2]]);
        assert_eq!(ReplicationPlan::new(&cluster(3, 3)).bytes, 600);
    }

    #[test]
    fn five_brokers_share_the_new_replicas() {
        let all = replicas(&cluster(5, 10)).concat();
        assert_eq!(all.len(), 30);
        for broker in 1..=5 {
            let held = all.iter().filter(|id| **id == broker).count();
            assert!((5..=7).contains(&held), "{broker} in {all:?}");
        }
    }

    #[test]
    fn a_broker_that_is_down_is_awaited_only_where_no_other_will_do() {
        for (brokers, down, is_awaited) in [(3, 1, true), (3, 3, true), (5, 1, true), (5, 2, false)]
        {
            let mut snapshot = cluster(brokers, 1);
            snapshot.brokers[down as usize - 1].state = BrokerState::Killed;
            let awaited = ReplicationPlan::new(&snapshot).awaited_brokers;
            let expected = BTreeSet::from_iter(is_awaited.then_some(BrokerId(down)));
            assert_eq!(awaited, expected, "{down} of {brokers}");
            assert_eq!(replicas(&snapshot)[0].len(), 3);
        }
    }

    #[test]
    fn replicas_go_to_other_racks() {
        let mut snapshot = cluster(5, 1);
        for (broker, rack) in snapshot.brokers.iter_mut().zip(["a", "a", "b", "b", "c"]) {
            let setting = ("broker.rack".to_owned(), rack.to_owned(), false);
            broker.settings.push(setting);
        }
        assert_eq!(replicas(&snapshot), [[1, 3, 5]]);
    }

    #[test]
    fn internal_topics_come_last_and_replicated_ones_stay() {
        let mut snapshot = cluster(3, 1);
        add_topic(&mut snapshot, "__consumer_offsets", 600, 1);
        add_topic(&mut snapshot, "payments", 3, 2);
        snapshot.topics.sort_by(|a, b| a.name.cmp(&b.name));
        let plan = ReplicationPlan::new(&snapshot);
        let mut topics: Vec<&str> = plan.assignments.iter().map(|one| &*one.0).collect();
        topics.dedup();
        assert_eq!(topics, ["orders", "__consumer_offsets"]);
        assert_eq!(plan.assignments.len(), MAX_SPREAD_MOVES);
        assert_eq!(plan.partitions_left, 101);
    }
}
