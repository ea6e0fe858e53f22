//! `klar copy` moves a million records to three brokers of Apache Kafka over SASL_SSL. It is killed once and
//! interrupted once. Kafka's own tools then read what arrived, and the test compares that with what it generated.
//!
//! `make clients ARGS="moving:: --ignored --nocapture"`

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, BufWriter, Write as _};
use std::process::{Command, Stdio};
use std::time::Instant;

use klar_model::CopyState;

use crate::apache::ApacheCluster;
use crate::broker::{ClusterUnderTest, klar, scratch};

const RECORDS: u64 = 1_000_000;
const PARTITIONS: u64 = 6;
const FIRST_MS: u64 = 1_700_000_000_000;

fn value(n: u64) -> String {
    let noise = |factor: u128| u128::from(n + 1).wrapping_mul(factor.wrapping_pow(77));
    format!("v{:033x}{:033x}{:033x}", noise(3), noise(5), noise(7))
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// An aborted record and its marker come first in partition 0, so its offsets differ by 2 on the target.
fn filled_source() -> ClusterUnderTest {
    let source = ClusterUnderTest::start("moving", 3, &[]);
    let ctl = |line: &str| source.ctl_ok(&words(line));
    ctl(&format!(
        "topics create orders --partitions {PARTITIONS} --config retention.ms=-1"
    ));
    ctl("produce orders --key 21 --value aborted --transactional-id t --end abort");
    let path = scratch().join("orders.jsonl");
    let mut file = BufWriter::new(File::create(&path).unwrap());
    for n in 0..RECORDS {
        let (partition, ms, value) = (n % PARTITIONS, FIRST_MS + n, value(n));
        let content = format!(r#""key":"k{n}","value":"{value}","headers":{{"n":"{n}"}}"#);
        writeln!(
            file,
            r#"{{"partition":{partition},"timestamp":{ms},{content}}}"#
        )
        .unwrap();
    }
    file.flush().unwrap();
    source.ctl_ok(&["produce", "orders", "--file", path.to_str().unwrap()]);
    ctl("groups reset billing --partition orders-0 --to-offset 100002");
    source
}

fn copy(
    local: &ClusterUnderTest,
    direction: &str,
    apache: &ApacheCluster,
    arguments: &str,
) -> Command {
    let mut copy = Command::new(klar());
    copy.args(["copy", "--yes", "--data-dir"]).arg(&local.logs);
    copy.args([direction, &apache.bootstrap, &format!("{direction}-config")]);
    copy.arg(apache.client_properties()).args(words(arguments));
    copy
}

/// Runs the move, sends it a signal after so many records, and returns its exit code.
fn run(
    source: &ClusterUnderTest,
    apache: &ApacheCluster,
    mut signal: Option<(&str, u64)>,
) -> Option<i32> {
    let mut copy = copy(source, "--to", apache, "orders --all-groups --json");
    let mut child = copy.stdout(Stdio::piped()).spawn().unwrap();
    let (began, pid) = (Instant::now(), child.id().to_string());
    let mut peak = String::new();
    for line in BufReader::new(child.stdout.take().unwrap()).lines() {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        if let Some(memory) = status.lines().find_map(|line| line.strip_prefix("VmHWM:")) {
            memory.trim().clone_into(&mut peak);
        }
        match serde_json::from_str(&line.unwrap()).unwrap() {
            CopyState::Copying(progress) => {
                if let Some((name, _)) = signal.take_if(|(_, after)| progress.records >= *after) {
                    let kill = format!("kill -{name} {pid}");
                    assert!(
                        Command::new("sh")
                            .args(["-c", &kill])
                            .status()
                            .unwrap()
                            .success()
                    );
                    println!("SIG{name} at {progress}");
                }
            }
            CopyState::Planned(forecast) => println!("{forecast:?}"),
            CopyState::Complete(report) => println!("{}", report.sentence()),
            _ => {}
        }
    }
    println!("ran {:.1?}, peak memory {peak}", began.elapsed());
    child.wait().unwrap().code()
}

fn tool(apache: &ApacheCluster, line: &str) -> String {
    let (class, arguments) = line.split_once(' ').unwrap();
    let mut java = crate::install::tool(&format!("org.apache.kafka.tools.{class}"));
    java.args(words(arguments));
    java.args(["--bootstrap-server", &apache.address(1, "PLAINTEXT")]);
    let output = java.output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

fn assert_each_record_once(apache: &ApacheCluster) {
    let shown = ["timestamp", "partition", "offset", "headers", "key"];
    let shown = shown
        .map(|part| format!("--formatter-property print.{part}=true"))
        .join(" ");
    let limits = format!("--from-beginning --max-messages {RECORDS} --timeout-ms 120000");
    let read = tool(
        apache,
        &format!("consumer.ConsoleConsumer --topic orders {limits} {shown}"),
    );
    let mut next = [0; PARTITIONS as usize];
    for line in read.lines().filter(|line| line.contains("\tPartition:")) {
        let partition: u64 = line.split(['\t', ':']).nth(3).unwrap().parse().unwrap();
        let offset = &mut next[partition as usize];
        let n = *offset * PARTITIONS + partition;
        let place = format!(
            "CreateTime:{}\tPartition:{partition}\tOffset:{offset}",
            FIRST_MS + n
        );
        assert_eq!(line, format!("{place}\tn:{n}\tk{n}\t{}", value(n)));
        *offset += 1;
    }
    assert_eq!(next.iter().sum::<u64>(), RECORDS);
    let ends = tool(apache, "GetOffsetShell --topic orders");
    for (partition, end) in next.iter().enumerate() {
        assert!(
            ends.contains(&format!("orders:{partition}:{end}\n")),
            "{ends}"
        );
    }
}

#[test]
#[ignore = "takes minutes"]
fn a_million_records_move_to_apache_kafka_although_the_copy_is_interrupted_twice() {
    let source = filled_source();
    let apache = ApacheCluster::start_secure(&scratch().join("moved")).unwrap();
    assert_eq!(run(&source, &apache, Some(("KILL", RECORDS / 4))), None);
    assert_eq!(run(&source, &apache, Some(("INT", RECORDS / 2))), Some(130));
    assert_eq!(run(&source, &apache, None), Some(0));

    assert_each_record_once(&apache);
    let topic = tool(&apache, "TopicCommand --describe --topic orders");
    assert!(
        topic.contains("ReplicationFactor: 3") && topic.contains("retention.ms=-1"),
        "{topic}"
    );
    let group = tool(
        &apache,
        "consumer.group.ConsumerGroupCommand --describe --group billing",
    );
    let group = group.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(group.contains("billing orders 0 100000 "), "{group}");

    let slice = "orders=slice --last 1000 --pseudonym key --group billing";
    assert!(
        copy(&source, "--from", &apache, slice)
            .status()
            .unwrap()
            .success()
    );
    let newest = source.ctl_ok(&words("consume slice --format lines"));
    assert!(newest.lines().eq((RECORDS - 1_000..RECORDS).map(value)));
}
