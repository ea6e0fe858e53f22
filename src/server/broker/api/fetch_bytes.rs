//! Computes how many of the readable bytes count towards a fetch's `min_bytes`.
//!
//! Differs from Apache Kafka: nothing known.

use klar_base::ids::Offset;
use klar_protocol::RecordRanges;

use super::fetch::{PartitionFetchResult, resolve_fetch_topic};
use crate::fetch_sessions::RequestedPartition;
use crate::node::BrokerNode;
use crate::replicas::ReplicaManager;

/// The bytes that count towards `min_bytes`. Whole batches rarely fill a partition's byte limit exactly, so a partition
/// that has more to read counts with its full limit. It counts as unlimited if the read starts in an older segment than
/// the readable end.
pub(super) fn bytes_towards_min_bytes(
    node: &BrokerNode,
    replicas: &ReplicaManager,
    wanted: &[RequestedPartition],
    results: &[PartitionFetchResult],
) -> usize {
    let counted = wanted.iter().zip(results).map(|(requested, result)| {
        let bytes = result.records.len();
        let (from, below) = (Offset(requested.fetch_offset), result.readable_end);
        if bytes == 0 && from >= below {
            return 0;
        }
        let id = resolve_fetch_topic(node, replicas, &requested.topic).ok();
        let partition = id.and_then(|id| replicas.partition((id, requested.partition)));
        let Some(log) = partition.and_then(|partition| partition.log.as_ref()) else {
            return bytes;
        };
        match last_batch_end(&result.records).unwrap_or(from) {
            end if end >= below => bytes,
            _ if log.whole_segments_end(below + -1) > from => usize::MAX,
            _ => bytes.max(usize::try_from(requested.max_bytes).unwrap_or(0)),
        }
    });
    counted.fold(0, usize::saturating_add)
}

fn last_batch_end(records: &RecordRanges) -> Option<Offset> {
    let batches = klar_protocol::records::batches(records.pieces().last()?);
    batches
        .flatten()
        .last()
        .map(|batch| batch.header().next_offset())
}
