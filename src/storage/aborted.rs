//! The aborted transactions whose markers lie in one segment: what readers of committed records leave out.
//!
//! In memory while the segment grows, then in a file beside it. The file says where the segment ended when it was written:
//! one that does not fit, or is damaged or missing, counts as lost and is rebuilt from the batches.

use std::path::Path;

use klar_base::ids::{Offset, ProducerId};

use super::beside::read_file;
use super::disk::{Disk, Synced, replace};
use super::error::StorageError;
use super::format::{self, Fields, FormatError};
use super::segment::{ABORTED, file, known_version};

/// Aborted transactions in one segment: a segment that has so many is followed by a new one, so that memory holds no more
/// for any log.
pub const ABORTED_IN_SEGMENT: usize = 65_536;

/// Bytes of an entry.
const ENTRY_BYTES: usize = 32;

/// A transaction that was aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer: ProducerId,
    pub first: Offset,
    pub marker: Offset,
    /// No transaction that was aborted later begins before this.
    pub last_stable: Offset,
}

/// Where a segment's aborted transactions are.
#[derive(Debug)]
pub enum AbortedList {
    /// By their markers.
    Memory(Vec<AbortedTransaction>),
    /// In the file beside the segment, which may not be right.
    File,
    /// They have to be looked for in the batches.
    Lost,
}

impl AbortedList {
    /// Of a segment that nobody looked at.
    pub fn unknown(has_markers: bool) -> AbortedList {
        if has_markers {
            AbortedList::File
        } else {
            AbortedList::Memory(Vec::new())
        }
    }

    /// Of a segment whose batches were just read, and none of its markers.
    pub fn unread(has_markers: bool) -> AbortedList {
        if has_markers {
            AbortedList::Lost
        } else {
            AbortedList::Memory(Vec::new())
        }
    }

    pub fn is_full(&self) -> bool {
        matches!(self, AbortedList::Memory(list) if list.len() >= ABORTED_IN_SEGMENT)
    }
}

/// Adds those that have a record before `below` and their marker at `from` or later. Returns whether no later segment can
/// have more.
pub fn collect(
    list: &[AbortedTransaction],
    (from, below): (Offset, Offset),
    found: &mut Vec<AbortedTransaction>,
) -> bool {
    let first = list.partition_point(|aborted| aborted.marker < from);
    for aborted in &list[first..] {
        if aborted.first < below {
            found.push(*aborted);
        }
        if aborted.last_stable >= below {
            return true;
        }
    }
    false
}

/// Writes the file beside the segment that begins at `base` and ends at `end`.
pub fn write(
    disk: &mut dyn Disk,
    dir: &Path,
    (base, end): (Offset, Offset),
    list: &[AbortedTransaction],
) -> Result<(), StorageError> {
    let path = file(dir, base, ABORTED);
    let sealed = format::seal(format::MAGIC_ABORTED, &encoded(end, list));
    replace(disk, &path, &sealed, Synced::No).map_err(StorageError::io("write", &path))
}

/// Reads the file beside the segment that begins at `base`; `None` if it does not fit one that ends at `end`.
pub fn read(
    disk: &mut dyn Disk,
    dir: &Path,
    (base, end): (Offset, Offset),
) -> Result<Option<Vec<AbortedTransaction>>, StorageError> {
    let path = file(dir, base, ABORTED);
    let bytes = read_file(disk, &path)?;
    let opened = known_version(bytes.map(|bytes| open(&bytes)), &path)?;
    Ok(opened.filter(|(at, _)| *at == end).map(|(_, list)| list))
}

fn encoded(end: Offset, list: &[AbortedTransaction]) -> Vec<u8> {
    let mut body = Vec::with_capacity(8 + list.len() * ENTRY_BYTES);
    body.extend_from_slice(&end.0.to_be_bytes());
    for aborted in list {
        body.extend_from_slice(&aborted.producer.0.to_be_bytes());
        body.extend_from_slice(&aborted.first.0.to_be_bytes());
        body.extend_from_slice(&aborted.marker.0.to_be_bytes());
        body.extend_from_slice(&aborted.last_stable.0.to_be_bytes());
    }
    body
}

/// Where the segment ended, and its aborted transactions.
pub fn open(file: &[u8]) -> Result<(Offset, Vec<AbortedTransaction>), FormatError> {
    let body = format::open(format::MAGIC_ABORTED, file)?;
    let mut fields = Fields::new(body);
    let end = Offset(fields.i64()?);
    let mut list: Vec<AbortedTransaction> = Vec::with_capacity(body.len() / ENTRY_BYTES);
    while !fields.is_empty() {
        let aborted = AbortedTransaction {
            producer: ProducerId(fields.i64()?),
            first: Offset(fields.i64()?),
            marker: Offset(fields.i64()?),
            last_stable: Offset(fields.i64()?),
        };
        let grows = list.last().is_none_or(|last| last.marker < aborted.marker);
        if !grows || aborted.first >= aborted.marker || aborted.marker >= end {
            return Err(FormatError::Value);
        }
        list.push(aborted);
    }
    Ok((end, list))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn aborted(producer: i64, first: i64, marker: i64, last_stable: i64) -> AbortedTransaction {
        AbortedTransaction {
            producer: ProducerId(producer),
            first: Offset(first),
            marker: Offset(marker),
            last_stable: Offset(last_stable),
        }
    }

    #[test]
    fn those_are_found_that_overlap_a_range() {
        let list = [
            aborted(1, 0, 10, 5),
            aborted(2, 5, 20, 21),
            aborted(3, 30, 40, 41),
        ];
        for (from, below, due, complete) in [
            (0, 1, &[1][..], true),
            (0, 6, &[1, 2], true),
            (11, 12, &[2], true),
            (11, 31, &[2, 3], true),
            (21, 30, &[], true),
            (21, 50, &[3], false),
            (41, 50, &[], false),
        ] {
            let mut found = Vec::new();
            let range = (Offset(from), Offset(below));
            assert_eq!(collect(&list, range, &mut found), complete, "{range:?}");
            let found: Vec<i64> = found.iter().map(|one| one.producer.0).collect();
            assert_eq!(found, due, "{range:?}");
        }
    }

    #[test]
    fn a_file_is_read_back_and_refused_once_it_is_damaged() {
        let list = vec![aborted(1, 0, 10, 5), aborted(2, 5, 20, 21)];
        let file = format::seal(format::MAGIC_ABORTED, &encoded(Offset(30), &list));
        assert_eq!(open(&file), Ok((Offset(30), list.clone())));
        for len in 0..file.len() {
            assert!(open(&file[..len]).is_err(), "cut to {len}");
        }
        let early = format::seal(format::MAGIC_ABORTED, &encoded(Offset(20), &list));
        assert_eq!(open(&early), Err(FormatError::Value));
    }
}
