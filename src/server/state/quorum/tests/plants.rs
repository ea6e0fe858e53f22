//! Planted bugs: each must be found by the seeds within its budget. They test the tests.

use klar_base::plants::{PlantedBug, plant_bug};

use super::seeds::run;

/// A bug and the number of seeds it must be found in.
const PLANTS: &[(PlantedBug, u64)] = &[
    (PlantedBug::VotesTwice, 100),
    (PlantedBug::ForgetsVotes, 400),
    (PlantedBug::VotesForShorterLog, 200),
    (PlantedBug::CommitsAlone, 20),
    (PlantedBug::CountsOldEpochs, 200),
    (PlantedBug::CountsUnsynced, 100),
    (PlantedBug::FetchesBeforeSync, 100),
    (PlantedBug::OverlooksMetadataDivergence, 100),
    (PlantedBug::LeadsAlone, 100),
];

#[test]
fn every_planted_bug_is_found() {
    let mut missed = Vec::new();
    for (bug, budget) in PLANTS {
        let _planted = plant_bug(*bug);
        let found = (0..*budget).find_map(|seed| Some((seed, run(seed).err()?)));
        match found {
            Some((seed, violation)) => println!("{bug:?}: seed {seed}: {violation}"),
            None => missed.push(bug),
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}
