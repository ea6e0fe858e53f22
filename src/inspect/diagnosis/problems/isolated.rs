//! Producers whose writes with acks=all stay on a leader that the other brokers have left behind.
//!
//! Such a broker appends every attempt and lets it time out. The evidence is therefore a request that waits there, or
//! one that has timed out there, on any of the client's connections.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, ConnectionId, Time};
use klar_model::{
    BrokerState, ClusterSnapshot, ConnectionSnapshot, InFlightRequest, PartitionSnapshot,
    RefusalKind, Requester, WaitReason,
};

use super::ISOLATED_LEADER;
use super::problem::{DiagnosedProblem, ProblemLink, ProblemSeverity};
use super::search::{DiagnosedClient, ProblemSearch, SETTLING_MS, client_subject};

type WaitingWrites<'a> = BTreeMap<(BrokerId, ConnectionId), &'a InFlightRequest>;

/// One client's writes to one topic that one broker has not acknowledged.
#[derive(Default)]
struct UnacknowledgedWrites<'a> {
    connections: Vec<&'a ConnectionSnapshot>,
    /// When requests arrived that wait or have timed out.
    arrivals: Vec<Time>,
    is_waiting: bool,
}

pub(super) fn find(search: &ProblemSearch<'_>, problems: &mut Vec<DiagnosedProblem>) {
    let mut waiting = WaitingWrites::new();
    for request in &search.snapshot.in_flight {
        if let Requester::Client(id) = request.from
            && request.waits_for == WaitReason::Replicas
            && request.api.starts_with("Produce")
        {
            waiting.insert((request.to, id), request);
        }
    }

    for client in &search.clients {
        for (place, writes) in unacknowledged_writes(client, &waiting) {
            problems.extend(isolated_leader(search, client, place, &writes));
        }
    }
}

/// By broker and topic.
fn unacknowledged_writes<'a>(
    client: &DiagnosedClient<'a>,
    waiting: &WaitingWrites<'a>,
) -> BTreeMap<(BrokerId, &'a str), UnacknowledgedWrites<'a>> {
    let mut found: BTreeMap<_, UnacknowledgedWrites<'a>> = BTreeMap::new();
    for &connection in &client.connections {
        let broker = connection.broker;
        if let Some(&request) = waiting.get(&(broker, connection.id)) {
            for (topic, _) in &request.partitions {
                let writes = found.entry((broker, topic.as_str())).or_default();
                writes.add(connection, &[request.since]);
                writes.is_waiting = true;
            }
        }

        for refusal in &connection.contact.activity.refusals {
            if refusal.is_replication_timeout()
                && let Some(topic) = refusal.topic.as_deref()
            {
                let writes = found.entry((broker, topic)).or_default();
                writes.add(connection, &[refusal.first, refusal.last]);
            }
        }
    }
    found
}

impl<'a> UnacknowledgedWrites<'a> {
    fn add(&mut self, connection: &'a ConnectionSnapshot, arrivals: &[Time]) {
        if self.connections.last().map(|known| known.id) != Some(connection.id) {
            self.connections.push(connection);
        }
        self.arrivals.extend_from_slice(arrivals);
    }
}

fn isolated_leader(
    search: &ProblemSearch<'_>,
    client: &DiagnosedClient<'_>,
    (broker, topic): (BrokerId, &str),
    writes: &UnacknowledgedWrites<'_>,
) -> Option<DiagnosedProblem> {
    let snapshot = search.snapshot;
    let replaced = replaced_partitions(snapshot, broker, topic);
    let is_cut_off = snapshot.is_cut_off(broker);
    if snapshot.broker(broker)?.state != BrokerState::Running || !is_cut_off && replaced.is_empty()
    {
        return None;
    }

    let since = writes.arrivals.iter().copied().min()?;
    let last = writes.arrivals.iter().copied().max()?;
    let is_over = !writes.is_waiting
        && (has_resumed(client, topic, last, &replaced)
            || search.has_reached(last.plus_us(RefusalKind::Retriable.max_pause_us())));
    if is_over
        || !search.is_current(&client.connections)
        || !search.has_settled(search.deadline(since, SETTLING_MS))
    {
        return None;
    }

    let cause = if is_cut_off {
        "is cut off from other brokers"
    } else {
        "has not learnt that it no longer leads"
    };
    let mut fix = format!("Reconnect broker {broker}: `klar ctl reconnect {broker}`.");
    if replaced.iter().any(|partition| partition.leader.is_some()) {
        fix += " Otherwise the producer finds the new leader once it gets metadata from another broker.";
    }

    let name = client.name();
    Some(DiagnosedProblem {
        severity: ProblemSeverity::Error,
        title: format!("{name} writes to isolated broker {broker}"),
        label: "writes not acknowledged".to_owned(),
        text: format!(
            "Broker {broker} {cause}, so it cannot acknowledge writes to {topic} with acks=all. They wait there until they time out."
        ),
        fix,
        subject: client_subject(&writes.connections, Some(topic)),
        links: vec![
            ProblemLink::FailedBroker(broker),
            ProblemLink::Topic(topic.to_owned()),
        ],
        ..search.problem(ISOLATED_LEADER, &[name, topic, &broker.to_string()], since)
    })
}

/// The partitions that only the broker itself still takes for its own.
fn replaced_partitions<'a>(
    snapshot: &'a ClusterSnapshot,
    broker: BrokerId,
    topic: &str,
) -> Vec<&'a PartitionSnapshot> {
    let topic = snapshot.topic(topic).into_iter();
    let partitions = topic.flat_map(|topic| &topic.partitions);
    let replaced = partitions.filter(|partition| {
        let replica = partition.replica(broker);
        replica.is_some_and(|replica| replica.is_stale_leader)
    });
    replaced.collect()
}

/// Whether the client has got past its last failed attempt.
fn has_resumed(
    client: &DiagnosedClient<'_>,
    topic: &str,
    last_attempt: Time,
    replaced: &[&PartitionSnapshot],
) -> bool {
    let connections = client.connections.iter();
    let mut produced = connections.flat_map(|connection| &connection.contact.activity.produced);
    let has_succeeded = produced
        .any(|written| *written.topic == *topic && written.last_record > Some(last_attempt));

    // Writes are counted by topic, and those to its other partitions have succeeded all along.
    let has_new_records = replaced.iter().any(|partition| {
        let leader = partition.leader.and_then(|id| partition.replica(id));
        let appends = leader.and_then(|replica| replica.leader_appends);
        appends.is_some_and(|appends| appends.end > appends.start)
    });
    has_succeeded && (replaced.is_empty() || has_new_records)
}
