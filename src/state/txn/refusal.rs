//! Why a coordinator refuses a producer's request.

/// Each is one of Kafka's error codes (`broker/coordinators` says which).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("the transactional id is missing or too long")]
    InvalidId,
    #[error("the transaction timeout is outside 1 and transaction.max.timeout.ms")]
    InvalidTimeout,
    #[error("transaction.two.phase.commit.enable is false")]
    TwoPhaseDisabled,
    #[error("this producer id does not belong to the transactional id")]
    NotItsProducer,
    #[error("a newer producer uses the transactional id")]
    Fenced,
    #[error("the transaction before is still being ended")]
    StillEnding,
    #[error("the transaction is not in a state that allows this")]
    InvalidState,
    #[error("the transaction has as many partitions as it may")]
    TooManyPartitions,
    #[error("there is no such transactional id")]
    UnknownId,
    /// A new producer id is needed: ask again with one.
    #[error("no producer id is left")]
    NeedsProducerId,
    #[error("the coordinator is still checking which producer epochs a power loss took")]
    Recovering,
    #[error("the coordinator knows as many transactional ids as it can")]
    Full,
}
