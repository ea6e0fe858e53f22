//! Decides when the brokers of a cluster rest: they then send each other no heartbeats, and let their fetches wait.
//!
//! All drivers of a cluster share one [`RestAgreement`]. A rest begins when every broker has reported that it is quiet, and ends
//! for all when one is busy, when a command arrives, or after [`MAX_REST_MS`]. The next one needs a new report from every
//! broker. So a broker that hangs keeps the others awake, and they fence it.

use std::collections::BTreeSet;

use klar_base::ids::{BrokerId, Time};

/// How long the brokers stay awake after a change or a command. Followers learn of the last high watermark within this time.
pub(crate) const QUIET_MS: i64 = 2_000;
/// The length of a rest that nothing interrupts. docs/reference/differences.md repeats both numbers.
pub const MAX_REST_MS: i64 = 5_000;

/// Whether a broker could rest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestStatus {
    Busy,
    Quiet,
    Resting,
}

/// The brokers' reports, and the rest that follows from them. By default there is none.
#[derive(Debug, Default)]
pub struct RestAgreement {
    /// The number of brokers; `None` while a fault or a user needs them awake.
    brokers: Option<usize>,
    quiet: BTreeSet<BrokerId>,
    awake_until: Time,
    rest_end: Option<Time>,
}

impl RestAgreement {
    /// When the current rest ends. Whenever it changes, call [`Broker::agree_on_rest`](crate::Broker::agree_on_rest) on every broker.
    pub fn rest_end(&self) -> Option<Time> {
        self.rest_end
    }

    /// Allows a cluster of so many brokers to rest, or forbids it with `None`.
    pub fn set_required_brokers(&mut self, now: Time, brokers: Option<usize>) {
        if std::mem::replace(&mut self.brokers, brokers) != brokers {
            self.wake(now);
        }
    }

    /// Keeps the brokers awake for a while. Call it before a command is executed.
    pub fn wake(&mut self, now: Time) {
        self.awake_until = now.plus_ms(QUIET_MS);
        self.rest_end = None;
        self.quiet.clear();
    }

    /// Takes a broker's status after an input, and returns the current rest's end. Only [`RestStatus::Busy`] need not be repeated.
    pub fn report(&mut self, now: Time, broker: BrokerId, status: RestStatus) -> Option<Time> {
        if self
            .rest_end
            .is_some_and(|end| end <= now || status == RestStatus::Busy)
        {
            self.rest_end = None;
            self.quiet.clear();
        }

        match status {
            RestStatus::Busy => self.quiet.remove(&broker),
            RestStatus::Quiet => self.quiet.insert(broker),
            // It may not have noticed yet that its rest is over.
            RestStatus::Resting => return self.rest_end,
        };

        if now >= self.awake_until && self.brokers == Some(self.quiet.len()) {
            self.rest_end.get_or_insert(now.plus_ms(MAX_REST_MS));
        }
        self.rest_end
    }
}
