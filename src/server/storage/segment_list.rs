//! The segments of one log, oldest first, and the queries that need nothing else of the log.

use std::ops::{Deref, DerefMut};
use std::path::Path;

use klar_base::ids::Offset;

use super::disk::Disk;
use super::segment::Segment;

/// A log's segments in the order of their offsets. The last one is active. It is empty only while a log is opened.
#[derive(Debug)]
pub(super) struct SegmentList(Vec<Segment>);

impl SegmentList {
    /// One empty segment that begins at `base`.
    pub fn starting_at(base: Offset) -> SegmentList {
        SegmentList(vec![Segment::new(base)])
    }

    /// Bytes of all segments.
    pub fn bytes(&self) -> u64 {
        self.iter().map(|s| s.summary.bytes).sum()
    }

    pub fn active(&self) -> &Segment {
        self.last().expect("a log has a segment")
    }

    pub fn active_mut(&mut self) -> &mut Segment {
        self.last_mut().expect("a log has a segment")
    }

    /// The index of the segment that contains `offset`.
    pub fn segment_index_for(&self, offset: Offset) -> usize {
        let after = self.partition_point(|s| s.summary.base <= offset);
        after.saturating_sub(1)
    }

    /// Writes the indexes of sealed segments that are in memory only: they were rebuilt, or could not be
    /// written when they were.
    pub fn save_indexes(&mut self, disk: &mut dyn Disk, dir: &Path) {
        let sealed = self.len() - 1;
        for segment in &mut self[..sealed] {
            // An index that cannot be written is tried again next time, and is read from memory until then.
            if segment.has_unsaved_indexes() && segment.write_indexes(disk, dir, true).is_err() {
                return;
            }
        }
    }
}

impl FromIterator<Segment> for SegmentList {
    fn from_iter<I: IntoIterator<Item = Segment>>(segments: I) -> SegmentList {
        SegmentList(Vec::from_iter(segments))
    }
}

impl Deref for SegmentList {
    type Target = Vec<Segment>;

    fn deref(&self) -> &Vec<Segment> {
        &self.0
    }
}

impl DerefMut for SegmentList {
    fn deref_mut(&mut self) -> &mut Vec<Segment> {
        &mut self.0
    }
}
