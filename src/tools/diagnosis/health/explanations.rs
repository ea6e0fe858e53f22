//! Finds the detector's problem that explains a step, and words the problem of a step that none of them explains.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, ConnectionId, Time};
use klar_model::amounts::{count, pluralize};
use klar_model::{ClientSetting, GroupSnapshot};

use super::consumers::ConsumerChecklist;
use super::partitions::PartitionVerdict;
use super::{StepReport, TopicProgress};
use crate::flow::FlowApplication;
use crate::problems::search::{ProblemSearch, duration_text, odd_record_text};
use crate::problems::suspects::{LAST_RECORD_FIX, STALL_FIX};
use crate::problems::{
    DiagnosedProblem, ProblemLink, ProblemSeverity, ProblemSubject, SKIPPED_RECORDS, STUCK_CONSUMER,
};

const BLOCKED: &str = "blocked";
const FALLING_BEHIND: &str = "falling-behind";
const SHARED_GROUP: &str = "shared-group";
/// A partition with this many times the lag of all others together is hot, even if its member's other ones lag too.
const HOT_LAG_RATIO: u64 = 3;

/// Whether a problem says more than the symptom of its step.
pub fn has_cause(problem: &DiagnosedProblem) -> bool {
    ![BLOCKED, FALLING_BEHIND].contains(&problem.kind.as_str())
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ProblemOwner<'a> {
    Group(&'a str),
    Application(usize),
    Cluster,
}

/// Problems by kind, owner and topic.
pub(super) struct ProblemIndex<'a>(
    BTreeMap<(&'a str, ProblemOwner<'a>, Option<&'a str>), &'a DiagnosedProblem>,
);

impl<'a> ProblemIndex<'a> {
    pub fn new(
        problems: impl Iterator<Item = &'a DiagnosedProblem>,
        applications: &BTreeMap<(BrokerId, ConnectionId), usize>,
    ) -> ProblemIndex<'a> {
        let mut index = BTreeMap::new();
        for problem in problems {
            let subject = &problem.subject;
            let mut add = |owner, topic| {
                _ = index
                    .entry((problem.kind.as_str(), owner, topic))
                    .or_insert(problem)
            };
            for topic in &subject.affected_topics {
                add(ProblemOwner::Cluster, Some(topic.as_str()));
            }
            if let Some(group) = &subject.group {
                add(ProblemOwner::Group(group), subject.topic.as_deref());
                continue;
            }
            for application in subject
                .connections
                .iter()
                .filter_map(|id| applications.get(id))
            {
                add(
                    ProblemOwner::Application(*application),
                    subject.topic.as_deref(),
                );
            }
        }
        ProblemIndex(index)
    }

    pub fn find(
        &self,
        kind: &str,
        application: usize,
        group: Option<&str>,
        topic: Option<&str>,
    ) -> Option<&'a DiagnosedProblem> {
        let get = |owner, topic| self.0.get(&(kind, owner, topic)).copied();
        let of_group = group
            .map(ProblemOwner::Group)
            .and_then(|group| get(group, topic).or_else(|| get(group, None)));
        of_group
            .or_else(|| get(ProblemOwner::Application(application), topic))
            .or_else(|| self.of_topic(kind, topic?))
    }

    pub fn of_topic(&self, kind: &str, topic: &str) -> Option<&'a DiagnosedProblem> {
        self.0
            .get(&(kind, ProblemOwner::Cluster, Some(topic)))
            .copied()
    }
}

/// The problem of a blocked step whose cause is unknown.
pub(super) fn symptom(
    search: &ProblemSearch<'_>,
    application: &FlowApplication,
    entry: &TopicProgress,
    step: &StepReport,
) -> DiagnosedProblem {
    let (group, topic) = (entry.group.as_ref(), entry.topic.as_deref());
    let key = [group.unwrap_or(&application.id), topic.unwrap_or_default()];
    let parts = [topic.unwrap_or_default(), &step.title, &step.detail];
    let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    let links = [
        group.cloned().map(ProblemLink::Group),
        entry.topic.clone().map(ProblemLink::Topic),
    ];

    DiagnosedProblem {
        severity: ProblemSeverity::Error,
        title: format!("{} is blocked", group.unwrap_or(&application.name)),
        label: entry.label.clone(),
        text: format!("{}.", parts.join(": ")),
        fix: "klar cannot see the cause. Look at the application's log.".to_owned(),
        subject: ProblemSubject {
            group: group.cloned(),
            connections: application.connections.clone(),
            client_id: application.client_ids.first().cloned(),
            topic: entry.topic.clone(),
            ..ProblemSubject::default()
        },
        links: links.into_iter().flatten().collect(),
        ..search.problem(BLOCKED, &key, step.since.unwrap_or(search.now))
    }
}

fn group_problem(
    list: &ConsumerChecklist<'_>,
    group: &GroupSnapshot,
    kind: &str,
    since: Option<Time>,
) -> DiagnosedProblem {
    let search = list.survey.search;
    DiagnosedProblem {
        subject: search.group_subject(group, list.topic),
        links: vec![ProblemLink::Group(group.group.clone())],
        ..search.problem(
            kind,
            &[&group.group, list.topic.unwrap_or_default()],
            since.unwrap_or(search.now),
        )
    }
}

/// The problem of a partition whose committed offset stands still.
pub(super) fn stall(
    list: &ConsumerChecklist<'_>,
    group: &GroupSnapshot,
    stalled: &PartitionVerdict<'_>,
    step: &StepReport,
) -> DiagnosedProblem {
    let (search, lag) = (list.survey.search, &stalled.lag);
    let odd = stalled.memory.and_then(|memory| memory.odd_record.as_ref());
    let (kind, guess, fix) = stall_cause(list, group, stalled);

    let mut problem = group_problem(list, group, kind, step.since);
    let offset = odd
        .map(|odd| odd.offset)
        .or(stalled.next)
        .unwrap_or(lag.log_start);
    problem.links.insert(
        0,
        ProblemLink::Record {
            topic: lag.topic.to_owned(),
            partition: lag.partition,
            offset,
        },
    );
    // It may work without committing, and a remote cluster does not show what the waiting offsets hold.
    let is_uncertain =
        group.offsets.is_empty() && odd.is_none() || search.snapshot.remote.is_some();
    DiagnosedProblem {
        severity: if is_uncertain {
            ProblemSeverity::Warning
        } else {
            ProblemSeverity::Error
        },
        title: format!("{} makes no progress", group.group),
        label: stalled.progress.label.clone(),
        text: format!(
            "It {} of {}: {}. {guess}",
            step.title.to_lowercase(),
            lag.topic,
            step.detail
        ),
        fix,
        ..problem
    }
}

/// The kind of a stall's problem, its likely cause and the fix.
fn stall_cause(
    list: &ConsumerChecklist<'_>,
    group: &GroupSnapshot,
    stalled: &PartitionVerdict<'_>,
) -> (&'static str, String, String) {
    let (search, lag) = (list.survey.search, &stalled.lag);
    let odd = stalled.memory.and_then(|memory| memory.odd_record.as_ref());
    let is_overtaken = lag.deleted() > Some(0) && list.has_received_nothing();

    match odd {
        _ if lag.owner.is_none() && group.state == "Stable" => (
            BLOCKED,
            "No member has that partition.".to_owned(),
            "Check that all members have the same subscription.".to_owned(),
        ),
        _ if is_overtaken => (
            SKIPPED_RECORDS,
            "The records at its committed offset have been deleted, probably by retention.".to_owned(),
            search.library_of(group).remedy("Reset its offsets, or let it continue with the oldest record", ClientSetting::ReadFromStart),
        ),
        _ if list.has_received_nothing() => (
            BLOCKED,
            "It has received nothing, so it may have paused the partition or stopped polling.".to_owned(),
            "Check that it polls, and resumes what it pauses.".to_owned(),
        ),
        Some(odd) => (
            STUCK_CONSUMER,
            odd_record_text(odd),
            "Catch the deserialization error, and skip the record or send it to a dead-letter topic.".to_owned(),
        ),
        None if group.offsets.is_empty() => (
            BLOCKED,
            "The group has never committed an offset. Either it does not commit, or its handler does not return.".to_owned(),
            "Commit after processing, or a restart loses its position. If it already does, look at its log and its threads.".to_owned(),
        ),
        None if stalled.waiting() == 1 && lag.committed == stalled.next => (
            BLOCKED,
            "Only the last record waits, so it may commit each record's own offset, or else not finish that record.".to_owned(),
            LAST_RECORD_FIX.to_owned(),
        ),
        None => (
            BLOCKED,
            "It may retry a record in memory, hang in its handler, or have paused the partition.".to_owned(),
            STALL_FIX.to_owned(),
        ),
    }
}

/// `waiting` counts the records in all partitions of the topic.
pub(super) fn falling_behind(
    list: &ConsumerChecklist<'_>,
    group: &GroupSnapshot,
    worst: &PartitionVerdict<'_>,
    waiting: u64,
) -> DiagnosedProblem {
    let (now, here) = (list.survey.search.now, worst.waiting().unsigned_abs());
    let partitions = &list.entry.partitions;
    let behind = partitions
        .iter()
        .filter(|partition| partition.state.needs_attention());
    let ratio = if behind.count() == 1 {
        1
    } else {
        HOT_LAG_RATIO
    };
    let fix = if partitions.len() > 1 && here / ratio > waiting.saturating_sub(here) {
        "Only one member can read that partition. Check whether one key gets most of the records, or process faster."
    } else if group.members.len() < partitions.len() {
        "Process faster, or run more consumers."
    } else {
        "Process faster, or add both partitions and consumers."
    };

    DiagnosedProblem {
        title: format!("{} falls behind", group.group),
        label: "falls behind".to_owned(),
        text: format!(
            "Its lag in partition {} of {} has grown for {}, to {}. The whole topic has {} waiting.",
            worst.lag.partition,
            worst.lag.topic,
            duration_text(now.since_us(worst.since.unwrap_or(now))),
            count(here),
            pluralize(waiting, "record")
        ),
        fix: fix.to_owned(),
        ..group_problem(list, group, FALLING_BEHIND, worst.since)
    }
}

/// The problem of several applications that read one topic in one group.
pub(super) fn shared_group(
    list: &ConsumerChecklist<'_>,
    group: &GroupSnapshot,
    applications: &[usize],
) -> Option<DiagnosedProblem> {
    let (survey, topic) = (list.survey, list.topic.filter(|_| applications.len() > 1)?);
    let names: Vec<&str> = applications
        .iter()
        .map(|index| survey.graph.applications[*index].name.as_str())
        .collect();

    Some(DiagnosedProblem {
        title: format!("Different programs may share {}", group.group),
        label: "may share its group".to_owned(),
        text: format!(
            "{} read {topic} in the same group, so each record goes to only one of them. Their names suggest different programs, but they may be copies of one.",
            names.join(" and ")
        ),
        fix: survey.search.library_of(group).remedy(
            "If each needs every record, give each a group of its own",
            ClientSetting::GroupId,
        ),
        first_seen: survey
            .search
            .snapshot
            .coordinator_wall_time(group.coordinator, group.since),
        ..group_problem(list, group, SHARED_GROUP, Some(group.since))
    })
}
