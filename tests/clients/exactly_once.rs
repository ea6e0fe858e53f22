//! Programs that read, transform and write in transactions, unchanged, while brokers die: a `read_committed` consumer
//! gets the original records, each once and in order.
//!
//! librdkafka writes numbered records. Two processes of one program copy them into another topic, as Apache Kafka's
//! exactly-once demo does, or count them with Kafka Streams. Every few seconds a broker is killed, even if it is the
//! only one. `KLAR_EXACTLY_ONCE_SECONDS` makes the test run longer.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::process::{Child, ChildStdin, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use klar_testing::eventually_ok;

use crate::broker::{self, BROKERS, ClusterUnderTest};
use crate::driver::{ClientDriver, forward_lines};
use crate::failover::load;
use crate::install;
use crate::soak::ends;

const FROM: &str = "from";
const TO: &str = "to";
pub const PARTITIONS: usize = 6;
/// Records a second over all partitions.
const RATE: u64 = 600;
const SECONDS: u64 = 20;
/// Processes of a program.
const PROCESSES: usize = 2;
/// A broker dies this often, and comes back this much later.
const KILL_INTERVAL: Duration = Duration::from_secs(5);
const DEAD_FOR: Duration = Duration::from_secs(2);
pub const SETTINGS: &[&str] = &[
    "leader.imbalance.check.interval.seconds=3",
    // These programs keep a machine busy, and a broker that waits for its turn is not dead.
    "broker.heartbeat.interval.ms=500",
    "broker.session.timeout.ms=3000",
];

macro_rules! programs {
    ($($program:ident)*) => {
        $(mod $program {
            #[test]
            fn while_one_of_three_brokers_dies() {
                crate::exactly_once::check_copying(stringify!($program), crate::broker::BROKERS);
            }
            #[test]
            fn while_the_only_broker_dies() {
                crate::exactly_once::check_copying(stringify!($program), 1);
            }
        })*
    };
}

programs! { java confluent franz sarama }

mod streams {
    #[test]
    fn while_one_of_three_brokers_dies() {
        crate::exactly_once::check_counting(crate::broker::BROKERS);
    }
    #[test]
    fn while_the_only_broker_dies() {
        crate::exactly_once::check_counting(1);
    }
}

/// For each partition, the exclusive end of the record numbers, which start at 0.
pub type PartitionEnds = BTreeMap<i32, i64>;

/// One program, and the brokers it works with.
struct ExactlyOnceRun {
    klar: ClusterUnderTest,
    processes: Vec<TransformProcess>,
}

struct TransformProcess {
    child: Child,
    commands: ChildStdin,
    lines: Receiver<String>,
    /// The errors and retries that it reported.
    problems: Vec<String>,
}

fn check_copying(program: &str, brokers: usize) {
    let mut trial = ExactlyOnceRun::start(program, brokers);
    for number in 0..PROCESSES {
        let mut command = install::transform(program);
        command.args([&trial.klar.bootstrap, FROM, TO, "copiers"]);
        trial.run(command.arg(format!("copier-{number}")));
    }
    let (ends, kills) = trial.produce_under_kills(program);
    trial.wait(&ends, |klar| verify_copied(klar, &ends));
    println!(
        "{program}: {} records copied exactly once with {brokers} brokers, of which {kills} were killed",
        ends.values().sum::<i64>()
    );
    trial.close();
}

/// Counts words, and each record is one: a number that every partition has.
fn check_counting(brokers: usize) {
    let mut trial = ExactlyOnceRun::start("streams", brokers);
    for number in 0..PROCESSES {
        let state = broker::scratch().join(format!("streams-{brokers}-{number}"));
        let mut command = install::tool("WordCount");
        command.args([&trial.klar.bootstrap, "counters", FROM, TO]);
        trial.run(command.arg(state).arg("exactly_once_v2"));
    }
    let (ends, kills) = trial.produce_under_kills("streams");
    trial.wait(&ends, |klar| verify_counted(klar, &ends));
    println!(
        "streams: {} records counted exactly once with {brokers} brokers, of which {kills} were killed",
        ends.values().sum::<i64>()
    );
    trial.close();
}

impl ExactlyOnceRun {
    fn start(program: &str, brokers: usize) -> ExactlyOnceRun {
        let klar = ClusterUnderTest::start(&format!("once-{program}-{brokers}"), brokers, SETTINGS);
        for topic in [FROM, TO] {
            klar.ctl_ok(&[
                "topics",
                "create",
                topic,
                "--partitions",
                &PARTITIONS.to_string(),
            ]);
        }
        ExactlyOnceRun {
            klar,
            processes: Vec::new(),
        }
    }

    fn run(&mut self, command: &mut std::process::Command) {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let commands = child.stdin.take().unwrap();
        let (sender, lines) = channel();
        forward_lines(&mut child, move |line| sender.send(line).is_ok());
        self.processes.push(TransformProcess {
            child,
            commands,
            lines,
            problems: Vec::new(),
        });
    }

    fn produce_under_kills(&mut self, program: &str) -> (PartitionEnds, usize) {
        let processes = &mut self.processes;
        produce_under_kills(&self.klar, FROM, &format!("once-{program}"), || {
            drain_output(processes)
        })
    }

    /// Waits until `holds` succeeds. That check panics by itself on errors that cannot resolve.
    fn wait(
        &mut self,
        ends: &PartitionEnds,
        holds: impl Fn(&ClusterUnderTest) -> Result<(), String>,
    ) {
        eventually_ok("the processes catch up", || {
            holds(&self.klar).map_err(|missing| {
                drain_output(&mut self.processes);
                let troubles: Vec<_> = self.processes.iter().map(|one| &one.problems).collect();
                format!("of {ends:?} {missing}; {troubles:#?}")
            })
        });
    }

    /// Stops every process cleanly.
    fn close(&mut self) {
        for process in &mut self.processes {
            writeln!(process.commands, "close").unwrap();
            assert!(process.child.wait().unwrap().success());
            process.problems.extend(process.lines.try_iter());
            let restarts = process.problems.iter();
            for restart in restarts.filter(|line| line.starts_with("again")) {
                println!("{restart}");
            }
        }
    }
}

/// Produces records while killing brokers. Returns what was written and how many brokers were killed.
pub fn produce_under_kills(
    klar: &ClusterUnderTest,
    topic: &str,
    name: &str,
    mut after_restart: impl FnMut(),
) -> (PartitionEnds, usize) {
    let seconds = std::env::var("KLAR_EXACTLY_ONCE_SECONDS");
    let seconds = seconds.map_or(SECONDS, |seconds| seconds.parse().expect("seconds"));
    let log = broker::scratch().join(format!("{name}.acks"));
    let mut writer = load(klar, topic, PARTITIONS, RATE, seconds, &log);
    let mut kills = 0;
    while writer.try_wait().unwrap().is_none() {
        std::thread::sleep(KILL_INTERVAL - DEAD_FOR);
        let victim = victim(klar, kills).to_string();
        klar.ctl_ok(&["kill", &victim]);
        std::thread::sleep(DEAD_FOR);
        klar.ctl_ok(&["restart", &victim]);
        kills += 1;
        after_restart();
    }
    (ends(&fs::read_to_string(log).unwrap()), kills)
}

/// The controller and the others in turn.
fn victim(klar: &ClusterUnderTest, kills: usize) -> u64 {
    let snapshot = klar.snapshot();
    let brokers = snapshot["brokers"].as_array().unwrap().len();
    let controller = snapshot["controller"].as_u64().unwrap_or(1) as usize;
    ((controller - 1 + kills % BROKERS) % brokers + 1) as u64
}

fn drain_output(processes: &mut [TransformProcess]) {
    for process in processes {
        let lines = process.lines.try_iter();
        let troubles = lines.filter(|line| !line.starts_with("committed"));
        process.problems.extend(troubles);
        let ended = process.child.try_wait().unwrap();
        assert!(ended.is_none(), "gave up: {:#?}", process.problems);
    }
}

impl Drop for ExactlyOnceRun {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _gone = process.child.kill();
            let _waited = process.child.wait();
        }
    }
}

/// The numbers in each partition, from 0 on without a gap.
fn verify_copied(klar: &ClusterUnderTest, ends: &PartitionEnds) -> Result<(), String> {
    let runs = ClientDriver::for_client("franz").runs(klar, TO, &crate::partitions(PARTITIONS));
    let mut next = PartitionEnds::new();
    for line in runs.lines() {
        let words: Vec<i64> = line.split('\t').map(|word| word.parse().unwrap()).collect();
        let [partition, number, offset, count, _epoch] = words[..] else {
            panic!("{line}");
        };
        let next = next.entry(partition as i32).or_default();
        assert_eq!(number, *next, "partition {partition}, at offset {offset}");
        *next += count;
    }
    if next == *ends {
        Ok(())
    } else {
        Err(format!("only {next:?} came through"))
    }
}

/// Every number was counted from 1 up to how many partitions have it, and each count was written once.
fn verify_counted(klar: &ClusterUnderTest, ends: &PartitionEnds) -> Result<(), String> {
    let all = crate::partitions(PARTITIONS);
    let back = ClientDriver::for_client("franz").read(klar, TO, &all, "earliest", 0);
    let mut counts: BTreeMap<String, i64> = BTreeMap::new();
    for log in back.partitions.values() {
        for line in log {
            let words: Vec<&str> = line.split('\t').collect();
            let [number, count] = [words[3], words[4]].map(text_of);
            let last = counts.entry(number.clone()).or_default();
            assert_eq!(count, (*last + 1).to_string(), "the next count of {number}");
            *last += 1;
        }
    }
    let written: i64 = ends.values().sum();
    let counted: i64 = counts.values().sum();
    assert!(counted <= written, "{counted} counts of {written} records");
    if counted == written {
        Ok(())
    } else {
        Err(format!("only {counted} were counted"))
    }
}

pub fn text_of(hex: &str) -> String {
    let digits: Vec<char> = hex.chars().collect();
    let bytes = digits.chunks(2).map(|pair| {
        let pair: String = pair.iter().collect();
        char::from(u8::from_str_radix(&pair, 16).unwrap())
    });
    bytes.collect()
}
