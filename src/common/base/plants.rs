//! Planted bugs: deliberate faults, enabled one at a time, that prove that the tests can catch them. *Pure.*
//!
//! Code that upholds an invariant asks [`is_planted`] whether to break it. Without the feature `plants`, and outside of
//! unit tests, the result is `false` at compile time, so no production build contains a planted bug. With the feature,
//! [`plant_bug`] enables a bug on this thread until its guard is dropped. `planted_bugs` in `klar-sim` lists which
//! simulation must catch which bug, and how soon; the models of `quorum` and `replica` have their own tables.

#[cfg(any(test, feature = "plants"))]
use std::cell::Cell;

/// A bug that can be planted, with the invariant it breaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PlantedBug {
    // Replication.
    /// acks=all is acknowledged once the leader has the records (D1).
    AcksUnreplicated,
    /// A pipelined produce request is acknowledged together with the one before it (D1).
    AcksPipelinedEarly,
    /// The high watermark is the leader's log end, whatever the followers have (H3).
    HighWatermarkIsMax,
    /// The high watermark waits for the in-sync replicas and not for those proposed (E4).
    NoMaximalIsr,
    /// The high watermark moves with too few replicas in sync (H3).
    IgnoresMinInsync,
    /// Fetches of other leader epochs count, and the controller accepts AlterPartition requests of other epochs (E8).
    NoEpochFence,
    /// ISR members are assumed to have everything before they have fetched in this leader epoch (H3).
    AssumesPositions,
    /// A follower below the high watermark or the epoch's start may join (H4).
    JoinsBelow,
    /// An AlterPartition without a response is treated as rejected (E7).
    RollsBackUnknown,
    /// The position of an earlier incarnation counts for the registered one (E6, KIP-903).
    NoIncarnationFence,
    /// A broker acts as the leader based on old metadata, before the metadata knows its incarnation (E7, D1).
    LeadsUnregistered,
    /// A leader never finds that a follower's log diverges from its own (D4).
    OverlooksDivergence,
    /// A follower truncates a diverging log to its own high watermark, as before KIP-101 (H2).
    TruncatesToHighWatermark,
    /// A follower accepts the response to a fetch of an earlier leader epoch (D4).
    TakesLateAnswers,
    /// A damaged copy stays in use although another replica has the records (D1).
    KeepsDamaged,
    /// Consumers read beyond the high watermark (H5).
    ReadsUncommitted,

    // What the controller decides.
    /// Any live replica is elected when the ISR is empty, although no unclean election was requested (E3).
    ElectsUnclean,
    /// After a restart, leadership passes along as the brokers register, and the last one leads whatever its log has lost (D1).
    ElectsLastLeader,
    /// A fenced broker stays in the in-sync replicas (E5).
    KeepsFenced,

    // The metadata quorum.
    /// A voter grants every vote that it is asked for in an epoch (K1).
    VotesTwice,
    /// A voter votes without making the vote durable (K1).
    ForgetsVotes,
    /// A voter grants votes to candidates whose log is behind its own (K2).
    VotesForShorterLog,
    /// Metadata is committed once any voter has it (K4).
    CommitsAlone,
    /// Metadata of older epochs is committed by counting positions alone (K2, Raft's figure 8).
    CountsOldEpochs,
    /// A leader counts its own metadata records before they are synced (K4).
    CountsUnsynced,
    /// A follower asks for more metadata before what it has is synced (K4).
    FetchesBeforeSync,
    /// A leader never finds that a follower's metadata log diverges from its own (K2).
    OverlooksMetadataDivergence,
    /// A broker responds to clients before it has caught up with the metadata (K5).
    ServesBeforeJoining,
    /// A quorum leader keeps leading without its majority.
    LeadsAlone,
    /// A voter grants pre-votes although its leader is alive.
    IgnoresLeader,

    // Consumer groups.
    /// A member of an earlier generation commits (C2).
    CommitsStaleGenerations,
    /// A member that a live reset removed commits without a generation (C5).
    CommitsAfterLiveReset,
    /// The commit of a position from before a live reset is written (C5).
    CommitsOldPositions,
    /// Coordinators respond before their changes are replicated (C2).
    TellsUncommitted,
    /// A new coordinator loads no offsets (C2).
    ForgetsOffsets,
    /// A broker keeps coordinating after another one leads the partition (C2).
    CoordinatesOn,
    /// Every member of a group gets the assignment of its leader (C3).
    SharesAssignments,
    /// A rebalance does not start a new generation (C3).
    ReusesGenerations,
    /// Offsets committed in a transaction are in force before it commits (T3).
    CommitsPendingOffsets,
    /// The delivery ledger drops some of the brokers' reports, and does not treat their facts as lost (C6).
    DropsDeliveryReports,

    // Share groups.
    /// A record that is locked to one member is acquired for another (S1).
    AcquiresLockedRecords,
    /// A member acknowledges a record whose lock has expired or belongs to another member (S1).
    AcceptsForeignAcknowledgements,
    /// An acknowledgement is confirmed before the share coordinator has stored it (S2).
    ConfirmsUnstoredAcknowledgements,
    /// A share coordinator that loads its partition applies snapshots, but not the updates after them (S2).
    ForgetsShareUpdates,
    /// The start offset moves past records that were released (S3).
    SkipsReleasedRecords,
    /// A record whose lock expires becomes available again, whatever its delivery count (S4).
    IgnoresDeliveryLimit,

    // Transactions: partition leaders.
    /// `read_committed` consumers get everything below the high watermark (T1).
    ReadsUnstable,
    /// The last aborted transaction is missing from the list that `read_committed` consumers get (T1).
    MissesAborted,
    /// A leader that was started again has forgotten which transactions are open (T2).
    ForgetsOpenTransactions,
    /// Markers of earlier producer epochs and of earlier coordinators are accepted (T4).
    AcceptsOldMarkers,

    // Transactions: the coordinator.
    /// Markers are sent before the decision is committed (T3).
    MarksUndecided,
    /// A new coordinator does not complete the transactions that an earlier one decided (T5).
    ForgetsDecided,
    /// The end of a transaction gives its producer no new epoch (T4).
    KeepsEpochs,
    /// A transactional id expires while its transaction is open (T5).
    ExpiresOpen,

    // One log on its disk.
    /// Recovery accepts a batch whose checksum does not match (D5).
    SkipsCrc,
    /// The checkpointed recovery point runs ahead of what is synced (D1).
    CheckpointsAhead,
    /// A torn tail is treated as damage and not truncated (D1).
    TakesTornTailForDamage,
    /// A failed sync counts like a good one (D1).
    TrustsFailedSync,
    /// With durability `batch` a response does not wait for its sync (D1).
    AcksUnsynced,
    /// Duplicate batches of an idempotent producer are appended (P1).
    AcceptsDuplicates,
    /// Producer state is not rebuilt from the log after a crash (P2).
    ForgetsProducers,
    /// A producer snapshot beyond the log end is trusted (P2).
    TakesFutureSnapshot,
    /// The bytes of a failed write stay in the file (D5).
    KeepsTornWrite,

    // Compaction.
    /// A tombstone is removed before every consumer had time to see it (D1).
    DropsTombstonesEarly,
    /// Records that are not committed yet supersede others (D1).
    CleansAboveHighWatermark,
    /// A cleaned segment takes the place of the old one before it is synced (D1).
    SwapsUnsynced,
    /// A key's second newest record is kept instead of its newest (D1).
    KeepsOlderValue,
}

/// Whether this bug is planted in what runs on this thread.
#[cfg(not(any(test, feature = "plants")))]
pub const fn is_planted(_: PlantedBug) -> bool {
    false
}

#[cfg(any(test, feature = "plants"))]
thread_local! {
    static PLANTED: Cell<Option<PlantedBug>> = const { Cell::new(None) };
}

/// Whether this bug is planted in what runs on this thread.
#[cfg(any(test, feature = "plants"))]
pub fn is_planted(plant: PlantedBug) -> bool {
    PLANTED.get() == Some(plant)
}

/// Plants a bug, or none, in everything that runs on this thread until the returned guard is dropped.
#[cfg(any(test, feature = "plants"))]
pub fn plant_bug(plant: impl Into<Option<PlantedBug>>) -> PlantedBugGuard {
    PlantedBugGuard {
        before: PLANTED.replace(plant.into()),
    }
}

/// Keeps a bug planted.
#[cfg(any(test, feature = "plants"))]
#[must_use = "the bug is removed once this is dropped"]
#[derive(Debug)]
pub struct PlantedBugGuard {
    before: Option<PlantedBug>,
}

#[cfg(any(test, feature = "plants"))]
impl Drop for PlantedBugGuard {
    fn drop(&mut self) {
        PLANTED.set(self.before);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bug_is_planted_for_as_long_as_it_is_held() {
        assert!(!is_planted(PlantedBug::SkipsCrc));
        {
            let _outer = plant_bug(PlantedBug::SkipsCrc);
            assert!(is_planted(PlantedBug::SkipsCrc) && !is_planted(PlantedBug::AcksUnsynced));
            let inner = plant_bug(PlantedBug::AcksUnsynced);
            assert!(is_planted(PlantedBug::AcksUnsynced) && !is_planted(PlantedBug::SkipsCrc));
            drop(inner);
            assert!(is_planted(PlantedBug::SkipsCrc));
        }
        assert!(!is_planted(PlantedBug::SkipsCrc));
    }
}
