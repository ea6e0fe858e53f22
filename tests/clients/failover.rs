//! Brokers die and links are cut under a steady load: nothing acked is lost, doubled or out of order.
//!
//! librdkafka writes numbered records, idempotent and with acks=all, to a topic of three replicas of which two must
//! be in sync. Every 15 s a broker is killed, every other time the controller, and comes back 6 s later; every 20 s
//! the link between two brokers is cut for 2.5 s, also while the third is dead. franz-go then reads everything.
//! `make failover` does it for ten minutes and prints how long the dead one's partitions were without a leader.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use klar_testing::eventually_ok;

use crate::broker::{self, BROKERS, ClusterUnderTest};
use crate::driver::ClientDriver;
use crate::install;

const TOPIC: &str = "failover";
const PARTITIONS: usize = 9;
/// Records a second over all partitions.
const RATE: u64 = 20_000;
const KILLS: FaultSchedule = FaultSchedule {
    first_ms: 5_000,
    ms: 15_000,
    lasts_ms: 6_000,
};
/// At 2, 7 or 12 s after a kill.
const CUTS: FaultSchedule = FaultSchedule {
    first_ms: 12_000,
    ms: 20_000,
    lasts_ms: 2_500,
};
/// No fault begins this shortly before the end.
const QUIET_MS: u64 = 8_000;

#[test]
fn nothing_acked_is_lost() {
    FailoverRun::run(30);
}

#[test]
#[ignore = "takes ten minutes: make failover"]
fn for_the_given_time() {
    let seconds = std::env::var("KLAR_FAILOVER_SECONDS").expect("KLAR_FAILOVER_SECONDS");
    FailoverRun::run(seconds.parse().expect("seconds")).print();
}

struct FaultSchedule {
    first_ms: u64,
    ms: u64,
    lasts_ms: u64,
}

#[derive(Debug, Clone, Copy)]
pub enum FaultStep {
    Kill,
    Restart,
    Cut,
    Heal,
}

/// One kill of a broker, and the partitions it led with their leader epochs.
pub struct BrokerKill {
    at_us: u64,
    controller: bool,
    led: Vec<(usize, i32)>,
    /// Milliseconds until the next leader of each was elected, as the brokers recorded it.
    elected_ms: Vec<u64>,
}

/// A run of records of one partition whose numbers and offsets grow by one.
#[derive(Debug, Clone, Copy)]
struct RecordRun {
    number: u64,
    offset: u64,
    count: u64,
}

/// Runs by partition, each with when it was acked or the epoch it was written in.
type RunsByPartition = BTreeMap<usize, Vec<(RecordRun, i64)>>;

struct FailoverRun {
    sent: u64,
    kills: Vec<BrokerKill>,
    cuts: usize,
    /// The acknowledged records, with the time of each acknowledgement in microseconds since the Unix epoch.
    acked: RunsByPartition,
    /// The records that were read back, with their leader epochs.
    read: RunsByPartition,
}

impl FailoverRun {
    fn run(seconds: u64) -> FailoverRun {
        let klar = ClusterUnderTest::start(
            "failover",
            BROKERS,
            &["leader.imbalance.check.interval.seconds=3"],
        );
        let reader = ClientDriver::for_client("franz");
        reader.create(&klar, TOPIC, PARTITIONS);
        let log = broker::scratch().join("failover.acks");
        let mut load = load(&klar, TOPIC, PARTITIONS, RATE, seconds, &log);
        let began = Instant::now();
        let mut faults = FaultInjector::new(TOPIC);
        for (at_ms, step) in steps(seconds * 1000) {
            let at = Duration::from_millis(at_ms);
            std::thread::sleep(at.saturating_sub(began.elapsed()));
            faults.execute(&klar, step);
        }
        assert!(load.wait().unwrap().success(), "the load ends");
        wait_until_in_sync(&klar);

        let (sent, acked) = acks(&fs::read_to_string(log).unwrap());
        let read = by_partition(&reader.runs(&klar, TOPIC, &crate::partitions(PARTITIONS)));
        let trial = FailoverRun {
            sent,
            kills: faults.kills,
            cuts: faults.cuts,
            acked,
            read,
        };
        trial.check();
        trial
    }

    fn check(&self) {
        assert!(!self.kills.is_empty(), "nobody was killed");
        for (partition, read) in &self.read {
            let (mut number, mut offset) = (0, 0);
            for (run, _) in read {
                assert_eq!(run.offset, offset, "partition {partition}: offsets");
                assert_eq!(
                    run.number, number,
                    "partition {partition}: numbers at {offset}"
                );
                number += run.count;
                offset += run.count;
            }
        }
        for (partition, acked) in &self.acked {
            for (run, _) in acked {
                let at = self.read_at(*partition, run.offset + run.count - 1);
                assert!(
                    at.is_some(),
                    "partition {partition}: acked and lost: {run:?}"
                );
                // Numbers are offsets, as checked above.
                assert_eq!(
                    run.number, run.offset,
                    "partition {partition}: acked elsewhere"
                );
            }
        }
        assert_eq!(count(&self.acked), self.sent, "records acked");
        assert_eq!(count(&self.read), self.sent, "records read");
    }

    /// The leader epoch of the record at an offset.
    fn read_at(&self, partition: usize, offset: u64) -> Option<i64> {
        let runs = self.read.get(&partition)?;
        let next = runs.partition_point(|(run, _)| run.offset <= offset);
        let (run, epoch) = runs.get(next.checked_sub(1)?)?;
        (offset < run.offset + run.count).then_some(*epoch)
    }

    /// Milliseconds from a kill to the first record acked by a partition's next leader.
    fn outages_ms(&self, kill: &BrokerKill) -> Vec<u64> {
        let outage = |(partition, epoch): &(usize, i32)| {
            let mut acked = self.acked[partition].iter();
            let (_, when) = acked.find(|(run, when)| {
                let last = run.offset + run.count - 1;
                *when as u64 >= kill.at_us && self.read_at(*partition, last) > Some((*epoch).into())
            })?;
            Some((*when as u64 - kill.at_us) / 1000)
        };
        kill.led.iter().filter_map(outage).collect()
    }

    fn print(&self) {
        let controllers = self.kills.iter().filter(|kill| kill.controller).count();
        println!(
            "{} records, all acked and read once, in order; {} kills ({controllers} of the controller), {} cuts",
            self.sent,
            self.kills.len(),
            self.cuts
        );
        let outages = |kills: &dyn Fn(&BrokerKill) -> bool| {
            let chosen = self.kills.iter().filter(|kill| kills(kill));
            let mut all: Vec<u64> = chosen.flat_map(|kill| self.outages_ms(kill)).collect();
            all.sort_unstable();
            all
        };
        let elected = self.kills.iter().flat_map(|kill| &kill.elected_ms);
        let mut elected: Vec<u64> = elected.copied().collect();
        elected.sort_unstable();
        if let Some(longest) = elected.last() {
            println!(
                "from a kill to the next leader's election, ms ({} partitions): p50 {} p99 {} longest {longest}",
                elected.len(),
                percentile(&elected, 50),
                percentile(&elected, 99),
            );
        }
        for (what, outages) in [
            ("all kills", outages(&|_| true)),
            ("the controller", outages(&|kill| kill.controller)),
            ("another", outages(&|kill| !kill.controller)),
        ] {
            let Some(longest) = outages.last() else {
                continue;
            };
            println!(
                "from a kill to the next leader's first ack, ms ({what}, {} partitions): p50 {} p99 {} longest {longest}",
                outages.len(),
                percentile(&outages, 50),
                percentile(&outages, 99),
            );
        }
    }
}

/// Injects faults and records them.
pub struct FaultInjector {
    /// Its leaders are killed.
    topic: &'static str,
    pub kills: Vec<BrokerKill>,
    dead: Option<u64>,
    pub cuts: usize,
}

impl FaultInjector {
    pub fn new(topic: &'static str) -> FaultInjector {
        FaultInjector {
            topic,
            kills: Vec::new(),
            dead: None,
            cuts: 0,
        }
    }

    pub fn execute(&mut self, klar: &ClusterUnderTest, step: FaultStep) {
        match step {
            FaultStep::Kill => self.kill(klar),
            FaultStep::Restart => {
                let elected_ms = self.elections_ms(klar).expect("a kill is an event");
                if let Some(kill) = self.kills.last_mut() {
                    kill.elected_ms = elected_ms;
                }
                let dead = self.dead.take().expect("a restart follows a kill");
                klar.ctl_ok(&["restart", &dead.to_string()]);
            }
            FaultStep::Cut => {
                let [a, b] = [["1", "2"], ["2", "3"], ["3", "1"]][self.cuts % BROKERS];
                klar.ctl_ok(&["cut", a, b]);
                self.cuts += 1;
            }
            FaultStep::Heal => {
                klar.ctl_ok(&["heal"]);
            }
        }
    }

    /// Kills the controller or the broker that leads most.
    fn kill(&mut self, klar: &ClusterUnderTest) {
        let snapshot = klar.snapshot();
        let controller = snapshot["controller"].as_u64();
        let mut led: BTreeMap<u64, Vec<(usize, i32)>> = BTreeMap::new();
        for partition in partitions_of(&snapshot, self.topic) {
            if let Some(leader) = partition["leader"].as_u64() {
                let index = partition["index"].as_u64().unwrap() as usize;
                let epoch = partition["leader_epoch"].as_i64().unwrap() as i32;
                led.entry(leader).or_default().push((index, epoch));
            }
        }
        let busiest = led.iter().max_by_key(|(_, led)| led.len()).map(|(b, _)| *b);
        let victim = match self.kills.len() % 2 {
            0 => controller.or(busiest),
            _ => busiest,
        };
        let victim = victim.expect("somebody leads");
        let at_us = now_us();
        klar.ctl_ok(&["kill", &victim.to_string()]);
        self.dead = Some(victim);
        self.kills.push(BrokerKill {
            at_us,
            controller: controller == Some(victim),
            led: led.remove(&victim).unwrap_or_default(),
            elected_ms: Vec::new(),
        });
    }

    /// How long the election of each successor took, for the broker that is about to restart.
    fn elections_ms(&self, klar: &ClusterUnderTest) -> Option<Vec<u64>> {
        let snapshot = klar.snapshot();
        let events = snapshot["events"].as_array()?;
        let dead = self.dead?;
        let kind = |event: &serde_json::Value| event["kind"]["kind"].as_str().map(str::to_owned);
        let is_kill = |event: &&serde_json::Value| {
            event["broker"] == dead && kind(event).as_deref() == Some("broker_killed")
        };
        let killed = events.iter().rfind(is_kill)?["time"].as_u64()?;
        let elected = events.iter().filter(|event| {
            let kind_is = kind(event).as_deref() == Some("leader_elected");
            kind_is && event["kind"]["from"] == dead && event["kind"]["to"].is_number()
        });
        let times = elected.filter_map(|event| event["time"].as_u64()?.checked_sub(killed));
        Some(times.map(|us| us / 1000).collect())
    }
}

/// Every fault and its end, in order.
pub fn steps(length_ms: u64) -> Vec<(u64, FaultStep)> {
    let mut steps = Vec::new();
    for (every, begin, end) in [
        (KILLS, FaultStep::Kill, FaultStep::Restart),
        (CUTS, FaultStep::Cut, FaultStep::Heal),
    ] {
        let mut at_ms = every.first_ms;
        while at_ms + QUIET_MS <= length_ms {
            steps.push((at_ms, begin));
            steps.push((at_ms + every.lasts_ms, end));
            at_ms += every.ms;
        }
    }
    steps.sort_by_key(|(at_ms, _)| *at_ms);
    steps
}

/// Starts a steady load of numbered records, and names the file in which it logs the acks.
pub fn load(
    klar: &ClusterUnderTest,
    topic: &str,
    partitions: usize,
    rate: u64,
    seconds: u64,
    log: &Path,
) -> std::process::Child {
    let script = install::drivers().join("python/load.py");
    Command::new(install::home("confluent").join("venv/bin/python"))
        .arg("-B")
        .arg(script)
        .args([&klar.bootstrap, topic])
        .args([partitions as u64, rate, seconds].map(|number| number.to_string()))
        .arg(log)
        .spawn()
        .unwrap()
}

pub fn partitions_of<'a>(snapshot: &'a serde_json::Value, topic: &str) -> &'a [serde_json::Value] {
    let mut topics = snapshot["topics"].as_array().unwrap().iter();
    let topic = topics.find(|one| one["name"] == topic).expect("the topic");
    topic["partitions"].as_array().unwrap()
}

/// Waits until every replica of the topic is in sync.
fn wait_until_in_sync(klar: &ClusterUnderTest) {
    eventually_ok("all replicas are in sync", || {
        let snapshot = klar.snapshot();
        let partitions = partitions_of(&snapshot, TOPIC);
        let whole =
            |partition: &serde_json::Value| partition["isr"].as_array().unwrap().len() == BROKERS;
        if partitions.iter().all(whole) {
            Ok(())
        } else {
            Err(format!("{partitions:#?}"))
        }
    });
}

/// Parses the load's log: the number of records sent, and the acks.
fn acks(text: &str) -> (u64, RunsByPartition) {
    let mut sent = None;
    let mut acked = String::new();
    for line in text.lines() {
        match line.split_once('\t').unwrap() {
            ("acked", run) => acked.extend([run, "\n"]),
            ("sent", count) => sent = Some(count.parse().unwrap()),
            _ => panic!("given up: {line}"),
        }
    }
    (
        sent.expect("the load came to its end"),
        by_partition(&acked),
    )
}

/// Lines of `partition number offset count when-or-epoch`.
fn by_partition(text: &str) -> RunsByPartition {
    let mut runs = RunsByPartition::new();
    for line in text.lines() {
        let words: Vec<i64> = line.split('\t').map(|word| word.parse().unwrap()).collect();
        let [partition, number, offset, count, mark] = words[..] else {
            panic!("{line}");
        };
        let [number, offset, count] =
            [number, offset, count].map(|n| u64::try_from(n).expect("not negative"));
        let run = RecordRun {
            number,
            offset,
            count,
        };
        runs.entry(partition as usize)
            .or_default()
            .push((run, mark));
    }
    runs
}

fn count(runs: &RunsByPartition) -> u64 {
    runs.values().flatten().map(|(run, _)| run.count).sum()
}

pub fn percentile(sorted: &[u64], percent: usize) -> u64 {
    sorted[(sorted.len() * percent).div_ceil(100).max(1) - 1]
}

pub fn now_us() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    u64::try_from(since.as_micros()).expect("before the year 586,000")
}
