//! A verb's inputs besides its request, and its outputs.

use klar_base::ids::{ProducerEpoch, ProducerId, Time};

use super::{Record, Refusal};

/// Who asks, and when.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'a> {
    pub now: Time,
    pub client_id: &'a str,
    /// A producer id nobody has; `None` if there is none at hand.
    pub spare: Option<ProducerId>,
}

/// What a verb came to beside its result.
#[derive(Debug, Default)]
pub struct Turn {
    /// To be appended in order. They are applied already: if they cannot be appended, the shard is to be given up and read
    /// anew.
    pub records: Vec<Record>,
    /// Transactional ids whose transactions are to be ended once these records are committed.
    pub decided: Vec<String>,
    pub news: Vec<News>,
    /// The caller's producer id is somebody's now.
    pub took_spare: bool,
    /// Something is due that needs a producer id.
    pub needs_producer_id: bool,
}

/// Something a person would want to know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum News {
    /// Another producer took the transactional id over.
    Fenced {
        transactional_id: String,
        producer_id: ProducerId,
        /// The newer producer's.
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

impl Turn {
    /// Uses the caller's producer id. A verb needs at most one.
    pub(super) fn take_spare(&mut self, spare: Option<ProducerId>) -> Result<ProducerId, Refusal> {
        match spare {
            Some(id) if !self.took_spare => {
                self.took_spare = true;
                Ok(id)
            }
            _ => {
                self.needs_producer_id = true;
                Err(Refusal::NeedsProducerId)
            }
        }
    }
}
