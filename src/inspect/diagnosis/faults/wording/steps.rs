//! Selects and labels the steps of a failover while it happens, and says what the cluster waits for.

use klar_base::ids::Time;
use klar_model::{BrokerSessionSnapshot, ClusterSnapshot, NamedPartition};

use super::FaultWording;
use crate::faults::fault::{BrokerFailure, FaultKind};
use crate::faults::milestone::FailoverMilestone::{
    self, Back, Began, CaughtUp, ConnectionLost, DeclaredDead, NewLeader, ReadsResume, Recovered,
    Writable, WritesResume,
};
use crate::faults::phrases::{brokers, format_elapsed, join_sentences};
use crate::faults::progress::{FailoverProgress, ProgressState, ProgressStep};

/// The steps that follow a kill.
pub const KILL_STEP_LABELS: [&str; 5] = [
    "Killed",
    CONNECTION_LOST,
    DECLARED_DEAD,
    NEW_LEADER,
    WRITES_RESUME,
];
const CONNECTION_LOST: &str = "Connection lost";
const DECLARED_DEAD: &str = "Declared dead";
const NEW_LEADER: &str = "New leader";
const WRITES_RESUME: &str = "Writes resume";

impl FaultWording<'_> {
    pub(super) fn progress(&self, snapshot: &ClusterSnapshot, now: Time) -> FailoverProgress {
        let session = self.session(snapshot);
        let expected = self.expected_steps();
        let states = self.step_states(expected.iter().map(|step| step.0), session, now);

        let step = |((milestone, label), state)| {
            let waited_us = match (milestone, state) {
                (WritesResume, ProgressState::Done { .. }) => self.longest_write_wait_us(),
                _ => None,
            };
            ProgressStep {
                milestone,
                label: waited_us.map_or(label, |_| "Writes waited"),
                state,
                waited_us,
            }
        };

        let sentence = self.waiting_sentence(snapshot, session, now);
        FailoverProgress {
            sentence: sentence.unwrap_or_else(|| self.short_headline()),
            severity: self.severity(),
            steps: expected.into_iter().zip(states).map(step).collect(),
        }
    }

    /// The steps of the failover, each with its label. Those of the recovery replace them once the broker is back, or
    /// if there is nothing to fail over.
    fn expected_steps(&self) -> Vec<(FailoverMilestone, &'static str)> {
        let is_split = |failure: &BrokerFailure| failure.split.is_some();
        let is_split = self.failures.last().is_some_and(is_split);
        let first = match self.kind {
            FaultKind::Killed => KILL_STEP_LABELS[0],
            FaultKind::Crashed { .. } => "Crashed",
            FaultKind::Stopped => "Stop requested",
            FaultKind::Paused => "Paused",
            FaultKind::Cut { .. } if is_split && self.rack.is_some() => "Cut off",
            FaultKind::Cut { .. } if is_split => "Isolated",
            FaultKind::Cut { .. } => "Link cut",
            FaultKind::Silent => "No heartbeat",
            FaultKind::Plug { .. } => "Power cut",
        };
        if self.single_broker
            || self.is_power_loss()
            || self.back.is_some()
            || self.is_skipped(NewLeader)
        {
            let mut steps = vec![(Began, first), (Back, self.return_label())];
            if !self.single_broker {
                steps.push((CaughtUp, "Caught up"));
                steps.extend(
                    self.writes_need_recovery()
                        .then_some((Writable, "Writable")),
                );
                steps.push((Recovered, "All in sync"));
            }
            return steps;
        }

        let mut steps = vec![(Began, first)];
        if matches!(self.kind, FaultKind::Killed | FaultKind::Crashed { .. }) {
            steps.push((ConnectionLost, CONNECTION_LOST));
        }
        if self.kind != FaultKind::Stopped {
            steps.push((DeclaredDead, DECLARED_DEAD));
        }
        steps.extend([(NewLeader, NEW_LEADER), (WritesResume, WRITES_RESUME)]);
        if !self.reads.is_empty() {
            steps.push((ReadsResume, "Reads resume"));
        }
        steps
    }

    fn return_label(&self) -> &'static str {
        match self.kind {
            FaultKind::Cut { .. } | FaultKind::Silent => "Reconnected",
            _ => "Running again",
        }
    }

    /// Describes the wait for the controller; `None` once it has decided, or if it cannot.
    fn waiting_sentence(
        &self,
        snapshot: &ClusterSnapshot,
        session: Option<BrokerSessionSnapshot>,
        now: Time,
    ) -> Option<String> {
        if !self.awaits_detection() || self.lacks_quorum() {
            return None;
        }
        let awaited = self.failures.awaited_brokers();
        let has_successor = |partition: &NamedPartition| {
            let leader = self.outages.get(partition).and_then(|outage| outage.leader);
            leader.is_some_and(|id| !awaited.contains(&id))
        };
        let led = Vec::from_iter(
            self.led
                .iter()
                .filter(|partition| !has_successor(partition)),
        );
        let effect = match led.len() {
            0 => self.impact.worst().unwrap_or_default(),
            1 => format!("{} has no working leader.", self.partition_names(&led)),
            _ => format!("{} have no working leader.", self.partition_names(&led)),
        };
        // The wait names a single broker, and the first step says what happened to it.
        let is_plain = self.brokers.len() == 1 && self.rack.is_none() && !effect.is_empty();
        let summary = (!is_plain).then(|| self.current_summary());

        let broker = brokers(&awaited);
        let controller = snapshot.controller;
        let wait = match session.map(|session| session.expires_at.since_us(now)) {
            Some(0) => format!("The controller is declaring {broker} dead."),
            Some(left_us) => format!(
                "The controller waits {} more before it declares {broker} dead.",
                format_elapsed(left_us)
            ),
            None if controller.is_none_or(|id| self.is_active_on(id)) => {
                "The other brokers must first elect a new controller.".to_owned()
            }
            None => format!("The controller is still waiting for a heartbeat from {broker}."),
        };
        Some(join_sentences([summary.unwrap_or_default(), effect, wait]))
    }
}
