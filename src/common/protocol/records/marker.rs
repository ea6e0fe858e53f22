//! The markers that end transactions in a partition: control batches of one record (KIP-98).

use klar_base::ids::{LeaderEpoch, ProducerEpoch, ProducerId};

use super::{BatchBuilder, BatchError, BatchView, ControlType};

/// Version of a marker's key and of its value.
const VERSION: i16 = 0;
/// Bytes a marker's record may unpack to.
const MAX_MARKER_BYTES: usize = 64 * 1024;

/// How a transaction ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndMarker {
    pub committed: bool,
    /// The leader epoch in which the coordinator led the transaction's partition of `__transaction_state`.
    pub coordinator_epoch: LeaderEpoch,
}

impl EndMarker {
    /// Parses a transaction marker; `None` if the batch is not one, or if its record was compacted away.
    pub fn from_batch(batch: &BatchView<'_>) -> Option<EndMarker> {
        let header = batch.header();
        if !header.is_control() || !header.has_producer() {
            return None;
        }
        let mut records = batch.records(MAX_MARKER_BYTES).ok()?;
        let record = records.next_record().ok()??;
        let committed = match record.control_type()? {
            ControlType::Commit => true,
            ControlType::Abort => false,
            _ => return None,
        };
        let [_, _, epoch @ ..] = *record.value?.first_chunk::<6>()?;
        Some(EndMarker {
            committed,
            coordinator_epoch: LeaderEpoch(i32::from_be_bytes(epoch)),
        })
    }

    /// The batch that marks the end of a producer's transaction.
    pub fn batch(
        &self,
        now_ms: i64,
        producer: ProducerId,
        epoch: ProducerEpoch,
    ) -> Result<Vec<u8>, BatchError> {
        let kind = if self.committed {
            ControlType::Commit
        } else {
            ControlType::Abort
        };
        let mut key = VERSION.to_be_bytes().to_vec();
        key.extend_from_slice(&kind.number().to_be_bytes());
        let mut value = VERSION.to_be_bytes().to_vec();
        value.extend_from_slice(&self.coordinator_epoch.0.to_be_bytes());
        let batch = BatchBuilder::new().transactional().control();
        let mut batch = batch.producer(producer, epoch, -1);
        batch.push(now_ms, Some(&key), Some(&value), &[]);
        batch.build()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_round_trips_and_matches_kafkas_bytes() {
        for committed in [true, false] {
            let marker = EndMarker {
                committed,
                coordinator_epoch: LeaderEpoch(7),
            };
            let batch = marker.batch(5, ProducerId(9), ProducerEpoch(2)).unwrap();
            let view = BatchView::first(&batch).unwrap();
            assert_eq!(EndMarker::from_batch(&view), Some(marker));
            assert!(view.crc_ok() && view.header().is_transactional());
            assert_eq!(view.header().base_sequence, -1);
            // Length 16, attributes, deltas; key of 4 bytes: version and type; value of 6: version and epoch; no
            // headers.
            let kind = u8::from(committed);
            let record = [32, 0, 0, 0, 8, 0, 0, 0, kind, 12, 0, 0, 0, 0, 0, 7, 0];
            assert_eq!(view.body(), record);
        }
    }

    #[test]
    fn other_batches_mark_nothing() {
        let mut plain = BatchBuilder::new().producer(ProducerId(1), ProducerEpoch(0), 0);
        plain.push(1, Some(&[0, 0, 0, 1]), Some(&[0; 6]), &[]);
        let mut other = BatchBuilder::new().control();
        other.push(1, Some(&[0, 0, 0, 2]), Some(&[0; 6]), &[]);
        for batch in [plain, other] {
            let batch = batch.build().unwrap();
            assert_eq!(
                EndMarker::from_batch(&BatchView::first(&batch).unwrap()),
                None
            );
        }
    }
}
