//! A cluster starts after one broker has lost files, and keeps every committed record (E9, K6).

use std::path::{Path, PathBuf};

use klar_base::ids::BrokerId;
use klar_broker::ClusterDisks;
use klar_model::{Durability, EventKind};
use klar_storage::{Disk, MemoryDisk};

use crate::cluster::TestCluster;

const BROKERS: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];
const PARTITION: &str = "orders-0";
const METADATA: &str = "__cluster_metadata-0";
const RECORDS: i64 = 6;

/// Damages the log in a directory.
type Damage = fn(&mut MemoryDisk, &Path);

fn segments(disk: &MemoryDisk, dir: &Path) -> Vec<PathBuf> {
    let in_dir = disk
        .paths()
        .into_iter()
        .filter(|path| path.starts_with(dir));
    let segments = in_dir.filter(|path| path.extension().is_some_and(|ending| ending == "log"));
    segments.collect()
}

fn lose_broker_dir(disk: &mut MemoryDisk, dir: &Path) {
    disk.remove_dir_all(dir.parent().unwrap()).unwrap();
}

fn lose_dir(disk: &mut MemoryDisk, dir: &Path) {
    disk.remove_dir_all(dir).unwrap();
}

fn lose_first_segment(disk: &mut MemoryDisk, dir: &Path) {
    let first = segments(disk, dir).remove(0);
    disk.remove(&first).unwrap();
}

fn lose_last_segment(disk: &mut MemoryDisk, dir: &Path) {
    let last = segments(disk, dir).pop().unwrap();
    disk.remove(&last).unwrap();
}

fn lose_tail(disk: &mut MemoryDisk, dir: &Path) {
    let last = segments(disk, dir).pop().unwrap();
    let len = disk.len(&last).unwrap();
    disk.truncate(&last, len - 37).unwrap();
}

fn flip_a_bit(disk: &mut MemoryDisk, dir: &Path) {
    let first = segments(disk, dir).remove(0);
    let byte = disk.read_at(&first, 65, 1).unwrap()[0];
    disk.write_at(&first, 65, &[byte ^ 4]).unwrap();
}

/// The leader epoch is at byte 12 of a batch, outside its checksum.
fn raise_an_epoch(disk: &mut MemoryDisk, dir: &Path) {
    let first = segments(disk, dir).remove(0);
    disk.write_at(&first, 13, &[1]).unwrap();
}

const DAMAGES: [Damage; 7] = [
    lose_broker_dir,
    lose_dir,
    lose_first_segment,
    lose_last_segment,
    lose_tail,
    flip_a_bit,
    raise_an_epoch,
];

fn damage(cluster: &TestCluster, broker: BrokerId, log: &str, damage: Damage) {
    let dir = format!("/d/broker-{broker}/{log}");
    damage(&mut cluster.disk(broker), Path::new(&dir));
}

/// Three brokers and a partition on all of them, with each record in its own segment.
fn with_records(durability: Durability) -> TestCluster {
    let mut cluster = TestCluster::unstarted(3, durability);
    cluster.set_settings(&[
        ("log.index.size.max.bytes", "4"),
        ("log.index.interval.bytes", "0"),
    ]);
    start_all(&mut cluster);
    cluster.create(BrokerId(1), "orders", 3);
    cluster.pass_ms(100);

    let leader = cluster.leader(BrokerId(1), "orders").unwrap();
    for offset in 0..RECORDS {
        assert_eq!(cluster.produce(leader, "orders", &["sold"]), (0, offset));
    }
    cluster.pass_ms(100);
    cluster
}

fn disks<'a>(cluster: &TestCluster, voters: &'a [BrokerId]) -> ClusterDisks<'a> {
    let disk = |id| (id, Box::new(cluster.disk(id)) as Box<dyn Disk>);
    ClusterDisks {
        data_dir: Path::new("/d"),
        voters,
        disks: BROKERS.map(disk).into(),
    }
}

/// Starts the cluster as klar does, and returns the brokers whose metadata was restored.
fn start_all(cluster: &mut TestCluster) -> Vec<BrokerId> {
    let restored = disks(cluster, &BROKERS).restore_all_metadata().unwrap();
    for id in BROKERS {
        cluster.start(id);
        cluster.with(id, |broker, _| {
            broker.set_logs_intact(true);
            broker.start_with_cluster(BROKERS.len());
        });
    }
    cluster.wait_until_all_live();
    restored.into_iter().map(|(id, _)| id).collect()
}

fn wait_for_three_whole_replicas(cluster: &mut TestCluster) {
    cluster.wait_for("every replica has every record", |cluster| {
        BROKERS.into_iter().all(|id| {
            let snapshot = cluster.snapshot(id);
            snapshot.topics.first().is_some_and(|topic| {
                let log = &topic.partitions[0];
                let offsets = (log.log_start.0, log.high_watermark.0, log.log_end.0);
                log.isr.len() == 3 && log.trouble.is_none() && offsets == (0, RECORDS, RECORDS)
            })
        })
    });
}

fn has_unclean_election(cluster: &TestCluster) -> bool {
    let mut events = cluster.emitted.iter();
    events.any(|(_, event)| matches!(event, EventKind::LeaderElected { unclean: true, .. }))
}

fn survives_every_damage(log: &str) {
    for (durability, is_clean) in [
        (Durability::Os, true),
        (Durability::Os, false),
        (Durability::Batch, false),
    ] {
        for (damaged, how) in BROKERS
            .into_iter()
            .flat_map(|id| DAMAGES.map(|how| (id, how)))
        {
            let mut cluster = with_records(durability);
            for id in BROKERS {
                if is_clean {
                    cluster.stop(id)
                } else {
                    cluster.kill(id)
                }
            }
            damage(&cluster, damaged, log, how);

            let restored = start_all(&mut cluster);
            assert!(restored.iter().all(|id| *id == damaged), "{restored:?}");
            wait_for_three_whole_replicas(&mut cluster);
            assert!(!has_unclean_election(&cluster), "{:?}", cluster.emitted);
        }
    }
}

#[test]
fn e9_one_damaged_replica_costs_no_record() {
    survives_every_damage(PARTITION);
}

#[test]
fn k6_one_damaged_metadata_log_costs_no_topic() {
    survives_every_damage(METADATA);
}

#[test]
fn a_topic_that_allows_unclean_elections_does_not_elect_the_quickest_broker_of_a_start() {
    for damaged in BROKERS {
        let mut cluster = with_records(Durability::Batch);
        for id in BROKERS {
            cluster.kill(id);
        }
        damage(&cluster, damaged, PARTITION, lose_dir);

        cluster.set_settings(&[("unclean.leader.election.enable", "true")]);
        start_all(&mut cluster);
        wait_for_three_whole_replicas(&mut cluster);
    }
}

#[test]
fn a_last_leader_that_lost_its_records_waits_for_the_other_replicas() {
    let mut cluster = TestCluster::new(5, Durability::Batch);
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "orders", 2);
    let replicas = cluster
        .partition(BrokerId(1), "orders")
        .unwrap()
        .replica_nodes;
    let [leader, follower] = [0, 1].map(|at| BrokerId(replicas[at]));
    let observer = (1..=5).find(|id| !replicas.contains(id)).map(BrokerId);
    let observer = observer.unwrap();
    cluster.pass_ms(100);
    assert_eq!(cluster.produce(leader, "orders", &["sold"]), (0, 0));

    for id in [follower, leader] {
        cluster.kill(id);
        cluster.pass_ms(3_000);
    }
    damage(&cluster, leader, PARTITION, lose_dir);
    cluster.start(leader);
    cluster.pass_ms(3_000);
    assert_eq!(cluster.leader(observer, "orders"), None);

    cluster.start(follower);
    cluster.wait_for("the follower leads", |cluster| {
        cluster.leader(observer, "orders") == Some(follower)
    });
    cluster.wait_for("the record is served", |cluster| {
        matches!(cluster.fetch(follower, "orders"), (0, 1, _))
    });
}

#[test]
fn a_voter_that_restarts_alone_gets_the_metadata_of_a_running_one() {
    let mut cluster = with_records(Durability::Os);
    let id = BrokerId(2);
    cluster.stop(id);
    assert_eq!(
        disks(&cluster, &BROKERS).restore_metadata(id).unwrap(),
        None
    );

    damage(&cluster, id, METADATA, lose_tail);
    let event = disks(&cluster, &BROKERS).restore_metadata(id).unwrap();
    let Some(EventKind::MetadataRestored { aside, .. }) = event else {
        panic!("{event:?}");
    };
    assert!(!segments(&cluster.disk(id), Path::new(&aside.unwrap())).is_empty());

    cluster.start(id);
    wait_for_three_whole_replicas(&mut cluster);
}

#[test]
fn the_only_voter_gets_its_metadata_back_from_a_broker_that_joined_later() {
    let mut cluster = TestCluster::standalone();
    cluster.grow(3);
    cluster.start(BrokerId(2));
    cluster.start(BrokerId(3));
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "orders", 3);
    cluster.pass_ms(100);
    for id in BROKERS {
        cluster.kill(id);
    }
    damage(&cluster, BrokerId(1), METADATA, lose_broker_dir);

    let restored = disks(&cluster, &BROKERS[..1]).restore_all_metadata();
    assert_eq!(restored.unwrap().len(), 1);
    for id in BROKERS {
        cluster.start(id);
    }
    cluster.wait_for("the topic is served", |cluster| {
        cluster.leader(BrokerId(1), "orders").is_some()
    });
}

#[test]
fn metadata_that_is_damaged_everywhere_is_left_as_it_is() {
    let mut cluster = with_records(Durability::Os);
    for id in BROKERS {
        cluster.stop(id);
        damage(&cluster, id, METADATA, lose_tail);
    }
    let files = |cluster: &TestCluster| BROKERS.map(|id| cluster.disk(id).paths());
    let before = files(&cluster);

    let restored = disks(&cluster, &BROKERS).restore_all_metadata().unwrap();
    assert_eq!((restored, files(&cluster)), (Vec::new(), before));
}
