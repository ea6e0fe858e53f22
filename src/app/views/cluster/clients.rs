//! The producers, left of the brokers: klar's own by name, and every other client.
//!
//! They are shown when the brokers form one column and the cards keep enough room; the Clients view always lists all of
//! them.

use std::collections::{BTreeMap, BTreeSet};

use egui::{Rect, Ui};
use klar_base::ids::BrokerId;
use klar_inspect::{ClusterSnapshot, ConnectionSnapshot, ProducerSnapshot};

use super::ends::{Cards, End, Line, Wire, asked_on};
use crate::format;
use crate::query::links::waits_for;
use crate::query::replicas::{brokers, is_peer};
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::{Theme, cluster as measure};

/// Somebody on the left.
enum Client<'a> {
    Producer(&'a ProducerSnapshot, Vec<&'a ConnectionSnapshot>),
    /// A program, or the produce panel, by all its connections.
    Other {
        name: &'a str,
        software: &'a str,
        connections: Vec<&'a ConnectionSnapshot>,
    },
}

/// Whether it has written records.
pub fn has_written(connection: &ConnectionSnapshot) -> bool {
    let mut asked = connection.contact.asked.iter();
    connection.last_api.starts_with("Produce") || asked.any(|asked| asked.api == "Produce")
}

/// The producers and the clients by name, without those that stand among the groups. Of klar's own panels only those
/// that write: the others look on.
fn clients<'a>(picture: &'a ClusterSnapshot, readers: &BTreeSet<&str>) -> Vec<Client<'a>> {
    let running = picture.producers.iter().filter(|one| one.running);
    let mut own: BTreeMap<String, (&ProducerSnapshot, Vec<&ConnectionSnapshot>)> = running
        .map(|one| (one.client_id(), (one, Vec::new())))
        .collect();
    let mut found: BTreeMap<(&str, &str), Vec<&ConnectionSnapshot>> = BTreeMap::new();
    for connection in &picture.connections {
        let name = connection.client_id.as_str();
        let producer = own.get_mut(name).filter(|_| connection.own);
        if let Some((_, connections)) = producer {
            connections.push(connection);
            continue;
        }
        let writes = has_written(connection);
        let looks_on = connection.own && !connection.last_api.starts_with("Produce");
        let reads = !writes && readers.contains(name);
        if !looks_on && !reads && !is_peer(picture, connection) {
            let key = (name, connection.software.as_str());
            found.entry(key).or_default().push(connection);
        }
    }
    let mut all: Vec<_> = own.into_values().collect();
    all.sort_by_key(|(one, _)| one.id);
    let all = all.into_iter();
    let all = all.map(|(one, connections)| Client::Producer(one, connections));
    let others = found.into_iter();
    let others = others.map(|((name, software), connections)| Client::Other {
        name,
        software,
        connections,
    });
    all.chain(others).collect()
}

/// Whether there is anybody to show while `readers` stand on the right.
pub fn are_there(picture: &ClusterSnapshot, readers: &BTreeSet<&str>) -> bool {
    !clients(picture, readers).is_empty()
}

/// Draws them into `side`, left of the cards; `readers` are the client ids of those who stand on the right.
pub fn draw(
    ui: &Ui,
    scene: &mut Scene<'_>,
    side: Rect,
    cards: &Cards<'_, '_>,
    readers: &BTreeSet<&str>,
) {
    let picture = scene.picture.clone();
    let all = clients(&picture, readers);
    let places = cards.layout.beside(side, measure::CLIENT, all.len());
    let theme = Theme::of(ui);
    let shown = all.iter().take(places.len());
    let ends: Vec<End<'_>> = shown
        .map(|client| match client {
            Client::Producer(producer, connections) => {
                writer(scene, &picture, producer, connections, theme)
            }
            Client::Other {
                name,
                software,
                connections,
            } => other(&picture, name, software, connections, theme),
        })
        .collect();
    cards.connect(ui, scene, &ends, &places, all.len());
}

/// Brokers these connections lead to.
fn connected(connections: &[&ConnectionSnapshot]) -> Vec<BrokerId> {
    let ids: BTreeSet<BrokerId> = connections.iter().map(|one| one.broker).collect();
    ids.into_iter().collect()
}

/// The connections to one broker.
pub fn to_broker<'a>(
    connections: &[&'a ConnectionSnapshot],
    broker: BrokerId,
) -> Vec<&'a ConnectionSnapshot> {
    let there = connections.iter().filter(|one| one.broker == broker);
    there.copied().collect()
}

/// One of klar's own producers: it writes to the leaders of its topic.
fn writer<'a>(
    scene: &Scene<'_>,
    picture: &'a ClusterSnapshot,
    producer: &ProducerSnapshot,
    connections: &[&'a ConnectionSnapshot],
    theme: &Theme,
) -> End<'a> {
    let plan = &producer.plan;
    let name = match plan.name.trim() {
        "" => format!("Producer {}", producer.id),
        name => name.to_owned(),
    };
    let does = format!("writes {}", format::rate(scene.producer_rate(producer)));
    let ids = connected(connections);
    let topic = picture.topic(&plan.topic);
    let wire = |broker: &BrokerId| {
        let topic = topic?;
        let led = topic
            .partitions
            .iter()
            .filter(|p| p.leader == Some(*broker));
        let led: Vec<_> = led.map(|p| (topic.name.as_str(), p.index)).collect();
        (!led.is_empty()).then(|| Wire {
            broker: *broker,
            about: Some(led),
            connections: to_broker(connections, *broker),
        })
    };
    let mut words = format!("Producer {name}, {does} to {}", plan.topic);
    words.push_str(&format!(", connected to {}", brokers(&ids)));
    words.push_str(&unanswered(picture, connections));
    End {
        id: format!("producer {}", producer.id),
        name,
        lines: vec![Line {
            ways: vec![does],
            ink: theme.muted,
        }],
        words,
        selection: Selection::Producer(producer.id),
        wires: ids.iter().filter_map(wire).collect(),
    }
}

fn other<'a>(
    picture: &'a ClusterSnapshot,
    name: &str,
    software: &str,
    connections: &[&'a ConnectionSnapshot],
    theme: &Theme,
) -> End<'a> {
    let busiest = connections.iter().max_by_key(|one| one.requests);
    let last = busiest.map_or("", |one| one.last_api.as_str());
    let does = if software.is_empty() {
        last.to_owned()
    } else {
        format!("{last} · {software}")
    };
    let ids = connected(connections);
    let requests: u64 = connections.iter().map(|one| one.requests).sum();
    let mut words = format!(
        "Client {name}, connected to {}, last {does}, {}",
        brokers(&ids),
        format::counted(requests, "request")
    );
    words.push_str(&unanswered(picture, connections));
    let wire = |broker: &BrokerId| Wire {
        broker: *broker,
        about: None,
        connections: to_broker(connections, *broker),
    };
    End {
        id: format!("client {name} {software}"),
        name: match name {
            "" => "no client id".to_owned(),
            name => name.to_owned(),
        },
        lines: vec![Line {
            ways: vec![does],
            ink: theme.muted,
        }],
        words,
        selection: match connections.first() {
            Some(first) => Selection::Connection(first.broker, first.id),
            None => Selection::Nothing,
        },
        wires: ids.iter().map(wire).collect(),
    }
}

/// What is waited for on these connections, as sentences.
pub fn unanswered(picture: &ClusterSnapshot, connections: &[&ConnectionSnapshot]) -> String {
    let asked = connections.iter();
    let asked = asked.flat_map(|connection| asked_on(picture, connection));
    let told = asked.map(|asked| {
        let waits = waits_for(asked.waits_for);
        format!(". {} to broker {}, {waits}", asked.api, asked.to)
    });
    told.collect()
}
