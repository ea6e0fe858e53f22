//! Reads a file's records for a topic, and finds those that the topic would reject. It sends nothing.
//!
//! Imports, their dry runs and start files all read through [`ChunkReader`].

mod already_sent;
mod check;
mod chunks;
pub mod failures;
mod limits;
mod packed;

use std::path::Path;

pub use already_sent::{AlreadySent, SentSpan, SpanUnit};
pub use check::{FileCheck, open_chunks, skipped_note};
pub use chunks::{
    ChunkParser, ChunkReader, ImportSelection, PreparedChunk, ReadEnd, RecordChunk, SampledFile,
};
pub use limits::{
    KEEP_FOREVER, MAX_SENT_RECORD_BYTES, RejectedRecord, TopicLimits, kept_forever_note,
};
pub use packed::{PackedRecords, PlaceInFile};

/// Returns a file's name without its directory, for messages.
pub fn display_name(file: &Path) -> String {
    let name = file.file_name().unwrap_or(file.as_os_str());
    name.to_string_lossy().into_owned()
}
