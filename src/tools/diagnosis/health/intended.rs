//! Sets the problems that the user has marked as intended apart, and takes their colour from what they affect.

use std::collections::BTreeSet;

use klar_model::{ClusterSnapshot, DeliveryEventKind, IntendedProblem};

use super::{HealthReport, HealthState, StepOutcome, TopicProgress};
use crate::problems::{DiagnosedProblem, ProblemSeverity, SKIPPED_RECORDS};

/// Any other error is always wrong.
pub fn may_be_intended(problem: &DiagnosedProblem) -> bool {
    problem.severity != ProblemSeverity::Error || problem.kind == SKIPPED_RECORDS
}

pub(super) fn is_intended(snapshot: &ClusterSnapshot, problem: &DiagnosedProblem) -> bool {
    let mut marks = snapshot.intended_problems.iter();
    may_be_intended(problem)
        && marks.any(|mark| mark.id == problem.id && !has_skipped_since(snapshot, problem, mark))
}

pub(super) fn apply(report: &mut HealthReport, snapshot: &ClusterSnapshot) {
    report
        .ended
        .retain(|problem| !is_intended(snapshot, problem));
    report.intended = report
        .problems
        .extract_if(.., |problem| is_intended(snapshot, problem))
        .collect();

    let ids: BTreeSet<&String> = report.intended.iter().map(|problem| &problem.id).collect();
    for entry in &mut report.progress {
        remove_colour(entry, &ids);
    }
}

/// A mark accepts only the skips that had happened by then.
fn has_skipped_since(
    snapshot: &ClusterSnapshot,
    problem: &DiagnosedProblem,
    mark: &IntendedProblem,
) -> bool {
    let subject = &problem.subject;
    let group = subject
        .group
        .as_ref()
        .and_then(|group| snapshot.deliveries.group(group));
    let partitions = group.into_iter().flat_map(|group| &group.partitions);
    let events = partitions
        .filter(|partition| {
            subject
                .topic
                .as_ref()
                .is_none_or(|topic| *topic == partition.topic)
        })
        .flat_map(|partition| &partition.events);
    let skips = events.filter(|event| matches!(event.kind, DeliveryEventKind::Skipped(_)));
    let mut times = skips
        .map(|event| snapshot.wall_time_at(event.time))
        .chain([problem.first_seen]);

    problem.kind == SKIPPED_RECORDS && times.any(|time| time.0 > mark.marked_us)
}

/// The state becomes unknown and not working, because a mark is no evidence.
fn remove_colour(entry: &mut TopicProgress, intended: &BTreeSet<&String>) {
    let mut has_changed = false;
    for step in &mut entry.steps {
        if step.problem.take_if(|id| intended.contains(&*id)).is_some() {
            (step.outcome, has_changed) = (StepOutcome::Pending, true);
        }
    }
    let has_other_reason = entry
        .steps
        .iter()
        .any(|step| matches!(step.outcome, StepOutcome::Slow | StepOutcome::Blocked));
    if !has_changed || has_other_reason {
        return;
    }

    let partitions = entry
        .partitions
        .iter_mut()
        .map(|partition| (&mut partition.state, &mut partition.label));
    for (state, label) in partitions.chain([(&mut entry.state, &mut entry.label)]) {
        if state.needs_attention() {
            *state = HealthState::Unknown;
            *label += ", as intended";
        }
    }
}
