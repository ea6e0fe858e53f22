//! Finds the topics that one application reads and writes.
//!
//! A group's subscription makes an edge, and the fetches of the application's connections give it its rate. A fetch
//! names no group, so one that fits no subscription is a consumer without a group.

use std::collections::BTreeMap;

use klar_base::ids::Time;
use klar_model::{
    ClusterSnapshot, ConnectionSnapshot, SCHEMAS_TOPIC, TopicActivity, TopicSnapshot,
};

use super::client_ids::is_admin;
use super::graph::FlowDirection::{Read, Write};
use super::graph::{FlowDirection, FlowEdge};
use super::groups::ReadingGroup;
use super::join::JoinedClients;

/// Direction, topic and group.
type EdgeKey<'a> = (FlowDirection, &'a str, Option<&'a str>);

pub fn is_shown(topic: &TopicSnapshot) -> bool {
    !topic.internal && topic.name != SCHEMAS_TOPIC
}

/// The edges with the names of their topics, in the graph's order. Their indexes are not set yet.
pub fn edges_of<'a>(
    snapshot: &'a ClusterSnapshot,
    now: Time,
    clients: &JoinedClients<'a>,
    is_stopped: bool,
) -> Vec<(&'a str, FlowEdge)> {
    let mut edges: BTreeMap<EdgeKey<'a>, FlowEdge> = BTreeMap::new();
    for group in &clients.groups {
        for (topic, lag) in &group.topics {
            let edge = edges.entry((Read, topic, Some(group.name))).or_default();
            (edge.lag, edge.is_share_group) = (*lag, group.is_share_group);
        }
    }
    let exists = |topic: &str| snapshot.topic(topic).is_some();
    for &connection in &clients.connections {
        let activity = &connection.contact.activity;
        for produced in activity.produced.iter().filter(|one| exists(&one.topic)) {
            count(
                edges.entry((Write, &produced.topic, None)).or_default(),
                now,
                produced,
            );
        }
        // klar also fetches in order to show records, which is no part of the user's system.
        if connection.own && clients.own_consumers.is_empty() {
            continue;
        }
        for fetched in activity.fetched.iter().filter(|one| exists(&one.topic)) {
            let group = fetching_group(clients, connection, &fetched.topic);
            count(
                edges.entry((Read, &fetched.topic, group)).or_default(),
                now,
                fetched,
            );
        }
    }
    for producer in clients
        .own_producers
        .iter()
        .filter(|one| exists(&one.plan.topic))
    {
        let edge = edges
            .entry((Write, &producer.plan.topic, None))
            .or_default();
        edge.records = Some(producer.acked);
    }
    let standalone = clients.own_consumers.iter().filter_map(|one| one.topic);
    for topic in standalone.filter(|topic| exists(topic)) {
        edges.entry((Read, topic, None)).or_default();
    }
    for key in attempted_edges(snapshot, clients, is_stopped) {
        edges.entry(key).or_default();
    }

    edges.retain(|(_, topic, _), _| snapshot.topic(topic).is_none_or(|topic| is_shown(topic)));
    let complete = |((direction, topic, group), edge): (EdgeKey<'a>, FlowEdge)| {
        let group = group.map(str::to_owned);
        (
            topic,
            FlowEdge {
                direction,
                group,
                ..edge
            },
        )
    };
    edges.into_iter().map(complete).collect()
}

/// The reads and writes that were refused, or whose topic is missing.
fn attempted_edges<'a>(
    snapshot: &'a ClusterSnapshot,
    clients: &JoinedClients<'a>,
    is_stopped: bool,
) -> Vec<EdgeKey<'a>> {
    let mut keys = Vec::new();
    for &connection in &clients.connections {
        if connection.own || is_admin(&connection.client_id) {
            continue;
        }

        // An earlier run may have misspelt a topic that the running one has right.
        let is_current = is_stopped || connection.contact.ended.is_none();
        let counts = |topic: &&str| is_current || snapshot.topic(topic).is_some();
        let activity = &connection.contact.activity;
        for topic in activity.refused_writes().filter(counts) {
            keys.push((Write, topic, None));
        }
        for topic in activity.refused_reads().filter(counts) {
            keys.push((Read, topic, fetching_group(clients, connection, topic)));
        }

        let missing = activity.missing_topics.iter();
        for topic in missing.filter(|topic| is_current && snapshot.topic(topic).is_none()) {
            keys.push(missing_topic_edge(clients, connection, topic));
        }
    }

    // A producer whose schema is refused sends the brokers nothing about its topic.
    for refused in &snapshot.registry_refusals {
        let mut connections = clients.connections.iter();
        if let (Some(process), Some(topic)) = (&refused.process, refused.refusal.topic.as_deref())
            && connections.any(|connection| connection.contact.process.as_deref() == Some(process))
        {
            keys.push((Write, topic, None));
        }
    }
    keys
}

fn count(edge: &mut FlowEdge, now: Time, activity: &TopicActivity) {
    edge.records = Some(edge.records.unwrap_or(0).saturating_add(activity.records));
    edge.rate = Some(edge.rate.unwrap_or(0.0) + activity.rate(now));
    edge.last_active = edge.last_active.max(activity.last_record);
}

/// The application's group that reads a topic; among several, one that has a member with the connection's client id.
fn fetching_group<'a>(
    clients: &JoinedClients<'a>,
    connection: &ConnectionSnapshot,
    topic: &str,
) -> Option<&'a str> {
    let mut groups = clients
        .groups
        .iter()
        .filter(|group| group.topics.contains_key(topic));
    let is_member = |group: &&ReadingGroup<'_>| {
        group
            .members
            .iter()
            .any(|(id, _)| *id == connection.client_id)
    };
    groups
        .clone()
        .find(is_member)
        .or_else(|| groups.next())
        .map(|group| group.name)
}

/// Metadata does not say what a client wants with a topic, so its other requests decide.
fn missing_topic_edge<'a>(
    clients: &JoinedClients<'a>,
    connection: &ConnectionSnapshot,
    topic: &'a str,
) -> EdgeKey<'a> {
    let activity = &connection.contact.activity;
    let named = activity.groups.iter().chain(&activity.looked_up_groups);
    let is_named = |group: &&ReadingGroup<'_>| named.clone().any(|name| name == group.name);
    // A group without topics waits for one.
    let is_waiting =
        |group: &&ReadingGroup<'_>| group.topics.is_empty() && activity.produced.is_empty();
    let groups = || clients.groups.iter();
    let group = groups()
        .find(is_named)
        .or_else(|| groups().find(is_waiting));
    let group = fetching_group(clients, connection, topic).or(group.map(|group| group.name));
    let is_consumer = group.is_some()
        || named.count() > 0
        || connection.contact.isolation.is_some()
        || connection.client_id.contains("consumer");
    (if is_consumer { Read } else { Write }, topic, group)
}
