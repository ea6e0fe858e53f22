//! What tracing costs: throughput and CPU time while nobody watches and while somebody does, over those with tracing
//! switched off.
//!
//! Both vary by several percent between rounds, so the tracer thread's share of klar's CPU time is printed, too.

use std::process::Stdio;
use std::time::Duration;

use crate::benchmarks::{
    BenchConfig, BenchGoal, BenchResult, RecordLoad, TOPIC, error_text, median, print_pair,
    warm_free_memory,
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

pub struct ProduceLoad {
    name: &'static str,
    records: RecordLoad,
    settings: &'static [(&'static str, &'static str)],
}

/// The worst case, which is a request for every record.
pub const UNBATCHED: ProduceLoad = ProduceLoad {
    name: "unbatched",
    records: RecordLoad {
        size: 100,
        count: 100_000,
    },
    settings: &[("batch.num.messages", "1"), ("linger.ms", "0")],
};

pub const BATCHED: ProduceLoad = ProduceLoad {
    name: "batched",
    records: RecordLoad {
        size: 1024,
        count: 1_000_000,
    },
    settings: &[],
};

struct RoundFigures {
    records_per_second: f64,
    cpu_ms: f64,
    tracer_cpu_percent: f64,
}

pub fn throughput(bench: &BenchConfig, load: &ProduceLoad) -> BenchResult {
    let mut modes = [
        TracingMode::Off,
        TracingMode::Unwatched,
        TracingMode::Watched,
    ];
    // This warms the machine up.
    measure(bench, load, TracingMode::Off)?;
    let mut rounds = Vec::new();
    for _ in 0..bench.rounds {
        for mode in modes {
            rounds.push((mode, measure(bench, load, mode)?));
        }
        // Each mode takes each place in a round equally often.
        modes.rotate_left(1);
    }
    let median_of = |wanted, figure: fn(&RoundFigures) -> f64| {
        let of_mode = rounds.iter().filter(|(mode, _)| *mode == wanted);
        median(of_mode.map(|(_, figures)| figure(figures)).collect())
    };
    for (mode, name, goal) in [
        (
            TracingMode::Unwatched,
            "unwatched",
            BenchGoal::RatioAtLeast(0.99),
        ),
        (TracingMode::Watched, "watched", BenchGoal::Nothing),
    ] {
        let name = format!("{}, {name}", load.name);
        let compare = |unit, figure, goal| {
            let baseline = median_of(TracingMode::Off, figure);
            print_pair(&name, unit, median_of(mode, figure), Some(baseline), goal);
        };
        compare("records/s", |round| round.records_per_second, goal);
        compare("CPU ms", |round| round.cpu_ms, BenchGoal::Nothing);
        let share = median_of(mode, |round| round.tracer_cpu_percent);
        print_pair(&name, "tracer % CPU", share, None, BenchGoal::Nothing);
    }
    Ok(())
}

fn measure(
    bench: &BenchConfig,
    load: &ProduceLoad,
    mode: TracingMode,
) -> Result<RoundFigures, String> {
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
    let RecordLoad { size, count } = load.records;
    let warmed = warm_free_memory(load.records, 1);
    let cpu_before = server.cpu().map_err(error_text);
    let taken = warmed.and_then(|()| load::produce_with(&target, count, size, load.settings));
    let cpu_after = server.cpu().map_err(error_text);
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
    Ok(RoundFigures {
        records_per_second: count as f64 / taken?.as_secs_f64(),
        cpu_ms: (cpu_after? - cpu_before?).as_secs_f64() * 1000.0,
        tracer_cpu_percent: share?,
    })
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
