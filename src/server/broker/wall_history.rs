//! Converts past times between the two clocks, with the offset that held at that time.

use klar_base::ids::Time;
use klar_base::wall_clock::WallOffset;

/// Slowed time changes the offset with every input. Beyond this many changes, the smallest is forgotten.
const MAX_CHANGES: usize = 256;

/// The offsets of the wall clock since this broker started. The first one also stands for all time before that.
pub(crate) struct WallHistory {
    /// Each earlier offset, after the millisecond of cluster time in which it was replaced. Oldest first.
    earlier: Vec<(i64, WallOffset)>,
    present: WallOffset,
}

impl WallHistory {
    pub fn new(present: WallOffset) -> WallHistory {
        WallHistory {
            earlier: Vec::new(),
            present,
        }
    }

    pub fn present(&self) -> WallOffset {
        self.present
    }

    /// The offset with which the broker started.
    pub fn first(&self) -> WallOffset {
        self.earlier
            .first()
            .map_or(self.present, |(_, offset)| *offset)
    }

    pub fn is_always_zero(&self) -> bool {
        self.earlier.is_empty() && self.present == WallOffset::ZERO
    }

    pub fn set(&mut self, now: Time, offset: WallOffset) {
        let replaced = std::mem::replace(&mut self.present, offset);
        let has_lasted = self
            .earlier
            .last()
            .is_none_or(|(end_ms, _)| *end_ms < now.as_ms());
        if replaced != offset && has_lasted {
            self.earlier.push((now.as_ms(), replaced));
        }

        if self.earlier.len() > MAX_CHANGES {
            // Comparing both neighbours keeps the periods next to a pause, and thins out the others evenly.
            let offset_ms = |index: usize| self.earlier[index].1.as_ms();
            let smallest = (1..MAX_CHANGES).min_by_key(|&index| {
                let [before, own, after] = [index - 1, index, index + 1].map(offset_ms);
                own.abs_diff(before).saturating_add(own.abs_diff(after))
            });
            self.earlier.remove(smallest.unwrap_or(0));
        }
    }

    /// See [`WallOffset::to_timestamp_ms`].
    pub fn to_timestamp_ms(&self, cluster_ms: i64) -> i64 {
        let index = self
            .earlier
            .partition_point(|(end_ms, _)| *end_ms <= cluster_ms);
        let offset = self
            .earlier
            .get(index)
            .map_or(self.present, |(_, offset)| *offset);
        offset.to_timestamp_ms(cluster_ms)
    }

    /// See [`WallOffset::to_past_cluster_ms`]. If the wall clock showed a time twice, the later one counts.
    pub fn to_past_cluster_ms(&self, now: Time, timestamp_ms: i64) -> i64 {
        let mut cluster_ms = self.present.to_past_cluster_ms(now, timestamp_ms);
        for &(end_ms, offset) in self.earlier.iter().rev() {
            if cluster_ms >= end_ms {
                break;
            }
            cluster_ms = offset.to_past_cluster_ms(Time::from_ms(end_ms), timestamp_ms);
        }
        cluster_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_keeps_its_date_through_a_pause_and_a_long_slowdown() {
        let mut history = WallHistory::new(WallOffset::ZERO);
        history.set(Time::from_ms(10_000), WallOffset::from_ms(60_000));
        for step in 1..=1_000 {
            history.set(
                Time::from_ms(20_000 + step),
                WallOffset::from_ms(60_000 + step),
            );
        }
        assert_eq!(history.earlier.len(), MAX_CHANGES);
        assert_eq!(history.first(), WallOffset::ZERO);

        let now = Time::from_ms(30_000);
        for (cluster_ms, wall_ms) in [(-1, -1), (5_000, 5_000), (11_000, 71_000), (25_000, 86_000)]
        {
            assert_eq!(history.to_timestamp_ms(cluster_ms), wall_ms);
            assert_eq!(history.to_past_cluster_ms(now, wall_ms), cluster_ms);
        }
        assert_eq!(history.to_past_cluster_ms(now, 40_000), 10_000);
    }
}
