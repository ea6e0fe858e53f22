//! Share consumers and Apache Kafka's tools for share groups, unchanged, while brokers die: every record is accepted or
//! archived, and none is delivered again after a confirmed accept or reject.
//!
//! The load and the kills are those of `exactly_once.rs`. The README says which records the members release and reject.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use klar_testing::eventually_ok;

use crate::broker::ClusterUnderTest;
use crate::driver::{ClientDriver, forward_lines};
use crate::exactly_once::{self, PARTITIONS, PartitionEnds, produce_under_kills, text_of};
use crate::install;
use crate::tools::{RunningTool, TOPICS, run_against};

const SHARE_GROUPS: &str = "org.apache.kafka.tools.consumer.group.ShareGroupCommand";
const CONSOLE_CONSUMER: &str = "org.apache.kafka.tools.consumer.ConsoleShareConsumer";
const CONFIGS: &str = "org.apache.kafka.tools.ConfigCommand";
const TOPIC: &str = "jobs";
const DEAD_LETTERS: &str = "dlq.jobs";
const GROUP: &str = "workers";
const MEMBERS: usize = 2;
const DELIVERY_LIMIT: i64 = 5;
/// New members get their partitions with the second heartbeat.
const SETTINGS: &[&str] = &[
    "group.share.min.heartbeat.interval.ms=500",
    "group.share.heartbeat.interval.ms=500",
];

macro_rules! with_one_and_three_brokers {
    ($($name:ident: $check:ident;)*) => {
        $(mod $name {
            #[test]
            fn while_one_of_three_brokers_dies() {
                super::$check(stringify!($name), crate::broker::BROKERS);
            }
            #[test]
            fn while_the_only_broker_dies() {
                super::$check(stringify!($name), 1);
            }
        })*
    };
}

with_one_and_three_brokers! {
    java: check_members;
    franz: check_members;
    confluent: check_members;
    tools: check_tools;
}

/// A partition and an offset.
type RecordPosition = (i32, i64);

/// What the members have reported about one record.
#[derive(Debug, Default)]
struct RecordHistory {
    /// The time in microseconds and the delivery count of each delivery.
    deliveries: Vec<(i64, i64)>,
    /// When an accept or a reject was first confirmed.
    completed_at_us: Option<i64>,
}

/// Running consumers, and the lines that they print.
struct ShareMembers {
    processes: Vec<RunningTool>,
    lines: Receiver<String>,
}

impl ShareMembers {
    fn start(command: &mut Command) -> ShareMembers {
        let (sender, lines) = channel();
        let start = |_| {
            let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut child = command.stderr(Stdio::null()).spawn().unwrap();
            let sender = sender.clone();
            forward_lines(&mut child, move |line| sender.send(line).is_ok());
            RunningTool(child)
        };
        let processes = (0..MEMBERS).map(start).collect();
        ShareMembers { processes, lines }
    }

    fn assert_running(&mut self) {
        for RunningTool(child) in &mut self.processes {
            if let Some(status) = child.try_wait().unwrap() {
                let lines: Vec<String> = self.lines.try_iter().collect();
                panic!("a member ended, {status}: {:?}", lines.last());
            }
        }
    }
}

/// A cluster with the topic, its dead-letter topic and the group's settings.
fn start_cluster(name: &str, brokers: usize) -> ClusterUnderTest {
    let settings = [exactly_once::SETTINGS, SETTINGS].concat();
    let klar = ClusterUnderTest::start(name, brokers, &settings);
    let create = |options: String| run_tool(&klar, TOPICS, &format!("--create {options}"));
    create(format!("--topic {TOPIC} --partitions {PARTITIONS}"));
    create(format!(
        "--topic {DEAD_LETTERS} --partitions 1 --config errors.deadletterqueue.group.enable=true"
    ));
    let settings = format!(
        "share.auto.offset.reset=earliest,errors.deadletterqueue.topic.name={DEAD_LETTERS}"
    );
    run_tool(
        &klar,
        CONFIGS,
        &format!("--alter --group {GROUP} --add-config {settings}"),
    );
    klar
}

fn run_tool(klar: &ClusterUnderTest, class: &str, arguments: &str) -> String {
    run_against(klar, class, &arguments.split(' ').collect::<Vec<_>>())
}

/// Runs `kafka-share-groups` for the group, and returns the columns of the rows about it.
fn share_groups(klar: &ClusterUnderTest, arguments: &str) -> Vec<Vec<String>> {
    let printed = run_tool(klar, SHARE_GROUPS, &format!("--group {GROUP} {arguments}"));
    let rows = printed.lines().filter(|line| line.starts_with(GROUP));
    rows.map(|row| row.split_whitespace().map(str::to_owned).collect())
        .collect()
}

/// Each partition's start offset and lag, as far as they are known.
fn offsets(klar: &ClusterUnderTest) -> BTreeMap<i32, (i64, i64)> {
    let parse = |row: &Vec<String>| {
        Some((
            row[2].parse().ok()?,
            (row[3].parse().ok()?, row[4].parse().ok()?),
        ))
    };
    share_groups(klar, "--describe")
        .iter()
        .filter_map(parse)
        .collect()
}

/// Produces while brokers die, and waits until the group's start offsets have passed every record.
fn consume_under_kills(
    klar: &ClusterUnderTest,
    name: &str,
    members: &mut ShareMembers,
) -> (PartitionEnds, usize) {
    eventually_ok("every member has partitions", || {
        members.assert_running();
        let rows = share_groups(klar, "--describe --members");
        let assigned = rows
            .iter()
            .filter(|row| row.iter().any(|column| column.starts_with(TOPIC)));
        (assigned.count() == MEMBERS)
            .then_some(())
            .ok_or(format!("{rows:?}"))
    });
    let (ends, kills) = produce_under_kills(klar, TOPIC, name, || members.assert_running());
    let wanted = ends
        .iter()
        .map(|(partition, end)| (*partition, (*end, 0)))
        .collect();
    eventually_ok(&format!("the start offsets are {ends:?}"), || {
        members.assert_running();
        let offsets = offsets(klar);
        (offsets == wanted)
            .then_some(())
            .ok_or(format!("{offsets:?}"))
    });
    (ends, kills)
}

fn positions(ends: &PartitionEnds) -> impl Iterator<Item = RecordPosition> {
    ends.iter()
        .flat_map(|(partition, end)| (0..*end).map(|offset| (*partition, offset)))
}

fn check_members(client: &str, brokers: usize) {
    let name = format!("share-{client}-{brokers}");
    let klar = start_cluster(&name, brokers);
    let mut command = install::share_member(client);
    let mut members = ShareMembers::start(command.args([&klar.bootstrap, TOPIC, GROUP]));
    let (ends, kills) = consume_under_kills(&klar, &name, &mut members);
    for RunningTool(child) in &mut members.processes {
        writeln!(child.stdin.as_ref().unwrap(), "close").unwrap();
        assert!(child.wait().unwrap().success());
    }
    let histories = histories(members.lines.iter());
    let dead_letters = dead_letters(&klar);
    let (mut confirmed, mut unconfirmed, mut deliveries) = (0, 0, 0);
    for position in positions(&ends) {
        let history = histories.get(&position);
        let history = history.unwrap_or_else(|| panic!("{position:?} was never delivered"));
        let is_archived = dead_letters.contains(&position);
        verify_record(position, history, is_archived);
        deliveries += history.deliveries.len();
        match history.completed_at_us {
            _ if is_archived => {}
            Some(_) => confirmed += 1,
            None => unconfirmed += 1,
        }
    }
    println!(
        "{client}, {brokers} brokers, {kills} kills: {} records in {deliveries} deliveries; {confirmed} accepted, \
         {unconfirmed} accepted without a confirmation, {} archived",
        ends.values().sum::<i64>(),
        dead_letters.len()
    );
}

fn histories(lines: impl Iterator<Item = String>) -> BTreeMap<RecordPosition, RecordHistory> {
    let mut histories = BTreeMap::<RecordPosition, RecordHistory>::new();
    for line in lines {
        let Some((what @ ("got" | "accept" | "reject"), rest)) = line.split_once(' ') else {
            continue;
        };
        let numbers: Vec<i64> = rest.split(' ').map(|word| word.parse().unwrap()).collect();
        let [partition, offset, delivery_count, time_us] = numbers[..] else {
            panic!("{line}");
        };
        let history = histories.entry((partition as i32, offset)).or_default();
        if what == "got" {
            history.deliveries.push((time_us, delivery_count));
        } else {
            history.completed_at_us = Some(history.completed_at_us.unwrap_or(time_us).min(time_us));
        }
    }
    histories
}

fn verify_record(position: RecordPosition, history: &RecordHistory, is_archived: bool) {
    let record = format!("{position:?}, archived: {is_archived}, {history:?}");
    for (time_us, delivery_count) in &history.deliveries {
        assert!((1..=DELIVERY_LIMIT).contains(delivery_count), "{record}");
        let is_in_time = history
            .completed_at_us
            .is_none_or(|completed| *time_us <= completed);
        assert!(is_in_time, "delivered after a confirmation: {record}");
    }
    let (_, offset) = position;
    let is_never_accepted = offset % 100 == 7 || offset % 500 == 13;
    if is_never_accepted {
        assert!(is_archived, "no dead letter: {record}");
    } else if is_archived {
        assert!(
            history.completed_at_us.is_none(),
            "accepted and archived: {record}"
        );
    } else if offset % 10 == 3 {
        let was_retried = history.deliveries.iter().any(|(_, count)| *count > 1);
        assert!(was_retried, "released and never delivered again: {record}");
    }
}

/// The records that the headers in the dead-letter topic name.
fn dead_letters(klar: &ClusterUnderTest) -> BTreeSet<RecordPosition> {
    let back = ClientDriver::for_client("franz").read(klar, DEAD_LETTERS, "0", "earliest", 0);
    let position = |line: &String| {
        let headers = line.rsplit('\t').next().unwrap().split(',');
        let headers = headers.map(|header| header.split_once(':').unwrap());
        let headers: BTreeMap<_, _> = headers
            .map(|(name, value)| (text_of(name), text_of(value)))
            .collect();
        (
            headers["__dlq.errors.partition"].parse().unwrap(),
            headers["__dlq.errors.offset"].parse().unwrap(),
        )
    };
    back.partitions.values().flatten().map(position).collect()
}

/// The console consumer does not print confirmations. Once the start offsets have passed every record, a new one must get none.
fn check_tools(_: &str, brokers: usize) {
    let name = format!("share-tools-{brokers}");
    let klar = start_cluster(&name, brokers);
    let reading = format!(
        "--topic {TOPIC} --group {GROUP} --formatter-property print.partition=true --formatter-property print.offset=true"
    );
    let mut command = install::tool(CONSOLE_CONSUMER);
    command.args(["--bootstrap-server", &klar.bootstrap]);
    let mut members = ShareMembers::start(command.args(reading.split(' ')));
    let (ends, kills) = consume_under_kills(&klar, &name, &mut members);
    assert!(share_groups(&klar, "--describe --state")[0].contains(&"Stable".to_owned()));
    for RunningTool(child) in &mut members.processes {
        // SIGTERM lets the consumer leave its group.
        let terminate = format!("kill {}", child.id());
        assert!(
            Command::new("bash")
                .args(["-c", &terminate])
                .status()
                .unwrap()
                .success()
        );
        child.wait().unwrap();
    }
    let printed: Vec<_> = members
        .lines
        .iter()
        .filter_map(|line| printed_position(&line))
        .collect();
    let distinct: BTreeSet<_> = printed.iter().copied().collect();
    let missing: Vec<_> = positions(&ends)
        .filter(|position| !distinct.contains(position))
        .collect();
    assert_eq!(missing, [], "never printed");
    let again = run_tool(
        &klar,
        CONSOLE_CONSUMER,
        &format!("{reading} --timeout-ms 5000"),
    );
    assert_eq!(again.lines().find_map(printed_position), None);
    println!(
        "console, {brokers} brokers, {kills} kills: {} records in {} deliveries",
        distinct.len(),
        printed.len()
    );
    reset_and_delete(&klar, &ends, &reading);
}

fn printed_position(line: &str) -> Option<RecordPosition> {
    let mut columns = line.split('\t');
    let partition = columns.next()?.strip_prefix("Partition:")?.parse().ok()?;
    Some((
        partition,
        columns.next()?.strip_prefix("Offset:")?.parse().ok()?,
    ))
}

fn reset_and_delete(klar: &ClusterUnderTest, ends: &PartitionEnds, reading: &str) {
    let list = || run_tool(klar, SHARE_GROUPS, "--list --state");
    eventually_ok("the group is empty", || {
        let listed = list();
        listed.contains("Empty").then_some(()).ok_or(listed)
    });
    share_groups(
        klar,
        &format!("--reset-offsets --topic {TOPIC} --to-earliest --execute"),
    );
    let all_again = ends.iter().map(|(partition, end)| (*partition, (0, *end)));
    assert_eq!(offsets(klar), all_again.collect());

    let rejected = run_tool(
        klar,
        CONSOLE_CONSUMER,
        &format!("{reading} --reject --max-messages 3"),
    );
    let rejected: BTreeSet<_> = rejected.lines().filter_map(printed_position).collect();
    assert_eq!(rejected.len(), 3);
    eventually_ok(&format!("{rejected:?} are dead letters"), || {
        let found = dead_letters(klar);
        found
            .is_superset(&rejected)
            .then_some(())
            .ok_or(format!("{found:?}"))
    });

    share_groups(klar, &format!("--delete-offsets --topic {TOPIC}"));
    assert_eq!(offsets(klar), BTreeMap::new());
    share_groups(klar, "--delete");
    assert!(!list().contains(GROUP));
}
