//! Every client reads logs whose offsets have gaps to their end: after compaction, aborted transactions and
//! DeleteRecords.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

use klar_testing::wait_until;

use crate::broker::{self, BROKERS, ClusterUnderTest};
use crate::driver::ClientDriver;
use crate::install;

/// A topic of one partition, and the offsets of the records that a consumer of committed records gets.
struct GapCase {
    topic: &'static str,
    offsets: &'static [i64],
}

const fn case(topic: &'static str, offsets: &'static [i64]) -> GapCase {
    GapCase { topic, offsets }
}

const COMPACTED: &[GapCase] = &[
    case("one-producer", &[3]),
    case("three-leaders", &[0, 4]),
    case("last-tombstone", &[0, 2]),
    case("earlier-tombstone", &[0, 3]),
];
const ABORTED: &[GapCase] = &[case("aborted", &[0, 3]), case("aborted-compacted", &[0, 3])];
const DELETED: &[GapCase] = &[case("deleted-partly", &[2, 3]), case("deleted-wholly", &[])];
/// The topics of `stored-compacted.tar.gz`, which the README describes.
const STORED: &[GapCase] = &[
    case("one-producer", &[3]),
    case("ends-empty", &[0, 1, 2]),
    case("ends-in-batch", &[0]),
];

macro_rules! readers {
    ($($client:ident)*) => {
        $(mod $client {
            use super::*;

            #[test]
            fn compacted() {
                read_all(stringify!($client), cluster(), COMPACTED);
            }
            #[test]
            fn compacted_by_an_earlier_release() {
                read_all(stringify!($client), stored_cluster(), STORED);
            }
            #[test]
            fn aborted() {
                read_all(stringify!($client), cluster(), ABORTED);
            }
            #[test]
            fn deleted() {
                read_all(stringify!($client), cluster(), DELETED);
            }
        })*
    };
}

readers! { kcat confluent kafka_python java franz sarama kafka_go kafkajs }

/// A driver returns only when its client's position has reached the end of the log.
fn read_all(client: &str, broker: &ClusterUnderTest, cases: &[GapCase]) {
    for GapCase { topic, offsets } in cases {
        let expected = match (client, *topic) {
            // kafka-go hands out aborted records and markers, also from Apache Kafka.
            ("kafka_go", "aborted") => &[0, 1, 2, 3, 4, 5, 6],
            ("kafka_go", "aborted-compacted") => &[0, 2, 3, 4, 6][..],
            _ => offsets,
        };
        // sarama does not show its position.
        let limit = if client == "sarama" {
            expected.len()
        } else {
            0
        };
        let back = ClientDriver::for_client(client).read(broker, topic, "0", "earliest", limit);
        let lines = back.partitions.values().flatten();
        let offset = |line: &String| line.split('\t').nth(1).unwrap().parse().unwrap();
        let found: Vec<i64> = lines.map(offset).collect();
        assert_eq!(found, expected, "{client} reading {topic}");
    }
}

fn cluster() -> &'static ClusterUnderTest {
    static CLUSTER: OnceLock<ClusterUnderTest> = OnceLock::new();
    CLUSTER.get_or_init(|| {
        let klar = ClusterUnderTest::start("gaps", BROKERS, &[]);
        write_compacted(&klar);
        write_aborted(&klar);
        write_deleted(&klar);
        // The first run gives tombstones their delete horizon, and the second one removes them.
        for _ in 0..2 {
            klar.ctl_ok(&["topics", "compact"]);
        }
        klar
    })
}

fn stored_cluster() -> &'static ClusterUnderTest {
    static CLUSTER: OnceLock<ClusterUnderTest> = OnceLock::new();
    CLUSTER.get_or_init(|| {
        let archive =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/stored-compacted.tar.gz");
        let mut tar = Command::new("tar");
        tar.arg("xzf").arg(archive).arg("-C").arg(broker::scratch());
        assert!(tar.status().unwrap().success());
        let klar = ClusterUnderTest::start("stored-compacted", 1, &[]);
        for case in STORED {
            wait_for(&klar, case.topic, "leader", 1);
        }
        klar
    })
}

fn write_compacted(klar: &ClusterUnderTest) {
    for case in COMPACTED {
        create(
            klar,
            case.topic,
            &["cleanup.policy=compact", "delete.retention.ms=0"],
        );
    }
    // Each of these values fills a batch of Java's producer.
    let long = "00".repeat(20_000);
    write(klar, "one-producer", true, &[("0a", long.as_str()); 4]);
    write(klar, "three-leaders", true, &[("0b", "01")]);
    for (written, leader) in (2..).zip([1, 2, 3, 1]) {
        if partition_field(klar, "three-leaders", "leader") != Some(leader) {
            klar.ctl_ok(&["elect", "three-leaders-0", &leader.to_string()]);
            wait_for(klar, "three-leaders", "leader", leader);
        }
        write(klar, "three-leaders", false, &[("0a", "01")]);
        // Without idempotence the driver asks for acks=1, which a change of the leader could lose.
        wait_for(klar, "three-leaders", "high_watermark", written);
    }
    for topic in ["last-tombstone", "earlier-tombstone"] {
        write(klar, topic, true, &[("0a", "01"), ("0b", "01")]);
        write(klar, topic, true, &[("0b", "-")]);
    }
    write(klar, "earlier-tombstone", true, &[("0c", "01")]);
}

/// A record, and transactions of one record that abort, commit and abort.
fn write_aborted(klar: &ClusterUnderTest) {
    create(klar, "aborted", &[]);
    create(klar, "aborted-compacted", &["cleanup.policy=compact"]);
    for GapCase { topic, .. } in ABORTED {
        write(klar, topic, true, &[("0a", "01")]);
        for end in ["abort", "commit", "abort"] {
            let record = ["produce", topic, "--key", "k", "--value", end];
            let transaction = ["--transactional-id", topic, "--end", end];
            let formats = ["--key-format", "text", "--value-format", "text"];
            klar.ctl_ok(&[&record[..], &formats, &transaction].concat());
        }
        // Markers are written after the producer has its response.
        wait_for(klar, topic, "last_stable", 7);
    }
}

fn write_deleted(klar: &ClusterUnderTest) {
    for (topic, before) in [("deleted-partly", "2"), ("deleted-wholly", "4")] {
        create(klar, topic, &[]);
        write(klar, topic, true, &[("0a", "01"); 4]);
        let mut delete = install::script("delete_records.py");
        delete.args([&klar.bootstrap, topic, before]);
        assert!(delete.status().unwrap().success());
    }
}

fn create(klar: &ClusterUnderTest, topic: &str, configs: &[&str]) {
    let mut arguments = vec!["topics", "create", topic];
    arguments.extend(configs.iter().flat_map(|config| ["--config", config]));
    klar.ctl_ok(&arguments);
}

/// Writes keys and values, which are in hexadecimal, with one producer.
fn write(klar: &ClusterUnderTest, topic: &str, idempotent: bool, records: &[(&str, &str)]) {
    let lines = records
        .iter()
        .map(|(key, value)| format!("-\t{key}\t{value}\t\n"));
    let path = broker::scratch().join(format!("{topic}.records"));
    fs::write(&path, lines.collect::<String>()).unwrap();
    ClientDriver::for_client("java").produce(klar, topic, "none", idempotent, &path);
}

/// Waits until a field of the topic's only partition has a value.
fn wait_for(klar: &ClusterUnderTest, topic: &str, field: &str, value: i64) {
    wait_until(&format!("{field} of {topic} is {value}"), || {
        partition_field(klar, topic, field) == Some(value)
    });
}

fn partition_field(klar: &ClusterUnderTest, topic: &str, field: &str) -> Option<i64> {
    let snapshot = klar.snapshot();
    let topic = snapshot["topics"]
        .as_array()?
        .iter()
        .find(|one| one["name"] == topic)?;
    topic["partitions"][0][field].as_i64()
}
