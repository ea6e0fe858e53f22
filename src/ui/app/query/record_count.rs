//! The number of records in a topic of klar's own cluster.
//!
//! Brokers report offsets, not records. The two differ where compaction has removed records or transaction markers take
//! up offsets, and the count is then shown as an upper bound.

use klar_model::{ClusterSnapshot, TopicSnapshot};
use klar_state::txn::TRANSACTION_STATE_TOPIC;

use super::compaction::is_compacted;
use crate::format;

/// `42`, or `≤ 42` if some offsets may hold no record.
pub fn record_count_text(snapshot: &ClusterSnapshot, topic: &TopicSnapshot) -> String {
    let offsets = topic.offset_count();
    // This topic exists from the cluster's first transaction on.
    let may_have_markers = snapshot.topic(TRANSACTION_STATE_TOPIC).is_some();
    if offsets > 0 && (may_have_markers || is_compacted(topic)) {
        format!("≤ {}", format::count(offsets))
    } else {
        format::count(offsets)
    }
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
