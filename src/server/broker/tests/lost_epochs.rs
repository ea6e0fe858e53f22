//! A power loss that takes the end of `__transaction_state` and leaves the batches that the lost epochs wrote.

use std::path::PathBuf;

use klar_base::ids::BrokerId;
use klar_model::Durability;
use klar_protocol::ErrorCode;
use klar_storage::Disk as _;

use crate::cluster::{Client, TestCluster};
use crate::transactions::{CLIENT_VERSION, NO_PRODUCER, Producer};

/// The sizes of the segments of `__transaction_state` on each broker.
type SyncedSizes = Vec<(BrokerId, PathBuf, u64)>;

struct PowerCut {
    cluster: TestCluster,
    brokers: Vec<BrokerId>,
    synced: SyncedSizes,
    /// The producer that was writing at the cut.
    survivor: Producer,
}

impl TestCluster {
    fn coordinator_client(&mut self) -> Client {
        self.wait_for("a coordinator", |c| {
            c.look_for_coordinator(BrokerId(1)).0 == 0
        });
        let coordinator = self.transaction_coordinator(BrokerId(1));
        self.connect(coordinator)
    }

    fn new_producer(&mut self) -> Producer {
        let mut begun = (-1, NO_PRODUCER);
        self.wait_for("a producer id", |cluster| {
            let client = cluster.coordinator_client();
            begun = cluster.begin(client, NO_PRODUCER);
            begun.0 == 0
        });
        begun.1
    }

    /// Opens a transaction with one record at sequence 0, which must be acknowledged and stored.
    fn write_one(&mut self, by: Producer) {
        let client = self.coordinator_client();
        assert_eq!(self.add_partition(client, by, "orders", CLIENT_VERSION), 0);
        let leader = self.leader(BrokerId(1), "orders").unwrap();
        let before = self.fetch(leader, "orders").1;
        assert_eq!(self.write_in_transaction(by, "orders"), 0);
        let after = self.fetch(leader, "orders").1;
        assert_eq!(after, before + 1, "acknowledged as a duplicate");
    }

    fn commit_one(&mut self, by: Producer) -> Producer {
        self.write_one(by);
        let client = self.coordinator_client();
        let (error, next) = self.end_transaction(client, by, true);
        assert_eq!(error, 0);
        self.pass_ms(50);
        next
    }
}

impl PowerCut {
    /// The last sync of `__transaction_state` is followed by `lost_commits` commits and an open transaction.
    fn after(brokers: i32, lost_commits: usize) -> PowerCut {
        let mut cluster = TestCluster::new(brokers, Durability::Os);
        cluster.wait_until_all_live();
        cluster.create(BrokerId(1), "orders", i16::try_from(brokers).unwrap());
        let brokers: Vec<BrokerId> = (1..=brokers).map(BrokerId).collect();
        let first = cluster.new_producer();
        let mut survivor = cluster.commit_one(first);
        let mut synced = SyncedSizes::new();
        for &id in &brokers {
            let mut disk = cluster.disk(id);
            for path in disk.paths() {
                let name = path.to_string_lossy();
                if name.contains("__transaction_state") && name.ends_with(".log") {
                    synced.push((id, path.clone(), disk.len(&path).unwrap()));
                }
            }
        }
        assert!(!synced.is_empty());
        for _ in 0..lost_commits {
            survivor = cluster.commit_one(survivor);
        }
        cluster.write_one(survivor);
        PowerCut {
            cluster,
            brokers,
            synced,
            survivor,
        }
    }

    fn restart(&mut self) {
        for &id in &self.brokers {
            self.cluster.kill(id);
        }
        for (id, path, size) in &self.synced {
            self.cluster.disk(*id).truncate(path, *size).unwrap();
        }
        for &id in &self.brokers {
            self.cluster.start(id);
        }
    }
}

/// One lost commit would give the survivor's epoch out again; more would give one that the partition refuses.
#[test]
fn a_new_producer_gets_an_unused_epoch_and_its_records_are_stored() {
    for (brokers, lost_commits) in [(1, 1), (1, 5), (3, 1), (3, 5)] {
        let mut cut = PowerCut::after(brokers, lost_commits);
        cut.restart();
        let producer = cut.cluster.new_producer();
        assert_eq!(producer, (cut.survivor.0, cut.survivor.1 + 2));
        cut.cluster.pass_ms(1_000);
        cut.cluster.commit_one(producer);
    }
}

#[test]
fn the_raised_epoch_survives_a_clean_restart() {
    let mut cut = PowerCut::after(1, 1);
    cut.restart();
    cut.cluster.pass_ms(100);
    cut.cluster.stop(BrokerId(1));
    cut.cluster.start(BrokerId(1));
    let producer = cut.cluster.new_producer();
    cut.cluster.commit_one(producer);
}

#[test]
fn a_clean_stop_before_the_check_leaves_it_to_the_next_start() {
    let has_file = |cluster: &TestCluster| {
        let paths = cluster.disk(BrokerId(1)).paths();
        paths
            .iter()
            .any(|path| path.ends_with("producer-epochs-unchecked"))
    };
    let mut cut = PowerCut::after(3, 1);
    cut.restart();
    for &id in &cut.brokers {
        cut.cluster
            .with(id, |broker, now| broker.shut_down_cleanly(now));
        cut.cluster.kill(id);
    }
    assert!(has_file(&cut.cluster));
    for &id in &cut.brokers {
        cut.cluster.start(id);
    }
    let producer = cut.cluster.new_producer();
    assert_eq!(producer, (cut.survivor.0, cut.survivor.1 + 2));
}

#[test]
fn a_producer_whose_transaction_was_lost_cannot_commit_it() {
    let mut cut = PowerCut::after(1, 1);
    cut.restart();
    let client = cut.cluster.coordinator_client();
    let (error, _) = cut.cluster.end_transaction(client, cut.survivor, true);
    assert_eq!(error, ErrorCode::ProducerFenced.code());
}

#[test]
fn a_crash_that_loses_no_epoch_skips_none() {
    let mut cut = PowerCut::after(3, 0);
    cut.restart();
    let producer = cut.cluster.new_producer();
    assert_eq!(producer, (cut.survivor.0, cut.survivor.1 + 1));
}

#[test]
fn while_a_partition_is_offline_a_new_producer_gets_a_new_id() {
    let mut cut = PowerCut::after(3, 1);
    cut.cluster.grow(4);
    cut.cluster.start(BrokerId(4));
    cut.cluster.wait_until_all_live();
    // Replicas are placed in turn, so one of these has its only replica on broker 4.
    for topic in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        cut.cluster.create(BrokerId(1), topic, 1);
    }
    cut.cluster.kill(BrokerId(4));
    cut.restart();
    let (id, epoch) = cut.cluster.new_producer();
    assert!(id > cut.survivor.0);
    assert_eq!(epoch, 0);
}
