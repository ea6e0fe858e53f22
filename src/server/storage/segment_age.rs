//! Determines the age of a segment's records, for time-based retention and timestamp lookups.
//!
//! A batch header holds the max timestamp of its records. Leaders correct it, but segments written by an older klar may
//! contain wrong values. Such a segment is scanned once, when its age is first needed. Records without a timestamp are
//! as old as the last write to their segment, as in Apache Kafka.

use klar_base::wall_clock::WallTime;

use super::disk::Disk;
use super::error::StorageError;
use super::log::Log;
use super::offset_index::HeaderTimestamps;
use super::segment::Segment;

/// The most segment bytes that one request or retention tick scans to verify timestamps; the broker is blocked
/// meanwhile. The headers of a larger segment are trusted.
pub const MAX_TIMESTAMP_SCAN_BYTES: u64 = 64 * 1024 * 1024;

/// Compressed records are decompressed up to this multiple of their segment's size.
const MAX_EXPANSION: u64 = 16;

impl Segment {
    /// How many bytes a scan of the segment may decompress: 0 if its header timestamps are correct.
    pub fn decompression_budget(&self) -> usize {
        let max_bytes = self.summary.bytes.saturating_mul(MAX_EXPANSION);
        match self.summary.header_timestamps {
            HeaderTimestamps::Correct => 0,
            HeaderTimestamps::Unchecked | HeaderTimestamps::Wrong => {
                usize::try_from(max_bytes).unwrap_or(usize::MAX)
            }
        }
    }

    /// Whether the header timestamps have not been compared with the records yet.
    fn has_unchecked_timestamps(&self) -> bool {
        self.summary.header_timestamps == HeaderTimestamps::Unchecked && self.summary.bytes > 0
    }

    /// When its latest record was written, milliseconds; `None` if that is not known yet.
    pub fn latest_ms(&self) -> Option<i64> {
        match self.summary.max_timestamp_ms {
            ..0 => self.last_write_at.map(WallTime::as_ms),
            latest_ms => Some(latest_ms),
        }
    }

    /// Whether all of its records are older than `cutoff_ms`.
    pub fn is_older_than(&self, cutoff_ms: i64) -> bool {
        !self.has_unchecked_timestamps()
            && self.latest_ms().is_some_and(|latest| latest < cutoff_ms)
    }
}

impl Log {
    /// Verifies a segment's timestamps against its records, unless that was done. A segment larger than the remaining
    /// budget `bytes` exhausts the budget and is not read.
    pub(super) fn verify_timestamps(
        &mut self,
        disk: &mut dyn Disk,
        n: usize,
        bytes: &mut u64,
    ) -> Result<(), StorageError> {
        if !self.segments[n].has_unchecked_timestamps() {
            return Ok(());
        }
        let size = self.segments[n].summary.bytes;
        if size <= MAX_TIMESTAMP_SCAN_BYTES {
            if size > *bytes {
                *bytes = 0;
                return Ok(());
            }
            *bytes -= size;
            self.verify_segment(disk, n)?;
        }
        let times = &mut self.segments[n].summary.header_timestamps;
        if *times == HeaderTimestamps::Unchecked {
            // The segment is too large or does not decompress, so another scan would not help.
            *times = HeaderTimestamps::Correct;
        }
        Ok(())
    }

    /// Determines the age of the oldest segments, as long as they may be older than `cutoff_ms` and the budget `bytes`
    /// lasts.
    pub(super) fn resolve_segment_ages(
        &mut self,
        disk: &mut dyn Disk,
        now: WallTime,
        cutoff_ms: i64,
        bytes: &mut u64,
    ) -> Result<(), StorageError> {
        for n in 0..self.segments.len() {
            let facts = &self.segments[n].summary;
            // A header timestamp in the future does not count as young: it might never expire.
            let young = (cutoff_ms..=now.as_ms()).contains(&facts.max_timestamp_ms);
            if young || facts.bytes == 0 {
                break;
            }
            self.verify_timestamps(disk, n, bytes)?;
            let segment = &mut self.segments[n];
            if segment.summary.max_timestamp_ms < 0 && segment.last_write_at.is_none() {
                // If the disk has no modification time, the age counts from now.
                let written = disk.modified_at(&segment.path(&self.dir));
                segment.last_write_at = Some(written.ok().flatten().unwrap_or(now));
            }
            if !segment.is_older_than(cutoff_ms) {
                break;
            }
        }
        Ok(())
    }
}
