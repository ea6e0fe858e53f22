//! One client's connection: read a request, pass it to the broker, write the response, repeat.
//!
//! There is one request in flight, responses are in request order, each takes one vectored write, and the broker is
//! always told when the connection ends. This module decides nothing: the broker interprets the bytes.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;

use klar_base::ids::ConnectionId;
use tokio::time::timeout;

use super::driver::{BrokerDown, BrokerDriver};
use super::frame_reader::{FrameReadError, FrameReader};
use super::limits::{HALF_CLOSED_WAIT, PARKED_CHECK_INTERVAL, YIELD_AFTER_BYTES};
use super::response::FrameWriter;
use super::slot::{ConnectionSlot, SlotReadiness, SlotResponse};
use super::transport::Transport;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum DisconnectReason {
    #[error(transparent)]
    Frame(#[from] FrameReadError),
    #[error("{0}")]
    ClosedByBroker(String),
    #[error("the client disconnected before its response was ready")]
    ClientLeft,
    #[error("writing the response failed: {0}")]
    Write(io::Error),
    #[error("the broker is down")]
    BrokerDown,
}

impl From<BrokerDown> for DisconnectReason {
    fn from(_: BrokerDown) -> DisconnectReason {
        DisconnectReason::BrokerDown
    }
}

/// Serves one client until either side ends it.
pub async fn serve(driver: Rc<BrokerDriver>, stream: Transport, peer: SocketAddr, own: bool) {
    let Ok(local) = stream.local_addr() else {
        return;
    };
    let Ok((id, slot)) = driver.connect(peer, local, own) else {
        return;
    };
    let reason = serve_requests(&driver, &stream, &slot, id).await;
    drop(slot);
    if let DisconnectReason::Frame(error) = &reason
        && !matches!(error, FrameReadError::Closed)
    {
        driver.on_bad_frame(id, &error.to_string());
    }
    driver.disconnect(id);
    drop(stream);
    match reason {
        DisconnectReason::ClosedByBroker(why) => tracing::debug!("closed {peer}: {why}"),
        DisconnectReason::Frame(error) if !error.is_benign() => {
            driver.report_refused_connection(peer, error.to_string())
        }
        reason => tracing::trace!("{peer}: {reason}"),
    }
}

/// Serves requests one after the other until the connection ends.
async fn serve_requests(
    driver: &BrokerDriver,
    stream: &Transport,
    slot: &ConnectionSlot,
    id: ConnectionId,
) -> DisconnectReason {
    let mut reader = FrameReader::default();
    let mut bytes_since_yield = 0;
    loop {
        match serve_request(driver, stream, slot, id, &mut reader).await {
            Ok(moved) => bytes_since_yield += moved,
            Err(reason) => {
                return slot
                    .close_reason()
                    .map_or(reason, DisconnectReason::ClosedByBroker);
            }
        }
        if bytes_since_yield >= YIELD_AFTER_BYTES {
            bytes_since_yield = 0;
            tokio::task::yield_now().await;
        }
    }
}

/// Serves one request and returns the bytes transferred.
async fn serve_request(
    driver: &BrokerDriver,
    stream: &Transport,
    slot: &ConnectionSlot,
    id: ConnectionId,
    reader: &mut FrameReader,
) -> Result<usize, DisconnectReason> {
    let frame = reader.next(stream, slot, &driver.frames).await?;
    let received = frame.len();
    driver.drive(|broker, now| broker.on_frame(now, id, frame))?;
    let outcome = match slot.take() {
        Some(outcome) => outcome,
        // Boxed, so that the task of an idle connection stays small.
        None => Box::pin(wait_for_response(stream, slot)).await?,
    };
    let written = match outcome {
        SlotResponse::NoReply => 0,
        SlotResponse::Reply(parts) => {
            let _writing = WriteGuard::begin(driver);
            FrameWriter::new(parts)
                .write_to(stream)
                .await
                .map_err(DisconnectReason::Write)?
        }
    };
    // Add a fixed cost, so that a connection with many small requests yields, too.
    Ok(received + written + YIELD_AFTER_BYTES / 64)
}

/// Waits for the response to a parked request. A client that closes meanwhile is dropped, after a short grace period
/// for one that only closed its sending side.
async fn wait_for_response(
    stream: &Transport,
    slot: &ConnectionSlot,
) -> Result<SlotResponse, DisconnectReason> {
    let mut pipelined = false;
    loop {
        tokio::select! {
            biased;
            outcome = slot.wait_for_response() => return outcome.ok_or(DisconnectReason::ClientLeft),
            ready = slot.readable_or_closed(stream), if !pipelined => {
                match ready.map_err(FrameReadError::Io)? {
                    // The other branch picks up the response or the close.
                    SlotReadiness::Closing => continue,
                    SlotReadiness::Readable if stream.is_read_closed() => {
                        return timeout(HALF_CLOSED_WAIT, slot.wait_for_response())
                            .await
                            .ok()
                            .flatten()
                            .ok_or(DisconnectReason::ClientLeft);
                    }
                    SlotReadiness::Readable => pipelined = true,
                }
            }
            () = tokio::time::sleep(PARKED_CHECK_INTERVAL), if pipelined => pipelined = false,
        }
    }
}

/// Counts one response that is being written.
struct WriteGuard<'a>(&'a BrokerDriver);

impl WriteGuard<'_> {
    fn begin(driver: &BrokerDriver) -> WriteGuard<'_> {
        driver
            .writes_in_progress
            .set(driver.writes_in_progress.get() + 1);
        WriteGuard(driver)
    }
}

impl Drop for WriteGuard<'_> {
    fn drop(&mut self) {
        self.0
            .writes_in_progress
            .set(self.0.writes_in_progress.get() - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bytes of the future an async function returns.
    fn future_bytes<A, B, C, D, F>(_: fn(A, B, C, D) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn an_idle_connections_task_is_small() {
        let bytes = future_bytes(serve);
        assert!(bytes <= 640, "{bytes} bytes");
    }
}
