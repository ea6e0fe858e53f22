//! A WriteTxnMarkers that waits for the in-sync replicas, and its response.

use std::collections::BTreeMap;

use crate::partition_key::PartitionKey;
use crate::request::{Answer, Answered, Asked};
use klar_base::ids::{LeaderEpoch, Offset};
use klar_wire::ErrorCode;
use klar_wire::messages::write_txn_markers::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersResponse,
};

/// One marker's partition, as the answer names it: producer, topic, index.
pub(crate) type Place = (i64, String, i32);

/// Markers that are in the log and that other replicas do not have yet.
#[derive(Debug)]
pub(crate) struct MarkersWait {
    pub asked: Asked,
    pub done: BTreeMap<Place, ErrorCode>,
    pub pending: Vec<Written>,
    /// The partitions that wake it.
    pub waits_at: Vec<PartitionKey>,
}

/// A marker in the log.
#[derive(Debug)]
pub(crate) struct Written {
    pub place: Place,
    pub key: PartitionKey,
    pub leader_epoch: LeaderEpoch,
    /// Where it ends.
    pub next: Offset,
    /// The first offset of the transaction that it ended, if one was open.
    pub ended: Option<Offset>,
}

impl MarkersWait {
    pub(crate) fn answer(self) -> Answered {
        let asked = &self.asked;
        let mut markers: Vec<WritableTxnMarkerResult> = Vec::new();
        for ((producer_id, name, partition_index), error) in self.done {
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
            let topics = topics.expect("one was pushed if there was none");
            if topics.last().is_none_or(|last| last.name != name) {
                topics.push(WritableTxnMarkerTopicResult {
                    name,
                    partitions: Vec::new(),
                });
            }
            if let Some(topic) = topics.last_mut() {
                topic.partitions.push(WritableTxnMarkerPartitionResult {
                    partition_index,
                    error_code: asked.code(error),
                });
            }
        }
        let response = WriteTxnMarkersResponse { markers };
        let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
        Ok(Answer::Reply(parts))
    }
}
