//! A rate that is measured in samples, and the throttle time that brings it back to its quota.
//!
//! The arithmetic is that of Kafka's `Rate` metric, so the same traffic gets the same throttle times.

use std::collections::VecDeque;

/// `quota.window.num` and `quota.window.size.seconds`.
#[derive(Debug, Clone, Copy)]
pub(super) struct QuotaWindow {
    pub samples: i64,
    pub sample_ms: i64,
}

impl QuotaWindow {
    /// A rate is measured over at least this time, so that a client's first request does not look like a flood.
    pub fn shortest_ms(self) -> i64 {
        (self.samples - 1).saturating_mul(self.sample_ms)
    }

    /// Whether something that was recorded at `recorded_ms` has left the window.
    fn has_passed(self, recorded_ms: i64, now_ms: i64) -> bool {
        now_ms - recorded_ms >= self.samples.saturating_mul(self.sample_ms)
    }
}

#[derive(Debug)]
struct RateSample {
    first_ms: i64,
    last_ms: i64,
    sum: f64,
}

/// The samples of one window, the oldest first.
#[derive(Debug, Default)]
pub(super) struct SampledRate(VecDeque<RateSample>);

impl SampledRate {
    pub fn record(&mut self, window: QuotaWindow, now_ms: i64, amount: f64) {
        self.0
            .retain(|sample| !window.has_passed(sample.last_ms, now_ms));
        match self.0.back_mut() {
            Some(sample) if now_ms - sample.first_ms < window.sample_ms => {
                sample.sum += amount;
                sample.last_ms = now_ms;
            }
            _ => self.0.push_back(RateSample {
                first_ms: now_ms,
                last_ms: now_ms,
                sum: amount,
            }),
        }
    }

    /// The time by which the window must grow for the rate to fall to `quota_per_s`. Call it right after `record`.
    pub fn throttle_time_ms(&self, window: QuotaWindow, now_ms: i64, quota_per_s: f64) -> i64 {
        let elapsed_ms = self.0.front().map_or(0, |oldest| now_ms - oldest.first_ms);
        let padded_ms = window
            .shortest_ms()
            .saturating_add(elapsed_ms % window.sample_ms);
        let window_ms = elapsed_ms.max(padded_ms).max(1);
        let sum: f64 = self.0.iter().map(|sample| sample.sum).sum();
        let excess_ms = sum / quota_per_s * 1_000.0 - window_ms as f64;
        (excess_ms.round() as i64).max(0)
    }

    pub fn last_recorded_ms(&self) -> i64 {
        self.0.back().map_or(0, |sample| sample.last_ms)
    }

    pub fn is_expired(&self, window: QuotaWindow, now_ms: i64) -> bool {
        window.has_passed(self.last_recorded_ms(), now_ms)
    }
}
