//! The producers, left of the brokers: klar's own by name, and every other client.
//!
//! They are shown when the brokers form one column and the cards keep enough room; the Clients view always lists all of
//! them.

use std::collections::{BTreeMap, BTreeSet};

use egui::{Rect, Ui};
use klar_base::ids::BrokerId;
use klar_diagnosis::{AvailabilityCheck, PartitionAvailability};
use klar_model::{ClusterSnapshot, ConnectionSnapshot, ProducerSnapshot};

use super::client_boxes::{
    BrokerCards, BrokerConnector, ClientBox, ClientBoxLine, pending_requests,
};
use crate::format;
use crate::query::links::wait_reason_text;
use crate::query::replicas::{brokers_text, is_inter_broker, is_up};
use crate::state::SelectedItem;
use crate::theme::ColorTheme;
use crate::view_context::ViewContext;

/// A client drawn left of the brokers.
enum LeftSideClient<'a> {
    Producer(&'a ProducerSnapshot, Vec<&'a ConnectionSnapshot>),
    /// An external client or the produce panel, with all its connections.
    Other {
        name: &'a str,
        software: &'a str,
        connections: Vec<&'a ConnectionSnapshot>,
    },
}

/// Whether the connection has sent a Produce request.
pub fn has_produced(connection: &ConnectionSnapshot) -> bool {
    let mut requests_sent = connection.contact.asked.iter();
    connection.last_api.starts_with("Produce")
        || requests_sent.any(|requests_sent| requests_sent.api == "Produce")
}

/// The producers and the other clients by name, except those drawn with the groups. Of klar's own panels only those
/// that produce are included; the others only observe.
fn left_side_clients<'a>(
    snapshot: &'a ClusterSnapshot,
    consumer_ids: &BTreeSet<&str>,
) -> Vec<LeftSideClient<'a>> {
    let running = snapshot.producers.iter().filter(|one| one.running);
    let mut own: BTreeMap<String, (&ProducerSnapshot, Vec<&ConnectionSnapshot>)> = running
        .map(|one| (one.client_id(), (one, Vec::new())))
        .collect();
    let mut found: BTreeMap<(&str, &str), Vec<&ConnectionSnapshot>> = BTreeMap::new();
    for connection in &snapshot.connections {
        let name = connection.client_id.as_str();
        let producer = own.get_mut(name).filter(|_| connection.own);
        if let Some((_, connections)) = producer {
            connections.push(connection);
            continue;
        }
        let writes = has_produced(connection);
        let only_observes = connection.own && !connection.last_api.starts_with("Produce");
        let reads = !writes && consumer_ids.contains(name);
        if !only_observes && !reads && !is_inter_broker(snapshot, connection) {
            let key = (name, connection.software.as_str());
            found.entry(key).or_default().push(connection);
        }
    }
    let mut all: Vec<_> = own.into_values().collect();
    all.sort_by_key(|(one, _)| one.id);
    let all = all.into_iter();
    let all = all.map(|(one, connections)| LeftSideClient::Producer(one, connections));
    let others = found.into_iter();
    let others = others.map(|((name, software), connections)| LeftSideClient::Other {
        name,
        software,
        connections,
    });
    all.chain(others).collect()
}

/// Whether there is any client to show on the left when `consumer_ids` are shown on the right.
pub fn has_any(snapshot: &ClusterSnapshot, consumer_ids: &BTreeSet<&str>) -> bool {
    !left_side_clients(snapshot, consumer_ids).is_empty()
}

/// Draws the clients into `side`, left of the cards. `consumer_ids` are the client ids that are shown on the right.
pub fn draw(
    ui: &Ui,
    view: &mut ViewContext<'_>,
    side: Rect,
    cards: &BrokerCards<'_, '_>,
    consumer_ids: &BTreeSet<&str>,
) {
    let snapshot = view.snapshot.clone();
    let mut all = left_side_clients(&snapshot, consumer_ids);
    if let Some(topic) = cards.scope.topic {
        all.retain(
            |one| matches!(one, LeftSideClient::Producer(own, _) if own.plan.topic == topic),
        );
    }
    if all.is_empty() && cards.offer_client(ui, view, side, "Add a producer") {
        match cards.scope.topic {
            Some(topic) => view.state.produce_into(topic),
            None => view.state.open_produce_panel(),
        }
    }
    let places = cards.layout.side_boxes(side, all.len());
    let theme = ColorTheme::of(ui);
    let shown = all.iter().take(places.len());
    let boxes: Vec<ClientBox<'_>> = shown
        .map(|client| match client {
            LeftSideClient::Producer(producer, connections) => producer_box(
                view,
                &snapshot,
                cards.availability,
                producer,
                connections,
                theme,
            ),
            LeftSideClient::Other {
                name,
                software,
                connections,
            } => client_box(&snapshot, name, software, connections, theme),
        })
        .collect();
    cards.draw_boxes(ui, view, &boxes, &places, all.len());
}

fn connected_brokers(connections: &[&ConnectionSnapshot]) -> Vec<BrokerId> {
    let ids: BTreeSet<BrokerId> = connections.iter().map(|one| one.broker).collect();
    ids.into_iter().collect()
}

pub fn connections_to_broker<'a>(
    connections: &[&'a ConnectionSnapshot],
    broker: BrokerId,
) -> Vec<&'a ConnectionSnapshot> {
    let there = connections.iter().filter(|one| one.broker == broker);
    there.copied().collect()
}

/// The number of records that a producer has sent and that are neither acknowledged nor failed yet.
pub fn waiting_records(producer: &ProducerSnapshot) -> u64 {
    producer
        .sent
        .saturating_sub(producer.acked + producer.failed)
}

/// The box of one of klar's own producers, connected to the leaders of its topic.
fn producer_box<'a>(
    view: &ViewContext<'_>,
    snapshot: &'a ClusterSnapshot,
    availability: &AvailabilityCheck,
    producer: &ProducerSnapshot,
    connections: &[&'a ConnectionSnapshot],
    theme: &ColorTheme,
) -> ClientBox<'a> {
    let plan = &producer.plan;
    let name = match plan.name.trim() {
        "" => format!("Producer {}", producer.id),
        name => name.to_owned(),
    };
    let rate = format::rate(view.producer_rate(producer));
    let activity = format!("writes {rate}");
    let waiting = waiting_records(producer);
    let ids = connected_brokers(connections);
    let topic = snapshot.topic(&plan.topic);
    let connector = |broker: &BrokerId| {
        let topic = topic?;
        let led = topic
            .partitions
            .iter()
            .filter(|p| p.leader == Some(*broker));
        let led: Vec<_> = led.map(|p| (topic.name.as_str(), p.index)).collect();
        (!led.is_empty()).then(|| BrokerConnector {
            broker: *broker,
            partitions: Some(led),
            connections: connections_to_broker(connections, *broker),
        })
    };
    let mut partitions = topic
        .iter()
        .flat_map(|topic| availability.partitions(topic));
    let is_held_up =
        waiting > 0 && partitions.any(|(_, one)| one != PartitionAvailability::Available);
    let waiting = format!("{} waiting", format::count(waiting));
    let mut description = format!("Producer {name}, {activity} to {}", plan.topic);
    // A leader that is down has no connection, but the producer still needs it.
    let brokers = snapshot.brokers.iter();
    let needed = brokers.filter(|broker| ids.contains(&broker.id) || !is_up(&broker.state));
    description.push_str(&format!(", connected to {}, {waiting}", brokers_text(&ids)));
    description.push_str(&describe_pending_requests(snapshot, connections));
    ClientBox {
        id: format!("producer {}", producer.id),
        name,
        lines: vec![
            ClientBoxLine {
                variants: vec![activity, rate],
                color: theme.muted,
            },
            ClientBoxLine {
                variants: vec![waiting],
                color: if is_held_up {
                    theme.warning
                } else {
                    theme.muted
                },
            },
        ],
        description,
        selection: SelectedItem::Producer(producer.id),
        connectors: needed.filter_map(|broker| connector(&broker.id)).collect(),
    }
}

fn client_box<'a>(
    snapshot: &'a ClusterSnapshot,
    name: &str,
    software: &str,
    connections: &[&'a ConnectionSnapshot],
    theme: &ColorTheme,
) -> ClientBox<'a> {
    let busiest = connections.iter().max_by_key(|one| one.requests);
    let last = busiest.map_or("", |one| one.last_api.as_str());
    let activity = if software.is_empty() {
        last.to_owned()
    } else {
        format!("{last} · {software}")
    };
    let ids = connected_brokers(connections);
    let requests: u64 = connections.iter().map(|one| one.requests).sum();
    let mut description = format!(
        "Client {name}, connected to {}, last {activity}, {}",
        brokers_text(&ids),
        format::pluralize(requests, "request")
    );
    description.push_str(&describe_pending_requests(snapshot, connections));
    let connector = |broker: &BrokerId| BrokerConnector {
        broker: *broker,
        partitions: None,
        connections: connections_to_broker(connections, *broker),
    };
    ClientBox {
        id: format!("client {name} {software}"),
        name: match name {
            "" => "no client id".to_owned(),
            name => name.to_owned(),
        },
        lines: vec![ClientBoxLine {
            variants: vec![activity, last.to_owned()],
            color: theme.muted,
        }],
        description,
        selection: match connections.first() {
            Some(first) => SelectedItem::Connection(first.broker, first.id),
            None => SelectedItem::Nothing,
        },
        connectors: ids.iter().map(connector).collect(),
    }
}

/// Describes the requests on these connections that await a response, as sentences.
pub fn describe_pending_requests(
    snapshot: &ClusterSnapshot,
    connections: &[&ConnectionSnapshot],
) -> String {
    let requests_sent = connections.iter();
    let requests_sent = requests_sent.flat_map(|connection| pending_requests(snapshot, connection));
    let sentences = requests_sent.map(|requests_sent| {
        let waits = wait_reason_text(requests_sent.waits_for);
        format!(
            ". {} to broker {}, {waits}",
            requests_sent.api, requests_sent.to
        )
    });
    sentences.collect()
}
