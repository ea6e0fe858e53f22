//! Time in which the brokers could not run, or waited for a busy disk, counts against none of them.

use klar_base::ids::BrokerId;
use klar_model::{Durability, EventKind};
use klar_protocol::ApiKey;
use klar_protocol::messages::init_producer_id::InitProducerIdRequest;

use crate::cluster::TestCluster;

/// Three brokers with the topic `orders`, its leader, and no events so far.
fn healthy() -> (TestCluster, BrokerId) {
    let mut cluster = TestCluster::new(3, Durability::Os);
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "orders", 3);
    cluster.pass_ms(1_000);
    let leader = cluster.leader(BrokerId(1), "orders").unwrap();
    cluster.emitted.clear();
    (cluster, leader)
}

pub fn failover_events(cluster: &TestCluster) -> Vec<&EventKind> {
    use EventKind::{BrokerFenced, ControllerChanged, IsrChanged, LeaderElected};
    let events = cluster.emitted.iter().map(|(_, kind)| kind);
    let is_failover = |kind: &&EventKind| {
        matches!(
            kind,
            BrokerFenced { .. }
                | ControllerChanged { .. }
                | IsrChanged { .. }
                | LeaderElected { .. }
        )
    };
    events.filter(is_failover).collect()
}

#[test]
fn a_stall_changes_no_controller_leader_or_isr() {
    for stall_ms in [300, 600, 2_000, 60_000, 8 * 3_600_000] {
        let (mut cluster, leader) = healthy();
        // Each stall begins at another point between two heartbeats, with a record that the followers lack.
        for before_ms in (1..=10).map(|step| 23 * step) {
            cluster.pass_ms(before_ms);
            let client = cluster.connect(leader);
            cluster.write_unacked(client, "orders", &["a"]);
            cluster.stall_ms(stall_ms);
        }
        cluster.pass_ms(5_000);
        let events = failover_events(&cluster);
        assert!(events.is_empty(), "{stall_ms} ms: {events:?}");
        assert_eq!(cluster.produce(leader, "orders", &["b"]), (0, 10));
    }
}

/// Milliseconds in which the brokers ran, from the kill of one until it is fenced.
fn running_ms_until_fenced(stall_ms: i64) -> i64 {
    let (mut cluster, _) = healthy();
    let controller = cluster.metadata(BrokerId(1), "orders").controller_id;
    cluster.kill(BrokerId(1 + controller % 3));
    let is_fenced = |kind: &&EventKind| matches!(kind, EventKind::BrokerFenced { .. });
    let steps = (1..200).find(|_| {
        cluster.stall_ms(stall_ms);
        cluster.pass_ms(10);
        failover_events(&cluster).iter().any(is_fenced)
    });
    10 * steps.expect("it is fenced")
}

#[test]
fn a_killed_broker_is_fenced_after_the_same_running_time_between_stalls() {
    assert_eq!(running_ms_until_fenced(0), 240);
    assert_eq!(running_ms_until_fenced(500), 240);
}

/// A broker sends its heartbeats and its other requests to the controller one at a time.
#[test]
fn a_broker_whose_request_waits_for_the_controllers_disk_is_not_fenced() {
    let (mut cluster, _) = healthy();
    let controller = cluster.metadata(BrokerId(1), "orders").controller_id;
    cluster.sync_ms = 1_200;
    let client = cluster.connect(BrokerId(1 + controller % 3));
    let request = InitProducerIdRequest {
        transactional_id: None,
        ..InitProducerIdRequest::default()
    };
    cluster.post(client, ApiKey::InitProducerId, 4, |writer| {
        request.encode(writer, 4).unwrap();
    });
    cluster.pass_ms(8_000);
    let events = failover_events(&cluster);
    assert!(events.is_empty(), "{events:?}");
}
