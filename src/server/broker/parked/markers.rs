//! A WriteTxnMarkers request that waits for the in-sync replicas, and its response.

use std::collections::BTreeMap;

use klar_base::ids::{LeaderEpoch, Offset};
use klar_protocol::ErrorCode;
use klar_protocol::messages::write_txn_markers::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersResponse,
};

use crate::partition_key::PartitionKey;
use crate::request::{Disposition, HandlerResult, RequestContext};

/// Identifies a marker's result in the response: producer id, topic, partition.
pub(crate) type MarkerKey = (i64, String, i32);

/// A request whose markers are in the log but not replicated yet.
#[derive(Debug)]
pub(crate) struct DelayedTxnMarkers {
    pub context: RequestContext,
    pub results: BTreeMap<MarkerKey, ErrorCode>,
    pub pending: Vec<AppendedMarker>,
    /// The partitions that wake this request.
    pub watched: Vec<PartitionKey>,
}

#[derive(Debug)]
pub(crate) struct AppendedMarker {
    pub marker_key: MarkerKey,
    pub key: PartitionKey,
    pub leader_epoch: LeaderEpoch,
    /// The offset after the marker.
    pub end_offset: Offset,
    /// The first offset of the transaction that it ended, if one was open.
    pub txn_first_offset: Option<Offset>,
    /// Whether an earlier request appended it.
    pub is_retry: bool,
}

impl DelayedTxnMarkers {
    /// Whether the response is due. A marker that was too slow once does not hold up the others again.
    pub(crate) fn is_complete(&self) -> bool {
        self.pending.iter().all(|marker| marker.is_retry)
    }

    /// The markers that are still pending get REQUEST_TIMED_OUT.
    pub(crate) fn into_response(mut self) -> HandlerResult {
        for marker in self.pending {
            self.results
                .insert(marker.marker_key, ErrorCode::RequestTimedOut);
        }

        let context = &self.context;
        let mut markers: Vec<WritableTxnMarkerResult> = Vec::new();
        for ((producer_id, name, partition_index), error) in self.results {
            if markers
                .last()
                .is_none_or(|last| last.producer_id != producer_id)
            {
                markers.push(WritableTxnMarkerResult {
                    producer_id,
                    topics: Vec::new(),
                });
            }
            let topics = markers.last_mut().map(|marker| &mut marker.topics);
            let topics = topics.expect("a result for this producer was just pushed");
            if topics.last().is_none_or(|last| last.name != name) {
                topics.push(WritableTxnMarkerTopicResult {
                    name,
                    partitions: Vec::new(),
                });
            }
            if let Some(topic) = topics.last_mut() {
                topic.partitions.push(WritableTxnMarkerPartitionResult {
                    partition_index,
                    error_code: context.error_code(error),
                });
            }
        }
        let response = WriteTxnMarkersResponse { markers };
        let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
        Ok(Disposition::Reply(parts))
    }
}
