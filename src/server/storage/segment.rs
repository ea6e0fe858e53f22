//! One segment of a log: a file of record batches and its two indexes.
//!
//! Only the active segment grows; its index entries stay in memory until it is sealed. Batches are read through a
//! shared memory map, and bytes handed out that way are never truncated in place. Batches read from the file are
//! checked against their CRC-32C once per process; newly appended ones count as checked. Invalid indexes are rebuilt
//! from the batches.

mod index_lookup;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use klar_base::ids::{LeaderEpoch, Offset};
use klar_base::wall_clock::WallTime;
use klar_protocol::records::{BatchHeader, BatchView};

use super::aborted::{self, AbortedIndex};
use super::aux_files::read_file;
use super::disk::{Disk, SyncMode, replace};
use super::epochs::LeaderEpochCache;
use super::error::StorageError;
use super::format::FormatError;
use super::offset_index::{self, HeaderTimestamps, SegmentSummary};
use super::scan::{DamagedRange, FileWindow, ScanRules, scan};
use super::time_index;

/// File name extensions of a segment.
pub const LOG_EXT: &str = "log";
pub const OFFSET_INDEX_EXT: &str = "index";
pub const TIME_INDEX_EXT: &str = "timeindex";
pub const TXN_INDEX_EXT: &str = "txnindex";
/// Every file a segment may have, the records first.
pub const SEGMENT_EXTS: [&str; 4] = [LOG_EXT, OFFSET_INDEX_EXT, TIME_INDEX_EXT, TXN_INDEX_EXT];

/// How many CRC-checked byte ranges a segment remembers. Beyond this the smallest is forgotten.
const MAX_CHECKED_RANGES: usize = 16;

/// A segment's file: base offset in 20 digits, as Kafka names it.
pub fn segment_path(dir: &Path, base: Offset, extension: &str) -> PathBuf {
    dir.join(format!("{:020}.{extension}", base.0))
}

#[derive(Debug)]
pub struct Segment {
    pub summary: SegmentSummary,
    pub damaged_ranges: Vec<DamagedRange>,
    /// Nothing may be appended to such a segment.
    pub ends_in_damage: bool,
    /// When this run first appended to it.
    pub first_append_at: Option<WallTime>,
    /// When it was last appended to, if this run has done that or has asked the disk.
    pub last_write_at: Option<WallTime>,
    pub aborted: AbortedIndex,
    indexes: IndexState,
    /// The index entries in memory differ from those in the files.
    unsaved: bool,
    checked: Vec<(u64, u64)>,
    /// The end of the bytes that were handed to readers, who may still hold them.
    shared_until: u64,
}

/// Where the index entries are.
#[derive(Debug)]
enum IndexState {
    /// In files that have not been validated; the sizes of the entries are derived from the file sizes.
    Unknown {
        offset: usize,
        time: usize,
    },
    /// In validated files, with the size of the entries in each.
    Files {
        offset: usize,
        time: usize,
    },
    Memory(Box<IndexBuffers>),
}

/// Index entries in memory.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct IndexBuffers {
    pub offset: Vec<u8>,
    pub time: Vec<u8>,
    bytes_since_entry: u64,
}

/// What a segment needs to know of its log.
#[derive(Clone, Copy)]
pub struct SegmentContext<'a> {
    pub dir: &'a Path,
    pub epochs: &'a LeaderEpochCache,
    pub index_interval_bytes: u32,
}

impl IndexBuffers {
    /// Adds index entries for the batch at `position` if they are due. `summary` already includes the batch.
    fn on_batch(
        &mut self,
        position: u64,
        header: &BatchHeader,
        summary: &SegmentSummary,
        index_interval: u32,
    ) {
        if self.bytes_since_entry >= u64::from(index_interval) {
            let relative = relative_offset(summary.base, header.base_offset);
            offset_index::push(&mut self.offset, relative, position as u32);
            let latest = relative_max_timestamp_offset(summary);
            time_index::push(&mut self.time, summary.max_timestamp_ms, latest);
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry += header.total_bytes() as u64;
    }
}

/// An offset relative to the segment's base. Values from damaged files are clamped to the 2³² offsets that a segment
/// can span; index entries are only hints that are checked against the batches.
fn relative_offset(base: Offset, offset: Offset) -> u32 {
    (offset.0.saturating_sub(base.0)).clamp(0, i64::from(u32::MAX)) as u32
}

fn relative_max_timestamp_offset(summary: &SegmentSummary) -> u32 {
    relative_offset(summary.base, summary.max_timestamp_at)
}

/// Adds a batch to its segment's summary. `latest` is the max timestamp of its records, or `None` if they were not
/// read.
fn add_to_summary(summary: &mut SegmentSummary, header: &BatchHeader, latest: Option<i64>) {
    let latest_ms = latest.unwrap_or(header.max_timestamp_ms);
    if summary.bytes == 0 {
        summary.first_timestamp_ms = latest_ms;
    }
    if latest_ms > summary.max_timestamp_ms {
        summary.max_timestamp_ms = latest_ms;
        summary.max_timestamp_at = header.last_offset();
    }
    if latest.is_none() {
        summary.header_timestamps = HeaderTimestamps::Unchecked;
    } else if latest_ms != header.max_timestamp_ms
        && summary.header_timestamps == HeaderTimestamps::Correct
    {
        summary.header_timestamps = HeaderTimestamps::Wrong;
    }
    summary.has_markers |= header.is_control() && header.has_producer();
    summary.end = header.next_offset();
    summary.bytes += header.total_bytes() as u64;
}

impl Segment {
    /// A segment without a record, ready to grow.
    pub fn new(base: Offset) -> Segment {
        let mut segment = Segment::from_summary(SegmentSummary::empty(base), |_| 0);
        segment.indexes = IndexState::Memory(Box::default());
        segment
    }

    /// A segment with a known summary whose files have not been read. `len_of` returns the size of the file with an
    /// extension.
    pub fn from_summary(summary: SegmentSummary, len_of: impl Fn(&str) -> u64) -> Segment {
        let entries = |extension, footer| (len_of(extension) as usize).saturating_sub(footer);
        Segment {
            summary,
            damaged_ranges: Vec::new(),
            ends_in_damage: false,
            first_append_at: None,
            last_write_at: None,
            aborted: AbortedIndex::unscanned(summary.has_markers),
            indexes: IndexState::Unknown {
                offset: entries(OFFSET_INDEX_EXT, offset_index::FOOTER_BYTES),
                time: entries(TIME_INDEX_EXT, time_index::FOOTER_BYTES),
            },
            unsaved: false,
            checked: Vec::new(),
            shared_until: 0,
        }
    }

    pub fn path(&self, dir: &Path) -> PathBuf {
        segment_path(dir, self.summary.base, LOG_EXT)
    }

    /// Builds a segment by scanning its file. The file is not changed: the scan result says whether it must be
    /// truncated to `summary.bytes`, and why.
    pub fn from_scan(
        disk: &mut dyn Disk,
        path: &Path,
        len: u64,
        rules: &ScanRules<'_>,
        index_interval_bytes: u32,
    ) -> Result<(Segment, super::scan::ScanResult), StorageError> {
        let mut summary = SegmentSummary::empty(rules.base);
        let mut entries = IndexBuffers::default();
        let mut window = FileWindow::new(disk, path, len);
        let found = scan(&mut window, rules, |position, header, latest| {
            // After a damaged range, continue from the actual file position.
            summary.bytes = position;
            add_to_summary(&mut summary, header, latest);
            entries.on_batch(position, header, &summary, index_interval_bytes);
        })
        .map_err(StorageError::io("read", path))?;
        summary.end = found.end;
        summary.bytes = found.bytes;
        let segment = Segment {
            summary,
            damaged_ranges: found.damages.clone(),
            ends_in_damage: found.ends_in_damage,
            first_append_at: None,
            last_write_at: None,
            aborted: AbortedIndex::after_scan(summary.has_markers),
            indexes: IndexState::Memory(Box::new(entries)),
            unsaved: true,
            checked: vec![(0, found.bytes)],
            shared_until: 0,
        };
        Ok((segment, found))
    }

    /// Records a batch that was appended to the file. `latest` is the max timestamp of its records, or `None` if they
    /// were not read.
    pub fn on_append(
        &mut self,
        now: WallTime,
        header: &BatchHeader,
        latest: Option<i64>,
        index_interval_bytes: u32,
    ) {
        let position = self.summary.bytes;
        self.unsaved = true;
        self.first_append_at.get_or_insert(now);
        self.last_write_at = Some(now);
        add_to_summary(&mut self.summary, header, latest);
        self.mark_checked(position, self.summary.bytes);
        if let IndexState::Memory(entries) = &mut self.indexes {
            entries.on_batch(position, header, &self.summary, index_interval_bytes);
        }
    }

    /// Brings the index entries into memory so that the segment can grow.
    pub fn prepare_for_append(
        &mut self,
        disk: &mut dyn Disk,
        context: SegmentContext<'_>,
    ) -> Result<(), StorageError> {
        if matches!(self.indexes, IndexState::Memory(_)) {
            return Ok(());
        }
        if self.summary.bytes == 0 {
            self.indexes = IndexState::Memory(Box::default());
            return Ok(());
        }
        self.validate_indexes(disk, context)?;
        if let IndexState::Files { .. } = self.indexes {
            let entries = self.entries(disk, context)?;
            self.indexes = IndexState::Memory(Box::new(entries));
        }
        Ok(())
    }

    /// Writes the indexes with their footers. The entries leave memory if `sealed`.
    pub fn write_indexes(
        &mut self,
        disk: &mut dyn Disk,
        dir: &Path,
        sealed: bool,
    ) -> Result<(), StorageError> {
        let IndexState::Memory(entries) = &mut self.indexes else {
            return Ok(());
        };
        if !self.unsaved && !sealed {
            return Ok(());
        }
        let base = self.summary.base;
        if let AbortedIndex::Memory(list) = &self.aborted
            && self.summary.has_markers
        {
            // Write it before the offset index, whose summary says that this file exists.
            aborted::write(disk, dir, (base, self.summary.end), list)?;
        }
        if self.summary.max_timestamp_ms >= 0 {
            let latest = relative_max_timestamp_offset(&self.summary);
            time_index::push(&mut entries.time, self.summary.max_timestamp_ms, latest);
        }
        let time_path = segment_path(dir, base, TIME_INDEX_EXT);
        let time = time_index::seal(&entries.time);
        replace(disk, &time_path, &time, SyncMode::No)
            .map_err(StorageError::io("write", &time_path))?;

        let path = segment_path(dir, base, OFFSET_INDEX_EXT);
        if !self.damaged_ranges.is_empty() {
            // Without this file, the next start scans the segment, and knows of the damage before any election.
            self.unsaved = false;
            return match disk.remove(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                removed => removed.map_err(StorageError::io("remove", &path)),
            };
        }
        let offset = offset_index::seal(&entries.offset, &self.summary);
        replace(disk, &path, &offset, SyncMode::No).map_err(StorageError::io("write", &path))?;
        self.unsaved = false;
        if sealed && matches!(self.aborted, AbortedIndex::Memory(_)) {
            self.aborted = AbortedIndex::unscanned(self.summary.has_markers);
        }
        if sealed {
            self.indexes = IndexState::Files {
                offset: entries.offset.len(),
                time: entries.time.len(),
            };
        }
        Ok(())
    }

    pub fn has_unsaved_indexes(&self) -> bool {
        self.unsaved
    }

    /// Whether either index of the growing segment has no room for another entry in `limit` bytes.
    pub fn indexes_full(&self, limit: u64) -> bool {
        let IndexState::Memory(entries) = &self.indexes else {
            return false;
        };
        let full = |bytes: usize, entry: usize| bytes > 0 && (bytes + entry) as u64 > limit;
        // The time index gets one more entry when it is sealed.
        full(entries.offset.len(), offset_index::ENTRY_BYTES)
            || full(entries.time.len(), 2 * time_index::ENTRY_BYTES)
    }

    /// Validates the index files, and rebuilds the entries from the batches if they are invalid.
    fn validate_indexes(
        &mut self,
        disk: &mut dyn Disk,
        context: SegmentContext<'_>,
    ) -> Result<(), StorageError> {
        if !matches!(self.indexes, IndexState::Unknown { .. }) {
            return Ok(());
        }
        match checked_indexes(disk, context.dir, &self.summary)? {
            Some((offset, time)) => self.indexes = IndexState::Files { offset, time },
            None => self.verify(disk, context)?,
        }
        Ok(())
    }

    /// Scans the whole file to find all damage, verify timestamps and rebuild the index entries in memory. The
    /// segment's offsets and size do not change.
    pub fn verify(
        &mut self,
        disk: &mut dyn Disk,
        context: SegmentContext<'_>,
    ) -> Result<(), StorageError> {
        let path = self.path(context.dir);
        let rules = ScanRules {
            base: self.summary.base,
            recovery_point: self.summary.end,
            next_base: Some(self.summary.end),
            epochs: Some(context.epochs),
            epoch_before: LeaderEpoch::NONE,
            decompression_budget: self.decompression_budget(),
        };
        let index_interval = context.index_interval_bytes;
        let (fresh, _) =
            Segment::from_scan(disk, &path, self.summary.bytes, &rules, index_interval)?;
        self.summary = SegmentSummary {
            end: self.summary.end,
            bytes: self.summary.bytes,
            ..fresh.summary
        };
        self.indexes = fresh.indexes;
        self.unsaved = true;
        self.damaged_ranges = fresh.damaged_ranges;
        self.checked = vec![(0, self.summary.bytes)];
        Ok(())
    }

    /// Bytes from `position` on, shared with the file where the disk can.
    pub fn bytes_at(
        &mut self,
        disk: &mut dyn Disk,
        dir: &Path,
        position: u64,
        len: usize,
    ) -> Result<Bytes, StorageError> {
        let left = self.summary.bytes.saturating_sub(position);
        let len = usize::try_from(left).map_or(len, |left| left.min(len));
        if len == 0 {
            return Ok(Bytes::new());
        }
        let path = self.path(dir);
        let bytes = disk.read_shared(&path, position, len);
        let bytes = bytes.map_err(StorageError::io("read", &path))?;
        self.shared_until = self.shared_until.max(position + bytes.len() as u64);
        Ok(bytes)
    }

    /// Carries over which bytes readers may hold from the segment as it was before its truncation to `bytes`.
    pub fn inherit_shared_range(&mut self, before: &Segment, bytes: u64) {
        self.shared_until = before.shared_until.min(bytes);
    }

    /// Whether readers may hold bytes at or after `position`, so that the file must not be truncated there in place.
    pub fn is_shared_beyond(&self, position: u64) -> bool {
        self.shared_until > position
    }

    /// The byte position after the last batch or damaged range before `end`, which must be a boundary.
    pub fn byte_end_of(
        &mut self,
        disk: &mut dyn Disk,
        context: SegmentContext<'_>,
        end: Offset,
    ) -> Result<u64, StorageError> {
        let damage = self.damaged_ranges.iter().find(|damage| damage.from == end);
        if let Some(damage) = damage {
            return Ok(damage.position);
        }
        let (mut position, _) = self.batch_before(disk, context, end)?;
        let path = self.path(context.dir);
        let mut window = FileWindow::new(disk, &path, self.summary.bytes);
        loop {
            position = self
                .damage_at(position)
                .map_or(position, |d| d.end_position);
            let header = window.at(position, BatchHeader::BYTES);
            let header = header.map_err(StorageError::io("read", &path))?;
            match BatchHeader::parse(header) {
                Ok(header) if header.base_offset < end => {
                    position += header.total_bytes() as u64;
                }
                _ => return Ok(position),
            }
        }
    }

    /// Whether the CRC of the batch at `position` matches. Each byte range is checked only once.
    pub fn check_crc(&mut self, position: u64, batch: &BatchView<'_>) -> bool {
        let until = position + batch.bytes().len() as u64;
        let known = |range: &(u64, u64)| range.0 <= position && until <= range.1;
        if self.checked.iter().any(known) {
            return true;
        }
        let valid = batch.crc_ok();
        if valid {
            self.mark_checked(position, until);
        }
        valid
    }

    /// Call when the file may not contain what was written to it.
    pub fn clear_checked_ranges(&mut self) {
        self.checked.clear();
    }

    fn mark_checked(&mut self, from: u64, until: u64) {
        let touching = self.checked.iter_mut().find(|range| range.1 == from);
        match touching {
            Some(range) => range.1 = until,
            None => {
                if self.checked.len() >= MAX_CHECKED_RANGES {
                    let smallest = (0..self.checked.len())
                        .min_by_key(|n| self.checked[*n].1 - self.checked[*n].0)
                        .expect("there are ranges");
                    self.checked.swap_remove(smallest);
                }
                self.checked.push((from, until));
            }
        }
    }

    /// The damage that begins or lies at a byte position.
    pub fn damage_at(&self, position: u64) -> Option<&DamagedRange> {
        let inside =
            |damage: &&DamagedRange| (damage.position..damage.end_position).contains(&position);
        self.damaged_ranges.iter().find(inside)
    }

    /// The size of the entries in the offset index and the time index. For files that were not validated, it is derived
    /// from the file size.
    pub fn index_bytes(&self) -> (usize, usize) {
        match &self.indexes {
            IndexState::Memory(entries) => (entries.offset.len(), entries.time.len()),
            IndexState::Files { offset, time } | IndexState::Unknown { offset, time } => {
                (*offset, *time)
            }
        }
    }

    /// Call when the index files may be missing. They are rebuilt on demand.
    pub fn forget_indexes(&mut self) {
        self.indexes = IndexState::Unknown { offset: 0, time: 0 };
        self.aborted = AbortedIndex::after_scan(self.summary.has_markers);
        self.unsaved = false;
    }
}

/// The size of the entries in a segment's two index files, if both are valid and belong to it.
fn checked_indexes(
    disk: &mut dyn Disk,
    dir: &Path,
    summary: &SegmentSummary,
) -> Result<Option<(usize, usize)>, StorageError> {
    match read_summary(disk, dir, summary.base)? {
        Some((found, offset)) if found == *summary => {
            let path = segment_path(dir, summary.base, TIME_INDEX_EXT);
            let time = read_file(disk, &path)?;
            let time = time.map(|time| time_index::open(&time));
            Ok(ignore_if_damaged(time, &path)?.map(|time| (offset, time)))
        }
        _ => Ok(None),
    }
}

/// The summary in a segment's index file and the size of its entries, if the file is valid.
pub fn read_summary(
    disk: &mut dyn Disk,
    dir: &Path,
    base: Offset,
) -> Result<Option<(SegmentSummary, usize)>, StorageError> {
    let path = segment_path(dir, base, OFFSET_INDEX_EXT);
    let bytes = read_file(disk, &path)?;
    ignore_if_damaged(bytes.map(|bytes| offset_index::open(&bytes)), &path)
}

/// Treats a damaged file as absent, and a file of a newer version as an error.
pub fn ignore_if_damaged<T>(
    opened: Option<Result<T, FormatError>>,
    path: &Path,
) -> Result<Option<T>, StorageError> {
    match opened {
        Some(Ok(value)) => Ok(Some(value)),
        Some(Err(FormatError::UnknownVersion { found, known })) => {
            Err(StorageError::UnknownVersion {
                path: path.to_owned(),
                found,
                known,
            })
        }
        Some(Err(_)) | None => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Found by fuzzing: an index whose checksum is right said that the newest record lies outside its segment.
    #[test]
    fn an_offset_outside_the_segment_is_clamped() {
        assert_eq!(relative_offset(Offset(100), Offset(107)), 7);
        assert_eq!(relative_offset(Offset(100), Offset(-1)), 0);
        assert_eq!(relative_offset(Offset(0), Offset(i64::MAX)), u32::MAX);
    }
}
