//! Transactions through the whole program: records are written in them, ended in every way, and read at both isolation
//! levels.

use klar_model::{ConsumerMode, ConsumerPlan, Isolation, ReadFrom, StartConsumersRequest};
use serde_json::Value;

use crate::program::{Klar, LONGER_SESSION, eventually, fresh_dir, words};

/// The values that `klar ctl consume` prints, in order.
fn values(klar: &Klar, topic: &str, isolation: &str) -> Vec<String> {
    let printed = klar.ctl_ok(&["consume", topic, "--isolation", isolation]);
    let value = |line: &str| {
        let record: Value = serde_json::from_str(line).unwrap();
        match &record["value"] {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        }
    };
    printed.lines().map(value).collect()
}

fn committed(klar: &Klar, topic: &str) -> Vec<String> {
    values(klar, topic, "read_committed")
}

fn uncommitted(klar: &Klar, topic: &str) -> Vec<String> {
    values(klar, topic, "read_uncommitted")
}

/// Writes one record in a transaction, and returns the output of `klar ctl`.
fn write(klar: &Klar, value: &str, id: &str, end: &str) -> String {
    let record = ["produce", "orders", "--value", value];
    let transaction = ["--transactional-id", id, "--end", end];
    klar.ctl_ok(&[&record[..], &transaction].concat())
}

fn error_of(klar: &Klar, arguments: &[&str]) -> String {
    let output = klar.ctl(arguments);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn read_committed_consumers_see_only_committed_records() {
    let dir = fresh_dir();
    let klar = Klar::on(dir.path());
    klar.ctl_ok(&["topics", "create", "orders"]);
    let said = write(&klar, "first", "pay", "commit");
    assert_eq!(said, "Producer 1 committed 1 record: orders-0, offset 0.\n");
    let said = write(&klar, "taken back", "pay", "abort");
    assert!(
        said.contains("aborted 1 record: orders-0, offset 2."),
        "{said}"
    );
    let said = write(&klar, "open", "ship", "open");
    assert!(
        said.contains("wrote 1 record: orders-0, offset 4."),
        "{said}"
    );
    // What comes after an open transaction waits for it.
    klar.ctl_ok(&["produce", "orders", "--value", "plain"]);
    assert_eq!(committed(&klar, "orders"), ["first"]);
    let all = ["first", "taken back", "open", "plain"];
    assert_eq!(uncommitted(&klar, "orders"), all);

    let listed = klar.ctl_ok(&["transactions", "list"]);
    let mut lines = listed.lines();
    let columns = "TransactionalId\tCoordinator\tProducerId\tTransactionState";
    assert_eq!(lines.next(), Some(columns));
    let is_open = |line: &str| line.starts_with("ship\t1\t") && line.ends_with("\tOngoing");
    assert!(lines.any(is_open), "{listed}");
    let told = klar.ctl_ok(&["transactions", "describe", "ship"]);
    assert!(told.contains("TopicPartitions\torders-0"), "{told}");
    let told = klar.ctl_ok(&["transactions", "find-hanging"]);
    assert_eq!(told.lines().count(), 1, "its coordinator knows it: {told}");

    let said = klar.ctl_ok(&["transactions", "end", "3", "commit"]);
    assert_eq!(said, "Producer 3 committed 1 record: orders-0, offset 4.\n");
    assert_eq!(committed(&klar, "orders"), ["first", "open", "plain"]);
    let again = error_of(&klar, &["transactions", "end", "3", "commit"]);
    assert!(again.contains("NO_SUCH_PRODUCER"), "{again}");
}

#[test]
fn a_transaction_whose_producer_is_gone_is_aborted_by_its_timeout_or_by_hand() {
    let dir = fresh_dir();
    let klar = Klar::on(dir.path());
    klar.ctl_ok(&["topics", "create", "orders"]);
    let said = write(&klar, "lost", "pay", "crash");
    assert!(said.contains("offset 0. Then it crashed"), "{said}");
    klar.ctl_ok(&["produce", "orders", "--value", "later"]);
    assert!(committed(&klar, "orders").is_empty());
    let said = klar.ctl_ok(&["transactions", "abort", "pay"]);
    assert_eq!(
        said,
        "Aborted the transaction of pay and fenced its producer.\n"
    );
    assert_eq!(committed(&klar, "orders"), ["later"]);
    let unknown = error_of(&klar, &["transactions", "abort", "pya"]);
    assert!(
        unknown.contains("TRANSACTIONAL_ID_NOT_FOUND (105): unknown transactional id pya."),
        "{unknown}"
    );
    let hanging = ["transactions", "abort", "--partition", "orders-0"];
    let none = error_of(&klar, &[&hanging[..], &["--start-offset", "7"]].concat());
    assert!(
        none.contains("no open transaction begins at offset 7"),
        "{none}"
    );

    let record = ["produce", "orders", "--value", "slow"];
    let brief = ["--transactional-id", "slow", "--end", "crash"];
    let timeout = ["--transaction-timeout", "1000"];
    klar.ctl_ok(&[&record[..], &brief, &timeout].concat());
    klar.ctl_ok(&["produce", "orders", "--value", "last"]);
    eventually("the coordinator aborts it", || {
        (committed(&klar, "orders") == ["later", "last"]).then_some(())
    });
}

#[test]
fn a_file_is_committed_as_a_whole_or_not_at_all() {
    let dir = fresh_dir();
    let klar = Klar::on(dir.path());
    klar.ctl_ok(&["topics", "create", "orders", "--partitions", "3"]);
    let lines: String = (0..1_000).map(|n| format!("{n}\n")).collect();
    let path = dir.path().join("orders.txt");
    std::fs::write(&path, lines).unwrap();
    let file = ["produce", "orders", "--file", path.to_str().unwrap()];
    let transaction = ["--transactional-id", "files"];
    let said = klar.ctl_ok(&[&file[..], &transaction].concat());
    assert!(
        said.ends_with("Committed in one transaction of files.\n"),
        "{said}"
    );
    assert_eq!(committed(&klar, "orders").len(), 1_000);
    // A record that the topic would refuse is found before anything is sent.
    klar.ctl_ok(&words(
        "topics alter orders --config max.message.bytes=2000",
    ));
    let long = "x".repeat(5_000);
    std::fs::write(&path, format!("short\n{long}\nshort\n")).unwrap();
    let refused = error_of(&klar, &[&file[..], &transaction].concat());
    assert!(refused.contains("MESSAGE_TOO_LARGE"), "{refused}");
    assert!(refused.contains("Nothing was written"), "{refused}");
    assert_eq!(uncommitted(&klar, "orders").len(), 1_000);
}

#[test]
fn a_producer_ends_its_transactions_and_a_consumer_is_given_the_committed_ones() {
    let dir = fresh_dir();
    let klar = Klar::on(dir.path());
    klar.ctl_ok(&["topics", "create", "orders"]);
    let reads = ConsumerMode::Standalone {
        topic: "orders".into(),
        partition: None,
        from: ReadFrom::Earliest,
    };
    let mut request = StartConsumersRequest::new(ConsumerPlan { reads, rate: 0.0 }, 1);
    request.isolation = Isolation::ReadCommitted;
    let consumer = request.into_command();
    klar.ctl_ok(&["run", &serde_json::to_string(&consumer).unwrap()]);
    let start = [
        "transactions",
        "start",
        "orders",
        "--transactional-id",
        "pay",
    ];
    let how = [
        "--rate",
        "200",
        "--count",
        "100",
        "--every",
        "50",
        "--abort-one-in",
        "3",
    ];
    klar.ctl_ok(&[&start[..], &how].concat());
    let producer = eventually("all records", || {
        let producer = klar.snapshot()["producers"][0].clone();
        (producer["running"] == false).then_some(producer)
    });
    assert_eq!(producer["acked"], 100, "aborted ones are in the log, too");
    assert_eq!(producer["last_error"], Value::Null, "{producer}");
    let ended = |how: &str| producer["transactional"][how].as_u64().unwrap();
    let (committed_count, aborted) = (ended("committed"), ended("aborted"));
    assert_eq!(aborted, (committed_count + aborted) / 3);
    let read = committed(&klar, "orders");
    assert_eq!(uncommitted(&klar, "orders").len(), 100);
    assert!(read.len() < 100 || aborted == 0, "{}", read.len());
    eventually("the consumer has them all", || {
        let consumer = klar.snapshot()["consumers"][0].clone();
        assert_eq!(consumer["isolation"], "read_committed");
        (consumer["records"] == read.len()).then_some(())
    });
}

/// T1 and T3 with a broker killed while transactions are under way.
#[test]
fn a_killed_broker_loses_and_doubles_nothing_that_was_committed() {
    let dir = fresh_dir();
    let path = dir.path().to_str().unwrap();
    // On a busy machine brokers and voters are late and would lose their roles, which is not what this test is about.
    let patient = [
        "controller.quorum.fetch.timeout.ms=2000",
        "controller.quorum.request.timeout.ms=2000",
        "transaction.state.log.num.partitions=5",
    ];
    let brokers = [
        "--port",
        "0",
        "--brokers",
        "3",
        LONGER_SESSION,
        "--data-dir",
        path,
    ];
    let settings = patient.into_iter().flat_map(|setting| ["--set", setting]);
    let arguments: Vec<&str> = brokers.into_iter().chain(settings).collect();
    let klar = Klar::with(&arguments);
    let create = ["topics", "create", "orders", "--partitions", "3"];
    klar.ctl_ok(&[&create[..], &["--replication-factor", "3"]].concat());
    let start = [
        "transactions",
        "start",
        "orders",
        "--transactional-id",
        "pay",
    ];
    let how = ["--rate", "400", "--count", "1200", "--every", "50"];
    klar.ctl_ok(&[&start[..], &how].concat());
    let ended = || {
        let producer = klar.snapshot()["producers"][0].clone();
        (producer["running"] == false).then_some(producer)
    };
    let acked = || klar.snapshot()["producers"][0]["acked"].as_u64();
    eventually("the first records", || acked().filter(|acked| *acked > 100));
    for broker in ["1", "2"] {
        klar.ctl_ok(&["kill", broker]);
        klar.ctl_ok(&["restart", broker]);
    }
    let producer = eventually("all records", ended);
    assert_eq!(producer["last_error"], Value::Null, "{producer}");
    let mut read: Vec<u64> = committed(&klar, "orders")
        .iter()
        .map(|value| value.parse().unwrap())
        .collect();
    read.sort_unstable();
    assert_eq!(read, (0..1_200).collect::<Vec<u64>>());
}
