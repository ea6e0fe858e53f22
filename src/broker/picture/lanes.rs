//! The focused lanes: a cell per record, read from the log as it grows.
//!
//! A lane that moved on keeps the cells it had and reads only what is new, so watching the end of a busy partition costs
//! what arrived since the last picture. Budgets limit a picture; a lane that hits one is shown as far as it got and
//! continues in the next picture.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Edition, Shown};
use crate::node::Node;
use crate::partition_key::PartitionKey;
use crate::replicas::Replicas;
use klar_base::ids::{Offset, ProducerId};
use klar_inspect::{
    LANE_CELLS, Lane, LaneFocus, PICTURE_CELLS, TransactionOutcome, TransactionSpan,
};
use klar_state::contents::{Window, outcome};
use klar_storage::{AbortedTransaction, Disk, Log, ReadError};
use klar_wire::records::batches;

/// Log bytes read for the lanes of one picture.
const BUDGET_BYTES: usize = 4 * 1024 * 1024;
/// Log bytes read at once.
const CHUNK_BYTES: usize = 256 * 1024;
/// Bytes unpacked for the lanes of one picture, after which no further batch is begun.
const UNPACKED_BYTES: usize = 8 * 1024 * 1024;

/// The lanes of the last picture.
#[derive(Debug, Default)]
pub(super) struct LaneCache {
    lanes: BTreeMap<PartitionKey, (Edition, Window)>,
}

/// What a picture may still read.
struct Budget {
    bytes: usize,
    unpack_bytes: usize,
    cells: u32,
    /// Some lane stopped early.
    exhausted: bool,
}

impl Shown {
    pub(crate) fn show_lanes(
        &mut self,
        node: &mut Node,
        replicas: &mut Replicas,
        changed: &mut u64,
        focus: &[LaneFocus],
    ) -> Vec<Arc<Lane>> {
        let mut budget = Budget {
            bytes: BUDGET_BYTES,
            unpack_bytes: UNPACKED_BYTES,
            cells: PICTURE_CELLS,
            exhausted: false,
        };
        let mut before = std::mem::take(&mut self.lanes.lanes);
        let mut lanes = Vec::new();
        let ranges = focus.iter().flat_map(|one| {
            let ranges = one.ranges.iter();
            ranges.map(move |range| (one.topic.as_str(), range))
        });
        for (name, (partition, from, count)) in ranges {
            let Some(id) = node.image.topic_named(name).map(|topic| topic.id) else {
                continue;
            };
            let key = (id, partition.0);
            let topic = replicas.topics.get_mut(&id);
            let index = usize::try_from(partition.0).ok();
            let state = topic
                .zip(index)
                .and_then(|(t, index)| t.partitions.get_mut(index));
            let Some((edition, log)) = state.and_then(Edition::of) else {
                continue;
            };
            let kept = before.remove(&key).filter(|(of, _)| *of == edition);
            let mut window = kept.map(|(_, window)| window).unwrap_or_default();
            let count = (*count).min(LANE_CELLS).min(budget.cells);
            window.move_to(log.log_start()..log.log_end(), *from, count);
            read_on(&mut window, log, &mut *node.disk, count, &mut budget);
            let transactions = spans(&window, log, &mut *node.disk);
            lanes.push(window.show(name, *partition, transactions));
            self.lanes.lanes.insert(key, (edition, window));
        }
        if budget.exhausted {
            *changed += 1;
        }
        lanes
    }
}

/// Reads from where a lane stopped, up to `count` offsets from its start.
fn read_on(
    window: &mut Window,
    log: &mut Log,
    disk: &mut dyn Disk,
    count: u32,
    budget: &mut Budget,
) {
    let below = (window.from() + i64::from(count)).min(log.log_end());
    while window.to() < below {
        if budget.bytes == 0 || budget.cells == 0 || budget.unpack_bytes == 0 {
            budget.exhausted = true;
            break;
        }
        let end = log.log_end();
        match log.read(disk, window.to(), end, CHUNK_BYTES.min(budget.bytes), true) {
            Ok(pieces) if pieces.is_empty() => break,
            Ok(pieces) => {
                let bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
                budget.bytes = budget.bytes.saturating_sub(bytes);
                for batch in pieces.iter().flat_map(|piece| batches(piece)).flatten() {
                    if window.to() >= below || budget.unpack_bytes == 0 {
                        break;
                    }
                    let unpacked = window.take_batch(&batch, below);
                    budget.unpack_bytes = budget.unpack_bytes.saturating_sub(unpacked);
                    budget.bytes = budget.bytes.saturating_sub(batch.bytes().len() / 8);
                }
            }
            // Damage shows as a range without cells.
            Err(ReadError::Corrupt { below: next, .. }) => window.skip_to(next.min(below)),
            Err(_) => break,
        }
    }
    budget.cells = budget.cells.saturating_sub(window.cell_count());
}

/// The transactions of a lane. The log knows those that end beyond it.
fn spans(window: &Window, log: &mut Log, disk: &mut dyn Disk) -> Vec<TransactionSpan> {
    let held = window.batch_range().unwrap_or_default();
    let mut aborted = None;
    window.spans(|producer, first| {
        // What cannot be read is not known to be aborted.
        let read = || log.aborted(disk, held.start, held.end).unwrap_or_default();
        let aborted: &Vec<_> = aborted.get_or_insert_with(read);
        later_outcome(log, aborted, producer, first)
    })
}

/// What became of the transaction in which a producer wrote at `offset`.
fn later_outcome(
    log: &Log,
    aborted: &[AbortedTransaction],
    producer: ProducerId,
    offset: Offset,
) -> TransactionOutcome {
    let mut open = log.open_transactions();
    if open.any(|one| one.producer == producer && one.first <= offset) {
        return TransactionOutcome::Open;
    }
    let covers = |one: &AbortedTransaction| {
        one.producer == producer && (one.first..=one.marker).contains(&offset)
    };
    outcome(!aborted.iter().any(covers))
}
