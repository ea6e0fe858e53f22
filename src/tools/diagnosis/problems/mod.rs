//! Why a client gets nothing, or works badly: one list from the traffic findings, the connection doctor, the denials and
//! the state of groups and partitions. `docs/reference/findings.md` has the rules.
//!
//! Everything is derived from one snapshot, so a problem goes away with its cause, and a recording shows the problems of
//! its moment. [`DiagnosisScope`] decides which clients can have problems.
//!
//! `problem` has the types and `search` what the rules share. The rules are in `stuck`, `waiting`, `topics`,
//! `unavailable` and `reported`.

mod near_name;
mod problem;
mod reported;
mod search;
mod stuck;
#[cfg(test)]
mod tests;
mod topics;
mod unavailable;
mod waiting;

use klar_base::ids::Time;
use klar_model::ClusterSnapshot;

pub use problem::{DiagnosedProblem, ProblemLink, ProblemSeverity, ProblemSubject};
use search::ProblemSearch;

/// The most problems in a list. The mildest are left out.
const MAX_PROBLEMS: usize = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DiagnosisScope {
    /// klar's own clients are left out, because they do what a lesson or the user has told them to.
    #[default]
    External,
    /// In an incident, klar's own consumers stand for the learner's applications.
    ExternalAndOwnConsumers,
}

#[derive(Debug, Clone, Default)]
pub struct ProblemReport {
    /// The most severe first, and otherwise by id, so that they keep their places.
    pub problems: Vec<DiagnosedProblem>,
    /// When the list may change although the snapshot does not, in cluster time.
    pub next_check: Option<Time>,
}

impl ProblemReport {
    pub fn of(snapshot: &ClusterSnapshot, now: Time, scope: DiagnosisScope) -> ProblemReport {
        ProblemReport::from_search(&ProblemSearch::new(snapshot, now, scope))
    }

    fn from_search(search: &ProblemSearch<'_>) -> ProblemReport {
        let diagnoses = search.snapshot.client_diagnoses(search.now);
        let mut problems = Vec::new();
        unavailable::find(search, &mut problems);
        stuck::find(search, &mut problems);
        waiting::find(search, &mut problems);
        topics::find(search, &diagnoses, &mut problems);
        reported::find(search, &diagnoses, &mut problems);

        problems.iter_mut().for_each(DiagnosedProblem::escape_texts);
        problems.sort_by(|a, b| (&a.id, a.severity).cmp(&(&b.id, b.severity)));
        problems.dedup_by(|later, kept| later.id == kept.id);
        problems.sort_by_key(|problem| problem.severity);
        problems.truncate(MAX_PROBLEMS);

        ProblemReport {
            problems,
            next_check: search.next_check(),
        }
    }
}

/// Every problem that the snapshot shows at this cluster time, the most severe first.
pub fn find_problems(snapshot: &ClusterSnapshot, now: Time) -> Vec<DiagnosedProblem> {
    ProblemReport::of(snapshot, now, DiagnosisScope::External).problems
}

/// The problems, and the `missing-topic` findings that none of them covers any more. Scripts read those long after the
/// client has exited.
pub fn find_problems_and_past_findings(
    snapshot: &ClusterSnapshot,
    now: Time,
) -> Vec<DiagnosedProblem> {
    let search = ProblemSearch::new(snapshot, now, DiagnosisScope::External);
    let mut problems = ProblemReport::from_search(&search).problems;

    reported::add_past_missing_topics(&search, &mut problems);
    problems.sort_by_key(|problem| problem.severity);
    problems
}
