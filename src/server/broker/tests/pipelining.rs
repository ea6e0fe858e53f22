//! Produce requests that arrive on a connection while an earlier one waits for the followers.

use klar_base::ids::BrokerId;
use klar_model::Durability;
use klar_protocol::messages::produce::{ProduceRequest, ProduceResponse};
use klar_protocol::{ApiKey, ErrorCode};

use crate::cluster::{Client, TestCluster};
use crate::rig::{batch, idempotent, produce_request};

/// Three brokers with the topic `t`, and a connection to its leader.
fn connected(durability: Durability) -> (TestCluster, Client) {
    let mut cluster = TestCluster::new(3, durability);
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "t", 3);
    cluster.pass_ms(200);
    let leader = cluster.leader(BrokerId(1), "t").unwrap();
    let client = cluster.connect(leader);
    (cluster, client)
}

fn request(cluster: &TestCluster, topic: &str) -> ProduceRequest {
    produce_request(topic, 0, Some(batch(cluster.now, &["v"])), -1)
}

fn post(cluster: &mut TestCluster, client: Client, request: &ProduceRequest) {
    cluster.post(client, ApiKey::Produce, 9, |writer| {
        request.encode(writer, 9).unwrap()
    });
}

fn may_read_ahead(cluster: &mut TestCluster, client: Client) -> bool {
    let mut may = false;
    cluster.with(client.0, |broker, _| may = broker.may_read_ahead(client.1));
    may
}

/// The error and the offset of each response that the client has got.
fn responses(cluster: &mut TestCluster, client: Client) -> Vec<(ErrorCode, i64)> {
    let mut found = Vec::new();
    while cluster.has_response(client) {
        let mut body = cluster.body(client, ApiKey::Produce, 9);
        let response = ProduceResponse::decode(&mut body, 9).unwrap();
        let partition = &response.responses[0].partition_responses[0];
        let error = ErrorCode::from_code_or_unknown(partition.error_code);
        found.push((error, partition.base_offset));
    }
    found
}

#[test]
fn five_requests_are_appended_at_once_and_acknowledged_in_order() {
    for durability in [Durability::Os, Durability::Batch] {
        let (mut cluster, client) = connected(durability);
        for sent in 1..=5 {
            cluster.write_unacked(client, "t", &["v"]);
            let has_room = sent < 5 || durability == Durability::Batch;
            assert_eq!(may_read_ahead(&mut cluster, client), has_room);
        }
        assert_eq!(responses(&mut cluster, client), []);
        // One request after the other would take five round trips of 2 ms.
        cluster.pass_ms(9);
        let acknowledged = [0, 1, 2, 3, 4].map(|offset| (ErrorCode::None, offset));
        assert_eq!(responses(&mut cluster, client), acknowledged);
    }
}

#[test]
fn with_slow_syncs_32_requests_share_them_and_all_replicas_sync_at_the_same_time() {
    let (mut cluster, client) = connected(Durability::Batch);
    cluster.sync_ms = 20;
    for sent in 1..=32 {
        cluster.write_unacked(client, "t", &["v"]);
        assert_eq!(may_read_ahead(&mut cluster, client), sent < 32);
    }
    cluster.pass_ms(19);
    assert_eq!(responses(&mut cluster, client), []);

    // The first record has each replica's first sync, and the others have the second.
    cluster.pass_ms(20);
    assert_eq!(responses(&mut cluster, client), [(ErrorCode::None, 0)]);
    cluster.pass_ms(20);
    assert_eq!(responses(&mut cluster, client).len(), 31);
}

#[test]
fn a_follower_that_syncs_each_fetch_takes_several_large_batches_at_once() {
    let (mut cluster, client) = connected(Durability::Batch);
    cluster.sync_ms = 20;
    let value = "v".repeat(900_000);
    for _ in 0..5 {
        cluster.write_unacked(client, "t", &[value.as_str()]);
    }

    // That is time for two syncs. Fetches of 1 MiB would need five.
    cluster.pass_ms(59);
    assert_eq!(responses(&mut cluster, client).len(), 5);
}

#[test]
fn with_flush_messages_of_1_an_ack_waits_for_the_syncs_of_the_followers() {
    let mut cluster = TestCluster::with_settings(&[("log.flush.interval.messages", "1")]);
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "t", 3);
    cluster.pass_ms(200);
    let leader = cluster.leader(BrokerId(1), "t").unwrap();
    let client = cluster.connect(leader);
    cluster.sync_ms = 20;

    // The followers begin their syncs later than the leader, once they have fetched the record.
    cluster.write_unacked(client, "t", &["v"]);
    cluster.pass_ms(20);
    assert_eq!(responses(&mut cluster, client), []);
    cluster.pass_ms(19);
    assert_eq!(responses(&mut cluster, client), [(ErrorCode::None, 0)]);
}

#[test]
fn an_error_waits_for_its_turn_and_ends_the_pipeline() {
    let (mut cluster, client) = connected(Durability::Os);
    cluster.write_unacked(client, "t", &["v"]);
    cluster.write_unacked(client, "unknown", &["v"]);
    assert!(!may_read_ahead(&mut cluster, client));
    assert_eq!(responses(&mut cluster, client), []);
    cluster.pass_ms(20);
    let expected = [
        (ErrorCode::None, 0),
        (ErrorCode::UnknownTopicOrPartition, -1),
    ];
    assert_eq!(responses(&mut cluster, client), expected);
}

#[test]
fn each_request_has_its_own_timeout_and_its_own_acknowledgement() {
    let (mut cluster, client) = connected(Durability::Os);
    let follower = BrokerId(client.0.0 % 3 + 1);
    cluster.kill(follower);
    for timeout_ms in [10, 30_000, 10] {
        let request = ProduceRequest {
            timeout_ms,
            ..request(&cluster, "t")
        };
        post(&mut cluster, client, &request);
    }
    cluster.pass_ms(20);
    assert_eq!(
        responses(&mut cluster, client),
        [(ErrorCode::RequestTimedOut, -1)]
    );
    cluster.pass_ms(5_000);
    assert_eq!(
        responses(&mut cluster, client),
        [(ErrorCode::None, 1), (ErrorCode::None, 2)]
    );
}

/// An isolated leader may get no other input, and its last snapshot would keep showing the request.
#[test]
fn a_request_that_times_out_makes_a_new_snapshot_due() {
    let (mut cluster, client) = connected(Durability::Os);
    let request = ProduceRequest {
        timeout_ms: 1,
        ..request(&cluster, "t")
    };
    post(&mut cluster, client, &request);

    cluster.with(client.0, |broker, now| {
        let before = broker.change_count();
        assert!(broker.wait_reason(client.1).is_some());
        broker.on_tick(now.plus_ms(1));
        assert_eq!(broker.wait_reason(client.1), None);
        assert!(broker.change_count() > before);
    });
}

#[test]
fn nothing_else_is_pipelined_and_a_closed_connection_leaves_nothing_behind() {
    let (mut cluster, (leader, _)) = connected(Durability::Os);
    let plain = request(&cluster, "t");
    let transactional_id = Some("txn".to_owned());
    for (acks, transactional_id) in [(0, None), (1, None), (-1, transactional_id)] {
        let client = cluster.connect(leader);
        post(&mut cluster, client, &plain);
        post(&mut cluster, client, &plain);
        let other = ProduceRequest {
            acks,
            transactional_id,
            ..plain.clone()
        };
        post(&mut cluster, client, &other);
        cluster.with(leader, |broker, _| {
            assert_eq!(broker.wait_reason(client.1), None, "it is closed");
            broker.check_invariants();
        });
    }
    assert_eq!(cluster.produce(leader, "t", &["last"]), (0, 6));
}

/// The records that the broker's open connections count as written.
fn written(cluster: &mut TestCluster, broker: BrokerId) -> u64 {
    let snapshot = cluster.snapshot(broker);
    let connections = snapshot.connections.iter();
    let produced = connections.flat_map(|connection| &connection.contact.activity.produced);
    produced.map(|topic| topic.records).sum()
}

#[test]
fn a_write_counts_for_its_connection_once_and_only_when_it_is_acknowledged() {
    for is_idempotent in [false, true] {
        let (mut cluster, client) = connected(Durability::Os);
        let records = if is_idempotent {
            idempotent(cluster.now(), 7, 0, 0, &["a", "b"])
        } else {
            batch(cluster.now(), &["a", "b"])
        };
        let mut request = produce_request("t", 0, Some(records), -1);

        // The followers need longer than this.
        request.timeout_ms = 0;
        post(&mut cluster, client, &request);
        cluster.pass_ms(20);
        let timed_out = [(ErrorCode::RequestTimedOut, -1)];
        assert_eq!(responses(&mut cluster, client), timed_out);
        assert_eq!(written(&mut cluster, client.0), 0);

        request.timeout_ms = 30_000;
        post(&mut cluster, client, &request);
        cluster.pass_ms(20);
        assert_eq!(responses(&mut cluster, client)[0].0, ErrorCode::None);
        assert_eq!(written(&mut cluster, client.0), 2);

        // As after a lost response. Without idempotence, nothing shows that this is a retry.
        post(&mut cluster, client, &request);
        cluster.pass_ms(20);
        let expected = if is_idempotent { 2 } else { 4 };
        assert_eq!(written(&mut cluster, client.0), expected);
    }
}
