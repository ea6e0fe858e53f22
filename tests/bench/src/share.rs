//! Share groups beside Apache Kafka's, measured by `kafka-share-consumer-perf-test.sh` with one broker each.
//!
//! The tool's own figure includes the time to join the group, so the rate from its first record on is printed, too. The tool
//! takes much of a small machine, which is why the broker's processor time is printed as well.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::apache::{self, ApacheCluster};
use crate::benchmarks::{
    BenchConfig, BenchGoal, BenchResult, TOPIC, error_text, median, print_pair,
};
use crate::load::{self, LoadTarget};
use crate::raw::RawConnection;
use crate::server::{BenchServer, ServerKind, ServerSpec, cpu_time};

pub const RECORDS: u64 = 3_000_000;
const RECORD_BYTES: usize = 100;
const PARTITIONS: i32 = 4;
const CONSUMERS: [usize; 2] = [1, 16];
/// No round begins that would end later than this after the start, judging by the one before it.
const TIME_BUDGET: Duration = Duration::from_secs(200);
/// A run gets no more records than the slower broker delivers in this time while it warms up.
const MAX_RUN_SECONDS: f64 = 15.0;
/// The tool stops its consumers after this time.
const RUN_TIMEOUT_MS: &str = "60000";
const DAY_MS: f64 = 86_400_000.0;
const KLAR: ServerSpec = ServerSpec {
    kind: ServerKind::Klar,
    brokers: 1,
};
/// Both brokers get these. Short intervals let all members have their partitions soon.
const SETTINGS: &[&str] = &[
    "offsets.topic.replication.factor=1",
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    "group.share.min.heartbeat.interval.ms=500",
    "group.share.heartbeat.interval.ms=500",
    "group.share.assignment.interval.ms=0",
];

/// One run of the tool.
#[derive(Clone, Copy)]
struct ShareRun {
    records_per_second: f64,
    /// The figure that the tool prints.
    records_per_second_with_join: f64,
    cpu_seconds_per_million: f64,
}

/// The second figure is Apache Kafka's.
pub fn throughput(bench: &BenchConfig) -> BenchResult {
    let begun = Instant::now();
    let options: Vec<&str> = SETTINGS
        .iter()
        .flat_map(|setting| ["--set", setting])
        .collect();
    let klar = BenchServer::start_with(KLAR, &bench.dir.join("share"), "0", &options)
        .map_err(error_text)?;
    let apache = ApacheCluster::start(&bench.dir.join("apache"), 1, &["-Xmx1g"], SETTINGS)
        .map_err(error_text)?;
    let apache_pid = *apache.pids().first().ok_or("Apache Kafka has no process")?;
    let brokers = [
        (&klar.bootstrap, klar.pid()),
        (&apache.bootstrap, apache_pid),
    ];
    let mut records = bench.share_records;
    for (bootstrap, pid) in brokers {
        fill_topic(bootstrap, bench.share_records)?;
        // This creates the internal topics, and warms up Java's compiler in Apache Kafka.
        let warm_up = run_tool(bootstrap, pid, "warm-up", 4, bench.share_records / 3)?;
        records = records.min((warm_up.records_per_second * MAX_RUN_SECONDS) as u64);
    }
    let mut runs = CONSUMERS.map(|_| [Vec::new(), Vec::new()]);
    for round in 0..bench.rounds {
        let round_begun = Instant::now();
        for (consumers, runs) in CONSUMERS.into_iter().zip(&mut runs) {
            for ((bootstrap, pid), runs) in brokers.into_iter().zip(runs) {
                let group = format!("round-{round}-{consumers}");
                runs.push(run_tool(bootstrap, pid, &group, consumers, records)?);
            }
        }
        if begun.elapsed() + round_begun.elapsed() > TIME_BUDGET {
            break;
        }
    }
    println!(
        "share groups beside Apache Kafka, {records} records, medians of {} rounds:",
        runs[0][0].len()
    );
    for (consumers, runs) in CONSUMERS.into_iter().zip(runs) {
        let print = |unit: &str, figure: fn(&ShareRun) -> f64, goal| {
            let [klar, apache] = runs
                .each_ref()
                .map(|runs| median(runs.iter().map(figure).collect()));
            print_pair(
                &format!("group of {consumers}"),
                unit,
                klar,
                Some(apache),
                goal,
            );
        };
        print(
            "records/s",
            |run| run.records_per_second,
            BenchGoal::RatioAtLeast(2.0),
        );
        print(
            "records/s with join",
            |run| run.records_per_second_with_join,
            BenchGoal::Nothing,
        );
        print(
            "CPU s/million",
            |run| run.cpu_seconds_per_million,
            BenchGoal::Nothing,
        );
    }
    Ok(())
}

fn fill_topic(bootstrap: &str, records: u64) -> BenchResult {
    let mut connection = RawConnection::open(bootstrap).map_err(error_text)?;
    connection
        .create_topic(TOPIC, PARTITIONS, 1)
        .map_err(error_text)?;
    let target = LoadTarget {
        bootstrap,
        topic: TOPIC,
        partitions: PARTITIONS,
        acks: "1",
    };
    // Records are acquired in whole batches, so these have the default size of Java's producer.
    load::produce_with(&target, records, RECORD_BYTES, &[("batch.size", "16384")]).map(drop)
}

/// Lets a new group consume the topic from its start.
fn run_tool(
    bootstrap: &str,
    broker_pid: u32,
    group: &str,
    consumers: usize,
    records: u64,
) -> Result<ShareRun, String> {
    let jars = apache::install(
        "tests/clients/drivers/tools/pom.xml",
        "target/apache-kafka-tools",
    )
    .map_err(error_text)?;
    RawConnection::open(bootstrap)
        .and_then(|mut connection| {
            connection.set_for_group(group, "share.auto.offset.reset", "earliest")
        })
        .map_err(error_text)?;
    let cpu_before = cpu_time(broker_pid).map_err(error_text)?;
    let output = Command::new("java")
        .args([
            "-Xmx1g",
            "-Duser.language=en",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
            "-cp",
        ])
        .arg(jars.join("*"))
        .arg("org.apache.kafka.tools.ShareConsumerPerformance")
        .args([
            "--bootstrap-server",
            bootstrap,
            "--topic",
            TOPIC,
            "--group",
            group,
        ])
        .args([
            "--threads",
            &consumers.to_string(),
            "--num-records",
            &records.to_string(),
        ])
        .args([
            "--timeout",
            RUN_TIMEOUT_MS,
            "--hide-header",
            "--date-format",
            "H:m:s:S",
        ])
        .args(["--show-detailed-stats", "--reporting-interval", "100"])
        .stderr(Stdio::inherit())
        .output()
        .map_err(error_text)?;
    let cpu = cpu_time(broker_pid).map_err(error_text)? - cpu_before;
    let printed = String::from_utf8_lossy(&output.stdout);
    let run = parse_run(&printed, records, cpu).filter(|_| output.status.success());
    run.ok_or_else(|| {
        format!(
            "{group} did not consume {records} records: {:?}",
            printed.lines().last()
        )
    })
}

/// Each line has the columns start, end, MB, MB/s, records/s, records and milliseconds. A consumer prints one with its first
/// record, and the last one sums up the run.
fn parse_run(printed: &str, wanted_records: u64, cpu: Duration) -> Option<ShareRun> {
    let first: Vec<&str> = printed.lines().next()?.split(", ").collect();
    let last: Vec<&str> = printed.lines().last()?.split(", ").collect();
    let number = |columns: &[&str], at: usize| columns.get(at)?.parse::<f64>().ok();
    let records = number(&last, 5).filter(|records| *records >= wanted_records as f64)?;
    let elapsed_ms =
        (time_of_day_ms(last.get(1)?)? - time_of_day_ms(first.get(1)?)?).rem_euclid(DAY_MS);
    Some(ShareRun {
        records_per_second: (records - number(&first, 5)?) / elapsed_ms * 1000.0,
        records_per_second_with_join: number(&last, 4)?,
        cpu_seconds_per_million: cpu.as_secs_f64() / records * 1e6,
    })
}

fn time_of_day_ms(time: &str) -> Option<f64> {
    let parts = time.split(':').zip([3_600_000.0, 60_000.0, 1000.0, 1.0]);
    parts
        .map(|(part, unit_ms)| Some(part.parse::<f64>().ok()? * unit_ms))
        .sum()
}
