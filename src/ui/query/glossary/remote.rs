//! Decides which glossary examples are valid on a remote cluster, whose snapshots lack many numbers.

use klar_model::FactKind;

use super::{ExampleContext, GlossaryEntry};
use crate::reported::{self, has_lag, has_offsets, is_described, withheld_reason};

/// Terms whose examples need data that only klar's own brokers report.
const LOCAL_ONLY_TERMS: &[&str] = &[
    "cleaner",
    "dirty ratio",
    "idempotent producer",
    "broker epoch",
    "fenced",
    "group leader",
    "__consumer_offsets",
    "rebalance timeout",
    "session timeout",
    "pending offset",
    "ELR",
    "unclean election",
    "segment",
    "offset index",
    "time index",
    "fenced producer",
];

/// A term's example, unless it would present an unknown number as a fact.
pub fn example(entry: &GlossaryEntry, context: &ExampleContext<'_>) -> Option<String> {
    let snapshot = context.snapshot;
    let is_known = match entry.term {
        term if LOCAL_ONLY_TERMS.contains(&term) => {
            return Some("klar cannot see this on a remote cluster".to_owned());
        }
        "high watermark" => {
            let (name, partition) = context.named_partition()?;
            return Some(format!(
                "the high watermark of {name} is {}",
                reported::number(partition.high_watermark.0)?
            ));
        }
        "log end offset" | "record" => {
            let (name, partition) = context.named_partition()?;
            let end = reported::log_end(partition, partition.log_end)?;
            return Some(format!("the next record in {name} will get offset {end}"));
        }
        "last stable offset" => {
            let (name, partition) = context.named_partition()?;
            return Some(format!(
                "the last stable offset of {name} is {}",
                reported::number(partition.last_stable.0)?
            ));
        }
        // A controller need not be a broker.
        "controller" => return Some(format!("node {}", snapshot.controller?)),
        "metadata quorum" | "observer" => {
            let example = (entry.example)(context)?;
            return Some(example.replace("broker", "node"));
        }
        "partition" | "offset" | "log start offset" | "isolation level" => {
            has_offsets(context.named_partition()?.1)
        }
        "leader epoch" => context.named_partition()?.1.leader_epoch.0 >= 0,
        "min.insync.replicas" => context.topic()?.config(entry.term).is_some(),
        "listener" => !context.broker()?.host.is_empty(),
        "consumer group" => is_described(snapshot, context.group()?),
        "generation" => {
            is_described(snapshot, context.group()?) && context.group()?.generation >= 0
        }
        "lag" | "records to receive" => has_lag(snapshot, context.group()?),
        "reassignment" => withheld_reason(snapshot, FactKind::Reassignments).is_none(),
        "transaction" => !snapshot.transactions.is_empty(),
        // These need a time or a search that klar does not have.
        "rebalance" | "hanging transaction" => false,
        _ => !reported::has_never_connected(snapshot),
    };
    (entry.example)(context).filter(|_| is_known)
}
