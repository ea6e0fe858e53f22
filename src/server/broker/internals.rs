//! What only the tests use. The crate has no program of unit tests, because that would compile all of it a second time.

use klar_base::ids::{ConnectionId, Time};
use klar_protocol::messages::allocate_producer_ids::AllocateProducerIdsRequest;

pub use crate::api::API_HANDLERS;
pub use crate::api::envelope::open_envelope;
pub use crate::api::list_offsets::error_for_version;
pub use crate::api::produce::{detach_from_frame, remove_duplicates};
use crate::effect::PeerChannel;
pub use crate::loopback::{CHANNELS, loopback_channel, loopback_connection};
pub use crate::parked::{ParkedRequest, ParkedRequests};
use crate::peers::PeerRequestPurpose;
pub use crate::principal::KafkaPrincipal;
pub use crate::replicas::partition::{HostedPartition, PartitionRole};
pub use crate::request::{ApiRoute, RequestContext};
use crate::state::Broker;
pub use crate::txn_verification::{
    MAX_HELD_BYTES, PendingVerification, RETRY_MS, TxnClientSupport, TxnProducerInfo,
    TxnVerifications, VerificationPhase, VerificationVerdict,
};

impl Broker {
    /// Queues a loopback request, which the next input handles.
    pub fn request_producer_ids_by_loopback(&mut self, now: Time) {
        let request = AllocateProducerIdsRequest {
            broker_id: self.id().0,
            broker_epoch: self.node.epoch.expect("it is registered").0,
        };
        let (me, purpose) = (self.id(), PeerRequestPurpose::ProducerIds);
        self.node
            .send_peer_request(now, me, 0, purpose, |writer| request.encode(writer, 0));
    }

    /// Leaves a wake-up pending, as a high watermark does that moves while the controller resigns.
    pub fn queue_fetch_wakeup(&mut self, connection: ConnectionId) {
        self.replicas.pending_wakeups.fetches.insert(connection);
    }

    pub fn is_own_control_channel_free(&self) -> bool {
        self.node
            .peers
            .is_channel_free(self.id(), PeerChannel::Control)
    }

    pub fn has_producer_ids(&self) -> bool {
        !self.control.producer_ids.is_empty()
    }
}
