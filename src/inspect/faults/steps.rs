//! The steps of a fault in time, and who led meanwhile.

use std::fmt::Write as _;

use klar_base::ids::Time;

use super::fault::{Fault, Kind};
use crate::Place;

/// Steps so close together are one, microseconds.
const AT_ONCE_US: u64 = 20_000;
/// What everybody waits for is a step of its own.
const WRITTEN: &str = "first write acknowledged";

/// A moment of a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub word: String,
    /// Microseconds after the beginning.
    pub at_us: u64,
}

/// A time in which partitions were led or not. The first begins with the fault, each other one where the last ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stretch {
    /// Microseconds after the beginning; `None` where it goes on.
    pub to_us: Option<u64>,
    pub leads: Leads,
    pub label: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leads {
    /// Some partition has no leader.
    Nobody,
    /// Every partition has a leader, and nothing was written to the new ones yet.
    Elected,
    Everybody,
}

impl Fault {
    pub(super) fn steps(&self) -> Vec<Step> {
        let began = match self.kind {
            Kind::Killed => "killed",
            Kind::Crashed { .. } => "crashed",
            Kind::Stopped => "asked to stop",
            Kind::Paused => "paused",
            Kind::Cut { .. } => "cut",
            Kind::Silent => "missed",
            Kind::Plug { .. } => "pulled",
        };
        let stops = self.kind == Kind::Stopped;
        let missed = self.missed.filter(|_| self.kind != Kind::Silent);
        let missed = missed.map(|missed| match missed.lost {
            Some(lost) => (lost, "connection lost"),
            None => (missed.time, "missed"),
        });
        let fenced = self.fenced.filter(|time| !stops && *time > self.began);
        let elected = if stops { "handed over" } else { "elected" };
        let led = self.led_again(self.users());
        let counts_back = self.alone || self.was_not_missed() || self.is_plug();
        let all = [
            Some((self.began, began)),
            self.controller.map(|(time, _)| (time, "new controller")),
            missed,
            fenced.map(|time| (time, "fenced")),
            led.map(|time| (time, elected)),
            self.ended.map(|time| (time, "stopped")),
            self.written().map(|(time, _)| (time, WRITTEN)),
            self.back.filter(|_| counts_back).map(|time| (time, "back")),
        ];
        let mut all: Vec<(Time, &str)> = all.into_iter().flatten().collect();
        all.sort_by_key(|(time, _)| *time);
        let mut steps: Vec<Step> = Vec::new();
        for (time, word) in all {
            let at_us = time.since_us(self.began);
            let last = steps
                .last_mut()
                .filter(|last| last.at_us > 0 && word != WRITTEN);
            if let Some(last) = last.filter(|last| at_us - last.at_us < AT_ONCE_US) {
                let _ = write!(last.word, ", {word}");
                last.at_us = at_us;
            } else {
                let word = word.to_owned();
                steps.push(Step { word, at_us });
            }
        }
        steps
    }

    /// Who leads when: nobody, somebody who is not written to yet, everybody.
    pub(super) fn stretches(&self) -> Vec<Stretch> {
        let stretch = |to: Option<Time>, leads, label: String| Stretch {
            to_us: to.map(|to| to.since_us(self.began)),
            leads,
            label,
        };
        let well = |label: &str| stretch(None, Leads::Everybody, label.to_owned());
        if self.alone || self.was_not_missed() || self.is_plug() {
            let down = if self.led.is_empty() {
                "it is away".to_owned()
            } else {
                format!("nobody answers for {}", self.led_there())
            };
            let mut all = vec![stretch(self.back, Leads::Nobody, down)];
            all.extend(self.back.map(|_| well("")));
            return all;
        }
        let down: Vec<&Place> = self.down().map(|(place, _)| place).collect();
        if down.is_empty() {
            return if self.is_taken_over() {
                vec![well("every partition has a leader")]
            } else {
                let label = format!("nobody leads {}", self.led_there());
                vec![stretch(None, Leads::Nobody, label)]
            };
        }
        let label = format!("nobody leads {}", self.partitions(&down));
        let Some(led) = self.led_again(self.down()) else {
            return vec![stretch(None, Leads::Nobody, label)];
        };
        let written = self.written().map(|(time, _)| time.max(led));
        let mut all = vec![
            stretch(Some(led), Leads::Nobody, label),
            stretch(written, Leads::Elected, String::new()),
        ];
        all.extend(written.map(|_| well("")));
        all
    }
}
