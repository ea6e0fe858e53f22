//! Leaders and followers of one partition under a controller, a network and a disk that misbehave.
//!
//! `world` holds the model: real [`super::Leader`]s and [`super::Follower`]s, logs in memory, a controller that
//! fences and elects. Here are the seeds, the counters that show the model is not blind, the planted bugs, and
//! single steps by hand.

mod controller;
mod oracle;
mod steps;
mod world;

use klar_base::plants::{Plant, plant};
use world::{Counters, World};

/// Runs of the model as it should be.
const SEEDS: u64 = 400;
/// Runs a planted bug may take until it is caught.
const PLANT_BUDGET: u64 = 400;

#[test]
fn h1_to_h4_e4_e7_e8_and_d1_hold_whatever_is_lost_late_or_dead() {
    let mut all = Counters::default();
    for seed in 0..SEEDS {
        let ended = World::new(seed).run();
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
        let first = World::new(seed).run();
        assert_eq!(first, World::new(seed).run());
    }
}

/// All but `NoEpochFence` and `TakesLateAnswers`: what they break heals in nearly every run of this model, because
/// the comparison of epochs catches it one step later. `steps` shows that such a fetch and such an answer are
/// refused.
#[test]
fn every_planted_bug_is_caught() {
    let plants = [
        Plant::HighWatermarkIsMax,
        Plant::NoMaximalIsr,
        Plant::IgnoresMinInsync,
        Plant::AssumesPositions,
        Plant::JoinsBelow,
        Plant::RollsBackUnknown,
        Plant::NoIncarnationFence,
        Plant::LeadsUnregistered,
        Plant::OverlooksDivergence,
        Plant::TruncatesToHighWatermark,
    ];
    let mut missed = Vec::new();
    for bug in plants {
        let _planted = plant(bug);
        let caught = (0..PLANT_BUDGET).find_map(|seed| {
            // What a leader asserts of itself catches some.
            let ended = std::panic::catch_unwind(|| World::new(seed).run());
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
    assert_eq!(missed, [], "not caught within {PLANT_BUDGET} seeds");
}
