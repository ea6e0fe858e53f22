//! What a fetch reads from one log: stored batches for a follower, and batches with records for a consumer.
//!
//! Differs from Apache Kafka: nothing known.

use super::read_code;
use klar_storage::{AbortedTransaction, ConsumerBatches, ConsumerRead, Disk, Log};
use klar_wire::ErrorCode;

/// The batches of one log, and the aborted transactions among them.
pub(super) fn read_log(
    log: &mut Log,
    disk: &mut dyn Disk,
    read: ConsumerRead,
    follows: bool,
    read_committed: bool,
) -> Result<(ConsumerBatches, Vec<AbortedTransaction>), ErrorCode> {
    let found = if follows {
        let stored = log.read(
            disk,
            read.from,
            read.below,
            read.max_bytes,
            read.at_least_one,
        );
        stored.map(|pieces| ConsumerBatches {
            pieces,
            record_count: 0,
        })
    } else {
        log.read_for_consumer(disk, read)
    };
    let found = found.map_err(|error| read_code(&error))?;
    if follows || !read_committed {
        return Ok((found, Vec::new()));
    }
    // Without the list nobody could tell which of the records count.
    let aborted = log.aborted_among(disk, read.from, &found.pieces);
    Ok((found, aborted.map_err(|_| ErrorCode::KafkaStorageError)?))
}
