//! Relates a snapshot's cluster time to the wall clock.

use klar_base::ids::{BrokerId, Time};
use klar_base::wall_clock::{WallOffset, WallTime};

use super::pace_period::{PacePeriod, PaceSnapshot};
use crate::snapshot::ClusterSnapshot;

/// If a slowed period's length on the wall clock is off by more than this, the clock was set or the machine slept.
const MAX_DRIFT_US: u64 = 5_000_000;

impl ClusterSnapshot {
    /// The snapshot's time on the wall clock, which is the one to compare with timestamps.
    pub fn wall_time(&self) -> WallTime {
        self.pace.wall_offset().wall_time(self.time)
    }

    /// The cluster time at which the wall clock showed `wall`, with the slowdowns and pauses since then.
    pub fn cluster_time_at(&self, wall: WallTime) -> Time {
        let present = self.present_period();
        let period = self
            .pace
            .earlier
            .iter()
            .find(|period| wall <= wall_end(period));
        let period = period.unwrap_or(&present);
        let wall_us = wall_end(period).0.saturating_sub(wall.0);
        let passed_us = (period.slowdown).map_or(0, |times| wall_us / i64::from(times.max(1)));
        Time(period.ended.0.saturating_sub(passed_us))
    }

    /// What the wall clock showed at a cluster time, which is the date to print for it. All of a pause has one cluster
    /// time, and that gives the pause's start.
    pub fn wall_time_at(&self, time: Time) -> WallTime {
        let (earlier, present) = (&self.pace.earlier, self.present_period());
        let index = earlier.partition_point(|period| period.ended < time);
        let period = earlier.get(index).unwrap_or(&present);
        let previous = earlier[..index].last();
        let Some(previous) = previous.filter(|_| period.slowdown != Some(1)) else {
            return WallOffset::from_ms(period.wall_offset_ms).wall_time(time);
        };

        let slowdown = i64::from(period.slowdown.unwrap_or(1));
        let [from_start, from_end] = [previous, period].map(|anchor| {
            let wall_us = time
                .0
                .saturating_sub(anchor.ended.0)
                .saturating_mul(slowdown);
            WallTime(wall_end(anchor).0.saturating_add(wall_us))
        });

        // The present period's end is rounded anew in each snapshot, so a date counted from there would flicker.
        let has_jumped =
            period.slowdown.is_some() && from_start.0.abs_diff(from_end.0) > MAX_DRIFT_US;
        if has_jumped { from_end } else { from_start }
    }

    /// The date of a time in a group or a transaction. A coordinator knows no pause before its own start, and loads all
    /// older timestamps with the offset that it started with. This gives the stored timestamp back.
    pub fn coordinator_wall_time(&self, coordinator: BrokerId, time: Time) -> WallTime {
        let started_later = self
            .broker(coordinator)
            .filter(|broker| time < broker.started);
        match started_later.and_then(|broker| broker.start_wall_offset_ms) {
            Some(offset_ms) => WallOffset::from_ms(offset_ms).wall_time(time),
            None => self.wall_time_at(time),
        }
    }

    fn present_period(&self) -> PacePeriod {
        PacePeriod {
            ended: self.time,
            wall_offset_ms: self.pace.wall_offset().as_ms(),
            slowdown: (!self.pace.paused).then_some(self.pace.slowdown),
        }
    }
}

fn wall_end(period: &PacePeriod) -> WallTime {
    WallOffset::from_ms(period.wall_offset_ms).wall_time(period.ended)
}

impl PaceSnapshot {
    /// Full speed, at this distance from the wall clock.
    pub fn with_wall_offset(offset: WallOffset) -> PaceSnapshot {
        PaceSnapshot {
            behind_ms: offset.as_ms().max(0).unsigned_abs(),
            ahead_ms: offset.as_ms().min(0).unsigned_abs(),
            ..PaceSnapshot::default()
        }
    }

    pub fn wall_offset(&self) -> WallOffset {
        let behind_ms = 0_i64.saturating_add_unsigned(self.behind_ms);
        WallOffset::from_ms(behind_ms.saturating_sub_unsigned(self.ahead_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerSnapshot;

    /// Time ran for 10 s, stood still for 60 s, ran for 10 s, and has then taken 40 s for 2 s.
    fn slowed_after_a_pause() -> ClusterSnapshot {
        let periods = [
            (10_000, 0, Some(1)),
            (10_000, 60_000, None),
            (20_000, 60_000, Some(1)),
        ];
        let earlier = periods.map(|(ended_ms, wall_offset_ms, slowdown)| PacePeriod {
            ended: Time::from_ms(ended_ms),
            wall_offset_ms,
            slowdown,
        });
        ClusterSnapshot {
            time: Time::from_ms(22_000),
            pace: PaceSnapshot {
                slowdown: 20,
                behind_ms: 98_000,
                earlier: earlier.into(),
                ..PaceSnapshot::default()
            },
            ..ClusterSnapshot::default()
        }
    }

    #[test]
    fn a_date_includes_only_the_pauses_and_slowdowns_before_it() {
        let snapshot = slowed_after_a_pause();
        for (cluster_s, wall_s) in [(5, 5), (10, 10), (11, 71), (21, 100), (22, 120)] {
            let time = Time::from_ms(cluster_s * 1_000);
            let wall = WallTime::from_ms(wall_s * 1_000);
            assert_eq!(snapshot.wall_time_at(time), wall);
            assert_eq!(snapshot.cluster_time_at(wall), time);
        }
    }

    #[test]
    fn a_date_ignores_rounding_and_follows_a_clock_that_was_set() {
        for (added_ms, wall_ms) in [(2, 100_000), (3_600_000, 3_700_000)] {
            let mut snapshot = slowed_after_a_pause();
            snapshot.pace.behind_ms += added_ms;
            assert_eq!(
                snapshot.wall_time_at(Time::from_ms(21_000)).as_ms(),
                wall_ms
            );
        }
    }

    #[test]
    fn only_times_before_a_coordinator_started_are_dated_by_its_offset() {
        let mut snapshot = slowed_after_a_pause();
        let restarted = BrokerSnapshot {
            started: Time::from_ms(15_000),
            start_wall_offset_ms: Some(60_000),
            ..BrokerSnapshot::running(BrokerId(2))
        };
        snapshot.brokers = vec![BrokerSnapshot::running(BrokerId(1)), restarted];

        for (id, cluster_s, wall_s) in [(1, 5, 5), (2, -55, 5), (2, 11, 71), (2, 21, 100)] {
            let time = Time::from_ms(cluster_s * 1_000);
            let date = snapshot.coordinator_wall_time(BrokerId(id), time);
            assert_eq!(date.as_ms(), wall_s * 1_000, "{id}, {cluster_s}");
        }
    }

    #[test]
    fn a_date_stands_still_during_a_pause() {
        let mut snapshot = slowed_after_a_pause();
        (snapshot.time, snapshot.pace.paused) = (Time(20_000_003), true);
        assert_eq!(snapshot.wall_time_at(snapshot.time).as_ms(), 80_000);
    }
}
