//! Remembers which offsets klar's own consumers have processed during a lesson. A single snapshot cannot show this: its
//! counts include duplicates, and it lists only the consumers that ended last.

use std::collections::BTreeMap;
use std::ops::Range;

use klar_base::ids::PartitionIndex;
use klar_model::{ClusterSnapshot, ConsumerSnapshot, GroupOffset};

/// The most ranges for one group and partition. Beyond it, the smallest gap counts as processed.
const MAX_RANGES: usize = 256;

#[derive(Debug, Clone, Default)]
pub struct ProcessedOffsets {
    /// Sorted, disjoint ranges for each group, topic and partition.
    ranges: BTreeMap<(String, String, PartitionIndex), Vec<Range<i64>>>,
}

impl ProcessedOffsets {
    /// Adds what the group's consumers have processed between two snapshots.
    pub fn record(&mut self, group: &str, previous: &ClusterSnapshot, now: &ClusterSnapshot) {
        let consumers = now.consumers.iter();
        for consumer in consumers.filter(|one| one.plan.group() == Some(group)) {
            let known = previous.consumer(consumer.id).map_or(0, |one| one.records);
            let new = usize::try_from(consumer.records.saturating_sub(known)).unwrap_or(0);
            for record in consumer.newest.iter().take(new) {
                let offset = record.offset.0;
                self.insert(group, &record.topic, record.partition, offset..offset + 1);
            }
            if let Ok(count @ 1..) = i64::try_from(new.saturating_sub(consumer.newest.len())) {
                self.record_unlisted(group, consumer, count, previous, now);
            }
        }
    }

    /// Estimates the offsets of records that came too fast to be listed. When in doubt, an offset counts as processed.
    fn record_unlisted(
        &mut self,
        group: &str,
        consumer: &ConsumerSnapshot,
        count: i64,
        previous: &ClusterSnapshot,
        now: &ClusterSnapshot,
    ) {
        // They end at the oldest listed record, or else at the consumer's position, or else at the committed offset.
        let mut ends = committed_offsets(now, group);
        let assigned = consumer.partitions.iter();
        ends.extend(
            assigned.filter_map(|one| Some(((&*one.topic, one.partition), one.position?.0))),
        );
        let listed = consumer.newest.iter();
        ends.extend(listed.map(|one| ((&*one.topic, one.partition), one.offset.0)));

        // They begin at the earlier committed offsets, unless that leaves too little room, as after a reset.
        let mut starts = committed_offsets(previous, group);
        let room = ends
            .iter()
            .map(|(key, end)| (end - starts.get(key).unwrap_or(&0)).max(0));
        if room.sum::<i64>() < count {
            starts.clear();
        }
        for (key, end) in ends {
            let start = (end - count).max(*starts.get(&key).unwrap_or(&0));
            self.insert(group, key.0, key.1, start..end);
        }
    }

    fn insert(&mut self, group: &str, topic: &str, partition: PartitionIndex, new: Range<i64>) {
        if new.is_empty() {
            return;
        }
        let key = (group.to_owned(), topic.to_owned(), partition);
        let ranges = self.ranges.entry(key).or_default();
        ranges.push(new);
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, kept| {
            let touches = next.start <= kept.end;
            if touches {
                kept.end = kept.end.max(next.end);
            }
            touches
        });
        if ranges.len() > MAX_RANGES
            && let Some(nth) =
                (1..ranges.len()).min_by_key(|&nth| ranges[nth].start - ranges[nth - 1].end)
        {
            ranges[nth - 1].end = ranges.remove(nth).end;
        }
    }

    /// How many offsets below a committed one the group has not processed.
    pub fn missing_below(&self, group: &str, offset: &GroupOffset) -> i64 {
        let end = offset.committed.0.max(0);
        let key = (group.to_owned(), offset.topic.clone(), offset.partition);
        let ranges = self.ranges.get(&key).into_iter().flatten();
        let processed = ranges.map(|range| (range.end.min(end) - range.start).max(0));
        end - processed.sum::<i64>()
    }
}

fn committed_offsets<'a>(
    snapshot: &'a ClusterSnapshot,
    group: &str,
) -> BTreeMap<(&'a str, PartitionIndex), i64> {
    let offsets = snapshot
        .group(group)
        .into_iter()
        .flat_map(|one| one.offsets.iter());
    offsets
        .map(|one| ((&*one.topic, one.partition), one.committed.0.max(0)))
        .collect()
}
