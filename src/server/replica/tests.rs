//! Leaders and followers of one partition under a controller, a network and a disk that misbehave.
//!
//! `world` holds the model: real [`super::PartitionLeader`]s and [`super::PartitionFollower`]s, logs in memory, and a
//! controller that fences and elects. This file has the seeded runs, the counters that show that the model exercises
//! every case, and the planted bugs; `steps` has hand-written scenarios.

mod controller;
mod oracle;
mod steps;
mod world;

use klar_base::plants::{PlantedBug, plant_bug};
use world::{CoverageCounters, ReplicationModel};

/// How many runs without a planted bug are made.
const SEEDS: u64 = 400;
/// How many runs may be needed to catch a planted bug.
const MAX_RUNS_PER_PLANTED_BUG: u64 = 400;

#[test]
fn h1_to_h4_e4_e7_e8_and_d1_hold_under_loss_delay_and_crashes() {
    let mut all = CoverageCounters::default();
    for seed in 0..SEEDS {
        let ended = ReplicationModel::new(seed).run();
        match ended {
            Ok(counters) => all.add(&counters),
            Err(violation) => panic!("seed {seed}: {violation}"),
        }
    }
    println!("{all:?}");
    for (name, count) in all.named() {
        assert!(count > 0, "{name} never happened: the model is blind to it");
    }
}

#[test]
fn the_same_seed_runs_the_same() {
    for seed in [3, 77] {
        let first = ReplicationModel::new(seed).run();
        assert_eq!(first, ReplicationModel::new(seed).run());
    }
}

/// All but `NoEpochFence` and `TakesLateAnswers`. Their damage heals in nearly every run of this model, because the
/// comparison of epochs catches it one step later. `steps` shows that such a fetch and such a response are rejected.
#[test]
fn every_planted_bug_is_caught() {
    let plants = [
        PlantedBug::HighWatermarkIsMax,
        PlantedBug::NoMaximalIsr,
        PlantedBug::IgnoresMinInsync,
        PlantedBug::AssumesPositions,
        PlantedBug::JoinsBelow,
        PlantedBug::RollsBackUnknown,
        PlantedBug::NoIncarnationFence,
        PlantedBug::LeadsUnregistered,
        PlantedBug::OverlooksDivergence,
        PlantedBug::TruncatesToHighWatermark,
    ];
    let mut missed = Vec::new();
    for bug in plants {
        let _planted = plant_bug(bug);
        let caught = (0..MAX_RUNS_PER_PLANTED_BUG).find_map(|seed| {
            // The leader's own assertions catch some of them.
            let ended = std::panic::catch_unwind(|| ReplicationModel::new(seed).run());
            let violation = match ended {
                Ok(ended) => ended.err()?,
                Err(_) => "a panic".to_owned(),
            };
            Some((seed, violation))
        });
        match caught {
            Some((seed, violation)) => println!("{bug:?}: seed {seed}: {violation}"),
            None => missed.push(bug),
        }
    }
    assert_eq!(
        missed,
        [],
        "not caught within {MAX_RUNS_PER_PLANTED_BUG} seeds"
    );
}
