//! The timeline of a fault: its steps, and the periods in which partitions had no leader.

use std::fmt::Write as _;

use klar_base::ids::Time;
use klar_model::NamedPartition;

use super::FaultWording;
use crate::faults::fault::FaultKind;
use crate::faults::milestone::FailoverMilestone::{
    self, Back, Began, CaughtUp, ConnectionLost, DeclaredDead, Fenced, NewController, NewLeader,
    ReadsResume, Recovered, Stopped, Writable, WritesResume,
};
use crate::faults::phrases::MIN_ELAPSED_US;

/// Steps closer together than this are merged, in microseconds.
const MERGE_WINDOW_US: u64 = 20_000;

/// One point on a fault's timeline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FaultStep {
    pub word: String,
    /// Microseconds after the beginning.
    pub at_us: u64,
}

/// A period with one level of availability. The first begins with the fault, and each later one where the previous one
/// ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AvailabilityPeriod {
    /// Its end, in microseconds after the fault began; `None` if it is ongoing.
    pub to_us: Option<u64>,
    pub leads: LeaderAvailability,
    pub label: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaderAvailability {
    /// Some partition has no leader.
    Nobody,
    /// Every partition has a leader, but the new leaders have not been written to yet.
    Elected,
    Everybody,
}

impl FaultWording<'_> {
    pub(super) fn steps(&self) -> Vec<FaultStep> {
        let began = match self.kind {
            FaultKind::Killed => "killed",
            FaultKind::Crashed { .. } => "crashed",
            FaultKind::Stopped => "stop requested",
            FaultKind::Paused => "paused",
            FaultKind::Cut { .. } => "cut",
            FaultKind::Silent => "declared dead",
            FaultKind::Plug { .. } => "power cut",
        };
        let stops = self.kind == FaultKind::Stopped;
        let labels = [
            (Began, began),
            (NewController, "new controller"),
            (ConnectionLost, "connection lost"),
            (DeclaredDead, "declared dead"),
            (Fenced, "fenced"),
            (NewLeader, if stops { "handed over" } else { "elected" }),
            (Stopped, "stopped"),
            (WritesResume, "writes resume"),
            (ReadsResume, "reads resume"),
            (Back, "back"),
            (CaughtUp, "caught up"),
            (Writable, "writes accepted"),
            (Recovered, "all in sync"),
        ];

        let mut reached: Vec<_> = labels
            .into_iter()
            .filter(|(milestone, _)| self.is_on_timeline(*milestone))
            .filter_map(|(milestone, word)| Some((self.time_of(milestone)?, milestone, word)))
            .collect();
        reached.sort_by_key(|(time, ..)| *time);

        let mut steps: Vec<FaultStep> = Vec::new();
        for (time, milestone, word) in reached {
            let at_us = match time.since_us(self.began) {
                0..MIN_ELAPSED_US => 0,
                us => us,
            };
            // The steps that end the outage are never merged into an earlier one.
            let last = steps
                .last_mut()
                .filter(|last| last.at_us > 0 && !matches!(milestone, WritesResume | ReadsResume));
            if let Some(last) = last.filter(|last| at_us - last.at_us < MERGE_WINDOW_US) {
                let _ = write!(last.word, ", {word}");
                last.at_us = at_us;
            } else {
                let word = word.to_owned();
                steps.push(FaultStep { word, at_us });
            }
        }
        steps
    }

    /// Whether a milestone adds anything to the others on this fault's timeline.
    fn is_on_timeline(&self, milestone: FailoverMilestone) -> bool {
        match milestone {
            ConnectionLost | DeclaredDead if self.kind == FaultKind::Silent => false,
            DeclaredDead => self.time_of(ConnectionLost).is_none(),
            Fenced => self.kind != FaultKind::Stopped && self.failures.fenced() > Some(self.began),
            CaughtUp | Recovered => !self.single_broker,
            Writable => self.writes_need_recovery(),
            Back | Began | NewController | ConnectionLost | NewLeader | Stopped | WritesResume
            | ReadsResume => true,
        }
    }

    /// The periods of the fault: without a leader, elected but not yet written to, and fully available.
    pub(super) fn periods(&self) -> Vec<AvailabilityPeriod> {
        let period = |to: Option<Time>, leads, label: String| AvailabilityPeriod {
            to_us: to.map(|to| to.since_us(self.began)),
            leads,
            label,
        };
        let available = |label: &str| period(None, LeaderAvailability::Everybody, label.to_owned());
        if self.single_broker || self.returned_undetected() || self.is_power_loss() {
            let down = if self.led.is_empty() {
                "down".to_owned()
            } else {
                format!("{} offline", self.led_partition_names())
            };
            let mut all = vec![period(self.back, LeaderAvailability::Nobody, down)];
            all.extend(self.back.map(|_| available("")));
            return all;
        }
        let down: Vec<&NamedPartition> =
            self.interrupted_outages().map(|(place, _)| place).collect();
        if down.is_empty() {
            return if self.is_taken_over() || self.led.is_empty() {
                vec![available("every partition has a leader")]
            } else {
                let label = format!("no leader for {}", self.led_partition_names());
                vec![period(None, LeaderAvailability::Nobody, label)]
            };
        }
        let label = format!("no leader for {}", self.partition_names(&down));
        let Some(led) = self.last_election_time(self.interrupted_outages()) else {
            return vec![period(None, LeaderAvailability::Nobody, label)];
        };
        let written = self.write_resumed_time().or(self.first_write_time());
        let written = written.map(|time| time.max(led));
        let mut all = vec![
            period(Some(led), LeaderAvailability::Nobody, label),
            period(written, LeaderAvailability::Elected, String::new()),
        ];
        all.extend(written.map(|_| available("")));
        all
    }
}
