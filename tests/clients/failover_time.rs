//! Measures how long standard clients with their default settings wait when a leader is killed: `make failover-time`.
//!
//! Java, librdkafka and franz-go each write 20 records a second to every partition of a topic in which each broker leads
//! one. A round kills the controller once and another broker once. The time runs from the kill to the acknowledgement
//! of the first record sent after it.
//!
//! With `REST=60`, the cluster gets no write and no command for that many seconds before each kill. The producers stay
//! connected, and send again within 50 ms of the kill command's return, as they do without a rest.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use klar_testing::{TIMEOUT, eventually_ok};
use serde_json::Value;

use crate::broker::{BROKERS, ClusterUnderTest};
use crate::driver::{ClientDriver, forward_lines};
use crate::failover::{now_us, partitions_of, percentile};
use crate::install;

const TOPIC: &str = "failover-time";
const CLIENTS: [&str; 3] = ["java", "confluent", "franz"];
/// The clients forget the last failover in this time. franz-go asks for metadata at most every 5 s.
const SETTLE_TIME: Duration = Duration::from_secs(6);

/// Milliseconds, by who was killed and what was measured.
type WaitSamples = BTreeMap<(&'static str, String), Vec<u64>>;

#[test]
#[ignore = "takes minutes: make failover-time"]
fn with_default_settings() {
    let rounds = std::env::var("KLAR_FAILOVER_ROUNDS").expect("KLAR_FAILOVER_ROUNDS");
    let rounds: usize = rounds.parse().expect("rounds");
    let rest = std::env::var("KLAR_FAILOVER_REST_SECONDS");
    let rest = Duration::from_secs(rest.map_or(0, |text| text.parse().expect("REST in seconds")));
    let settings = ["leader.imbalance.check.interval.seconds=1"];
    let klar = ClusterUnderTest::start(TOPIC, BROKERS, &settings);
    ClientDriver::for_client("franz").create(&klar, TOPIC, BROKERS);
    let producers = CLIENTS.map(|client| SteadyProducer::start(client, &klar));
    for producer in &producers {
        producer.acks_until_resumed(0);
    }
    let mut samples = WaitSamples::new();
    for kill in 0..2 * rounds {
        wait_for_preferred_leaders(&klar);
        // The growing extra time keeps the kills out of step with the clients' timers.
        std::thread::sleep(SETTLE_TIME + Duration::from_millis(kill as u64 * 370 % 1_000));
        measure_kill(&klar, &producers, kill % 2 == 0, rest, &mut samples);
    }
    for ((killed, what), mut all) in samples {
        all.sort_unstable();
        let median = percentile(&all, 50);
        println!("killed {killed}, {what}, ms: median {median} of {all:?}");
    }
}

/// Kills a broker, and restarts it once every producer has resumed.
fn measure_kill(
    klar: &ClusterUnderTest,
    producers: &[SteadyProducer],
    kill_controller: bool,
    rest: Duration,
    samples: &mut WaitSamples,
) {
    let snapshot = klar.snapshot();
    let is_victim = |one: &Value| (one["leader"] == snapshot["controller"]) == kill_controller;
    let partitions = partitions_of(&snapshot, TOPIC);
    let partition = partitions.iter().position(is_victim).expect("all lead");
    let victim = &partitions[partition]["leader"];

    // The victim is chosen before the rest, because a snapshot could wake the brokers.
    if !rest.is_zero() {
        send_to_all(producers, "pause\n");
        std::thread::sleep(rest);
    }
    klar.ctl_ok(&["kill", &victim.to_string()]);
    let down_us = now_us();
    send_to_all(producers, "resume\n");
    let acks = producers.iter().map(|one| one.acks_until_resumed(down_us));
    let acks: Vec<_> = acks.collect();

    // The broker's event has the time of the kill without the start of `klar ctl`.
    let snapshot = klar.snapshot();
    let killed_us = last_event_us(&snapshot, "broker_killed");
    let killed = if kill_controller {
        "the controller"
    } else {
        "another broker"
    };
    let mut add = |what: String, us: u64| {
        samples.entry((killed, what)).or_default().push(us / 1_000);
    };
    let elected_us = last_event_us(&snapshot, "leader_elected");
    add("the election".to_owned(), elected_us - killed_us);
    for (client, acks) in CLIENTS.iter().zip(acks) {
        let is_first = |ack: &&RecordAck| ack.partition == partition && ack.sent_us > down_us;
        let first = acks.iter().find(is_first).expect("it has resumed");
        add(format!("{client}: first ack"), first.acked_us - killed_us);
        let others = acks.iter().filter(|ack| ack.partition != partition);
        let others = others.filter(|ack| ack.acked_us > killed_us);
        let longest = others.map(|ack| ack.acked_us - ack.sent_us).max();
        let what = format!("{client}: slowest ack of another partition");
        add(what, longest.expect("it has resumed"));
    }
    klar.ctl_ok(&["restart", &victim.to_string()]);
}

fn send_to_all(producers: &[SteadyProducer], line: &str) {
    for producer in producers {
        let mut stdin = producer.process.stdin.as_ref().expect("stdin is piped");
        stdin.write_all(line.as_bytes()).expect("the producer runs");
    }
}

fn last_event_us(snapshot: &Value, kind: &str) -> u64 {
    let mut events = snapshot["events"].as_array().unwrap().iter();
    let event = events.rfind(|event| event["kind"]["kind"] == kind);
    event.expect(kind)["time"].as_u64().unwrap()
}

fn wait_for_preferred_leaders(klar: &ClusterUnderTest) {
    let is_restored = |partition: &Value| {
        partition["leader"] == partition["replicas"][0]["broker"]
            && partition["isr"].as_array().unwrap().len() == BROKERS
    };
    eventually_ok("the preferred leaders are back", || {
        let snapshot = klar.snapshot();
        let partitions = partitions_of(&snapshot, TOPIC);
        if partitions.iter().all(is_restored) {
            Ok(())
        } else {
            Err(format!("{partitions:#?}"))
        }
    });
}

/// An acknowledged record. Times are microseconds since the Unix epoch.
struct RecordAck {
    partition: usize,
    sent_us: u64,
    acked_us: u64,
}

/// A producer's process, which ends when this is dropped.
struct SteadyProducer {
    process: Child,
    lines: Receiver<String>,
}

impl SteadyProducer {
    fn start(client: &str, klar: &ClusterUnderTest) -> SteadyProducer {
        let mut process = install::steady_producer(client)
            .args([&klar.bootstrap, TOPIC, &BROKERS.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (sender, lines) = channel();
        forward_lines(&mut process, move |line| sender.send(line).is_ok());
        SteadyProducer { process, lines }
    }

    /// Reads acknowledgements until every partition has one for a record that was sent after `since_us`, and after the
    /// first such acknowledgement of the slowest partition.
    fn acks_until_resumed(&self, since_us: u64) -> Vec<RecordAck> {
        let mut acks = Vec::new();
        let resumed_us = self.read_acks_past(since_us, &mut acks);
        self.read_acks_past(resumed_us, &mut acks);
        acks
    }

    /// Returns when the last partition had an acknowledgement for a record that was sent after `since_us`.
    fn read_acks_past(&self, since_us: u64, acks: &mut Vec<RecordAck>) -> u64 {
        let deadline = Instant::now() + TIMEOUT;
        let mut is_past = [false; BROKERS];
        loop {
            assert!(Instant::now() < deadline, "acknowledged: {is_past:?}");
            let line = self.lines.recv_timeout(TIMEOUT).expect("an ack");
            let numbers = line.split(' ').map(|word| word.parse().ok());
            let numbers: Option<Vec<u64>> = numbers.collect();
            let Some(&[partition, sent_us, acked_us]) = numbers.as_deref() else {
                panic!("{line}");
            };
            let partition = partition as usize;
            is_past[partition] |= sent_us > since_us;
            acks.push(RecordAck {
                partition,
                sent_us,
                acked_us,
            });
            if !is_past.contains(&false) {
                return acked_us;
            }
        }
    }
}

impl Drop for SteadyProducer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
