//! Kills a broker from outside, as `kill -9` kills a process.
//!
//! None of the broker's effects is executed after the kill, and its sockets are reset instead of closed gracefully. A
//! call into the broker cannot be interrupted; the kill takes effect when the call returns, before its effects.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

/// Triggered once by the owner of the broker's thread.
#[derive(Debug, Default)]
pub struct KillSwitch {
    triggered: AtomicBool,
    notify: Notify,
}

impl KillSwitch {
    pub fn trigger(&self) {
        self.triggered.store(true, Ordering::Release);
        self.notify.notify_one();
    }

    pub fn is_triggered(&self) -> bool {
        self.triggered.load(Ordering::Acquire)
    }

    /// Waits until the switch is triggered. Only one task may wait at a time.
    pub async fn wait(&self) {
        while !self.is_triggered() {
            self.notify.notified().await;
        }
    }
}
