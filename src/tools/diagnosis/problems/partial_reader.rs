//! Advice for an application that chooses its partitions itself, and reads only some of a topic's.

use std::collections::BTreeSet;

use klar_base::word_lists::join_at_most;
use klar_model::{ConnectionSnapshot, MAX_CONNECTION_TOPICS, MAX_REPORTED_READS, TopicSnapshot};

use super::search::{ProblemSearch, SETTLING_MS, client_subject, subscribes_to};
use super::{DiagnosedProblem, ProblemLink, ProblemSeverity};
use crate::flow::{FlowApplication, FlowDirection, FlowGraph};

const READS_SOME_PARTITIONS: &str = "reads-some-partitions";
const MAX_NAMED_PARTITIONS: usize = 4;
/// The requests of a client whose group gives it its partitions.
const MEMBER_APIS: [&str; 2] = ["JoinGroup", "ConsumerGroupHeartbeat"];

pub(crate) fn find(search: &ProblemSearch<'_>, graph: &FlowGraph) -> Vec<DiagnosedProblem> {
    let snapshot = search.snapshot;
    let reads = graph.edges.iter().filter(|edge| {
        edge.direction == FlowDirection::Read
            && !edge.is_share_group
            && graph.topics[edge.topic].internal_to.is_none()
    });
    let found = reads.filter_map(|edge| {
        let application = &graph.applications[edge.application];
        let topic = snapshot.topic(&graph.topics[edge.topic].name)?;
        let mut groups = application
            .groups
            .iter()
            .filter_map(|name| snapshot.group(name));
        let chooses_itself = !groups.any(|group| subscribes_to(group, &topic.name));
        let may_leave_out = chooses_itself
            && !application.is_own
            && !application.is_stopped
            && topic.partitions.len() > 1;
        may_leave_out.then(|| partial_reader(search, application, topic))?
    });
    found.collect()
}

/// The connections of the application's clients that read the topic now. `None` if a group has chosen for one of them.
fn reading_connections<'a>(
    search: &ProblemSearch<'a>,
    application: &FlowApplication,
    topic: &str,
) -> Option<Vec<&'a ConnectionSnapshot>> {
    let reads_topic = |connection: &ConnectionSnapshot| {
        connection
            .contact
            .activity
            .fetched
            .iter()
            .any(|read| *read.topic == *topic)
            && application
                .connections
                .contains(&(connection.broker, connection.id))
    };

    let mut connections = Vec::new();
    for client in search
        .clients
        .iter()
        .filter(|client| client.open_connections().any(reads_topic))
    {
        let mut requests = client
            .all_connections()
            .flat_map(|connection| &connection.contact.asked);
        if requests.any(|usage| MEMBER_APIS.contains(&&*usage.api)) {
            return None;
        }

        // What an earlier run has read says nothing about this one.
        let started = client.open_connections().map(|open| open.since).min()?;
        connections.extend(client.all_connections().filter(|connection| {
            connection
                .contact
                .ended
                .as_ref()
                .is_none_or(|end| end.at > started)
        }));
    }
    Some(connections)
}

fn partial_reader(
    search: &ProblemSearch<'_>,
    application: &FlowApplication,
    topic: &TopicSnapshot,
) -> Option<DiagnosedProblem> {
    let connections = reading_connections(search, application, &topic.name)?;
    let (mut read, mut since) = (BTreeSet::new(), None);
    for connection in &connections {
        let fetched = &connection.contact.activity.fetched;
        let activity = fetched
            .iter()
            .find(|activity| *activity.topic == *topic.name);
        let indexes = topic.partitions.iter().map(|partition| partition.index);
        let here = Vec::from_iter(indexes.filter(|index| {
            activity.is_some_and(|activity| activity.sent_offsets(*index).is_some())
        }));

        // A full list may leave partitions out, and a first fetch is listed only with its response.
        let awaits_response = fetched.is_empty()
            && connection.last_api.starts_with("Fetch")
            && connection.contact.ended.is_none();
        if awaits_response
            || here.len() >= MAX_REPORTED_READS
            || fetched.len() >= MAX_CONNECTION_TOPICS
        {
            return None;
        }
        let first_fetches = connection
            .contact
            .reads
            .partitions
            .iter()
            .filter(|read| *read.topic == *topic.name);
        since = since
            .max(first_fetches.map(|read| read.first_fetch).max())
            .max(activity.map(|_| connection.since));
        read.extend(here);
    }

    // Nobody fetches from a partition without a leader.
    let unread = Vec::from_iter(
        topic
            .partitions
            .iter()
            .filter(|partition| !read.contains(&partition.index)),
    );
    let is_left_out = !read.is_empty()
        && !unread.is_empty()
        && unread.iter().all(|partition| partition.has_live_leader());
    let since =
        since.filter(|since| is_left_out && search.has_settled(since.plus_ms(SETTLING_MS)))?;

    let share = format!(
        "reads {} of {} partitions",
        read.len(),
        topic.partitions.len()
    );
    let noun = if read.len() == 1 {
        "partition"
    } else {
        "partitions"
    };
    let which = join_at_most(&Vec::from_iter(read), MAX_NAMED_PARTITIONS);
    Some(DiagnosedProblem {
        severity: ProblemSeverity::Advice,
        title: format!("{} {share}", application.name),
        label: share,
        text: format!(
            "It fetches only {noun} {which} of {}, and no group assigns it the others.",
            topic.name
        ),
        fix: "If it needs every record, subscribe with a group id, or assign all partitions."
            .to_owned(),
        subject: client_subject(&connections, Some(&topic.name)),
        links: vec![ProblemLink::Topic(topic.name.clone())],
        ..search.problem(
            READS_SOME_PARTITIONS,
            &[&application.id, &topic.name],
            since,
        )
    })
}
