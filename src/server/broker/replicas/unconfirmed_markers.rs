//! The transaction markers that a leader has appended to a partition, and whose outcome it has not reported yet.
//!
//! A coordinator asks again for a marker that was not replicated in time. Appending it again would restart the wait, so a
//! transaction could never end over a slow link.

use std::collections::BTreeMap;

use klar_base::ids::{LeaderEpoch, Offset, ProducerId};
use klar_storage::{Log, MarkerAppend};

/// At most one marker per producer: the last one that it got in this leader epoch. A coordinator asks until it has the outcome,
/// so the transactions that are completing limit their number.
#[derive(Debug, Default)]
pub(crate) struct UnconfirmedMarkers {
    leader_epoch: LeaderEpoch,
    /// Each marker with the offset after it.
    by_producer: BTreeMap<ProducerId, (MarkerAppend, Offset)>,
}

impl UnconfirmedMarkers {
    pub fn insert(&mut self, leader_epoch: LeaderEpoch, marker: MarkerAppend, end_offset: Offset) {
        if self.leader_epoch != leader_epoch {
            self.leader_epoch = leader_epoch;
            self.by_producer.clear();
        }
        self.by_producer
            .insert(marker.producer, (marker, end_offset));
    }

    /// The offset after this marker, if the log has it already.
    pub fn find(
        &self,
        log: &Log,
        leader_epoch: LeaderEpoch,
        marker: &MarkerAppend,
    ) -> Option<Offset> {
        let (appended, end_offset) = self.by_producer.get(&marker.producer)?;
        let is_in_log = self.leader_epoch == leader_epoch && *end_offset <= log.log_end();

        // Before KIP-890, the marker of the producer's next transaction looks the same.
        let has_open_transaction = log.producers().get(marker.producer)?.transaction.is_some();
        (appended == marker && is_in_log && !has_open_transaction).then_some(*end_offset)
    }

    /// Forgets the marker before `end_offset`, but not a later one of its producer.
    pub fn remove(&mut self, producer: ProducerId, end_offset: Offset) {
        let last = self.by_producer.get(&producer);
        if last.is_some_and(|(_, last_end)| *last_end == end_offset) {
            self.by_producer.remove(&producer);
        }
    }
}
