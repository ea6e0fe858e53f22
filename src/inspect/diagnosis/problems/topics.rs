//! A wrong topic name: the topic does not exist, or a second one was created beside the one that was meant.

use std::collections::{BTreeMap, BTreeSet};

use klar_model::{
    ClusterSnapshot, ConnectionSnapshot, EventKind, GroupSnapshot, TrafficFilter, TrafficFinding,
};

use super::near_name::{MisspellingIndex, suggestion};
use super::problem::{DiagnosedProblem, ProblemLink, ProblemSeverity, ProblemSubject};
use super::search::{
    DiagnosedClient, ProblemSearch, SETTLING_MS, client_subject, is_unwritten, subscriptions,
};
use super::{DiagnosedConnections, MISSING_TOPIC, MISSPELT_TOPIC};
use crate::doctor::ClientFinding;
use crate::flow::STREAMS_SUFFIXES;

/// A program that asks less often only checks whether the topic exists.
const MIN_FAILED_LOOKUPS: u64 = 3;
/// Each of these problems is compared with the names of all topics.
const MAX_MISSING_TOPICS: usize = 64;

pub(super) fn find(
    search: &ProblemSearch<'_>,
    diagnoses: &[DiagnosedConnections<'_>],
    problems: &mut Vec<DiagnosedProblem>,
) {
    let mut missing = Vec::new();
    let mut subscribers: BTreeMap<&str, Vec<&GroupSnapshot>> = BTreeMap::new();
    for group in search.running_groups() {
        for topic in subscriptions(group) {
            subscribers.entry(topic).or_default().push(group);
            if search.snapshot.topic(topic).is_none() && search.is_settled(group) {
                missing.push(DiagnosedProblem {
                    title: format!("{} waits for a missing topic", group.group),
                    subject: search.group_subject(group, Some(topic)),
                    ..search.group_problem(MISSING_TOPIC, &[&group.group, topic], group)
                });
            }
        }
    }
    for client in &search.clients {
        find_failed_lookups(search, client, diagnoses, &subscribers, &mut missing);
    }
    missing.truncate(MAX_MISSING_TOPICS);
    problems.extend(
        missing
            .into_iter()
            .filter_map(|problem| explain_missing(search, problem)),
    );
    find_misspelt(search, &subscribers, problems);
}

/// Kafka Streams asks for its internal topics from its start, and creates them only during its first rebalance.
pub(crate) fn is_created_by_streams(client_id: &str, topic: &str) -> bool {
    client_id.contains("-StreamThread-")
        && STREAMS_SUFFIXES
            .iter()
            .any(|suffix| topic.ends_with(suffix))
}

/// The traced requests of a client for a missing topic.
fn traffic_finding<'a>(
    search: &ProblemSearch<'a>,
    client_id: &str,
    topic: &str,
) -> Option<&'a TrafficFinding> {
    let mut findings = search.snapshot.traffic.as_ref()?.findings.iter();
    findings.find(|one| {
        one.kind == MISSING_TOPIC
            && one.client_id == client_id
            && one.topic.as_deref() == Some(topic)
    })
}

/// Finds the producers, and the consumers that are in no group yet, that ask for a missing topic.
fn find_failed_lookups(
    search: &ProblemSearch<'_>,
    client: &DiagnosedClient<'_>,
    diagnoses: &[DiagnosedConnections<'_>],
    subscribers: &BTreeMap<&str, Vec<&GroupSnapshot>>,
    missing: &mut Vec<DiagnosedProblem>,
) {
    let mut requesters: BTreeMap<&str, Vec<&ConnectionSnapshot>> = BTreeMap::new();
    let interrupted: Vec<_> = search.just_interrupted(client).collect();
    for connection in client.connections.iter().chain(&interrupted) {
        let history = &connection.contact;
        let last = history
            .asked
            .iter()
            .filter_map(|usage| usage.missing_topic());
        let earlier = history.activity.missing_topics.iter().map(String::as_str);
        let mut topics: BTreeSet<&str> = last.chain(earlier).collect();
        topics.retain(|topic| search.snapshot.topic(topic).is_none());
        topics.retain(|topic| !is_created_by_streams(client.client_id, topic));
        for topic in topics {
            requesters.entry(topic).or_default().push(connection);
        }
    }
    for (topic, connections) in requesters {
        let mut groups = subscribers.get(topic).into_iter().flatten();
        if groups.any(|group| {
            group
                .members
                .iter()
                .any(|member| member.client_id == client.client_id)
        }) {
            continue;
        }
        let usage = connections.iter().flat_map(|one| &one.contact.asked);
        let failed: u64 = usage
            .filter(|usage| usage.missing_topic().is_some())
            .map(|usage| usage.errors)
            .sum();
        let does_nothing_else = diagnoses.iter().any(|(diagnosis, diagnosed)| {
            diagnosis.finding == ClientFinding::MissingTopic
                && diagnosed[0].client_key() == connections[0].client_key()
        });

        // Consumers and tools may wait on purpose, but a producer cannot send its records.
        let is_producer = connections
            .iter()
            .any(|connection| connection.successes("InitProducerId") > 0);
        let severity = if is_producer && does_nothing_else && client.groups.is_empty() {
            ProblemSeverity::Error
        } else {
            ProblemSeverity::Warning
        };

        let is_waiting = failed >= MIN_FAILED_LOOKUPS
            || does_nothing_else
            || traffic_finding(search, client.client_id, topic).is_some();
        let since = connections
            .iter()
            .map(|one| one.since)
            .min()
            .unwrap_or(search.now);
        if is_waiting
            && (search.is_current(&connections)
                || connections.iter().any(|one| interrupted.contains(one)))
            && search.has_lasted(since, SETTLING_MS)
        {
            let group = awaited_group(client, &connections);
            let name = group.unwrap_or(client.name());
            missing.push(DiagnosedProblem {
                severity,
                title: format!("{name} waits for a missing topic"),
                subject: ProblemSubject {
                    group: group.map(str::to_owned),
                    ..client_subject(&connections, Some(topic))
                },
                ..search.problem(MISSING_TOPIC, &[name, topic], since)
            });
        }
    }
}

/// The group that these connections want to join. While its topics are missing, librdkafka only looks up the coordinator.
fn awaited_group<'a>(
    client: &DiagnosedClient<'a>,
    requesters: &[&'a ConnectionSnapshot],
) -> Option<&'a str> {
    let only_group = |connections: &[&'a ConnectionSnapshot]| {
        let groups = connections
            .iter()
            .flat_map(|one| &one.contact.activity.looked_up_groups);
        let groups: BTreeSet<&str> = groups.map(String::as_str).collect();
        groups.first().copied().filter(|_| groups.len() == 1)
    };
    let group = only_group(requesters).or_else(|| only_group(&client.connections));
    group.filter(|group| !client.groups.contains(group))
}

/// Completes a problem that has its title and its subject.
fn explain_missing(
    search: &ProblemSearch<'_>,
    problem: DiagnosedProblem,
) -> Option<DiagnosedProblem> {
    let topic = problem.subject.topic.as_deref()?;
    let existing = search.snapshot.topics.iter().filter(|one| !one.internal);
    let near = suggestion(topic, existing.map(|one| one.name.as_str()));
    let question = near.map(|near| format!(" Did you mean {near}?"));
    let requests = TrafficFilter {
        topic: Some(topic.to_owned()),
        ..TrafficFilter::default()
    };
    let mut links = vec![ProblemLink::Requests(Box::new(requests))];
    links.extend(near.map(|near| ProblemLink::Topic(near.to_owned())));
    let finding = traffic_finding(search, problem.subject.client_id.as_deref()?, topic);
    links.extend(
        finding
            .iter()
            .flat_map(|one| &one.examples)
            .copied()
            .map(ProblemLink::Request),
    );
    Some(DiagnosedProblem {
        label: "waits for a missing topic".to_owned(),
        text: format!(
            "It asks for {topic}, which does not exist.{}",
            question.unwrap_or_default()
        ),
        fix: "Correct the name, or create the topic.".to_owned(),
        links,
        ..problem
    })
}

/// Whether auto-creation made the topic; `None` if its creation is not among the events any more.
pub(crate) fn was_auto_created(snapshot: &ClusterSnapshot, name: &str) -> Option<bool> {
    snapshot
        .events
        .iter()
        .rev()
        .find_map(|event| match &event.kind {
            EventKind::TopicCreated { topic, cause, .. } if topic == name => {
                Some(cause.is_automatic())
            }
            _ => None,
        })
}

fn find_misspelt(
    search: &ProblemSearch<'_>,
    subscribers: &BTreeMap<&str, Vec<&GroupSnapshot>>,
    problems: &mut Vec<DiagnosedProblem>,
) {
    let subscribed = MisspellingIndex::new(subscribers.keys().copied());
    let mut blamed_on_producer = BTreeSet::new();
    for client in &search.clients {
        let produced = client
            .connections
            .iter()
            .flat_map(|one| &one.contact.activity.produced);
        for topic in produced.map(|one| &*one.topic).collect::<BTreeSet<&str>>() {
            if let Some((problem, near)) =
                misspelt_by_producer(search, client, topic, subscribers, &subscribed)
            {
                problems.push(problem);
                blamed_on_producer.insert(near);
            }
        }
    }
    for (topic, groups) in subscribers {
        if !blamed_on_producer.contains(topic) {
            problems.extend(
                groups
                    .iter()
                    .filter_map(|group| misspelt_by_group(search, group, topic)),
            );
        }
    }
}

/// A producer writes to a topic that nobody reads, and a group reads one with nearly that name. Also
/// returns that name.
fn misspelt_by_producer<'a>(
    search: &ProblemSearch<'_>,
    client: &DiagnosedClient<'_>,
    topic: &str,
    subscribers: &BTreeMap<&'a str, Vec<&GroupSnapshot>>,
    subscribed: &MisspellingIndex<'a>,
) -> Option<(DiagnosedProblem, &'a str)> {
    if subscribers.contains_key(topic) {
        return None;
    }
    let near = *subscribed.similar_to(topic).first()?;
    let near_topic = search.snapshot.topic(near)?;
    let is_read = search
        .snapshot
        .topic(topic)?
        .partitions
        .iter()
        .any(|one| one.bytes_out > 0)
        && search
            .clients
            .iter()
            .flat_map(|client| client.open_connections())
            .any(|one| {
                one.contact
                    .activity
                    .fetched
                    .iter()
                    .any(|fetched| *fetched.topic == *topic)
            });
    // If nothing shows which of the two names is right, the consumer that gets nothing has the problem.
    let is_deliberate = |name| was_auto_created(search.snapshot, name) == Some(false);
    let is_near_right = !is_unwritten(near_topic) || is_deliberate(near) && !is_deliberate(topic);
    let mut writers = client.connections.clone();
    writers.retain(|one| {
        one.contact
            .activity
            .produced
            .iter()
            .any(|written| *written.topic == *topic)
    });
    if is_read
        || !is_near_right
        || is_deliberate(topic) && uses_topic(search, &writers, near)
        || !search.is_current(&writers)
    {
        return None;
    }
    let name = client.name();
    let problem = DiagnosedProblem {
        title: format!("{name} may write to the wrong topic"),
        label: "writes to a topic that nobody reads".to_owned(),
        text: format!(
            "It writes to {topic}, which {}nobody reads. Did you mean {near}, which {} reads?",
            auto_creation_clause(search, topic),
            subscribers.get(near)?.first()?.group
        ),
        fix: misspelling_fix(search, topic),
        subject: client_subject(&writers, Some(topic)),
        links: [topic, near]
            .map(|name| ProblemLink::Topic(name.to_owned()))
            .into(),
        ..search.problem(MISSPELT_TOPIC, &[name, topic], writers.first()?.since)
    };
    Some((problem, near))
}

/// Whether the program of these connections also reads or writes this topic, as one does that copies it.
fn uses_topic(search: &ProblemSearch<'_>, own: &[&ConnectionSnapshot], topic: &str) -> bool {
    let runs = BTreeSet::from_iter(own.iter().filter_map(|connection| connection.contact.run));
    let mut histories = search.snapshot.connections.iter().map(|open| &open.contact);
    histories.any(|history| {
        let mut used = history
            .activity
            .produced
            .iter()
            .chain(&history.activity.fetched);
        history.run.is_some_and(|run| runs.contains(&run)) && used.any(|used| *used.topic == *topic)
    })
}

/// The topic that a consumer probably meant: its own has never had a record, and one with nearly that name has some.
pub(crate) fn similar_topic_with_records<'a>(
    search: &ProblemSearch<'a>,
    topic: &str,
) -> Option<&'a str> {
    search
        .snapshot
        .topic(topic)
        .filter(|one| is_unwritten(one))?;
    let similar = search.topic_names.similar_to(topic);
    let near = similar.into_iter().find(|name| {
        let other = search.snapshot.topic(name);
        other.is_some_and(|other| other.offsets_in_logs() > 0)
    })?;

    // The rules about producers report this case.
    let is_near_wrong = was_auto_created(search.snapshot, near) == Some(true)
        && was_auto_created(search.snapshot, topic) == Some(false);
    (!is_near_wrong).then_some(near)
}

fn misspelt_by_group(
    search: &ProblemSearch<'_>,
    group: &GroupSnapshot,
    topic: &str,
) -> Option<DiagnosedProblem> {
    let near = similar_topic_with_records(search, topic)?;
    if subscriptions(group).contains(near) || !search.is_settled(group) {
        return None;
    }
    let name = &group.group;
    Some(DiagnosedProblem {
        title: format!("{name} may read the wrong topic"),
        label: "reads a topic that nobody writes".to_owned(),
        text: format!(
            "It reads {topic}, which {}has never had a record. Did you mean {near}?",
            auto_creation_clause(search, topic)
        ),
        fix: misspelling_fix(search, topic),
        subject: search.group_subject(group, Some(topic)),
        links: [near, topic]
            .map(|name| ProblemLink::Topic(name.to_owned()))
            .into(),
        ..search.group_problem(MISSPELT_TOPIC, &[name, topic], group)
    })
}

fn misspelling_fix(search: &ProblemSearch<'_>, topic: &str) -> String {
    let mut fix =
        "Use one name in the producer and the consumer, and delete the other topic.".to_owned();
    if was_auto_created(search.snapshot, topic) != Some(false) {
        fix += " With auto.create.topics.enable=false, a wrong name fails at once.";
    }
    fix
}

pub(crate) fn auto_creation_clause(search: &ProblemSearch<'_>, topic: &str) -> &'static str {
    match was_auto_created(search.snapshot, topic) {
        Some(true) => "was created automatically and ",
        _ => "",
    }
}
