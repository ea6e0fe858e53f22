//! Reads one log for a fetch: the stored batches for a follower, and only batches with records for a consumer.
//!
//! Differs from Apache Kafka: nothing known.

use std::collections::BTreeMap;

use klar_base::ids::Offset;
use klar_protocol::ErrorCode;
use klar_protocol::records::{CompressionCodec, batches};
use klar_storage::{AbortedTransaction, ConsumerBatches, ConsumerRead, Disk, Log};

use super::read_error_code;

/// The batches of one log, and the aborted transactions among them.
pub(super) fn read_log_for_fetch(
    log: &mut Log,
    disk: &mut dyn Disk,
    read: ConsumerRead,
    is_follower: bool,
    read_committed: bool,
) -> Result<(ConsumerBatches, Vec<AbortedTransaction>), ErrorCode> {
    let found = if is_follower {
        let stored = log.read(
            disk,
            read.from,
            read.below,
            read.max_bytes,
            read.at_least_one,
        );
        stored.map(|pieces| ConsumerBatches {
            pieces,
            ..ConsumerBatches::default()
        })
    } else {
        log.read_for_consumer(disk, read)
    };
    let found = found.map_err(|error| read_error_code(&error))?;
    if is_follower || !read_committed {
        return Ok((found, Vec::new()));
    }
    // Without this list the consumer could not filter out aborted records.
    let aborted = log.aborted_transactions_for(disk, read.from, &found.pieces);
    Ok((found, aborted.map_err(|_| ErrorCode::KafkaStorageError)?))
}

pub(super) fn first_batch(found: &ConsumerBatches) -> Option<(Offset, CompressionCodec)> {
    let first = batches(found.pieces.first()?).next()?.ok()?;
    Some((first.header().base_offset, first.header().codec().ok()?))
}

/// Where the markers and aborted records at the end of these batches begin and end. `from` is the fetch offset.
pub(super) fn trailing_markers(
    found: &ConsumerBatches,
    aborted: &[AbortedTransaction],
    mut from: Offset,
) -> Option<(Offset, Offset)> {
    if !found.may_end_with_marker && aborted.is_empty() {
        return None;
    }

    let first_offsets: BTreeMap<_, _> = (aborted.iter())
        .map(|txn| ((txn.producer, txn.marker_offset), txn.first_offset))
        .collect();
    let mut to = from;
    for batch in found
        .pieces
        .iter()
        .flat_map(|piece| batches(piece))
        .flatten()
    {
        let header = batch.header();
        let next_abort = first_offsets
            .range((header.producer_id, header.base_offset)..)
            .next();
        let is_aborted = next_abort.is_some_and(|((producer, _), first)| {
            *producer == header.producer_id && *first <= header.base_offset
        });
        to = header.next_offset();
        if header.record_count > 0 && !header.is_control() && !is_aborted {
            from = to;
        }
    }
    (from < to).then_some((from, to))
}
