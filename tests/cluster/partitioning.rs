//! Tests that the preview of another partitioning equals what is then written, and that its sample is bounded and fair.

use klar_connection::ClusterAccess;
use klar_model::PartitioningRequest;
use serde_json::{Value, json};

use crate::program::{Klar, ctl, fresh_dir};
use crate::remote::watcher::Watcher;

const OLD_MS: i64 = 1_500_000_000_000;
const NEW_MS: i64 = 1_600_000_000_000;

/// Creates a topic, and imports records of a key, a field `city` and a timestamp.
fn write(
    klar: &Klar,
    topic: &str,
    partitions: u32,
    hash: &str,
    records: impl Iterator<Item = (String, String, i64)>,
) {
    let dir = fresh_dir();
    let file = dir.path().join("records.jsonl");
    let lines = records.map(|(key, city, ms)| {
        let value = json!({"city": city}).to_string();
        format!("{}\n", json!({"key": key, "value": value, "timestamp": ms}))
    });
    std::fs::write(&file, String::from_iter(lines)).unwrap();

    ctl(
        klar,
        &format!("topics create {topic} --partitions {partitions} --config retention.ms=-1"),
    );
    ctl(
        klar,
        &format!(
            "produce {topic} --partition-by {hash} --file {}",
            file.display()
        ),
    );
}

fn preview(klar: &Klar, arguments: &str) -> Value {
    let line = format!("--json topics add-partitions {arguments} --dry-run");
    serde_json::from_str(&ctl(klar, &line)).unwrap()
}

fn stored(klar: &Klar, topic: &str) -> Value {
    let described: Value =
        serde_json::from_str(&ctl(klar, &format!("--json topics describe {topic}"))).unwrap();
    let partitions = described["partitions"].as_array().unwrap().iter();
    Value::from_iter(partitions.map(|partition| partition["log_end"].clone()))
}

/// Every second record has the key `big`.
fn orders(count: u32, ms: i64) -> impl Iterator<Item = (String, String, i64)> {
    (0..count).map(move |number| {
        let key = match number % 2 {
            0 => "big".to_owned(),
            _ => format!("c-{}", number % 200),
        };
        (key, format!("city-{}", number % 17), ms)
    })
}

#[test]
fn a_dry_run_changes_nothing_and_equals_what_is_then_written() {
    let klar = Klar::with(&["--ephemeral", "--port", "0"]);
    write(&klar, "orders", 3, "crc32", orders(400, NEW_MS));
    write(&klar, "more", 8, "crc32", orders(400, NEW_MS));
    write(&klar, "by-java", 8, "murmur2", orders(400, NEW_MS));
    let by_city = orders(400, NEW_MS).map(|(_, city, ms)| (city.clone(), city, ms));
    write(&klar, "by-city", 8, "crc32", by_city);

    for (options, topic) in [
        ("", "more"),
        (" --partition-by murmur2", "by-java"),
        (" --key-field value.city", "by-city"),
    ] {
        let preview = preview(&klar, &format!("orders 8{options}"));
        assert_eq!(preview["producers_hash"], "crc32");
        assert_eq!(preview["now"]["records"], stored(&klar, "orders"));
        assert_eq!(preview["then"]["records"], stored(&klar, topic), "{topic}");
    }

    let text = ctl(&klar, "topics add-partitions orders 8 --dry-run");
    assert!(
        text.contains("because the key big alone has 50 %"),
        "{text}"
    );
    for wrong in [
        "8 --dry-run --key-field value.town",
        "0 --dry-run",
        "8 --partition-by crc32",
    ] {
        let line = format!("topics add-partitions orders {wrong}");
        assert!(
            !klar.ctl(&Vec::from_iter(line.split(' '))).status.success(),
            "{wrong}"
        );
    }
    assert_eq!(stored(&klar, "orders").as_array().unwrap().len(), 3);

    ctl(&klar, "topics create table --config cleanup.policy=compact");
    ctl(&klar, "produce table --key a --value b");
    let text = ctl(&klar, "topics add-partitions table 2 --dry-run");
    assert!(text.contains("a tombstone no longer deletes it"), "{text}");

    let remote = Watcher::open(ClusterAccess::open(Some(&klar.ready.bootstrap), None).unwrap());
    remote.until("it connects", |snapshot| snapshot.topic("orders").is_some());
    let done = remote
        .run(PartitioningRequest::new(1, "orders", 8).into_command())
        .unwrap();
    let then = done.partitioning.unwrap().then.clone().unwrap();
    assert_eq!(json!(then.records), stored(&klar, "more"));
}

#[test]
fn the_sample_of_a_large_topic_has_the_spread_of_its_newest_records() {
    let klar = Klar::with(&["--ephemeral", "--port", "0"]);
    let even = (0..60_000).map(|number| (format!("old-{number}"), String::new(), OLD_MS));
    write(
        &klar,
        "orders",
        3,
        "crc32",
        even.chain(orders(100_000, NEW_MS)),
    );
    write(&klar, "newest", 3, "crc32", orders(200, NEW_MS));

    let preview = preview(&klar, "orders 4");
    let newest = stored(&klar, "newest");
    let expected = newest
        .as_array()
        .unwrap()
        .iter()
        .map(|count| count.as_u64().unwrap() * 500);
    assert_eq!(preview["now"]["records"], Value::from_iter(expected));
    assert_eq!(preview["older_offsets"], 60_000);
}
