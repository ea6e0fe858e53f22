//! Reads the offsets and size of a log whose broker is down.
//!
//! It never writes or repairs. `recovery` decides what happens to a damaged end at the next start; here a log ends with
//! its last whole batch.

use std::io;
use std::path::Path;

use klar_base::ids::Offset;

use super::disk::{Disk, read_whole};
use super::format::{self, FieldReader};
use super::log::LOG_START_FILE;
use super::retention::offset_from_file_name;
use super::scan::FileWindow;
use super::segment::{LOG_EXT, segment_path};

/// Where a log begins and ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogExtent {
    pub log_start: Offset,
    pub log_end: Offset,
    /// The total size of its segments.
    pub bytes: u64,
}

/// Reads the extent of the log in `dir`.
///
/// # Errors
/// The directory or its newest segment cannot be read.
pub fn read_log_extent(disk: &mut dyn Disk, dir: &Path) -> io::Result<LogExtent> {
    let entries = disk.list(dir)?;
    let mut bases: Vec<Offset> = entries
        .iter()
        .filter_map(|entry| offset_from_file_name(&entry.name, LOG_EXT))
        .collect();
    bases.sort_unstable();
    let mut found = LogExtent {
        log_start: bases.first().copied().unwrap_or(Offset::ZERO),
        log_end: Offset::ZERO,
        bytes: 0,
    };
    for base in &bases {
        found.bytes += disk.len(&segment_path(dir, *base, LOG_EXT))?;
    }
    if let Some(newest) = bases.last() {
        found.log_end = segment_end(disk, dir, *newest)?;
    }
    if let Some(moved) = checkpointed_start(disk, dir)? {
        found.log_start = found.log_start.max(moved);
        found.log_end = found.log_end.max(moved);
    }
    Ok(found)
}

/// One past the last offset of a segment's whole batches.
fn segment_end(disk: &mut dyn Disk, dir: &Path, base: Offset) -> io::Result<Offset> {
    let path = segment_path(dir, base, LOG_EXT);
    let len = disk.len(&path)?;
    let mut window = FileWindow::new(disk, &path, len);
    let (mut position, mut end) = (0, base);
    while position < len {
        let Ok(batch) = window.batch(position)? else {
            break;
        };
        let header = batch.header();
        if !batch.crc_ok() || header.base_offset < end {
            break;
        }
        position += header.total_bytes() as u64;
        end = header.next_offset();
    }
    Ok(end)
}

/// Where the log begins if its start was moved.
fn checkpointed_start(disk: &mut dyn Disk, dir: &Path) -> io::Result<Option<Offset>> {
    let bytes = read_whole(disk, &dir.join(LOG_START_FILE))?;
    let start = bytes.and_then(|bytes| {
        let body = format::open(format::MAGIC_LOG_START, &bytes).ok()?;
        FieldReader::new(body).i64().ok()
    });
    Ok(start.map(Offset))
}

#[cfg(test)]
mod tests {
    use klar_protocol::records::BatchBuilder;

    use super::*;
    use crate::disk::{SyncMode, replace};
    use crate::{MemoryDisk, format};

    #[test]
    fn a_log_ends_with_its_last_whole_batch_and_nothing_is_touched() {
        let mut disk = MemoryDisk::default();
        let dir = Path::new("/t-0");
        disk.create_dir_all(dir).unwrap();
        let none = read_log_extent(&mut disk, dir).unwrap();
        assert_eq!((none.log_start, none.log_end), (Offset(0), Offset(0)));
        let mut batch = BatchBuilder::new();
        batch.push(1, None, Some(b"v"), &[]);
        batch.push(2, None, Some(b"w"), &[]);
        let batch = batch.build().unwrap();
        let path = segment_path(dir, Offset(0), LOG_EXT);
        disk.write_at(&path, 0, &batch).unwrap();
        disk.write_at(&path, batch.len() as u64, &batch[..30])
            .unwrap();
        let torn = read_log_extent(&mut disk, dir).unwrap();
        assert_eq!((torn.log_start, torn.log_end), (Offset(0), Offset(2)));
        assert_eq!(torn.bytes, batch.len() as u64 + 30);
        let start = format::seal(format::MAGIC_LOG_START, &1i64.to_be_bytes());
        replace(&mut disk, &dir.join(LOG_START_FILE), &start, SyncMode::Yes).unwrap();
        assert_eq!(
            read_log_extent(&mut disk, dir).unwrap().log_start,
            Offset(1)
        );
    }
}
