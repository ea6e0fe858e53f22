//! Limits how much a broker traces while nobody watches.
//!
//! The budget is a token bucket. Once it is empty, tracing pauses until it pays for a whole run of requests again, because
//! consecutive requests show more than scattered ones. During the pause, no request reads the clock.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::limits::{
    MAX_TRACE_COST, TRACE_BURST_TOKENS, TRACE_BYTES_PER_TOKEN, TRACE_RUN_TOKENS, TRACE_TOKENS_PER_S,
};

#[derive(Debug)]
pub struct TraceBudget {
    /// Negative after a large response.
    tokens: Cell<f64>,
    refilled_at: Cell<Instant>,
    is_paused: Cell<bool>,
}

impl TraceBudget {
    pub fn new(now: Instant) -> TraceBudget {
        TraceBudget {
            tokens: Cell::new(TRACE_BURST_TOKENS),
            refilled_at: Cell::new(now),
            is_paused: Cell::new(false),
        }
    }

    pub fn is_paused(&self) -> bool {
        self.is_paused.get()
    }

    /// Pays for a request that was traced. If that starts a pause, it returns when to call [`TraceBudget::resume`].
    pub fn spend(&self, now: Instant, bytes: usize) -> Option<Duration> {
        let elapsed = now.saturating_duration_since(self.refilled_at.replace(now));
        let refilled = self.tokens.get() + elapsed.as_secs_f64() * TRACE_TOKENS_PER_S;
        let cost = 1.0 + bytes as f64 / TRACE_BYTES_PER_TOKEN;
        let left =
            (refilled.min(TRACE_BURST_TOKENS) - cost.min(MAX_TRACE_COST)).max(-MAX_TRACE_COST);
        self.tokens.set(left);
        let starts_pause = left <= 0.0 && !self.is_paused.replace(true);
        starts_pause
            .then(|| Duration::from_secs_f64((TRACE_RUN_TOKENS - left) / TRACE_TOKENS_PER_S))
    }

    pub fn resume(&self) {
        self.is_paused.set(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many requests are traced before the next pause, and how long that is.
    fn run(budget: &TraceBudget, now: Instant, bytes: usize) -> (usize, u64) {
        let mut pauses = (1..).filter_map(|count| Some((count, budget.spend(now, bytes)?)));
        let (count, pause) = pauses.next().unwrap();
        assert!(budget.is_paused());
        (count, pause.as_secs())
    }

    #[test]
    fn a_burst_is_followed_by_runs_of_consecutive_requests() {
        let start = Instant::now();
        let budget = TraceBudget::new(start);
        assert_eq!(run(&budget, start, 0), (2_000, 2));
        assert_eq!(budget.spend(start, 0), None, "one pause at a time");
        budget.resume();
        assert_eq!(run(&budget, start + Duration::from_secs(2), 0), (199, 2));
        budget.resume();
        assert_eq!(run(&budget, start + Duration::from_secs(3_600), 0).0, 2_000);
    }

    #[test]
    fn large_requests_cost_more_but_cannot_stop_tracing_for_long() {
        let start = Instant::now();
        assert_eq!(run(&TraceBudget::new(start), start, 1024 * 1024), (31, 2));
        assert_eq!(run(&TraceBudget::new(start), start, usize::MAX), (4, 2));
    }
}
