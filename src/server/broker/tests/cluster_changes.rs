//! A cluster's guarantees when topics are created, brokers shut down cleanly, and unclean elections lose records.

use klar_base::ids::BrokerId;
use klar_model::Durability;
use klar_protocol::ApiKey;
use klar_protocol::apis::api;
use klar_protocol::messages as m;
use m::create_partitions as grow;
use m::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use m::describe_topic_partitions as pages;
use m::elect_leaders as elect;
use m::fetch::FetchResponse;
use m::incremental_alter_configs as alter;
use m::init_producer_id::InitProducerIdRequest;
use m::metadata;
use m::produce::ProduceResponse;

use crate::cluster::TestCluster;
use crate::cluster_apis::bystander;
use crate::rig::{ask, batch, fetch_request, produce_request};

const ALL: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];

fn three() -> TestCluster {
    let mut cluster = TestCluster::new(3, Durability::Os);
    cluster.wait_until_all_live();
    cluster
}

fn create(cluster: &mut TestCluster, at: BrokerId, name: &str, timeout_ms: i32) -> i16 {
    ask_to_create(cluster, at, name, timeout_ms, false)
}

fn ask_to_create(
    cluster: &mut TestCluster,
    at: BrokerId,
    name: &str,
    timeout_ms: i32,
    validate_only: bool,
) -> i16 {
    let client = cluster.connect(at);
    let request = CreateTopicsRequest {
        validate_only,
        topics: vec![CreatableTopic {
            name: name.to_owned(),
            num_partitions: 1,
            replication_factor: 3,
            ..CreatableTopic::default()
        }],
        timeout_ms,
    };
    let answer: CreateTopicsResponse = ask!(
        cluster,
        client,
        CreateTopics,
        7,
        request,
        CreateTopicsResponse
    );
    answer.topics[0].error_code
}

#[test]
fn a_topic_that_two_clients_create_at_once_is_no_error_for_the_second() {
    let mut cluster = three();
    let controller = BrokerId(cluster.metadata(ALL[0], "none").controller_id);
    let request = metadata::MetadataRequest {
        topics: Some(vec![metadata::MetadataRequestTopic {
            name: Some("t".to_owned()),
            ..metadata::MetadataRequestTopic::default()
        }]),
        allow_auto_topic_creation: true,
        ..metadata::MetadataRequest::default()
    };
    let clients = [(); 2].map(|()| cluster.connect(controller));
    for client in clients {
        cluster.post(client, ApiKey::Metadata, 12, |writer| {
            request.encode(writer, 12).unwrap();
        });
    }
    cluster.pass_ms(1_000);
    for client in clients {
        let mut reader = cluster.body(client, ApiKey::Metadata, 12);
        let answer = metadata::MetadataResponse::decode(&mut reader, 12).unwrap();
        // LEADER_NOT_AVAILABLE: it is written and not committed, so the client asks again.
        assert_eq!(answer.topics[0].error_code, 5);
    }
    cluster.wait_for("the topic has a leader", |cluster| {
        cluster.leader(controller, "t").is_some()
    });
}

#[test]
fn a_topic_is_known_to_every_live_broker_once_it_is_created() {
    let mut cluster = three();
    for (n, context) in (0..9).zip(ALL.into_iter().cycle()) {
        let name = format!("t{n}");
        assert_eq!(create(&mut cluster, context, &name, 5_000), 0);
        let leader = cluster.leader(context, &name).unwrap();
        for id in ALL {
            assert_eq!(cluster.leader(id, &name), Some(leader), "{name} at {id}");
        }
        assert_eq!(cluster.produce(leader, &name, &["a"]), (0, 0));
    }
    let client = cluster.connect(ALL[1]);
    let request = grow::CreatePartitionsRequest {
        topics: vec![grow::CreatePartitionsTopic {
            name: "t0".to_owned(),
            count: 4,
            assignments: None,
        }],
        timeout_ms: 5_000,
        validate_only: false,
    };
    let answer: grow::CreatePartitionsResponse = ask!(
        cluster,
        client,
        CreatePartitions,
        3,
        request,
        grow::CreatePartitionsResponse
    );
    assert_eq!(answer.results[0].error_code, 0);
    for id in ALL {
        assert_eq!(cluster.metadata(id, "t0").topics[0].partitions.len(), 4);
    }
}

#[test]
fn a_topic_exists_even_if_its_propagation_times_out() {
    let mut cluster = three();
    let controller = BrokerId(cluster.metadata(ALL[0], "none").controller_id);
    let silent = BrokerId(1 + controller.0 % 3);
    // Fresh from a heartbeat, so that it counts as live for longer than the request waits.
    cluster.kill(silent);
    assert_eq!(
        create(&mut cluster, controller, "late", 100),
        7,
        "REQUEST_TIMED_OUT"
    );
    assert!(cluster.leader(controller, "late").is_some());
    assert_eq!(create(&mut cluster, controller, "late", 100), 36);
    let validated = ask_to_create(&mut cluster, controller, "next", 100, true);
    assert_eq!(validated, 0, "nothing was made that it could not know");
    // Once it is fenced nobody waits for it.
    assert_eq!(create(&mut cluster, controller, "next", 5_000), 0);
}

#[test]
fn a_refusal_waits_for_the_commit_of_the_change_that_causes_it() {
    let mut cluster = three();
    let controller = BrokerId(cluster.metadata(ALL[0], "none").controller_id);
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: "t".to_owned(),
            num_partitions: 1,
            replication_factor: 1,
            ..CreatableTopic::default()
        }],
        timeout_ms: 5_000,
        ..CreateTopicsRequest::default()
    };
    let [first, second] = [(); 2].map(|()| cluster.connect(controller));
    for client in [first, second] {
        cluster.post(client, ApiKey::CreateTopics, 7, |w| {
            request.encode(w, 7).unwrap()
        });
    }
    assert!(!cluster.has_response(second));

    cluster.wait_for("the refusal", |c| c.has_response(second));
    let mut body = cluster.body(second, ApiKey::CreateTopics, 7);
    let response = CreateTopicsResponse::decode(&mut body, 7).unwrap();
    assert_eq!(response.topics[0].error_code, 36, "TOPIC_ALREADY_EXISTS");
}

/// The next controller may give the same ids to another broker.
#[test]
fn a_deposed_controller_drops_its_uncommitted_block_of_producer_ids() {
    let mut cluster = three();
    let controller = BrokerId(cluster.metadata(ALL[0], "none").controller_id);
    let request = InitProducerIdRequest {
        transactional_id: None,
        ..InitProducerIdRequest::default()
    };
    let client = cluster.connect(controller);
    cluster.post(client, ApiKey::InitProducerId, 4, |w| {
        request.encode(w, 4).unwrap()
    });
    cluster.with(controller, |broker, _| assert!(broker.has_producer_ids()));

    for other in ALL.into_iter().filter(|id| *id != controller) {
        cluster.kill(other);
    }
    cluster.wait_for("it has resigned", |c| {
        c.snapshot(controller).quorum.leader != Some(controller)
    });
    cluster.with(controller, |broker, _| assert!(!broker.has_producer_ids()));
}

#[test]
fn a_broker_that_stops_hands_everything_over_first() {
    let mut cluster = three();
    let mut names = Vec::new();
    for n in 0..6 {
        names.push(format!("t{n}"));
        assert_eq!(create(&mut cluster, ALL[0], &names[n], 5_000), 0);
    }
    // Stop another broker first, then the controller.
    let controller = BrokerId(cluster.metadata(ALL[0], "none").controller_id);
    for stopping in [BrokerId(1 + controller.0 % 3), controller] {
        let other = BrokerId(1 + (controller.0 + 1) % 3);
        cluster.with(stopping, |broker, now| {
            broker.begin_controlled_shutdown(now)
        });
        cluster.wait_for("it may stop", |c| c.may_stop(stopping));
        for name in &names {
            let leader = cluster.leader(other, name);
            assert!(
                leader.is_some_and(|leader| leader != stopping),
                "{name}: {leader:?}"
            );
            let partition = cluster.partition(other, name).unwrap();
            assert!(!partition.isr_nodes.contains(&stopping.0));
        }
        cluster.stop(stopping);
        cluster.pass_ms(100);
        assert_ne!(cluster.metadata(other, "none").controller_id, stopping.0);
        cluster.start(stopping);
        cluster.wait_for("it is back in sync", |c| {
            names.iter().all(|name| {
                c.partition(other, name)
                    .is_some_and(|p| p.isr_nodes.len() == 3)
            })
        });
    }
}

#[test]
fn leadership_goes_back_to_the_preferred_leader_by_itself() {
    let every = ("leader.imbalance.check.interval.seconds", "5");
    for (enabled, returns) in [("true", true), ("false", false)] {
        let mut cluster =
            TestCluster::with_settings(&[every, ("auto.leader.rebalance.enable", enabled)]);
        cluster.wait_until_all_live();
        cluster.create(ALL[0], "t", 3);
        let preferred = cluster.leader(ALL[0], "t").unwrap();
        let other = BrokerId(1 + preferred.0 % 3);
        cluster.kill(preferred);
        cluster.wait_for("another leads", |c| {
            c.leader(other, "t")
                .is_some_and(|leader| leader != preferred)
        });
        cluster.start(preferred);
        cluster.wait_for("all are in sync", |c| {
            c.partition(other, "t")
                .is_some_and(|p| p.isr_nodes.len() == 3)
        });
        cluster.pass_ms(6_000);
        assert_eq!(cluster.leader(other, "t") == Some(preferred), returns);
    }
}

#[test]
fn a_topic_without_a_replication_factor_gets_the_default() {
    let mut cluster = TestCluster::with_settings(&[("default.replication.factor", "2")]);
    cluster.wait_until_all_live();
    cluster.create(ALL[1], "t", -1);
    assert_eq!(
        cluster.partition(ALL[2], "t").unwrap().replica_nodes.len(),
        2
    );
}

fn described(
    cluster: &mut TestCluster,
    at: BrokerId,
) -> pages::DescribeTopicPartitionsResponsePartition {
    let client = cluster.connect(at);
    let request = pages::DescribeTopicPartitionsRequest {
        response_partition_limit: 10,
        ..pages::DescribeTopicPartitionsRequest::default()
    };
    let mut answer: pages::DescribeTopicPartitionsResponse = ask!(
        cluster,
        client,
        DescribeTopicPartitions,
        0,
        request,
        pages::DescribeTopicPartitionsResponse
    );
    answer.topics.remove(0).partitions.remove(0)
}

#[test]
fn an_unclean_election_is_asked_for_and_recovered_from() {
    let mut cluster = TestCluster::new(3, Durability::Os);
    cluster.wait_until_all_live();
    cluster.create(ALL[0], "t", 2);
    let leader = cluster.leader(ALL[0], "t").unwrap();
    let replicas = cluster.partition(ALL[0], "t").unwrap().replica_nodes;
    let follower = BrokerId(*replicas.iter().find(|id| **id != leader.0).unwrap());
    let third = BrokerId(6 - leader.0 - follower.0);
    // The follower falls out of sync, then the leader dies, so no replica may lead.
    cluster.kill(follower);
    cluster.wait_for("it is out of sync", |c| {
        c.partition(third, "t")
            .is_some_and(|p| p.isr_nodes == [leader.0])
    });
    assert_eq!(cluster.produce(leader, "t", &["lost"]), (0, 0));
    cluster.start(follower);
    cluster.kill(leader);
    cluster.wait_for("two of three are there and nobody leads", |c| {
        let metadata = c.metadata(third, "t");
        metadata.brokers.len() == 2 && metadata.topics[0].partitions[0].leader_id == -1
    });
    let eligible = described(&mut cluster, third);
    assert_eq!(
        eligible.eligible_leader_replicas,
        Some(vec![leader.0]),
        "the ELR has it all"
    );
    assert_eq!(eligible.last_known_elr, Some(vec![leader.0]));
    let client = cluster.connect(third);
    let elections = [(0, 80), (1, 0)];
    for (kind, expected) in elections {
        let request = elect::ElectLeadersRequest {
            election_type: kind,
            topic_partitions: Some(vec![elect::TopicPartitions {
                topic: "t".to_owned(),
                partitions: vec![0],
            }]),
            timeout_ms: 1_000,
        };
        let answer: elect::ElectLeadersResponse = ask!(
            cluster,
            client,
            ElectLeaders,
            2,
            request,
            elect::ElectLeadersResponse
        );
        let result = &answer.replica_election_results[0].partition_result[0];
        assert_eq!(result.error_code, expected, "{result:?}");
    }
    cluster.wait_for("the follower leads", |c| {
        c.leader(third, "t") == Some(follower)
    });
    let after = described(&mut cluster, third);
    assert_eq!(
        (after.isr_nodes, after.eligible_leader_replicas),
        (vec![follower.0], Some(vec![]))
    );
    cluster.wait_for("it serves", |c| c.produce(follower, "t", &["new"]).0 == 0);
    cluster.start(leader);
    cluster.wait_for("the old leader follows", |c| {
        c.partition(third, "t")
            .is_some_and(|p| p.isr_nodes.len() == 2)
    });
    let (error, high_watermark, _) = cluster.fetch(follower, "t");
    assert_eq!(
        (error, high_watermark),
        (0, 1),
        "its record took the lost one's place"
    );
}

#[test]
fn a_changed_min_insync_replicas_is_in_force_for_its_topic_alone() {
    let mut cluster = three();
    for topic in ["t", "other"] {
        cluster.create(ALL[0], topic, 3);
    }
    let leader = cluster.leader(ALL[0], "t").unwrap();
    cluster.kill(BrokerId(1 + leader.0 % 3));
    cluster.wait_for("the dead broker is out of sync", |c| {
        let isr =
            |c: &mut TestCluster, topic| c.partition(leader, topic).map(|p| p.isr_nodes.len());
        isr(c, "t") == Some(2) && isr(c, "other") == Some(2)
    });
    let other = cluster.leader(leader, "other").unwrap();
    for (needed, expected) in [("3", (19, -1)), ("2", (0, 0))] {
        let client = cluster.connect(leader);
        let request = alter::IncrementalAlterConfigsRequest {
            resources: vec![alter::AlterConfigsResource {
                resource_type: 2,
                resource_name: "t".to_owned(),
                configs: vec![alter::AlterableConfig {
                    name: "min.insync.replicas".to_owned(),
                    config_operation: 0,
                    value: Some(needed.to_owned()),
                }],
            }],
            validate_only: false,
        };
        let answer = ask!(
            cluster,
            client,
            IncrementalAlterConfigs,
            1,
            request,
            alter::IncrementalAlterConfigsResponse
        );
        assert_eq!(answer.responses[0].error_code, 0);
        cluster.pass_ms(100);
        assert_eq!(cluster.produce(leader, "t", &["x"]), expected);
        assert_eq!(cluster.produce(other, "other", &["x"]).0, 0);
    }
}

#[test]
fn a_broker_that_was_alone_leads_what_it_had_as_one_of_several() {
    let mut cluster = TestCluster::standalone();
    let one = ALL[0];
    cluster.create(one, "old", 1);
    assert_eq!(cluster.produce(one, "old", &["a", "b"]), (0, 0));
    cluster.stop(one);
    cluster.grow(2);
    cluster.start(one);
    cluster.start(ALL[1]);
    cluster.wait_until_all_live();
    cluster.wait_for("it leads again", |c| c.leader(ALL[1], "old") == Some(one));
    assert_eq!(cluster.produce(one, "old", &["c"]), (0, 2));
    cluster.create(ALL[1], "new", 2);
    let leader = cluster.leader(one, "new").unwrap();
    assert_eq!(cluster.produce(leader, "new", &["x"]), (0, 0));
    // It continues without the other.
    cluster.kill(ALL[1]);
    cluster.stop(one);
    cluster.start(one);
    cluster.wait_for("it leads once more", |c| {
        c.leader(one, "old") == Some(one) && c.produce(one, "old", &["d"]) == (0, 3)
    });
}

#[test]
fn a_second_broker_joins_a_running_standalone_broker() {
    let mut cluster = TestCluster::standalone();
    let one = ALL[0];
    cluster.create(one, "old", 1);
    assert_eq!(cluster.produce(one, "old", &["a"]), (0, 0));
    cluster.grow(2);
    cluster.start(ALL[1]);
    cluster.wait_until_all_live();
    assert_eq!(cluster.produce(one, "old", &["b"]), (0, 1));
    let led = cluster.partition(ALL[1], "old").unwrap();
    assert_eq!(
        (led.leader_id, led.leader_epoch),
        (1, 0),
        "it led all along"
    );
    cluster.create(ALL[1], "new", 2);
    let leader = cluster.leader(one, "new").unwrap();
    assert_eq!(cluster.produce(leader, "new", &["x"]), (0, 0));
    cluster.pass_ms(5_000);
    assert_eq!(
        cluster.metadata(ALL[1], "none").brokers.len(),
        2,
        "both are heard"
    );
}

#[test]
fn a_request_to_the_wrong_broker_gets_the_leader_and_its_address() {
    let mut cluster = three();
    cluster.create(ALL[0], "orders", 3);
    let leader = cluster.leader(ALL[0], "orders").unwrap();
    let other = BrokerId(1 + leader.0 % 3);
    let topic_id = cluster.metadata(ALL[0], "orders").topics[0].topic_id;
    for version in api(ApiKey::Produce).versions() {
        let client = cluster.connect(other);
        let mut request = produce_request("orders", 0, Some(batch(cluster.now(), &["x"])), -1);
        if version >= 13 {
            request.topic_data[0].name.clear();
            request.topic_data[0].topic_id = topic_id;
        }
        let answer: ProduceResponse =
            ask!(cluster, client, Produce, version, request, ProduceResponse);
        let partition = &answer.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, 6);
        if version >= 10 {
            assert_eq!(partition.current_leader.leader_id, leader.0);
            let nodes = answer.node_endpoints.iter();
            let nodes: Vec<_> = nodes.map(|node| (node.node_id, node.port)).collect();
            assert_eq!(nodes, [(leader.0, 9091 + leader.0)]);
        }
    }
    for version in api(ApiKey::Fetch).versions() {
        let client = cluster.connect(other);
        let mut request = fetch_request("orders", 0, 0);
        if version >= 13 {
            request.topics[0].topic.clear();
            request.topics[0].topic_id = topic_id;
        }
        if version < 7 {
            request.session_epoch = -1;
        }
        let answer: FetchResponse = ask!(cluster, client, Fetch, version, request, FetchResponse);
        let partition = &answer.responses[0].partitions[0];
        assert_eq!(partition.error_code, 6, "v{version}");
        let told = if version >= 16 { leader.0 } else { -1 };
        assert_eq!(partition.current_leader.leader_id, told, "v{version}");
        let nodes = answer.node_endpoints.iter();
        let nodes: Vec<_> = nodes.map(|node| (node.node_id, node.port)).collect();
        if version >= 16 {
            assert_eq!(nodes, [(leader.0, 9091 + leader.0)])
        } else {
            assert_eq!(nodes, [])
        }
    }
}

/// broker.session.timeout.ms, in microseconds.
const SESSION_US: u64 = 700_000;

#[test]
fn a_killed_broker_is_fenced_before_its_session_expires() {
    for controller_dies in [true, false] {
        let mut cluster = three();
        let controller = BrokerId(cluster.metadata(ALL[0], "none").controller_id);
        let other = BrokerId(1 + controller.0 % 3);
        let (victim, left) = if controller_dies {
            (controller, other)
        } else {
            (other, controller)
        };
        let killed = cluster.now();
        cluster.kill(victim);
        cluster.wait_for("the others fence it", |cluster| {
            cluster.metadata(left, "none").brokers.len() == 2
        });
        assert!(cluster.now().since_us(killed) < SESSION_US, "{victim}");
    }
}

#[test]
fn a_topic_recreated_while_a_broker_is_dead_has_none_of_the_old_records() {
    let mut cluster = three();
    let first = BrokerId(1);
    cluster.create(first, "orders", 3);
    let leader = cluster.leader(first, "orders").unwrap();
    for n in 0..3 {
        assert_eq!(
            cluster.produce(leader, "orders", &["an old record"]),
            (0, n)
        );
    }
    cluster.pass_ms(200);
    let dead = bystander(&mut cluster);
    let alive = ALL.into_iter().find(|id| *id != dead).unwrap();
    cluster.kill(dead);
    cluster.delete(alive, "orders");
    // While the dead one is not fenced yet, it is given a replica.
    cluster.create(alive, "orders", 3);
    cluster.wait_for("a leader that is alive", |cluster| {
        let leader = cluster.leader(alive, "orders");
        leader.is_some_and(|leader| leader != dead)
    });
    let leader = cluster.leader(alive, "orders").unwrap();
    assert_eq!(cluster.produce(leader, "orders", &["new"]), (0, 0));
    cluster.start(dead);
    cluster.wait_for("the dead one is in sync again", |cluster| {
        let partition = cluster.partition(alive, "orders");
        partition.is_some_and(|p| p.isr_nodes.len() == 3)
    });
    let held = |cluster: &mut TestCluster, id| {
        let topic = cluster.topic(id);
        (topic.partitions[0].log_end, topic.partitions[0].bytes)
    };
    assert_eq!(held(&mut cluster, dead), held(&mut cluster, leader));
}

#[test]
fn offsets_get_their_replicas_also_when_a_client_asks_while_the_cluster_starts() {
    use m::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
    let mut cluster = TestCluster::new(3, Durability::Os);
    let mut found = -1;
    for _ in 0..50 {
        let client = cluster.connect(ALL[0]);
        let request = FindCoordinatorRequest {
            coordinator_keys: vec!["billing".to_owned()],
            ..FindCoordinatorRequest::default()
        };
        let answer: FindCoordinatorResponse = ask!(
            cluster,
            client,
            FindCoordinator,
            4,
            request,
            FindCoordinatorResponse
        );
        found = answer.coordinators[0].node_id;
        if found >= 0 {
            break;
        }
        cluster.pass_ms(20);
    }
    assert!(found >= 0, "somebody coordinates");
    let offsets = cluster.partition(ALL[0], "__consumer_offsets").unwrap();
    assert_eq!(offsets.replica_nodes.len(), 3);
}
