//! The signals that stop klar: the first one stops it cleanly, another one ends it at once.

use std::time::Duration;

use klar_system::StopSignals;
use tokio::sync::mpsc;
use tokio::task::spawn_local;

use super::link::Request;

/// Signals this close together are one request: `timeout` sends its signal to the program and to its whole group.
const ONE_REQUEST: Duration = Duration::from_secs(1);

/// The signals that stop klar, heard from the moment this is made.
pub struct Signals(StopSignals);

impl Signals {
    pub fn listen() -> std::io::Result<Signals> {
        StopSignals::listen().map(Signals)
    }

    /// The next one's name.
    pub async fn next(&mut self) -> &'static str {
        self.0.next().await
    }

    /// Waits for another request, after [`Signals::next`] has returned.
    pub async fn next_request(&mut self) {
        tokio::time::sleep(ONE_REQUEST).await;
        // New listeners do not hear the signals of the last second.
        if let Ok(fresh) = Signals::listen() {
            *self = fresh;
        }
        self.next().await;
    }
}

/// Listens for signals from now on, on the cluster's thread.
pub(super) fn heed(requests: mpsc::Sender<Request>) {
    match Signals::listen() {
        Ok(signals) => drop(spawn_local(pass_signals(signals, requests))),
        Err(error) => tracing::warn!("signals end klar without a clean stop: {error}"),
    }
}

/// Passes the first request to stop on; the second one ends the program at once. So does the first one while a cluster
/// that has ended removes its directory.
async fn pass_signals(mut signals: Signals, requests: mpsc::Sender<Request>) {
    let cause = signals.next().await.to_owned();
    if requests.send(Request::Stop { cause }).await.is_ok() {
        signals.next_request().await;
    }
    std::process::exit(130);
}
