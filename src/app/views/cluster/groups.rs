//! The readers, right of the brokers: consumer groups, and klar's consumers without a group. Wires join them to the leaders
//! of the partitions they own.

use std::collections::{BTreeMap, BTreeSet};

use egui::{Rect, Ui};
use klar_base::ids::{BrokerId, PartitionIndex};
use klar_inspect::{ClusterSnapshot, ConnectionSnapshot, ConsumerSnapshot, GroupSnapshot};

use super::clients::{has_written, to_broker, unanswered};
use super::ends::{Cards, End, Line, Wire};
use crate::format;
use crate::query::consumers;
use crate::query::groups::{lag_total, state_words};
use crate::query::replicas::brokers;
use crate::query::reported;
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::{Theme, cluster as measure};
use crate::views::groups::lag_ink;

/// Partitions whose leaders are looked for: the others' are the same few brokers.
const OWNED: usize = 1_000;

/// Somebody on the right.
enum Reader<'a> {
    Group(&'a GroupSnapshot),
    /// One of klar's own that reads alone.
    Alone(&'a ConsumerSnapshot),
}

impl<'a> Reader<'a> {
    fn is_reading(&self) -> bool {
        match self {
            Reader::Group(group) => !group.members.is_empty() || group.state == "Stable",
            Reader::Alone(_) => true,
        }
    }

    /// What its connections call themselves.
    fn client_ids(&self) -> BTreeSet<&'a str> {
        match self {
            Reader::Group(group) => group.members.iter().map(|m| m.client_id.as_str()).collect(),
            Reader::Alone(consumer) => BTreeSet::from([consumer.client_id.as_str()]),
        }
    }

    /// The partitions it reads.
    fn owned(&self) -> Vec<(&'a str, PartitionIndex)> {
        match self {
            Reader::Group(group) => {
                let assigned = group.members.iter().flat_map(|member| member.owned());
                let each = assigned.flat_map(|one| {
                    let partitions = one.partitions.iter();
                    partitions.map(|partition| (one.topic.as_str(), *partition))
                });
                each.take(OWNED).collect()
            }
            Reader::Alone(consumer) => {
                let partitions = consumer.partitions.iter();
                let each = partitions.map(|one| (one.topic.as_str(), one.partition));
                each.take(OWNED).collect()
            }
        }
    }
}

/// All of them by name, the groups first.
fn readers(picture: &ClusterSnapshot) -> Vec<Reader<'_>> {
    let groups = picture.groups.iter().map(|group| Reader::Group(group));
    let alone = picture.consumers.iter();
    let alone = alone.filter(|one| one.plan.group().is_none() && one.state.is_alive());
    groups.chain(alone.map(Reader::Alone)).collect()
}

/// Whether there is anybody to show.
pub fn are_there(picture: &ClusterSnapshot) -> bool {
    !readers(picture).is_empty()
}

/// What the connections of all readers call themselves.
pub fn client_ids(picture: &ClusterSnapshot) -> BTreeSet<&str> {
    let readers = readers(picture);
    readers.iter().flat_map(Reader::client_ids).collect()
}

/// Draws them into `side`, right of the cards.
pub fn draw(ui: &Ui, scene: &mut Scene<'_>, side: Rect, cards: &Cards<'_, '_>) {
    let picture = scene.picture.clone();
    let mut all = readers(&picture);
    let places = cards.layout.beside(side, measure::GROUP, all.len());
    if places.len() < all.len() {
        // Groups that nobody belongs to give way.
        all.sort_by_key(|reader| !reader.is_reading());
    }
    let theme = Theme::of(ui);
    let shown = all.iter().take(places.len());
    for reader in shown.clone() {
        if let Reader::Group(group) = reader {
            scene.sight_group(&group.group);
        }
    }
    let ends = shown.map(|reader| end(scene, &picture, reader, theme));
    let ends: Vec<End<'_>> = ends.collect();
    cards.connect(ui, scene, &ends, &places, all.len());
}

fn end<'a>(
    scene: &Scene<'_>,
    picture: &'a ClusterSnapshot,
    reader: &Reader<'a>,
    theme: &Theme,
) -> End<'a> {
    let ids = reader.client_ids();
    let connections = picture.connections.iter();
    let connections = connections.filter(|one| ids.contains(one.client_id.as_str()));
    let connections: Vec<&ConnectionSnapshot> =
        connections.filter(|one| !has_written(one)).collect();
    let wires = wires(picture, reader.owned(), &connections);
    let (name, selection, does) = match reader {
        Reader::Group(group) => (
            group.group.clone(),
            Selection::Group(group.group.clone()),
            group_does(picture, group),
        ),
        Reader::Alone(consumer) => (
            format!("Consumer {}", consumer.id),
            Selection::Consumer(consumer.id),
            vec![format!("reads {}", consumer.plan.subject())],
        ),
    };
    let (id, lag, trend) = match reader {
        Reader::Group(group) => {
            let trend = scene.history.groups().trend(&group.group);
            (
                format!("Group {name}"),
                reported::has_lag(picture, group).then(|| lag_total(group, picture)),
                trend,
            )
        }
        Reader::Alone(consumer) => (name.clone(), consumers::lag(consumer, picture), None),
    };
    let ink = lag_ink(theme, lag.unwrap_or(0), trend);
    let lag = lag.map_or("–".to_owned(), format::signed);
    let lag = format!("lag {lag}");
    let from: Vec<BrokerId> = wires.iter().map(|wire| wire.broker).collect();
    let mut words = format!("{id}, {}, {lag}", does[0]);
    if !from.is_empty() {
        words.push_str(&format!(", from {}", brokers(&from)));
    }
    words.push_str(&unanswered(picture, &connections));
    End {
        id,
        name,
        lines: vec![
            Line {
                ways: does,
                ink: theme.muted,
            },
            Line {
                ways: vec![lag],
                ink,
            },
        ],
        words,
        selection,
        wires,
    }
}

/// One for each broker that leads some of these partitions.
fn wires<'a>(
    picture: &ClusterSnapshot,
    owned: Vec<(&'a str, PartitionIndex)>,
    connections: &[&'a ConnectionSnapshot],
) -> Vec<Wire<'a>> {
    let mut led: BTreeMap<BrokerId, Vec<(&str, PartitionIndex)>> = BTreeMap::new();
    for (topic, index) in owned {
        let partition = picture.partition(topic, index);
        if let Some(leader) = partition.and_then(|partition| partition.leader) {
            led.entry(leader).or_default().push((topic, index));
        }
    }
    let wire = |(broker, mut about): (BrokerId, Vec<_>)| {
        about.sort_unstable();
        Wire {
            broker,
            about: Some(about),
            connections: to_broker(connections, broker),
        }
    };
    led.into_iter().map(wire).collect()
}

/// What a group does, at length and shorter.
fn group_does(picture: &ClusterSnapshot, group: &GroupSnapshot) -> Vec<String> {
    if !reported::is_described(picture, group) {
        return vec![state_words(&group.state)];
    }
    if group.orphaned {
        return vec!["no coordinator".to_owned()];
    }
    if group.members.is_empty() {
        return vec!["no members".to_owned()];
    }
    if group.state != "Stable" {
        return vec![state_words(&group.state)];
    }
    let subscribed = group.members.iter().flat_map(|member| &member.subscribed);
    let topics: BTreeSet<&String> = subscribed.collect();
    let topics = match topics.first() {
        Some(only) if topics.len() == 1 => (*only).clone(),
        _ => format::counted(topics.len() as u64, "topic"),
    };
    let members = format::counted(group.members.len() as u64, "member");
    vec![
        format!("reads {topics} · {members}"),
        format!("{topics} · {members}"),
        format!("reads {topics}"),
        topics,
    ]
}
