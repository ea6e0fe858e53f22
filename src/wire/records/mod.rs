//! Record batches, format version 2 (KIP-98): the bytes that Produce carries, segments hold and Fetch returns.
//!
//! Everything reads the bytes where they lie: a header is 61 bytes, a batch is a slice, a record is parsed
//! when asked for, and compressed records are unpacked through a small window, never as a whole. Nothing
//! allocates what was only declared, nothing panics on any bytes.
//! Duplicate record headers and header keys that are not UTF-8 survive. Formats 0 and 1 are refused.

mod build;
mod codec;
mod decompressor;
mod faults;
mod filter;
mod gaps;
mod header;
mod latest;
mod lz4_frame;
mod marker;

mod record;
mod repack;
mod snappy_stream;
mod validate;
mod varint;
mod view;

pub use build::BatchBuilder;
pub use codec::Codec;
pub use faults::{Faults, RecordFault};
pub use filter::{Filtered, Horizon, begin_filler_at, emptied, filler, filtered};
pub use gaps::{GapMarker, ending_at_last_record};
pub use header::{BatchError, BatchHeader};
pub use klar_base::ids::{murmur2, partition_for_key};
pub use latest::with_latest_timestamp;
pub use marker::EndMarker;
pub use record::{
    ControlType, HeaderSlice, MAX_DECOMPRESSED_BYTES, OwnedRecord, Record, RecordHeaders,
    RecordSummary, Records,
};
pub use repack::{Packing, repacked};
pub use validate::{
    CheckBudget, ProducedRules, Refusal, only_batch, set_base, set_log_append_time, set_producer,
    validate_produced, validate_within,
};
pub use view::{BatchView, Batches, batches};

#[cfg(test)]
mod tests;
