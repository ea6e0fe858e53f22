//! What tracing costs: throughput while nobody watches and while somebody does, over that with tracing switched off.
//!
//! Throughput varies by several percent between rounds, so the tracer thread's share of klar's CPU time is printed, too.

use std::process::Stdio;
use std::time::Duration;

use crate::benchmarks::{
    BenchConfig, BenchGoal, BenchResult, TOPIC, error_text, median, print_pair,
};
use crate::load;
use crate::server::{BenchServer, ServerKind, ServerSpec, klar_command};

const KLAR: ServerSpec = ServerSpec {
    kind: ServerKind::Klar,
    brokers: 1,
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum TracingMode {
    Off,
    Unwatched,
    Watched,
}

struct ProduceLoad {
    name: &'static str,
    records: u64,
    record_bytes: usize,
    settings: &'static [(&'static str, &'static str)],
}

/// The worst case, which is a request for every record, and the best.
const LOADS: [ProduceLoad; 2] = [
    ProduceLoad {
        name: "unbatched",
        records: 100_000,
        record_bytes: 100,
        settings: &[("batch.num.messages", "1"), ("linger.ms", "0")],
    },
    ProduceLoad {
        name: "batched",
        records: 1_000_000,
        record_bytes: 1024,
        settings: &[],
    },
];

pub fn throughput(bench: &BenchConfig) -> BenchResult {
    let mut modes = [
        TracingMode::Off,
        TracingMode::Unwatched,
        TracingMode::Watched,
    ];
    for load in &LOADS {
        let mut rounds = Vec::new();
        for _ in 0..bench.rounds {
            for mode in modes {
                rounds.push((mode, measure(bench, load, mode)?));
            }
            // No mode always follows the same other one.
            modes.reverse();
        }
        let medians = |wanted| {
            let of_mode = rounds.iter().filter(|(mode, _)| *mode == wanted);
            let (rates, shares) = of_mode.map(|(_, figures)| *figures).unzip();
            (median(rates), median(shares))
        };
        let (baseline, _) = medians(TracingMode::Off);
        for (mode, name, goal) in [
            (
                TracingMode::Unwatched,
                "unwatched",
                BenchGoal::RatioAtLeast(0.99),
            ),
            (TracingMode::Watched, "watched", BenchGoal::Nothing),
        ] {
            let (rate, share) = medians(mode);
            let name = format!("{}, {name}", load.name);
            print_pair(&name, "records/s", rate, Some(baseline), goal);
            print_pair(&name, "tracer % CPU", share, None, BenchGoal::Nothing);
        }
    }
    Ok(())
}

/// Returns the records per second, and the tracer thread's percentage of klar's CPU time.
fn measure(
    bench: &BenchConfig,
    load: &ProduceLoad,
    mode: TracingMode,
) -> Result<(f64, f64), String> {
    let setting = if mode == TracingMode::Off {
        "off"
    } else {
        "on"
    };
    // No other thread runs between two rounds.
    unsafe { std::env::set_var("KLAR_TRACING", setting) };
    let server = bench.fresh(KLAR);
    unsafe { std::env::remove_var("KLAR_TRACING") };
    let server = server?;
    let mut watcher = None;
    if mode == TracingMode::Watched {
        let mut follow = klar_command().map_err(error_text)?;
        follow
            .args(["ctl", "--data-dir"])
            .arg(bench.dir.join("server"));
        follow.args(["traffic", "--follow", "--errors"]);
        follow.stdout(Stdio::null()).stderr(Stdio::null());
        watcher = Some(follow.spawn().map_err(error_text)?);
        std::thread::sleep(Duration::from_millis(300));
    }
    let target = server.target(TOPIC);
    let taken = load::produce_with(&target, load.records, load.record_bytes, load.settings);
    let share = tracer_cpu_percent(&server).map_err(error_text);
    if let Some(mut watcher) = watcher {
        let ended_early = watcher.try_wait().map_err(error_text)?;
        let _ = watcher.kill();
        let _ = watcher.wait();
        if let Some(status) = ended_early {
            return Err(format!("klar ctl traffic --follow ended with {status}"));
        }
    }
    server.discard();
    Ok((load.records as f64 / taken?.as_secs_f64(), share?))
}

fn tracer_cpu_percent(server: &BenchServer) -> std::io::Result<f64> {
    let (mut tracer_ns, mut total_ns) = (0.0, 0.0);
    for thread in std::fs::read_dir(format!("/proc/{}/task", server.pid()))? {
        let thread = thread?.path();
        let stat = std::fs::read_to_string(thread.join("schedstat"))?;
        let run_ns = stat
            .split(' ')
            .next()
            .and_then(|word| word.parse::<f64>().ok());
        let run_ns = run_ns.ok_or(std::io::ErrorKind::InvalidData)?;
        total_ns += run_ns;
        if std::fs::read_to_string(thread.join("comm"))?.trim() == "tracer" {
            tracer_ns += run_ns;
        }
    }
    Ok(100.0 * tracer_ns / total_ns)
}
