//! Lets another thread see each request of an application, and decide when it continues. `klar check` places its faults
//! with this.
//!
//! A request stops twice: before the rules and the broker see it, and before its response is written. The holder therefore
//! learns of everything before the application does. A connection then has one request in flight, which bounds the queue.

use std::sync::mpsc;

use klar_traffic::CapturedRequest;
use tokio::sync::oneshot;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HoldPoint {
    /// The broker has not seen the request yet.
    Arrived,
    /// The request has its outcome. If that is a response, the client does not have it yet.
    Handled,
}

/// A request that waits. Dropping it lets the request continue.
#[derive(Debug)]
pub struct HeldRequest {
    pub point: HoldPoint,
    pub captured: CapturedRequest,
    discard: oneshot::Sender<RequestDiscarded>,
}

impl HeldRequest {
    /// Closes the connection instead, as if the client had died a moment earlier.
    pub fn discard(self) {
        // The broker may have gone down.
        let _ = self.discard.send(RequestDiscarded::Close);
    }

    /// Discards this request and all later ones, but leaves the connection open until the client closes it.
    pub fn ignore(self) {
        // The broker may have gone down.
        let _ = self.discard.send(RequestDiscarded::KeepOpen);
    }
}

/// The brokers' end of the queue of held requests.
#[derive(Debug, Clone)]
pub struct RequestHolder(mpsc::Sender<HeldRequest>);

/// The holder has discarded the request, and says what becomes of its connection.
#[derive(Debug)]
pub enum RequestDiscarded {
    Close,
    KeepOpen,
}

/// Creates the queue. Once its receiver is dropped, requests no longer wait.
pub fn hold_channel() -> (RequestHolder, mpsc::Receiver<HeldRequest>) {
    let (sender, receiver) = mpsc::channel();
    (RequestHolder(sender), receiver)
}

impl RequestHolder {
    /// Reports the request at once. The future ends when the holder lets it go.
    pub(crate) fn hold(
        &self,
        point: HoldPoint,
        captured: CapturedRequest,
    ) -> impl Future<Output = Result<(), RequestDiscarded>> + use<> {
        let (discard, discarded) = oneshot::channel();
        let held = HeldRequest {
            point,
            captured,
            discard,
        };
        // Without a receiver the request is dropped, and so continues.
        let _ = self.0.send(held);
        async { discarded.await.map_or(Ok(()), Err) }
    }
}
