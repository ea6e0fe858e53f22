//! Record batches, format version 2 (KIP-98): the bytes that Produce carries, segments hold and Fetch returns.
//!
//! Everything is read in place: a header is 61 bytes, a batch is a slice, a record is parsed on demand, and compressed
//! records are decompressed through a small window, never as a whole. No allocation is based on a declared size alone,
//! and no input causes a panic. Duplicate record headers and header keys that are not UTF-8 are preserved. Formats 0
//! and 1 are rejected.

pub mod aborted;
mod build;
mod codec;
mod decompressor;
mod faults;
mod filter;
mod gaps;
mod header;
mod lz4_frame;
mod marker;
mod max_timestamp;

mod recompress;
mod record;
mod snappy_stream;
mod validate;
mod varint;
mod view;

pub use build::BatchBuilder;
pub use codec::CompressionCodec;
pub use faults::{RecordFault, RecordFaults};
pub use filter::{
    DeleteHorizon, FilterResult, begin_filler_at, filler_batch, filter_batch, without_records,
};
pub use gaps::{GapMarker, ending_at_last_record};
pub use header::{BatchError, BatchHeader};
pub use klar_base::ids::{murmur2, partition_for_key};
pub use marker::EndMarker;
pub use max_timestamp::{NO_TIMESTAMP, with_latest_timestamp};
pub use recompress::{TargetCompression, recompress_batch};
pub use record::{
    BatchRecordReader, ControlType, HeaderSlice, MAX_DECOMPRESSED_BYTES, OwnedRecord,
    RecordHeaders, RecordSummary, RecordView,
};
pub use validate::{
    BatchValidationError, ValidationBudget, ValidationRules, set_base, set_log_append_time,
    set_producer, single_batch, validate_produced, validate_with_budget,
};
pub use view::{BatchIter, BatchView, batches};

#[cfg(test)]
mod tests;
