//! The CPU time of everyday use: searching two million JSON records, and an idle cluster with a consumer group.
//!
//! A search is compared with `kcat | grep`. Both figures include the server's time and that of the commands.

use std::io;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use crate::benchmarks::{
    BenchConfig, BenchGoal, BenchResult, TOPIC, error_text, median, print_pair,
};
use crate::footprint::IDLE_PARTITIONS;
use crate::raw::RawConnection;
use crate::server::BenchServer;
use crate::usage::{ProcessUsage, SETTLE_TIME};
use crate::{filter, replicated};

const RECORDS: u64 = 2_000_000;
const ORDER_ID: &str = "o-0000077";
/// Each row's name, filter and goal. All find the same record.
const SEARCHES: [(&str, &str, f64); 3] = [
    ("field filter, a string", r#"value.id == "o-0000077""#, 0.5),
    (
        "field filter, a number",
        "value.placed == 1798290174077",
        0.5,
    ),
    ("text search", ORDER_ID, 0.25),
];

pub fn searches(bench: &BenchConfig) -> BenchResult {
    let dir = bench.dir.join("server");
    let server = BenchServer::start_fresh(filter::KLAR, &dir).map_err(error_text)?;
    let result = measure_searches(bench, &server, &dir);
    server.discard();
    result.map_err(error_text)
}

fn measure_searches(bench: &BenchConfig, server: &BenchServer, dir: &Path) -> io::Result<()> {
    filter::fill(server, dir, &bench.dir.join("orders.txt"), "json", RECORDS)?;

    let (mut klar, mut kcat) = (SEARCHES.map(|_| Vec::new()), Vec::new());
    for _ in 0..bench.rounds {
        for ((_, text, _), taken) in SEARCHES.iter().zip(&mut klar) {
            taken.push(cpu_seconds(server, || filter::consume(dir, "json", text))?);
        }
        let grep = || filter::kcat_into(&server.bootstrap, "grep", &["-F", ORDER_ID]);
        kcat.push(cpu_seconds(server, grep)?);
    }

    let kcat = Some(median(kcat));
    for ((name, _, goal), taken) in SEARCHES.into_iter().zip(klar) {
        print_pair(
            name,
            "CPU s",
            median(taken),
            kcat,
            BenchGoal::RatioAtMost(goal),
        );
    }
    Ok(())
}

/// The CPU time of the server and of a pipeline that prints one record.
fn cpu_seconds(
    server: &BenchServer,
    start: impl FnOnce() -> io::Result<Vec<Child>>,
) -> io::Result<f64> {
    let before = server.cpu()? + cpu_of_ended_children();
    filter::seconds(1, start)?;
    Ok((server.cpu()? + cpu_of_ended_children() - before).as_secs_f64())
}

fn cpu_of_ended_children() -> Duration {
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    unsafe { libc::getrusage(libc::RUSAGE_CHILDREN, &mut usage) };

    let duration =
        |time: libc::timeval| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1_000);
    duration(usage.ru_utime) + duration(usage.ru_stime)
}

pub fn idle_cluster(bench: &BenchConfig) -> BenchResult {
    let dir = bench.dir.join("server");
    let server = BenchServer::start_fresh(replicated::KLAR, &dir).map_err(error_text)?;
    let percent = measure_idle_cluster(bench, &server).map_err(error_text);
    server.discard();

    print_pair(
        "3 idle brokers and a group",
        "% of a core",
        percent?,
        None,
        BenchGoal::AtMost(0.5),
    );
    Ok(())
}

fn measure_idle_cluster(bench: &BenchConfig, server: &BenchServer) -> io::Result<f64> {
    RawConnection::open(&server.bootstrap)?.create_topic(TOPIC, IDLE_PARTITIONS, 3)?;
    let mut consumer = Command::new("kcat")
        .args(["-q", "-b", &server.bootstrap, "-G", "idle", TOPIC])
        .spawn()
        .map_err(|error| io::Error::other(format!("cannot run kcat: {error}")))?;
    std::thread::sleep(SETTLE_TIME);

    let rounds = (0..bench.rounds).map(|_| Ok(ProcessUsage::measure(server.pid())?.core_percent));
    let percents: io::Result<Vec<f64>> = rounds.collect();

    if let Some(status) = consumer.try_wait()? {
        return Err(io::Error::other(format!("kcat ended with {status}")));
    }
    consumer.kill()?;
    consumer.wait()?;
    percents.map(median)
}
