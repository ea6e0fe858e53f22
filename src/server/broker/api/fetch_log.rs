//! Reads one log for a fetch: the stored batches for a follower, and only batches with records for a consumer.
//!
//! Differs from Apache Kafka: nothing known.

use klar_protocol::ErrorCode;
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
            record_count: 0,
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
