//! Which planted bug the simulator must catch, with which runs, how soon. Only with the feature `plants`.
//!
//! Caught means: a run with the bug breaks something that the very same run without it does not.

use klar_base::plants::{Plant, plant};

use super::plan::plan;
use super::profiles::{PROFILES, Profile};
use super::report::Violation;
use super::trace::Watch;
use super::{Schedule, run};

/// A bug, and what must catch it.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    pub plant: Plant,
    /// As `klar plant` takes it.
    pub name: &'static str,
    /// The promise it breaks, by its code in docs/architecture.md.
    pub invariant: &'static str,
    pub profile: &'static str,
    /// Seeds, from 1 on, within which it must be caught.
    pub budget: u64,
}

/// A bug that was caught.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caught {
    pub seed: u64,
    /// What broke first.
    pub violation: Violation,
}

const fn row(
    plant: Plant,
    name: &'static str,
    invariant: &'static str,
    profile: &'static str,
    budget: u64,
) -> Row {
    Row {
        plant,
        name,
        invariant,
        profile,
        budget,
    }
}

/// Every bug the simulator must catch.
#[rustfmt::skip]
pub const PLANTS: &[Row] = &[
    row(Plant::AcksUnreplicated, "ack-before-replication", "D1", "cluster", 20),
    row(Plant::HighWatermarkIsMax, "high-watermark-is-max", "H3", "cluster", 20),
    row(Plant::NoMaximalIsr, "no-maximal-isr", "H3", "replicas", 20),
    row(Plant::IgnoresMinInsync, "ignores-min-insync", "H3", "replicas", 100),
    row(Plant::NoEpochFence, "no-epoch-fence", "E4", "replicas", 60),
    row(Plant::AssumesPositions, "assumes-positions", "H3", "replicas", 20),
    row(Plant::JoinsBelow, "isr-growth-below-epoch-start", "H4", "replicas", 20),
    row(Plant::RollsBackUnknown, "ambiguous-alter-rolled-back", "E7", "replicas", 20),
    row(Plant::KeepsDamaged, "damaged-copy-kept", "D1", "rot", 100),
    row(Plant::NoIncarnationFence, "stale-incarnation-accepted", "E6", "replicas", 20),
    row(Plant::LeadsUnregistered, "leads-unregistered", "E7", "replicas", 150),
    row(Plant::OverlooksDivergence, "overlooks-divergence", "D4", "cluster", 20),
    row(Plant::TruncatesToHighWatermark, "truncation-to-high-watermark", "H2", "replicas", 400),
    row(Plant::ReadsUncommitted, "reads-uncommitted", "H5", "cluster", 20),
    row(Plant::ElectsUnclean, "unclean-election", "E3", "cluster", 60),
    row(Plant::KeepsFenced, "fenced-stays-in-isr", "E5", "cluster", 20),
    row(Plant::VotesTwice, "votes-twice", "K1", "cluster", 300),
    row(Plant::ForgetsVotes, "forgets-votes", "K1", "cluster", 40),
    row(Plant::VotesForShorterLog, "votes-for-shorter-log", "K2", "cluster", 200),
    row(Plant::CommitsAlone, "commits-alone", "K4", "cluster", 100),
    row(Plant::OverlooksMetadataDivergence, "overlooks-metadata-divergence", "K2", "cluster", 20),
    row(Plant::CommitsStaleGenerations, "stale-generation-commits", "C2", "groups", 200),
    row(Plant::TellsUncommitted, "group-answers-uncommitted", "C2", "groups", 200),
    row(Plant::ForgetsOffsets, "offsets-lost-on-move", "C2", "groups", 20),
    row(Plant::CoordinatesOn, "coordinates-on", "C2", "groups", 200),
    row(Plant::SharesAssignments, "two-owners", "C3", "groups", 20),
    row(Plant::ReusesGenerations, "generation-reused", "C3", "groups", 100),
    row(Plant::CommitsPendingOffsets, "pending-offsets-in-force", "T3", "transactions", 100),
    row(Plant::ReadsUnstable, "committed-readers-read-all", "T1", "transactions", 20),
    row(Plant::MissesAborted, "aborted-list-misses-last", "T1", "transactions", 20),
    row(Plant::ForgetsOpenTransactions, "open-transactions-forgotten", "T2", "transactions", 100),
    row(Plant::AcceptsOldMarkers, "old-markers-accepted", "T4", "transactions", 60),
    row(Plant::MarksUndecided, "markers-before-decision", "T3", "transactions", 300),
    row(Plant::ForgetsDecided, "decided-transactions-forgotten", "T5", "transactions", 100),
    row(Plant::KeepsEpochs, "epoch-kept-at-end", "T4", "transactions", 20),
    row(Plant::ExpiresOpen, "open-transaction-expires", "T5", "transactions", 100),
    row(Plant::SkipsCrc, "crc-skipped-on-recovery", "D5", "disk", 50),
    row(Plant::CheckpointsAhead, "checkpoint-ahead-of-log", "D1", "disk", 500),
    row(Plant::TakesTornTailForDamage, "torn-tail-is-corruption", "D1", "disk", 20),
    row(Plant::TrustsFailedSync, "failed-sync-trusted", "D1", "disk", 300),
    row(Plant::AcksUnsynced, "ack-before-sync", "D1", "disk", 20),
    row(Plant::AcceptsDuplicates, "duplicate-appended", "P1", "net", 20),
    row(Plant::ForgetsProducers, "producers-forgotten", "P2", "kills", 20),
    row(Plant::DropsTombstonesEarly, "tombstone-dropped-early", "D1", "compaction", 20),
    row(Plant::CleansAboveHighWatermark, "cleans-above-high-watermark", "D1", "compaction", 60),
    row(Plant::SwapsUnsynced, "swap-before-sync", "D1", "compaction", 20),
    row(Plant::KeepsOlderValue, "older-value-kept", "D1", "compaction", 20),
    row(Plant::KeepsTornWrite, "torn-write-kept", "D5", "disk", 300),
];

impl Row {
    /// The runs that must catch it.
    pub fn profile(&self) -> &'static Profile {
        let named = PROFILES.iter().find(|p| p.name == self.profile);
        named.expect("the table names profiles there are")
    }

    /// Whether this seed catches the bug, and how.
    pub fn try_seed(&self, seed: u64) -> Option<Caught> {
        let schedule = plan(seed, self.profile());
        let violation = self.violation(&schedule)?;
        let innocent = run(&schedule, Watch::default()).is_fine();
        innocent.then_some(Caught { seed, violation })
    }

    /// What breaks first in a run with the bug.
    pub fn violation(&self, schedule: &Schedule) -> Option<Violation> {
        let _planted = plant(self.plant);
        run(schedule, Watch::default())
            .violations
            .into_iter()
            .next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_about_a_bug_of_its_own_and_a_profile_there_is() {
        for (n, row) in PLANTS.iter().enumerate() {
            assert!(row.budget > 0 && !row.profile().about.is_empty());
            let others = &PLANTS[n + 1..];
            let alike = |other: &Row| other.name == row.name || other.plant == row.plant;
            assert!(!others.iter().any(alike), "{}", row.name);
        }
    }

    #[test]
    fn a_planted_bug_is_caught_and_is_gone_afterwards() {
        let row = PLANTS.iter().find(|row| row.plant == Plant::KeepsFenced);
        let row = row.expect("it is in the table");
        let caught = (1..=row.budget).find_map(|seed| row.try_seed(seed));
        let caught = caught.expect("caught within its budget");
        let again = run(&plan(caught.seed, row.profile()), Watch::default());
        assert!(again.is_fine());
    }

    /// `KLAR_PLANT=swap-before-sync cargo test --lib -- --ignored one_row`: what `klar plant` does, without a build of
    /// its own.
    #[test]
    #[ignore = "takes minutes, and a name"]
    fn one_row_is_caught_within_its_budget() {
        let name = std::env::var("KLAR_PLANT").expect("the name of a row");
        let row = PLANTS.iter().find(|row| row.name == name);
        let row = row.expect("it is in the table");
        let caught = (1..=row.budget).find_map(|seed| row.try_seed(seed));
        let caught = caught.expect("no seed of the budget notices");
        println!("seed {}: {}", caught.seed, caught.violation);
    }

    /// The first seed of runs of a few seconds that catches a bug.
    fn caught_soon(row: &Row) -> Option<(u64, Violation)> {
        (1..=row.budget.min(SHORT_SEEDS)).find_map(|seed| {
            let mut schedule = plan(seed, row.profile());
            schedule.length_ms = SHORT_MS;
            schedule.faults.retain(|one| one.at_ms < SHORT_MS - 500);
            for topic in &mut schedule.topics {
                topic.at_ms = topic.at_ms.min(SHORT_MS / 3);
            }
            let violation = row.violation(&schedule)?;
            let innocent = run(&schedule, Watch::default()).is_fine();
            innocent.then_some((seed, violation))
        })
    }

    const SHORT_MS: i64 = 6_000;
    const SHORT_SEEDS: u64 = 30;

    #[test]
    #[ignore = "takes minutes; `make plant` tries longer runs in less time"]
    fn bugs_in_transactions_are_caught_in_short_runs() {
        let rows = PLANTS.iter().filter(|row| row.profile == "transactions");
        let missed: Vec<&str> = std::thread::scope(|scope| {
            let tries = rows.map(|row| {
                let caught = scope.spawn(move || {
                    let caught = caught_soon(row);
                    println!("{}: {caught:?}", row.name);
                    caught.is_none()
                });
                (row.name, caught)
            });
            let tries: Vec<_> = tries.collect();
            let missed = tries.into_iter().filter_map(|(name, missed)| {
                let missed = missed.join().expect("a run does not panic");
                missed.then_some(name)
            });
            missed.collect()
        });
        assert!(missed.is_empty(), "{missed:?}");
    }
}
