//! What a broker shows of the quorum, of the brokers in its metadata, and of requests without an answer.

use crate::connections::Connections;
use crate::control::Control;
use crate::node::Node;
use crate::parked::{Parked, Waiting};
use crate::partition_key::PartitionKey;
use crate::replicas::Replicas;
use klar_base::ids::{ConnectionId, Offset, PartitionIndex, Time};
use klar_inspect::{
    Asker, IN_FLIGHT_PARTITIONS, IN_FLIGHT_SHOWN, InFlight, MetadataSnapshot, QuorumReplica,
    QuorumSnapshot, RegistrationSnapshot, WaitsFor,
};
use klar_state::quorum::{QuorumView, ReplicaView};
use klar_wire::ApiKey;

pub(crate) fn show_quorum(node: &Node, control: &Control, now: Time) -> QuorumSnapshot {
    let log = control.metadata_log.log();
    let log_end = log.log_end();
    let newest = control.metadata_log.snapshots.newest();
    let shown = QuorumSnapshot {
        log_end,
        log_start: log.log_start(),
        snapshot: newest.map(|id| MetadataSnapshot {
            end_offset: id.end,
            epoch: id.epoch,
        }),
        ..QuorumSnapshot::default()
    };
    show_members(now, &control.quorum_view(node, now), shown)
}

/// Every broker as the applied metadata has it.
pub(crate) fn show_registrations(node: &Node) -> Vec<RegistrationSnapshot> {
    let shown = node.image.brokers().map(|broker| RegistrationSnapshot {
        broker: broker.id,
        epoch: broker.epoch,
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
    });
    shown.collect()
}

/// What this broker asked others, then what clients wait for here. What brokers wait for is theirs to tell.
pub(crate) fn show_in_flight(
    node: &Node,
    control: &Control,
    replicas: &Replicas,
    parked: &Parked,
    connections: &Connections,
) -> Vec<InFlight> {
    let asked = node.peers.in_flight().map(|one| InFlight {
        from: Asker::Broker(node.config.id),
        to: one.to,
        api: api_name(one.api, one.version),
        since: one.since,
        waits_for: WaitsFor::Answer,
        partitions: if one.is_replication {
            partition_names(replicas, replicas.fetched_from(one.to))
        } else {
            Vec::new()
        },
    });
    let waiting = parked.iter();
    let waiting = waiting.filter_map(|(id, waiting)| {
        show_waiting(node, control, replicas, connections, id, waiting)
    });
    asked.chain(waiting).take(IN_FLIGHT_SHOWN).collect()
}

fn show_waiting(
    node: &Node,
    control: &Control,
    replicas: &Replicas,
    connections: &Connections,
    id: ConnectionId,
    waiting: &Waiting,
) -> Option<InFlight> {
    let connection = connections.get(id)?;
    let (api, version) = connection.last_api?;
    let (waits_for, keys) = match waiting {
        Waiting::Fetch(wait) if wait.is_replicas() => return None,
        Waiting::Metadata(_) => return None,
        _ if !klar_wire::apis::api(api).on_broker => return None,
        Waiting::Fetch(wait) => (WaitsFor::Records, &wait.watched[..]),
        Waiting::Deletion(wait) => (WaitsFor::Replicas, &wait.waits_at[..]),
        Waiting::Markers(wait) => (WaitsFor::Replicas, &wait.waits_at[..]),
        Waiting::Joining(_) => (WaitsFor::Coordinator, &[][..]),
        Waiting::Produce(wait) if wait.waits_at.is_empty() => (WaitsFor::Durability, &[][..]),
        Waiting::Produce(wait) => (WaitsFor::Replicas, &wait.waits_at[..]),
        Waiting::Committed(_) | Waiting::Spreading(_) => (WaitsFor::Durability, &[][..]),
        Waiting::Forwarded | Waiting::ProducerId(_) => (WaitsFor::Controller, &[][..]),
        Waiting::Group(wait) if wait.answer.is_some() => (WaitsFor::Replicas, &[][..]),
        Waiting::Group(_) => (WaitsFor::Group, &[][..]),
        Waiting::Later(_) if !control.has_joined() => (WaitsFor::Joining, &[][..]),
        Waiting::Later(_) => (WaitsFor::Coordinator, &[][..]),
    };
    Some(InFlight {
        from: Asker::Client(id),
        to: node.config.id,
        api: api_name(api, version),
        since: connection.active,
        waits_for,
        partitions: partition_names(replicas, keys.iter().copied()),
    })
}

fn partition_names(
    replicas: &Replicas,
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
fn show_members(now: Time, view: &QuorumView, shown: QuorumSnapshot) -> QuorumSnapshot {
    let ms = |at: Option<Time>| at.map(|at| now.since_us(at) / 1_000);
    let leader = view.voters.iter().chain(&view.observers);
    let leader = leader.clone().find(|r| Some(r.id) == view.leader);
    let leader_end = leader.and_then(|leader| leader.log_end);
    let lag = |end: Offset| u64::try_from(leader_end?.0 - end.0).ok();
    let member = |replica: &ReplicaView, voter| QuorumReplica {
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
        ..shown
    }
}
