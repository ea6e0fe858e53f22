//! `klar.strict` turns klar's conveniences off. The expected responses of a single broker are those of Apache Kafka 4.4.

use klar_base::ids::BrokerId;
use klar_model::Durability;
use klar_protocol::ErrorCode;
use klar_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use klar_protocol::messages::create_topics::{
    CreatableTopic, CreateTopicsRequest, CreateTopicsResponse,
};
use klar_protocol::messages::find_coordinator::FindCoordinatorResponse;
use klar_protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use klar_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use klar_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatResponse;

use crate::cluster::{Client, TestCluster};
use crate::consumer_groups::join;
use crate::rig::{TestBroker, ask};
use crate::settings::set;
use crate::share_groups::{FEW_PARTITIONS, find_request, heartbeat, heartbeat_request, request};
use crate::transactions::{CLIENT_VERSION, NO_PRODUCER, Producer};

pub const STRICT: (&str, &str) = (klar_broker::STRICT_SETTING, "true");
const BROKERS: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];
const GROUP_RESOURCE: i8 = 32;

fn strict_broker() -> TestBroker {
    TestBroker::with(Durability::Os, &[FEW_PARTITIONS, &[STRICT]].concat())
}

fn find_group_coordinator(rig: &mut TestBroker) -> i16 {
    let find = find_request(0, "g");
    request!(rig, FindCoordinator, 6, find, FindCoordinatorResponse).coordinators[0].error_code
}

/// A strict broker that coordinates groups, and has this topic with two partitions.
fn strict_coordinator(topic: &str) -> TestBroker {
    let mut rig = strict_broker();
    rig.create(topic, 2, &[]);
    find_group_coordinator(&mut rig);
    rig.pass_ms(100);
    rig
}

/// Three strict brokers with the topic `orders` on all of them.
fn strict_cluster() -> TestCluster {
    let mut cluster = TestCluster::with_settings(&[STRICT]);
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "orders", 3);
    cluster.pass_ms(1_000);
    cluster
}

fn other_than(broker: BrokerId) -> BrokerId {
    BrokerId(1 + broker.0 % 3)
}

fn controller(cluster: &mut TestCluster, seen_from: BrokerId) -> BrokerId {
    BrokerId(cluster.metadata(seen_from, "orders").controller_id)
}

fn creating_request(topic: &str) -> MetadataRequest {
    MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(topic.to_owned()),
            ..MetadataRequestTopic::default()
        }]),
        allow_auto_topic_creation: true,
        ..MetadataRequest::default()
    }
}

#[test]
fn the_request_that_creates_a_topic_reports_it_as_unknown() {
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    for (mut rig, first) in [(TestBroker::new(), 0), (strict_broker(), unknown)] {
        for expected in [first, 0] {
            let response = request!(rig, Metadata, 12, creating_request("t"), MetadataResponse);
            assert_eq!(response.topics[0].error_code, expected);
        }
    }

    let mut cluster = strict_cluster();
    for at in BROKERS {
        let (client, request) = (cluster.connect(at), creating_request(&format!("t{at}")));
        for expected in [unknown, 0] {
            let response = ask!(cluster, client, Metadata, 12, request, MetadataResponse);
            assert_eq!(response.topics[0].error_code, expected);
            cluster.pass_ms(100);
        }
    }
}

#[test]
fn the_first_requests_for_a_coordinator_and_for_a_producer_id_fail() {
    let mut rig = strict_broker();
    for expected in [ErrorCode::CoordinatorNotAvailable.code(), 0] {
        assert_eq!(find_group_coordinator(&mut rig), expected);
    }

    let mut cluster = strict_cluster();
    let init = InitProducerIdRequest {
        transactional_id: None,
        ..InitProducerIdRequest::default()
    };
    for at in BROKERS {
        let client = cluster.connect(at);
        for expected in [ErrorCode::CoordinatorLoadInProgress.code(), 0] {
            let response = ask!(
                cluster,
                client,
                InitProducerId,
                5,
                init,
                InitProducerIdResponse
            );
            assert_eq!(response.error_code, expected);
            cluster.pass_ms(100);
        }
    }
}

#[test]
fn only_klars_own_clients_wait_until_every_broker_knows_a_new_topic() {
    for is_own in [false, true] {
        let mut cluster = strict_cluster();
        let at = controller(&mut cluster, BrokerId(1));
        cluster.kill(other_than(at));
        let client = cluster.connect_at(at, "127.0.0.1:9092".parse().unwrap(), is_own);
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: "new".to_owned(),
                num_partitions: 1,
                replication_factor: 1,
                ..CreatableTopic::default()
            }],
            ..CreateTopicsRequest::default()
        };

        let sent = cluster.now;
        let response = ask!(
            cluster,
            client,
            CreateTopics,
            7,
            request,
            CreateTopicsResponse
        );
        assert_eq!(response.topics[0].error_code, 0);
        assert_eq!(cluster.now > sent.plus_ms(1_000), is_own);
    }
}

#[test]
fn a_dead_leader_is_named_at_once_until_its_whole_session_has_passed() {
    let mut cluster = strict_cluster();
    let leader = cluster.leader(BrokerId(1), "orders").unwrap();
    let at = other_than(leader);
    cluster.kill(leader);
    // Its last heartbeat may be two seconds old.
    for ms in [10, 6_900] {
        cluster.pass_ms(ms);
        let sent = cluster.now;
        assert_eq!(cluster.leader(at, "orders"), Some(leader));
        assert!(cluster.now < sent.plus_ms(10));
    }
    cluster.wait_for("another leader", |cluster| {
        cluster.leader(at, "orders") != Some(leader)
    });
}

#[test]
fn a_dead_controller_is_replaced_after_the_fetch_timeout() {
    let mut cluster = strict_cluster();
    let dead = controller(&mut cluster, BrokerId(1));
    let at = other_than(dead);
    // This makes the voters' last fetch a recent one.
    cluster.create(dead, "recent", 1);
    cluster.pass_ms(10);
    cluster.kill(dead);
    cluster.pass_ms(1_900);
    assert_eq!(controller(&mut cluster, at), dead);
    cluster.wait_for("another controller", |cluster| {
        controller(cluster, at) != dead
    });
}

/// Opens a transaction on `orders`, and returns the connection to its coordinator.
fn open_transaction(cluster: &mut TestCluster) -> (Client, Producer) {
    let not_available = ErrorCode::CoordinatorNotAvailable.code();
    assert_eq!(cluster.look_for_coordinator(BrokerId(1)).0, not_available);
    cluster.pass_ms(500);
    let coordinator = cluster.transaction_coordinator(BrokerId(1));
    let client = cluster.connect(coordinator);

    let loading = ErrorCode::CoordinatorLoadInProgress.code();
    assert_eq!(cluster.begin(client, NO_PRODUCER).0, loading);
    cluster.pass_ms(100);
    let (code, producer) = cluster.begin(client, NO_PRODUCER);
    assert_eq!(code, 0);
    assert_eq!(
        cluster.add_partition(client, producer, "orders", CLIENT_VERSION),
        0
    );
    (client, producer)
}

#[test]
fn a_new_producer_does_not_wait_for_the_abort_of_its_predecessor() {
    let mut cluster = strict_cluster();
    let (client, _) = open_transaction(&mut cluster);
    for expected in [ErrorCode::ConcurrentTransactions.code(), 0] {
        assert_eq!(cluster.begin(client, NO_PRODUCER).0, expected);
        cluster.pass_ms(100);
    }
}

#[test]
fn a_transaction_times_out_at_the_next_check() {
    let mut cluster = strict_cluster();
    let (client, _) = open_transaction(&mut cluster);
    let timeout_ms = cluster.described(client).transaction_timeout_ms;
    let check_ms = (cluster.now.as_ms() + i64::from(timeout_ms)) / 10_000 * 10_000 + 10_000;

    cluster.pass_ms(check_ms - cluster.now.as_ms() - 50);
    assert_eq!(cluster.described(client).transaction_state, "Ongoing");
    cluster.pass_ms(200);
    assert_eq!(cluster.described(client).transaction_state, "CompleteAbort");
}

#[test]
fn a_write_does_not_wait_for_a_dead_transaction_coordinator() {
    let mut cluster = strict_cluster();
    let ((coordinator, _), producer) = open_transaction(&mut cluster);
    let topic = (0..20).map(|n| format!("t{n}")).find(|name| {
        cluster.create(coordinator, name, 1);
        cluster.pass_ms(100);
        cluster.leader(coordinator, name) != Some(coordinator)
    });
    let topic = topic.unwrap();
    let leader = cluster.leader(coordinator, &topic).unwrap();
    cluster.kill(coordinator);

    let sent = cluster.now;
    let code = cluster.write_in_transaction_at(leader, producer, &topic);
    assert_eq!(code, ErrorCode::NotEnoughReplicas.code());
    assert!(cluster.now < sent.plus_ms(20));
}

/// The error code and the member epoch. A group's first assignment has epoch 2.
fn send_heartbeat(rig: &mut TestBroker, request: &ConsumerGroupHeartbeatRequest) -> (i16, i32) {
    let response = request!(
        rig,
        ConsumerGroupHeartbeat,
        1,
        request,
        ConsumerGroupHeartbeatResponse
    );
    (response.error_code, response.member_epoch)
}

#[test]
fn a_consumer_group_keeps_its_interval_between_assignments() {
    let mut rig = strict_coordinator("t");
    assert_eq!(send_heartbeat(&mut rig, &join("a")), (0, 2));
    rig.pass_ms(999);
    assert_eq!(send_heartbeat(&mut rig, &join("b")), (0, 2));
    rig.pass_ms(1);
    assert_eq!(send_heartbeat(&mut rig, &join("b")), (0, 3));

    let interval = "consumer.assignment.interval.ms";
    assert_eq!(set(&mut rig, GROUP_RESOURCE, "g", interval, "0"), 0);
    assert_eq!(send_heartbeat(&mut rig, &join("c")), (0, 4));
}

#[test]
fn a_regular_expression_is_assigned_by_a_later_heartbeat() {
    let mut rig = strict_coordinator("t");
    let request = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some("t.*".to_owned()),
        ..join("a")
    };
    for epoch in [1, 2] {
        assert_eq!(send_heartbeat(&mut rig, &request), (0, epoch));
        rig.pass_ms(1);
    }
}

#[test]
fn a_static_member_cannot_join_twice() {
    let mut rig = strict_coordinator("t");
    let request = ConsumerGroupHeartbeatRequest {
        instance_id: Some("i".to_owned()),
        ..join("a")
    };
    for code in [0, ErrorCode::UnreleasedInstanceId.code()] {
        assert_eq!(send_heartbeat(&mut rig, &request).0, code);
    }
}

#[test]
fn a_share_group_is_in_no_hurry_and_repeats_no_assignment() {
    let mut rig = strict_coordinator("jobs");
    let first = heartbeat_request("a", 0);
    let joined = request!(
        rig,
        ShareGroupHeartbeat,
        1,
        first,
        ShareGroupHeartbeatResponse
    );
    assert_eq!(
        (joined.member_epoch, joined.heartbeat_interval_ms),
        (2, 5_000)
    );

    rig.pass_ms(999);
    assert_eq!(heartbeat(&mut rig, "a", 2), (0, 2, None));
    rig.pass_ms(1);
    assert_eq!(heartbeat(&mut rig, "a", 2), (0, 3, Some(vec![0, 1])));
    assert_eq!(heartbeat(&mut rig, "a", 2), (0, 3, None));
}
