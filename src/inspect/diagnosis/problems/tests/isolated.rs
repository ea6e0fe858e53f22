//! A producer with acks=all that stays on an isolated leader, and then resumes.

use super::*;
use crate::health::HealthState;

const ID: &str = "isolated-leader/shop/payments/1";

/// Broker 2 has taken `payments` over from broker 1, which is cut off. `shop` has appended records at broker 1.
fn isolated() -> ClusterSnapshot {
    let mut snapshot = system("payments");
    snapshot.groups.clear();
    snapshot.brokers = Vec::from_iter((1..=3).map(|id| BrokerSnapshot::running(BrokerId(id))));
    snapshot.splits = vec![NetworkSplit::new(vec![BrokerId(1)], false)];

    let partition = &mut Arc::make_mut(&mut snapshot.topics[0]).partitions[0];
    partition.leader = Some(BrokerId(2));
    partition.isr = vec![BrokerId(2)];
    partition.replicas[0].state = ReplicaState::Follower;
    partition.replicas[0].is_stale_leader = true;
    partition.replicas.push(ReplicaSnapshot {
        state: ReplicaState::Leader,
        leader_appends: Some(LeaderAppends::new(LeaderEpoch(1), Offset(50))),
        ..ReplicaSnapshot::unknown(BrokerId(2))
    });

    snapshot.connections = vec![producer(1, 0)];
    snapshot
}

/// A connection of `shop` on which this many records have just been acknowledged.
fn producer(broker: i32, records: u64) -> ConnectionSnapshot {
    let mut producer = connection(1);
    producer.broker = BrokerId(broker);
    producer.client_id = "shop".into();
    producer.contact.activity = ClientActivity::default();

    let activity = &mut producer.contact.activity;
    activity.on_produced(NOW, &"payments".into(), records, ProducerId::NONE);
    producer
}

fn timing_out() -> ClusterSnapshot {
    let mut snapshot = isolated();
    let activity = &mut snapshot.connections[0].contact.activity;
    for seconds in [13, 8, 3] {
        activity.on_refused(RequestRefusal {
            api: "Produce".into(),
            topic: Some("payments".into()),
            error: "REQUEST_TIMED_OUT".into(),
            kind: RefusalKind::Retriable,
            ..RequestRefusal::at(ago(seconds))
        });
    }
    snapshot
}

fn state(snapshot: &ClusterSnapshot) -> HealthState {
    HealthReport::of(snapshot, NOW, DiagnosisScope::External).progress[0].state
}

#[test]
fn a_write_that_keeps_waiting_at_an_isolated_leader_blocks_its_producer() {
    let mut snapshot = isolated();
    snapshot.in_flight = vec![InFlightRequest {
        from: Requester::Client(ConnectionId(1)),
        to: BrokerId(1),
        api: "Produce v10".into(),
        since: ago(4),
        waits_for: WaitReason::Replicas,
        times_out_at: None,
        partitions: vec![("payments".into(), PartitionIndex(0))],
    }];
    assert_healthy(&snapshot);

    snapshot.in_flight[0].since = ago(5);
    let problem = only(&snapshot);
    assert_eq!(problem.id, ID);
    assert_eq!(problem.title, "shop writes to isolated broker 1");
    assert!(problem.fix.contains("klar ctl reconnect 1"), "{problem:?}");
    assert_eq!(state(&snapshot), HealthState::Blocked);
}

#[test]
fn timeouts_at_an_isolated_leader_end_with_the_first_write_to_its_successor() {
    let mut snapshot = timing_out();
    assert_eq!(ids(&snapshot), [ID]);

    // The new leader has appended nothing, so this write went to another partition.
    snapshot.connections.push(producer(2, 1));
    assert_eq!(ids(&snapshot), [ID]);

    let partition = &mut Arc::make_mut(&mut snapshot.topics[0]).partitions[0];
    partition.replicas[1].leader_appends.as_mut().unwrap().end = Offset(51);
    assert_healthy(&snapshot);
    assert_eq!(state(&snapshot), HealthState::Working);
}

#[test]
fn timeouts_name_a_reconnected_broker_until_a_write_succeeds() {
    let mut snapshot = timing_out();
    snapshot.splits.clear();
    Arc::make_mut(&mut snapshot.topics[0]).partitions[0].replicas[0].is_stale_leader = false;
    let problem = only(&snapshot);
    assert_eq!(problem.title, "shop has its writes refused");
    assert!(problem.fix.starts_with("Broker 1 waited"), "{problem:?}");

    snapshot.connections.push(producer(2, 1));
    assert_healthy(&snapshot);
}
