//! Keeps one card for one cause: advice is left out while a counted problem explains what it has observed.

use super::{
    DiagnosedProblem, EXPELLED_MEMBER, NO_COMMITS, ProblemSubject, SHORT_LIVED_CONSUMERS,
    SLOW_PROCESSING, STUCK_CONSUMER,
};
use crate::health::has_cause;
use crate::runs::is_hint;

/// A consumer with one of these problems cannot commit, and keeps leaving its group.
pub(super) const CONSUMER_FAILURES: [&str; 3] = [EXPELLED_MEMBER, SLOW_PROCESSING, STUCK_CONSUMER];

/// Call on the complete list, because a problem that is only remembered explains advice too.
pub(crate) fn remove_consequences(problems: &mut Vec<DiagnosedProblem>) {
    let causes = problems
        .iter()
        .filter(|problem| problem.is_counted() && has_cause(problem));
    let causes = Vec::from_iter(causes);
    let are_explained = Vec::from_iter(
        problems
            .iter()
            .map(|problem| is_explained(problem, &causes)),
    );

    let mut are_explained = are_explained.into_iter();
    problems.retain(|_| are_explained.next() != Some(true));
}

fn is_explained(problem: &DiagnosedProblem, causes: &[&DiagnosedProblem]) -> bool {
    let subject = &problem.subject;
    let mut causes = causes.iter();
    if is_hint(problem) {
        return causes.any(|cause| is_about_same_client(&cause.subject, subject));
    }

    [NO_COMMITS, SHORT_LIVED_CONSUMERS].contains(&&*problem.kind)
        && subject.group.is_some()
        && causes.any(|cause| {
            CONSUMER_FAILURES.contains(&&*cause.kind) && cause.subject.group == subject.group
        })
}

/// Whether a problem is about the client of a hint, and not about another of its topics.
pub(crate) fn is_about_same_client(problem: &ProblemSubject, hint: &ProblemSubject) -> bool {
    let mut connections = problem.connections.iter();
    let has_same_connection = connections.any(|key| hint.connections.contains(key));
    let has_same_group =
        problem.connections.is_empty() && problem.group.is_some() && problem.group == hint.group;
    // The brokers soon forget the connections of a client that keeps retrying. A hint has only an id that the user chose.
    let has_same_id = hint.client_id.is_some()
        && hint.client_id == problem.client_id
        && may_be_same(problem.group.as_deref(), hint.group.as_deref());

    (has_same_connection || has_same_group || has_same_id)
        && may_be_same(problem.topic.as_deref(), hint.topic.as_deref())
}

fn may_be_same(name: Option<&str>, other: Option<&str>) -> bool {
    name.zip(other).is_none_or(|(name, other)| name == other)
}
