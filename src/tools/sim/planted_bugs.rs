//! The table of planted bugs: which profile must catch each, and within how many seeds. It needs the feature `plants`.
//!
//! A bug is caught if a run with it has a violation and the same run without it has none.

use klar_base::plants::{PlantedBug, plant_bug};

use crate::plan::plan;
use crate::plan::profiles::{PROFILES, SimProfile};
use crate::report::SimViolation;
use crate::trace::TraceOptions;
use crate::{SimSchedule, run};

/// A planted bug and the runs that must catch it.
#[derive(Debug, Clone, Copy)]
pub struct PlantedBugCase {
    pub plant: PlantedBug,
    /// The name that `klar plant` accepts.
    pub name: &'static str,
    /// The invariant that it breaks, by its code in docs/internals/invariants.md.
    pub invariant: &'static str,
    pub profile: &'static str,
    /// Seeds, from 1 on, within which it must be caught.
    pub budget: u64,
}

/// A bug that was caught.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CaughtBug {
    pub seed: u64,
    /// What broke first.
    pub violation: SimViolation,
}

const fn case(
    plant: PlantedBug,
    name: &'static str,
    invariant: &'static str,
    profile: &'static str,
    budget: u64,
) -> PlantedBugCase {
    PlantedBugCase {
        plant,
        name,
        invariant,
        profile,
        budget,
    }
}

/// Every bug the simulator must catch.
#[rustfmt::skip]
pub const PLANTED_BUGS: &[PlantedBugCase] = &[
    case(PlantedBug::AcksUnreplicated, "ack-before-replication", "D1", "cluster", 20),
    case(PlantedBug::HighWatermarkIsMax, "high-watermark-is-max", "H3", "cluster", 20),
    case(PlantedBug::AcksPipelinedEarly, "pipelined-ack-before-replication", "D1", "replicas", 40),
    case(PlantedBug::NoMaximalIsr, "no-maximal-isr", "H3", "replicas", 20),
    case(PlantedBug::IgnoresMinInsync, "ignores-min-insync", "H3", "replicas", 100),
    case(PlantedBug::NoEpochFence, "no-epoch-fence", "E4", "replicas", 60),
    case(PlantedBug::AssumesPositions, "assumes-positions", "H3", "replicas", 20),
    case(PlantedBug::JoinsBelow, "isr-growth-below-epoch-start", "H4", "replicas", 100),
    case(PlantedBug::RollsBackUnknown, "ambiguous-alter-rolled-back", "E7", "replicas", 20),
    case(PlantedBug::KeepsDamaged, "damaged-copy-kept", "D1", "rot", 100),
    case(PlantedBug::NoIncarnationFence, "stale-incarnation-accepted", "E6", "replicas", 20),
    case(PlantedBug::LeadsUnregistered, "leads-unregistered", "E7", "replicas", 150),
    case(PlantedBug::OverlooksDivergence, "overlooks-divergence", "D4", "cluster", 20),
    case(PlantedBug::TruncatesToHighWatermark, "truncation-to-high-watermark", "H2", "replicas", 400),
    case(PlantedBug::ReadsUncommitted, "reads-uncommitted", "H5", "cluster", 20),
    case(PlantedBug::ElectsUnclean, "unclean-election", "E3", "cluster", 60),
    case(PlantedBug::ElectsLastLeader, "damaged-last-leader-elected", "E9", "outages", 20),
    case(PlantedBug::KeepsFenced, "fenced-stays-in-isr", "E5", "cluster", 20),
    case(PlantedBug::VotesTwice, "votes-twice", "K1", "cluster", 300),
    case(PlantedBug::ForgetsVotes, "forgets-votes", "K1", "cluster", 40),
    case(PlantedBug::VotesForShorterLog, "votes-for-shorter-log", "K2", "cluster", 200),
    case(PlantedBug::CommitsAlone, "commits-alone", "K4", "cluster", 100),
    case(PlantedBug::OverlooksMetadataDivergence, "overlooks-metadata-divergence", "K2", "cluster", 20),
    case(PlantedBug::ServesBeforeJoining, "serves-before-joining", "K5", "cluster", 20),
    case(PlantedBug::CommitsStaleGenerations, "stale-generation-commits", "C2", "groups", 200),
    case(PlantedBug::CommitsAfterLiveReset, "commit-after-live-reset", "C5", "resets", 20),
    case(PlantedBug::CommitsOldPositions, "old-position-committed", "C5", "resets", 20),
    case(PlantedBug::DropsDeliveryReports, "delivery-reports-dropped", "C6", "resets", 20),
    case(PlantedBug::TellsUncommitted, "group-answers-uncommitted", "C2", "groups", 200),
    case(PlantedBug::ForgetsOffsets, "offsets-lost-on-move", "C2", "groups", 20),
    case(PlantedBug::CoordinatesOn, "coordinates-on", "C2", "groups", 200),
    case(PlantedBug::SharesAssignments, "two-owners", "C3", "groups", 20),
    case(PlantedBug::ReusesGenerations, "generation-reused", "C3", "groups", 100),
    case(PlantedBug::CommitsPendingOffsets, "pending-offsets-in-force", "T3", "transactions", 100),
    case(PlantedBug::ReadsUnstable, "committed-readers-read-all", "T1", "transactions", 20),
    case(PlantedBug::MissesAborted, "aborted-list-misses-last", "T1", "transactions", 20),
    case(PlantedBug::ForgetsOpenTransactions, "open-transactions-forgotten", "T2", "transactions", 100),
    case(PlantedBug::AcceptsOldMarkers, "old-markers-accepted", "T4", "transactions", 60),
    case(PlantedBug::MarksUndecided, "markers-before-decision", "T3", "transactions", 300),
    case(PlantedBug::ForgetsDecided, "decided-transactions-forgotten", "T5", "transactions", 100),
    case(PlantedBug::KeepsEpochs, "epoch-kept-at-end", "T4", "transactions", 20),
    case(PlantedBug::ExpiresOpen, "open-transaction-expires", "T5", "transactions", 100),
    case(PlantedBug::AcquiresLockedRecords, "locked-record-acquired", "S1", "shares", 20),
    case(PlantedBug::AcceptsForeignAcknowledgements, "foreign-acknowledgement-accepted", "S1", "shares", 20),
    case(PlantedBug::ConfirmsUnstoredAcknowledgements, "acknowledgement-before-storing", "S2", "shares", 40),
    case(PlantedBug::ForgetsShareUpdates, "share-updates-forgotten", "S2", "shares", 40),
    case(PlantedBug::SkipsReleasedRecords, "released-record-skipped", "S3", "shares", 20),
    case(PlantedBug::IgnoresDeliveryLimit, "delivery-limit-ignored", "S4", "shares", 20),
    case(PlantedBug::SkipsCrc, "crc-skipped-on-recovery", "D5", "disk", 50),
    case(PlantedBug::CheckpointsAhead, "checkpoint-ahead-of-log", "D1", "disk", 500),
    case(PlantedBug::TakesTornTailForDamage, "torn-tail-is-corruption", "D1", "disk", 20),
    case(PlantedBug::TrustsFailedSync, "failed-sync-trusted", "D1", "disk", 300),
    case(PlantedBug::AcksUnsynced, "ack-before-sync", "D1", "disk", 20),
    case(PlantedBug::AcceptsDuplicates, "duplicate-appended", "P1", "net", 20),
    case(PlantedBug::ForgetsProducers, "producers-forgotten", "P2", "kills", 20),
    case(PlantedBug::DropsTombstonesEarly, "tombstone-dropped-early", "D1", "compaction", 20),
    case(PlantedBug::CleansAboveHighWatermark, "cleans-above-high-watermark", "D1", "compaction", 60),
    case(PlantedBug::SwapsUnsynced, "swap-before-sync", "D1", "compaction", 20),
    case(PlantedBug::KeepsOlderValue, "older-value-kept", "D1", "compaction", 20),
    case(PlantedBug::KeepsTornWrite, "torn-write-kept", "D5", "disk", 300),
];

impl PlantedBugCase {
    /// The runs that must catch it.
    pub fn profile(&self) -> &'static SimProfile {
        let named = PROFILES.iter().find(|p| p.name == self.profile);
        named.expect("the table names only existing profiles")
    }

    /// The run of a seed. It has no full disks, which stop the writes that most bugs need, and its wall clock does not jump.
    pub fn schedule(&self, seed: u64) -> SimSchedule {
        let mut schedule = plan(seed, self.profile());
        schedule.faults.retain(|one| !one.fault.fills_disk());
        schedule.clock_jumps.clear();
        schedule
    }

    /// Whether this seed catches the bug, and how.
    pub fn try_seed(&self, seed: u64) -> Option<CaughtBug> {
        let schedule = self.schedule(seed);
        let violation = self.violation(&schedule)?;
        let passes_without_bug = run(&schedule, TraceOptions::default()).passed();
        passes_without_bug.then_some(CaughtBug { seed, violation })
    }

    /// What breaks first in a run with the bug.
    pub fn violation(&self, schedule: &SimSchedule) -> Option<SimViolation> {
        let _planted = plant_bug(self.plant);
        run(schedule, TraceOptions::default())
            .violations
            .into_iter()
            .next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_case_has_a_distinct_bug_and_an_existing_profile() {
        for (n, row) in PLANTED_BUGS.iter().enumerate() {
            assert!(row.budget > 0 && !row.profile().about.is_empty());
            let others = &PLANTED_BUGS[n + 1..];
            let alike = |other: &PlantedBugCase| other.name == row.name || other.plant == row.plant;
            assert!(!others.iter().any(alike), "{}", row.name);
        }
    }

    #[test]
    fn a_planted_bug_is_caught_and_is_gone_afterwards() {
        let row = PLANTED_BUGS
            .iter()
            .find(|row| row.plant == PlantedBug::KeepsFenced);
        let row = row.expect("it is in the table");
        let caught = (1..=row.budget).find_map(|seed| row.try_seed(seed));
        let caught = caught.expect("caught within its budget");
        let again = run(&row.schedule(caught.seed), TraceOptions::default());
        assert!(again.passed());
    }

    /// `KLAR_PLANT=swap-before-sync make test-one CRATE=sim PROGRAM=lib TEST='--ignored one_row'` does what
    /// `klar plant` does, without a separate build.
    #[test]
    #[ignore = "takes minutes, and a name"]
    fn one_row_is_caught_within_its_budget() {
        let name = std::env::var("KLAR_PLANT").expect("the name of a row");
        let row = PLANTED_BUGS.iter().find(|row| row.name == name);
        let row = row.expect("it is in the table");
        let caught = (1..=row.budget).find_map(|seed| row.try_seed(seed));
        let caught = caught.expect("no seed of the budget notices");
        println!("seed {}: {}", caught.seed, caught.violation);
    }

    /// The first seed of runs of a few seconds that catches a bug.
    fn caught_soon(row: &PlantedBugCase) -> Option<(u64, SimViolation)> {
        (1..=row.budget.min(SHORT_SEEDS)).find_map(|seed| {
            let mut schedule = row.schedule(seed);
            schedule.length_ms = SHORT_MS;
            schedule.faults.retain(|one| one.at_ms < SHORT_MS - 500);
            for topic in &mut schedule.topics {
                topic.at_ms = topic.at_ms.min(SHORT_MS / 3);
            }
            let violation = row.violation(&schedule)?;
            let passes_without_bug = run(&schedule, TraceOptions::default()).passed();
            passes_without_bug.then_some((seed, violation))
        })
    }

    const SHORT_MS: i64 = 6_000;
    const SHORT_SEEDS: u64 = 30;

    #[test]
    #[ignore = "takes minutes; `make plant` tries longer runs in less time"]
    fn bugs_in_transactions_are_caught_in_short_runs() {
        let rows = PLANTED_BUGS
            .iter()
            .filter(|row| row.profile == "transactions");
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
