//! Findings about real clients: each is triggered by a small program, and well-configured clients get none.
//!
//! Every test has its own klar, so that it can compare the whole list of findings.

use std::io::Write;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::Instant;

use klar_testing::{TIMEOUT, eventually_ok};

use crate::broker::{BROKERS, ClusterUnderTest};
use crate::driver::{ClientDriver, forward_lines};
use crate::records::ProducedRecords;
use crate::{READERS, install};

const RECORDS: usize = 600;

/// Generates a test for each program of `drivers/findings/programs.py`, with the finding that it must get.
macro_rules! mistakes {
    ($($program:ident: $kind:literal;)*) => {
        $(#[test]
        fn $program() {
            let program = stringify!($program).replace('_', "-");
            let klar = ClusterUnderTest::start(&format!("findings-{program}"), 1, &[]);
            assert_eq!(findings_after(&klar, &program, $kind), [format!("{} {program}", $kind)]);
        })*
    };
}

mistakes! {
    commit_per_record: "commit-per-record";
    producer_per_record: "producer-per-record";
    tiny_batches: "tiny-batches";
    retry_without_idempotence: "retry-without-idempotence";
    partitioner_mismatch: "partitioner-mismatch";
    rebalance_loop: "rebalance-loop";
    rebalance_loop_consumer: "rebalance-loop";
    short_lived_consumers: "short-lived-consumers";
    slow_processing: "slow-processing";
    too_slow_processing: "slow-processing";
    too_slow_processing_consumer: "slow-processing";
    tight_polling: "tight-polling";
    metadata_storm: "metadata-storm";
    missing_topic: "missing-topic";
}

/// A client in a process of its own, which ends when this is dropped.
pub struct RunningClient {
    child: Child,
    lines: Receiver<String>,
}

impl RunningClient {
    pub fn start(command: &mut Command) -> RunningClient {
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let (sender, lines) = channel();
        forward_lines(&mut child, move |line| sender.send(line).is_ok());
        RunningClient { child, lines }
    }

    fn program(klar: &ClusterUnderTest, name: &str) -> RunningClient {
        let mut script = install::script("../findings/programs.py");
        RunningClient::start(script.args([name, &klar.bootstrap]))
    }

    pub fn process_id(&self) -> u32 {
        self.child.id()
    }

    /// The last of the lines that have not been read yet.
    pub fn last_line(&self) -> Option<String> {
        self.lines.try_iter().last()
    }

    /// Whether its output has ended. This discards the lines that have not been read yet.
    pub fn has_exited(&self) -> bool {
        self.lines.try_iter().for_each(drop);
        self.lines.try_recv() == Err(TryRecvError::Disconnected)
    }

    /// Waits for this many further lines that start with `prefix`.
    pub fn wait_for(&self, prefix: &str, count: usize) {
        let deadline = Instant::now() + TIMEOUT;
        for _ in 0..count {
            let left = || deadline.saturating_duration_since(Instant::now());
            let next = || self.lines.recv_timeout(left()).expect(prefix);
            while !next().starts_with(prefix) {}
        }
    }
}

impl Drop for RunningClient {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub fn ctl(klar: &ClusterUnderTest, command: &str) {
    klar.ctl_ok(&command.split(' ').collect::<Vec<_>>());
}

/// Runs a program until there is a finding of this kind. Returns the kind and the client of every finding.
fn findings_after(klar: &ClusterUnderTest, program: &str, kind: &str) -> Vec<String> {
    if kind != "missing-topic" {
        ctl(klar, &format!("topics create {program} --partitions 3"));
    }
    if kind == "retry-without-idempotence" {
        ctl(klar, "inject --api Produce --drop-response --times 1");
    }
    let _running = RunningClient::program(klar, program);
    eventually_ok(kind, || {
        let snapshot = klar.snapshot();
        let findings = snapshot["traffic"]["findings"].as_array().unwrap();
        if findings.iter().any(|finding| finding["kind"] == kind) {
            let lines = findings.iter().map(|finding| {
                let text = |field: &str| finding[field].as_str().unwrap();
                println!(
                    "{}: {} {}",
                    text("client_id"),
                    text("evidence"),
                    text("fix")
                );
                format!("{} {}", text("kind"), text("client_id"))
            });
            return Ok(lines.collect());
        }
        Err(format!("{findings:#?}"))
    })
}

/// Three brokers that trace every request, because a rule is armed.
fn watched_cluster(name: &str) -> ClusterUnderTest {
    let klar = ClusterUnderTest::start(name, BROKERS, &[]);
    ctl(&klar, "inject --client nobody --delay 1");
    klar
}

/// The findings so far. One more is provoked and left out, which proves that the tracer has caught up.
fn all_findings(klar: &ClusterUnderTest) -> Vec<String> {
    let mut findings = findings_after(klar, "metadata-storm", "metadata-storm");
    findings.retain(|finding| finding != "metadata-storm metadata-storm");
    findings
}

#[test]
fn well_configured_producers_and_readers_get_none() {
    let klar = watched_cluster("findings-drivers");
    for client in READERS.iter().chain(&["kafkajs"]) {
        let topic = format!("findings-{client}");
        ctl(&klar, &format!("topics create {topic} --partitions 3"));
        let file = ProducedRecords::regular(client, crate::RECORDS).write_file(&topic);
        let driver = ClientDriver::for_client(client);
        driver.produce(&klar, &topic, "gzip", *client != "kafka_go", &file);
        driver.read(&klar, &topic, "0,1,2", "earliest", 0);
    }
    assert_eq!(all_findings(&klar), [""; 0]);
}

/// The members of confluent-kafka, kafkajs and sarama commit after each record, because `groups.rs` needs that.
#[test]
fn group_members_that_start_one_by_one_get_only_what_they_deserve() {
    let klar = watched_cluster("findings-members");
    let members = [
        ("java", "cooperative-sticky"),
        ("java", "consumer"),
        ("franz", "cooperative-sticky"),
        ("kafka_python", "range"),
        ("confluent", "cooperative-sticky"),
        ("kafkajs", "roundrobin"),
        ("sarama", "range"),
    ];
    for (client, protocol) in members {
        let group = format!("findings-{client}-{protocol}");
        ctl(&klar, &format!("topics create {group} --partitions 3"));
        let file = ProducedRecords::regular(&group, RECORDS).write_file(&group);
        ClientDriver::for_client("franz").produce(&klar, &group, "none", true, &file);
        let mut running = Vec::new();
        for (awaited, count) in [("got", RECORDS), ("owns", 1), ("owns", 1)] {
            let arguments = [&klar.bootstrap, &group, &group, client, protocol, "-"];
            let member = RunningClient::start(install::member(client).args(arguments));
            member.wait_for(awaited, count);
            running.push(member);
        }
        for mut member in running {
            writeln!(member.child.stdin.as_mut().unwrap(), "close").unwrap();
            member.wait_for("closed", 1);
        }
    }
    // Whether these three commit fast enough for a finding depends on the machine.
    let deserved = ["confluent", "kafkajs", "sarama"].map(|c| format!("commit-per-record {c}"));
    let mut findings = all_findings(&klar);
    findings.retain(|finding| !deserved.contains(finding));
    assert_eq!(findings, [""; 0]);
}

#[test]
fn a_well_configured_application_gets_none_during_faults_and_failovers() {
    let klar = watched_cluster("findings-faults");
    ctl(&klar, "topics create well-configured --partitions 3");
    let application = RunningClient::program(&klar, "well-configured");
    application.wait_for("", 5);
    let steps = [
        "inject --api Produce --error NOT_LEADER_OR_FOLLOWER --times 20",
        "inject --api Produce --drop-response --times 5",
        "inject --api Fetch --disconnect --times 5",
        "inject --api Produce --delay 1000 --times 3",
        "kill 1",
        "restart 1",
        "kill 2",
        "restart 2",
    ];
    for step in steps {
        ctl(&klar, step);
        application.lines.try_iter().for_each(drop);
        application.wait_for("", 5);
    }
    assert_eq!(all_findings(&klar), [""; 0]);
}
