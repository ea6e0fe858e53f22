//! Finds the user's partitions whose leader a failover has displaced.

use klar_base::ids::BrokerId;
use klar_model::{ClusterSnapshot, Command, NamedPartition, PartitionSnapshot};

/// The preferred leader of a partition, which led it earlier and does not now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DisplacedLeader {
    pub partition: NamedPartition,
    pub broker: BrokerId,
    /// Whether it is in sync, so that it can be elected.
    pub is_ready: bool,
}

impl DisplacedLeader {
    pub fn election(&self) -> Command {
        Command::ElectLeader {
            topic: self.partition.0.clone(),
            partition: self.partition.1,
            broker: self.broker,
            unclean: false,
        }
    }
}

fn preferred_leader(partition: &PartitionSnapshot) -> Option<BrokerId> {
    partition.replicas.first().map(|replica| replica.broker)
}

/// The leaders that were displaced since `first`. A partition that prefers another broker by now is left out.
pub fn displaced_leaders<'a>(
    first: &'a ClusterSnapshot,
    now: &'a ClusterSnapshot,
) -> impl Iterator<Item = DisplacedLeader> + 'a {
    let topics = first.topics.iter().filter(|topic| !topic.internal);
    topics.flat_map(move |topic| {
        topic.partitions.iter().filter_map(move |was| {
            let is = now.partition(&topic.name, was.index)?;
            let broker = preferred_leader(was).filter(|id| was.leader == Some(*id))?;
            let is_displaced = is.leader != Some(broker) && preferred_leader(is) == Some(broker);
            let is_in_use = now.broker(broker)?.is_in_use();
            is_displaced.then(|| DisplacedLeader {
                partition: (topic.name.clone(), was.index),
                broker,
                is_ready: is_in_use && is.isr.contains(&broker),
            })
        })
    })
}
