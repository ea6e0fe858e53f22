//! The Problems list of the shown snapshot.

use std::sync::{Arc, OnceLock, Weak};

use klar_base::ids::Time;
use klar_diagnosis::flow::FlowGraph;
use klar_diagnosis::health::{ClientVerdict, HealthReport};
use klar_diagnosis::problems::{DiagnosedProblem, DiagnosisScope};
use klar_model::ClusterSnapshot;

use super::UiState;

/// A snapshot with more connections, groups and topics than this is searched only at intervals.
const MAX_ITEMS_SEARCHED_AT_ONCE: usize = 200;
/// So is one with more committed offsets than this, since each is judged by itself.
const MAX_OFFSETS_SEARCHED_AT_ONCE: usize = 500;
const SEARCH_INTERVAL_S: f64 = 0.5;
/// A verdict can change with time alone.
const VERDICT_LIFETIME_MS: i64 = 500;

#[derive(Debug, Clone, Default)]
pub struct ProblemListState {
    pub shows_advice: bool,
    pub shows_intended: bool,
    pub shows_ended: bool,
    searched: Weak<ClusterSnapshot>,
    /// In seconds of the window's own clock.
    searched_at: Option<f64>,
    scope: DiagnosisScope,
    report: Arc<HealthReport>,
    report_time: Time,
    /// With the time at which they expire.
    verdicts: OnceLock<(Time, Arc<[ClientVerdict]>)>,
    listed: Arc<[DiagnosedProblem]>,
}

impl ProblemListState {
    /// Searches again if the snapshot or the time requires it. Returns in how many seconds to call it again, unless a new
    /// snapshot comes first.
    pub fn update(
        &mut self,
        snapshot: &Arc<ClusterSnapshot>,
        now: Time,
        frame_s: f64,
        is_present: bool,
        scope: DiagnosisScope,
    ) -> Option<f64> {
        if self
            .verdicts
            .get()
            .is_some_and(|(expiry, _)| now >= *expiry)
        {
            self.verdicts.take();
        }

        let is_due = self.report.next_check.is_some_and(|next| now >= next);
        if is_due || scope != self.scope || self.searched.as_ptr() != Arc::as_ptr(snapshot) {
            let is_recent = self
                .searched_at
                .is_some_and(|at| frame_s - at < SEARCH_INTERVAL_S);
            if is_recent && is_large(snapshot) {
                return Some(SEARCH_INTERVAL_S);
            }
            (self.searched, self.searched_at) = (Arc::downgrade(snapshot), Some(frame_s));
            (self.scope, self.report_time) = (scope, now);
            self.verdicts.take();
            self.report = Arc::new(HealthReport::of(snapshot, now, scope));
            self.listed = self.report.problems_by_effect().into();
        }
        let next = self
            .report
            .next_check
            .filter(|_| is_present && !snapshot.pace.paused)?;
        Some((next.since_us(now) as f64 / 1e6).max(SEARCH_INTERVAL_S))
    }

    /// The health model of the shown snapshot. Its symptoms may be drawn even while problems are hidden.
    pub fn health(&self) -> Arc<HealthReport> {
        Arc::clone(&self.report)
    }

    /// The health model's graph and its time, if the model is of this snapshot.
    pub fn graph_of(&self, snapshot: &Arc<ClusterSnapshot>) -> Option<(Arc<FlowGraph>, Time)> {
        (self.searched.as_ptr() == Arc::as_ptr(snapshot))
            .then(|| (Arc::clone(&self.report.graph), self.report_time))
    }

    /// The connection doctor's verdicts, computed when they are first needed.
    pub fn client_verdicts(&self, snapshot: &ClusterSnapshot, now: Time) -> Arc<[ClientVerdict]> {
        let (_, verdicts) = self.verdicts.get_or_init(|| {
            let verdicts = self.report.client_verdicts(snapshot, now);
            (now.plus_ms(VERDICT_LIFETIME_MS), verdicts.into())
        });
        Arc::clone(verdicts)
    }
}

fn is_large(snapshot: &ClusterSnapshot) -> bool {
    let items = snapshot.connections.len() + snapshot.groups.len() + snapshot.topics.len();
    let offsets = snapshot.groups.iter().map(|group| group.offsets.len());
    items > MAX_ITEMS_SEARCHED_AT_ONCE || offsets.sum::<usize>() > MAX_OFFSETS_SEARCHED_AT_ONCE
}

impl UiState {
    /// The one place that decides whether problems are shown: in the top bar, in the list and on nodes.
    pub fn shows_problems(&self) -> bool {
        !self.shows_stage() && !self.lesson.hides_diagnosis
    }

    /// The problems that are not intended; none while problems are not shown.
    pub fn listed_problems(&self) -> Arc<[DiagnosedProblem]> {
        if self.shows_problems() {
            Arc::clone(&self.problems.listed)
        } else {
            Arc::default()
        }
    }
}
