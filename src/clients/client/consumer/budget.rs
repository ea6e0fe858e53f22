//! The memory budget of one reader, and how it is divided.
//!
//! No part depends on the number of partitions or on the compression. A part can be exceeded by the one batch that a
//! broker returns whatever its size, or by the one record that is needed next, so that everything stays readable.
//! What the parts leave is for the decompressor and the output. The keys of `LatestPerKey` have a limit of their own.

const READ_BUDGET_BYTES: usize = 128 * 1024 * 1024;

/// For the responses of all brokers together, while they arrive.
pub const IN_FLIGHT_BYTES: usize = READ_BUDGET_BYTES / 16 * 3;
/// For fetched batches that wait to be decoded.
pub const WAITING_BYTES: usize = READ_BUDGET_BYTES / 4;
/// For decoded records that wait for their turn in the output.
pub const DECODED_BYTES: usize = READ_BUDGET_BYTES / 8 * 3;

/// The `max_bytes` of a fetch while this many brokers may be responding. A caller that has configured more than
/// [`IN_FLIGHT_BYTES`] gets that much from all of them together.
pub(crate) fn response_bytes(configured: i32, brokers: usize) -> i32 {
    let total = configured.max(IN_FLIGHT_BYTES as i32);
    configured.min(total / i32::try_from(brokers.max(1)).unwrap_or(i32::MAX))
}
