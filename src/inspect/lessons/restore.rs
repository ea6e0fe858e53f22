//! Puts the brokers, links and groups of the user's cluster back after a *What if…* question.
//!
//! Faults that the user has added meanwhile end too, because nothing could be put back while they last.

use std::collections::BTreeSet;

use klar_base::ids::BrokerId;
use klar_model::{BrokerState, ClusterSnapshot, Command, ConsumerState, GroupState};

use crate::runner::NextStep;

/// Whether a consumer has neither ended nor begun to stop.
pub(crate) fn can_stop(state: ConsumerState) -> bool {
    matches!(state, ConsumerState::Running | ConsumerState::Paused)
}

/// Deletes a group with one of these names that did not exist in `first`. A group that other clients use is left alone.
pub fn remove_leftover_group(
    names: &BTreeSet<String>,
    first: &ClusterSnapshot,
    now: &ClusterSnapshot,
) -> Option<NextStep> {
    let is_new = |name: &&String| first.group(name).is_none() && first.share_group(name).is_none();
    names.iter().filter(is_new).find_map(|name| {
        let (is_empty, client_ids): (bool, Vec<&str>) = if let Some(group) = now.share_group(name) {
            let client_ids = group.members.iter().map(|one| one.client_id.as_str());
            (group.members.is_empty(), client_ids.collect())
        } else {
            let group = now.group(name)?;
            let client_ids = group.members.iter().map(|one| one.client_id.as_str());
            // A group without members may still be in a rebalance, waiting for one that asked for an id and never joined.
            let is_empty = group.members.is_empty() && group.typed_state() == GroupState::Empty;
            (is_empty, client_ids.collect())
        };
        if is_empty {
            let group = name.clone();
            return Some(NextStep::send(
                format!("deleting {name}"),
                Command::DeleteGroup { group },
            ));
        }
        // A consumer that was stopped while it joined never learned its member id, so only its client id matches.
        let is_leaving = |client_id: &str| {
            let consumers = now.consumers.iter().map(|one| (&one.client_id, one.state));
            let share_consumers = now.share_consumers.iter();
            let mut own = consumers.chain(share_consumers.map(|one| (&one.client_id, one.state)));
            own.any(|(id, state)| id == client_id && !can_stop(state))
        };
        // Sessions do not expire while time is paused.
        let are_all_leaving = client_ids.into_iter().all(is_leaving);
        (are_all_leaving && !now.pace.paused)
            .then(|| NextStep::wait(format!("waiting for the members of {name} to leave")))
    })
}

/// The next command that ends a fault which `first` did not have.
pub fn next_restore_command(first: &ClusterSnapshot, now: &ClusterSnapshot) -> Option<Command> {
    if now.pace.replication_frozen && !first.pace.replication_frozen {
        return Some(Command::ThawReplication);
    }

    let mut links = now.links.iter();
    if let Some(link) = links.find(|link| first.link(link.from, link.to).is_none()) {
        return Some(Command::HealLink {
            a: link.from,
            b: link.to,
        });
    }

    let ran = |id: BrokerId| {
        first
            .broker(id)
            .is_some_and(|broker| broker.state == BrokerState::Running)
    };
    let mut brokers = now.brokers.iter().filter(|broker| ran(broker.id));
    brokers.find_map(|broker| match broker.state {
        BrokerState::Paused => Some(Command::ResumeBroker { broker: broker.id }),
        BrokerState::Stopped | BrokerState::Killed | BrokerState::Crashed { .. } => {
            Some(Command::RestartBroker { broker: broker.id })
        }
        BrokerState::Starting | BrokerState::Running | BrokerState::Stopping => None,
    })
}

/// Whether brokers are still starting or stopping. Nothing can be removed until they finish.
pub fn is_settling(now: &ClusterSnapshot) -> bool {
    let mut states = now.brokers.iter().map(|broker| &broker.state);
    states.any(|state| matches!(state, BrokerState::Starting | BrokerState::Stopping))
}

/// The next command that removes one of the `added` brokers. A broker that has replicas stays.
pub fn next_broker_removal(added: &BTreeSet<BrokerId>, now: &ClusterSnapshot) -> Option<Command> {
    let is_needed = |id: BrokerId| {
        let mut partitions = now.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|partition| partition.replica(id).is_some())
    };
    let mut brokers = now.brokers.iter().filter(|one| added.contains(&one.id));
    brokers.find_map(|added| {
        let broker = added.id;
        match (&added.state, is_needed(broker)) {
            (BrokerState::Running, true) => None,
            (BrokerState::Running, false) => Some(Command::StopBroker { broker }),
            (BrokerState::Paused, _) => Some(Command::ResumeBroker { broker }),
            (_, true) => Some(Command::RestartBroker { broker }),
            (_, false) => Some(Command::RemoveBroker { broker }),
        }
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klar_model::{
        BrokerSnapshot, LinkSnapshot, PaceSnapshot, PartitionSnapshot, ReplicaSnapshot,
        TopicSnapshot,
    };

    use super::*;

    /// A cluster of brokers 1, 2 and so on in these states.
    fn cluster(states: &[BrokerState]) -> ClusterSnapshot {
        let broker = |(id, state): (i32, &BrokerState)| BrokerSnapshot {
            state: state.clone(),
            ..BrokerSnapshot::running(BrokerId(id))
        };
        ClusterSnapshot {
            brokers: (1..).zip(states).map(broker).collect(),
            ..ClusterSnapshot::default()
        }
    }

    const BROKER: BrokerId = BrokerId(2);

    #[test]
    fn brokers_run_again_as_they_did() {
        use BrokerState::*;
        let first = cluster(&[Running, Running, Killed]);
        let restart = Some(Command::RestartBroker { broker: BROKER });
        let crashed = Crashed {
            message: "disk".into(),
        };
        for (state, expected) in [
            (Killed, restart.clone()),
            (Stopped, restart.clone()),
            (crashed, restart),
            (Paused, Some(Command::ResumeBroker { broker: BROKER })),
            (Starting, None),
            (Running, None),
        ] {
            // A broker that was down before stays down.
            let now = cluster(&[Running, state.clone(), Killed]);
            assert_eq!(next_restore_command(&first, &now), expected, "{state:?}");
        }
    }

    #[test]
    fn nothing_is_removed_while_brokers_start() {
        use BrokerState::*;
        assert!(is_settling(&cluster(&[Running, Starting])));
        assert!(is_settling(&cluster(&[Stopping, Running])));
        assert!(!is_settling(&cluster(&[Running, Killed])));
    }

    #[test]
    fn replication_is_thawed_unless_it_was_frozen_before() {
        let frozen = ClusterSnapshot {
            pace: PaceSnapshot {
                replication_frozen: true,
                ..PaceSnapshot::default()
            },
            ..cluster(&[])
        };
        let thaw = Some(Command::ThawReplication);
        assert_eq!(next_restore_command(&cluster(&[]), &frozen), thaw);
        assert_eq!(next_restore_command(&frozen, &frozen), None);
    }

    #[test]
    fn only_links_that_were_healthy_are_healed() {
        let (a, b) = (BrokerId(1), BROKER);
        let link = LinkSnapshot {
            from: a,
            to: b,
            cut: true,
            delay_ms: 0,
        };
        let whole = cluster(&[]);
        let broken = ClusterSnapshot {
            links: vec![link],
            ..cluster(&[])
        };
        let heal = Some(Command::HealLink { a, b });
        assert_eq!(next_restore_command(&whole, &broken), heal);
        assert_eq!(next_restore_command(&broken, &broken), None);
    }

    #[test]
    fn an_added_broker_leaves_unless_it_has_replicas() {
        use BrokerState::*;
        let removal = |state: BrokerState, host: BrokerId| {
            let partition = PartitionSnapshot {
                replicas: vec![ReplicaSnapshot::unknown(host)],
                ..PartitionSnapshot::default()
            };
            let topic = TopicSnapshot {
                partitions: vec![partition],
                ..TopicSnapshot::default()
            };
            let now = ClusterSnapshot {
                topics: vec![Arc::new(topic)],
                ..cluster(&[Running, state, Running])
            };
            next_broker_removal(&BTreeSet::from([BROKER]), &now)
        };

        let broker = BROKER;
        let other = BrokerId(1);
        for (state, host, expected) in [
            (Running, other, Some(Command::StopBroker { broker })),
            (Stopped, other, Some(Command::RemoveBroker { broker })),
            (Killed, other, Some(Command::RemoveBroker { broker })),
            (Paused, other, Some(Command::ResumeBroker { broker })),
            (Running, broker, None),
            (Stopped, broker, Some(Command::RestartBroker { broker })),
        ] {
            let case = format!("{state:?}, {host}");
            assert_eq!(removal(state, host), expected, "{case}");
        }
    }
}
