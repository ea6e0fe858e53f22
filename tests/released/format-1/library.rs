// Written against klar as of 12957f8: starts three brokers, writes, kills the leader, writes again, reads the picture.

use std::net::IpAddr;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use klar::cluster::{Cluster, ClusterConfig, ClusterEnd};
use klar::ids::BrokerId;
use klar::inspect::{ClusterSnapshot, Command, Durability, ProduceOne, ProducerSettings};

fn until(
    cluster: &Cluster,
    what: &str,
    holds: impl Fn(&ClusterSnapshot) -> bool,
) -> Arc<ClusterSnapshot> {
    let begun = Instant::now();
    loop {
        let seen = cluster.link.latest();
        if holds(&seen) {
            return seen;
        }
        assert!(begun.elapsed() < Duration::from_secs(20), "never: {what}");
        sleep(Duration::from_millis(20));
    }
}

fn write(cluster: &Cluster, value: &str) {
    let record = ProduceOne {
        topic: "orders".into(),
        key: Some(b"k".to_vec()),
        value: Some(value.into()),
        headers: vec![],
        timestamp_ms: None,
        settings: ProducerSettings::default(),
    };
    let id = cluster
        .link
        .send(Command::Produce(record))
        .expect("the cluster takes commands");
    until(cluster, "an outcome", |s| {
        s.outcomes.iter().any(|o| o.id == id)
    });
}

fn main() {
    let config = ClusterConfig {
        data_dir: None,
        listen: IpAddr::from([127, 0, 0, 1]),
        port: 0,
        brokers: Some(3),
        durability: Durability::Os,
        settings: vec![("min.insync.replicas".into(), "2".into())],
        stay_after_crash: false,
    };
    let cluster = Cluster::start(config).expect("three brokers start");
    assert_eq!(cluster.facts.bootstrap.split(',').count(), 3);
    cluster.link.send(Command::CreateTopic {
        name: "orders".into(),
        partitions: 1,
        replication_factor: 3,
        configs: vec![],
    });
    let seen = until(&cluster, "a leader", |s| {
        s.topics
            .iter()
            .any(|t| t.name == "orders" && t.partitions[0].leader.is_some())
    });
    write(&cluster, "one");
    let leader: BrokerId = seen
        .topics
        .iter()
        .find(|t| t.name == "orders")
        .unwrap()
        .partitions[0]
        .leader
        .unwrap();
    cluster.link.send(Command::KillBroker { broker: leader });
    until(&cluster, "another leader", |s| {
        s.topics
            .iter()
            .any(|t| t.name == "orders" && t.partitions[0].leader.is_some_and(|l| l != leader))
    });
    write(&cluster, "two");
    until(&cluster, "two records", |s| {
        s.topics
            .iter()
            .any(|t| t.name == "orders" && t.partitions[0].log_end.0 == 2)
    });
    cluster.link.stop("done");
    assert_eq!(cluster.wait(), ClusterEnd::Stopped);
    println!("a program written against 12957f8 works");
}
