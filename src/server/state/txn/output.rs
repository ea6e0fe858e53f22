//! The context that a shard operation takes besides its request, and the output that it fills.

use klar_base::ids::{ProducerEpoch, ProducerId, Time};

use super::{TxnError, TxnRecord};

/// The sender and circumstances of a request.
#[derive(Debug, Clone, Copy)]
pub struct TxnCaller<'a> {
    pub now: Time,
    pub client_id: &'a str,
    /// An unused producer id, if one is available.
    pub spare_producer_id: Option<ProducerId>,
}

/// The records and events that an operation produces besides its result.
#[derive(Debug, Default)]
pub struct TxnOutput {
    /// To be appended in order. They are already applied: if the append fails, the shard must be dropped and loaded
    /// again.
    pub records: Vec<TxnRecord>,
    /// Transactional ids whose transactions are to be ended once these records are committed.
    pub decided: Vec<String>,
    pub events: Vec<TxnNotice>,
    /// The caller's spare producer id was used.
    pub took_spare: bool,
    /// Something is due that needs a producer id.
    pub needs_producer_id: bool,
}

/// A change that is reported to the user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnNotice {
    /// Another producer took the transactional id over.
    Fenced {
        transactional_id: String,
        producer_id: ProducerId,
        /// The new producer's epoch.
        epoch: ProducerEpoch,
        /// Partitions of the transaction that is aborted for it.
        partitions: usize,
    },
    /// The producer did not end its transaction in time.
    TimedOut {
        transactional_id: String,
        producer_id: ProducerId,
        partitions: usize,
        timeout_ms: i32,
    },
}

impl TxnOutput {
    /// Uses the caller's spare producer id. An operation needs at most one.
    pub(super) fn take_spare(&mut self, spare: Option<ProducerId>) -> Result<ProducerId, TxnError> {
        match spare {
            Some(id) if !self.took_spare => {
                self.took_spare = true;
                Ok(id)
            }
            _ => {
                self.needs_producer_id = true;
                Err(TxnError::NeedsProducerId)
            }
        }
    }
}
