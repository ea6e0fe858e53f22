//! The clients that could end an Undo before the user can react. An action must not rely on Undo while there are any.

use std::collections::BTreeSet;

use klar_base::ids::Time;
use klar_base::word_lists::join_at_most;
use klar_diagnosis::flow::{FlowApplication, FlowDirection, FlowGraph};
use klar_model::{
    ClusterSnapshot, TransferDirection, TransferSnapshot, TransferState, one_line, producer_title,
};

const MAX_NAMED_CLIENTS: usize = 4;
/// A script that has written this recently may run again in a moment, although it is not connected.
const RECENT_WRITE_MS: i64 = 60_000;

fn is_running(application: &FlowApplication) -> bool {
    !application.is_stopped || application.has_living_process
}

/// Such as `billing and web are`.
fn subject(names: &[String], singular: &str, plural: &str) -> String {
    let verb = if names.len() == 1 { singular } else { plural };
    format!("{} {verb}", join_at_most(names, MAX_NAMED_CLIENTS))
}

/// Names the clients whose write would delete one of these topics at once. `None` if klar knows of none.
pub fn deletion_warning(
    snapshot: &ClusterSnapshot,
    flow: &FlowGraph,
    now: Time,
    topics: &[String],
) -> Option<String> {
    let place = match topics {
        [topic] => topic.as_str(),
        _ => "some of these topics",
    };

    let producers = known_producers(snapshot, flow, now, topics);
    if !producers.is_empty() {
        return Some(format!(
            "{} been writing to {place}. The next write deletes the topic at once, and then there is no Undo.",
            subject(&producers, "has", "have")
        ));
    }

    // An application that has used no topic yet may be about to write its first record.
    let with_topics = BTreeSet::from_iter(flow.edges.iter().map(|edge| edge.application));
    let mut names = Vec::new();
    for (index, application) in flow.applications.iter().enumerate() {
        if !application.is_own && !application.is_stopped && !with_topics.contains(&index) {
            names.push(application.name.clone());
        }
    }
    (!names.is_empty()).then(|| {
        format!(
            "{} connected, and may write to {place}. A write deletes the topic at once, and then there is no Undo.",
            subject(&names, "is", "are")
        )
    })
}

fn known_producers(
    snapshot: &ClusterSnapshot,
    flow: &FlowGraph,
    now: Time,
    topics: &[String],
) -> Vec<String> {
    let mut names = Vec::new();
    for edge in &flow.edges {
        let application = &flow.applications[edge.application];
        let is_recent = edge.last_active > Some(now.plus_ms(-RECENT_WRITE_MS));
        if edge.direction == FlowDirection::Write
            && !application.is_own
            && (is_running(application) || is_recent)
            && topics.contains(&flow.topics[edge.topic].name)
        {
            names.push(application.name.clone());
        }
    }

    // Of its own clients, klar knows whether they will write again.
    for producer in &snapshot.producers {
        if producer.running && !producer.is_paused && topics.contains(&producer.plan.topic) {
            names.push(one_line(&producer_title(&producer.plan.name)).to_string());
        }
    }
    let transfers = snapshot.transfers.iter();
    let running = transfers.filter(|transfer| transfer.state == TransferState::Running);
    names.extend(running.filter_map(|transfer| writing_transfer(snapshot, transfer, topics)));

    names.sort();
    names.dedup();
    names
}

fn writing_transfer(
    snapshot: &ClusterSnapshot,
    transfer: &TransferSnapshot,
    topics: &[String],
) -> Option<String> {
    if transfer.way != TransferDirection::Import || transfer.is_dry_run() {
        return None;
    }
    if transfer.resend.is_none() {
        let name = format!("klar's import of {}", one_line(&transfer.file));
        return topics.contains(&transfer.topic).then_some(name);
    }

    // A resend lists only its source, so its target is among the topics that klar's own connections have written to.
    let own = snapshot
        .connections
        .iter()
        .filter(|connection| connection.own);
    let mut written = own.flat_map(|connection| &connection.contact.activity.produced);
    let is_target = written.any(|used| topics.iter().any(|topic| **topic == *used.topic));
    is_target.then(|| format!("klar's resend from {}", transfer.topic))
}

/// Names the applications that would end the Undo of a reset by joining this group, which has no members, or by
/// committing for it.
pub fn reset_warning(flow: &FlowGraph, group: &str) -> Option<String> {
    let applications = flow
        .applications_of_group(group)
        .map(|index| &flow.applications[index]);
    let running = applications.filter(|application| is_running(application));
    let names = Vec::from_iter(running.map(|application| application.name.clone()));

    (!names.is_empty()).then(|| {
        format!(
            "{} still running. Undo ends as soon as a consumer joins the group or commits.",
            subject(&names, "is", "are")
        )
    })
}
