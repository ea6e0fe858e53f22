//! How old a segment's records are. Retention by age and searches for a time need to know it.
//!
//! The headers of batches hold their records' max timestamp. Leaders correct them, but segments that an older klar stored
//! may hold some that are wrong. Such a segment is read through once, when its age is about to matter. Records without a
//! timestamp are as old as the last write to their segment, as in Apache Kafka.

use klar_base::ids::Time;

use super::disk::Disk;
use super::error::StorageError;
use super::log::Log;
use super::offset_index::HeaderTimes;
use super::segment::Segment;

/// Bytes of segments that one request or one tick of retention reads through at most, to learn how old their records
/// are: the broker does nothing else meanwhile. The headers of a segment that is larger are believed.
pub const LEARN_BYTES: u64 = 64 * 1024 * 1024;

/// Compressed records are unpacked up to this many times the size of their segment.
const MOST_EXPANSION: u64 = 16;

impl Segment {
    /// Bytes of compressed records to unpack where the segment is scanned: none if their headers are right.
    pub fn unpack_bytes(&self) -> usize {
        let most = self.facts.bytes.saturating_mul(MOST_EXPANSION);
        match self.facts.header_times {
            HeaderTimes::Right => 0,
            HeaderTimes::Unchecked | HeaderTimes::Wrong => {
                usize::try_from(most).unwrap_or(usize::MAX)
            }
        }
    }

    /// Whether nobody has compared the headers with the records yet.
    fn is_unchecked(&self) -> bool {
        self.facts.header_times == HeaderTimes::Unchecked && self.facts.bytes > 0
    }

    /// When its latest record was written, milliseconds; `None` if that is not known yet.
    pub fn latest_ms(&self) -> Option<i64> {
        match self.facts.max_timestamp_ms {
            ..0 => self.written.map(Time::as_ms),
            latest_ms => Some(latest_ms),
        }
    }

    /// Whether all of it is older than a moment.
    pub fn is_before(&self, moment_ms: i64) -> bool {
        !self.is_unchecked() && self.latest_ms().is_some_and(|latest| latest < moment_ms)
    }
}

impl Log {
    /// Reads a segment's times from its records, unless they are known. A segment larger than the `bytes` that are left
    /// uses them up and stays unread.
    pub(super) fn learn_times(
        &mut self,
        disk: &mut dyn Disk,
        n: usize,
        bytes: &mut u64,
    ) -> Result<(), StorageError> {
        if !self.segments[n].is_unchecked() {
            return Ok(());
        }
        let size = self.segments[n].facts.bytes;
        if size <= LEARN_BYTES {
            if size > *bytes {
                *bytes = 0;
                return Ok(());
            }
            *bytes -= size;
            self.examine_segment(disk, n)?;
        }
        let times = &mut self.segments[n].facts.header_times;
        if *times == HeaderTimes::Unchecked {
            // Too large, or records that do not unpack: no second look would say more.
            *times = HeaderTimes::Right;
        }
        Ok(())
    }

    /// Learns how old the first segments are, as far as they may have been written before a moment and `bytes` suffice.
    pub(super) fn learn_ages(
        &mut self,
        disk: &mut dyn Disk,
        now: Time,
        moment_ms: i64,
        bytes: &mut u64,
    ) -> Result<(), StorageError> {
        for n in 0..self.segments.len() {
            let facts = &self.segments[n].facts;
            // A header that says more than the present cannot be waited for.
            let young = (moment_ms..=now.as_ms()).contains(&facts.max_timestamp_ms);
            if young || facts.bytes == 0 {
                break;
            }
            self.learn_times(disk, n, bytes)?;
            let segment = &mut self.segments[n];
            if segment.facts.max_timestamp_ms < 0 && segment.written.is_none() {
                // A disk that does not know counts from this first look on.
                let written = disk.written_at(&segment.path(&self.dir));
                segment.written = Some(written.ok().flatten().unwrap_or(now));
            }
            if !segment.is_before(moment_ms) {
                break;
            }
        }
        Ok(())
    }
}
