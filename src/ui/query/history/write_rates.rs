//! Write rates of remote topics, inferred from high watermarks that klar reads every few seconds.
//!
//! A rate runs from one change to another. Measured over a fixed second, it would jump between 0 and a multiple.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use klar_base::wall_clock::WallTime;
use klar_model::{MAX_VISIBLE_ROWS, TopicSnapshot};

/// A rate is averaged over about this window.
const RATE_WINDOW_US: u64 = 10_000_000;
/// A topic that has not grown for this long has slowed down; before that, klar may just not have polled it.
const QUIET_US: u64 = 5_000_000;
/// The responses to one round of polling arrive within about this time and count as one change.
const ROUND_US: u64 = 400_000;

/// For each topic in view, the times and values at which its record count changed. `ROUND_US` and `RATE_WINDOW_US`
/// bound each list.
#[derive(Debug, Default)]
pub struct RemoteWriteRates {
    changes: BTreeMap<String, VecDeque<(WallTime, u64)>>,
    last_observed_at: WallTime,
}

impl RemoteWriteRates {
    /// Tracks these topics and forgets all others.
    pub fn observe<'a>(
        &mut self,
        wall: WallTime,
        topics: impl Iterator<Item = &'a Arc<TopicSnapshot>>,
    ) {
        let mut before = std::mem::take(&mut self.changes);
        if wall.since_us(std::mem::replace(&mut self.last_observed_at, wall)) > RATE_WINDOW_US {
            // The cluster was not shown for a while, so its growth since then says nothing about the last seconds.
            before.clear();
        }
        for topic in topics.take(MAX_VISIBLE_ROWS) {
            let mut changes = before.remove(&topic.name).unwrap_or_default();
            let records = topic
                .partitions
                .iter()
                .map(|p| p.records_in)
                .fold(0, u64::saturating_add);
            match changes.back_mut() {
                Some((_, last)) if *last == records => {}
                Some((_, last)) if *last > records => changes = [(wall, records)].into(),
                Some((at, last)) if wall.since_us(*at) < ROUND_US => *last = records,
                _ => changes.push_back((wall, records)),
            }
            while changes
                .get(1)
                .is_some_and(|(at, _)| wall.since_us(*at) >= RATE_WINDOW_US)
            {
                changes.pop_front();
            }
            self.changes.insert(topic.name.clone(), changes);
        }
    }

    /// Records per second; `None` until the topic has been in view long enough.
    pub fn rate(&self, wall: WallTime, topic: &str) -> Option<f64> {
        let changes = self.changes.get(topic)?;
        let ((first, was), (last, is)) = (*changes.front()?, *changes.back()?);
        let quiet_us = wall.since_us(last);
        if was == is || quiet_us >= RATE_WINDOW_US {
            return (quiet_us >= QUIET_US).then_some(0.0);
        }
        let over_us =
            last.since_us(first).min(RATE_WINDOW_US + QUIET_US) + quiet_us.saturating_sub(QUIET_US);
        Some(super::per_second(was, is, over_us))
    }
}
