//! The health model: how far each application has got with each topic, and then why it gets no further.
//!
//! Views and `klar ctl` take the state of an application from a [`HealthReport`], and never judge it themselves.

mod access;
mod connect;
mod connect_statuses;
mod consumers;
mod doctor;
mod early_wait;
mod explanations;
mod folding;
mod group_steps;
mod intended;
mod lasting;
mod monitor;
mod offset_tracker;
mod partitions;
mod paused;
mod producers;
mod progress;
mod refusals;
mod sleeps;
mod stopped;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_base::ids::{PartitionIndex, Time};
use klar_model::ClusterSnapshot;

use crate::flow::{FlowDirection, FlowEdge, FlowGraph};
use crate::problems::search::ProblemSearch;
use crate::problems::{
    DiagnosedProblem, DiagnosisScope, ProblemSeverity, SKIPPED_RECORDS, detect, finish_list,
    partial_reader, remove_consequences,
};
use crate::runs::{RunStory, add_earlier_hints, add_hints, halted_groups};
pub(crate) use access::{OR_METADATA_ONLY, unreachable_severity};
pub use connect_statuses::{ConnectStatus, ConnectStatusTracker, StatusSpan};
use consumers::{ConsumerSurvey, SurveyReport};
pub use doctor::ClientVerdict;
use early_wait::EarlyWait;
use explanations::ProblemIndex;
pub(crate) use explanations::{ONE_SHORT_FIX, different_subscriptions};
pub use explanations::{WAITING, has_cause};
pub use intended::may_be_intended;
pub(crate) use intended::{accepts_skip, is_intended};
pub use lasting::steps_of_problem;
pub use monitor::*;
use partitions::PartitionJudge;
pub(crate) use paused::WAIT_OFFER;
pub use progress::*;
pub(crate) use refusals::{
    REFUSED_REQUEST, follows_pause, has_remedy, pause_fix, refusal_fix, timed_out_transaction,
    timeout_fix,
};
pub use sleeps::SleepTracker;

#[derive(Debug, Clone, Default)]
pub struct HealthReport {
    /// The applications and topics that the report is about.
    pub graph: Arc<FlowGraph>,
    /// By application, direction, topic and group. It covers klar's own clients too, whatever the scope.
    pub progress: Vec<TopicProgress>,
    /// The most severe first, and otherwise by id, so that they keep their places.
    pub problems: Vec<DiagnosedProblem>,
    /// The problems that the user has marked as intended. They are in no other list.
    pub intended: Vec<DiagnosedProblem>,
    /// The problems that have ended, the latest first.
    pub ended: Vec<DiagnosedProblem>,
    /// When the report may change although the snapshot does not, in cluster time.
    pub next_check: Option<Time>,
    early_waits: Vec<EarlyWait>,
    /// Indexes into `progress`, by group and topic.
    by_group: Vec<usize>,
    /// Indexes into `progress`, by topic.
    by_topic: Vec<usize>,
}

impl HealthReport {
    pub fn of(snapshot: &ClusterSnapshot, now: Time, scope: DiagnosisScope) -> HealthReport {
        let mut report = HealthReport::of_moment(snapshot, now, scope);
        lasting::apply(&mut report, snapshot, now);
        // An intended problem has no card, so it cannot stand for the advice that it explains.
        intended::apply(&mut report, snapshot);
        remove_consequences(&mut report.problems);
        stopped::apply(&mut report);
        report
    }

    /// The report without what is held over from earlier ones.
    fn of_moment(snapshot: &ClusterSnapshot, now: Time, scope: DiagnosisScope) -> HealthReport {
        let (search, graph) = (
            ProblemSearch::new(snapshot, now, scope),
            FlowGraph::of(snapshot, now),
        );
        let mut problems = detect(&search);
        let access = access::ClientAccess::find(&search, &graph, &mut problems);

        // klar's own consumers have their states even while their problems are not listed.
        let wider = (scope == DiagnosisScope::External && !snapshot.consumers.is_empty())
            .then(|| ProblemSearch::new(snapshot, now, DiagnosisScope::ExternalAndOwnConsumers));
        let mut unlisted = wider.as_ref().map(detect).unwrap_or_default();
        // A past skip counts until the user accepts its problem, which only a listed problem allows.
        unlisted.retain(|problem| problem.kind != SKIPPED_RECORDS);

        let mut owners = BTreeMap::new();
        for (index, application) in graph.applications.iter().enumerate() {
            owners.extend(application.connections.iter().map(|id| (*id, index)));
        }
        let mut connections = vec![Vec::new(); graph.applications.len()];
        for connection in &snapshot.connections {
            if let Some(index) = owners.get(&(connection.broker, connection.id)) {
                connections[*index].push(connection);
            }
        }

        let stories = RunStory::recent(&search);
        let survey = ConsumerSurvey {
            search: &search,
            graph: &graph,
            access: &access,
            explanations: ProblemIndex::new(problems.iter().chain(&unlisted), &owners),
            judge: PartitionJudge::new(&search, &stories),
            halted_groups: halted_groups(&search, &stories),
            connections,
        };
        let SurveyReport {
            mut progress,
            problems: mut candidates,
            early_waits,
        } = survey.run();
        producers::add_progress(&search, &graph, &access, &problems, &mut progress);
        survey.add_remaining(&mut progress);
        connect::add_failures(&search, &graph, &mut progress, &mut candidates);

        candidates.extend(unlisted);
        let wanted = require_problems(&search, &graph, scope, &mut progress, &mut candidates);
        problems.extend(
            candidates
                .into_iter()
                .filter(|problem| wanted.contains(&problem.id)),
        );
        problems.extend(partial_reader::find(&search, &graph));
        add_hints(&search, &stories, &mut problems);
        add_earlier_hints(&search, &mut problems);
        paused::apply(&search, &graph, &stories, &mut progress, &mut problems);
        folding::apply(&search, &graph, &mut progress, &mut problems);
        finish_list(&mut problems);

        let next_checks = wider
            .iter()
            .chain([&search])
            .filter_map(ProblemSearch::next_check);
        HealthReport {
            early_waits,
            ..HealthReport::indexed(graph, progress, problems, next_checks.min())
        }
    }

    fn indexed(
        graph: FlowGraph,
        mut progress: Vec<TopicProgress>,
        problems: Vec<DiagnosedProblem>,
        next_check: Option<Time>,
    ) -> HealthReport {
        let listed: BTreeSet<&String> = problems.iter().map(|problem| &problem.id).collect();
        for step in progress.iter_mut().flat_map(|entry| &mut entry.steps) {
            step.problem.take_if(|id| !listed.contains(id));
        }

        progress.sort_by(|a, b| (edge_key(a), &a.group).cmp(&(edge_key(b), &b.group)));
        let mut by_topic: Vec<usize> = (0..progress.len()).collect();
        by_topic.sort_by_key(|index| &progress[*index].topic);
        let mut by_group = by_topic.clone();
        by_group.sort_by_key(|index| &progress[*index].group);

        HealthReport {
            graph: Arc::new(graph),
            progress,
            problems,
            intended: Vec::new(),
            ended: Vec::new(),
            next_check,
            early_waits: Vec::new(),
            by_group,
            by_topic,
        }
    }

    fn look_up<'a>(
        &'a self,
        indexes: &'a [usize],
        compare: &dyn Fn(&TopicProgress) -> Ordering,
    ) -> impl Iterator<Item = &'a TopicProgress> + use<'a> {
        let found = equal_range(indexes, |index| compare(&self.progress[*index]));
        found.iter().map(|index| &self.progress[*index])
    }

    pub fn of_application(&self, id: &str) -> impl Iterator<Item = &TopicProgress> {
        equal_range(&self.progress, |entry| entry.application.as_str().cmp(id)).iter()
    }

    pub fn of_group(&self, group: &str) -> impl Iterator<Item = &TopicProgress> {
        self.look_up(&self.by_group, &|entry| {
            entry.group.as_deref().cmp(&Some(group))
        })
    }

    pub fn of_topic(&self, topic: &str) -> impl Iterator<Item = &TopicProgress> {
        self.look_up(&self.by_topic, &|entry| {
            entry.topic.as_deref().cmp(&Some(topic))
        })
    }

    pub fn of_edge(
        &self,
        application: &str,
        direction: FlowDirection,
        topic: &str,
    ) -> Option<&TopicProgress> {
        let wanted = (application, direction, Some(topic));
        worst(equal_range(&self.progress, |entry| edge_key(entry).cmp(&wanted)).iter())
    }

    /// Like [`worst`], for a line that names the topic. Among equals, an application's internal topics come last.
    pub fn worst_topic<'a>(
        &self,
        entries: impl Iterator<Item = &'a TopicProgress>,
    ) -> Option<&'a TopicProgress> {
        entries.min_by_key(|entry| {
            let index = entry
                .topic
                .as_ref()
                .and_then(|name| self.graph.topic_index(name));
            let owner = index.and_then(|index| self.graph.topics[index].internal_to);
            (entry.state, owner.is_some())
        })
    }

    /// `graph` may be of a later snapshot than the report.
    fn entry_of(&self, graph: &FlowGraph, edge: &FlowEdge) -> Option<&TopicProgress> {
        let topic = Some(&*graph.topics[edge.topic].name);
        let wanted = (
            &*graph.applications[edge.application].id,
            edge.direction,
            topic,
        );
        let mut entries = equal_range(&self.progress, |entry| edge_key(entry).cmp(&wanted)).iter();
        entries.find(|entry| edge.group.is_none() || entry.group == edge.group)
    }

    /// `None` if the client has only looked the topic up, which producers and consumers do alike.
    pub fn direction_of(&self, graph: &FlowGraph, edge: &FlowEdge) -> Option<FlowDirection> {
        let entry = self.entry_of(graph, edge);
        entry.map_or(Some(edge.direction), |entry| entry.known_direction)
    }

    /// `None` for a blocked consumer, whose fetches repeat records or only fill its buffer.
    pub fn rate_of(&self, graph: &FlowGraph, edge: &FlowEdge) -> Option<f64> {
        let state = self.entry_of(graph, edge).map(|entry| entry.state);
        let is_blocked =
            edge.direction == FlowDirection::Read && state.is_some_and(HealthState::is_failure);
        edge.rate.filter(|_| !is_blocked)
    }

    /// The problems as the window ranks and colours them: one that blocks a step is an error, whatever its kind.
    pub fn problems_by_effect(&self) -> Vec<DiagnosedProblem> {
        let steps = self.progress.iter().flat_map(|entry| &entry.steps);
        let blocked = steps.filter(|step| step.outcome == StepOutcome::Blocked);
        let blocking: BTreeSet<_> = blocked.filter_map(|step| step.problem.as_ref()).collect();

        let mut problems = self.problems.clone();
        for problem in &mut problems {
            if blocking.contains(&problem.id) {
                problem.severity = ProblemSeverity::Error;
            }
        }
        problems.sort_by_key(|problem| problem.severity);
        problems
    }

    pub fn of_partition(
        &self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<&PartitionProgress> {
        let mut entries = self.look_up(&self.by_group, &|entry| {
            (entry.group.as_deref(), entry.topic.as_deref()).cmp(&(Some(group), Some(topic)))
        });
        entries.find_map(|entry| {
            equal_range(&entry.partitions, |known| known.partition.cmp(&partition)).first()
        })
    }

    /// A sentence about the longest wait of records for a consumer whose warning is not due yet. It claims that there are
    /// no problems only if it is not shown beside a warning or an error.
    pub fn early_wait_text(&self, is_beside_warning: bool) -> Option<String> {
        // The other partitions of a group that already has a warning may begin to wait later.
        let counted = self.problems.iter().filter(|problem| problem.is_counted());
        let warned =
            BTreeSet::from_iter(counted.filter_map(|problem| problem.subject.group.as_ref()));
        let waits = self
            .early_waits
            .iter()
            .filter(|wait| !warned.contains(&wait.group));
        let longest = waits.min_by_key(|wait| wait.since)?;

        let opening = if is_beside_warning {
            "Not a problem yet:"
        } else {
            "No problems so far, but"
        };
        Some(format!("{opening} {}", longest.text))
    }

    pub fn problem(&self, id: &str) -> Option<&DiagnosedProblem> {
        self.problems.iter().find(|problem| problem.id == id)
    }
}

/// The entry that decides the state of an application, a group or a topic.
pub fn worst<'a>(progress: impl Iterator<Item = &'a TopicProgress>) -> Option<&'a TopicProgress> {
    progress.min_by_key(|progress| progress.state)
}

/// Gives every blocked or waiting step in scope a problem, and returns the ids of all problems that such steps name.
fn require_problems(
    search: &ProblemSearch<'_>,
    graph: &FlowGraph,
    scope: DiagnosisScope,
    progress: &mut [TopicProgress],
    candidates: &mut Vec<DiagnosedProblem>,
) -> BTreeSet<String> {
    let includes_own = scope == DiagnosisScope::ExternalAndOwnConsumers;
    let in_scope: BTreeMap<_, _> = (graph.applications.iter())
        .filter(|application| {
            !application.is_own || includes_own && !application.own_consumers.is_empty()
        })
        .map(|application| (&application.id, application))
        .collect();

    let mut wanted = BTreeSet::new();
    for entry in progress {
        let Some(application) = in_scope.get(&entry.application) else {
            continue;
        };
        let is_unexplained = |step: &StepReport| {
            matches!(step.outcome, StepOutcome::Blocked | StepOutcome::Slow)
                && step.problem.is_none()
        };
        if let Some(index) = entry.steps.iter().rposition(is_unexplained) {
            let problem = explanations::symptom(search, application, entry, &entry.steps[index]);
            entry.steps[index].problem = Some(problem.id.clone());
            candidates.push(problem);
        }
        wanted.extend(entry.steps.iter().filter_map(|step| step.problem.clone()));
    }
    wanted
}

fn edge_key(entry: &TopicProgress) -> (&str, FlowDirection, Option<&str>) {
    (&entry.application, entry.direction, entry.topic.as_deref())
}

/// The part of a sorted list that compares as equal.
fn equal_range<T>(sorted: &[T], compare: impl Fn(&T) -> Ordering) -> &[T] {
    let rest = &sorted[sorted.partition_point(|item| compare(item).is_lt())..];
    &rest[..rest.partition_point(|item| compare(item).is_eq())]
}
