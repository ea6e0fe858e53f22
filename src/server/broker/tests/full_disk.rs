//! Brokers on a volume that fills up, and in a directory that is deleted.

use std::path::{Path, PathBuf};

use klar_base::ids::BrokerId;
use klar_model::{Durability, EventKind, SnapshotFocus};
use klar_protocol::messages::create_topics::{
    CreatableTopic, CreateTopicsRequest, CreateTopicsResponse,
};
use klar_protocol::messages::produce::ProduceResponse;
use klar_storage::{Disk as _, RESERVE_FILE};

use crate::cluster::TestCluster;
use crate::rig::{TestBroker, ask, batch, produce_request};

const STORAGE_ERROR: i16 = 56;
const BROKERS: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];
const FULL: &str = "the disk that holds /d is full";

/// Three brokers on volumes, with one record in each of the topics `a` and `b`.
fn three_brokers() -> TestCluster {
    let mut cluster = TestCluster::new(3, Durability::Os);
    for id in BROKERS {
        cluster.kill(id);
        cluster.disk(id).set_free_bytes(u64::MAX);
        cluster.start(id);
    }
    cluster.wait_until_all_live();
    for topic in ["a", "b"] {
        cluster.create(BROKERS[0], topic, 3);
        wait_until_written(&mut cluster, topic);
    }
    cluster
}

fn standalone_broker() -> TestBroker {
    let rig = TestBroker::new();
    rig.disk.set_free_bytes(u64::MAX);
    rig.restart(true)
}

fn produce(cluster: &mut TestCluster, topic: &str) -> Option<i16> {
    let asked = BROKERS.into_iter().find(|id| cluster.is_up(*id))?;
    let leader = cluster.leader(asked, topic);
    let leader = leader.filter(|leader| cluster.is_up(*leader))?;
    Some(cluster.produce(leader, topic, &["x"]).0)
}

fn wait_until_written(cluster: &mut TestCluster, topic: &str) {
    cluster.wait_for("a record is written", |c| produce(c, topic) == Some(0));
}

fn disk_problem(cluster: &mut TestCluster, id: BrokerId) -> Option<String> {
    cluster.snapshot(id).broker.disk_problem.clone()
}

fn fill_without_reserve(cluster: &TestCluster, id: BrokerId) {
    let reserve = PathBuf::from(format!("/d/broker-{id}")).join(RESERVE_FILE);
    cluster.disk(id).remove(&reserve).unwrap();
    cluster.disk(id).set_free_bytes(0);
}

fn controller(cluster: &mut TestCluster) -> BrokerId {
    BrokerId(cluster.metadata(BROKERS[0], "a").controller_id)
}

fn elections(cluster: &TestCluster) -> usize {
    let events = cluster.emitted.iter();
    let elected = events.filter(|(_, kind)| matches!(kind, EventKind::ControllerChanged { .. }));
    elected.count()
}

#[test]
fn a_cluster_on_a_full_disk_restarts_deletes_a_topic_and_resumes_writes() {
    let mut cluster = three_brokers();
    for id in BROKERS {
        cluster.disk(id).set_free_bytes(0);
    }
    assert_eq!(produce(&mut cluster, "b"), Some(STORAGE_ERROR));
    for id in BROKERS {
        cluster.stop(id);
    }
    for id in BROKERS {
        // Another program takes what the stop has released.
        cluster.disk(id).set_free_bytes(0);
        cluster.start(id);
    }
    cluster.wait_until_all_live();
    cluster.delete(BROKERS[1], "a");
    cluster.pass_ms(3_000);
    for id in BROKERS {
        assert!(disk_problem(&mut cluster, id).unwrap().starts_with(FULL));
        let is_of_topic = |path: &PathBuf| path.starts_with(format!("/d/broker-{id}/a-0"));
        assert!(!cluster.disk(id).paths().iter().any(is_of_topic));
    }
    let leader = cluster.leader(BROKERS[0], "b").unwrap();
    assert_eq!(cluster.fetch(leader, "b").1, 1, "reads go on");
    assert_eq!(produce(&mut cluster, "b"), Some(STORAGE_ERROR));
    for id in BROKERS {
        cluster.disk(id).set_free_bytes(u64::MAX);
    }
    cluster.pass_ms(1_100);
    for id in BROKERS {
        assert_eq!(disk_problem(&mut cluster, id), None);
        assert_eq!(cluster.topic(id).partitions[0].trouble, None);
    }
    wait_until_written(&mut cluster, "b");
}

#[test]
fn a_vote_that_cannot_be_written_elects_nobody_until_space_returns() {
    let mut cluster = three_brokers();
    let killed = controller(&mut cluster);
    let full = BROKERS.into_iter().find(|id| *id != killed).unwrap();
    fill_without_reserve(&cluster, full);
    let before = elections(&cluster);
    cluster.kill(killed);
    cluster.pass_ms(10_000);
    assert_eq!(elections(&cluster), before);
    cluster.disk(full).set_free_bytes(u64::MAX);
    cluster.wait_for("a controller is elected", |c| elections(c) > before);
    wait_until_written(&mut cluster, "a");
}

#[test]
fn a_cluster_without_reserves_starts_on_a_full_disk_and_recovers() {
    let mut cluster = three_brokers();
    for id in BROKERS {
        cluster.kill(id);
        fill_without_reserve(&cluster, id);
    }
    for id in BROKERS {
        cluster.start(id);
    }
    cluster.pass_ms(5_000);
    for id in BROKERS {
        assert!(disk_problem(&mut cluster, id).unwrap().starts_with(FULL));
        cluster.disk(id).set_free_bytes(u64::MAX);
    }
    cluster.wait_until_all_live();
    wait_until_written(&mut cluster, "a");
}

#[test]
fn a_cluster_whose_directory_is_deleted_keeps_running_and_acknowledges_nothing() {
    let mut cluster = three_brokers();
    for id in BROKERS {
        cluster.disk(id).remove_dir_all(Path::new("/d")).unwrap();
    }
    cluster.pass_ms(1_100);
    assert_eq!(produce(&mut cluster, "a"), Some(STORAGE_ERROR));
    let killed = controller(&mut cluster);
    cluster.kill(killed);
    cluster.pass_ms(5_000);
    for id in BROKERS.into_iter().filter(|id| *id != killed) {
        let expected = format!("the data directory /d/broker-{id} was deleted");
        let problem = disk_problem(&mut cluster, id).unwrap();
        assert!(problem.starts_with(&expected), "{problem}");
        cluster.stop(id);
        assert_eq!(cluster.disk(id).paths(), Vec::<PathBuf>::new());
    }
}

#[test]
fn errors_name_the_full_disk_and_deleting_a_topic_makes_room() {
    let mut rig = standalone_broker();
    rig.create("large", 1, &[]);
    rig.create("t", 1, &[]);
    let value = "x".repeat(900_000);
    rig.disk.set_free_bytes(4_000_000);
    let errors = [(); 5].map(|()| rig.produce("large", 0, &[&value]).0);
    assert_eq!(errors, [0, 0, 0, 0, STORAGE_ERROR]);

    let connection = rig.connect();
    let request = produce_request("t", 0, Some(batch(rig.now, &["a"])), -1);
    let response = ask!(rig, connection, Produce, 9, request, ProduceResponse);
    let message = &response.responses[0].partition_responses[0].error_message;
    assert!(message.as_ref().unwrap().contains(FULL), "{message:?}");
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: "new".to_owned(),
            num_partitions: 1,
            replication_factor: 1,
            ..CreatableTopic::default()
        }],
        ..CreateTopicsRequest::default()
    };
    let response = ask!(
        rig,
        connection,
        CreateTopics,
        7,
        request,
        CreateTopicsResponse
    );
    let topic = &response.topics[0];
    assert_eq!(topic.error_code, STORAGE_ERROR);
    assert!(topic.error_message.as_ref().unwrap().starts_with(FULL));

    rig.delete("large");
    assert_eq!(rig.produce("t", 0, &["a"]), (0, 0));
    let snapshot = rig
        .broker
        .build_snapshot(rig.now, &SnapshotFocus::default());
    assert_eq!(snapshot.broker.disk_problem, None);
}

#[test]
fn an_idle_broker_reports_a_full_disk_and_its_end_once() {
    let mut rig = standalone_broker();
    rig.events.clear();
    for free_bytes in [0, u64::MAX] {
        rig.disk.set_free_bytes(free_bytes);
        rig.pass_ms(5_000);
    }
    let [
        EventKind::StorageFailed { cause, .. },
        EventKind::StorageHealed { path },
    ] = &rig.events[..]
    else {
        panic!("{:?}", rig.events);
    };
    assert!(cause.starts_with(FULL));
    assert_eq!(Path::new(path), Path::new("/d/broker-1"));
}
