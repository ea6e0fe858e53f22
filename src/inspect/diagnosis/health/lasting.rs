//! Keeps a problem listed while its application reconnects or restarts, which wipes out the evidence for a while.

use klar_base::ids::Time;
use klar_model::{ClusterSnapshot, MAX_ENDED_PROBLEMS, RememberedProblem, RememberedStep};

use super::{
    HealthReport, HealthState, ProgressStep, StepOutcome, StepReport, TopicProgress, has_cause,
};
use crate::flow::FlowDirection;
use crate::problems::search::AFTER_EXIT_MS;
use crate::problems::{
    DiagnosedProblem, IDLE_MEMBER, ISOLATED_LEADER, OPEN_TRANSACTION, ProblemLink, REBALANCE_LOOP,
    REBALANCE_WAITS, SKIPPED_RECORDS, SLOW_PROCESSING,
};

/// No restart wipes out the evidence of these kinds, so their cause is gone when they are no longer found.
const NEVER_HELD: &[&str] = &[
    IDLE_MEMBER,
    ISOLATED_LEADER,
    OPEN_TRANSACTION,
    super::paused::PAUSED_PROGRAM,
    REBALANCE_LOOP,
    REBALANCE_WAITS,
    SLOW_PROCESSING,
];
const MAX_REMEMBERED_STEPS: usize = 16;
const MAX_REMEMBERED_CONNECTIONS: usize = 64;

/// What has become of a remembered problem.
pub(super) enum ProblemStatus {
    /// It is listed under this id, which is another one if the same step has a new explanation.
    Listed(String),
    HeldUntil(Time),
    Ended,
}

/// Completes the report of a moment with the snapshot's memory.
pub(super) fn apply(report: &mut HealthReport, snapshot: &ClusterSnapshot, now: Time) {
    let memory = &snapshot.health_memory;
    for remembered in &memory.lasting {
        match status_of(remembered, report, snapshot, now) {
            ProblemStatus::Listed(id) => backdate(report, &id, remembered),
            ProblemStatus::HeldUntil(end) => hold(report, remembered, end),
            ProblemStatus::Ended => report.ended.push(remembered.restored()),
        }
    }
    report
        .problems
        .sort_by(|a, b| (a.severity, &a.id).cmp(&(b.severity, &b.id)));

    for ended in &memory.ended {
        if report.problem(&ended.problem.id).is_none() {
            report.ended.push(ended.restored());
        }
    }
    report.ended.truncate(MAX_ENDED_PROBLEMS);
}

pub(super) fn status_of(
    remembered: &RememberedProblem,
    report: &HealthReport,
    snapshot: &ClusterSnapshot,
    now: Time,
) -> ProblemStatus {
    let problem = &remembered.problem;
    if report.problem(&problem.id).is_some() {
        return ProblemStatus::Listed(problem.id.clone());
    }

    // A detector may have listed the problem for a minute after the exit already.
    let missing_since = remembered.missing_since.unwrap_or(snapshot.time);
    let exit = exit_of(report, remembered).unwrap_or(missing_since);
    let end = missing_since.min(exit).plus_ms(AFTER_EXIT_MS);
    let is_repaired = NEVER_HELD.contains(&&*problem.kind)
        || remembered.fingerprint != fingerprint(problem, snapshot);
    let may_hold = now < end && !is_repaired && problem.subject.client_id.is_some();
    let known = &problem.subject.connections;
    let mut open = snapshot.connections.iter();
    let has_left = !known.is_empty() && !open.any(|open| known.contains(&(open.broker, open.id)));

    let mut steps = remembered.steps.iter();
    if let Some(successor) = steps.clone().find_map(|step| problem_at(report, step)) {
        // After a restart, the symptom shows before its cause does.
        let is_vaguer = has_cause(problem) && !has_cause(successor);
        if !(may_hold && has_left && is_vaguer) {
            return ProblemStatus::Listed(successor.id.clone());
        }
    } else if !(may_hold && steps.any(|step| is_undecided(report, step, has_left))) {
        return ProblemStatus::Ended;
    }
    ProblemStatus::HeldUntil(end)
}

/// When the problem's application was last active, if it has stopped.
fn exit_of(report: &HealthReport, remembered: &RememberedProblem) -> Option<Time> {
    let index = report
        .graph
        .application_index(&remembered.steps.first()?.application)?;
    let application = &report.graph.applications[index];
    if !application.is_stopped || application.has_living_process {
        return None;
    }
    application.last_active
}

/// Whether nothing shows yet how the application fares at this step.
fn is_undecided(report: &HealthReport, step: &RememberedStep, has_left: bool) -> bool {
    let has_passed = |progress: &TopicProgress| {
        progress.state == HealthState::Working
            || step_in(progress, step).is_some_and(|found| found.outcome == StepOutcome::Passed)
    };
    match entry_of(report, step) {
        Some(entry) if has_passed(entry) || entry.state.needs_attention() => false,
        Some(entry) => has_left || entry.state == HealthState::Unknown,
        // It may have been corrected to use another topic.
        None => has_left && !report.of_application(&step.application).any(has_passed),
    }
}

pub(super) fn backdate(report: &mut HealthReport, id: &str, remembered: &RememberedProblem) {
    // The time of a skip is known, and tells a new one from those that are intended.
    let listed = report.problems.iter_mut().find(|listed| listed.id == id);
    if let Some(listed) = listed.filter(|listed| listed.kind != SKIPPED_RECORDS) {
        listed.first_seen = listed.first_seen.min(remembered.problem.first_seen);
    }
}

/// Lists a problem again, and marks its steps as they were.
pub(super) fn hold(report: &mut HealthReport, remembered: &RememberedProblem, end: Time) {
    for step in &remembered.steps {
        let symptom = problem_at(report, step).filter(|problem| !has_cause(problem));
        let symptom = symptom.map(|problem| problem.id.clone());
        if symptom.is_some() || is_undecided(report, step, true) {
            restore_step(report, step, &remembered.problem.id);
        }
        if let Some(id) = symptom.filter(|id| steps_of_problem(report, id).is_empty()) {
            report.problems.retain(|problem| problem.id != id);
        }
    }

    report.problems.push(remembered.restored());
    report.next_check = Some(report.next_check.map_or(end, |next| next.min(end)));
}

fn restore_step(report: &mut HealthReport, step: &RememberedStep, id: &str) {
    let entry = report
        .progress
        .iter_mut()
        .find(|progress| is_entry_of(progress, step));
    let (Some(entry), Some(which)) = (entry, ProgressStep::from_key(&step.step)) else {
        return;
    };
    let (state, outcome) = if step.is_blocked {
        (HealthState::Blocked, StepOutcome::Blocked)
    } else if id.starts_with(super::explanations::FALLING_BEHIND) {
        (HealthState::FallingBehind, StepOutcome::Slow)
    } else {
        (HealthState::Waiting, StepOutcome::Slow)
    };

    entry.set(state, &step.label);
    entry.says_blocked = step.says_blocked();
    entry.steps.retain(|earlier| earlier.step < which);
    entry.steps.push(StepReport {
        step: which,
        outcome,
        title: step.title.clone(),
        detail: "no progress since this was last seen".to_owned(),
        since: step.since,
        problem: Some(id.to_owned()),
    });
}

pub(super) fn remember(
    problem: &DiagnosedProblem,
    report: &HealthReport,
    snapshot: &ClusterSnapshot,
) -> RememberedProblem {
    let mut problem = problem.clone();
    problem
        .subject
        .connections
        .truncate(MAX_REMEMBERED_CONNECTIONS);
    RememberedProblem {
        steps: steps_of_problem(report, &problem.id),
        fingerprint: fingerprint(&problem, snapshot),
        missing_since: None,
        label_facts: Some(std::mem::take(&mut problem.label_facts)),
        problem,
    }
}

/// The first few steps that are listed as this problem.
pub fn steps_of_problem(report: &HealthReport, id: &str) -> Vec<RememberedStep> {
    let found = report.progress.iter().filter_map(|progress| {
        let mut steps = progress.steps.iter();
        let step = steps.find(|step| step.problem.as_deref() == Some(id))?;
        Some(RememberedStep {
            application: progress.application.clone(),
            topic: progress.topic.clone(),
            group: progress.group.clone(),
            is_write: progress.direction == FlowDirection::Write,
            step: step.step.key().to_owned(),
            is_blocked: step.outcome == StepOutcome::Blocked,
            label: progress.label.clone(),
            label_says_blocked: Some(progress.says_blocked),
            title: step.title.clone(),
            since: step.since,
        })
    });
    found.take(MAX_REMEMBERED_STEPS).collect()
}

/// What a user changes in the cluster to repair a problem: the topic, access, injection rules or the group's offset.
fn fingerprint(problem: &DiagnosedProblem, snapshot: &ClusterSnapshot) -> String {
    let (subject, security) = (&problem.subject, &snapshot.security);
    let topic = subject.topic.as_ref().and_then(|name| snapshot.topic(name));
    let topic = topic.map(|topic| {
        let set = topic.configs.iter().filter(|config| config.set);
        (
            topic.partitions.len(),
            Vec::from_iter(set.map(|config| &config.value)),
        )
    });
    let access = (
        security.authorizer.is_some(),
        security.acls.len(),
        security.users.len(),
    );
    let rules = snapshot
        .injections
        .iter()
        .filter(|rule| rule.is_armed)
        .count();

    let group = subject.group.as_ref().and_then(|name| snapshot.group(name));
    let offsets = Vec::from_iter(problem.links.iter().filter_map(|link| match link {
        ProblemLink::Record {
            topic, partition, ..
        } => Some(group?.offset(topic, *partition)?.committed.0),
        _ => None,
    }));
    format!("{topic:?} {access:?} {rules} {offsets:?}")
}

fn is_entry_of(progress: &TopicProgress, step: &RememberedStep) -> bool {
    progress.application == step.application
        && (&progress.topic, &progress.group) == (&step.topic, &step.group)
        && (progress.direction == FlowDirection::Write) == step.is_write
}

fn entry_of<'a>(report: &'a HealthReport, step: &RememberedStep) -> Option<&'a TopicProgress> {
    report
        .of_application(&step.application)
        .find(|progress| is_entry_of(progress, step))
}

fn step_in<'a>(progress: &'a TopicProgress, step: &RememberedStep) -> Option<&'a StepReport> {
    progress
        .steps
        .iter()
        .find(|found| found.step.key() == step.step)
}

fn problem_at<'a>(report: &'a HealthReport, step: &RememberedStep) -> Option<&'a DiagnosedProblem> {
    report.problem(step_in(entry_of(report, step)?, step)?.problem.as_ref()?)
}

impl ProgressStep {
    /// Its name in JSON.
    fn key(self) -> &'static str {
        match self {
            ProgressStep::ReachBrokers => "reach_brokers",
            ProgressStep::JoinGroup => "join_group",
            ProgressStep::GetPartitions => "get_partitions",
            ProgressStep::ReceiveRecords => "receive_records",
            ProgressStep::MoveOn => "move_on",
            ProgressStep::ReachLeader => "reach_leader",
            ProgressStep::GetAcknowledged => "get_acknowledged",
        }
    }

    fn from_key(key: &str) -> Option<ProgressStep> {
        use ProgressStep::*;
        let all = [
            ReachBrokers,
            JoinGroup,
            GetPartitions,
            ReceiveRecords,
            MoveOn,
            ReachLeader,
            GetAcknowledged,
        ];
        all.into_iter().find(|step| step.key() == key)
    }
}
