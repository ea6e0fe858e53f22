//! Tests of the simulator itself: the same schedule gives the same run, files preserve schedules, and a quiet run
//! passes.

use super::*;

fn profile(name: &str) -> &'static SimProfile {
    PROFILES.iter().find(|p| p.name == name).unwrap()
}

fn assert_seeds_pass(profile_name: &str, seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let schedule = plan(seed, profile(profile_name));
        let report = run(&schedule, TraceOptions::default());
        let what: Vec<String> = report.violations.iter().map(ToString::to_string).collect();
        assert!(report.passed(), "seed {seed}: {}", what.join("\n"));
        assert!(
            report.counters.get("records acknowledged") > 0,
            "seed {seed}"
        );
    }
}

#[test]
fn calm_runs_pass() {
    assert_seeds_pass("calm", 0..3);
}

#[test]
fn a_few_seeds_of_everything_are_fine() {
    assert_seeds_pass("swarm", 0..6);
}

#[test]
fn brokers_rest_and_survive_the_faults_that_wake_them() {
    let mut counters = SimCounters::default();
    for seed in 1..=6 {
        let report = run(&plan(seed, profile("rests")), TraceOptions::default());
        assert!(report.passed(), "seed {seed}: {:?}", report.violations);
        counters.merge(&report.counters);
    }

    assert!(counters.get("rest begun") >= 6, "{counters:?}");
    assert!(counters.get("fault during a rest") > 0, "{counters:?}");
}

#[test]
fn clients_make_progress_over_slow_links() {
    // The large seeds have an idle quorum, syncing followers, and a share group with few locks.
    for seed in (1..=4).chain([1_140_022_019, 1_140_022_011, 1_140_022_013]) {
        let report = run(&plan(seed, profile("slow-links")), TraceOptions::default());
        assert!(report.passed(), "seed {seed}: {:?}", report.violations);
        assert_eq!(report.counters.get("progress over slow links checked"), 1);
    }
}

#[test]
fn runs_pass_while_the_wall_clock_jumps_both_ways() {
    for name in ["transactions", "shares"] {
        let mut schedule = plan(1, profile(name));
        let jump = |(quarter, hours): (i64, i64)| SimClockJump {
            at_ms: schedule.length_ms * quarter / 4,
            offset_ms: hours * 3_600_000,
        };
        schedule.clock_jumps = [(1, 2), (2, -2), (3, 1)].map(jump).into();
        let report = run(&schedule, TraceOptions::default());
        assert!(report.passed(), "{name}: {:?}", report.violations);
        let jumps = ["clock set ahead", "clock set back"].map(|name| report.counters.get(name));
        assert_eq!(jumps, [2, 1]);
    }
}

#[test]
fn live_resets_pass_unless_a_late_commit_slips_in_or_a_delivery_report_is_dropped() {
    let cases = PLANTED_BUGS.iter();
    for case in cases.filter(|case| ["C5", "C6"].contains(&case.invariant)) {
        let caught = (1..=case.budget).find_map(|seed| case.try_seed(seed));

        // What a member finds by itself has the kind `group`, and names its invariant.
        let SimViolation { kind, what, .. } = caught.unwrap().violation;
        assert!(
            kind == case.invariant || what.contains(case.invariant),
            "{}: {what}",
            case.name
        );
    }
}

#[test]
fn a_broker_that_responds_before_it_has_caught_up_is_caught() {
    let case = PLANTED_BUGS.iter().find(|case| case.invariant == "K5");
    let case = case.unwrap();
    let caught = (1..=case.budget).find_map(|seed| case.try_seed(seed));
    assert_eq!(caught.unwrap().violation.kind, "K5");
}

#[test]
fn outages_that_damage_one_broker_cost_no_record() {
    let mut counters = SimCounters::default();
    for seed in 1..=4 {
        let report = run(&plan(seed, profile("outages")), TraceOptions::default());
        assert!(report.passed(), "seed {seed}: {:?}", report.violations);
        counters.merge(&report.counters);
    }

    for name in ["metadata restored", "tail lost", "log directory lost"] {
        assert!(counters.get(name) > 0, "{name}: {counters:?}");
    }
}

#[test]
fn an_election_of_the_last_broker_to_register_is_caught() {
    let case = PLANTED_BUGS.iter().find(|case| case.invariant == "E9");
    let case = case.unwrap();
    assert!((1..=case.budget).any(|seed| case.try_seed(seed).is_some()));
}

#[test]
fn same_schedule_gives_the_same_run() {
    let schedule = plan(11, profile("swarm"));
    let hashes = [(); 2].map(|()| run(&schedule, TraceOptions::default()).hash);
    assert_eq!(hashes[0], hashes[1]);
    let other = plan(12, profile("swarm"));
    assert_ne!(run(&other, TraceOptions::default()).hash, hashes[0]);
}

#[test]
fn schedule_round_trips_through_json() {
    for profile in PROFILES {
        let schedule = plan(3, profile);
        let text = schedule.to_json();
        assert_eq!(SimSchedule::from_json(&text).unwrap(), schedule, "{text}");
    }
    let newer = plan(3, &PROFILES[0])
        .to_json()
        .replace("\"version\": 1", "\"version\": 2");
    assert!(matches!(
        SimSchedule::from_json(&newer),
        Err(ScheduleError::Version(2))
    ));
}

#[test]
fn a_run_stops_where_it_is_told_to() {
    let watch = TraceOptions {
        until: Some(100),
        on_event: None,
    };
    let report = run(&plan(1, &PROFILES[0]), watch);
    assert_eq!(report.events, 100);
}

/// `KLAR_SEEDS=shares:1:300 cargo test --profile sim -p klar-sim --lib -- --ignored --nocapture many_seeds` runs 300 seeds
/// of a profile from seed 1 on, as `klar sim` does, without building the rest of the program. A single seed is
/// printed with its schedule and its trace.
#[test]
#[ignore = "takes minutes, and a range of seeds"]
fn many_seeds_pass() {
    let wanted = std::env::var("KLAR_SEEDS").expect("PROFILE:FIRST:COUNT");
    let [name, first, count] = wanted.split(':').collect::<Vec<_>>()[..] else {
        panic!("KLAR_SEEDS is not PROFILE:FIRST:COUNT");
    };
    let (mut counters, mut failed) = (SimCounters::default(), Vec::new());
    for seed in (first.parse::<u64>().unwrap()..).take(count.parse().unwrap()) {
        let (schedule, mut trace) = (plan(seed, profile(name)), TraceOptions::default());
        if count == "1" {
            println!("{}", schedule.to_json());
            trace.on_event = Some(Box::new(|number, time, line| {
                println!("{number:>8} {:>6} ms  {line}", time.as_ms() % 1_000_000);
            }));
        }
        let report = run(&schedule, trace);
        counters.merge(&report.counters);
        for violation in &report.violations {
            println!("seed {seed}: {violation}");
        }
        if seed % 25 == 0 {
            println!("ran up to seed {seed}");
        }
        failed.extend((!report.passed()).then_some(seed));
    }
    println!("{counters:?}");
    assert!(failed.is_empty(), "{failed:?}");
}
