//! Which examples hold on a remote cluster, whose pictures lack many numbers.

use klar_inspect::Fact;

use super::{Here, Word};
use crate::query::reported::{self, absent, has_lag, has_offsets, is_described};

/// Words whose examples need facts that only klar's own brokers report.
const INSIDE: &[&str] = &[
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

/// A word's example, unless it would present an unknown number as a fact.
pub fn example(word: &Word, here: &Here<'_>) -> Option<String> {
    let picture = here.picture;
    let is_known = match word.term {
        term if INSIDE.contains(&term) => {
            return Some("klar cannot see this on a remote cluster".to_owned());
        }
        "high watermark" => {
            let (name, partition) = here.place()?;
            return Some(format!(
                "{name} is at {}",
                reported::number(partition.high_watermark.0)?
            ));
        }
        "log end offset" | "record" => {
            let (name, partition) = here.place()?;
            let end = reported::log_end(partition, partition.log_end)?;
            return Some(format!("the next record in {name} gets offset {end}"));
        }
        "last stable offset" => {
            let (name, partition) = here.place()?;
            return Some(format!(
                "{name} is at {}",
                reported::number(partition.last_stable.0)?
            ));
        }
        // A controller need not be a broker.
        "controller" => return Some(format!("node {}", picture.controller?)),
        "metadata quorum" | "observer" => {
            let example = (word.example)(here)?;
            return Some(example.replace("broker", "node"));
        }
        "partition" | "offset" | "log start offset" | "isolation level" => {
            has_offsets(here.place()?.1)
        }
        "leader epoch" => here.place()?.1.leader_epoch.0 >= 0,
        "min.insync.replicas" => here.topic()?.config(word.term).is_some(),
        "listener" => !here.broker()?.host.is_empty(),
        "consumer group" => is_described(picture, here.group()?),
        "generation" => is_described(picture, here.group()?) && here.group()?.generation >= 0,
        "lag" | "records to receive" => has_lag(picture, here.group()?),
        "reassignment" => absent(picture, Fact::Reassignments).is_none(),
        "transaction" => !picture.transactions.is_empty(),
        // These need a time or a search that klar does not have.
        "rebalance" | "hanging transaction" => false,
        _ => !reported::is_blank(picture),
    };
    (word.example)(here).filter(|_| is_known)
}
