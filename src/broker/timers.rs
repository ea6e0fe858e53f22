//! When the broker's periodic work is due next. `ticks` does the work.

use crate::replicas::upkeep::UPKEEP_INTERVAL_MS;
use klar_base::ids::Time;

/// Milliseconds between two looks for idle connections.
pub(crate) const IDLE_INTERVAL_MS: i64 = 10_000;

/// When the next of each is due.
#[derive(Debug)]
pub(crate) struct Timers {
    pub upkeep: Time,
    pub idle: Time,
    pub recovery_points: Time,
    /// Bytes had been appended when recovery points were last written.
    pub points_at_bytes: u64,
}

impl Timers {
    /// `number`: a broker configuration's value.
    pub fn new(now: Time, number: impl Fn(&'static str) -> i64) -> Timers {
        let checkpoint_ms = number("log.flush.offset.checkpoint.interval.ms");
        Timers {
            upkeep: now.plus_ms(UPKEEP_INTERVAL_MS),
            idle: now.plus_ms(IDLE_INTERVAL_MS),
            recovery_points: now.plus_ms(checkpoint_ms),
            points_at_bytes: 0,
        }
    }
}
