//! Gives the user's partitions back to the leaders that a failover has displaced.

use klar_base::ids::BrokerId;
use klar_model::{BrokerState, ClusterSnapshot, Command, NamedPartition, PartitionSnapshot};

use crate::runner::NextStep;

pub const RETURNING_LEADERS: &str = "giving the partitions back to their leaders";

fn preferred_leader(partition: &PartitionSnapshot) -> Option<BrokerId> {
    partition.replicas.first().map(|replica| replica.broker)
}

pub fn is_led_by_preferred(partition: &PartitionSnapshot) -> bool {
    partition.leader == preferred_leader(partition)
}

/// The next step for the preferred leaders that led in `first` and are due. Other partitions keep their leaders.
pub fn return_leaders(
    first: &ClusterSnapshot,
    now: &ClusterSnapshot,
    is_due: impl Fn(&NamedPartition) -> bool,
    may_wait: bool,
) -> Option<NextStep> {
    let (mut election, mut are_all_displaced) = (None, true);
    for topic in now
        .topics
        .iter()
        .filter(|topic| !topic.internal && !now.pace.paused)
    {
        for is in topic
            .partitions
            .iter()
            .filter(|is| !is_led_by_preferred(is))
        {
            let was = first.partition(&topic.name, is.index);
            let leader = was
                .filter(|was| is_led_by_preferred(was))
                .and_then(|was| was.leader);
            let displaced = leader.filter(|id| {
                is_due(&(topic.name.clone(), is.index)) && preferred_leader(is) == Some(*id)
            });
            let Some(broker) = displaced.and_then(|id| now.broker(id)) else {
                are_all_displaced = false;
                continue;
            };

            if broker.is_in_use() && is.isr.contains(&broker.id) {
                election.get_or_insert_with(|| Command::ElectLeader {
                    topic: topic.name.clone(),
                    partition: is.index,
                    broker: broker.id,
                    unclean: false,
                });
            } else if may_wait
                && broker.state == BrokerState::Running
                && is_replication_unhindered(now)
            {
                return Some(NextStep::wait(format!(
                    "waiting for broker {} to catch up",
                    broker.id
                )));
            }
        }
    }

    // One rebalance serves any number of partitions, and also returns the coordinators.
    let command = election.map(|election| {
        if are_all_displaced {
            Command::RebalanceLeaders
        } else {
            election
        }
    })?;
    Some(NextStep::send(RETURNING_LEADERS, command))
}

fn is_replication_unhindered(now: &ClusterSnapshot) -> bool {
    let mut brokers = now.brokers.iter();
    now.links.is_empty()
        && !now.pace.replication_frozen
        && now.pace.slowdown <= 1
        && brokers
            .all(|broker| broker.state == BrokerState::Running && broker.disk_problem.is_none())
}
