//! Programs that read, transform and write in transactions, unchanged, while brokers die: a `read_committed` consumer gets
//! the original records, each once and in order.
//!
//! librdkafka writes numbered records. Two processes of one program copy them into another topic, as Apache Kafka's
//! exactly-once demo does, or count them with Kafka Streams. Every few seconds a broker is killed, even if it is the only
//! one. `KLAR_EXACTLY_ONCE_SECONDS` makes the test run longer.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::process::{Child, ChildStdin, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use crate::broker::{self, BROKERS, Broker};
use crate::driver::{Driver, follow};
use crate::failover::load;
use crate::install;
use crate::soak::ends;

const FROM: &str = "from";
const TO: &str = "to";
const PARTITIONS: usize = 6;
/// Records a second over all partitions.
const RATE: u64 = 600;
const SECONDS: u64 = 20;
/// Processes of a program.
const PROCESSES: usize = 2;
/// A broker dies this often, and comes back this much later.
const KILLS: Duration = Duration::from_secs(5);
const DEAD_FOR: Duration = Duration::from_secs(2);
/// Longest until everything has come through after the last kill: a transaction that was left open, and the group of those
/// that read, have to time out before.
const PATIENCE: Duration = Duration::from_secs(120);
const SETTINGS: &[&str] = &[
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
                crate::exactly_once::copies(stringify!($program), crate::broker::BROKERS);
            }
            #[test]
            fn while_the_only_broker_dies() {
                crate::exactly_once::copies(stringify!($program), 1);
            }
        })*
    };
}

programs! { java confluent franz sarama }

mod streams {
    #[test]
    fn while_one_of_three_brokers_dies() {
        crate::exactly_once::counts(crate::broker::BROKERS);
    }
    #[test]
    fn while_the_only_broker_dies() {
        crate::exactly_once::counts(1);
    }
}

/// Numbers by partition, from 0 up to this one.
type Ends = BTreeMap<i32, i64>;

/// One program, and the brokers it works with.
struct Trial {
    klar: Broker,
    processes: Vec<Process>,
}

struct Process {
    child: Child,
    commands: ChildStdin,
    lines: Receiver<String>,
    /// What it could not go on with, or had to do again.
    troubles: Vec<String>,
}

fn copies(program: &str, brokers: usize) {
    let mut trial = Trial::start(program, brokers);
    for number in 0..PROCESSES {
        let mut command = install::transform(program);
        command.args([&trial.klar.bootstrap, FROM, TO, "copiers"]);
        trial.run(command.arg(format!("copier-{number}")));
    }
    let (ends, kills) = trial.live(program);
    trial.wait(&ends, |klar| copied(klar, &ends));
    println!(
        "{program}: {} records copied exactly once with {brokers} brokers, of which {kills} were killed",
        ends.values().sum::<i64>()
    );
    trial.close();
}

/// Counts words, and each record is one: a number that every partition has.
fn counts(brokers: usize) {
    let mut trial = Trial::start("streams", brokers);
    for number in 0..PROCESSES {
        let state = broker::scratch().join(format!("streams-{brokers}-{number}"));
        let mut command = install::tool("WordCount");
        command.args([&trial.klar.bootstrap, "counters", FROM, TO]);
        trial.run(command.arg(state).arg("exactly_once_v2"));
    }
    let (ends, kills) = trial.live("streams");
    trial.wait(&ends, |klar| counted(klar, &ends));
    println!(
        "streams: {} records counted exactly once with {brokers} brokers, of which {kills} were killed",
        ends.values().sum::<i64>()
    );
    trial.close();
}

impl Trial {
    fn start(program: &str, brokers: usize) -> Trial {
        let klar = Broker::start(&format!("once-{program}-{brokers}"), brokers, SETTINGS);
        for topic in [FROM, TO] {
            klar.ctl_ok(&[
                "topics",
                "create",
                topic,
                "--partitions",
                &PARTITIONS.to_string(),
            ]);
        }
        Trial {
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
        follow(&mut child, move |line| sender.send(line).is_ok());
        self.processes.push(Process {
            child,
            commands,
            lines,
            troubles: Vec::new(),
        });
    }

    /// Writes and kills; what was written, and how many brokers died.
    fn live(&mut self, program: &str) -> (Ends, usize) {
        let seconds = std::env::var("KLAR_EXACTLY_ONCE_SECONDS");
        let seconds = seconds.map_or(SECONDS, |seconds| seconds.parse().expect("seconds"));
        let log = broker::scratch().join(format!("once-{program}.acks"));
        let mut writer = load(&self.klar, FROM, PARTITIONS, RATE, seconds, &log);
        let mut kills = 0;
        while writer.try_wait().unwrap().is_none() {
            std::thread::sleep(KILLS - DEAD_FOR);
            let victim = self.victim(kills).to_string();
            self.klar.ctl_ok(&["kill", &victim]);
            std::thread::sleep(DEAD_FOR);
            self.klar.ctl_ok(&["restart", &victim]);
            kills += 1;
            self.listen();
        }
        (ends(&fs::read_to_string(log).unwrap()), kills)
    }

    /// The controller and the others in turn.
    fn victim(&self, kills: usize) -> u64 {
        let snapshot = self.klar.snapshot();
        let brokers = snapshot["brokers"].as_array().unwrap().len();
        let controller = snapshot["controller"].as_u64().unwrap_or(1) as usize;
        ((controller - 1 + kills % BROKERS) % brokers + 1) as u64
    }

    fn listen(&mut self) {
        for process in &mut self.processes {
            let lines = process.lines.try_iter();
            let troubles = lines.filter(|line| !line.starts_with("committed"));
            process.troubles.extend(troubles);
            let ended = process.child.try_wait().unwrap();
            assert!(ended.is_none(), "gave up: {:#?}", process.troubles);
        }
    }

    /// Waits until `holds` has nothing to complain of. It panics itself about what can never become right.
    fn wait(&mut self, ends: &Ends, holds: impl Fn(&Broker) -> Result<(), String>) {
        let began = Instant::now();
        while let Err(missing) = holds(&self.klar) {
            self.listen();
            let troubles: Vec<_> = self.processes.iter().map(|one| &one.troubles).collect();
            assert!(
                began.elapsed() < PATIENCE,
                "of {ends:?} {missing}; {troubles:#?}"
            );
            std::thread::sleep(Duration::from_millis(500));
        }
    }

    /// Has every process end in order.
    fn close(&mut self) {
        for process in &mut self.processes {
            writeln!(process.commands, "close").unwrap();
            assert!(process.child.wait().unwrap().success());
            process.troubles.extend(process.lines.try_iter());
            let restarts = process.troubles.iter();
            for restart in restarts.filter(|line| line.starts_with("again")) {
                println!("{restart}");
            }
        }
    }
}

impl Drop for Trial {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _gone = process.child.kill();
            let _waited = process.child.wait();
        }
    }
}

/// The numbers in each partition, from 0 on without a gap.
fn copied(klar: &Broker, ends: &Ends) -> Result<(), String> {
    let runs = Driver::of("franz").runs(klar, TO, &crate::partitions(PARTITIONS));
    let mut next = Ends::new();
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
fn counted(klar: &Broker, ends: &Ends) -> Result<(), String> {
    let all = crate::partitions(PARTITIONS);
    let back = Driver::of("franz").read(klar, TO, &all, "earliest", 0);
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

fn text_of(hex: &str) -> String {
    let digits: Vec<char> = hex.chars().collect();
    let bytes = digits.chunks(2).map(|pair| {
        let pair: String = pair.iter().collect();
        char::from(u8::from_str_radix(&pair, 16).unwrap())
    });
    bytes.collect()
}
