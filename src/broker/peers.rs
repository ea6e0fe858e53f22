//! The requests to other brokers, and their answers.
//!
//! At most one request is in flight per peer and lane; its purpose says who gets the answer. A late answer to an earlier
//! request is dropped. A request that takes too long times out: its connection is closed, and its owner is informed as if
//! the connection were lost. The quorum times its own requests.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::effect::PeerLane;
use crate::partition_key::PartitionKey;
use crate::request::Asked;
use klar_base::ids::{BrokerId, ConnectionId, Time};
use klar_replica::Attempt;
use klar_state::txn::Marker;
use klar_wire::messages::envelope::EnvelopeRequest;
use klar_wire::{ApiKey, Reader, response};

/// Milliseconds a request to the controller may take. On a busy disk it is slow without being dead, and to hang up on it
/// would count as this broker's own death.
const CONTROL_PATIENCE_MS: i64 = 2_000;
/// Milliseconds a follower's fetch may take beyond the wait it allows.
const REPLICA_PATIENCE_MS: i64 = 1_500;
/// Milliseconds a client's request may take that was passed on.
const FORWARD_PATIENCE_MS: i64 = 10_000;

/// Milliseconds a request about a transaction may take: the one who is asked may wait for its replicas.
const TRANSACTION_PATIENCE_MS: i64 = 2_000;

/// What a request to another broker is for.
#[derive(Debug)]
pub(super) enum Purpose {
    Vote,
    Begin,
    End,
    Metadata,
    Snapshot,
    Register,
    Heartbeat,
    /// Proposals of in-sync replicas, in the order of the request.
    Alter(Vec<(PartitionKey, Attempt)>),
    /// Replicas that are not to be relied on. The metadata shows the outcome.
    Lost(Vec<PartitionKey>),
    ProducerIds,
    Replicate,
    /// Ends of transactions, for the partitions this broker was asked to mark.
    Markers(Vec<Marker>),
    /// The producer epochs that a broker's replicas have seen.
    DescribeProducers,
    /// Whether transactions may write here, for the connections that wait to.
    Join(Vec<ConnectionId>),
    /// A request that was passed on.
    Forward(Box<Forward>),
}

/// A request that waits for its turn to be passed on.
#[derive(Debug)]
pub(super) struct Forward {
    /// The API and version of the request inside the envelope.
    pub api: ApiKey,
    pub version: i16,
    pub envelope: EnvelopeRequest,

    /// Who sent it; `None` if this broker itself asks for a topic.
    pub origin: Option<Box<Asked>>,
    /// It was passed on before, and goes to the next controller no earlier than this.
    pub again: Option<Time>,
    /// Given up at this moment.
    pub until: Time,
}

impl Purpose {
    pub fn lane(&self) -> PeerLane {
        match self {
            Purpose::Vote | Purpose::Begin | Purpose::End => PeerLane::Quorum,
            Purpose::Metadata | Purpose::Snapshot => PeerLane::Metadata,
            Purpose::Register
            | Purpose::Heartbeat
            | Purpose::Alter(_)
            | Purpose::Lost(_)
            | Purpose::ProducerIds => PeerLane::Control,
            Purpose::Replicate => PeerLane::Replica,
            Purpose::Markers(_) | Purpose::DescribeProducers => PeerLane::Markers,
            Purpose::Join(_) => PeerLane::Joining,
            Purpose::Forward(..) => PeerLane::Forward,
        }
    }

    pub fn api(&self) -> ApiKey {
        match self {
            Purpose::Vote => ApiKey::Vote,
            Purpose::Begin => ApiKey::BeginQuorumEpoch,
            Purpose::End => ApiKey::EndQuorumEpoch,
            Purpose::Metadata | Purpose::Replicate => ApiKey::Fetch,
            Purpose::Snapshot => ApiKey::FetchSnapshot,
            Purpose::Register => ApiKey::BrokerRegistration,
            Purpose::Heartbeat => ApiKey::BrokerHeartbeat,
            Purpose::Alter(_) => ApiKey::AlterPartition,
            Purpose::Lost(_) => ApiKey::AssignReplicasToDirs,
            Purpose::ProducerIds => ApiKey::AllocateProducerIds,
            Purpose::Markers(_) => ApiKey::WriteTxnMarkers,
            Purpose::DescribeProducers => ApiKey::DescribeProducers,
            Purpose::Join(_) => ApiKey::AddPartitionsToTxn,
            Purpose::Forward(_) => ApiKey::Envelope,
        }
    }

    /// How long it may take; `None` where the quorum keeps the time.
    fn patience_ms(&self) -> Option<i64> {
        match self.lane() {
            PeerLane::Quorum | PeerLane::Metadata => None,
            PeerLane::Control => Some(CONTROL_PATIENCE_MS),
            PeerLane::Replica => Some(REPLICA_PATIENCE_MS),
            PeerLane::Forward => Some(FORWARD_PATIENCE_MS),
            PeerLane::Markers | PeerLane::Joining => Some(TRANSACTION_PATIENCE_MS),
        }
    }
}

/// A request on its way.
#[derive(Debug)]
struct InFlight {
    correlation_id: i32,
    version: i16,
    purpose: Purpose,
    since: Time,
    until: Option<Time>,
}

/// A request on its way, as pictures show it.
pub(super) struct OnItsWay {
    pub to: BrokerId,
    pub api: ApiKey,
    pub version: i16,
    pub since: Time,
    /// It is a follower's fetch.
    pub is_replication: bool,
}

/// An answer with the question it belongs to.
pub(super) struct Told {
    pub purpose: Purpose,
    pub version: i16,
    pub body: Reader,
}

/// Everything in flight.
#[derive(Debug, Default)]
pub(super) struct Peers {
    last_correlation_id: i32,
    in_flight: BTreeMap<(BrokerId, PeerLane), InFlight>,
}

impl Peers {
    /// Whether the lane carries nothing now.
    pub fn is_free(&self, to: BrokerId, lane: PeerLane) -> bool {
        !self.in_flight.contains_key(&(to, lane))
    }

    /// Forgets what is in flight on a lane; no answer to it is given back any more.
    pub fn forget(&mut self, to: BrokerId, lane: PeerLane) -> Option<Purpose> {
        Some(self.in_flight.remove(&(to, lane))?.purpose)
    }

    /// Peers that something is in flight to on this lane.
    pub fn asked_on(&self, lane: PeerLane) -> Vec<BrokerId> {
        let keys = self.in_flight.keys().filter(|(_, l)| *l == lane);
        keys.map(|(peer, _)| *peer).collect()
    }

    /// Every request on its way.
    pub fn in_flight(&self) -> impl Iterator<Item = OnItsWay> {
        self.in_flight.iter().map(|((to, lane), one)| {
            let (api, version) = match &one.purpose {
                Purpose::Forward(forward) => (forward.api, forward.version),
                purpose => (purpose.api(), one.version),
            };
            OnItsWay {
                to: *to,
                api,
                version,
                since: one.since,
                is_replication: *lane == PeerLane::Replica,
            }
        })
    }

    /// When the next request takes too long.
    pub fn next_deadline(&self) -> Option<Time> {
        self.in_flight.values().filter_map(|one| one.until).min()
    }

    /// Gives every request in flight so much more time.
    pub fn postpone_deadlines(&mut self, by_us: u64) {
        for request in self.in_flight.values_mut() {
            request.until = request.until.map(|until| until.plus_us(by_us));
        }
    }

    pub fn overdue(&self, now: Time) -> Vec<(BrokerId, PeerLane)> {
        let late = |one: &InFlight| one.until.is_some_and(|until| until <= now);
        let late = self.in_flight.iter().filter(|(_, one)| late(one));
        late.map(|(key, _)| *key).collect()
    }

    pub fn put(&mut self, now: Time, to: BrokerId, version: i16, purpose: Purpose) -> i32 {
        self.last_correlation_id = self.last_correlation_id.wrapping_add(1);
        let correlation_id = self.last_correlation_id;
        let until = purpose.patience_ms().map(|ms| now.plus_ms(ms));
        let one = InFlight {
            correlation_id,
            version,
            since: now,
            until,
            purpose,
        };
        let lane = one.purpose.lane();
        self.in_flight.insert((to, lane), one);
        correlation_id
    }

    /// The question an answer belongs to; `None` if it is nobody's.
    pub fn answered(&mut self, from: BrokerId, lane: PeerLane, frame: &Bytes) -> Option<Told> {
        let one = self.in_flight.get(&(from, lane))?;
        let mut body = Reader::new(frame.clone());
        let found = response::decode_header(&mut body, one.purpose.api(), one.version).ok()?;
        if found != one.correlation_id {
            return None;
        }
        let one = self.in_flight.remove(&(from, lane))?;
        Some(Told {
            purpose: one.purpose,
            version: one.version,
            body,
        })
    }
}
