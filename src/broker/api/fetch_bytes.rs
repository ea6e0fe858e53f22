//! How much of what a fetch would be answered counts towards its `min_bytes`.
//!
//! Differs from Apache Kafka: nothing known.

use super::fetch::{Part, fetched_topic};
use crate::fetch_sessions::Wanted;
use crate::node::Node;
use crate::replicas::Replicas;
use klar_base::ids::Offset;
use klar_wire::RecordRanges;

/// Bytes that count towards `min_bytes`. Whole batches rarely fill what may be read of a partition: one that has
/// more counts with all of that, and with any number where what is read lies in an older segment than the end.
pub(super) fn counted_bytes(
    node: &Node,
    replicas: &Replicas,
    wanted: &[Wanted],
    parts: &[Part],
) -> usize {
    let counted = wanted.iter().zip(parts).map(|(one, part)| {
        let bytes = part.records.len();
        let (from, below) = (Offset(one.fetch_offset), part.readable);
        if bytes == 0 && from >= below {
            return 0;
        }
        let id = fetched_topic(node, replicas, &one.topic).ok();
        let partition = id.and_then(|id| replicas.partition((id, one.partition)));
        let Some(log) = partition.and_then(|partition| partition.log.as_ref()) else {
            return bytes;
        };
        match end_of(&part.records).unwrap_or(from) {
            end if end >= below => bytes,
            _ if log.whole_segments_end(below + -1) > from => usize::MAX,
            _ => bytes.max(usize::try_from(one.max_bytes).unwrap_or(0)),
        }
    });
    counted.fold(0, usize::saturating_add)
}

/// Where the last batch ends.
fn end_of(records: &RecordRanges) -> Option<Offset> {
    let batches = klar_wire::records::batches(records.pieces().last()?);
    batches
        .flatten()
        .last()
        .map(|batch| batch.header().next_offset())
}
