//! Requests whose response is delayed, such as long polls and writes that wait for the disk. This is the counterpart of
//! Kafka's purgatory.
//!
//! A connection has at most one parked request, so the number of connections limits them. Only behind a produce request
//! may more of its kind be queued. This module does not look into the requests.

pub(crate) mod deletion;
pub(crate) mod fetch;
pub(crate) mod markers;
pub(crate) mod produce;
pub(crate) mod share;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use deletion::DelayedDeleteRecords;
use fetch::DelayedFetch;
use klar_base::ids::{ConnectionId, Offset, Time};
use klar_protocol::request::RequestHeader;
use klar_state::quorum::QuorumFetchRequest;
use markers::DelayedTxnMarkers;
use produce::{DelayedProduce, PipelinedProduce, UnverifiedProduce};
use share::DelayedShareRequest;

use crate::coordinators::waits::{CommitBarrier, CoordinatorResponse};
use crate::principal::KafkaPrincipal;
use crate::request::RequestContext;

/// A parked request, by what it waits for.
#[derive(Debug)]
pub enum ParkedRequest {
    /// Waits for records or for its timeout.
    Fetch(Box<DelayedFetch>),
    /// Waits for records of a share group, or for its acknowledgements to be stored.
    Share(Box<DelayedShareRequest>),
    /// Waits for the sync that makes its records durable, or for their replication.
    Produce(Box<DelayedProduce>),
    /// Waits for the coordinator of the transaction that it writes in.
    TxnVerification(Box<UnverifiedProduce>),
    /// Waits for the replication of its markers.
    TxnMarkers(Box<DelayedTxnMarkers>),
    /// Waits for the other replicas to delete the same records.
    DeleteRecords(Box<DelayedDeleteRecords>),
    /// Waits for the sync or the voters that make its metadata durable. The response is ready.
    MetadataCommit(Box<MetadataCommitWait>),
    /// Waits for every live broker to apply the change.
    Propagation(Box<PropagationWait>),
    /// A replica's fetch of the metadata log that waits for new records or for its timeout.
    MetadataFetch(Box<DelayedMetadataFetch>),
    /// Waits for the controller's response to the forwarded request.
    Forwarded,
    /// Waits for a block of producer ids.
    ProducerId(Box<RequestContext>),
    /// Waits for a group's rebalance, or for a coordinator's records to be committed.
    Coordinator(Box<DelayedCoordinatorResponse>),
    /// An admin request about share groups that waits for share coordinators. `ShareOperations` has its state.
    ShareOperation,
    /// Waits for a coordinator to become available, or for a leader's election.
    RetryLater(Box<RequestContext>),
    /// A client's request that is not routed yet, and waits for this broker to join the cluster.
    Joining(Box<(RequestContext, RequestHeader)>),
    /// A frame that is not handled yet, and waits for the end of its connection's throttle time.
    Muted(Bytes),
}

impl ParkedRequest {
    /// Whether it is another broker's long poll. A client that poses as a follower takes no part in rests.
    fn is_peer_fetch(&self) -> bool {
        match self {
            ParkedRequest::Fetch(wait) => {
                wait.is_from_follower() && wait.context.principal == KafkaPrincipal::Internal
            }
            ParkedRequest::MetadataFetch(_) => true,
            _ => false,
        }
    }
}

/// A response that is sent once its metadata is committed.
#[derive(Debug)]
pub(super) struct MetadataCommitWait {
    pub parts: Vec<Bytes>,
    /// The request, in case it must be forwarded to the next controller.
    pub context: RequestContext,
}

/// A response that is sent once every live broker has applied the change.
#[derive(Debug)]
pub(super) struct PropagationWait {
    pub parts: Vec<Bytes>,
    /// The response that is sent instead on timeout.
    pub timeout_parts: Vec<Bytes>,
    /// Where the change ends in the metadata log.
    pub end: Offset,
    /// The request, in case it must be forwarded to the next controller.
    pub context: RequestContext,
}

/// All parked requests, by connection.
#[derive(Debug, Default)]
pub struct ParkedRequests {
    requests: BTreeMap<ConnectionId, (Option<Time>, ParkedRequest)>,
    deadlines: BTreeSet<(Time, ConnectionId)>,
    /// The deadlines of other brokers' fetches are kept apart, because they move during a rest.
    peer_fetch_deadlines: BTreeSet<(Time, ConnectionId)>,
    /// The requests that were handled after a connection's parked one, oldest first. No queue is empty.
    pipelines: BTreeMap<ConnectionId, VecDeque<PipelinedProduce>>,
}

impl ParkedRequests {
    /// Parks a connection's request, until `deadline` if there is one.
    pub fn park(
        &mut self,
        connection: ConnectionId,
        deadline: Option<Time>,
        request: ParkedRequest,
    ) {
        if let Some(deadline) = deadline {
            self.deadlines_for(&request).insert((deadline, connection));
        }
        let before = self.requests.insert(connection, (deadline, request));
        assert!(before.is_none(), "a connection has one parked request");
    }

    fn deadlines_for(&mut self, request: &ParkedRequest) -> &mut BTreeSet<(Time, ConnectionId)> {
        if request.is_peer_fetch() {
            &mut self.peer_fetch_deadlines
        } else {
            &mut self.deadlines
        }
    }

    pub fn move_peer_fetch_deadlines(&mut self, moved: impl Fn(Time) -> Time) {
        for (deadline, connection) in std::mem::take(&mut self.peer_fetch_deadlines) {
            let deadline = moved(deadline);
            self.peer_fetch_deadlines.insert((deadline, connection));
            if let Some((parked_until, _)) = self.requests.get_mut(&connection) {
                *parked_until = Some(deadline);
            }
        }
    }

    /// Removes a connection's request, to respond to it or drop it.
    pub fn unpark(&mut self, connection: ConnectionId) -> Option<ParkedRequest> {
        let (deadline, request) = self.requests.remove(&connection)?;
        if let Some(deadline) = deadline {
            self.deadlines_for(&request).remove(&(deadline, connection));
        }
        Some(request)
    }

    /// The requests behind a connection's parked one, oldest first.
    pub fn pipeline(&self, connection: ConnectionId) -> Option<&VecDeque<PipelinedProduce>> {
        self.pipelines.get(&connection)
    }

    pub fn push_pipelined(&mut self, connection: ConnectionId, request: PipelinedProduce) {
        let pipeline = self.pipelines.entry(connection).or_default();
        pipeline.push_back(request);
    }

    pub fn pop_pipelined(&mut self, connection: ConnectionId) -> Option<PipelinedProduce> {
        let pipeline = self.pipelines.get_mut(&connection)?;
        let request = pipeline.pop_front();
        if pipeline.is_empty() {
            self.drop_pipeline(connection);
        }
        request
    }

    pub fn drop_pipeline(&mut self, connection: ConnectionId) {
        self.pipelines.remove(&connection);
    }

    /// The deadline of the connection's request, if it has one.
    pub fn deadline_of(&self, connection: ConnectionId) -> Option<Time> {
        self.requests.get(&connection)?.0
    }

    /// Whether the connection has a parked request.
    pub fn is_parked(&self, connection: ConnectionId) -> bool {
        self.requests.contains_key(&connection)
    }

    /// The connection's parked request, if it is a fetch.
    pub fn fetch_mut(&mut self, connection: ConnectionId) -> Option<&mut DelayedFetch> {
        match self.requests.get_mut(&connection) {
            Some((_, ParkedRequest::Fetch(wait))) => Some(wait),
            _ => None,
        }
    }

    /// The connection's parked request, if it is a ShareFetch or a ShareAcknowledge.
    pub fn share_request_mut(
        &mut self,
        connection: ConnectionId,
    ) -> Option<&mut DelayedShareRequest> {
        match self.requests.get_mut(&connection) {
            Some((_, ParkedRequest::Share(wait))) => Some(wait),
            _ => None,
        }
    }

    /// The connection's parked request, if it is a DeleteRecords.
    pub fn delete_records_mut(
        &mut self,
        connection: ConnectionId,
    ) -> Option<&mut DelayedDeleteRecords> {
        match self.requests.get_mut(&connection) {
            Some((_, ParkedRequest::DeleteRecords(wait))) => Some(wait),
            _ => None,
        }
    }

    /// The connection's parked request, if it is a fetch of the metadata log.
    pub fn metadata_fetch(&self, connection: ConnectionId) -> Option<&DelayedMetadataFetch> {
        match self.requests.get(&connection) {
            Some((_, ParkedRequest::MetadataFetch(wait))) => Some(wait),
            _ => None,
        }
    }

    /// The connection's parked request, if it is a produce.
    pub fn delayed_produce(&self, connection: ConnectionId) -> Option<&DelayedProduce> {
        match self.requests.get(&connection) {
            Some((_, ParkedRequest::Produce(wait))) => Some(wait),
            _ => None,
        }
    }

    pub fn get(&self, connection: ConnectionId) -> Option<&ParkedRequest> {
        self.requests.get(&connection).map(|(_, request)| request)
    }

    pub fn iter(&self) -> impl Iterator<Item = (ConnectionId, &ParkedRequest)> {
        self.requests
            .iter()
            .map(|(id, (_, request))| (*id, request))
    }

    /// Connections that wait for a producer id.
    pub fn producer_id_waiters(&self) -> Vec<ConnectionId> {
        let waits = |request: &ParkedRequest| matches!(request, ParkedRequest::ProducerId(_));
        let all = self.requests.iter().filter(|(_, (_, w))| waits(w));
        all.map(|(connection, _)| *connection).collect()
    }

    /// The connections whose deadline has passed.
    pub fn expired(&self, now: Time) -> Vec<ConnectionId> {
        let deadlines = self.deadlines.union(&self.peer_fetch_deadlines);
        let due = deadlines.take_while(|(at, _)| *at <= now);
        due.map(|(_, connection)| *connection).collect()
    }

    pub fn next_peer_fetch_deadline(&self) -> Option<Time> {
        self.peer_fetch_deadlines.first().map(|(at, _)| *at)
    }

    /// The next deadline of all other requests.
    pub fn next_deadline(&self) -> Option<Time> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Asserts that the requests and their deadlines agree.
    pub fn check_parked_invariants(&self) {
        let timed = self.requests.values().filter(|(at, _)| at.is_some());
        assert_eq!(
            timed.count(),
            self.deadlines.len() + self.peer_fetch_deadlines.len()
        );
        let mut pipelined = self.pipelines.keys();
        assert!(pipelined.all(|id| self.delayed_produce(*id).is_some()));
    }
}

/// A replica's fetch of the metadata log that waits for new records.
#[derive(Debug)]
pub(crate) struct DelayedMetadataFetch {
    pub context: RequestContext,
    pub fetch: QuorumFetchRequest,
}

/// A response that waits for a rebalance, or for the state it reveals to be committed.
#[derive(Debug)]
pub(crate) struct DelayedCoordinatorResponse {
    pub context: RequestContext,
    /// `None` while the group has not replied.
    pub response: Option<CoordinatorResponse>,
    pub barriers: Vec<CommitBarrier>,
    /// The deadline for the barriers; `None` while the group has not replied.
    pub deadline: Option<Time>,
}
