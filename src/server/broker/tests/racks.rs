//! Racks: each broker's own, the placement of replicas, and consumers that fetch from a follower (KIP-392).

use std::collections::BTreeSet;

use klar_base::ids::BrokerId;
use klar_broker::{BrokerSettings, RACKS_SETTING, ignored_with_reasons};
use klar_protocol::messages::fetch::{FetchRequest, FetchResponse, PartitionData};
use klar_protocol::{ApiKey, ErrorCode};

use crate::cluster::{Client, TestCluster};
use crate::rig::{ask, fetch_request, values};

const SELECTOR: &str = "replica.selector.class";

fn rack_of(broker: BrokerId) -> &'static str {
    ["a", "b", "c"][usize::try_from(broker.0 - 1).unwrap()]
}

fn racks(cluster: &mut TestCluster) -> Vec<String> {
    let brokers = cluster.metadata(BrokerId(1), "none").brokers.into_iter();
    brokers.filter_map(|broker| broker.rack).collect()
}

/// Three racks, and a topic with one record on all of them. Returns its leader and a follower.
fn with_a_record(settings: &[(&str, &str)]) -> (TestCluster, BrokerId, BrokerId) {
    let mut cluster = TestCluster::with_settings(&[&[(RACKS_SETTING, "a,b,c")], settings].concat());
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "t", 3);
    cluster.pass_ms(500);
    let leader = cluster.leader(BrokerId(1), "t").unwrap();
    assert_eq!(cluster.produce(leader, "t", &["first"]), (0, 0));
    cluster.pass_ms(10);
    (cluster, leader, BrokerId(leader.0 % 3 + 1))
}

fn long_poll(
    cluster: &mut TestCluster,
    at: BrokerId,
    rack: &str,
    offset: i64,
    isolation_level: i8,
) -> Client {
    let request = FetchRequest {
        rack_id: rack.to_owned(),
        max_wait_ms: 10_000,
        isolation_level,
        ..fetch_request("t", 0, offset)
    };
    let client = cluster.connect(at);
    cluster.post(client, ApiKey::Fetch, 12, |writer| {
        request.encode(writer, 12).unwrap()
    });
    client
}

fn response(cluster: &mut TestCluster, client: Client) -> PartitionData {
    let response = FetchResponse::decode(&mut cluster.body(client, ApiKey::Fetch, 12), 12);
    response.unwrap().responses.remove(0).partitions.remove(0)
}

/// The error, the preferred replica and the number of records in a response that must come at once.
fn fetch(cluster: &mut TestCluster, at: BrokerId, rack: &str, offset: i64) -> (i16, i32, usize) {
    let client = long_poll(cluster, at, rack, offset, 0);
    let data = response(cluster, client);
    let records = values(&data.records.unwrap_or_default().joined());
    (data.error_code, data.preferred_read_replica, records.len())
}

#[test]
fn brokers_take_racks_in_turn_and_replicas_are_spread_across_them() {
    let settings = [(RACKS_SETTING, "a, b"), ("broker.rack", "overridden")];
    let mut cluster = TestCluster::with_settings(&settings);
    cluster.grow(4);
    cluster.set_settings(&settings);
    cluster.start(BrokerId(4));
    cluster.wait_until_all_live();
    assert_eq!(racks(&mut cluster), ["a", "b", "a", "b"]);
    let own = ("broker.rack".to_owned(), "b".to_owned(), false);
    assert!(cluster.snapshot(BrokerId(4)).broker.settings.contains(&own));
    for name in ["t", "u", "v", "w", "x", "y"] {
        cluster.create(BrokerId(1), name, 2);
        cluster.pass_ms(50);
        let replicas = cluster.partition(BrokerId(1), name).unwrap().replica_nodes;
        let used: BTreeSet<i32> = replicas.iter().map(|id| id % 2).collect();
        assert_eq!(used.len(), 2, "{replicas:?}");
    }

    cluster.set_settings(&[(RACKS_SETTING, "a,b,c")]);
    cluster.stop(BrokerId(3));
    cluster.start(BrokerId(3));
    cluster.wait_for("the new rack", |cluster| {
        racks(cluster) == ["a", "b", "c", "b"]
    });
}

/// Cluster time is virtual here, so a fetch that had to wait for its timeout shows exactly.
#[test]
fn a_write_to_a_partition_that_followers_skip_is_replicated_at_once() {
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    for settings in [&[][..], &[(SELECTOR, selector)]] {
        let (mut cluster, ..) = with_a_record(settings);
        let names = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
        for name in names {
            cluster.create(BrokerId(1), name, 3);
        }
        cluster.pass_ms(5_000);
        for name in names {
            let leader = cluster.leader(BrokerId(1), name).unwrap();
            let sent = cluster.now;
            assert_eq!(cluster.produce(leader, name, &["v"]), (0, 0));
            assert!(cluster.now < sent.plus_ms(50), "{name}");
            cluster.pass_ms(30);
        }
    }
}

#[test]
fn bad_racks_and_other_selectors_are_refused() {
    for (name, value, why) in [
        (RACKS_SETTING, "a,,c", "such as a,b,c"),
        (RACKS_SETTING, "", "such as a,b,c"),
        (SELECTOR, "com.example.Nearest", "has only org.apache.kafka"),
    ] {
        let refused = BrokerSettings::new(BrokerId(1), [(name, value)]).unwrap_err();
        assert!(
            refused.name == name && refused.why.contains(why),
            "{refused}"
        );
    }
    assert_eq!(ignored_with_reasons([RACKS_SETTING, SELECTOR], false), []);
}

#[test]
fn the_leader_sends_a_consumer_to_an_in_sync_follower_in_its_rack() {
    let (mut cluster, leader, follower) = with_a_record(&[]);
    let rack = rack_of(follower);
    for offset in [0, 1] {
        assert_eq!(
            fetch(&mut cluster, leader, rack, offset),
            (0, follower.0, 0)
        );
    }
    for rack in [rack_of(leader), "elsewhere", ""] {
        assert_eq!(fetch(&mut cluster, leader, rack, 0), (0, -1, 1));
    }
    assert_eq!(fetch(&mut cluster, follower, rack, 0), (0, -1, 1));
    let out_of_range = ErrorCode::OffsetOutOfRange.code();
    assert_eq!(
        fetch(&mut cluster, follower, rack, 2),
        (out_of_range, -1, 0)
    );
    let not_leader = ErrorCode::NotLeaderOrFollower.code();
    assert_eq!(fetch(&mut cluster, follower, "", 0), (not_leader, -1, 0));

    cluster.kill(follower);
    cluster.wait_for("the follower leaves the ISR", |cluster| {
        cluster.partition(leader, "t").unwrap().isr_nodes.len() == 2
    });
    assert_eq!(fetch(&mut cluster, leader, rack, 0), (0, -1, 1));
}

#[test]
fn a_session_repeats_the_preferred_replica() {
    let (mut cluster, leader, follower) = with_a_record(&[]);
    let client = cluster.connect(leader);
    let mut request = fetch_request("t", 0, 1);
    request.rack_id = rack_of(follower).to_owned();
    for epoch in 0..3 {
        request.session_epoch = epoch;
        let response = ask!(cluster, client, Fetch, 12, request, FetchResponse);
        assert_eq!(
            response.responses[0].partitions[0].preferred_read_replica,
            follower.0
        );
        request.session_id = response.session_id;
    }
}

#[test]
fn without_a_selector_only_the_leader_serves() {
    let (mut cluster, leader, follower) = with_a_record(&[(SELECTOR, "")]);
    let (rack, not_leader) = (rack_of(follower), ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(fetch(&mut cluster, leader, rack, 0), (0, -1, 1));
    assert_eq!(fetch(&mut cluster, follower, rack, 0), (not_leader, -1, 0));
}

#[test]
fn a_follower_serves_a_record_as_soon_as_it_is_committed_and_no_sooner() {
    let (mut cluster, leader, follower) = with_a_record(&[]);
    let rack = rack_of(follower);
    let polls = [0, 1].map(|level| long_poll(&mut cluster, follower, rack, 1, level));
    let producer = cluster.connect(leader);
    cluster.write_unacked(producer, "t", &["second"]);
    // The record reaches the follower after 1 ms, and the leader learns that after 2 ms.
    cluster.pass_ms(2);
    let beyond = long_poll(&mut cluster, follower, rack, 2, 0);
    assert!(!polls.iter().any(|poll| cluster.has_response(*poll)));
    cluster.pass_ms(3);
    for poll in polls {
        let data = response(&mut cluster, poll);
        assert_eq!((data.high_watermark, data.last_stable_offset), (2, 2));
        assert_eq!(
            values(&data.records.unwrap().joined()),
            [(1, "second".to_owned())]
        );
    }
    assert!(!cluster.has_response(beyond));

    // Followers that know the high watermark go back to long polls.
    let before = cluster.snapshot(leader).totals.requests;
    cluster.pass_ms(1_000);
    assert!(cluster.snapshot(leader).totals.requests < before + 50);
}

#[test]
fn a_consumer_is_woken_by_each_step_of_the_high_watermark() {
    let (mut cluster, leader, _) = with_a_record(&[(SELECTOR, "")]);
    // The followers' waiting fetches take the first record, so the second one is committed a round later.
    for value in ["second", "third"] {
        let producer = cluster.connect(leader);
        cluster.write_unacked(producer, "t", &[value]);
    }
    cluster.pass_ms(3);
    let poll = long_poll(&mut cluster, leader, "", 2, 0);
    assert!(!cluster.has_response(poll));
    cluster.pass_ms(3);
    assert_eq!(response(&mut cluster, poll).high_watermark, 3);
}
