//! Finds the detector's problem that explains a step, and words the problem of a step that none of them explains.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, ConnectionId, Offset, PartitionIndex, Time};
use klar_base::word_lists::join_at_most;
use klar_libraries::ClientSetting;
use klar_model::amounts::{count, pluralize};
use klar_model::{GroupSnapshot, LabelFacts, RecordCount};

use super::consumers::ConsumerChecklist;
use super::partitions::PartitionVerdict;
use super::{StepOutcome, StepReport, TopicProgress};
use crate::flow::FlowApplication;
use crate::problems::search::{ProblemSearch, departure_text, has_left_group, odd_record_text};
use crate::problems::stuck::record_link;
use crate::problems::{
    DiagnosedProblem, ProblemLink, ProblemSeverity, ProblemSubject, STUCK_CONSUMER,
};

/// A step fails, and klar cannot see why. Read the application's log.
/// Title: "billing is blocked"
pub(super) const BLOCKED: &str = "blocked";
/// Records arrive faster than a consumer processes them. Process faster, or add consumers. If only one partition lags,
/// look for a very frequent key.
/// Title: "billing is falling behind"
pub(super) const FALLING_BEHIND: &str = "falling-behind";
/// Several programs use one group id, so each gets only some records. Give each program its own group.
/// Title: "Different programs may share billing"
const SHARED_GROUP: &str = "shared-group";
/// Records wait in a partition that no member reads. Give all members the same subscription. If the partition is new,
/// restart a member.
/// Title: "billing does not read all of orders"
const UNASSIGNED_PARTITIONS: &str = "unassigned-partitions";
/// An application has made no progress for 75 s, or longer if it commits rarely. klar cannot see why. Check that it
/// polls, commits, and resumes paused partitions.
/// Title: "Records are waiting for billing" or "billing is waiting"
pub const WAITING: &str = "waiting";
/// The fix for a wait in which only the last record is uncommitted.
pub(crate) const ONE_SHORT_FIX: &str = "Check that it commits the offset of the processed record plus one. If it does, look at its log.";
pub(super) const PENDING_OFFSET_TEXT: &str = "An open transaction holds a new offset for that partition, and a consumer cannot start there until it ends.";
/// The most partitions, topics or subscriptions that a text names.
const MAX_NAMED: usize = 6;
/// A partition with this many times the lag of all others together is hot, even if its member's other ones lag too.
const HOT_LAG_RATIO: u64 = 3;

/// Whether a problem says more than the symptom of its step.
pub fn has_cause(problem: &DiagnosedProblem) -> bool {
    ![BLOCKED, FALLING_BEHIND, WAITING].contains(&problem.kind.as_str())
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

/// The problem of a blocked or waiting step whose cause is unknown.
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

    let (kind, severity) = match step.outcome {
        StepOutcome::Blocked => (BLOCKED, ProblemSeverity::Error),
        _ => (WAITING, ProblemSeverity::Warning),
    };

    DiagnosedProblem {
        severity,
        title: format!("{} is {kind}", group.unwrap_or(&application.name)),
        label: entry.label.clone(),
        label_facts: LabelFacts::new(entry.says_blocked),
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
        ..search.problem(kind, &key, step.since.unwrap_or(search.now))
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

/// The first record that a problem links to.
pub(super) fn linked_place(problem: &DiagnosedProblem) -> Option<(PartitionIndex, Offset)> {
    problem.links.iter().find_map(|link| match link {
        ProblemLink::Record {
            partition, offset, ..
        } => Some((*partition, *offset)),
        _ => None,
    })
}

/// The problem of a wait that nothing explains. It states what was observed, and blames a record only for its format.
pub(super) fn wait(
    list: &ConsumerChecklist<'_>,
    group: &GroupSnapshot,
    stalled: &PartitionVerdict<'_>,
) -> DiagnosedProblem {
    let (search, lag) = (list.survey.search, &stalled.lag);
    let (step, state) = if stalled.only_fetches {
        ("fetched", "waiting")
    } else {
        ("committed", "uncommitted")
    };
    let mut text = format!(
        "It has not {step} further in partition {} of {} for {}, with {} {state}. {}",
        lag.partition,
        lag.topic,
        search.duration_since(stalled.since.unwrap_or(search.now)),
        stalled.waiting(),
        position_text(stalled)
    );

    let odd = stalled.odd_record();
    let mut problem = group_problem(
        list,
        group,
        odd.map_or(WAITING, |_| STUCK_CONSUMER),
        stalled.since,
    );
    let link = |offset| record_link(lag.topic, lag.partition, offset);
    match odd {
        Some(odd) => problem.links.insert(0, link(odd.offset)),
        None => problem.links.extend(stalled.next.map(link)),
    }

    let fix = if let Some(odd) = odd {
        text += &format!(" {}", odd_record_text(odd));
        "Catch the deserialization error, and skip the record or send it to a dead-letter topic."
    } else if let Some(known) = stalled.deliveries.filter(|_| has_left_group(group)) {
        text += &departure_text(known);
        "If it should still be reading, its log says why its consumer has stopped."
    } else if group.pending_offset(lag.topic, lag.partition).is_some() {
        text += &format!(" {PENDING_OFFSET_TEXT}");
        "Let that transaction's producer commit, or abort the transaction."
    } else if lag.owner.is_none() && group.is_stable() {
        text += " No member has that partition.";
        "Check that all members have the same subscription."
    } else if stalled.waiting().upper_bound() == 1 && lag.committed == stalled.next {
        ONE_SHORT_FIX
    } else {
        "If it should be reading, check that it polls, commits, and resumes what it has paused. Its log and its threads show what it waits for."
    };

    DiagnosedProblem {
        title: format!("Records are waiting for {}", group.group),
        label: stalled.progress.label.clone(),
        label_facts: LabelFacts::new(stalled.progress.says_blocked),
        text,
        fix: fix.to_owned(),
        ..problem
    }
}

/// How far the group has fetched and committed.
fn position_text(verdict: &PartitionVerdict<'_>) -> String {
    let number = |offset: Offset| count(offset.0.unsigned_abs());
    let fetched = verdict
        .deliveries
        .filter(|known| known.last_fetched.is_some())
        .and_then(|known| known.position)
        .filter(|position| position.0 > 0)
        .map(|position| {
            format!(
                "It has fetched up to offset {}. ",
                number(Offset(position.0 - 1))
            )
        });
    let committed = match verdict.lag.committed {
        Some(offset) => format!("Its committed offset is {}.", number(offset)),
        None => "It has no committed offset there.".to_owned(),
    };
    fetched.unwrap_or_default() + &committed
}

/// The sentence and the fix for a group whose members subscribe to different topics.
pub(crate) fn different_subscriptions(
    search: &ProblemSearch<'_>,
    group: &GroupSnapshot,
) -> Option<(String, String)> {
    let subscriptions = BTreeSet::from_iter(group.members.iter().map(|member| {
        let topics = Vec::from_iter(BTreeSet::from_iter(&member.subscribed));
        format!("[{}]", join_at_most(&topics, MAX_NAMED))
    }));
    if subscriptions.len() < 2 {
        return None;
    }

    let subscriptions = join_at_most(&Vec::from_iter(subscriptions), MAX_NAMED);
    let advice = "Give all members the same subscription, or each subscription a group of its own";
    Some((
        format!("Its members have different subscriptions: {subscriptions}."),
        search
            .library_of(group)
            .remedy(advice, ClientSetting::GroupId),
    ))
}

/// The problem of the partitions of one topic that no member reads.
pub(super) fn unassigned(
    list: &ConsumerChecklist<'_>,
    group: &GroupSnapshot,
    unread: &[&PartitionVerdict<'_>],
    since: Time,
) -> DiagnosedProblem {
    let (name, topic) = (&group.group, list.topic.unwrap_or_default());
    let indexes = Vec::from_iter(unread.iter().map(|verdict| verdict.lag.partition));
    let waiting: RecordCount = unread.iter().map(|verdict| verdict.waiting()).sum();
    let mut text = format!(
        "No member reads partition{} {} of {topic}, with {waiting} waiting.",
        if indexes.len() == 1 { "" } else { "s" },
        join_at_most(&indexes, MAX_NAMED)
    );

    let fix = if let Some((sentence, fix)) = different_subscriptions(list.survey.search, group) {
        text += &format!(" {sentence}");
        fix
    } else {
        list.survey.search.library_of(group).remedy(
            "Restart a member, so that the group rebalances. To notice new partitions sooner, let the members look for them",
            ClientSetting::NewPartitions,
        )
    };

    DiagnosedProblem {
        severity: ProblemSeverity::Error,
        title: format!("{name} does not read all of {topic}"),
        label: format!("{} unread", pluralize(indexes.len() as u64, "partition")),
        text,
        fix,
        ..group_problem(list, group, UNASSIGNED_PARTITIONS, Some(since))
    }
}

/// `waiting` counts the records in all partitions of the topic.
pub(super) fn falling_behind(
    list: &ConsumerChecklist<'_>,
    group: &GroupSnapshot,
    worst: &PartitionVerdict<'_>,
    waiting: RecordCount,
) -> DiagnosedProblem {
    let search = list.survey.search;
    let here = worst.waiting();
    let partitions = &list.entry.partitions;
    let behind = partitions
        .iter()
        .filter(|partition| partition.state.needs_attention());
    let ratio = if behind.count() == 1 {
        1
    } else {
        HOT_LAG_RATIO
    };
    let fix = if partitions.len() > 1
        && here.upper_bound() / ratio > waiting.upper_bound().saturating_sub(here.upper_bound())
    {
        "Only one member can read that partition. Check whether one key gets most of the records, or process faster."
    } else if group.members.len() < partitions.len() {
        "Process faster, or run more consumers."
    } else {
        "Process faster, or add both partitions and consumers."
    };

    DiagnosedProblem {
        title: format!("{} is falling behind", group.group),
        label: worst.progress.label.clone(),
        text: format!(
            "Its lag in partition {} of {} has grown for {}, to {}. The whole topic has {waiting} waiting.",
            worst.lag.partition,
            worst.lag.topic,
            search.duration_since(worst.since.unwrap_or(search.now)),
            here.amount()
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
    // If some member does not subscribe to the topic, the applications may have one topic each.
    let subscribers = (group.members.iter())
        .filter(|member| member.subscribed.iter().any(|name| name == topic))
        .count();
    if subscribers < group.members.len() && subscribers < applications.len() {
        return None;
    }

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
