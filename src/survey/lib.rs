//! What Kafka's protocol reveals of any cluster, asked within a budget. *Pure.*
//!
//! A [`Survey`] is a client as a state machine. It lists all names first, and asks for details only of the rows in view.
//! It keeps one connection to each broker, with one request under way. Every request it can send is a row of
//! `questions`, and none of them writes.
//!
//! Reading order: `questions` (what is asked), `schedule` and `budget` (when), `lines` (where), `findings` (the result).

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod budget;
mod findings;
mod line;
mod lines;
mod questions;
mod schedule;
mod troubles;

use bytes::Bytes;
use klar_base::ids::{BrokerId, Time};
use klar_client::{Action, Address, CallError, LinkId, Machine};
use klar_inspect::{
    Absent, ClusterSnapshot, EventKind, Fact, Failure, Focus, RemoteSnapshot, RemoteState, Sight,
};

use self::budget::Budget;
pub use self::budget::{MAX_BYTES_PER_S, MAX_REQUESTS_PER_S};
use self::findings::Findings;
use self::line::{Answer, Heard};
use self::lines::Lines;
use self::questions::{Asking, QUESTIONS, Reading, Subject, Whom};
use self::schedule::{Schedule, Slot};

/// Between two looks at the schedule while no answer arrives, milliseconds.
const TICK_MS: i64 = 50;

/// Keeps a picture of one cluster fresh.
pub struct Survey {
    lines: Lines,
    budget: Budget,
    schedule: Schedule,
    findings: Findings,
    state: RemoteState,
    /// Nobody looks, so nothing is asked.
    is_resting: bool,
    stepped: Time,
    /// `Findings::changes` at the last call of `take_news`.
    reported: u64,
}

impl Survey {
    pub fn new(now: Time, bootstrap: Vec<Address>) -> Survey {
        Survey {
            lines: Lines::new(bootstrap),
            budget: Budget::default(),
            schedule: Schedule::default(),
            findings: Findings::default(),
            state: RemoteState::Connecting {
                since: now,
                trouble: None,
            },
            is_resting: false,
            stepped: now,
            reported: 0,
        }
    }

    /// Call when the window shows other lanes or another record.
    pub fn set_focus(&mut self, now: Time, focus: Focus) {
        self.findings.set_focus(now, focus);
    }

    /// Call when the window shows other rows.
    pub fn set_sight(&mut self, now: Time, sight: Sight) {
        self.findings.set_sight(now, sight);
    }

    /// Call when nobody reads pictures, and again when somebody does.
    pub fn rest(&mut self, is_resting: bool) {
        self.is_resting = is_resting;
    }

    /// Call after klar has changed the cluster: asks everything again as soon as the budget allows.
    pub fn refresh(&mut self) {
        let subjects = QUESTIONS.iter().map(|question| question.subject);
        self.findings.hurried.extend(subjects);
    }

    /// Call after klar has created or deleted a topic, so that it shows before all topics are listed again.
    pub fn expect_change(&mut self, now: Time, topic: &str) {
        self.findings.expect_change(now, topic);
    }

    /// Call instead of `on_disconnected` when dialing failed for a known reason.
    pub fn on_refused(&mut self, now: Time, link: LinkId, failure: Failure, is_final: bool) {
        self.lines.on_refused(now, link, failure, is_final);
    }

    pub fn state(&self) -> &RemoteState {
        &self.state
    }

    /// True once after the picture has changed in more than what was spent.
    pub fn take_news(&mut self) -> bool {
        std::mem::replace(&mut self.reported, self.findings.changes) != self.findings.changes
    }

    /// The changes noticed since the last call.
    pub fn take_events(&mut self) -> Vec<EventKind> {
        std::mem::take(&mut self.findings.events)
    }

    /// Everything known. The caller adds the cluster's name, its lock and klar's own clients.
    pub fn picture(&mut self, now: Time) -> (ClusterSnapshot, RemoteSnapshot) {
        let mut absent = self.schedule.absent();
        absent.push(Absent {
            what: Fact::Inside,
            why: "Kafka's protocol does not report connections, requests or segments".into(),
        });
        let remote = RemoteSnapshot {
            name: String::new(),
            marked: false,
            security: String::new(),
            state: self.state.clone(),
            unlocked_until: None,
            spent: self.budget.spent(now),
            absent,
            brokers: self
                .findings
                .remote_brokers(|id| self.lines.trouble_of(now, id)),
            described: self.findings.described(),
            listed: self.findings.listed,
        };
        (self.findings.picture(now), remote)
    }

    fn is_active(&self) -> bool {
        !self.is_resting && !matches!(self.state, RemoteState::Refused(_))
    }

    fn step(&mut self, now: Time) {
        self.stepped = now;
        for slot in self.lines.take_lost(now) {
            self.schedule.on_lost(now, slot);
            self.findings.hurried.insert(Subject::Placement);
        }
        self.update_state(now);
        self.findings.forget_unseen(now);
        self.lines.open(now, &mut self.budget);
        while self.budget.allows(now) {
            for subject in std::mem::take(&mut self.findings.hurried) {
                self.schedule.hurry(subject);
            }
            let Some((slot, link)) = self.most_due(now) else {
                break;
            };
            self.ask(now, slot, link);
        }
    }

    /// The question that has waited longest among those whose connection is free.
    fn most_due(&self, now: Time) -> Option<(Slot, LinkId)> {
        let mut free = Vec::new();
        let anyone = self.lines.free_home(now);
        for (row, question) in QUESTIONS.iter().enumerate() {
            let slot = |broker| Slot { row, broker };
            match question.whom {
                Whom::Anyone => free.extend(anyone.map(|link| (slot(None), link))),
                Whom::Controller => {
                    let is_it = |(id, _): &(BrokerId, _)| Some(*id) == self.findings.controller;
                    free.extend(
                        self.lines
                            .free()
                            .find(is_it)
                            .map(|(_, link)| (slot(None), link)),
                    );
                }
                Whom::Each => {
                    free.extend(self.lines.free().map(|(id, link)| (slot(Some(id)), link)))
                }
            }
        }
        let due = free
            .into_iter()
            .filter(|(slot, _)| self.schedule.due(*slot) <= now);
        due.min_by_key(|(slot, _)| self.schedule.due(*slot))
    }

    fn ask(&mut self, now: Time, slot: Slot, link: LinkId) {
        let question = slot.question();
        let findings = &mut self.findings;
        let sent = self.lines.ask(now, link, slot, |writer, version| {
            let broker = slot.broker();
            (question.ask)(
                findings,
                Asking {
                    now,
                    broker,
                    version,
                    writer,
                },
            )
        });
        match sent {
            Ok(true) => {
                self.budget.count_request(now);
                self.schedule.on_asked(now, slot);
            }
            Ok(false) => self.schedule.on_skipped(now, slot),
            Err(error) => {
                let is_unsupported = matches!(error, CallError::Unsupported { .. });
                self.findings.has_no_quorum |=
                    is_unsupported && question.subject == Subject::Quorum;
                self.schedule.on_unanswerable(now, slot, &error);
            }
        }
    }

    fn read(&mut self, now: Time, answer: Answer, bytes: usize) {
        let slot = answer.slot;
        let before = self.findings.changes;
        let mut reading = Reading::new(now, slot.broker(), answer.version, answer.reader);
        let read = (slot.question().read)(&mut self.findings, &mut reading);
        self.budget.throttle(now, reading.throttle_ms);
        if reading.is_outdated {
            self.findings.hurried.insert(Subject::Placement);
        }
        let unreadable = read
            .err()
            .map(|error| CallError::Malformed(error.to_string()));
        match unreadable.or(reading.refusal()) {
            Some(error) => self.schedule.on_refused(now, slot, bytes, &error),
            None => {
                let has_news = self.findings.changes != before;
                let every_ms = (slot.question().every_ms)(&self.findings.sight);
                self.schedule
                    .on_answered(now, slot, bytes, every_ms, has_news);
            }
        }
        if slot.question().fact == Fact::Topics {
            let addresses = self.findings.addresses();
            self.schedule.keep_brokers(|id| addresses.contains_key(&id));
            self.lines.know(&addresses);
        }
    }

    fn update_state(&mut self, now: Time) {
        let trouble = self.lines.trouble(now);
        let has_names = self.findings.listed.is_some();
        let refusal = self.lines.refusal(now, has_names);
        let state = match (
            self.findings.refusal.clone().or(refusal),
            &self.state,
            trouble,
        ) {
            (Some(refusal), ..) => RemoteState::Refused(refusal),
            (_, RemoteState::Connecting { since, .. }, trouble) if !has_names => {
                let trouble = trouble.or_else(|| self.schedule.refusal(Subject::Topics));
                RemoteState::Connecting {
                    since: *since,
                    trouble,
                }
            }
            (_, RemoteState::Lost { since, .. }, Some(why)) => {
                RemoteState::Lost { since: *since, why }
            }
            (_, _, Some(why)) => RemoteState::Lost { since: now, why },
            (_, _, None) => RemoteState::Connected,
        };
        if state == self.state {
            return;
        }
        match (&self.state, &state) {
            (_, RemoteState::Refused(_)) => {
                self.lines.close_all();
                self.budget.stop();
            }
            (RemoteState::Lost { .. }, RemoteState::Connected) => self.refresh(),
            _ => {}
        }
        self.state = state;
        self.findings.changes += 1;
    }
}

impl Machine for Survey {
    fn on_connected(&mut self, _: Time, link: LinkId) {
        self.lines.on_connected(link);
    }

    fn on_frame(&mut self, now: Time, link: LinkId, frame: Bytes) {
        let bytes = frame.len();
        self.budget.count_answer(now, bytes);
        match self.lines.on_frame(now, link, frame) {
            Some(Heard::Answer(answer)) => self.read(now, answer, bytes),
            // Another cluster may answer at this address by now.
            Some(Heard::Versions) => self.findings.hurried.extend([Subject::Placement]),
            None => {}
        }
    }

    fn on_disconnected(&mut self, now: Time, link: LinkId, why: &str) {
        self.lines.on_disconnected(now, link, why);
        self.findings.hurried.insert(Subject::Placement);
    }

    fn poll_action(&mut self, now: Time) -> Option<Action> {
        if self.lines.actions.is_empty() && self.is_active() {
            self.step(now);
        }
        self.lines.actions.pop_front()
    }

    fn next_wakeup(&self) -> Option<Time> {
        self.is_active().then(|| self.stepped.plus_ms(TICK_MS))
    }
}
