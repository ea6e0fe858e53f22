//! The errors of the transaction coordinator.

/// Each variant maps to one of Kafka's error codes (see `broker/coordinators`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TxnError {
    #[error("the transactional id is missing or too long")]
    InvalidId,
    #[error("the transaction timeout is not between 1 and transaction.max.timeout.ms")]
    InvalidTimeout,
    #[error("transaction.two.phase.commit.enable is false")]
    TwoPhaseDisabled,
    #[error("this producer id does not belong to the transactional id")]
    InvalidProducerIdMapping,
    #[error("a newer producer uses the transactional id")]
    Fenced,
    #[error("the previous transaction is still being completed")]
    ConcurrentTransactions,
    #[error("the transaction is not in a state that allows this")]
    InvalidState,
    #[error("the transaction has reached its limit of partitions")]
    TooManyPartitions,
    #[error("there is no such transactional id")]
    UnknownId,
    /// The call needs a new producer id; retry with one.
    #[error("no producer id is left")]
    NeedsProducerId,
    #[error("the coordinator is still checking which producer epochs were lost in a power loss")]
    Recovering,
    #[error("the coordinator has reached its limit of transactional ids")]
    Full,
}
