//! A segment's offsets and sizes, as reported in a cluster snapshot.

use klar_base::ids::Offset;

use super::offset_index;
use super::segment::Segment;
use super::time_index;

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
    pub fn state(&self, active: bool) -> SegmentState {
        let (offset, time) = self.index_bytes();
        SegmentState {
            base_offset: self.summary.base,
            end_offset: self.summary.end,
            bytes: self.summary.bytes,
            index_entries: (offset / offset_index::ENTRY_BYTES) as u32,
            index_bytes: offset as u64,
            time_index_entries: (time / time_index::ENTRY_BYTES) as u32,
            time_index_bytes: time as u64,
            max_timestamp_ms: self.summary.max_timestamp_ms,
            active,
        }
    }
}
