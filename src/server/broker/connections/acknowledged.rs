//! Counts the records of a write with acks=all for its connection, once the write is acknowledged.
//!
//! An idempotent producer sends a batch again after a timeout, and also after a lost response. Only the first
//! acknowledgement counts. A broker does not know what an earlier leader has acknowledged.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use klar_base::ids::{Offset, ProducerId};

use super::ConnectionTable;
use crate::partition_key::PartitionKey;
use crate::request::RequestContext;

/// A log recognises no older batch of a producer as a duplicate.
const MAX_BATCHES_PER_PRODUCER: usize = 5;
/// Beyond this, the producers with the lowest ids, which are usually the oldest, are forgotten.
const MAX_PRODUCER_PARTITIONS: usize = 16_384;

/// The end offsets of the batches that were acknowledged last.
#[derive(Debug, Default)]
pub(super) struct AcknowledgedBatches(BTreeMap<(ProducerId, PartitionKey), VecDeque<Offset>>);

impl AcknowledgedBatches {
    /// Returns whether the batch is new.
    fn insert(&mut self, producer: (ProducerId, PartitionKey), end: Offset) -> bool {
        let ends = self.0.entry(producer).or_default();
        if ends.contains(&end) {
            return false;
        }

        if ends.len() == MAX_BATCHES_PER_PRODUCER {
            ends.pop_front();
        }
        ends.push_back(end);
        if self.0.len() > MAX_PRODUCER_PARTITIONS {
            self.0.pop_first();
        }
        true
    }
}

impl ConnectionTable {
    /// The write is dated by the arrival of its request, as refusals are, so that the two can be compared.
    pub fn on_acknowledged(
        &mut self,
        context: &RequestContext,
        topic: &Arc<str>,
        (producer, key): (ProducerId, PartitionKey),
        end: Offset,
        records: u64,
    ) {
        let is_new = producer == ProducerId::NONE || self.acknowledged.insert((producer, key), end);
        if is_new && let Some(activity) = self.activity_mut(context.connection) {
            activity.on_produced(context.now, topic, records, producer);
        }
    }
}
