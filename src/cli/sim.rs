//! `klar sim`: many seeds of the simulator on several threads, or one kept schedule again.
//!
//! Prints what happened, what was checked, and for every kind of failure the one line that replays it, on a schedule shrunk
//! as far as possible. Some seeds run twice: they must do the same both times. A run that is ended early prints what it
//! found until then.

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use clap::Args;
use klar_sim::{PROFILES, Profile, Report, SOMETIMES, Schedule, Tally, Watch};

use super::interrupt;

/// Every so many seeds, one runs twice.
const TWICE_EVERY: u64 = 100;
/// Fewer runs than this prove nothing about what never happened.
const ENOUGH_SEEDS: u64 = 300;
/// Runs spent on making one schedule smaller.
const SHRINK_TRIES: u32 = 400;
/// Pause between two lines of progress.
const PROGRESS: Duration = Duration::from_secs(10);

/// Try seeds in the simulator: brokers and clients on virtual time, with faults
#[derive(Debug, Args)]
pub struct Sim {
    /// How many seeds to try
    #[arg(long, value_name = "N", default_value_t = 100)]
    seeds: u64,
    /// The first seed
    #[arg(long, value_name = "S", default_value_t = 1)]
    from: u64,
    /// What kind of runs: cluster, rot, replicas, groups, compaction, transactions,
    /// transactions-disk, swarm, calm, kills, disk, net
    #[arg(long, value_name = "NAME", default_value = PROFILES[0].name, value_parser = profile)]
    profile: Profile,
    /// Threads [default: one per core]
    #[arg(long, value_name = "J")]
    jobs: Option<usize>,
    /// Where schedules of failing seeds are kept; the folder is made if it is missing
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

pub(super) fn profile(name: &str) -> Result<Profile, String> {
    let found = PROFILES.iter().find(|profile| profile.name == name);
    found.copied().ok_or_else(|| {
        let lines = PROFILES
            .iter()
            .map(|p| format!("\n  {}: {}", p.name, p.about));
        format!("there are these:{}", lines.collect::<String>())
    })
}

/// Runs what the arguments ask for.
pub fn run(arguments: &Sim) -> ExitCode {
    if arguments.plan {
        println!(
            "{}",
            klar_sim::plan(arguments.from, &arguments.profile).to_json()
        );
        return ExitCode::SUCCESS;
    }
    let fine = match &arguments.replay {
        Some(file) => replay(file, arguments),
        None => {
            // Panics are findings, told with their seed; a replay shows where they come from.
            std::panic::set_hook(Box::new(|_| {}));
            let failed = |error: std::io::Error| format!("{}: {error}", arguments.keep.display());
            std::fs::create_dir_all(&arguments.keep)
                .map_err(failed)
                .and_then(|()| interrupt::listen().map_err(|error| error.to_string()))
                .map(|ended| try_seeds(arguments, &ended))
        }
    };
    match fine {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("klar: {error}");
            ExitCode::FAILURE
        }
    }
}

fn replay(file: &Path, arguments: &Sim) -> Result<bool, String> {
    let failed = |error: &dyn std::fmt::Display| format!("{}: {error}", file.display());
    let text = std::fs::read_to_string(file).map_err(|e| failed(&e))?;
    let schedule = Schedule::from_json(&text).map_err(|e| failed(&e))?;
    let mut watch = Watch {
        until: arguments.until,
        tell: None,
    };
    if arguments.trace {
        watch.tell = Some(Box::new(|number, time, line| {
            let ms = time.as_ms() % 1_000_000;
            println!("{number:>8} {ms:>6} ms  {line}");
        }));
    }
    let report = klar_sim::run(&schedule, watch);
    for violation in &report.violations {
        println!("{violation}");
    }
    print_counts(&report.tally);
    println!("{} events, hash {:016x}", report.events, report.hash);
    Ok(report.is_fine())
}

/// What all runs so far came to.
#[derive(Default)]
struct Sum {
    seeds: u64,
    twice: u64,
    events: u64,
    tally: Tally,
    /// By kind: how often, and the first seed.
    failures: BTreeMap<String, (u64, Report)>,
}

fn try_seeds(arguments: &Sim, ended: &AtomicBool) -> bool {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let jobs = arguments.jobs.unwrap_or(cores).max(1);
    let next = AtomicU64::new(arguments.from);
    let end = arguments.from.saturating_add(arguments.seeds);
    let (reports, results) = mpsc::channel();
    let began = Instant::now();
    let mut sum = Sum::default();
    eprintln!("klar: {} seeds from {}", arguments.seeds, arguments.from);
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            let (reports, next, profile) = (reports.clone(), &next, arguments.profile);
            scope.spawn(move || {
                while !ended.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end || reports.send(try_seed(seed, &profile)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(reports);
        sum.take(results, arguments.seeds);
    });
    sum.print(began.elapsed());
    let all = sum.seeds == arguments.seeds;
    if !all {
        println!("ended early: {} seeds were asked for", arguments.seeds);
    }
    for (count, report) in sum.failures.values() {
        tell_failure(arguments, *count, report, ended);
    }
    all && sum.failures.is_empty() && sum.nothing_is_missing(arguments)
}

/// One seed, and whether it ran twice. A panic of whatever kind is a failure of this seed alone.
fn try_seed(seed: u64, profile: &Profile) -> (Report, bool) {
    let tried = catch_unwind(AssertUnwindSafe(|| try_planned(seed, profile)));
    tried.unwrap_or_else(|payload| (panicked(seed, payload.as_ref()), false))
}

fn panicked(seed: u64, payload: &(dyn Any + Send)) -> Report {
    Report {
        seed,
        violations: vec![klar_sim::Violation {
            event: 0,
            kind: "panic of the lab".to_owned(),
            what: klar_sim::panic_message(payload),
        }],
        events: 0,
        hash: 0,
        tally: Tally::default(),
    }
}

fn try_planned(seed: u64, profile: &Profile) -> (Report, bool) {
    let schedule = klar_sim::plan(seed, profile);
    let mut report = klar_sim::run(&schedule, Watch::default());
    let twice = seed.is_multiple_of(TWICE_EVERY);
    if twice {
        let again = klar_sim::run(&schedule, Watch::default());
        if again.hash != report.hash {
            report.violations.push(klar_sim::Violation {
                event: report.events,
                kind: "not the same twice".to_owned(),
                what: format!("hashes {:016x} and {:016x}", report.hash, again.hash),
            });
        }
    }
    (report, twice)
}

impl Sum {
    /// Adds reports as they come, and prints failures and progress.
    fn take(&mut self, results: mpsc::Receiver<(Report, bool)>, seeds: u64) {
        let mut told = Instant::now();
        for (report, twice) in results {
            if let Some(violation) = report.violations.first() {
                eprintln!("klar: seed {} fails: {}", report.seed, violation.what);
            }
            self.add(report, twice);
            if told.elapsed() > PROGRESS {
                told = Instant::now();
                let (done, failing) = (self.seeds, self.failing());
                eprintln!("klar: {done} of {seeds} seeds, {failing} with violations");
            }
        }
    }

    fn failing(&self) -> u64 {
        self.failures.values().map(|(count, _)| count).sum()
    }

    fn add(&mut self, report: Report, twice: bool) {
        self.seeds += 1;
        self.twice += u64::from(twice);
        self.events += report.events;
        self.tally.merge(&report.tally);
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
            self.twice,
            self.events,
            self.tally.get("simulated ms") / 1_000,
        );
        println!("{} seeds with violations", self.failing());
    }

    /// Counters at zero after many runs mean that the generator is blind.
    fn nothing_is_missing(&self, arguments: &Sim) -> bool {
        if self.seeds < ENOUGH_SEEDS || arguments.profile.name != PROFILES[0].name {
            return true;
        }
        let never: Vec<&str> = SOMETIMES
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

fn print_counts(tally: &Tally) {
    for (name, count) in tally.iter() {
        println!("{count:>12}  {name}");
    }
}

/// Makes a failing schedule small, keeps it, and prints the line that replays it. Once the program was asked to end, it
/// stays as large as it is.
fn tell_failure(arguments: &Sim, count: u64, report: &Report, ended: &AtomicBool) {
    let kind = report.kind().unwrap_or_default().to_owned();
    println!("\n{kind} in {count} seeds; seed {}:", report.seed);
    for violation in &report.violations {
        println!("  {violation}");
    }
    let Ok(schedule) = catch_unwind(|| klar_sim::plan(report.seed, &arguments.profile)) else {
        println!("  its schedule cannot be made");
        return;
    };
    let fails = |smaller: &Schedule| {
        let ended = ended.load(Ordering::Relaxed);
        !ended && klar_sim::run(smaller, Watch::default()).kind() == Some(kind.as_str())
    };
    let small = klar_sim::shrink(&schedule, SHRINK_TRIES, fails);
    let again = klar_sim::run(&small, Watch::default());
    let name = format!("klar-sim-{}-{}.json", arguments.profile.name, report.seed);
    let path = arguments.keep.join(name);
    if let Err(error) = std::fs::write(&path, small.to_json()) {
        println!(
            "  its schedule could not be kept in {}: {error}",
            path.display()
        );
        return;
    }
    for violation in &again.violations {
        println!("  made smaller: {violation}");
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
        let mut sum = Sum::default();
        sum.add(report, false);
        let (count, first) = &sum.failures["panic of the lab"];
        assert_eq!((*count, first.seed), (1, 7));
        assert_eq!(first.violations[0].what, "out of luck");
    }
}
