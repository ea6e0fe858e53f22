//! `klar sim`: runs many simulator seeds on several threads, or replays one saved schedule.
//!
//! Prints what happened and what was checked. For every kind of failure it prints the command that replays it, on a
//! schedule shrunk as far as possible. Some seeds run twice to check determinism. An interrupted run prints what it has
//! found so far.

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use clap::Args;
use klar_sim::{
    COVERAGE_COUNTERS, PROFILES, SimCounters, SimProfile, SimReport, SimSchedule, TraceOptions,
};

use super::interrupt;

/// One in this many seeds runs twice, to check determinism.
const DETERMINISM_CHECK_EVERY: u64 = 100;
/// With fewer seeds, a counter that stayed at zero proves nothing.
const MIN_SEEDS_FOR_COVERAGE: u64 = 300;
/// The maximum number of runs spent on shrinking one schedule.
const SHRINK_TRIES: u32 = 400;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Run seeds in the simulator: brokers and clients on virtual time, with faults
#[derive(Debug, Args)]
pub struct SimArguments {
    /// How many seeds to try
    #[arg(long, value_name = "N", default_value_t = 100)]
    seeds: u64,
    /// The first seed
    #[arg(long, value_name = "S", default_value_t = 1)]
    from: u64,
    /// The workload: cluster, rot, replicas, groups, resets, compaction, transactions,
    /// transactions-disk, shares, shared-ids, rests, paused-members, slow-links, outages, swarm, calm,
    /// kills, disk, net
    #[arg(long, value_name = "NAME", default_value = PROFILES[0].name, value_parser = parse_profile)]
    profile: SimProfile,
    /// Threads [default: one per core]
    #[arg(long, value_name = "J")]
    jobs: Option<usize>,
    /// Directory for the schedules of failing seeds; created if it is missing
    #[arg(long, value_name = "DIR", default_value = ".")]
    keep: PathBuf,
    /// Print the schedule of the first seed instead of running it
    #[arg(long)]
    plan: bool,
    /// Run this schedule instead
    #[arg(long, value_name = "FILE")]
    replay: Option<PathBuf>,
    /// Stop a replay after this many events
    #[arg(long, value_name = "N", requires = "replay")]
    until: Option<u64>,
    /// Print every event of a replay
    #[arg(long, requires = "replay")]
    trace: bool,
}

pub(super) fn parse_profile(name: &str) -> Result<SimProfile, String> {
    let found = PROFILES.iter().find(|profile| profile.name == name);
    found.copied().ok_or_else(|| {
        let lines = PROFILES
            .iter()
            .map(|p| format!("\n  {}: {}", p.name, p.about));
        format!("possible values:{}", lines.collect::<String>())
    })
}

/// Runs what the arguments ask for.
pub fn run(arguments: &SimArguments) -> ExitCode {
    if arguments.plan {
        println!(
            "{}",
            klar_sim::plan(arguments.from, &arguments.profile).to_json()
        );
        return ExitCode::SUCCESS;
    }
    let passed = match &arguments.replay {
        Some(file) => replay(file, arguments),
        None => {
            // Panics are findings, and are reported with their seed. A replay shows where they come from.
            std::panic::set_hook(Box::new(|_| {}));
            let failed = |error: std::io::Error| format!("{}: {error}", arguments.keep.display());
            std::fs::create_dir_all(&arguments.keep)
                .map_err(failed)
                .and_then(|()| interrupt::listen().map_err(|error| error.to_string()))
                .map(|interrupted| try_seeds(arguments, &interrupted))
        }
    };
    match passed {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("klar: {error}");
            ExitCode::FAILURE
        }
    }
}

fn replay(file: &Path, arguments: &SimArguments) -> Result<bool, String> {
    let failed = |error: &dyn std::fmt::Display| format!("{}: {error}", file.display());
    let text = std::fs::read_to_string(file).map_err(|e| failed(&e))?;
    let schedule = SimSchedule::from_json(&text).map_err(|e| failed(&e))?;
    let mut watch = TraceOptions {
        until: arguments.until,
        on_event: None,
    };
    if arguments.trace {
        watch.on_event = Some(Box::new(|number, time, line| {
            let ms = time.as_ms() % 1_000_000;
            println!("{number:>8} {ms:>6} ms  {line}");
        }));
    }
    let report = klar_sim::run(&schedule, watch);
    for violation in &report.violations {
        println!("{violation}");
    }
    print_counts(&report.counters);
    println!("{} events, hash {:016x}", report.events, report.hash);
    Ok(report.passed())
}

/// The totals of all runs so far.
#[derive(Default)]
struct SimRunTotals {
    seeds: u64,
    repeated_seeds: u64,
    events: u64,
    tally: SimCounters,
    /// For each kind of failure: its count, and the report of the lowest seed.
    failures: BTreeMap<String, (u64, SimReport)>,
}

fn try_seeds(arguments: &SimArguments, interrupted: &AtomicBool) -> bool {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let jobs = arguments.jobs.unwrap_or(cores).max(1);
    let next = AtomicU64::new(arguments.from);
    let end = arguments.from.saturating_add(arguments.seeds);
    let (reports, results) = mpsc::channel();
    let began = Instant::now();
    let mut totals = SimRunTotals::default();
    eprintln!("klar: {} seeds from {}", arguments.seeds, arguments.from);
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            let (reports, next, profile) = (reports.clone(), &next, arguments.profile);
            scope.spawn(move || {
                while !interrupted.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end || reports.send(try_seed(seed, &profile)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(reports);
        totals.collect(results, arguments.seeds);
    });
    totals.print(began.elapsed());
    let all = totals.seeds == arguments.seeds;
    if !all {
        println!("ended early: {} seeds were asked for", arguments.seeds);
    }
    for (count, report) in totals.failures.values() {
        report_failure(arguments, *count, report, interrupted);
    }
    all && totals.failures.is_empty() && totals.has_full_coverage(arguments)
}

/// One seed, and whether it ran twice. A panic of whatever kind is a failure of this seed alone.
fn try_seed(seed: u64, profile: &SimProfile) -> (SimReport, bool) {
    let tried = catch_unwind(AssertUnwindSafe(|| try_planned(seed, profile)));
    tried.unwrap_or_else(|payload| (panicked(seed, payload.as_ref()), false))
}

fn panicked(seed: u64, payload: &(dyn Any + Send)) -> SimReport {
    SimReport {
        seed,
        violations: vec![klar_sim::SimViolation {
            event: 0,
            kind: "simulator panic".to_owned(),
            what: klar_sim::panic_message(payload),
        }],
        events: 0,
        hash: 0,
        counters: SimCounters::default(),
    }
}

fn try_planned(seed: u64, profile: &SimProfile) -> (SimReport, bool) {
    let schedule = klar_sim::plan(seed, profile);
    let mut report = klar_sim::run(&schedule, TraceOptions::default());
    let twice = seed.is_multiple_of(DETERMINISM_CHECK_EVERY);
    if twice {
        let again = klar_sim::run(&schedule, TraceOptions::default());
        if again.hash != report.hash {
            report.violations.push(klar_sim::SimViolation {
                event: report.events,
                kind: "nondeterministic run".to_owned(),
                what: format!("hashes {:016x} and {:016x}", report.hash, again.hash),
            });
        }
    }
    (report, twice)
}

impl SimRunTotals {
    /// Adds reports as they come, and prints failures and progress.
    fn collect(&mut self, results: mpsc::Receiver<(SimReport, bool)>, seeds: u64) {
        let mut last_progress = Instant::now();
        for (report, twice) in results {
            if let Some(violation) = report.violations.first() {
                eprintln!("klar: seed {} fails at {violation}", report.seed);
            }
            self.add(report, twice);
            if last_progress.elapsed() > PROGRESS_INTERVAL {
                last_progress = Instant::now();
                let (done, failing) = (self.seeds, self.failing());
                eprintln!("klar: {done} of {seeds} seeds, {failing} with violations");
            }
        }
    }

    fn failing(&self) -> u64 {
        self.failures.values().map(|(count, _)| count).sum()
    }

    fn add(&mut self, report: SimReport, twice: bool) {
        self.seeds += 1;
        self.repeated_seeds += u64::from(twice);
        self.events += report.events;
        self.tally.merge(&report.counters);
        let Some(kind) = report.kind().map(str::to_owned) else {
            return;
        };
        match self.failures.get_mut(&kind) {
            Some((count, first)) => {
                *count += 1;
                if report.seed < first.seed {
                    *first = report;
                }
            }
            None => {
                self.failures.insert(kind, (1, report));
            }
        }
    }

    fn print(&self, took: Duration) {
        let seconds = took.as_secs_f64().max(0.001);
        let per_hour = self.seeds as f64 / seconds * 3_600.0;
        print_counts(&self.tally);
        println!(
            "{} seeds ({} of them twice), {} events, {} virtual seconds in {seconds:.1} s: {per_hour:.0} seeds per hour",
            self.seeds,
            self.repeated_seeds,
            self.events,
            self.tally.get("simulated ms") / 1_000,
        );
        println!("{} seeds with violations", self.failing());
    }

    /// Checks coverage: a counter that is still zero after many runs means that the generator never produces that
    /// situation.
    fn has_full_coverage(&self, arguments: &SimArguments) -> bool {
        if self.seeds < MIN_SEEDS_FOR_COVERAGE || arguments.profile.name != PROFILES[0].name {
            return true;
        }
        let never: Vec<&str> = COVERAGE_COUNTERS
            .iter()
            .copied()
            .filter(|name| self.tally.get(name) == 0)
            .collect();
        if !never.is_empty() {
            println!("never happened: {}", never.join(", "));
        }
        never.is_empty()
    }
}

fn print_counts(tally: &SimCounters) {
    for (name, count) in tally.iter() {
        println!("{count:>12}  {name}");
    }
}

/// Shrinks a failing schedule, saves it, and prints the command that replays it. After an interrupt it is not shrunk
/// any further.
fn report_failure(
    arguments: &SimArguments,
    count: u64,
    report: &SimReport,
    interrupted: &AtomicBool,
) {
    let kind = report.kind().unwrap_or_default().to_owned();
    println!("\n{kind} in {count} seeds; seed {}:", report.seed);
    for violation in &report.violations {
        println!("  {violation}");
    }
    let Ok(schedule) = catch_unwind(|| klar_sim::plan(report.seed, &arguments.profile)) else {
        println!("  its schedule cannot be generated");
        return;
    };
    let fails = |smaller: &SimSchedule| {
        let interrupted = interrupted.load(Ordering::Relaxed);
        !interrupted
            && klar_sim::run(smaller, TraceOptions::default()).kind() == Some(kind.as_str())
    };
    let small = klar_sim::shrink(&schedule, SHRINK_TRIES, fails);
    let again = klar_sim::run(&small, TraceOptions::default());
    let name = format!("klar-sim-{}-{}.json", arguments.profile.name, report.seed);
    let path = arguments.keep.join(name);
    if let Err(error) = std::fs::write(&path, small.to_json()) {
        println!(
            "  its schedule could not be saved to {}: {error}",
            path.display()
        );
        return;
    }
    for violation in &again.violations {
        println!("  after shrinking: {violation}");
    }
    println!(
        "  klar sim --replay {} --until {} --trace",
        path.display(),
        again.events
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_a_failure_of_its_seed() {
        let payload: Box<dyn Any + Send> = Box::new("out of luck");
        let report = panicked(7, payload.as_ref());
        let mut totals = SimRunTotals::default();
        totals.add(report, false);
        let (count, first) = &totals.failures["simulator panic"];
        assert_eq!((*count, first.seed), (1, 7));
        assert_eq!(first.violations[0].what, "out of luck");
    }
}
