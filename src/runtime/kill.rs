//! A broker's death from outside, as `kill -9` ends a process.
//!
//! Guarantees that none of the broker's effects is carried out after the kill, and that its sockets are reset instead of
//! closed gracefully. It cannot interrupt a call into the broker; the end comes at the call's return, before its effects.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

/// Thrown once by whoever started the broker.
#[derive(Debug, Default)]
pub struct KillSwitch {
    thrown: AtomicBool,
    rung: Notify,
}

impl KillSwitch {
    pub fn throw(&self) {
        self.thrown.store(true, Ordering::Release);
        self.rung.notify_one();
    }

    pub fn is_thrown(&self) -> bool {
        self.thrown.load(Ordering::Acquire)
    }

    /// Waits until it is thrown. One at a time may wait.
    pub async fn wait(&self) {
        while !self.is_thrown() {
            self.rung.notified().await;
        }
    }
}
