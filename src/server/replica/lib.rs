//! The replication rules for one partition on one broker: the state and decisions of a leader and of a follower.
//!
//! Reading order: `truncation` (where two logs diverge), `in_sync` (a follower's position, and which followers count),
//! `leader` (the high watermark and the ISR), `follower` (what to do with the leader's response), `fetcher` (one
//! request for all partitions that follow the same broker).
//!
//! The high watermark passes only what every replica that may count as in sync has fetched in this leader epoch. The
//! ISR shrinks only when the controller says so. A log is truncated only where leader epochs prove that it diverges.
//!
//! Nothing here reads a log, sends a frame or looks at a clock: log state, responses and the time come in, positions
//! and steps go out. It implements guarantees H1 to H4, E4, E7 and E8 of docs/internals/invariants.md. `tests/` checks them
//! with a controller, messages that are lost, delayed and duplicated, and brokers that crash.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod config;
mod fetcher;
mod follower;
mod in_sync;
mod leader;
mod truncation;

#[cfg(test)]
mod tests;

pub use config::{LeaderConfig, REPLICA_LAG_TIME_MAX_MS};
pub use fetcher::{FetchedPartition, FetcherPartitionKey, ReplicaFetchLimits, ReplicaFetcher};
pub use follower::{
    FetchPosition, FetchedRecordsError, FollowerError, LeaderFetchReply, PartitionFollower,
    ReplicationStep, check_fetched_records,
};
pub use in_sync::{FollowerStatus, ReplicaRegistration};
pub use leader::{
    AckStatus, FollowerFetch, FollowerFetchError, IsrProposal, IsrProposalId, IsrProposalOutcome,
    IsrRemovalReason, LeaderAndIsrState, NotEnoughReplicasError, PartitionLeader,
    ProposedIsrMember,
};
pub use truncation::{LogTruncation, ReplicaLogView, divergence, epoch_end};
