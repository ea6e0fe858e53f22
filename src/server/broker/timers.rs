//! When the broker's periodic work is due next. `ticks` does the work.

use klar_base::ids::Time;

use crate::replicas::maintenance::MAINTENANCE_INTERVAL_MS;

pub(crate) const IDLE_CHECK_INTERVAL_MS: i64 = 10_000;

/// When each periodic task is next due.
#[derive(Debug)]
pub(crate) struct BrokerTimers {
    pub maintenance: Time,
    pub idle_check: Time,
    pub recovery_points: Time,
    /// The total of appended bytes when the recovery points were last written.
    pub bytes_at_last_checkpoint: u64,
}

impl BrokerTimers {
    /// `number` returns a broker configuration's value.
    pub fn new(now: Time, number: impl Fn(&'static str) -> i64) -> BrokerTimers {
        let checkpoint_ms = number("log.flush.offset.checkpoint.interval.ms");
        BrokerTimers {
            maintenance: now.plus_ms(MAINTENANCE_INTERVAL_MS),
            idle_check: now.plus_ms(IDLE_CHECK_INTERVAL_MS),
            recovery_points: now.plus_ms(checkpoint_ms),
            bytes_at_last_checkpoint: 0,
        }
    }
}
