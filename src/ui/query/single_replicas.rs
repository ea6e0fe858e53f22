//! Partitions that have only one replica, and so go offline with their broker: how many there are, and what to say.

use std::sync::Arc;

use klar_base::ids::BrokerId;
use klar_model::{ClusterSnapshot, PartitionSnapshot, TopicSnapshot};

use crate::format;
use crate::partition_stats::PartitionStats;

pub fn has_single_replica(partition: &PartitionSnapshot) -> bool {
    partition.replicas.len() == 1
}

/// The topics with such a partition, internal ones included.
pub fn topics(stats: &PartitionStats) -> impl Iterator<Item = &Arc<TopicSnapshot>> {
    stats.topics_with(|topic| topic.has_single_replica)
}

/// Whether such a partition is offline.
pub fn is_any_offline(stats: &PartitionStats) -> bool {
    let mut both = stats.topics_with(|one| one.has_single_replica && one.problems.offline > 0);
    both.next().is_some()
}

/// What a failure would do to these topics; `None` if there are none.
pub fn risk_sentence(stats: &PartitionStats) -> Option<String> {
    let users: Vec<_> = topics(stats).filter(|topic| !topic.internal).collect();
    let (subject, their) = match users.as_slice() {
        [] => (format!("{} has", topics(stats).next()?.name), "its"),
        [only] => (format!("{} has", only.name), "its"),
        all => (
            format!("{} topics have", format::count(all.len() as u64)),
            "their",
        ),
    };
    Some(format!(
        "{subject} only one replica. If you kill a broker, {their} partitions there go offline."
    ))
}

/// What killing this broker would take offline; `None` if every partition on it has another replica.
pub fn kill_warning(stats: &PartitionStats, broker: BrokerId) -> Option<String> {
    let users = topics(stats).filter(|topic| !topic.internal);
    let partitions = users.flat_map(|topic| &topic.partitions);
    let held = partitions.filter(|one| has_single_replica(one) && one.replica(broker).is_some());
    let held = held.count() as u64;
    let partitions = format::pluralize(held, "partition");
    (held > 0).then(|| format!("Takes {partitions} offline, of which no other broker has a copy"))
}

/// Says that replicas alone give no failover, if the controller quorum does not survive every broker's failure.
pub fn quorum_caveat(snapshot: &ClusterSnapshot) -> Option<String> {
    let limit = match snapshot.voters().as_slice() {
        [only] => format!(
            "Broker {only} is the only controller, so no leader can be elected while it is down."
        ),
        [_, _] => {
            "A majority of two controllers is both, so no leader can be elected while one is down."
                .to_owned()
        }
        _ => return None,
    };
    Some(format!(
        "{limit} A cluster that starts with three brokers survives the failure of any one."
    ))
}
