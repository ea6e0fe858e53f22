//! Allocates producer ids in blocks, so the metadata log does not need a record for each id.

use std::ops::Range;

use klar_base::ids::{BrokerEpoch, BrokerId, ProducerId};

use super::DecisionContext;
use crate::metadata::MetadataRecord;

/// Ids a broker gets at once; what it has not used when it stops is never used.
pub const PRODUCER_IDS_PER_BLOCK: i64 = 1_000;

/// How far beyond the allocated range a producer id in a log is trusted. It covers more blocks than are allocated
/// between two syncs, but not enough for a client that invents ids to exhaust them.
const MAX_TRUSTED_GAP: i64 = 1_000 * PRODUCER_IDS_PER_BLOCK;

/// The next block for a broker, or `None` if all 2⁶³ ids are used. `in_logs` are the ids found in logs. The block
/// begins after those, because a power loss may destroy a block's record but not what its producers wrote.
pub fn next_producer_ids(
    context: DecisionContext,
    broker: BrokerId,
    in_logs: impl Iterator<Item = ProducerId>,
) -> Option<(Range<i64>, MetadataRecord)> {
    let allocated = context.image.next_producer_id().0;
    let trusted = allocated..allocated.saturating_add(MAX_TRUSTED_GAP);
    let highest = in_logs
        .map(|id| id.0)
        .filter(|id| trusted.contains(id))
        .max();
    let first = highest.map_or(allocated, |id| id + 1);
    let next = first.checked_add(PRODUCER_IDS_PER_BLOCK)?;
    let registered = context.image.broker(broker);
    let record = MetadataRecord::ProducerIds {
        broker,
        epoch: registered.map_or(BrokerEpoch::NONE, |registered| registered.epoch),
        next: ProducerId(next),
    };
    Some((first..next, record))
}
