//! Looks up offsets and timestamps in a segment's indexes, which are in memory or in files.

use klar_base::ids::Offset;

use super::{
    IndexBuffers, IndexState, OFFSET_INDEX_EXT, Segment, SegmentContext, TIME_INDEX_EXT,
    relative_offset, segment_path,
};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::offset_index;
use crate::time_index;

impl Segment {
    /// All index entries.
    pub fn entries(
        &mut self,
        disk: &mut dyn Disk,
        context: SegmentContext<'_>,
    ) -> Result<IndexBuffers, StorageError> {
        self.validate_indexes(disk, context)?;
        let (offset, time) = match &self.indexes {
            IndexState::Memory(entries) => return Ok((**entries).clone()),
            IndexState::Files { offset, time } => (*offset, *time),
            IndexState::Unknown { .. } => (0, 0),
        };
        let mut read = |extension, len| {
            let path = segment_path(context.dir, self.summary.base, extension);
            let bytes = disk.read_shared(&path, 0, len);
            bytes.map_err(StorageError::io("read", &path))
        };
        Ok(IndexBuffers {
            offset: read(OFFSET_INDEX_EXT, offset)?.to_vec(),
            time: read(TIME_INDEX_EXT, time)?.to_vec(),
            bytes_since_entry: 0,
        })
    }

    /// An indexed batch at or before `offset`: its byte position and its first offset.
    pub fn batch_before(
        &mut self,
        disk: &mut dyn Disk,
        context: SegmentContext<'_>,
        offset: Offset,
    ) -> Result<(u64, Offset), StorageError> {
        self.validate_indexes(disk, context)?;
        let relative = relative_offset(self.summary.base, offset);
        let (relative, position) = match &self.indexes {
            IndexState::Memory(entries) => offset_index::at_or_before(&entries.offset, relative),
            IndexState::Files { offset, .. } => {
                let path = segment_path(context.dir, self.summary.base, OFFSET_INDEX_EXT);
                let entries = disk.read_shared(&path, 0, *offset);
                let entries = entries.map_err(StorageError::io("read", &path))?;
                offset_index::at_or_before(&entries, relative)
            }
            IndexState::Unknown { .. } => (0, 0),
        };
        let first = self.summary.base + i64::from(relative);
        Ok((u64::from(position), first))
    }

    /// The first indexed batch at or after `offset`, if there is one.
    pub fn indexed_after(
        &mut self,
        disk: &mut dyn Disk,
        context: SegmentContext<'_>,
        offset: Offset,
    ) -> Result<Option<Offset>, StorageError> {
        self.validate_indexes(disk, context)?;
        let relative = relative_offset(self.summary.base, offset);
        let found = match &self.indexes {
            IndexState::Memory(entries) => offset_index::at_or_after(&entries.offset, relative),
            IndexState::Files { offset, .. } => {
                let path = segment_path(context.dir, self.summary.base, OFFSET_INDEX_EXT);
                let entries = disk.read_shared(&path, 0, *offset);
                let entries = entries.map_err(StorageError::io("read", &path))?;
                offset_index::at_or_after(&entries, relative)
            }
            IndexState::Unknown { .. } => None,
        };
        Ok(found.map(|relative| self.summary.base + i64::from(relative)))
    }

    /// An offset before which all records of this segment are older than `timestamp_ms`.
    pub fn timestamp_search_start(
        &mut self,
        disk: &mut dyn Disk,
        context: SegmentContext<'_>,
        timestamp_ms: i64,
    ) -> Result<Offset, StorageError> {
        self.validate_indexes(disk, context)?;
        let relative = match &self.indexes {
            IndexState::Memory(entries) => {
                time_index::all_earlier_up_to(&entries.time, timestamp_ms)
            }
            IndexState::Files { time, .. } => {
                let path = segment_path(context.dir, self.summary.base, TIME_INDEX_EXT);
                let entries = disk.read_shared(&path, 0, *time);
                let entries = entries.map_err(StorageError::io("read", &path))?;
                time_index::all_earlier_up_to(&entries, timestamp_ms)
            }
            IndexState::Unknown { .. } => 0,
        };
        Ok(self.summary.base + i64::from(relative))
    }
}
