//! The cluster follows the topic for a write request, checks its records, and waits for partitions that it must read.

use klar_base::ids::PartitionIndex;
use klar_model::*;

use crate::record_search::create_topic;
use crate::steady::steady_cluster;

fn record(key: &str, value: &str) -> ProduceOne {
    ProduceOne {
        topic: "t".into(),
        key: Some(key.into()),
        value: Some(value.into()),
        ..ProduceOne::default()
    }
}

#[test]
fn the_library_and_a_dry_run_follow_the_topic() {
    let cluster = steady_cluster(1);
    cluster.produce("t", 7_i64.to_be_bytes(), "{}").unwrap();
    cluster.produce("t", "8", "{}").unwrap();
    assert!(cluster.produce("t", "eight", "{}").is_err());

    let dry_run = |value| {
        let request = WriteRequest {
            dry_run: true,
            ..record("9", value).into()
        };
        cluster.link.run(Command::write(request))
    };
    assert_eq!(
        dry_run("{}").unwrap().sentence,
        "1 record would be written to t."
    );
    let doubt = dry_run("oops").unwrap_err().doubt;
    assert!(
        matches!(doubt.as_deref(), Some(WriteDoubt::NotJson { .. })),
        "{doubt:?}"
    );

    let records = cluster.records("t").unwrap().into_iter();
    let keys = Vec::from_iter(records.filter_map(|record| record.key));
    assert_eq!(keys, [7_i64, 8].map(i64::to_be_bytes));
}

#[test]
fn records_that_wait_for_their_topic_keep_their_order_and_can_be_cancelled() {
    let cluster = steady_cluster(3);
    cluster.run(create_topic("t", 1, 1, &[])).unwrap();
    let leader = |snapshot: &ClusterSnapshot| snapshot.partition("t", PartitionIndex(0))?.leader;
    let snapshot = cluster.wait_until("t has a leader", |snapshot| leader(snapshot).is_some());
    let broker = leader(&snapshot.unwrap()).unwrap();
    cluster.run(Command::StopBroker { broker }).unwrap();

    // The raw record needs no sample, but must not overtake the first.
    let mut sending = Vec::new();
    for command in [
        Command::write(record("k", "first")),
        Command::write(record("k", "cancelled")),
        Command::write_raw(record("k", "last")),
    ] {
        let link = cluster.link.clone();
        sending.push(std::thread::spawn(move || link.run(command)));
        let waits = |snapshot: &ClusterSnapshot| snapshot.waiting_sends.len() == sending.len();
        cluster.wait_until("the record waits", waits).unwrap();
    }
    let cancel = cluster.snapshot().unwrap().waiting_sends[1].cancel_command();
    cluster.run(cancel).unwrap();
    cluster.restart(broker).unwrap();

    let outcomes = sending
        .into_iter()
        .map(|thread| thread.join().unwrap().is_ok());
    assert_eq!(Vec::from_iter(outcomes), [true, false, true]);
    let records = cluster.records("t").unwrap().into_iter();
    assert_eq!(
        Vec::from_iter(records.map(|record| record.value_text())),
        ["first", "last"]
    );
}

#[test]
fn the_library_notices_what_has_changed_since_its_last_write() {
    let cluster = steady_cluster(1);
    let write_as_other = |value: &str| {
        let written = cluster.run(Command::write_raw(record("k", value)));
        written.unwrap();
    };
    let is_doubted = |value: &str| {
        let written = cluster.produce("t", "k", value);
        written.is_err_and(|error| error.name() == "DOUBTFUL_WRITE")
    };
    cluster.create_topic("t", 1).unwrap();

    // Another client turns a topic of text into one of JSON.
    for _ in 0..3 {
        cluster.produce("t", "k", "order paid").unwrap();
    }
    for _ in 0..32 {
        write_as_other(r#"{"n":1}"#);
    }
    assert!(is_doubted("order paid"));

    // The library's own record brings a new field.
    for value in [r#"{"n":1}"#, r#"{"n":2}"#, r#"{"n":3,"m":4}"#] {
        cluster.produce("t", "k", value).unwrap();
    }
    assert!(is_doubted(r#"{"n":3,"m":"4"}"#));
}
