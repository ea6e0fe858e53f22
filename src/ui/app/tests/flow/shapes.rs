//! Systems of any shape and size, made of copies of one topic and two services of the recorded shop.

use std::sync::Arc;

use klar_base::ids::{ConnectionId, murmur2};
use klar_model::*;

use super::scenario::{SHOP, show, writes_to};
use crate::tests::fixture::{Fixture, scatter};
use crate::tests::shop::ORDERS;

/// Both read [`ORDERS`].
const HEALTHY: &str = "order-service";
const STUCK: &str = "analytics";

/// The shop's broker with these topics, and without clients.
pub fn with_topics(names: &[impl AsRef<str>]) -> ClusterSnapshot {
    let shop = &SHOP.at_first;
    let copy = |name: &str| {
        let mut topic = TopicSnapshot::clone(shop.topic(ORDERS).unwrap());
        topic.name = name.into();
        topic.id.0[12..].copy_from_slice(&murmur2(name.as_bytes()).to_be_bytes());
        Arc::new(topic)
    };
    let mut topics = Vec::from_iter(names.iter().map(|name| copy(name.as_ref())));
    topics.sort_by(|left, right| left.name.cmp(&right.name));

    ClusterSnapshot {
        topics,
        time: shop.time,
        cluster_id: shop.cluster_id.clone(),
        bootstrap: shop.bootstrap.clone(),
        listeners: shop.listeners.clone(),
        controller: shop.controller,
        brokers: shop.brokers.clone(),
        ..ClusterSnapshot::default()
    }
}

/// Adds a process that reads topics as a group of its name, and writes others.
pub fn add_service(snapshot: &mut ClusterSnapshot, name: &str, reads: &[&str], writes: &[&str]) {
    add_process(snapshot, name, reads, writes);
    if !reads.is_empty() {
        add_group(snapshot, name, reads, HEALTHY);
    }
}

/// Like [`add_service`], for one that is stuck on its first topic.
pub fn add_stuck_service(
    snapshot: &mut ClusterSnapshot,
    name: &str,
    reads: &[&str],
    writes: &[&str],
) {
    add_process(snapshot, name, reads, writes);
    add_group(snapshot, name, reads, STUCK);
}

fn add_process(snapshot: &mut ClusterSnapshot, name: &str, reads: &[&str], writes: &[&str]) {
    let shop = &SHOP.at_first;
    let mut connections = shop.connections.iter();
    let model = connections.find(|connection| connection.program() == Some(HEALTHY));
    let mut connection = model.unwrap().clone();

    let id = 100 + snapshot.connections.len() as u32;
    connection.id = ConnectionId(id.into());
    let process = Arc::make_mut(connection.contact.process.as_mut().unwrap());
    process.id = id;
    process.program = name.into();
    connection.contact.run = None;
    connection.contact.reads = ReadHistory::default();

    let copies = |model: &TopicActivity, topics: &[&str]| {
        let mut copies = vec![model.clone(); topics.len()];
        for (copy, topic) in copies.iter_mut().zip(topics) {
            copy.topic = (*topic).into();
        }
        copies.sort_by(|left, right| left.topic.cmp(&right.topic));
        copies
    };
    connection.contact.activity = ClientActivity {
        fetched: copies(&connection.contact.activity.fetched[0], reads),
        produced: copies(writes_to(shop, ORDERS), writes),
        groups: Vec::from_iter(reads.first().map(|_| name.to_owned())),
        ..ClientActivity::default()
    };
    snapshot.connections.push(connection);
}

/// The group reads its first topic as `first_model` does.
fn add_group(snapshot: &mut ClusterSnapshot, name: &str, topics: &[&str], first_model: &str) {
    let shop = &SHOP.at_first;
    let mut group = GroupSnapshot::clone(shop.group(HEALTHY).unwrap());
    group.group = name.into();
    group.offsets.clear();
    let member = &mut group.members[0];
    let assigned = member.assigned.remove(0);
    member.subscribed.clear();
    let mut partitions = Vec::new();

    let mut sorted = topics.to_vec();
    sorted.sort_unstable();
    for topic in sorted {
        member.subscribed.push(topic.into());
        member.assigned.push(TopicPartitions {
            topic: topic.into(),
            ..assigned.clone()
        });

        let model = if topic == topics[0] {
            first_model
        } else {
            HEALTHY
        };
        for offset in &shop.group(model).unwrap().offsets {
            group.offsets.push(GroupOffset {
                topic: topic.into(),
                ..offset.clone()
            });
        }
        for deliveries in &shop.deliveries.group(model).unwrap().partitions {
            partitions.push(Arc::new(PartitionDeliveries {
                topic: topic.into(),
                ..PartitionDeliveries::clone(deliveries)
            }));
        }
    }

    let place = snapshot
        .groups
        .partition_point(|other| *other.group < *name);
    snapshot.groups.insert(place, Arc::new(group));
    let deliveries = GroupDeliveries {
        group: name.into(),
        partitions,
    };
    Arc::make_mut(&mut snapshot.deliveries)
        .groups
        .insert(place, Arc::new(deliveries));
}

/// A Streams application with two internal topics, and a listener that retries through a retry topic.
pub fn streams_and_retries() -> Fixture {
    let changelog = "totals-sums-changelog";
    let repartition = "totals-sums-repartition";
    let mut system = with_topics(&[
        "clicks",
        "orders",
        "sums",
        "sums-retry",
        changelog,
        repartition,
    ]);

    add_service(&mut system, "web", &[], &["clicks", "orders"]);
    let reads = ["clicks", "orders", repartition];
    let writes = ["sums", changelog, repartition];
    add_service(&mut system, "totals", &reads, &writes);
    let reads = ["sums", "sums-retry"];
    let writes = ["orders", "sums-retry"];
    add_service(&mut system, "billing", &reads, &writes);
    show(&system)
}

/// One topic that each of these groups reads.
pub fn fan_out(groups: &[&str]) -> Fixture {
    let mut system = with_topics(&["positions"]);
    for group in groups {
        add_service(&mut system, group, &["positions"], &[]);
    }
    show(&system)
}

/// Services that each write four topics and read three of others, most of them earlier ones.
pub fn large(services: usize) -> Fixture {
    let names = Vec::from_iter((0..4 * services).map(|nth| format!("com.acme.events-{nth:04}")));
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let mut system = with_topics(&names);

    for (nth, writes) in names.chunks(4).enumerate() {
        let input = |salt: usize| scatter((3 * nth + salt) as i64) as usize % (4 * nth + 4);
        let mut reads = Vec::from_iter((0..3).map(|salt| names[input(salt)]));
        reads.sort_unstable();
        reads.dedup();
        add_service(&mut system, &format!("service-{nth:03}"), &reads, writes);
    }
    show(&system)
}
