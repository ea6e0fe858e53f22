//! Commands on several brokers, network splits, and how klar's own clients find their way out of one.

use klar_base::ids::{BrokerId, PartitionIndex};
use klar_cluster::{Cluster, ClusterConfig, ClusterError};
use klar_model::*;
use klar_testing::TIMEOUT;

use crate::steady::steady_cluster;

const FIRST: PartitionIndex = PartitionIndex(0);

fn on(cluster: &Cluster, brokers: &[i32], action: BrokerAction) -> Result<String, ClusterError> {
    let brokers = brokers.iter().copied().map(BrokerId).collect();
    Ok(cluster.run(Command::on_brokers(brokers, action))?.sentence)
}

/// Starts a producer and a group member on a topic with one partition, and waits until records flow.
fn start_clients(cluster: &Cluster, replicas: u32) -> Result<(), ClusterError> {
    let text = format!(
        "topic = [{{ name = 't', replication_factor = {replicas} }}]
         producer = [{{ topic = 't', key = '{{n}}', rate = 10, request_timeout_ms = 2000 }}]
         consumer = [{{ topic = 't', group = 'g', commit = 'never', request_timeout_ms = 2000 }}]"
    );
    let name = "clients".to_owned();
    let from = StartFrom::Text { name, text };
    cluster.run(Command::ApplyStart { from })?;
    cluster.wait_until("records flow", |now| now.consumers[0].records > 0)?;
    Ok(())
}

#[test]
fn a_split_cuts_only_the_links_across_it_and_ends_as_a_whole() -> Result<(), ClusterError> {
    let cluster = steady_cluster(5);
    assert_eq!(
        on(&cluster, &[5, 4], BrokerAction::IsolateFromClients)?,
        "Brokers 4 and 5 are cut off from the other brokers and from clients."
    );
    on(&cluster, &[4, 5], BrokerAction::IsolateFromClients)?;
    let split = cluster.snapshot()?;
    let is_cut_off = |kind: &&EventKind| matches!(kind, EventKind::BrokersCutOff { .. });
    let events = split.events.iter().map(|event| &event.kind);
    assert_eq!(events.filter(is_cut_off).count(), 1);
    let brokers = vec![BrokerId(4), BrokerId(5)];
    assert_eq!(split.splits, [NetworkSplit::new(brokers, true)]);
    assert_eq!(split.links.len(), 12);
    assert!(split.link(BrokerId(4), BrokerId(5)).is_none());

    // Another split outlasts the end of this one.
    on(&cluster, &[3], BrokerAction::Isolate)?;
    let broker = BrokerId(4);
    let done = cluster.run(Command::ReconnectBroker { broker })?;
    assert!(done.sentence.starts_with("Brokers 4 and 5 are connected"));
    let rest = cluster.snapshot()?;
    assert!(rest.is_isolated(BrokerId(3)) && !rest.is_cut_off(BrokerId(5)));
    assert_eq!((rest.splits.len(), rest.links.len()), (1, 8));

    let (a, b) = (BrokerId(3), BrokerId(1));
    cluster.run(Command::HealLink { a, b })?;
    assert_eq!(cluster.snapshot()?.splits, []);

    for refused in [&[][..], &[1, 9], &[1, 2, 3, 4, 5]] {
        assert!(on(&cluster, refused, BrokerAction::Isolate).is_err());
    }
    assert_eq!(cluster.snapshot()?.splits, []);
    Ok(())
}

#[test]
fn a_command_on_several_brokers_skips_those_that_need_none() -> Result<(), ClusterError> {
    let cluster = steady_cluster(5);
    let run = |brokers: &[i32], action| on(&cluster, brokers, action);

    assert_eq!(
        run(&[4, 5], BrokerAction::Pause)?,
        "Brokers 4 and 5 are paused."
    );
    assert_eq!(
        run(&[3, 4], BrokerAction::Resume)?,
        "Broker 4 is running again."
    );
    assert!(run(&[4, 9], BrokerAction::Kill).is_err());
    assert_eq!(
        run(&[4, 5], BrokerAction::Kill)?,
        "Brokers 4 and 5 are down."
    );
    assert!(run(&[4, 5], BrokerAction::Kill).is_err());

    run(&[3, 4, 5], BrokerAction::Restart)?;
    let snapshot = cluster.snapshot()?;
    let mut states = snapshot.brokers.iter().map(|broker| &broker.state);
    assert!(states.all(|state| *state == BrokerState::Running));
    let mut events = snapshot.events.iter();
    assert!(!events.any(|event| matches!(event.kind, EventKind::BrokerStopped { .. })));
    Ok(())
}

#[test]
fn own_clients_leave_a_leader_that_is_cut_off() -> Result<(), ClusterError> {
    for action in [BrokerAction::Isolate, BrokerAction::IsolateFromClients] {
        let config = ClusterConfig {
            brokers: Some(3),
            durability: Durability::Memory,
            ..ClusterConfig::temporary()
        };
        let cluster = Cluster::start(config)?.with_time_limit(TIMEOUT);
        start_clients(&cluster, 3)?;
        cluster.wait_until_in_sync()?;
        let old = cluster.leader("t", 0)?;

        on(&cluster, &[old.0], action)?;
        let before = cluster.snapshot()?;

        let has_moved = |routes: &ClientRoutes| {
            let broker = routes.partition("t", FIRST).and_then(|route| route.broker);
            broker.is_some_and(|broker| broker != old)
        };
        let after = cluster.wait_until("both clients use the new leader", |now| {
            let (producer, consumer) = (&now.producers[0], &now.consumers[0]);
            has_moved(&producer.routes)
                && has_moved(&consumer.routes)
                && producer.acked > before.producers[0].sent
                && consumer.records > before.producers[0].sent
        })?;
        assert_eq!(after.producers[0].failed, 0);
        assert_eq!(after.consumers[0].routes.short_timeout_ms(), Some(2_000));
    }
    Ok(())
}

#[test]
fn own_clients_use_added_partitions_at_once() -> Result<(), ClusterError> {
    let cluster = steady_cluster(1);
    start_clients(&cluster, 1)?;

    let name = "t".to_owned();
    cluster.run(Command::AddPartitions { name, total: 2 })?;

    // Their metadata would otherwise last for five minutes.
    cluster.wait_until("the new partition is written and read", |now| {
        let mut records = now.consumers[0].newest.iter();
        records.any(|record| record.partition != FIRST)
    })?;
    Ok(())
}
