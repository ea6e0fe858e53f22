//! Limits the load that klar puts on a cluster that it does not own.

use std::collections::VecDeque;

use klar_base::ids::Time;
use klar_model::BudgetUsage;

/// The maximum number of requests in any second, to all brokers together. Opening a connection counts as one.
pub const MAX_REQUESTS_PER_S: u32 = 20;
/// The maximum average response bytes per second. A response's size is known only afterwards, so a pause makes up for a
/// large one.
pub const MAX_BYTES_PER_S: u64 = 2 * 1024 * 1024;
/// The longest throttle time that is honoured for one response (KIP-219).
const MAX_THROTTLE_MS: i32 = 300_000;
const SECOND_MS: i64 = 1_000;

#[derive(Default)]
pub struct RequestBudget {
    requests: u64,
    bytes: u64,
    /// The send times of the last second's requests.
    sent: VecDeque<Time>,
    received: VecDeque<(Time, u64)>,
    /// When all bytes so far would have arrived at the allowed rate.
    paid_at: Time,
    throttled_until: Time,
}

impl RequestBudget {
    /// Whether one more request may be sent.
    pub fn allows(&mut self, now: Time) -> bool {
        self.expire_old(now);
        self.sent.len() < MAX_REQUESTS_PER_S as usize
            && self.paid_at <= now.plus_ms(SECOND_MS)
            && self.throttled_until <= now
    }

    pub fn count_request(&mut self, now: Time) {
        self.requests += 1;
        self.sent.push_back(now);
    }

    pub fn count_response(&mut self, now: Time, bytes: usize) {
        self.bytes += bytes as u64;
        self.received.push_back((now, bytes as u64));
        self.paid_at = self.paid_at.max(now).plus_us(cost_us(bytes));
    }

    /// Honours a response's `throttle_time_ms`.
    pub fn throttle(&mut self, now: Time, throttle_ms: i32) {
        let until = now.plus_ms(throttle_ms.min(MAX_THROTTLE_MS).into());
        self.throttled_until = self.throttled_until.max(until);
    }

    /// Clears the rates once polling has ended, so that the last snapshot shows no load.
    pub fn stop(&mut self) {
        self.sent.clear();
        self.received.clear();
    }

    pub fn usage(&mut self, now: Time) -> BudgetUsage {
        self.expire_old(now);
        BudgetUsage {
            requests: self.requests,
            bytes: self.bytes,
            requests_per_s: self.sent.len() as u32,
            bytes_per_s: self.received.iter().map(|(_, bytes)| bytes).sum(),
            max_requests_per_s: MAX_REQUESTS_PER_S,
            max_bytes_per_s: MAX_BYTES_PER_S,
            throttled_until: Some(self.throttled_until).filter(|until| *until > now),
        }
    }

    fn expire_old(&mut self, now: Time) {
        let second_ago = now.plus_ms(-SECOND_MS);
        self.sent.retain(|at| *at > second_ago);
        self.received.retain(|(at, _)| *at > second_ago);
    }
}

/// How long it takes to receive `bytes` at the allowed rate.
pub fn cost_us(bytes: usize) -> u64 {
    bytes as u64 * 1_000_000 / MAX_BYTES_PER_S
}

/// The delay after `failures` consecutive failures: half a second, doubling up to half a minute.
pub fn backoff_ms(failures: u32) -> i64 {
    (250 << failures.min(8)).min(30_000)
}
