//! The snapshot of the focused record, with its batch and its position in the file.

use std::sync::Arc;

use klar_base::ids::{Offset, Time, TopicId};
use klar_contents::record_detail;
use klar_model::{BatchDetail, RecordAddress, RecordLookup};
use klar_protocol::records::BatchView;
use klar_storage::{Disk, Log};

use super::{LogGeneration, SnapshotCache};
use crate::node::BrokerNode;
use crate::replicas::ReplicaManager;

/// The delay before a record that could not be read is tried again.
const REREAD_INTERVAL_MS: i64 = 500;

/// The record of the last snapshot.
#[derive(Debug, Default)]
pub(super) struct RecordSnapshotCache {
    cached: Option<CachedRecord>,
}

#[derive(Debug)]
struct CachedRecord {
    focus: RecordAddress,
    topic: TopicId,
    generation: LogGeneration,
    log_start: Offset,
    log_end: Offset,
    /// When to read it again even if the log start has not moved.
    reread: RereadPolicy,
    result: Arc<RecordLookup>,
}

/// When a cached result must be read again, provided that the log start has not moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RereadPolicy {
    /// The contents of a batch do not change.
    Never,
    /// The offset was beyond the log end.
    WhenLogGrows,
    /// The read failed. The disk may recover, but trying is not free.
    At(Time),
}

impl SnapshotCache {
    pub(crate) fn snapshot_record(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        now: Time,
        focus: Option<&RecordAddress>,
    ) -> Option<Arc<RecordLookup>> {
        let Some(focus) = focus else {
            self.record.cached = None;
            return None;
        };
        let image = node.image.topic_by_name(&focus.topic)?;
        let partitions = i32::try_from(image.partitions.len()).unwrap_or(i32::MAX);
        let id = image.id;
        let partition = replicas
            .topics
            .get_mut(&id)?
            .partition_mut(focus.partition.0)?;
        let (generation, log) = LogGeneration::with_log(partition)?;
        let (log_start, log_end) = (log.log_start(), log.log_end());
        if let Some(cached) = &self.record.cached
            && (&cached.focus, cached.topic, cached.log_start) == (focus, id, log_start)
            && cached.generation == generation
            && match cached.reread {
                RereadPolicy::Never => true,
                RereadPolicy::WhenLogGrows => cached.log_end == log_end,
                RereadPolicy::At(time) => now < time,
            }
        {
            return Some(Arc::clone(&cached.result));
        }
        let (result, reread) = read_focused_record(now, log, &mut *node.disk, focus, partitions);
        let result = Arc::new(result);
        self.record.cached = Some(CachedRecord {
            focus: focus.clone(),
            topic: id,
            generation,
            log_start,
            log_end,
            reread,
            result: Arc::clone(&result),
        });
        Some(result)
    }
}

fn read_focused_record(
    now: Time,
    log: &mut Log,
    disk: &mut dyn Disk,
    focus: &RecordAddress,
    partitions: i32,
) -> (RecordLookup, RereadPolicy) {
    if let Some(absent) = focus.out_of_range(log.log_start()..log.log_end()) {
        let is_deleted = focus.offset < log.log_start();
        return (
            absent,
            if is_deleted {
                RereadPolicy::Never
            } else {
                RereadPolicy::WhenLogGrows
            },
        );
    }
    let retry_later = RereadPolicy::At(now.plus_ms(REREAD_INTERVAL_MS));
    let location = match log.batch_at(disk, focus.offset) {
        Ok(Some(location)) => location,
        Ok(None) => return (focus.absent("No batch holds this offset."), retry_later),
        Err(error) => {
            return (
                focus.absent(format!("It cannot be read: {error}.")),
                retry_later,
            );
        }
    };
    let Ok(batch) = BatchView::first(&location.bytes) else {
        return (focus.absent("Its batch cannot be read."), retry_later);
    };
    let mut result = record_detail(&batch, focus, partitions);
    if let RecordLookup::Found(detail) = &mut result {
        set_batch_location(&mut detail.batch, location.segment, location.position);
    }
    (result, RereadPolicy::Never)
}

/// Sets a batch's segment file and position.
pub(super) fn set_batch_location(batch: &mut BatchDetail, segment: Offset, position: u64) {
    batch.segment = format!("{:020}.log", segment.0);
    batch.position = position;
}
