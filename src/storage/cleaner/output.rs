//! The segment that a run writes: the retained records of several segments, and fillers for removed batches.

use std::io;
use std::path::{Path, PathBuf};

use klar_base::ids::{LeaderEpoch, Offset, Time};
use klar_wire::records::{BatchHeader, filler};

use crate::aborted::{AbortedList, AbortedTransaction};
use crate::disk::Disk;
use crate::segment::Segment;

/// A segment that grows in a directory of its own.
#[derive(Debug)]
pub(super) struct Output {
    dir: PathBuf,
    pub segment: Segment,
    now: Time,
    index_interval_bytes: u32,
    /// Batches that are not written yet.
    pending: Vec<u8>,
    /// Of all batches.
    checksum: crc32fast::Hasher,
    /// Offsets at the end whose batches went.
    gone: Option<Gone>,
}

/// Neighbouring batches that went.
#[derive(Debug, Clone, Copy)]
struct Gone {
    first: Offset,
    end: Offset,
    epoch: LeaderEpoch,
}

impl Output {
    pub fn new(dir: &Path, base: Offset, now: Time, index_interval_bytes: u32) -> Output {
        Output {
            dir: dir.to_owned(),
            segment: Segment::new(base),
            now,
            index_interval_bytes,
            pending: Vec::new(),
            checksum: crc32fast::Hasher::new(),
            gone: None,
        }
    }

    /// Takes a whole batch over. `believed`: its header is known to be right about its latest record.
    pub fn keep(&mut self, batch: &[u8], believed: bool) {
        self.fill();
        self.put(batch, believed);
    }

    /// Covers the offsets of a batch that goes. What lies in one leader epoch becomes one filler, so that epochs begin
    /// where they did (D5).
    pub fn leave_out(&mut self, header: &BatchHeader) {
        if let Some(gone) = &mut self.gone
            && gone.epoch == header.leader_epoch
        {
            gone.end = header.next_offset();
            return;
        }
        self.fill();
        self.gone = Some(Gone {
            first: header.base_offset,
            end: header.next_offset(),
            epoch: header.leader_epoch,
        });
    }

    /// Lists the transaction that a marker ends which was kept, if it was aborted.
    pub fn note_aborted(&mut self, aborted: Option<AbortedTransaction>) {
        if let AbortedList::Memory(list) = &mut self.segment.aborted {
            list.extend(aborted);
        }
    }

    fn fill(&mut self) {
        if let Some(Gone { first, end, epoch }) = self.gone.take() {
            self.put(&filler(first, end, epoch), true);
        }
    }

    fn put(&mut self, batch: &[u8], believed: bool) {
        let header = BatchHeader::parse(batch).expect("it was checked or just written");
        let latest = believed.then_some(header.max_timestamp_ms);
        self.checksum.update(batch);
        self.pending.extend_from_slice(batch);
        self.segment
            .appended(self.now, &header, latest, self.index_interval_bytes);
    }

    /// Writes what it took; how many bytes.
    pub fn write(&mut self, disk: &mut dyn Disk) -> io::Result<u64> {
        let bytes = self.pending.len() as u64;
        if bytes > 0 {
            let at = self.segment.facts.bytes - bytes;
            disk.write_at(&self.segment.path(&self.dir), at, &self.pending)?;
            self.pending.clear();
        }
        Ok(bytes)
    }

    /// Writes the rest. Returns the checksum of the whole file.
    pub fn finish(&mut self, disk: &mut dyn Disk) -> io::Result<u32> {
        self.fill();
        self.write(disk)?;
        Ok(self.checksum.clone().finalize())
    }
}
