//! Chooses the records whose timelines a snapshot has: the focused one, and the matches around it in a search of all topics.
//!
//! A followed key's path focuses its first record, and has only records that are near that one in their topics.

use std::sync::Arc;

use klar_model::{BrowseRow, BrowseSnapshot, ClusterSnapshot, RecordTimeline};

use super::ClusterLoop;

const MAX_RECORD_TIMELINES: usize = 128;
/// How many matches of each topic are taken before the focused record's timestamp, and how many from it on.
const MAX_NEAR_MATCHES: usize = 12;

impl ClusterLoop {
    /// Adds the aborted rows behind an open transaction, which no fetch reports until that has ended.
    pub(super) fn mark_unstable_aborted_rows(&self, snapshot: &mut ClusterSnapshot) {
        let Some(mut search) = snapshot.browse.take() else {
            return;
        };

        if let Some(topic) = snapshot.topic(&search.query.topic) {
            let BrowseSnapshot { rows, aborted, .. } = Arc::make_mut(&mut search);
            let positions = rows.iter().map(|row| (row.partition, row.offset));
            aborted.extend(positions.filter(|&(index, offset)| {
                let log = snapshot.partition(&topic.name, index);
                if log.is_none_or(|log| offset < log.last_stable) {
                    return false;
                }
                let gaps = snapshot.gap_counts(&topic.name, index, &(offset..offset + 1));
                gaps.aborted > 0
            }));
            aborted.sort_unstable();
            aborted.dedup();
        }
        snapshot.browse = Some(search);
    }

    /// The focused record's timeline comes first.
    pub(super) fn record_timelines(&self, snapshot: &ClusterSnapshot) -> Vec<Arc<RecordTimeline>> {
        let Some(focused) = &self.focus.record else {
            return Vec::new();
        };
        let focused = (focused.topic.as_str(), focused.partition, focused.offset);
        let rows = snapshot.browse.iter().flat_map(|search| &search.rows);
        let mut rows: Vec<(&str, &BrowseRow)> = rows
            .filter_map(|row| Some((row.topic.as_deref()?, &**row)))
            .collect();

        let mut near = Vec::new();
        let is_focused =
            |(topic, row): &(&str, &BrowseRow)| (*topic, row.partition, row.offset) == focused;
        if let Some(index) = rows.iter().position(is_focused) {
            let from_ms = rows.swap_remove(index).1.timestamp_ms;
            rows.sort_unstable_by_key(|(topic, row)| (*topic, row.timestamp_ms, row.offset));
            for of_topic in rows.chunk_by(|one, next| one.0 == next.0) {
                let middle = of_topic.partition_point(|(_, row)| row.timestamp_ms < from_ms);
                let (before, after) = of_topic.split_at(middle);
                near.extend(after.iter().take(MAX_NEAR_MATCHES).enumerate());
                near.extend(before.iter().rev().take(MAX_NEAR_MATCHES).enumerate());
            }
        }
        near.sort_by_key(|(distance, _)| *distance);

        let near = near.into_iter();
        let near = near.map(|(_, (topic, row))| (*topic, row.partition, row.offset));
        let records = [focused].into_iter().chain(near).take(MAX_RECORD_TIMELINES);
        let ledger = &self.deliveries.ledger;
        let timelines = records
            .filter_map(|(topic, index, offset)| ledger.record_timeline(topic, index, offset));
        timelines.map(Arc::new).collect()
    }
}
