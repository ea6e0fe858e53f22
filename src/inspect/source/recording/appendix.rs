//! What is added to a recording once, when it is saved: the last requests and each topic's newest records.

use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex};
use klar_model::{
    ClusterSnapshot, RecordLane, RecordLookup, RequestDetail, TraceId, TrafficPage, TrafficQuery,
    TransactionOutcome,
};

use super::{FailedTest, SnapshotRecording, memory_size};

/// The most partitions whose records are saved.
pub const MAX_SAVED_PARTITIONS: usize = 256;
/// The most requests that are saved with their fields and bytes.
pub const MAX_SAVED_REQUEST_DETAILS: usize = 200;
/// The most memory for the fields and bytes of requests.
const MAX_REQUEST_DETAIL_BYTES: usize = 8 * 1024 * 1024;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct RecordingAppendix {
    pub traffic: Option<(TrafficQuery, Arc<TrafficPage>)>,
    /// The most important request comes first.
    pub request_details: Vec<Arc<RequestDetail>>,
    /// The ends of the logs, as of the last snapshot.
    pub lanes: Vec<Arc<RecordLane>>,
    pub records: Vec<Arc<RecordLookup>>,
    pub failed_test: Option<FailedTest>,
}

impl SnapshotRecording {
    pub fn appendix(&self) -> &RecordingAppendix {
        &self.appendix
    }

    /// Replaces the appendix. Request details beyond the memory limit are left out.
    pub fn set_appendix(&mut self, mut appendix: RecordingAppendix) {
        let mut bytes = 0;
        appendix.request_details.retain(|detail| {
            bytes += memory_size::of(detail);
            bytes <= MAX_REQUEST_DETAIL_BYTES
        });
        self.appendix = appendix;
    }

    pub fn request_detail(&self, id: TraceId) -> Option<&RequestDetail> {
        let mut details = self.appendix.request_details.iter();
        details.find(|one| one.summary.id == id).map(AsRef::as_ref)
    }

    /// A saved record, if it was already in the log at the time of `shown`.
    pub fn record(
        &self,
        shown: &ClusterSnapshot,
        topic: &str,
        partition: PartitionIndex,
        offset: Offset,
    ) -> Option<&RecordLookup> {
        let mut records = self.appendix.records.iter();
        let found = records.find(|lookup| {
            matches!(&***lookup, RecordLookup::Found(one)
                if (one.offset, one.partition, one.topic.as_str()) == (offset, partition, topic))
        })?;
        (offset < self.common_log_end(shown, topic, partition)?).then_some(found)
    }

    /// The offset up to which a log in `shown` is the same as in the last snapshot. The topic may have been recreated
    /// since, and a later leader may have overwritten the log's end.
    fn common_log_end(
        &self,
        shown: &ClusterSnapshot,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<Offset> {
        let last = self.frames.back()?.snapshot.topic(topic)?;
        let earlier = shown.topic(topic).filter(|one| one.id == last.id)?;
        let index = usize::try_from(partition.0).ok()?;
        let (earlier, last) = (earlier.partitions.get(index)?, last.partitions.get(index)?);
        let epochs = last.epochs.iter();
        let later = epochs.filter(|(epoch, _)| *epoch > earlier.leader_epoch);
        later
            .map(|(_, start)| *start)
            .chain([earlier.log_end])
            .min()
    }

    /// Gives a snapshot all saved requests, and the saved records that existed at its time.
    pub(super) fn apply_appendix(&self, snapshot: &mut ClusterSnapshot) {
        if let Some(view) = &self.appendix.traffic {
            Arc::make_mut(snapshot.traffic.get_or_insert_default()).view = Some(view.clone());
        }
        for lane in &self.appendix.lanes {
            let end = self.common_log_end(snapshot, &lane.topic, lane.partition);
            if let Some(end) = end.filter(|end| *end > lane.from) {
                let lanes = &mut snapshot.lanes;
                lanes.retain(|one| (one.partition, &one.topic) != (lane.partition, &lane.topic));
                lanes.push(truncate_lane(Arc::clone(lane), end));
            }
        }
    }
}

fn truncate_lane(mut shared: Arc<RecordLane>, end: Offset) -> Arc<RecordLane> {
    if end < shared.to {
        let lane = Arc::make_mut(&mut shared);
        lane.to = end;
        lane.cells.retain(|cell| cell.offset < end);
        lane.previews.truncate(lane.cells.len());
        lane.batches.retain(|(first, _)| *first < end);
        for span in &mut lane.transactions {
            span.batches.retain(|(first, _)| *first < end);
            if span.marker.take_if(|marker| *marker >= end).is_some() {
                span.outcome = TransactionOutcome::Open;
            }
        }
        lane.transactions
            .retain(|span| span.marker.is_some() || !span.batches.is_empty());
    }
    shared
}
