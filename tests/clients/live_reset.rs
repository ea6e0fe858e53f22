//! Busy consumers, written as their libraries' READMEs show them, are moved back and forward while they run. Each must
//! survive unless the dry run warned, handle every record from the target on, and commit what it has handled.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};
use std::{env, thread};

use klar_testing::{TIMEOUT, holds_within};
use serde_json::Value;

use crate::broker::{ClusterUnderTest, scratch, shared_broker_count};
use crate::driver::forward_lines;
use crate::failover::percentile;
use crate::findings::ctl;
use crate::mistakes::{contains_any, json_lines};
use crate::{PARTITIONS, install};

/// The name of the topic and the group, the client, its arguments, and the number of members.
type ResetCell = (&'static str, &'static str, &'static str, usize);

#[rustfmt::skip]
const CELLS: &[ResetCell] = &[
    ("streams-auto", "streams", "auto commit.interval.ms=5000", 1),
    ("java-auto", "java", "auto", 1),
    ("java-manual", "java", "manual", 1),
    ("java-848-auto", "java", "auto group.protocol=consumer", 1),
    ("java-848-manual", "java", "manual group.protocol=consumer", 1),
    ("java-cooperative-manual", "java",
        "manual partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor", 1),
    ("spring-auto", "spring", "auto", 1),
    ("spring-manual", "spring", "manual", 1),
    ("librdkafka-auto", "confluent", "auto", 1),
    ("librdkafka-manual", "confluent", "manual", 1),
    ("librdkafka-848-auto", "confluent", "auto group.protocol=consumer", 1),
    ("librdkafka-848-manual", "confluent", "manual group.protocol=consumer", 1),
    ("librdkafka-cooperative-auto", "confluent", "auto partition.assignment.strategy=cooperative-sticky", 1),
    ("librdkafka-cooperative-manual", "confluent", "manual partition.assignment.strategy=cooperative-sticky", 1),
    ("librdkafka-static-manual", "confluent", "manual group.instance.id=one", 1),
    ("librdkafka-three-manual", "confluent", "manual", 3),
    ("kafka-python-2-auto", "kafka_python", "auto", 1),
    ("kafka-python-2-manual", "kafka_python", "manual", 1),
    ("kafka-python-3-auto", "kafka_python_3", "auto", 1),
    ("kafka-python-3-manual", "kafka_python_3", "manual", 1),
    ("aiokafka-auto", "aiokafka", "auto", 1),
    ("aiokafka-manual", "aiokafka", "manual", 1),
    ("kafkajs-auto", "kafkajs", "auto", 1),
    ("kafkajs-manual", "kafkajs", "manual", 1),
    ("franz-go-auto", "franz", "auto", 1),
    ("franz-go-manual", "franz", "manual", 1),
    ("kafka-go-auto", "kafka_go", "auto", 1),
    ("kafka-go-manual", "kafka_go", "manual", 1),
    ("sarama-auto", "sarama", "auto", 1),
    ("sarama-manual", "sarama", "manual", 1),
];
const DIRECTIONS: [&str; 2] = ["--shift-by -10", "--to-latest"];
const MAX_DEATHS_PER_RESET: usize = 10;
/// Each partition is followed this far from its target, which is beyond the committed offset that a move back replaces.
const FOLLOWED_RECORDS: i64 = 15;
/// A consumer finishes one partition's batch before the next, and on a loaded machine each commit takes half a second.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(300);
const DESCRIBE_INTERVAL: Duration = Duration::from_secs(2);

type PartitionOffsets = BTreeMap<i64, i64>;

struct HandledRecord {
    member: usize,
    partition: i64,
    offset: i64,
    time: Instant,
}

#[derive(Default)]
struct CellResult {
    resets: usize,
    survived: usize,
    warned: usize,
    missed: usize,
    /// For each direction, the time until a handler got the record at a target.
    resumed_ms: [Vec<u64>; 2],
    failures: Vec<String>,
}

/// The members of one cell. Their processes end when this is dropped, because their stdin closes.
struct BusyGroup<'a> {
    klar: &'a ClusterUnderTest,
    cell: ResetCell,
    members: Vec<Child>,
    sender: Sender<HandledRecord>,
    receiver: Receiver<HandledRecord>,
    /// The records and the deaths since the present reset began.
    handled: Vec<HandledRecord>,
    deaths: usize,
}

impl<'a> BusyGroup<'a> {
    fn start(klar: &'a ClusterUnderTest, cell: ResetCell, produce: impl Fn(&str)) -> Self {
        let (sender, receiver) = channel();
        let mut group = BusyGroup {
            klar,
            cell,
            members: Vec::new(),
            sender,
            receiver,
            handled: Vec::new(),
            deaths: 0,
        };
        group.members = (0..cell.3).map(|member| group.spawn(member)).collect();

        // Records that piled up during a slow start would make the first batches long.
        produce("first");
        group.supervise(TIMEOUT, |handled| !handled.is_empty());
        produce("start");

        let is_started = group.supervise(TIMEOUT, |handled| {
            BTreeSet::from_iter(handled.iter().map(|record| record.member)).len() == cell.3
        });
        assert!(is_started, "a member handles no record");
        group.await_commits().unwrap();
        group
    }

    fn spawn(&self, member: usize) -> Child {
        let (name, client, arguments, _) = self.cell;
        let (log, sender) = (open_log(name), self.sender.clone());
        let mut process = install::busy_consumer(client)
            .args([&self.klar.bootstrap, name])
            .args(arguments.split(' '))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(open_log(name))
            .spawn()
            .unwrap();

        forward_lines(&mut process, move |line| {
            (&log).write_all(format!("{line}\n").as_bytes()).unwrap();
            let ["got", partition, offset] = Vec::from_iter(line.split(' '))[..] else {
                return true;
            };
            let record = HandledRecord {
                member,
                partition: partition.parse().unwrap(),
                offset: offset.parse().unwrap(),
                time: Instant::now(),
            };
            sender.send(record).is_ok()
        });
        process
    }

    /// Collects records and restarts dead members. Returns whether `is_done` came true in time.
    fn supervise(&mut self, timeout: Duration, is_done: impl Fn(&[HandledRecord]) -> bool) -> bool {
        holds_within(timeout, || {
            for member in 0..self.members.len() {
                if let Some(status) = self.members[member].try_wait().unwrap() {
                    report(self.cell.0, &format!("a member died ({status})"));
                    self.deaths += 1;
                    assert!(self.deaths < MAX_DEATHS_PER_RESET, "the members keep dying");
                    self.members[member] = self.spawn(member);
                }
            }

            self.handled.extend(self.receiver.try_iter());
            is_done(&self.handled)
        })
    }

    fn committed(&self) -> PartitionOffsets {
        let described = json_lines(self.klar, &format!("groups describe {}", self.cell.0));
        offsets_in(&described[0], "committed")
    }

    /// Waits until the committed offsets cover each partition's last handled record.
    fn await_commits(&mut self) -> Result<(), String> {
        let next = |record: &HandledRecord| (record.partition, record.offset + 1);
        let positions = PartitionOffsets::from_iter(self.handled.iter().map(next));

        let deadline = Instant::now() + TIMEOUT;
        loop {
            self.supervise(DESCRIBE_INTERVAL, |_| false);
            let committed = self.committed();
            let is_covered = |(partition, position)| committed.get(partition) >= Some(position);
            if positions.iter().all(is_covered) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("handled {positions:?}, committed {committed:?}"));
            }
        }
    }

    /// Runs the reset while dead members are restarted, and returns what it printed.
    fn run_reset(&mut self, command: &str) -> Value {
        let (klar, arguments) = (self.klar, Vec::from_iter(command.split(' ')));
        let output = thread::scope(|scope| {
            let running = scope.spawn(|| klar.ctl(&arguments));
            self.supervise(TIMEOUT, |_| running.is_finished());
            running.join().unwrap()
        });

        let printed = String::from_utf8_lossy(&output.stdout);
        report(self.cell.0, &format!("{command}: {}", printed.trim()));

        // A reset that is not confirmed prints an error after its result.
        let result = printed.lines().next().unwrap_or_default();
        serde_json::from_str(result).unwrap_or_else(|_| panic!("{command}: {output:?}"))
    }

    /// Resets the group once, and adds the outcome to `result`.
    fn reset(&mut self, direction: usize, result: &mut CellResult) {
        let (name, target) = (self.cell.0, DIRECTIONS[direction]);
        let command = format!("groups reset {name} {target} --live --timeout 90s");
        let preview = json_lines(self.klar, &format!("{command} --dry-run"));
        let is_warned = contains_any(&preview[0]["warnings"].to_string(), "may end| ends");

        self.supervise(Duration::ZERO, |_| true);
        self.handled.clear();
        let started = Instant::now();
        let printed = self.run_reset(&format!("{command} --json"));
        let mut failures = Vec::new();
        // klar may report the exit before the restarted member has connected.
        let has_exited = printed["state"] == "disconnected" && self.deaths > 0;
        if printed["state"] != "confirmed" && !has_exited {
            failures.push(format!("the state is {}", printed["state"]));
        }

        let targets = offsets_in(&printed, "after");
        let has_caught_up = self.supervise(FOLLOW_TIMEOUT, |handled| {
            targets.iter().all(|(partition, target)| {
                let records = since_target(handled, *partition, *target);
                records
                    .iter()
                    .any(|record| record.offset >= target + FOLLOWED_RECORDS)
            })
        });
        if !has_caught_up {
            failures.push(format!("did not read on from {targets:?}"));
        }
        failures.extend(self.await_commits().err());

        let may_repeat = self.members.len() > 1 || self.deaths > 0;
        let mut resumed = Vec::new();
        for (partition, target) in targets {
            let records = since_target(&self.handled, partition, target);
            resumed.extend(records.first().map(|record| record.time));
            let offsets = Vec::from_iter(records.iter().map(|record| record.offset));

            let (missed, jump) = missed_and_jump(&offsets, target, may_repeat);
            result.missed += missed.len();
            if !missed.is_empty() || jump.is_some() {
                failures.push(format!(
                    "partition {partition} from {target}: missed {missed:?}, jumped {jump:?}"
                ));
            }
        }

        let has_survived = std::mem::take(&mut self.deaths) == 0;
        if !has_survived && !is_warned {
            failures.push("a member died without a warning".to_owned());
        }
        result.resets += 1;
        result.survived += usize::from(has_survived);
        result.warned += usize::from(is_warned);
        let elapsed_ms = |time: &Instant| u64::try_from((*time - started).as_millis()).unwrap();
        result.resumed_ms[direction].extend(resumed.iter().min().map(elapsed_ms));
        for failure in failures {
            let failure = format!("reset {} ({target}): {failure}", result.resets);
            report(name, &failure);
            result.failures.push(failure);
        }
    }
}

/// A member may pass the target before it gives up the partition, so the target's last delivery counts.
fn since_target(handled: &[HandledRecord], partition: i64, target: i64) -> Vec<&HandledRecord> {
    let mut records = Vec::from_iter(
        handled
            .iter()
            .filter(|record| record.partition == partition),
    );
    let start = records.iter().rposition(|record| record.offset == target);
    records.split_off(start.unwrap_or(records.len()))
}

/// The offsets from the target on that were left out, and the first forbidden jump.
fn missed_and_jump(offsets: &[i64], target: i64, may_repeat: bool) -> (Vec<i64>, Option<&[i64]>) {
    let highest = offsets.iter().copied().max().unwrap_or(target);
    let missed = (target..=highest).filter(|offset| !offsets.contains(offset));

    let is_allowed = |pair: &[i64]| pair[1] == pair[0] + 1 || may_repeat && pair[1] > target;
    let jump = offsets.windows(2).find(|pair| !is_allowed(pair));
    (missed.collect(), jump)
}

fn offsets_in(printed: &Value, field: &str) -> PartitionOffsets {
    let rows = printed["partitions"].as_array().unwrap();
    assert_eq!(rows.len(), PARTITIONS, "{printed}");

    let entry = |row: &Value| row["partition"].as_i64().zip(row[field].as_i64()).unwrap();
    rows.iter().map(entry).collect()
}

fn log_path(name: &str) -> PathBuf {
    scratch().join(format!("live-reset-{name}.log"))
}

fn open_log(name: &str) -> File {
    let mut options = File::options();
    options
        .create(true)
        .append(true)
        .open(log_path(name))
        .unwrap()
}

/// Prints an event, and puts it between the lines of the cell's members.
fn report(name: &str, event: &str) {
    let line = format!("{name}: {event}\n");
    print!("{line}");
    open_log(name).write_all(line.as_bytes()).unwrap();
}

fn number_from_env(variable: &str, default: usize) -> usize {
    env::var(variable).map_or(default, |number| number.parse().expect(variable))
}

fn run_cell(klar: &ClusterUnderTest, producer: &Mutex<ChildStdin>, cell: ResetCell) -> CellResult {
    let name = cell.0;
    let produce = |order: &str| writeln!(producer.lock().unwrap(), "{order} {name}").unwrap();

    let mut result = CellResult::default();
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        ctl(
            klar,
            &format!("topics create {name} --partitions {PARTITIONS}"),
        );
        ctl(
            klar,
            &format!("groups reset {name} --topic {name} --to-earliest"),
        );
        let mut group = BusyGroup::start(klar, cell, produce);
        group.deaths = 0;

        for _ in 0..number_from_env("KLAR_RESET_ROUNDS", 1) {
            group.reset(0, &mut result);
            produce("backlog");
            group.reset(1, &mut result);
        }
    }));
    produce("stop");

    if outcome.is_err() {
        let failure = "the cell ended early with the panic above";
        report(name, failure);
        result.failures.push(failure.to_owned());
    }
    result
}

fn print_results(results: &BTreeMap<&str, CellResult>) {
    let seconds = |times: &Vec<u64>| {
        let mut times = times.clone();
        times.sort_unstable();
        let at = |percent| Duration::from_millis(percentile(&times, percent)).as_secs_f64();
        if times.is_empty() {
            return "-".to_owned();
        }
        format!("{:.1} ({:.1})", at(50), at(100))
    };

    println!("\nSeconds until the record at a target is handled: median (longest).\n");
    println!("| cell | resets | survived | warned | missed | back | forward |");
    println!("|---|---|---|---|---|---|---|");
    for (name, result) in results {
        let [back, forward] = result.resumed_ms.each_ref().map(seconds);
        println!(
            "| {name} | {} | {} | {} | {} | {back} | {forward} |",
            result.resets, result.survived, result.warned, result.missed
        );
    }
}

#[test]
fn busy_consumers_continue_at_the_target() {
    let selection = env::var("KLAR_TEST_CELLS").unwrap_or_default();
    let cells = Vec::from_iter(CELLS.iter().filter(|cell| contains_any(cell.0, &selection)));
    assert!(!cells.is_empty(), "KLAR_TEST_CELLS selects nothing");

    // No installation may compete with a measurement.
    for (_, client, ..) in &cells {
        install::busy_consumer(client);
    }
    let mut script = install::script("busy_producer.py");
    let settings = ["offsets.topic.num.partitions=3"];
    let klar = ClusterUnderTest::start("live-reset", shared_broker_count(), &settings);
    script.args([&klar.bootstrap, &PARTITIONS.to_string()]);
    let mut process = script.stdin(Stdio::piped()).spawn().unwrap();
    let producer = Mutex::new(process.stdin.take().unwrap());

    let (waiting, results) = (Mutex::new(cells.into_iter()), Mutex::new(BTreeMap::new()));
    let next_cell = || waiting.lock().unwrap().next();
    thread::scope(|scope| {
        for _ in 0..number_from_env("KLAR_RESET_PARALLEL", 8) {
            scope.spawn(|| {
                while let Some(cell) = next_cell() {
                    let result = run_cell(&klar, &producer, *cell);
                    results.lock().unwrap().insert(cell.0, result);
                }
            });
        }
    });
    drop(producer);
    process.wait().unwrap();

    let mut results = results.into_inner().unwrap();
    print_results(&results);
    results.retain(|_, result| !result.failures.is_empty());
    for (name, result) in &results {
        println!(
            "\n{}\n{}",
            log_path(name).display(),
            result.failures.join("\n")
        );
    }
    assert!(results.is_empty(), "failed: {:?}", results.keys());
}
