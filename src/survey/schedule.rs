//! When each question is asked next: less often while its answer stays the same, is large, or is an error.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, Time};
use klar_client::CallError;
use klar_inspect::{Absent, Fact, Failure, one_line};
use klar_wire::ErrorCode;

use super::budget::{backoff_ms, cost_us};
use super::line::SLOW_MS;
use super::questions::{QUESTIONS, Question, Subject};

/// Between an answer and the same question to the same broker, however urgent, milliseconds.
const MIN_GAP_MS: i64 = 200;
/// Until a question that had nothing to ask about is considered again, milliseconds.
const SKIPPED_MS: i64 = 1_000;
/// Each answer without news adds one interval to the wait, up to this many in all.
const MAX_STRETCH: i64 = 4;
/// One question that repeats gets a tenth of the budget of bytes.
const SHARES: u64 = 10;
/// Retriable errors in a row after which the picture reports them.
const REPORTED_AFTER: u32 = 4;

/// One question, and the broker it goes to if each broker is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot {
    pub row: usize,
    pub broker: Option<BrokerId>,
}

impl Slot {
    pub fn question(self) -> &'static Question {
        &QUESTIONS[self.row]
    }

    /// Kafka's −1 where any broker may answer.
    pub fn broker(self) -> BrokerId {
        self.broker.unwrap_or(BrokerId(-1))
    }
}

#[derive(Default)]
pub struct Schedule {
    turns: BTreeMap<Slot, Turn>,
}

#[derive(Default)]
struct Turn {
    due: Time,
    /// Not earlier, even if hurried.
    not_before: Time,
    is_hurried: bool,
    /// Answers in a row without news.
    unchanged: i64,
    failures: u32,
    refusal: Option<Failure>,
}

impl Schedule {
    pub fn due(&self, slot: Slot) -> Time {
        match self.turns.get(&slot) {
            Some(turn) if turn.is_hurried => turn.not_before,
            Some(turn) => turn.due.max(turn.not_before),
            None => Time::default(),
        }
    }

    pub fn hurry(&mut self, subject: Subject) {
        for (slot, turn) in &mut self.turns {
            if slot.question().subject == subject {
                turn.is_hurried = true;
                turn.unchanged = 0;
            }
        }
    }

    /// If the answer is slow, another broker may be asked instead.
    pub fn on_asked(&mut self, now: Time, slot: Slot) {
        let turn = self.turns.entry(slot).or_default();
        turn.is_hurried = false;
        turn.due = now;
        turn.not_before = now.plus_ms(SLOW_MS);
    }

    pub fn on_skipped(&mut self, now: Time, slot: Slot) {
        let turn = Turn {
            due: now.plus_ms(SKIPPED_MS),
            not_before: now,
            ..Turn::default()
        };
        self.turns.insert(slot, turn);
    }

    pub fn on_answered(
        &mut self,
        now: Time,
        slot: Slot,
        bytes: usize,
        every_ms: i64,
        has_news: bool,
    ) {
        let turn = self.turns.entry(slot).or_default();
        turn.unchanged = if has_news { 0 } else { turn.unchanged + 1 };
        turn.not_before = rested(now, slot, bytes);
        let interval_ms = every_ms.max(turn.not_before.as_ms() - now.as_ms());
        turn.due = now.plus_ms(interval_ms * turn.unchanged.clamp(1, MAX_STRETCH));
        turn.failures = 0;
        turn.refusal = None;
    }

    /// The answer had nothing but errors.
    pub fn on_refused(&mut self, now: Time, slot: Slot, bytes: usize, error: &CallError) {
        let turn = self.back_off(now, slot);
        turn.not_before = turn.not_before.max(rested(now, slot, bytes));
        let is_passing = matches!(error, CallError::Broker { code, .. } if ErrorCode::answered(*code).retriable());
        if !is_passing {
            turn.due = now.plus_ms(backoff_ms(u32::MAX));
        }
        if !is_passing || turn.failures >= REPORTED_AFTER {
            turn.refusal = Some(error.to_failure());
        }
    }

    /// The request was not sent: the broker has no version of it that klar speaks.
    pub fn on_unanswerable(&mut self, now: Time, slot: Slot, error: &CallError) {
        self.back_off(now, slot).refusal = Some(error.to_failure());
    }

    /// The connection ended before the answer came.
    pub fn on_lost(&mut self, now: Time, slot: Slot) {
        self.back_off(now, slot);
    }

    fn back_off(&mut self, now: Time, slot: Slot) -> &mut Turn {
        let turn = self.turns.entry(slot).or_default();
        turn.failures = turn.failures.saturating_add(1);
        let pause_ms = backoff_ms(turn.failures);
        turn.is_hurried = false;
        turn.due = now.plus_ms(pause_ms);
        // Other rows in view may be allowed where these were not.
        turn.not_before = now.plus_ms(pause_ms.min(SLOW_MS));
        turn
    }

    pub fn keep_brokers(&mut self, is_listed: impl Fn(BrokerId) -> bool) {
        self.turns
            .retain(|slot, _| slot.broker.is_none_or(&is_listed));
    }

    pub fn refusal(&self, subject: Subject) -> Option<Failure> {
        let found = self
            .refusals()
            .find(|(question, _)| question.subject == subject);
        found.map(|(_, refusal)| refusal.clone())
    }

    /// The kinds of facts that the cluster refuses, each with one reason.
    pub fn absent(&self) -> Vec<Absent> {
        let reasons = self
            .refusals()
            .map(|(question, refusal)| (question.fact, refusal));
        let reasons: BTreeMap<Fact, &Failure> = reasons.collect();
        let absent = |(what, refusal): (Fact, &Failure)| Absent {
            what,
            why: format!(
                "{}: {}",
                refusal.name,
                one_line(refusal.what.trim_end_matches('.'))
            ),
        };
        reasons.into_iter().map(absent).collect()
    }

    fn refusals(&self) -> impl Iterator<Item = (&Question, &Failure)> {
        let turns = self.turns.iter();
        turns.filter_map(|(slot, turn)| Some((slot.question(), turn.refusal.as_ref()?)))
    }
}

/// When a question may be repeated after an answer of this size. Records are read only once, so they get no share.
fn rested(now: Time, slot: Slot, bytes: usize) -> Time {
    let shares = if slot.question().fact == Fact::Records {
        0
    } else {
        SHARES
    };
    now.plus_ms(MIN_GAP_MS)
        .max(now.plus_us(cost_us(bytes) * shares))
}
