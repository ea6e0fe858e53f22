//! The summary's lines about problems: those of the window's list, and those that have not yet lasted long enough for it.

use klar_base::wall_clock::WallTime;
use klar_model::ConnectionSnapshot;

use super::SummaryEvidence;
use crate::health::{HealthReport, REFUSED_REQUEST};
use crate::problems::search::ProblemSearch;
use crate::problems::{self, DiagnosedProblem, DiagnosisScope};
use crate::runs::{RunStory, add_hints, is_hint};

/// Other lines state these from their first moment, so they need no line before the window lists them.
const STATED_PROBLEMS: &[&str] = &[
    problems::DENIED,
    problems::EXPELLED_MEMBER,
    problems::MISSING_TOPIC,
    problems::MISSPELT_TOPIC,
    problems::OPEN_TRANSACTION,
    problems::REJECTED,
    problems::STARTED_AT_END,
];

/// The errors and warnings, the advice, and the problems that have ended.
pub(super) fn lines(
    evidence: &SummaryEvidence<'_>,
    search: &ProblemSearch<'_>,
    stories: &[RunStory<'_>],
) -> [Vec<String>; 3] {
    let snapshot = evidence.snapshot;
    let report = HealthReport::of(snapshot, snapshot.time, DiagnosisScope::External);
    let mut current = report.problems_by_effect();
    // Those hints are about whole runs, of which a test may be only a part.
    current.retain(|problem| !is_hint(problem));

    let mut early = problems::detect(search);
    early.retain(|problem| {
        let mut known = report.problems.iter().chain(&report.intended);
        problem.is_counted()
            && !STATED_PROBLEMS.contains(&&*problem.kind)
            && !known.any(|known| known.id == problem.id)
    });
    problems::finish_list(&mut early);
    current.extend(early);
    current.retain(|problem| is_covered(evidence, problem));
    add_hints(search, stories, &mut current);
    problems::remove_consequences(&mut current);
    current.retain(|problem| {
        report
            .intended
            .iter()
            .all(|intended| intended.id != problem.id)
    });
    current.sort_by_key(|problem| problem.severity);

    let ended = report.ended.iter();
    let ended = ended.filter(|ended| {
        is_covered(evidence, ended) && current.iter().all(|problem| problem.id != ended.id)
    });
    let counted = current.iter().filter(|problem| problem.is_counted());
    let advice = current.iter().filter(|problem| !problem.is_counted());
    [
        labelled_lines("", counted),
        labelled_lines("Advice: ", advice),
        labelled_lines("Ended: ", ended),
    ]
}

fn labelled_lines<'a>(
    label: &str,
    listed: impl Iterator<Item = &'a DiagnosedProblem>,
) -> Vec<String> {
    let mut lines = Vec::from_iter(listed.map(|problem| {
        if is_hint(problem) {
            format!("Hint: {}: {} {}", problem.title, problem.text, problem.fix)
        } else {
            format!("{label}{}: {}", problem.title, problem.text)
        }
    }));
    lines.dedup();
    lines
}

/// Whether the problem concerns the test, or else the time since the reset.
fn is_covered(evidence: &SummaryEvidence<'_>, problem: &DiagnosedProblem) -> bool {
    let (snapshot, subject) = (evidence.snapshot, &problem.subject);
    // A problem that still lasts has the time of the snapshot.
    let start = evidence
        .start()
        .map(|start| snapshot.wall_time_at(start).min(snapshot.wall_time()));
    let is_recent = |time: WallTime| Some(time) >= start;
    if !is_recent(problem.last_seen) {
        return false;
    }

    // A problem that is older than the test may only be left over from an earlier one.
    let test = evidence.test.as_ref();
    let Some(test) = test.filter(|_| !is_recent(problem.first_seen)) else {
        return true;
    };
    if subject.connections.is_empty() {
        let group = subject.group.as_ref().and_then(|name| snapshot.group(name));
        return group.is_none_or(|group| test.has_group(group));
    }
    let is_refusal = [REFUSED_REQUEST, problems::DENIED].contains(&&*problem.kind);
    let has_used_topic = subject
        .topic
        .as_ref()
        .is_none_or(|topic| test.used_topics.contains(topic));
    let is_affected = |connection: &ConnectionSnapshot| {
        let has_new_refusal = !connection.contact.activity.refusals.is_empty();
        connection.since >= test.start || has_used_topic && (has_new_refusal || !is_refusal)
    };
    evidence.connections.iter().any(|connection| {
        subject
            .connections
            .contains(&(connection.broker, connection.id))
            && is_affected(connection)
    })
}
