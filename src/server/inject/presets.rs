//! Ready-made rules for failures that applications meet. Each ends by itself after a few hits.

use klar_protocol::{ApiKey, ErrorCode};

use crate::resolve::CheckedFault;

/// A ready-made rule for a failure that applications meet.
#[derive(Debug, Clone, Copy)]
pub struct InjectionPreset {
    /// `leader-election`, `coordinator-loading`, `disk-full`, `producer-id-expired` or `commit-unknown`.
    pub name: &'static str,
    /// A short heading, such as `A leader election during a send`.
    pub title: &'static str,
    /// One sentence on what the client experiences.
    pub summary: &'static str,
    pub(crate) fault: CheckedFault,
    /// If empty, every API that the fault fits.
    pub(crate) apis: &'static [ApiKey],
    pub(crate) times: u64,
}

pub(crate) const PRESETS: &[InjectionPreset] = &[
    InjectionPreset {
        name: "leader-election",
        title: "A leader election during a send",
        summary: "Produce fails with NOT_LEADER_OR_FOLLOWER, so the producer must look up the leader and send again.",
        fault: CheckedFault::Error(ErrorCode::NotLeaderOrFollower),
        apis: &[ApiKey::Produce],
        times: 3,
    },
    InjectionPreset {
        name: "coordinator-loading",
        title: "A coordinator that is loading",
        summary: "Requests to group and transaction coordinators fail with COORDINATOR_LOAD_IN_PROGRESS, so the client must \
                  wait and retry.",
        fault: CheckedFault::Error(ErrorCode::CoordinatorLoadInProgress),
        apis: &[],
        times: 3,
    },
    InjectionPreset {
        name: "disk-full",
        title: "A full disk",
        summary: "Produce fails with KAFKA_STORAGE_ERROR for longer than a few retries last, and nothing is written.",
        fault: CheckedFault::Error(ErrorCode::KafkaStorageError),
        apis: &[ApiKey::Produce],
        times: 10,
    },
    // Kafka 4.4 never returns UNKNOWN_PRODUCER_ID. Where it rejects the batch of a producer that it has forgotten, it
    // does so because the sequence does not start at 0.
    InjectionPreset {
        name: "producer-id-expired",
        title: "An expired producer id",
        summary: "A batch with a producer id fails with OUT_OF_ORDER_SEQUENCE_NUMBER, as a forgotten producer's does in a \
                  transaction. The producer must start a new epoch or give up.",
        fault: CheckedFault::Error(ErrorCode::OutOfOrderSequenceNumber),
        apis: &[ApiKey::Produce],
        times: 1,
    },
    InjectionPreset {
        name: "commit-unknown",
        title: "A commit with unknown outcome",
        summary: "The offsets or the transaction are committed, but the connection closes before the response.",
        fault: CheckedFault::DropResponse,
        apis: &[ApiKey::OffsetCommit, ApiKey::EndTxn],
        times: 1,
    },
];

pub fn presets() -> Vec<InjectionPreset> {
    PRESETS.to_vec()
}
