//! Terms about transactions.

use klar_inspect::{CellKind, EventKind, TransactionSnapshot};

use super::records::in_sight;
use super::{Here, Word};
use crate::format;
use crate::query::transactions::{Trouble, open};

pub const WORDS: &[Word] = &[
    Word {
        term: "transaction",
        names: &["exactly once", "exactly-once"],
        labels: &[
            "Transaction",
            "Transactions",
            "transaction",
            "Committed",
            "Aborted",
            "kept from this reader",
        ],
        says: [
            "Writes to several partitions, and the offsets read for them, that take effect \
             together or not at all.",
            "Consumers that read only what is committed never see a record of one that was \
             aborted.",
        ],
        example: |here| {
            let all = open(here.picture, here.now);
            Some(match all.iter().find(|one| !one.is_stray()) {
                Some(one) => {
                    let age = format::elapsed(here.now, one.since());
                    format!("{} has one open for {age}", one.name())
                }
                None => "none is open now".to_owned(),
            })
        },
    },
    Word {
        term: "transactional id",
        names: &["transactional.id"],
        labels: &["Transactional id"],
        says: [
            "The name a producer keeps over restarts, so that its coordinator recognises it.",
            "A producer that starts with it aborts what the one before left open, so two programs \
             must never share one.",
        ],
        example: |here| {
            let one = newest(here)?;
            Some(format!(
                "{} is used by producer {}",
                one.id, one.producer_id
            ))
        },
    },
    Word {
        term: "transaction marker",
        names: &["commit marker", "abort marker", "WriteTxnMarkers"],
        labels: &["marker"],
        says: [
            "The record that ends a transaction in a partition: C for commit, A for abort.",
            "Every partition of a transaction gets the same one, and it takes an offset that no \
             consumer is given.",
        ],
        example: |here| {
            let ends = |kind| matches!(kind, CellKind::Commit | CellKind::Abort);
            in_sight(here, ends)
        },
    },
    Word {
        term: "fenced producer",
        names: &["ProducerFencedException", "PRODUCER_FENCED"],
        labels: &[],
        says: [
            "A producer that another one with the same transactional.id has replaced.",
            "Brokers refuse all it sends from then on, so it can do no harm when it wakes up late.",
        ],
        example: |here| {
            let mut newest = here.picture.events.iter().rev();
            newest.find_map(|event| match &event.kind {
                EventKind::ProducerFenced {
                    transactional_id, ..
                } => Some(format!(
                    "{transactional_id}, {}",
                    format::ago(here.now, event.time)
                )),
                _ => None,
            })
        },
    },
    Word {
        term: "hanging transaction",
        names: &["find-hanging"],
        labels: &[],
        says: [
            "One that is open in a partition although no coordinator knows of it.",
            "Nobody will ever end it, so readers of committed records stand still until somebody \
             aborts it by hand.",
        ],
        example: |here| {
            newest(here)?;
            let all = open(here.picture, here.now);
            let hangs = |trouble: Option<Trouble>| trouble == Some(Trouble::Hangs);
            let found = all.iter().find(|one| hangs(one.trouble));
            Some(found.map_or("none".to_owned(), |one| {
                format!("{} in {}", one.name(), one.writes_to())
            }))
        },
    },
    Word {
        term: "transaction.timeout.ms",
        names: &["transaction timeout", "transaction.max.timeout.ms"],
        labels: &["timeout", "Open for", "open for"],
        says: [
            "How long a transaction may be open before its coordinator aborts it.",
            "A producer that dies in the middle of one holds up readers of committed records for \
             that long.",
        ],
        example: |here| {
            let one = newest(here)?;
            let limit = one.limit_ms()?;
            Some(format!(
                "{} may take {}",
                one.id,
                format::duration_ms(limit)
            ))
        },
    },
];

/// One that is open, else any.
fn newest<'a>(here: &Here<'a>) -> Option<&'a TransactionSnapshot> {
    let all = &here.picture.transactions;
    let open = all.iter().find(|one| one.state.is_under_way());
    open.or(all.first()).map(AsRef::as_ref)
}
