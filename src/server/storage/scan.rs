//! Classifies the bytes of a segment file as valid batches, damage, or a torn tail to truncate.
//!
//! The rules (docs/internals/storage.md, "Opening"): at or above the recovery point the log ends after the last valid batch.
//! Below it nothing is ever truncated: bytes that do not parse as the next batch form a damaged range, and reading
//! continues at the next valid batch. A batch is valid if it has format 2, its CRC-32C matches, its offsets continue
//! the log without a gap, and its leader epoch is the one in the epoch cache or not smaller than the previous one.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use klar_base::ids::{LeaderEpoch, Offset};
use klar_base::plants::{PlantedBug, is_planted};
use klar_protocol::records::{BatchError, BatchHeader, BatchView};
use thiserror::Error;

use super::disk::Disk;
use super::epochs::LeaderEpochCache;

/// Bytes read from a segment at once while scanning.
const WINDOW_BYTES: usize = 1024 * 1024;

/// Why the bytes at a position are not the next batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum ScanFault {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("its CRC-32C does not match")]
    CrcMismatch,
    #[error("found a batch at offset {found} where offset {expected} was expected")]
    OutOfOrder { expected: Offset, found: Offset },
    #[error("a batch ends before it begins or beyond its segment")]
    InvalidOffsets,
    #[error("found leader epoch {found} where {expected} was expected")]
    WrongEpoch {
        expected: LeaderEpoch,
        found: LeaderEpoch,
    },
    #[error("the file ends here")]
    Missing,
}

/// A range of a log that cannot be served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DamagedRange {
    /// First offset that is lost.
    pub from: Offset,
    /// The first offset after the damage.
    pub below: Offset,
    /// Byte position of the damage in its segment.
    pub position: u64,
    /// The byte position after the damage.
    pub end_position: u64,
    pub cause: String,
}

/// What a scan validates the batches against.
pub struct ScanRules<'a> {
    /// Offset the first batch must have.
    pub base: Offset,
    /// Offsets below were once synced: nothing there is cut.
    pub recovery_point: Offset,
    /// First offset of the next segment, if there is one.
    pub next_base: Option<Offset>,
    /// Epochs known from the checkpoint.
    pub epochs: Option<&'a LeaderEpochCache>,
    /// Epoch of the batch before this segment.
    pub epoch_before: LeaderEpoch,
    /// How many bytes may be decompressed to verify timestamps; beyond that, headers are trusted.
    pub decompression_budget: usize,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct ScanResult {
    /// One past the last offset that is there or known to be lost.
    pub end: Offset,
    /// Bytes of the file that stay.
    pub bytes: u64,
    pub damages: Vec<DamagedRange>,
    /// Set if the file continues after `bytes` with something other than a valid batch, which must be truncated.
    pub torn_tail: Option<ScanFault>,
    /// Nothing may be appended to such a file.
    pub ends_in_damage: bool,
    pub last_epoch: LeaderEpoch,
    /// Leader epochs and the first offset each was seen at.
    pub epoch_starts: Vec<(LeaderEpoch, Offset)>,
}

/// Reads a file in large pieces, at any position.
pub struct FileWindow<'a> {
    disk: &'a mut dyn Disk,
    path: PathBuf,
    len: u64,
    start: u64,
    bytes: Bytes,
}

impl<'a> FileWindow<'a> {
    /// A window over the first `len` bytes of the file.
    pub fn new(disk: &'a mut dyn Disk, path: &Path, len: u64) -> FileWindow<'a> {
        FileWindow {
            disk,
            path: path.to_owned(),
            len,
            start: 0,
            bytes: Bytes::new(),
        }
    }

    /// Bytes from `position` on: at least `want`, unless the file ends before.
    pub fn at(&mut self, position: u64, want: usize) -> io::Result<&[u8]> {
        let left = usize::try_from(self.len.saturating_sub(position)).unwrap_or(usize::MAX);
        let want = want.min(left);
        let skip = position.checked_sub(self.start);
        let have = skip.map_or(0, |skip| (self.bytes.len() as u64).saturating_sub(skip));
        if skip.is_none() || have < want as u64 {
            self.start = position;
            let read = want.max(WINDOW_BYTES).min(left);
            self.bytes = self.disk.read_at(&self.path, position, read)?;
        }
        let skip = usize::try_from(position - self.start).expect("inside the window");
        Ok(&self.bytes[skip.min(self.bytes.len())..])
    }

    /// The batch at `position`, or why there is none.
    pub fn batch(&mut self, position: u64) -> io::Result<Result<BatchView<'_>, BatchError>> {
        let header = BatchHeader::parse(self.at(position, BatchHeader::BYTES)?);
        Ok(match header {
            Ok(header) => {
                let declared = header.total_bytes();
                if declared as u64 > self.len.saturating_sub(position) {
                    return Ok(Err(BatchError::Cut {
                        have: (self.len - position) as usize,
                        need: declared,
                    }));
                }
                BatchView::first(self.at(position, declared)?)
            }
            Err(error) => Err(error),
        })
    }
}

impl ScanResult {
    fn record_epoch(&mut self, header: &BatchHeader) {
        self.last_epoch = header.leader_epoch;
        let newest = self.epoch_starts.last();
        if newest.is_none_or(|(epoch, _)| *epoch < header.leader_epoch) {
            let start = (header.leader_epoch, header.base_offset);
            self.epoch_starts.push(start);
        }
    }
}

/// Scans a whole segment file of `len` bytes; `on_batch` sees each whole batch, its position and the latest timestamp
/// of its records, `None` if they were not read.
pub fn scan(
    window: &mut FileWindow<'_>,
    rules: &ScanRules<'_>,
    mut on_batch: impl FnMut(u64, &BatchHeader, Option<i64>),
) -> io::Result<ScanResult> {
    let len = window.len;
    let mut decompression_budget = rules.decompression_budget;
    let mut found = ScanResult {
        end: rules.base,
        last_epoch: rules.epoch_before,
        ..ScanResult::default()
    };
    while found.bytes < len {
        match next_valid_batch(window, rules, &found, &mut decompression_budget)? {
            Ok((header, latest_ms)) => {
                on_batch(found.bytes, &header, latest_ms);
                found.bytes += header.total_bytes() as u64;
                found.end = header.next_offset();
                found.record_epoch(&header);
            }
            Err(fault)
                if found.end >= rules.recovery_point
                    && !is_planted(PlantedBug::TakesTornTailForDamage) =>
            {
                found.torn_tail = Some(fault);
                return Ok(found);
            }
            Err(fault) => skip_damage(window, rules, &mut found, fault)?,
        }
    }
    let due = rules.next_base.unwrap_or(rules.recovery_point);
    if found.end < due.min(rules.recovery_point) {
        mark_rest_damaged(rules, &mut found, ScanFault::Missing, len);
    }
    Ok(found)
}

/// The next batch and its max timestamp, if it is valid and continues the log.
fn next_valid_batch(
    window: &mut FileWindow<'_>,
    rules: &ScanRules<'_>,
    found: &ScanResult,
    decompression_budget: &mut usize,
) -> io::Result<Result<(BatchHeader, Option<i64>), ScanFault>> {
    let expected = found.end;
    let batch = match window.batch(found.bytes)? {
        Ok(batch) => batch,
        Err(error) => return Ok(Err(ScanFault::Batch(error))),
    };
    let checked = check_batch(&batch, rules, expected, found.last_epoch);
    Ok(checked.map(|()| {
        let latest_ms = batch.latest_timestamp(decompression_budget);
        (*batch.header(), latest_ms)
    }))
}

fn check_batch(
    batch: &BatchView<'_>,
    rules: &ScanRules<'_>,
    expected: Offset,
    epoch_before: LeaderEpoch,
) -> Result<(), ScanFault> {
    let header = batch.header();
    if header.base_offset != expected {
        return Err(ScanFault::OutOfOrder {
            expected,
            found: header.base_offset,
        });
    }
    let ends_in_order = header.last_offset_delta >= 0 && header.next_offset() > expected;
    let fits = rules
        .next_base
        .is_none_or(|next| header.next_offset() <= next);
    if !ends_in_order || !fits {
        return Err(ScanFault::InvalidOffsets);
    }
    if !batch.crc_ok() && !is_planted(PlantedBug::SkipsCrc) {
        return Err(ScanFault::CrcMismatch);
    }
    check_epoch(header.leader_epoch, expected, epoch_before, rules)
}

/// A batch must have exactly the cached epoch. The cache has no epochs before the log start.
///
/// No checksum covers this field, and a flipped bit would make the log pass for the newest one. The checkpoint is written
/// before an epoch's first batch and synced with it, so only unsynced batches can be ahead of it, after a power loss.
fn check_epoch(
    found: LeaderEpoch,
    offset: Offset,
    epoch_before: LeaderEpoch,
    rules: &ScanRules<'_>,
) -> Result<(), ScanFault> {
    let known = rules.epochs.map(|epochs| epochs.at(offset));
    let known = known.filter(|epoch| *epoch != LeaderEpoch::NONE);
    let expected = known.map_or(epoch_before, |known| known.max(epoch_before));
    if found < expected || known.is_some() && found != expected {
        Err(ScanFault::WrongEpoch { expected, found })
    } else {
        Ok(())
    }
}

/// Records a damaged range and skips to the next valid batch, if there is one.
fn skip_damage(
    window: &mut FileWindow<'_>,
    rules: &ScanRules<'_>,
    found: &mut ScanResult,
    fault: ScanFault,
) -> io::Result<()> {
    match find_batch_after_damage(window, rules, found)? {
        Some((position, base)) => {
            found.damages.push(DamagedRange {
                from: found.end,
                below: base,
                position: found.bytes,
                end_position: position,
                cause: fault.to_string(),
            });
            found.bytes = position;
            found.end = base;
        }
        None => {
            let len = window.len;
            mark_rest_damaged(rules, found, fault, len);
        }
    }
    Ok(())
}

/// Everything from here to the end of the segment is damaged.
fn mark_rest_damaged(rules: &ScanRules<'_>, found: &mut ScanResult, fault: ScanFault, len: u64) {
    let due = rules.next_base.unwrap_or(rules.recovery_point);
    let below = due.min(rules.recovery_point).max(found.end);
    if below > found.end {
        found.damages.push(DamagedRange {
            from: found.end,
            below,
            position: found.bytes,
            end_position: len,
            cause: fault.to_string(),
        });
    }
    found.end = below;
    found.bytes = len;
    found.ends_in_damage = true;
}

/// Finds the first valid batch after the damage: where the damaged batch claims to end, or else anywhere. It must begin
/// at or below the recovery point, because above it the log has no gaps.
fn find_batch_after_damage(
    window: &mut FileWindow<'_>,
    rules: &ScanRules<'_>,
    found: &ScanResult,
) -> io::Result<Option<(u64, Offset)>> {
    let declared = BatchHeader::parse(window.at(found.bytes, BatchHeader::BYTES)?);
    if let Ok(header) = declared {
        let position = found.bytes + header.total_bytes() as u64;
        if let Some(base) = resumes_at(window, rules, found, position)? {
            return Ok(Some((position, base)));
        }
    }
    let mut position = found.bytes + 1;
    while position + (BatchHeader::BYTES as u64) <= window.len {
        let candidates = next_candidate(window.at(position, BatchHeader::BYTES)?, rules, found);
        let (skip, likely) = candidates;
        position += skip;
        if likely {
            if let Some(base) = resumes_at(window, rules, found, position)? {
                return Ok(Some((position, base)));
            }
            position += 1;
        }
    }
    Ok(None)
}

/// How many bytes to skip to the first place that could begin a batch, and whether there is one.
fn next_candidate(bytes: &[u8], rules: &ScanRules<'_>, found: &ScanResult) -> (u64, bool) {
    let places = (bytes.len() + 1).saturating_sub(BatchHeader::BYTES);
    for at in 0..places {
        if bytes[at + 16] != BatchHeader::MAGIC as u8 {
            continue;
        }
        let base = i64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        if base > found.end.0 && base <= rules.recovery_point.0 {
            return (at as u64, true);
        }
    }
    // A file shorter than it should be has nothing more to offer.
    (places.max(1) as u64, false)
}

fn resumes_at(
    window: &mut FileWindow<'_>,
    rules: &ScanRules<'_>,
    found: &ScanResult,
    position: u64,
) -> io::Result<Option<Offset>> {
    if position >= window.len {
        return Ok(None);
    }
    let Ok(batch) = window.batch(position)? else {
        return Ok(None);
    };
    let base = batch.header().base_offset;
    let in_range = base > found.end && base <= rules.recovery_point;
    let whole = in_range && check_batch(&batch, rules, base, found.last_epoch).is_ok();
    Ok(whole.then_some(base))
}
