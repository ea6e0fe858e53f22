//! When the broker's periodic work is due next. `ticks` does the work.

use klar_base::ids::{Offset, Time};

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
    /// The earliest time for a rest.
    pub quiet_from: Time,
    /// The counts after the last input.
    pub activity: ActivityCounts,
    pub rest: Option<CurrentRest>,
}

/// Numbers that change whenever a broker has done something that ends a rest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ActivityCounts {
    pub partition_changes: u64,
    pub delivery_facts: u64,
    pub applied_metadata: Offset,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct CurrentRest {
    /// The timers between brokers have been postponed by the rest up to this time.
    pub counted_until: Time,
    pub end: Time,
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
            quiet_from: now,
            activity: ActivityCounts::default(),
            rest: None,
        }
    }
}
