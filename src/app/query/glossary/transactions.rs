//! Terms about transactions.

use klar_inspect::{CellKind, EventKind, TransactionSnapshot};

use super::records::visible_cells_example;
use super::{ExampleContext, GlossaryEntry};
use crate::format;
use crate::query::transactions::{TransactionProblem, open_transactions};

pub const ENTRIES: &[GlossaryEntry] = &[
    GlossaryEntry {
        term: "transaction",
        aliases: &["exactly once", "exactly-once"],
        labels: &[
            "Transaction",
            "Transactions",
            "transaction",
            "Committed",
            "Aborted",
            "kept from this reader",
        ],
        definition: [
            "Writes to several partitions, and the offsets read for them, that take effect \
             together or not at all.",
            "Consumers that read only what is committed never see a record of one that was \
             aborted.",
        ],
        example: |context| {
            let all = open_transactions(context.snapshot, context.now);
            Some(match all.iter().find(|one| !one.is_orphaned()) {
                Some(one) => {
                    let age = format::elapsed(context.now, one.since());
                    format!("{} has one open for {age}", one.name())
                }
                None => "none is open now".to_owned(),
            })
        },
    },
    GlossaryEntry {
        term: "transactional id",
        aliases: &["transactional.id"],
        labels: &["Transactional id"],
        definition: [
            "The name a producer keeps over restarts, so that its coordinator recognises it.",
            "A producer that starts with it aborts what the one before left open, so two programs \
             must never share one.",
        ],
        example: |context| {
            let one = example_transaction(context)?;
            Some(format!(
                "{} is used by producer {}",
                one.id, one.producer_id
            ))
        },
    },
    GlossaryEntry {
        term: "transaction marker",
        aliases: &["commit marker", "abort marker", "WriteTxnMarkers"],
        labels: &["marker"],
        definition: [
            "The record that ends a transaction in a partition: C for commit, A for abort.",
            "Every partition of a transaction gets the same one, and it takes an offset that no \
             consumer is given.",
        ],
        example: |context| {
            let ends = |kind| matches!(kind, CellKind::Commit | CellKind::Abort);
            visible_cells_example(context, ends)
        },
    },
    GlossaryEntry {
        term: "fenced producer",
        aliases: &["ProducerFencedException", "PRODUCER_FENCED"],
        labels: &[],
        definition: [
            "A producer that another one with the same transactional.id has replaced.",
            "Brokers refuse all it sends from then on, so it can do no harm when it wakes up late.",
        ],
        example: |context| {
            let mut newest = context.snapshot.events.iter().rev();
            newest.find_map(|event| match &event.kind {
                EventKind::ProducerFenced {
                    transactional_id, ..
                } => Some(format!(
                    "{transactional_id}, {}",
                    format::ago(context.now, event.time)
                )),
                _ => None,
            })
        },
    },
    GlossaryEntry {
        term: "hanging transaction",
        aliases: &["find-hanging"],
        labels: &[],
        definition: [
            "One that is open in a partition although no coordinator knows of it.",
            "Nobody will ever end it, so readers of committed records stand still until somebody \
             aborts it by hand.",
        ],
        example: |context| {
            example_transaction(context)?;
            let all = open_transactions(context.snapshot, context.now);
            let hangs =
                |trouble: Option<TransactionProblem>| trouble == Some(TransactionProblem::Hanging);
            let found = all.iter().find(|one| hangs(one.problem));
            Some(found.map_or("none".to_owned(), |one| {
                format!("{} in {}", one.name(), one.partitions_text())
            }))
        },
    },
    GlossaryEntry {
        term: "transaction.timeout.ms",
        aliases: &["transaction timeout", "transaction.max.timeout.ms"],
        labels: &["timeout", "Open for", "open for"],
        definition: [
            "How long a transaction may be open before its coordinator aborts it.",
            "A producer that dies in the middle of one holds up readers of committed records for \
             that long.",
        ],
        example: |context| {
            let one = example_transaction(context)?;
            let limit = one.limit_ms()?;
            Some(format!(
                "{} may take {}",
                one.id,
                format::duration_ms(limit)
            ))
        },
    },
];

/// An open transaction, else any.
fn example_transaction<'a>(context: &ExampleContext<'a>) -> Option<&'a TransactionSnapshot> {
    let all = &context.snapshot.transactions;
    let open = all.iter().find(|one| one.state.is_under_way());
    open.or(all.first()).map(AsRef::as_ref)
}
