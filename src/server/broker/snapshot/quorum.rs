//! Snapshots of the quorum, of the brokers in this broker's metadata, and of requests in flight.

use klar_base::ids::{ConnectionId, Offset, PartitionIndex, Time};
use klar_model::{
    BrokerSessionSnapshot, IN_FLIGHT_PARTITIONS, IN_FLIGHT_SHOWN, InFlightRequest,
    MetadataSnapshotId, QuorumReplica, QuorumSnapshot, RegistrationSnapshot, Requester, WaitReason,
};
use klar_protocol::ApiKey;
use klar_state::quorum::{QuorumReplicaView, QuorumView};

use crate::connections::ConnectionTable;
use crate::control::ControlPlane;
use crate::node::BrokerNode;
use crate::parked::{ParkedRequest, ParkedRequests};
use crate::partition_key::PartitionKey;
use crate::replicas::ReplicaManager;

pub(crate) fn snapshot_quorum(
    node: &BrokerNode,
    control: &ControlPlane,
    now: Time,
) -> QuorumSnapshot {
    let log = control.metadata_log.log();
    let log_end = log.log_end();
    let newest = control.metadata_log.snapshots.newest();
    let base = QuorumSnapshot {
        log_end,
        log_start: log.log_start(),
        snapshot: newest.map(|id| MetadataSnapshotId {
            end_offset: id.end,
            epoch: id.epoch,
        }),
        sessions: snapshot_sessions(node, control),
        ..QuorumSnapshot::default()
    };
    snapshot_quorum_members(now, &control.quorum_view(node, now), base)
}

/// The sessions of the other unfenced brokers; empty unless this broker is the active controller.
fn snapshot_sessions(node: &BrokerNode, control: &ControlPlane) -> Vec<BrokerSessionSnapshot> {
    let Some(controller) = &control.controller else {
        return Vec::new();
    };
    let others = node.image.brokers();
    let others = others.filter(|broker| !broker.fenced && broker.id != node.config.id);
    let sessions = others.filter_map(|broker| {
        let expires_at = controller.sessions.expires_at(broker.id)?;
        let lost = controller.sessions.silence(broker.id)?.disconnected_at;
        Some(BrokerSessionSnapshot::new(broker.id, expires_at, lost))
    });
    sessions.collect()
}

/// Every broker as the applied metadata has it.
pub(crate) fn snapshot_registrations(node: &BrokerNode) -> Vec<RegistrationSnapshot> {
    let base = node.image.brokers().map(|broker| RegistrationSnapshot {
        broker: broker.id,
        epoch: broker.epoch,
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
    });
    base.collect()
}

/// This broker's requests to others, then the client requests that wait here. Requests from other brokers are reported
/// by their senders.
pub(crate) fn snapshot_in_flight(
    node: &BrokerNode,
    replicas: &ReplicaManager,
    parked: &ParkedRequests,
    connections: &ConnectionTable,
) -> Vec<InFlightRequest> {
    let sent = node.peers.in_flight().map(|request| InFlightRequest {
        from: Requester::Broker(node.config.id),
        to: request.to,
        api: api_name(request.api, request.version),
        since: request.sent_at,
        waits_for: WaitReason::Answer,
        partitions: if request.is_replication {
            partition_names(replicas, replicas.partitions_fetched_from(request.to))
        } else {
            Vec::new()
        },
        times_out_at: None,
    });
    let waiting = parked.iter();
    let waiting = waiting.filter_map(|(id, waiting)| {
        snapshot_parked_request(node, replicas, connections, id, waiting)
    });
    sent.chain(waiting).take(IN_FLIGHT_SHOWN).collect()
}

fn snapshot_parked_request(
    node: &BrokerNode,
    replicas: &ReplicaManager,
    connections: &ConnectionTable,
    id: ConnectionId,
    waiting: &ParkedRequest,
) -> Option<InFlightRequest> {
    let connection = connections.get(id)?;
    let (api, version) = connection.last_api?;
    let keys = match waiting {
        ParkedRequest::Fetch(wait) if wait.is_from_follower() => return None,
        ParkedRequest::MetadataFetch(_) | ParkedRequest::Muted(_) => return None,
        _ if !klar_protocol::apis::api(api).on_broker => return None,
        ParkedRequest::Fetch(wait) => &wait.watched[..],
        ParkedRequest::Share(wait) => &wait.watched[..],
        ParkedRequest::DeleteRecords(wait) => &wait.watched[..],
        ParkedRequest::TxnMarkers(wait) => &wait.watched[..],
        ParkedRequest::Produce(wait) => &wait.watched[..],
        _ => &[],
    };
    Some(InFlightRequest {
        from: Requester::Client(id),
        to: node.config.id,
        api: api_name(api, version),
        since: connection.last_active,
        waits_for: wait_reason(waiting),
        partitions: partition_names(replicas, keys.iter().copied()),
        times_out_at: match waiting {
            ParkedRequest::Produce(wait) => wait.deadline,
            _ => None,
        },
    })
}

pub(crate) fn wait_reason(waiting: &ParkedRequest) -> WaitReason {
    match waiting {
        ParkedRequest::Fetch(_) | ParkedRequest::MetadataFetch(_) => WaitReason::Records,
        ParkedRequest::Share(wait) if wait.fetch.is_some() => WaitReason::Records,
        ParkedRequest::Share(wait) if wait.rejection.is_some() => WaitReason::Answer,
        ParkedRequest::Share(_) => WaitReason::Durability,
        ParkedRequest::Produce(wait) if wait.acks == 1 => WaitReason::Durability,
        ParkedRequest::Produce(_)
        | ParkedRequest::DeleteRecords(_)
        | ParkedRequest::TxnMarkers(_) => WaitReason::Replicas,
        ParkedRequest::MetadataCommit(_) | ParkedRequest::Propagation(_) => WaitReason::Durability,
        ParkedRequest::Forwarded | ParkedRequest::ProducerId(_) => WaitReason::Controller,
        ParkedRequest::Coordinator(wait) if wait.response.is_some() => WaitReason::Replicas,
        ParkedRequest::Coordinator(_) => WaitReason::Group,
        ParkedRequest::Joining(_) => WaitReason::Joining,
        ParkedRequest::RetryLater(context) if context.api == ApiKey::Metadata => {
            WaitReason::Controller
        }
        ParkedRequest::RetryLater(_)
        | ParkedRequest::TxnVerification(_)
        | ParkedRequest::ShareOperation => WaitReason::Coordinator,
        ParkedRequest::Muted(_) => WaitReason::Answer,
    }
}

fn partition_names(
    replicas: &ReplicaManager,
    keys: impl Iterator<Item = PartitionKey>,
) -> Vec<(String, PartitionIndex)> {
    let named = keys.filter_map(|(id, index)| {
        let topic = replicas.topics.get(&id)?;
        Some((topic.name.to_string(), PartitionIndex(index)))
    });
    named.take(IN_FLIGHT_PARTITIONS).collect()
}

fn api_name(api: ApiKey, version: i16) -> String {
    format!("{} v{version}", api.name())
}

/// The quorum as this member sees it.
fn snapshot_quorum_members(now: Time, view: &QuorumView, base: QuorumSnapshot) -> QuorumSnapshot {
    let ms = |at: Option<Time>| at.map(|at| now.since_us(at) / 1_000);
    let leader = view.voters.iter().chain(&view.observers);
    let leader = leader.clone().find(|r| Some(r.id) == view.leader);
    let leader_end = leader.and_then(|leader| leader.log_end);
    let lag = |end: Offset| u64::try_from(leader_end?.0 - end.0).ok();
    let member = |replica: &QuorumReplicaView, voter| QuorumReplica {
        broker: replica.id,
        voter,
        log_end: replica.log_end.unwrap_or(Offset::NONE),
        lag: replica.log_end.and_then(lag),
        fetched_ms: ms(replica.last_fetch),
        caught_up_ms: ms(replica.last_caught_up),
    };
    let voters = view.voters.iter().map(|replica| member(replica, true));
    let observers = view.observers.iter().map(|replica| member(replica, false));
    QuorumSnapshot {
        leader: view.leader,
        epoch: view.epoch,
        high_watermark: view.high_watermark.unwrap_or(Offset::ZERO),
        replicas: voters.chain(observers).collect(),
        ..base
    }
}
