//! The batches of one partition that wait to be sent, oldest first.
//!
//! Only one is in flight at a time, so retries cannot reorder batches. Sequence numbers are assigned when a batch is
//! first sent.

use std::collections::VecDeque;

use klar_base::ids::{ProducerEpoch, ProducerId, Time};

use super::batch::{ProducerBatch, SequenceStamp};

#[derive(Debug, Default)]
pub struct PartitionBatchQueue {
    /// The batch that takes new records.
    pub open: Option<ProducerBatch>,
    /// Complete batches.
    pub ready: VecDeque<ProducerBatch>,
    pub in_flight: bool,
    /// Sending pauses until then.
    pub not_before: Option<Time>,
    next_sequence: i32,
}

impl PartitionBatchQueue {
    /// Takes no more records into the open batch.
    pub fn close_open(&mut self) -> bool {
        let Some(open) = self.open.take() else {
            return false;
        };
        self.ready.push_back(open);
        true
    }

    /// When the next batch may be sent; `None` if there is none or one is in flight.
    pub fn due(&self, linger_ms: i64) -> Option<Time> {
        if self.in_flight {
            return None;
        }
        let complete = match (self.ready.front(), &self.open) {
            (Some(batch), _) => batch.created,
            (None, Some(open)) => open.created.plus_ms(linger_ms),
            (None, None) => return None,
        };
        Some(complete.max(self.not_before.unwrap_or(complete)))
    }

    /// The oldest batch that waits.
    pub fn oldest(&self) -> Option<&ProducerBatch> {
        self.ready.front().or(self.open.as_ref())
    }

    /// Takes the oldest batch out; a later one takes new records.
    pub fn take_oldest(&mut self) -> Option<ProducerBatch> {
        self.ready.pop_front().or_else(|| self.open.take())
    }

    /// Puts a batch back before all others, to be sent again after a pause.
    pub fn put_back(&mut self, batch: ProducerBatch, not_before: Time) {
        self.ready.push_front(batch);
        self.not_before = Some(not_before);
    }

    /// The stamp for a batch about to be sent: its own if it has one, else the next sequence numbers.
    pub fn stamp(
        &mut self,
        batch: &ProducerBatch,
        id: ProducerId,
        epoch: ProducerEpoch,
    ) -> SequenceStamp {
        if let Some(stamp) = batch.stamp {
            return stamp;
        }
        let sequence = self.next_sequence;
        let records = batch.ids.len() as i32;
        self.next_sequence = sequence.wrapping_add(records) & i32::MAX;
        SequenceStamp {
            id,
            epoch,
            sequence,
        }
    }

    /// Frees the sequence numbers of a rejected batch for reuse, unless they belong to another producer id.
    pub fn reuse_sequence(&mut self, batch: &ProducerBatch, id: ProducerId) {
        if let Some(stamp) = batch.stamp.filter(|stamp| stamp.id == id) {
            self.next_sequence = stamp.sequence;
        }
    }

    /// Restarts sequences at 0 for a new producer id. A batch that was already sent keeps its stamp: it may be in the
    /// log, and the broker can detect that only from its old producer id and sequence.
    pub fn restart_sequence(&mut self) {
        self.next_sequence = 0;
    }
}
