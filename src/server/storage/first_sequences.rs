//! The sequence with which a producer has to begin its transaction in a partition (KIP-890).
//!
//! The first batch of a transaction waits for the coordinator and may be refused. A later batch must not overtake it,
//! so the leader remembers the lowest sequence it was sent until the transaction has a batch or a marker in the log.

use std::collections::BTreeMap;

use klar_base::ids::{ProducerEpoch, ProducerId};
use klar_protocol::records::BatchHeader;

/// Producers that are remembered. Beyond that, the one with the lowest id is forgotten.
const MAX_PRODUCERS: usize = 1_000;

/// A batch that asks to begin a transaction in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FirstSequence {
    pub epoch: ProducerEpoch,
    pub sequence: i32,
    /// Transaction version 2: every transaction has a new epoch, and so begins with sequence 0.
    pub epoch_per_transaction: bool,
}

/// Producers that asked to begin a transaction and have not written since.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct FirstSequences(BTreeMap<ProducerId, FirstSequence>);

impl FirstSequences {
    pub fn expect(&mut self, producer: ProducerId, first: FirstSequence) {
        // A coordinator writes on a producer's behalf without a sequence.
        if first.sequence < 0 {
            return;
        }
        let known = self.0.entry(producer).or_insert(first);
        if first.epoch > known.epoch {
            (known.epoch, known.sequence) = (first.epoch, first.sequence);
        } else if first.epoch == known.epoch {
            known.sequence = known.sequence.min(first.sequence);
        }
        if self.0.len() > MAX_PRODUCERS {
            self.0.pop_first();
        }
    }

    /// The sequence that this batch would overtake, whatever its epoch.
    pub fn overtaken_sequence(&self, header: &BatchHeader, has_batches: bool) -> Option<i32> {
        let known = self.0.get(&header.producer_id)?;
        let due = if known.epoch_per_transaction && !has_batches {
            0
        } else {
            known.sequence
        };
        (due < header.base_sequence).then_some(due)
    }

    /// Notes a batch or a marker that is in the log.
    pub fn on_append(&mut self, header: &BatchHeader) {
        let Some(known) = self.0.get(&header.producer_id) else {
            return;
        };
        // The marker of the previous transaction has the epoch of the one that waits.
        let ends_previous = known.epoch_per_transaction
            && header.is_control()
            && header.producer_epoch == known.epoch;
        if header.is_transactional() && !ends_previous {
            self.0.remove(&header.producer_id);
        }
    }
}
