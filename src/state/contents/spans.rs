//! The transactions of a lane: which batches each one wrote there, and how it ended.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, ProducerEpoch, ProducerId};
use klar_inspect::{TransactionOutcome, TransactionSpan};
use klar_wire::records::{BatchView, EndMarker};

/// A batch in a lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Batch {
    pub first: Offset,
    /// One past its last offset.
    pub end: Offset,
    part: Option<Part>,
}

/// What a batch is to its transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Part {
    producer: ProducerId,
    epoch: ProducerEpoch,
    /// Of a marker: whether the transaction committed.
    ends: Option<bool>,
}

impl Batch {
    pub fn of(batch: &BatchView<'_>) -> Batch {
        let header = batch.header();
        let ends = EndMarker::of(batch).map(|marker| marker.committed);
        let belongs = ends.is_some() || header.is_transactional() && !header.is_control();
        Batch {
            first: header.base_offset,
            end: header.next_offset(),
            part: belongs.then_some(Part {
                producer: header.producer_id,
                epoch: header.producer_epoch,
                ends,
            }),
        }
    }
}

/// The transactions that wrote these batches, by where they begin.
pub(super) fn spans<'a>(
    batches: impl Iterator<Item = &'a Batch>,
    mut later: impl FnMut(ProducerId, Offset) -> TransactionOutcome,
) -> Vec<TransactionSpan> {
    let mut spans: Vec<TransactionSpan> = Vec::new();
    // Those whose marker has not come yet, by producer.
    let mut open: BTreeMap<ProducerId, usize> = BTreeMap::new();
    for batch in batches {
        let Some(part) = batch.part else {
            continue;
        };
        let place = *open.entry(part.producer).or_insert_with(|| {
            spans.push(TransactionSpan {
                producer_id: part.producer,
                producer_epoch: part.epoch,
                outcome: TransactionOutcome::Open,
                batches: Vec::new(),
                marker: None,
            });
            spans.len() - 1
        });
        let Some(committed) = part.ends else {
            spans[place].batches.push((batch.first, batch.end));
            continue;
        };
        spans[place].marker = Some(batch.first);
        spans[place].outcome = outcome(committed);
        open.remove(&part.producer);
    }
    for (producer, place) in open {
        if let Some((first, _)) = spans[place].batches.first() {
            spans[place].outcome = later(producer, *first);
        }
    }
    spans
}

/// How a transaction ended.
pub fn outcome(committed: bool) -> TransactionOutcome {
    if committed {
        TransactionOutcome::Committed
    } else {
        TransactionOutcome::Aborted
    }
}
