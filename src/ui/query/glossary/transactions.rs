//! Terms about transactions.

use klar_model::{CellKind, EventKind, TransactionSnapshot};

use super::records::visible_cells_example;
use super::{ExampleContext, GlossaryEntry};
use crate::format;
use crate::transactions::{TransactionProblem, open_transactions};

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
            "A set of writes to one or more partitions, plus any offset commits, that take effect \
             together or not at all.",
            "Consumers skip aborted records only with read_committed, which is not Java's default.",
        ],
        example: |context| {
            let all = open_transactions(context.snapshot, context.now);
            Some(match all.iter().find(|one| !one.is_orphaned()) {
                Some(one) => {
                    let age = format::elapsed(context.now, one.since());
                    format!("{} has had a transaction open for {age}", one.name())
                }
                None => "no transactions are open".to_owned(),
            })
        },
    },
    GlossaryEntry {
        term: "transactional id",
        aliases: &["transactional.id"],
        labels: &["Transactional id"],
        definition: [
            "A name that a producer keeps across restarts, so that its coordinator can recognise \
             it.",
            "Starting a producer aborts any transaction left open under its id, so two running \
             producers must never share one.",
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
            "The control record that ends a transaction in a partition: C for commit, A for \
             abort.",
            "Every partition in the transaction gets one; it takes up an offset but is hidden \
             from applications.",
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
            "A producer that has been replaced by a newer one with the same transactional.id.",
            "Brokers reject its writes from then on, so it can do no harm if it resumes after a \
             pause.",
        ],
        example: |context| {
            let mut newest = context.snapshot.events.iter().rev();
            newest.find_map(|event| match &event.kind {
                EventKind::ProducerFenced {
                    transactional_id, ..
                } => Some(format!(
                    "a producer using {transactional_id} was fenced {}",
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
            "A transaction that is still open in a partition but unknown to any coordinator.",
            "It never ends on its own, so read_committed consumers are stuck until someone aborts \
             it manually.",
        ],
        example: |context| {
            example_transaction(context)?;
            let all = open_transactions(context.snapshot, context.now);
            let hangs =
                |trouble: Option<TransactionProblem>| trouble == Some(TransactionProblem::Hanging);
            let found = all.iter().find(|one| hangs(one.problem));
            Some(
                found.map_or("no transactions are hanging".to_owned(), |one| {
                    format!(
                        "{} has a hanging transaction in {}",
                        one.name(),
                        one.partitions_text()
                    )
                }),
            )
        },
    },
    GlossaryEntry {
        term: "transaction.timeout.ms",
        aliases: &["transaction timeout", "transaction.max.timeout.ms"],
        labels: &["timeout", "Open for", "open for"],
        definition: [
            "How long a transaction can stay open before its coordinator aborts it.",
            "A producer that crashes mid-transaction can block read_committed consumers for that \
             long.",
        ],
        example: |context| {
            let one = example_transaction(context)?;
            let limit = one.limit_ms()?;
            Some(format!(
                "{} has a timeout of {}",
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
