//! A client's connection while its broker is cut off from clients.
//!
//! As on a cut link between brokers, requests and responses are lost without notice. A connection that has lost one stays
//! silent until its client gives up, and is closed when the split ends. The operating system still accepts connections.

use klar_model::RequestOrigin;

use super::{ClientConnection, DisconnectReason};
use crate::frame_reader::FrameReader;
use crate::intercept::ConnectedClient;

/// klar's administration is exempt, so that the window can still show what the broker has.
pub(super) fn is_client(client: &ConnectedClient) -> bool {
    matches!(
        client.origin,
        RequestOrigin::Application | RequestOrigin::OwnClient
    )
}

impl ClientConnection<'_> {
    /// Call this before a request reaches the broker, and before a response is written.
    pub(super) fn check_link(&self) -> Result<(), DisconnectReason> {
        if self.slot.is_client.get() && self.driver.peers.is_cut_off_from_clients() {
            self.slot.was_cut_off.set(true);
            return Err(DisconnectReason::CutOff);
        }
        Ok(())
    }

    /// Ignores requests until the client leaves, or the split ends that has silenced the connection.
    pub(super) async fn stay_silent(&self, reader: &mut FrameReader) {
        tokio::select! {
            () = self.ignore_requests(reader) => {}
            () = self.driver.peers.wait_until_clients_return(), if self.slot.was_cut_off.get() => {}
        }
    }
}
