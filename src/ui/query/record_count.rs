//! The number of records in a topic of klar's own cluster.
//!
//! Brokers report offsets, not records. The two differ where compaction has removed records or transaction markers take
//! up offsets, and the count is then shown as an upper bound.

use klar_model::{ClusterSnapshot, TopicSnapshot};
use klar_state::txn::TRANSACTION_STATE_TOPIC;

use crate::compaction::is_compacted;
use crate::format;

/// `42`, or `≤ 42` if some offsets may hold no record.
pub fn record_count_text(snapshot: &ClusterSnapshot, topic: &TopicSnapshot) -> String {
    let offsets = topic.offset_count();
    if offsets > 0 && may_have_gaps(snapshot, topic) {
        format!("≤ {}", format::count(offsets))
    } else {
        format::count(offsets)
    }
}

/// A number of offsets in these topics, for a sentence: `42 records`, or `up to 42 records` if some may hold no record.
pub fn offsets_as_records<'a>(
    snapshot: &ClusterSnapshot,
    topics: impl IntoIterator<Item = &'a str>,
    offsets: u64,
) -> String {
    let records = format::pluralize(offsets, "record");
    let mut topics = topics.into_iter().filter_map(|name| snapshot.topic(name));
    if offsets > 0 && topics.any(|topic| may_have_gaps(snapshot, topic)) {
        format!("up to {records}")
    } else {
        records
    }
}

/// Whether some of the topic's offsets may hold no record.
pub fn may_have_gaps(snapshot: &ClusterSnapshot, topic: &TopicSnapshot) -> bool {
    // This topic exists from the cluster's first transaction on.
    let may_have_markers = snapshot.topic(TRANSACTION_STATE_TOPIC).is_some();
    may_have_markers || is_compacted(topic)
}

/// A count that may be an estimate or a bound, with its noun: `≈ 1 record`, `≤ 42 records`.
pub fn with_record_noun(count: &str) -> String {
    match count.rsplit(' ').next() {
        Some("1") => format!("{count} record"),
        _ => format!("{count} records"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_are_a_bound_once_there_are_transactions() {
        let mut snapshot = ClusterSnapshot::default();
        for (name, expected) in [
            ("t", "6 records"),
            (TRANSACTION_STATE_TOPIC, "up to 6 records"),
        ] {
            let topic = TopicSnapshot {
                name: name.into(),
                ..TopicSnapshot::default()
            };
            snapshot.topics.insert(0, topic.into());
            assert_eq!(offsets_as_records(&snapshot, ["t"], 6), expected);
            assert_eq!(offsets_as_records(&snapshot, ["t"], 0), "0 records");
        }
    }

    #[test]
    fn one_record_is_singular_after_any_sign() {
        for text in [
            "1 record",
            "≈ 1 record",
            "≤ 1 record",
            "≥ 1,001 records",
            "0 records",
        ] {
            assert_eq!(with_record_noun(text.rsplit_once(' ').unwrap().0), text);
        }
    }
}
