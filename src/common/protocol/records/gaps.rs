//! Batches that take a consumer past removed offsets after which it has no record to read. They are never stored.

use std::ops::Range;

use klar_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::max_timestamp::NO_TIMESTAMP;
use super::{BatchHeader, BatchView, EndMarker, filler_batch};

/// Bytes that are decompressed to find the last record of a batch. A larger batch is served as it is stored.
const MAX_SEARCHED_BYTES: usize = 4 * 1024 * 1024;

/// Where to put the commit marker that stands in for a gap. The marker has no producer, so it ends no transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GapMarker {
    /// At the last offset of the gap, because only a record or a marker moves librdkafka's position.
    AtEnd,
    /// Before the gap, where consumers skip it, because kafka-go hands every other marker to the application.
    BeforeStart,
}

impl GapMarker {
    /// A batch that ends where the gap does, or as far into it as one batch can reach.
    pub fn batch(self, gap: Range<Offset>, leader_epoch: LeaderEpoch) -> Vec<u8> {
        let base_offset = match self {
            GapMarker::AtEnd => gap.end + -1,
            GapMarker::BeforeStart if gap.start > Offset::ZERO => gap.start + -1,
            // No offset lies before the first one. After this batch the consumer asks for offset 1.
            GapMarker::BeforeStart => return filler_batch(gap.start, gap.start + 1, leader_epoch),
        };
        let commit = EndMarker {
            committed: true,
            coordinator_epoch: LeaderEpoch(0),
        };
        let batch = commit.batch(NO_TIMESTAMP, ProducerId::NONE, ProducerEpoch::NONE);
        let mut batch = batch.expect("a marker is small");
        let header = BatchHeader {
            base_offset,
            leader_epoch,
            last_offset_delta: i32::try_from(gap.end - base_offset - 1).unwrap_or(i32::MAX),
            ..BatchHeader::parse(&batch).expect("it was just built")
        };
        header.seal(&mut batch);
        batch
    }
}

/// A copy of the batch whose offsets end with its last record, and the offset after that record. `None` if they end
/// there already, or if the batch has no record that can be read.
pub fn ending_at_last_record(batch: &BatchView<'_>) -> Option<(Vec<u8>, Offset)> {
    let mut records = batch.records(MAX_SEARCHED_BYTES).ok()?;
    let mut last = None;
    while let Some(record) = records.next_summary().ok()? {
        last = Some(record.offset);
    }
    let mut header = *batch.header();
    let last = last.filter(|last| (header.base_offset..header.last_offset()).contains(last))?;
    header.last_offset_delta = i32::try_from(last - header.base_offset).ok()?;
    let mut shorter = batch.bytes().to_vec();
    header.seal(&mut shorter);
    Some((shorter, header.next_offset()))
}
