//! How tests wait for threads and processes: they poll for a condition, under one timeout. Only tests depend on this crate.

use std::fmt::Display;
use std::thread;
use std::time::{Duration, Instant};

/// The limit of every wait in a test, including reads from sockets and channels. It only ends a test that would hang, so it
/// is far longer than a busy machine needs.
pub const TIMEOUT: Duration = Duration::from_secs(120);

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(2);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Polls until `probe` returns `Ok`. After [`TIMEOUT`] it panics with the last error, which describes the state instead.
#[track_caller]
pub fn eventually_ok<T, E: Display>(what: &str, mut probe: impl FnMut() -> Result<T, E>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    let mut interval = MIN_POLL_INTERVAL;
    loop {
        // The clock is read first, so that the last probe begins after the deadline.
        let expired = Instant::now() >= deadline;
        match probe() {
            Ok(value) => return value,
            Err(state) => assert!(!expired, "timed out waiting for: {what}\n{state}"),
        }
        thread::sleep(interval);
        interval = MAX_POLL_INTERVAL.min(interval * 2);
    }
}

/// Polls until `probe` returns a value, and panics after [`TIMEOUT`].
#[track_caller]
pub fn eventually<T>(what: &str, mut probe: impl FnMut() -> Option<T>) -> T {
    eventually_ok(what, || probe().ok_or(""))
}

/// Polls until `condition` holds, and panics after [`TIMEOUT`].
#[track_caller]
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    eventually(what, || condition().then_some(()));
}
