//! Reading: whole batches from an offset on.
//!
//! Recent offsets are read from memory, others from one segment's file. Bytes are returned as stored; each batch is
//! checked against its CRC-32C the first time it is read back from a file.

use bytes::Bytes;
use klar_base::ids::{LeaderEpoch, Offset};
use klar_protocol::records::{BatchHeader, BatchView, batches};

use super::disk::Disk;
use super::error::{ReadError, StorageError};
use super::log::{Log, LogNotice};
use super::scan::DamagedRange;
use super::segment::{Segment, SegmentContext};
use super::tail::TailCache;

/// Bytes read at once to find a batch.
const READ_AHEAD_BYTES: usize = 16 * 1024;

/// A batch and its location on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocatedBatch {
    pub header: BatchHeader,
    /// First offset of its segment: names the file.
    pub segment: Offset,
    /// Byte position in the file.
    pub position: u64,
    /// The whole batch, as it lies in the file now.
    pub bytes: Bytes,
    pub crc_ok: bool,
}

/// The offsets and size limit of a read.
#[derive(Clone, Copy)]
struct ReadLimits {
    from: Offset,
    below: Offset,
    max_bytes: usize,
    at_least_one: bool,
}

/// The result of reading from one segment.
enum SegmentRead {
    Bytes(Bytes),
    /// Nothing below the limit, or the first batch is too large.
    Empty,
    /// The bytes are not the expected batch.
    Invalid,
}

impl Log {
    /// Reads whole batches, starting with the one that contains `from`, while they end at or below `below` and fit
    /// `max_bytes` (the first may be larger if `at_least_one`). The result is empty at the log end. It stops before a
    /// damaged range; a read inside one returns an error with the next readable offset.
    pub fn read(
        &mut self,
        disk: &mut dyn Disk,
        from: Offset,
        below: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<Vec<Bytes>, ReadError> {
        let (start, end) = (self.log_start, self.log_end());
        if !(start..=end).contains(&from) {
            let offset = from;
            return Err(ReadError::OutOfRange { offset, start, end });
        }
        if from >= below.min(end) {
            return Ok(Vec::new());
        }
        self.check_damage(from)?;
        let limits = ReadLimits {
            from,
            below,
            max_bytes,
            at_least_one,
        };
        if let Some(found) = self.tail.read_tail(limits, end) {
            return Ok(found);
        }
        // A segment may end before the next one's first offset only where damage was found.
        let holds = |n: &usize| self.segments[*n].summary.end > from;
        let Some(n) = (self.segments.segment_index_for(from)..self.segments.len()).find(holds)
        else {
            return Ok(Vec::new());
        };
        match self.read_segment(disk, n, limits)? {
            SegmentRead::Bytes(bytes) => Ok(vec![bytes]),
            SegmentRead::Empty | SegmentRead::Invalid => Ok(Vec::new()),
        }
    }

    fn check_damage(&self, offset: Offset) -> Result<(), ReadError> {
        let segment = &self.segments[self.segments.segment_index_for(offset)];
        let inside = |damage: &&DamagedRange| (damage.from..damage.below).contains(&offset);
        match segment.damaged_ranges.iter().chain(&self.gaps).find(inside) {
            None => Ok(()),
            Some(damage) => Err(ReadError::Corrupt {
                from: damage.from,
                below: damage.below,
                cause: damage.cause.clone(),
            }),
        }
    }

    /// Reads from one segment. If the bytes are invalid, scans the segment for damage and tries again.
    fn read_segment(
        &mut self,
        disk: &mut dyn Disk,
        n: usize,
        limits: ReadLimits,
    ) -> Result<SegmentRead, ReadError> {
        let piece = self.with_segment(n, |segment, context| {
            read_batches(segment, disk, context, limits)
        })?;
        if !matches!(piece, SegmentRead::Invalid) {
            return Ok(piece);
        }
        self.verify_segment(disk, n)?;
        self.check_damage(limits.from)?;
        let again = self.with_segment(n, |segment, context| {
            read_batches(segment, disk, context, limits)
        })?;
        match again {
            SegmentRead::Invalid => Err(ReadError::Corrupt {
                from: limits.from,
                below: limits.from + 1,
                cause: "the file changes while it is read".to_owned(),
            }),
            piece => Ok(piece),
        }
    }

    /// Scans a whole segment and reports newly found damage.
    pub(super) fn verify_segment(
        &mut self,
        disk: &mut dyn Disk,
        n: usize,
    ) -> Result<(), StorageError> {
        let known = self.segments[n].damaged_ranges.clone();
        self.with_segment(n, |segment, context| segment.verify(disk, context))?;
        let found = self.segments[n].damaged_ranges.iter();
        let fresh = found.filter(|damage| !known.contains(damage));
        let notices: Vec<LogNotice> = fresh
            .map(|damage| LogNotice::Damaged {
                from: damage.from,
                below: damage.below,
                cause: damage.cause.clone(),
            })
            .collect();
        self.notices.extend(notices);
        Ok(())
    }

    /// The batch that contains `offset`, with its location; `None` outside the log. It is always read from the file,
    /// because the caller wants to see what is on disk.
    pub fn batch_at(
        &mut self,
        disk: &mut dyn Disk,
        offset: Offset,
    ) -> Result<Option<LocatedBatch>, ReadError> {
        if offset < self.log_start || offset >= self.log_end() {
            return Ok(None);
        }
        self.check_damage(offset)?;
        let n = self.segments.segment_index_for(offset);
        let end = self.log_end();
        let limits = ReadLimits {
            from: offset,
            below: end,
            max_bytes: 0,
            at_least_one: true,
        };
        let SegmentRead::Bytes(bytes) = self.read_segment(disk, n, limits)? else {
            return Ok(None);
        };
        let base = self.segments[n].summary.base;
        let position = self.with_segment(n, |segment, context| {
            locate_batch(segment, disk, context, offset)
        })?;
        let (Some((position, _)), Ok(batch)) = (position, BatchView::first(&bytes)) else {
            return Ok(None);
        };
        Ok(Some(LocatedBatch {
            header: *batch.header(),
            segment: base,
            position,
            crc_ok: batch.crc_ok(),
            bytes: bytes.clone(),
        }))
    }

    /// Index entries of the segment that begins at `base`: (offset, position) and (timestamp, offset).
    pub fn index_entries(
        &mut self,
        disk: &mut dyn Disk,
        base: Offset,
    ) -> Result<IndexEntries, StorageError> {
        let Some(n) = self.segments.iter().position(|s| s.summary.base == base) else {
            return Ok(IndexEntries::default());
        };
        let entries = self.with_segment(n, |segment, context| segment.entries(disk, context))?;
        let offsets = 0..super::offset_index::count(&entries.offset);
        let times = 0..super::time_index::count(&entries.time);
        Ok((
            offsets
                .map(|n| super::offset_index::entry(&entries.offset, n))
                .map(|(relative, at)| (base + i64::from(relative), u64::from(at)))
                .collect(),
            times
                .map(|n| super::time_index::entry(&entries.time, n))
                .map(|(timestamp, relative)| (timestamp, base + i64::from(relative)))
                .collect(),
        ))
    }

    /// Calls `visit` with each batch from the one that contains `from` up to `below`, skipping damage.
    pub(super) fn for_each_batch(
        &mut self,
        disk: &mut dyn Disk,
        from: Offset,
        below: Offset,
        mut visit: impl FnMut(&BatchView<'_>),
    ) -> Result<(), StorageError> {
        // Records below the log start may still be in the files, and are read too.
        let log_start = self.log_start;
        self.log_start = log_start.min(from);
        let walked = self.visit_batches(disk, from, below, &mut visit);
        self.log_start = log_start;
        walked
    }

    fn visit_batches(
        &mut self,
        disk: &mut dyn Disk,
        from: Offset,
        below: Offset,
        visit: &mut impl FnMut(&BatchView<'_>),
    ) -> Result<(), StorageError> {
        let mut at = from;
        while at < below {
            match self.read(disk, at, below, WALK_BYTES, true) {
                Ok(found) if found.is_empty() => return Ok(()),
                Ok(found) => {
                    for piece in &found {
                        for batch in batches(piece).flatten() {
                            visit(&batch);
                            at = batch.header().next_offset();
                        }
                    }
                }
                Err(ReadError::Corrupt { below, .. }) => at = below,
                Err(ReadError::OutOfRange { .. }) => return Ok(()),
                Err(ReadError::Storage(error)) => return Err(error),
            }
        }
        Ok(())
    }
}

impl TailCache {
    fn read_tail(&self, limits: ReadLimits, log_end: Offset) -> Option<Vec<Bytes>> {
        let cached = self.batches_from(limits.from)?;
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut cached = cached.peekable();
        while let Some((_, batch)) = cached.next() {
            let end = cached.peek().map_or(log_end, |(base, _)| *base);
            let first = found.is_empty() && limits.at_least_one;
            if end > limits.below || bytes + batch.len() > limits.max_bytes && !first {
                break;
            }
            bytes += batch.len();
            found.push(batch.clone());
        }
        Some(found)
    }
}

/// Offset index entries (offset, position) and time index entries (timestamp in milliseconds, offset).
pub type IndexEntries = (Vec<(Offset, u64)>, Vec<(i64, Offset)>);

/// Bytes walked over at once.
const WALK_BYTES: usize = 1024 * 1024;

/// Reads consecutive batches of one segment as one slice.
fn read_batches(
    segment: &mut Segment,
    disk: &mut dyn Disk,
    context: SegmentContext<'_>,
    limits: ReadLimits,
) -> Result<SegmentRead, StorageError> {
    let Some((start, first)) = locate_batch(segment, disk, context, limits.from)? else {
        return Ok(SegmentRead::Invalid);
    };
    // Once a response is full, each further partition of the request ends here. Its batch is validated when it is sent.
    if first.total_bytes() > limits.max_bytes && !limits.at_least_one {
        return Ok(SegmentRead::Empty);
    }

    let len = limits.max_bytes.max(first.total_bytes());
    let bytes = segment.bytes_at(disk, context.dir, start, len)?;
    let mut taken = 0;
    let mut expected = first.base_offset;
    while taken < bytes.len() {
        let position = start + taken as u64;
        if segment.damage_at(position).is_some() {
            break;
        }
        let batch = match BatchView::first(&bytes[taken..]) {
            Ok(batch) => batch,
            Err(_) if taken > 0 => break,
            Err(_) => return Ok(SegmentRead::Invalid),
        };
        let header = batch.header();
        let known = context.epochs.at(expected);
        let of_epoch = known == LeaderEpoch::NONE || known == header.leader_epoch;
        let ordered = header.base_offset == expected && header.next_offset() > expected;
        // A header is trusted only after its batch has been validated.
        if !ordered || !of_epoch || !segment.check_crc(position, &batch) {
            if taken == 0 {
                return Ok(SegmentRead::Invalid);
            }
            break;
        }
        let fits = taken + batch.bytes().len() <= limits.max_bytes;
        if header.next_offset() > limits.below || !(fits || taken == 0 && limits.at_least_one) {
            break;
        }
        expected = header.next_offset();
        taken += batch.bytes().len();
    }
    match taken {
        0 => Ok(SegmentRead::Empty),
        taken => Ok(SegmentRead::Bytes(bytes.slice(..taken))),
    }
}

/// The position and header of the batch that contains `offset`; `None` if an invalid header precedes it.
fn locate_batch(
    segment: &mut Segment,
    disk: &mut dyn Disk,
    context: SegmentContext<'_>,
    offset: Offset,
) -> Result<Option<(u64, BatchHeader)>, StorageError> {
    let (mut position, mut expected) = segment.batch_before(disk, context, offset)?;
    let mut chunk = Bytes::new();
    let mut chunk_at = position;
    loop {
        if let Some(damage) = segment.damage_at(position) {
            (position, expected) = (damage.end_position, damage.below);
        }
        let skip = usize::try_from(position - chunk_at).unwrap_or(usize::MAX);
        if chunk.len() < skip.saturating_add(BatchHeader::BYTES) {
            let ahead = READ_AHEAD_BYTES;
            chunk = segment.bytes_at(disk, context.dir, position, ahead)?;
            chunk_at = position;
        }
        let header = &chunk[usize::try_from(position - chunk_at).unwrap_or(0)..];
        let Ok(header) = BatchHeader::parse(header) else {
            return Ok(None);
        };
        if header.base_offset != expected || expected > offset || header.next_offset() <= expected {
            return Ok(None);
        }
        if header.next_offset() > offset {
            return Ok(Some((position, header)));
        }
        position += header.total_bytes() as u64;
        expected = header.next_offset();
    }
}
