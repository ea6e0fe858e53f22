//! The signals that stop klar: the first one stops it cleanly, another one ends it at once.

use std::time::Duration;

use klar_os::StopSignals;
use tokio::sync::mpsc;
use tokio::task::spawn_local;

use super::link::ClusterRequest;

/// Signals this close together count as one request, because `timeout` signals both the program and its process group.
const DEBOUNCE: Duration = Duration::from_secs(1);

/// Receives the signals that stop klar, from the moment it is created.
pub struct ShutdownSignals(StopSignals);

impl ShutdownSignals {
    pub fn listen() -> std::io::Result<ShutdownSignals> {
        StopSignals::listen().map(ShutdownSignals)
    }

    /// Waits for the next signal and returns its name.
    pub async fn next(&mut self) -> &'static str {
        self.0.next().await
    }

    /// Waits for another request, after [`ShutdownSignals::next`] has returned.
    pub async fn next_request(&mut self) {
        tokio::time::sleep(DEBOUNCE).await;
        // A new listener does not receive the signals of the last second.
        if let Ok(fresh) = ShutdownSignals::listen() {
            *self = fresh;
        }
        self.next().await;
    }
}

/// Listens for signals from now on, on the cluster's thread.
pub(super) fn install_handlers(requests: mpsc::Sender<ClusterRequest>) {
    match ShutdownSignals::listen() {
        Ok(signals) => drop(spawn_local(forward_signals(signals, requests))),
        Err(error) => tracing::warn!(
            "cannot install signal handlers, so a signal will end klar without a clean stop: {error}"
        ),
    }
}

/// Forwards the first signal as a stop request; the second one exits the process at once. So does the first one while a
/// stopped cluster is removing its directory.
async fn forward_signals(mut signals: ShutdownSignals, requests: mpsc::Sender<ClusterRequest>) {
    let cause = signals.next().await.to_owned();
    if requests.send(ClusterRequest::Stop { cause }).await.is_ok() {
        signals.next_request().await;
    }
    klar_os::exit_immediately(130);
}
