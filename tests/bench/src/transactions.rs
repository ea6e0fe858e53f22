//! Benchmarks transactions against Apache Kafka: one producer's throughput and the latency of a commit.

use std::ptr;
use std::time::{Duration, Instant};

use rdkafka_sys as c;

use crate::apache::ApacheCluster;
use crate::benchmarks::{
    BenchConfig, BenchGoal, BenchResult, TOPIC, error_text, median, percentile, print_pair,
};
use crate::load::{RdKafkaClient, TIMEOUT, payload, send, wait_acked};
use crate::raw::RawConnection;
use crate::server::{BenchServer, ServerKind, ServerSpec};

const KLAR: ServerSpec = ServerSpec {
    kind: ServerKind::Klar,
    brokers: 1,
};
const PARTITIONS: i32 = 6;
const RECORD_BYTES: usize = 1024;
/// How long records are written before they are committed.
const INTERVALS: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(100)];
const ROUND: Duration = Duration::from_secs(5);
/// The JVM compiles the path of a commit only after thousands of them, so Kafka first gets many small transactions.
const WARM_UP_ROUNDS: usize = 12;
const WARM_UP_INTERVAL: Duration = Duration::from_micros(20);
/// librdkafka's queue limit. It is small so that flushing at the end of a transaction is quick.
const MAX_QUEUED_RECORDS: &str = "10000";
/// The settings that a single Apache Kafka broker needs to create its internal topics.
pub const SINGLE_BROKER_SETTINGS: &[&str] = &[
    "offsets.topic.replication.factor=1",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
];

/// The results of one server's rounds.
#[derive(Default)]
struct TransactionRounds {
    megabytes_per_second: Vec<f64>,
    p50_ms: Vec<f64>,
    p99_ms: Vec<f64>,
}

/// The second figure is Apache Kafka's. Both servers run all the time and are measured in turn.
pub fn commits(bench: &BenchConfig) -> BenchResult {
    let server = BenchServer::start_fresh(KLAR, &bench.dir.join("server")).map_err(error_text)?;
    let apache = ApacheCluster::start(
        &bench.dir.join("apache"),
        1,
        &["-Xmx1g"],
        SINGLE_BROKER_SETTINGS,
    )
    .map_err(error_text)?;
    for bootstrap in [&server.bootstrap, &apache.bootstrap] {
        let made =
            RawConnection::open(bootstrap).and_then(|mut c| c.create_topic(TOPIC, PARTITIONS, 1));
        made.map_err(error_text)?;
    }
    for _ in 0..WARM_UP_ROUNDS {
        transact(
            &apache.bootstrap,
            WARM_UP_INTERVAL,
            &mut TransactionRounds::default(),
        )?;
    }
    for interval in INTERVALS {
        let mut taken = [TransactionRounds::default(), TransactionRounds::default()];
        for round in 0..=bench.rounds {
            for (bootstrap, taken) in [&server.bootstrap, &apache.bootstrap]
                .iter()
                .zip(&mut taken)
            {
                // The first round warms both up.
                if round == 1 {
                    *taken = TransactionRounds::default();
                }
                transact(bootstrap, interval, taken)?;
            }
        }
        let [klar, apache] = taken;
        let rows = [
            (
                "produce",
                "MB/s",
                klar.megabytes_per_second,
                apache.megabytes_per_second,
            ),
            ("commit p50", "ms", klar.p50_ms, apache.p50_ms),
            ("commit p99", "ms", klar.p99_ms, apache.p99_ms),
        ];
        for (what, unit, klar, apache) in rows {
            let name = format!("{} ms txns (Kafka): {what}", interval.as_millis());
            print_pair(
                &name,
                unit,
                median(klar),
                Some(median(apache)),
                BenchGoal::Nothing,
            );
        }
    }
    server.discard();
    Ok(())
}

/// Converts the error of a transactional call into a `Result`.
fn to_result(error: *mut c::rd_kafka_error_t) -> Result<(), String> {
    if error.is_null() {
        return Ok(());
    }
    let text = unsafe { std::ffi::CStr::from_ptr(c::rd_kafka_error_string(error)) };
    let text = text.to_string_lossy().into_owned();
    unsafe { c::rd_kafka_error_destroy(error) };
    Err(text)
}

/// Writes to all partitions for a round, in transactions that commit every `interval`. A commit is timed from when all
/// its records are acknowledged.
fn transact(bootstrap: &str, interval: Duration, taken: &mut TransactionRounds) -> BenchResult {
    let client = RdKafkaClient::producer(&[
        ("bootstrap.servers", bootstrap),
        ("transactional.id", "bench"),
        ("queue.buffering.max.messages", MAX_QUEUED_RECORDS),
    ])?;
    let timeout = TIMEOUT.as_millis() as i32;
    to_result(unsafe { c::rd_kafka_init_transactions(client.handle, timeout) })?;
    let topic = client.topic(TOPIC);
    let payload = payload(RECORD_BYTES);
    let (mut records, mut micros) = (0, Vec::new());
    let begun = Instant::now();
    while begun.elapsed() < ROUND {
        let until = Instant::now() + interval;
        to_result(unsafe { c::rd_kafka_begin_transaction(client.handle) })?;
        while Instant::now() < until {
            let partition = (records / 256) as i32 % PARTITIONS;
            send(&client, topic, partition, &[], &payload, ptr::null_mut())?;
            records += 1;
        }
        unsafe { c::rd_kafka_flush(client.handle, timeout) };
        wait_acked(&client, records)?;
        let asked = Instant::now();
        to_result(unsafe { c::rd_kafka_commit_transaction(client.handle, timeout) })?;
        micros.push(asked.elapsed().as_micros() as u64);
    }
    let megabytes = (records * RECORD_BYTES as u64) as f64 / 1e6;
    let rate = megabytes / begun.elapsed().as_secs_f64();
    unsafe { c::rd_kafka_topic_destroy(topic) };
    micros.sort_unstable();
    taken.megabytes_per_second.push(rate);
    taken.p50_ms.push(percentile(&micros, 50) / 1000.0);
    taken.p99_ms.push(percentile(&micros, 99) / 1000.0);
    Ok(())
}
