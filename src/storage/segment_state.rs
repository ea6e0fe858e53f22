//! What a picture shows of a segment.

use klar_base::ids::Offset;

use super::offset_index;
use super::segment::Segment;
use super::time_index;

/// A segment in numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentState {
    pub base_offset: Offset,
    pub end_offset: Offset,
    pub bytes: u64,
    pub index_entries: u32,
    pub index_bytes: u64,
    pub time_index_entries: u32,
    pub time_index_bytes: u64,
    pub max_timestamp_ms: i64,
    pub active: bool,
}

impl Segment {
    /// What a picture shows.
    pub fn state(&self, active: bool) -> SegmentState {
        let (offset, time) = self.index_bytes();
        SegmentState {
            base_offset: self.facts.base,
            end_offset: self.facts.end,
            bytes: self.facts.bytes,
            index_entries: (offset / offset_index::ENTRY_BYTES) as u32,
            index_bytes: offset as u64,
            time_index_entries: (time / time_index::ENTRY_BYTES) as u32,
            time_index_bytes: time as u64,
            max_timestamp_ms: self.facts.max_timestamp_ms,
            active,
        }
    }
}
