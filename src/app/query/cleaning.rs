//! Compacted partitions in words and numbers: how much of one is dirty, which records will go, what the cleaner may
//! not touch yet and why, and what it did last.

use std::collections::HashSet;

use klar_base::ids::{Offset, Time};
use klar_inspect::{
    CleaningRun, CleaningSnapshot, Isolation, Lane, PartitionSnapshot, TopicSnapshot,
};

use super::isolation::{Kept, is_record};
use crate::format;

/// Kafka's default of `min.cleanable.dirty.ratio`.
const RATIO: f64 = 0.5;

/// The topic keeps the newest record of every key.
pub fn is_compacted(topic: &TopicSnapshot) -> bool {
    let policy = topic.config("cleanup.policy");
    policy.is_some_and(|policy| policy.value.contains("compact"))
}

/// The topic deletes records by age or size.
pub fn is_deleting(topic: &TopicSnapshot) -> bool {
    let policy = topic.config("cleanup.policy");
    policy.is_none_or(|policy| policy.value.contains("delete"))
}

/// `min.cleanable.dirty.ratio`: from which share on the cleaner begins by itself.
pub fn least_dirty(topic: &TopicSnapshot) -> f64 {
    let ratio = topic.config("min.cleanable.dirty.ratio");
    ratio
        .and_then(|ratio| ratio.value.parse().ok())
        .unwrap_or(RATIO)
}

/// The share of the bytes that the cleaner may touch which it has not looked through; 0 where there are none.
pub fn dirty_share(cleaning: &CleaningSnapshot) -> f64 {
    let all = cleaning.clean_bytes + cleaning.dirty_bytes;
    cleaning.dirty_bytes as f64 / all.max(1) as f64
}

/// `62 %`: never 0 or 100 for what is neither.
pub fn percent(share: f64) -> String {
    let shown = match share * 100.0 {
        some if some > 0.0 && some < 1.0 => 1.0,
        some if some > 99.0 && some < 100.0 => 99.0,
        some => some.round(),
    };
    format!("{shown:.0} %")
}

/// The largest dirty share of a topic's partitions: the cleaner takes that one first. `None` while there is nothing that it
/// may touch.
pub fn dirtiest(topic: &TopicSnapshot) -> Option<f64> {
    let all = topic.partitions.iter();
    let all = all.filter_map(|partition| partition.cleaning.as_ref());
    let some = all.filter(|cleaning| cleaning.clean_bytes + cleaning.dirty_bytes > 0);
    some.map(dirty_share).reduce(f64::max)
}

/// Why nothing may be cleaned from [`CleaningSnapshot::first_uncleanable`] on.
pub fn held_back(topic: &TopicSnapshot, partition: &PartitionSnapshot, from: Offset) -> String {
    let active = partition.segments.iter().find(|segment| segment.active);
    if active.is_some_and(|active| active.base_offset <= from) {
        return "still written to".to_owned();
    }
    if partition.last_stable <= from && partition.last_stable < partition.high_watermark {
        return "a transaction is open".to_owned();
    }
    if partition.high_watermark <= from {
        return "not in all replicas in sync yet".to_owned();
    }
    let lag = topic.config("min.compaction.lag.ms");
    let lag = lag.and_then(|lag| lag.value.parse().ok());
    match lag.filter(|ms| *ms > 0) {
        Some(ms) => format!(
            "newer than {} (min.compaction.lag.ms)",
            format::duration_ms(ms)
        ),
        None => "too new".to_owned(),
    }
}

/// The offsets in a lane, from `first` on, whose records the cleaner will remove, in ascending order: aborted ones, those
/// without a key, and those with a later committed record of their key. It is inferred from the keys' hashes, and knows no
/// record beyond the lane.
pub fn obsolete(partition: &PartitionSnapshot, lane: &Lane, first: Offset) -> Vec<Offset> {
    if partition.cleaning.is_none() {
        return Vec::new();
    }
    let kept = Kept::from(partition, Some(lane), Isolation::ReadCommitted);
    let mut later_keys = HashSet::new();
    let records = lane
        .cells
        .iter()
        .rev()
        .take_while(|cell| cell.offset >= first);
    let records = records.filter(|cell| is_record(cell.kind) && cell.offset < kept.below);
    let obsolete = records.filter(|cell| {
        kept.is_aborted(cell.offset) || cell.key_hash.is_none_or(|key| !later_keys.insert(key))
    });
    let mut offsets: Vec<Offset> = obsolete.map(|cell| cell.offset).collect();
    offsets.reverse();
    offsets
}

/// `12 s ago: 12,000 records became 40, 1.2 MiB became 3.9 KiB, in 30 ms`.
pub fn last_run(now: Time, run: &CleaningRun) -> String {
    let ago = format::ago(now, run.ended);
    let took = format::duration_ms(run.took_ms);
    if run.records_after == run.records_before {
        let records = format::counted(run.records_before, "record");
        return format!("{ago}: it looked through {records} in {took} and found none to remove");
    }
    format!(
        "{ago}: {} became {}, {} became {}, in {took}",
        format::counted(run.records_before, "record"),
        format::count(run.records_after),
        format::bytes(run.bytes_before),
        format::bytes(run.bytes_after),
    )
}

#[cfg(test)]
mod tests {
    use klar_inspect::{ConfigValue, SegmentSnapshot};

    use super::*;

    fn topic(configs: &[(&'static str, &str)]) -> TopicSnapshot {
        let config = |(name, value): &(&'static str, &str)| ConfigValue {
            name,
            value: (*value).to_owned(),
            set: true,
            doc: "",
        };
        TopicSnapshot {
            configs: std::sync::Arc::new(configs.iter().map(config).collect()),
            ..TopicSnapshot::default()
        }
    }

    #[test]
    fn the_policy_says_who_removes_records() {
        let policies = [
            ("delete", false, true),
            ("compact", true, false),
            ("compact,delete", true, true),
        ];
        for (policy, compacts, deletes) in policies {
            let topic = topic(&[("cleanup.policy", policy)]);
            assert_eq!(
                (is_compacted(&topic), is_deleting(&topic)),
                (compacts, deletes)
            );
        }
    }

    #[test]
    fn a_record_is_obsolete_once_a_later_one_of_its_key_is_committed() {
        use CellKind::{Abort, Record, Tombstone};
        use klar_inspect::{Cell, CellKind, TransactionOutcome, TransactionSpan};
        let log = [
            (Some(1), Record),
            (Some(2), Record),
            (Some(3), Record),
            (Some(1), Tombstone),
            (Some(2), Record), // aborted
            (Some(9), Abort),
            (None, Record),
            (Some(3), Record), // above the last stable offset
        ];
        let cell = |(offset, (key_hash, kind))| Cell {
            offset: Offset(offset),
            key_hash,
            bytes: 1,
            kind,
        };
        let lane = Lane {
            topic: "cars".into(),
            partition: klar_base::ids::PartitionIndex(0),
            from: Offset(0),
            to: Offset(8),
            cells: (0..).zip(log).map(cell).collect(),
            batches: Vec::new(),
            keys: Vec::new(),
            transactions: vec![TransactionSpan {
                outcome: TransactionOutcome::Aborted,
                batches: vec![(Offset(4), Offset(5))],
                producer_id: klar_base::ids::ProducerId(1),
                producer_epoch: klar_base::ids::ProducerEpoch(0),
                marker: Some(Offset(5)),
            }],
        };
        let mut partition = PartitionSnapshot {
            last_stable: Offset(7),
            high_watermark: Offset(8),
            ..PartitionSnapshot::default()
        };
        assert_eq!(
            obsolete(&partition, &lane, Offset(0)),
            [],
            "it is not compacted"
        );
        partition.cleaning = Some(CleaningSnapshot::default());
        assert_eq!(
            obsolete(&partition, &lane, Offset(0)),
            [0, 4, 6].map(Offset)
        );
    }

    #[test]
    fn a_little_is_not_nothing() {
        for (share, said) in [
            (0.0, "0 %"),
            (0.001, "1 %"),
            (0.624, "62 %"),
            (0.999, "99 %"),
            (1.0, "100 %"),
        ] {
            assert_eq!(percent(share), said);
        }
        assert_eq!(dirty_share(&CleaningSnapshot::default()), 0.0);
    }

    #[test]
    fn what_holds_the_cleaner_back_has_a_name() {
        let segment = |base, active| SegmentSnapshot {
            base_offset: Offset(base),
            end_offset: Offset(base + 100),
            bytes: 1,
            index_entries: 0,
            index_bytes: 0,
            time_index_entries: 0,
            time_index_bytes: 0,
            max_timestamp_ms: 0,
            active,
        };
        let partition = |stable, high_watermark| PartitionSnapshot {
            segments: vec![segment(0, false), segment(100, false), segment(200, true)],
            last_stable: Offset(stable),
            high_watermark: Offset(high_watermark),
            log_end: Offset(250),
            ..PartitionSnapshot::default()
        };
        let lagging = topic(&[("min.compaction.lag.ms", "60000")]);
        let why =
            |partition: &PartitionSnapshot, from| held_back(&lagging, partition, Offset(from));
        let still = partition(250, 250);
        assert_eq!(why(&still, 200), "still written to");
        assert!(why(&still, 100).starts_with("newer than 1 min"));
        assert_eq!(why(&partition(120, 250), 120), "a transaction is open");
        assert!(why(&partition(120, 120), 120).starts_with("not in all replicas"));
    }
}
