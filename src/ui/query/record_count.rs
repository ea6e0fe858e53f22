//! The number of records in a topic, as text.

use klar_model::{ClusterSnapshot, TopicSnapshot};

/// `42`, or `≤ 42` if it is not known which offsets hold a record.
pub fn record_count_text(snapshot: &ClusterSnapshot, topic: &TopicSnapshot) -> String {
    snapshot.topic_records(topic).figure()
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
