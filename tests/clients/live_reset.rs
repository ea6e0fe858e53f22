//! Busy consumers with their default settings are moved back and forward while they run, all at once. Their output must
//! show every record from the target on, and no jump to any other offset.

use std::collections::BTreeMap;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;
use std::{env, fs, thread};

use klar_testing::eventually_ok;
use serde_json::Value;

use crate::broker::{ClusterUnderTest, scratch, shared_broker_count};
use crate::driver::forward_lines;
use crate::failover::percentile;
use crate::findings::{RunningClient, ctl};
use crate::mistakes::json_lines;
use crate::{PARTITIONS, install};

/// The name of the topic and the group, the client, and its settings.
const CONSUMERS: [(&str, &str, &[&str]); 10] = [
    ("java", "java", &[]),
    ("java-848", "java", &["group.protocol=consumer"]),
    ("spring", "spring", &[]),
    ("librdkafka", "confluent", &[]),
    (
        "librdkafka-cooperative",
        "confluent",
        &["partition.assignment.strategy=cooperative-sticky"],
    ),
    ("librdkafka-static", "confluent", &["group.instance.id=one"]),
    ("librdkafka-848", "confluent", &["group.protocol=consumer"]),
    ("kafkajs", "kafkajs", &[]),
    ("franz-go", "franz", &[]),
    ("kafka-python", "kafka_python", &[]),
];
/// The records that a move forward skips: five seconds of work.
const BACKLOG_RECORDS: usize = 1_000;

type PartitionOffsets = BTreeMap<i64, i64>;

struct HandledRecord {
    partition: i64,
    offset: i64,
    time: Instant,
    /// It does not follow the partition's previous record.
    is_jump: bool,
}

/// A consumer with its topic and producer. Its process ends when this is dropped, because its stdin closes.
struct BusyConsumer<'a> {
    klar: &'a ClusterUnderTest,
    name: &'a str,
    lines: Receiver<(Instant, String)>,
    positions: PartitionOffsets,
    _process: Child,
    _producer: RunningClient,
}

impl<'a> BusyConsumer<'a> {
    fn start(klar: &'a ClusterUnderTest, name: &'a str, command: &mut Command) -> Self {
        ctl(
            klar,
            &format!("topics create {name} --partitions {PARTITIONS}"),
        );
        ctl(
            klar,
            &format!("groups reset {name} --topic {name} --to-earliest"),
        );
        let mut producer = install::steady_producer("confluent");
        let producer = RunningClient::start(producer.args([
            &klar.bootstrap,
            name,
            &PARTITIONS.to_string(),
            "linger.ms=500",
        ]));

        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let (sender, lines) = channel();
        forward_lines(&mut process, move |line| {
            sender.send((Instant::now(), line)).is_ok()
        });

        BusyConsumer {
            klar,
            name,
            lines,
            positions: PartitionOffsets::new(),
            _process: process,
            _producer: producer,
        }
    }

    /// Returns the records handled since the last call, once each partition is past its present end.
    fn catch_up(&mut self) -> Vec<HandledRecord> {
        let described = json_lines(self.klar, &format!("groups describe {}", self.name));
        let ends = offsets_in(&described[0], "end");

        let mut handled = Vec::new();
        eventually_ok(&format!("{} passes {ends:?}", self.name), || {
            for (time, line) in self.lines.try_iter() {
                if let ["got", partition, offset] = Vec::from_iter(line.split(' '))[..] {
                    let (partition, offset) = (partition.parse().unwrap(), offset.parse().unwrap());
                    let is_jump = self.positions.insert(partition, offset + 1) != Some(offset);
                    handled.push(HandledRecord {
                        partition,
                        offset,
                        time,
                        is_jump,
                    });
                }
            }

            let is_past = |(partition, end)| self.positions.get(partition) > Some(end);
            ends.iter()
                .all(is_past)
                .then_some(())
                .ok_or(format!("{:?}", self.positions))
        });
        handled
    }

    /// Resets the group, and returns the milliseconds until the handler got the first record after rejoining.
    fn reset(&mut self, target: &str) -> u64 {
        let command = format!("groups reset {} {target} --live --timeout 60s", self.name);
        let started = Instant::now();
        let result = json_lines(self.klar, &command).pop().unwrap();
        assert_eq!(result["state"], "confirmed", "{command}: {result}");

        let handled = self.catch_up();
        let resumed = offsets_in(&result, "after")
            .into_iter()
            .map(|(partition, target)| {
                let mut records = handled
                    .iter()
                    .filter(|record| record.partition == partition);
                for jump in records.clone().filter(|record| record.is_jump) {
                    assert_eq!(jump.offset, target, "{command}: partition {partition}");
                }

                // A removed member may pass the target before it rejoins, so the last delivery counts.
                let first = records.rfind(|record| record.offset == target);
                first
                    .unwrap_or_else(|| panic!("{command}: missed {partition}@{target}"))
                    .time
            });
        u64::try_from((resumed.min().unwrap() - started).as_millis()).unwrap()
    }
}

fn offsets_in(printed: &Value, field: &str) -> PartitionOffsets {
    let rows = printed["partitions"].as_array().unwrap();
    assert_eq!(rows.len(), PARTITIONS, "{printed}");

    let entry = |row: &Value| row["partition"].as_i64().zip(row[field].as_i64()).unwrap();
    rows.iter().map(entry).collect()
}

fn move_back_and_forward(mut consumer: BusyConsumer<'_>) {
    let (klar, name) = (consumer.klar, consumer.name);
    let rounds = env::var("KLAR_RESET_ROUNDS").map_or(1, |rounds| rounds.parse().unwrap());
    let backlog = scratch().join(format!("backlog-{name}.txt"));
    fs::write(&backlog, "skipped\n".repeat(BACKLOG_RECORDS)).unwrap();
    let backlog = backlog.to_str().unwrap();

    let (mut back, mut forward) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        back.push(consumer.reset("--shift-by -20"));
        klar.ctl_ok(&["produce", name, "--format", "lines", "--file", backlog]);
        forward.push(consumer.reset("--to-latest"));
        println!(
            "{name}: back {} ms, forward {} ms",
            back[round], forward[round]
        );
    }

    for (direction, mut times) in [("back", back), ("forward", forward)] {
        times.sort_unstable();
        let (median, longest) = (percentile(&times, 50), percentile(&times, 100));
        println!("{name}, {rounds} times {direction}: median {median} ms, longest {longest} ms");
    }
}

#[test]
fn busy_consumers_continue_at_the_target() {
    let commands = CONSUMERS.map(|(_, client, _)| install::busy_consumer(client));
    let settings = ["offsets.topic.num.partitions=3"];
    let klar = &ClusterUnderTest::start("live-reset", shared_broker_count(), &settings);

    // They start one by one, because kafka-python gives up if its first request takes two seconds.
    let mut consumers = Vec::new();
    for ((name, _, settings), mut command) in CONSUMERS.into_iter().zip(commands) {
        command.args([&klar.bootstrap, name]).args(settings);
        let mut consumer = BusyConsumer::start(klar, name, &mut command);
        consumer.catch_up();
        consumers.push(consumer);
    }

    thread::scope(|scope| {
        for consumer in consumers {
            scope.spawn(|| move_back_and_forward(consumer));
        }
    });
}
