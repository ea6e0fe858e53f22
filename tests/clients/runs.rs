//! What `klar ctl status` says of short scripts that all have their library's default client id.

use std::process::Command;

use klar_testing::eventually_ok;

use crate::broker::{ClusterUnderTest, scratch};
use crate::findings::{RunningClient, ctl};
use crate::install;

const PRELUDE: &str = "import json, sys
from confluent_kafka import Consumer, Producer, TopicPartition
config = {'bootstrap.servers': sys.argv[1]}
def records(**more):
    global consumer
    consumer = Consumer({**config, 'group.id': sys.argv[2], 'auto.offset.reset': 'earliest', **more})
    consumer.subscribe(['orders'])
    while True:
        record = consumer.poll(1)
        if record is not None and not record.error(): yield record
";

/// A script whose group has its name.
fn script(klar: &ClusterUnderTest, name: &str, code: &str) -> Command {
    let file = scratch().join(format!("{name}.py"));
    std::fs::write(&file, format!("{PRELUDE}{code}")).unwrap();

    let mut command = Command::new(install::home("confluent").join("venv/bin/python"));
    command.arg(file).args([&klar.bootstrap, name]);
    command
}

fn wait_for(klar: &ClusterUnderTest, command: &str, wanted: &str) {
    eventually_ok(wanted, || {
        let text = klar.ctl_ok(&[command]);
        if text.contains(wanted) {
            Ok(())
        } else {
            Err(text)
        }
    });
}

/// Lets the script go on until klar knows its process, so that a busy machine cannot make the test fail.
fn run_until(klar: &ClusterUnderTest, name: &str, code: &str, story: &str) -> RunningClient {
    let running = RunningClient::start(&mut script(klar, name, &format!("{code}\ninput()")));
    wait_for(
        klar,
        "status",
        &format!("{name}.py (confluent-kafka-python): {story}"),
    );
    running
}

#[test]
fn ended_scripts_keep_their_stories() {
    let klar = ClusterUnderTest::start("runs-ended", 3, &[]);
    ctl(&klar, "topics create orders --partitions 1");

    let checkout = "p = Producer(config)\nfor i in range(6): p.produce('orders', 'oops' if i == 3 else '{}')\np.flush()";
    run_until(&klar, "checkout", checkout, "wrote 6 records to orders");
    let billing = "for r in records(**{'enable.auto.commit': False}):
    if r.value() == b'oops': break
    consumer.commit(r, asynchronous=False)";
    run_until(
        &klar,
        "billing",
        billing,
        "fetched 6 records of orders in group billing, from the start for lack of a commit, and committed offset 3",
    );
    let refund = "p = Producer({**config, 'linger.ms': 200000})\np.produce('orders', '{}')\nwhile True: p.list_topics('orders'); p.poll(1)";
    run_until(&klar, "refund", refund, "asked for orders");

    for command in ["status", "summary"] {
        wait_for(&klar, command, "wrote 6 records to orders; exited after");
        wait_for(
            &klar,
            command,
            "offset 3 of orders-0, which is text, while its neighbours are JSON. Its next run begins with that record.",
        );
        wait_for(
            &klar,
            command,
            "asked for orders, but neither wrote nor fetched; exited",
        );
    }
    for line in [
        "checkout.py       orders 0:2  null  {}  [billing: committed]",
        "billing.py        connected, and read orders in group billing, from the start",
        "billing.py        ended after it was sent offset 3 of orders-0, which is text",
    ] {
        wait_for(&klar, "activity", line);
    }
    assert!(!klar.ctl_ok(&["status"]).contains("No problems"));

    ctl(&klar, "reset --empty --yes");
    wait_for(&klar, "status", "No problems.");
}

/// The wait is mentioned from 25 s on, and becomes a warning after 75 s.
#[test]
fn a_hanging_script_is_mentioned_before_its_warning_and_named_in_it() {
    let klar = ClusterUnderTest::start("runs-hanging", 1, &[]);
    ctl(&klar, "topics create orders --partitions 1");
    for value in ["a", "b", "c", "d"] {
        ctl(&klar, &format!("produce orders --value {value}"));
    }
    let code = "record = next(records(**{'enable.auto.commit': False}))\nconsumer.commit(record, asynchronous=False)\ninput()";
    let _hanging = RunningClient::start(&mut script(&klar, "mailer", code));

    let expect_wait = |opening: &str| {
        let sentence =
            format!("{opening} mailer (mailer.py) has not committed further in orders-0");
        wait_for(&klar, "status", &sentence);
        let note = String::from_utf8(klar.ctl(&["findings"]).stderr).unwrap();
        assert!(note.starts_with(&sentence), "{note}");
    };
    expect_wait("No problems so far, but");

    let code = "c = Consumer({**config, 'group.id': 'typo'})\nc.subscribe(['odrers'])\nwhile True: c.poll(1)";
    let _mistaken = RunningClient::start(&mut script(&klar, "typo", code));
    expect_wait("Not a problem yet:");

    wait_for(
        &klar,
        "status",
        "Records are waiting for mailer (client mailer.py",
    );
    wait_for(&klar, "findings", "client    mailer.py");
}

#[test]
fn a_minimum_fetch_size_is_named_while_the_records_wait() {
    let klar = ClusterUnderTest::start("runs-minimum", 1, &[]);
    ctl(&klar, "produce orders --value small");

    let code = "next(records(**{'fetch.min.bytes': 10000, 'fetch.wait.max.ms': 30000}))";
    let _running = run_until(&klar, "late", code, "");
    wait_for(
        &klar,
        "status",
        "for its minimum fetch size of 10,000 bytes",
    );
}

#[test]
fn a_refused_commit_is_the_last_error_of_its_run() {
    let klar = ClusterUnderTest::start("runs-commit", 1, &[]);
    ctl(&klar, "produce orders --value one");
    let _member = run_until(&klar, "member", "for r in records(): pass", "fetched 1");

    let code = "c = Consumer({**config, 'group.id': 'member'})\nc.commit(offsets=[TopicPartition('orders', 0, 0)], asynchronous=False)";
    script(&klar, "rewind", code).output().unwrap();
    wait_for(&klar, "status", "ended after UNKNOWN_MEMBER_ID");
}

#[test]
fn a_member_that_looks_up_no_offset_is_not_said_to_begin_at_the_end() {
    let klar = ClusterUnderTest::start("runs-position", 1, &[]);
    ctl(&klar, "topics create orders --partitions 1");
    ctl(&klar, "produce orders --value one");

    let code = "c = Consumer({**config, 'group.id': 'kept'})
c.subscribe(['orders'], on_assign=lambda c, _: c.assign([TopicPartition('orders', 0, 1)]))
while True: c.poll(1)";
    run_until(
        &klar,
        "kept",
        code,
        "got nothing from orders, at its own position",
    );
    wait_for(&klar, "status", "exited after");
    assert!(!klar.ctl_ok(&["activity"]).contains("began at the end"));
}

fn signal(client: &RunningClient, name: &str) {
    let status = Command::new("kill")
        .args([name, &client.process_id().to_string()])
        .status();
    assert!(status.unwrap().success());
}

#[test]
fn a_held_member_is_removed_when_its_process_exits() {
    let klar = ClusterUnderTest::start("runs-killed", 1, &[]);
    ctl(&klar, "groups wait-for-paused on");
    ctl(&klar, "produce orders --value one");
    let code = "for r in records(**{'session.timeout.ms': 30000}): pass";
    let paused = run_until(&klar, "killed", code, "fetched 1");

    signal(&paused, "-STOP");
    wait_for(&klar, "status", "klar holds its timeouts");
    signal(&paused, "-KILL");
    wait_for(&klar, "events", "has exited after klar had waited for it");
}

/// librdkafka expires its own session meanwhile, so its former member must not be in the way.
#[test]
fn a_paused_consumer_is_waited_for_and_its_transaction_commits() {
    let klar = ClusterUnderTest::start("runs-paused", 3, &[]);
    ctl(&klar, "groups wait-for-paused on");
    ctl(&klar, "produce orders --value one");
    let code =
        "p = Producer({**config, 'transactional.id': 'paused', 'transaction.timeout.ms': 15000})
p.init_transactions(); p.begin_transaction(); p.produce('receipts', 'one'); p.flush()
for r in records(**{'session.timeout.ms': 15000, 'heartbeat.interval.ms': 1000}):
    if r.offset() == 1: p.commit_transaction(); print('committed', flush=True)";
    let paused = run_until(
        &klar,
        "paused",
        code,
        "wrote 1 record to receipts, with transactions; fetched 1",
    );

    signal(&paused, "-STOP");
    wait_for(&klar, "status", "klar holds its timeouts");
    std::thread::sleep(std::time::Duration::from_secs(15));
    assert_eq!(klar.ctl_ok(&["findings", "--json"]).lines().count(), 1);
    assert!(!klar.ctl_ok(&["events"]).contains("sent no heartbeat"));

    signal(&paused, "-CONT");
    ctl(&klar, "produce orders --value two");
    paused.wait_for("committed", 1);
    wait_for(&klar, "status", "No problems.");
    assert!(!klar.ctl_ok(&["events"]).contains("sent no heartbeat"));
}
