//! Quotas: a broker responds at once and expects the client to wait for `throttle_time_ms` (KIP-219).

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, Time};

/// The longest wait that one response can demand, in milliseconds.
pub(super) const MAX_THROTTLE_MS: i32 = 300_000;

/// The time until which each broker has throttled this client.
#[derive(Debug, Default)]
pub(super) struct BrokerThrottles(BTreeMap<BrokerId, Time>);

impl BrokerThrottles {
    /// Records the `throttle_time_ms` of a response.
    pub fn record(&mut self, now: Time, broker: BrokerId, throttle_ms: i32) {
        self.0.retain(|_, until| *until > now);
        if throttle_ms > 0 {
            let requested = now.plus_ms(throttle_ms.min(MAX_THROTTLE_MS).into());
            let until = self.0.entry(broker).or_insert(requested);
            *until = requested.max(*until);
        }
    }

    pub fn is_throttled(&self, now: Time, broker: BrokerId) -> bool {
        self.0.get(&broker).is_some_and(|until| *until > now)
    }

    pub fn ends(&self) -> impl Iterator<Item = Time> {
        self.0.values().copied()
    }
}
