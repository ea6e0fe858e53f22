//! Quotas: a broker answers at once and expects the client to wait for `throttle_time_ms` (KIP-219).

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, Time};

/// The longest wait that one answer can ask for, milliseconds.
const MAX_THROTTLE_MS: i32 = 300_000;

/// Until when each broker wants no further request.
#[derive(Debug, Default)]
pub(super) struct Throttles(BTreeMap<BrokerId, Time>);

impl Throttles {
    /// Takes the `throttle_time_ms` of an answer.
    pub fn note(&mut self, now: Time, broker: BrokerId, throttle_ms: i32) {
        self.0.retain(|_, until| *until > now);
        if throttle_ms > 0 {
            let asked = now.plus_ms(throttle_ms.min(MAX_THROTTLE_MS).into());
            let until = self.0.entry(broker).or_insert(asked);
            *until = asked.max(*until);
        }
    }

    pub fn holds(&self, now: Time, broker: BrokerId) -> bool {
        self.0.get(&broker).is_some_and(|until| *until > now)
    }

    pub fn ends(&self) -> impl Iterator<Item = Time> {
        self.0.values().copied()
    }
}
