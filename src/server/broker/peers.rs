//! The requests to other brokers, and their responses.
//!
//! At most one request is in flight per peer and channel; its purpose determines who gets the response. A late response
//! to an earlier request is dropped. When a request times out, its connection is closed, and its owner is informed as
//! if the connection were lost. The quorum times its own requests.

use std::collections::BTreeMap;

use bytes::Bytes;
use klar_base::ids::{BrokerId, ConnectionId, Time};
use klar_protocol::messages::envelope::EnvelopeRequest;
use klar_protocol::{ApiKey, WireReader, response};
use klar_replica::IsrProposalId;
use klar_state::metadata::MetadataImage;
use klar_state::share_state::SharePartitionKey;
use klar_state::txn::TxnMarker;

use crate::effect::PeerChannel;
use crate::partition_key::PartitionKey;
use crate::request::RequestContext;

/// Kafka's `request.timeout.ms` and `replica.socket.timeout.ms`. A shorter timeout would turn a slow link into a cut one.
/// No failover waits for it, because a request also ends when its receiver is fenced or replaced as the controller.
pub(crate) const PEER_REQUEST_TIMEOUT_MS: i64 = 30_000;
/// A forwarded request must fail early enough for its client to try another broker.
const FORWARD_REQUEST_TIMEOUT_MS: i64 = 10_000;

/// What a request to another broker is for.
#[derive(Debug)]
pub(super) enum PeerRequestPurpose {
    Vote,
    BeginQuorumEpoch,
    EndQuorumEpoch,
    MetadataFetch,
    FetchSnapshot,
    Register,
    Heartbeat,
    /// ISR proposals, in the order of the request.
    AlterPartition(Vec<(PartitionKey, IsrProposalId)>),
    /// Replicas that this broker has lost. The outcome arrives through the metadata.
    LostReplicas(Vec<PartitionKey>),
    ProducerIds,
    ReplicaFetch,
    /// Transaction markers for partitions that the peer leads.
    TxnMarkers(Vec<TxnMarker>),
    /// The producer epochs that a broker's replicas have seen.
    DescribeProducers,
    /// Verification of transactional writes, for the connections that wait for it.
    TxnVerification(Vec<ConnectionId>),
    /// A request of this API to a share coordinator, about these share partitions.
    ShareState(ApiKey, Vec<SharePartitionKey>),
    /// The numbered lookups of end offsets.
    EndOffsets(Vec<(u64, PartitionKey)>),
    /// A Produce to a dead-letter topic, or the CreateTopics for one.
    DeadLetters(ApiKey),
    /// A forwarded client request.
    Forward(Box<ForwardedRequest>),
}

/// A request that is queued to be forwarded to the controller.
#[derive(Debug)]
pub(super) struct ForwardedRequest {
    /// The API and version of the request inside the envelope.
    pub api: ApiKey,
    pub version: i16,
    pub envelope: EnvelopeRequest,

    /// The client's request; `None` if this broker itself requests a topic.
    pub origin: Option<Box<RequestContext>>,
    /// After a failed attempt, the earliest time for the next one.
    pub retry_at: Option<Time>,
    pub deadline: Time,
}

impl PeerRequestPurpose {
    pub fn channel(&self) -> PeerChannel {
        match self {
            PeerRequestPurpose::Vote
            | PeerRequestPurpose::BeginQuorumEpoch
            | PeerRequestPurpose::EndQuorumEpoch => PeerChannel::Quorum,
            PeerRequestPurpose::MetadataFetch | PeerRequestPurpose::FetchSnapshot => {
                PeerChannel::Metadata
            }
            PeerRequestPurpose::Register
            | PeerRequestPurpose::Heartbeat
            | PeerRequestPurpose::AlterPartition(_)
            | PeerRequestPurpose::LostReplicas(_)
            | PeerRequestPurpose::ProducerIds => PeerChannel::Control,
            PeerRequestPurpose::ReplicaFetch => PeerChannel::Replica,
            PeerRequestPurpose::TxnMarkers(_) | PeerRequestPurpose::DescribeProducers => {
                PeerChannel::Markers
            }
            PeerRequestPurpose::TxnVerification(_) => PeerChannel::TxnVerification,
            PeerRequestPurpose::ShareState(..) => PeerChannel::ShareState,
            PeerRequestPurpose::EndOffsets(_) => PeerChannel::EndOffsets,
            PeerRequestPurpose::DeadLetters(_) => PeerChannel::DeadLetters,
            PeerRequestPurpose::Forward(..) => PeerChannel::Forward,
        }
    }

    pub fn api(&self) -> ApiKey {
        match self {
            PeerRequestPurpose::Vote => ApiKey::Vote,
            PeerRequestPurpose::BeginQuorumEpoch => ApiKey::BeginQuorumEpoch,
            PeerRequestPurpose::EndQuorumEpoch => ApiKey::EndQuorumEpoch,
            PeerRequestPurpose::MetadataFetch | PeerRequestPurpose::ReplicaFetch => ApiKey::Fetch,
            PeerRequestPurpose::FetchSnapshot => ApiKey::FetchSnapshot,
            PeerRequestPurpose::Register => ApiKey::BrokerRegistration,
            PeerRequestPurpose::Heartbeat => ApiKey::BrokerHeartbeat,
            PeerRequestPurpose::AlterPartition(_) => ApiKey::AlterPartition,
            PeerRequestPurpose::LostReplicas(_) => ApiKey::AssignReplicasToDirs,
            PeerRequestPurpose::ProducerIds => ApiKey::AllocateProducerIds,
            PeerRequestPurpose::TxnMarkers(_) => ApiKey::WriteTxnMarkers,
            PeerRequestPurpose::DescribeProducers => ApiKey::DescribeProducers,
            PeerRequestPurpose::TxnVerification(_) => ApiKey::AddPartitionsToTxn,
            PeerRequestPurpose::ShareState(api, _) => *api,
            PeerRequestPurpose::EndOffsets(_) => ApiKey::ListOffsets,
            PeerRequestPurpose::DeadLetters(api) => *api,
            PeerRequestPurpose::Forward(_) => ApiKey::Envelope,
        }
    }

    /// The request's timeout; `None` where the quorum times it.
    fn timeout_ms(&self) -> Option<i64> {
        match self.channel() {
            PeerChannel::Quorum | PeerChannel::Metadata => None,
            PeerChannel::Forward => Some(FORWARD_REQUEST_TIMEOUT_MS),
            PeerChannel::Control
            | PeerChannel::Replica
            | PeerChannel::Markers
            | PeerChannel::TxnVerification
            | PeerChannel::ShareState
            | PeerChannel::EndOffsets
            | PeerChannel::DeadLetters => Some(PEER_REQUEST_TIMEOUT_MS),
        }
    }
}

#[derive(Debug)]
struct InFlightPeerRequest {
    correlation_id: i32,
    version: i16,
    purpose: PeerRequestPurpose,
    sent_at: Time,
    deadline: Option<Time>,
}

/// A request in flight, as snapshots show it.
pub(super) struct PeerRequestSummary {
    pub to: BrokerId,
    pub api: ApiKey,
    pub version: i16,
    pub sent_at: Time,
    /// Whether it is a follower's fetch.
    pub is_replication: bool,
}

/// A peer's response, with the purpose of its request.
pub(super) struct PeerResponse {
    pub purpose: PeerRequestPurpose,
    pub version: i16,
    pub body: WireReader,
}

/// All requests in flight to other brokers.
#[derive(Debug, Default)]
pub(super) struct PeerRequests {
    last_correlation_id: i32,
    in_flight: BTreeMap<(BrokerId, PeerChannel), InFlightPeerRequest>,
}

impl PeerRequests {
    /// Whether the channel has no request in flight.
    pub fn is_channel_free(&self, to: BrokerId, channel: PeerChannel) -> bool {
        !self.in_flight.contains_key(&(to, channel))
    }

    /// Cancels the request in flight on a channel, so that its response is dropped.
    pub fn cancel_peer_request(
        &mut self,
        to: BrokerId,
        channel: PeerChannel,
    ) -> Option<PeerRequestPurpose> {
        Some(self.in_flight.remove(&(to, channel))?.purpose)
    }

    /// The peers with a request in flight on this channel.
    pub fn peers_in_flight_on(&self, channel: PeerChannel) -> Vec<BrokerId> {
        let keys = self.in_flight.keys().filter(|(_, l)| *l == channel);
        keys.map(|(peer, _)| *peer).collect()
    }

    pub fn in_flight(&self) -> impl Iterator<Item = PeerRequestSummary> {
        self.in_flight.iter().map(|((to, channel), request)| {
            let (api, version) = match &request.purpose {
                PeerRequestPurpose::Forward(forward) => (forward.api, forward.version),
                purpose => (purpose.api(), request.version),
            };
            PeerRequestSummary {
                to: *to,
                api,
                version,
                sent_at: request.sent_at,
                is_replication: *channel == PeerChannel::Replica,
            }
        })
    }

    /// Whether all requests in flight are long polls for records or metadata.
    pub fn has_only_fetches(&self) -> bool {
        let mut requests = self.in_flight.values();
        requests.all(|request| request.purpose.api() == ApiKey::Fetch)
    }

    /// When the next request times out.
    pub fn next_peer_deadline(&self) -> Option<Time> {
        self.in_flight
            .values()
            .filter_map(|request| request.deadline)
            .min()
    }

    /// Postpones the deadline of every request in flight.
    pub fn postpone_peer_deadlines(&mut self, by_us: u64) {
        for request in self.in_flight.values_mut() {
            request.deadline = request.deadline.map(|deadline| deadline.plus_us(by_us));
        }
    }

    /// Makes the requests to fenced brokers time out now. Such a broker leads and coordinates nothing, so waiting for its
    /// response would only delay the retry at its successor.
    pub fn expire_requests_to_fenced(&mut self, now: Time, image: &MetadataImage) {
        for ((to, channel), request) in &mut self.in_flight {
            // A fenced broker can still vote and be the controller.
            let is_for_controller = matches!(
                channel,
                PeerChannel::Quorum
                    | PeerChannel::Metadata
                    | PeerChannel::Control
                    | PeerChannel::Forward
            );
            if !is_for_controller && image.broker(*to).is_none_or(|broker| broker.fenced) {
                request.deadline = Some(now);
            }
        }
    }

    pub fn overdue_peer_requests(&self, now: Time) -> Vec<(BrokerId, PeerChannel)> {
        let late = |request: &InFlightPeerRequest| {
            request.deadline.is_some_and(|deadline| deadline <= now)
        };
        let late = self.in_flight.iter().filter(|(_, request)| late(request));
        late.map(|(key, _)| *key).collect()
    }

    pub fn register_peer_request(
        &mut self,
        now: Time,
        to: BrokerId,
        version: i16,
        purpose: PeerRequestPurpose,
    ) -> i32 {
        self.last_correlation_id = self.last_correlation_id.wrapping_add(1);
        let correlation_id = self.last_correlation_id;
        let deadline = purpose.timeout_ms().map(|ms| now.plus_ms(ms));
        let request = InFlightPeerRequest {
            correlation_id,
            version,
            sent_at: now,
            deadline,
            purpose,
        };
        let channel = request.purpose.channel();
        self.in_flight.insert((to, channel), request);
        correlation_id
    }

    /// Matches a response to its request; `None` if there is no such request in flight.
    pub fn match_response(
        &mut self,
        from: BrokerId,
        channel: PeerChannel,
        frame: &Bytes,
    ) -> Option<PeerResponse> {
        let request = self.in_flight.get(&(from, channel))?;
        let mut body = WireReader::new(frame.clone());
        let found =
            response::decode_header(&mut body, request.purpose.api(), request.version).ok()?;
        if found != request.correlation_id {
            return None;
        }
        let request = self.in_flight.remove(&(from, channel))?;
        Some(PeerResponse {
            purpose: request.purpose,
            version: request.version,
            body,
        })
    }
}
