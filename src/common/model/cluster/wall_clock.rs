//! Relates a snapshot's cluster time to the wall clock.

use klar_base::ids::Time;
use klar_base::wall_clock::{WallOffset, WallTime};

use super::pace_period::PacePeriod;
use crate::snapshot::{ClusterSnapshot, PaceSnapshot};

impl ClusterSnapshot {
    /// The snapshot's time on the wall clock, which is the one to compare with timestamps.
    #[doc(hidden)]
    pub fn wall_time(&self) -> WallTime {
        self.pace.wall_offset().wall_time(self.time)
    }

    /// The cluster time at which the wall clock showed `wall`, with the slowdowns and pauses since then.
    #[doc(hidden)]
    pub fn cluster_time_at(&self, wall: WallTime) -> Time {
        let present = PacePeriod {
            ended: self.time,
            wall_offset_ms: self.pace.wall_offset().as_ms(),
            slowdown: (!self.pace.paused).then_some(self.pace.slowdown),
        };
        let end = |period: &PacePeriod| {
            WallOffset::from_ms(period.wall_offset_ms).wall_time(period.ended)
        };
        let period = self.pace.earlier.iter().find(|period| wall <= end(period));
        let period = period.unwrap_or(&present);
        let wall_us = end(period).0.saturating_sub(wall.0);
        let passed_us = (period.slowdown).map_or(0, |times| wall_us / i64::from(times.max(1)));
        Time(period.ended.0.saturating_sub(passed_us))
    }
}

impl PaceSnapshot {
    /// Full speed, at this distance from the wall clock.
    #[doc(hidden)]
    pub fn with_wall_offset(offset: WallOffset) -> PaceSnapshot {
        PaceSnapshot {
            behind_ms: offset.as_ms().max(0).unsigned_abs(),
            ahead_ms: offset.as_ms().min(0).unsigned_abs(),
            ..PaceSnapshot::default()
        }
    }

    #[doc(hidden)]
    pub fn wall_offset(&self) -> WallOffset {
        let behind_ms = 0_i64.saturating_add_unsigned(self.behind_ms);
        WallOffset::from_ms(behind_ms.saturating_sub_unsigned(self.ahead_ms))
    }
}
