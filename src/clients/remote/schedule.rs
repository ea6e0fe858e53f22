//! Decides when each probe is sent next: less often while its response is unchanged, large, or an error.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, Time};
use klar_client::ClientError;
use klar_model::{FactKind, Failure, MissingFact, one_line};
use klar_protocol::ErrorCode;

use super::budget::{backoff_ms, cost_us};
use super::connection::SLOW_MS;
use super::probes::{PROBES, ProbeSubject, SurveyProbe};

/// The minimum time between a response and the same probe to the same broker, however urgent.
const MIN_GAP_MS: i64 = 200;
/// The delay before a probe that had nothing to request is considered again.
const SKIPPED_MS: i64 = 1_000;
/// Each unchanged response adds one interval to the wait, up to this many intervals in total.
const MAX_STRETCH: i64 = 4;
/// A repeating probe may use a tenth of the byte budget.
const BUDGET_SHARES: u64 = 10;
/// The number of consecutive retriable errors after which the snapshot reports them.
const REPORT_AFTER_FAILURES: u32 = 4;

/// A probe, and its broker if the probe goes to every broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProbeSlot {
    pub probe_index: usize,
    pub broker: Option<BrokerId>,
}

impl ProbeSlot {
    pub fn probe(self) -> &'static SurveyProbe {
        &PROBES[self.probe_index]
    }

    /// The slot's broker, or Kafka's −1 if any broker may respond.
    pub fn broker(self) -> BrokerId {
        self.broker.unwrap_or(BrokerId(-1))
    }
}

#[derive(Default)]
pub struct ProbeSchedule {
    timers: BTreeMap<ProbeSlot, ProbeTimer>,
}

#[derive(Default)]
struct ProbeTimer {
    due: Time,
    /// The earliest time, even if the probe is urgent.
    not_before: Time,
    is_urgent: bool,
    /// The number of consecutive unchanged responses.
    unchanged: i64,
    failures: u32,
    error: Option<Failure>,
}

impl ProbeSchedule {
    pub fn due(&self, slot: ProbeSlot) -> Time {
        match self.timers.get(&slot) {
            Some(timer) if timer.is_urgent => timer.not_before,
            Some(timer) => timer.due.max(timer.not_before),
            None => Time::default(),
        }
    }

    pub fn mark_urgent(&mut self, subject: ProbeSubject) {
        for (slot, timer) in &mut self.timers {
            if slot.probe().subject == subject {
                timer.is_urgent = true;
                timer.unchanged = 0;
            }
        }
    }

    /// If the response is slow, the probe may be sent to another broker instead.
    pub fn on_sent(&mut self, now: Time, slot: ProbeSlot) {
        let timer = self.timers.entry(slot).or_default();
        timer.is_urgent = false;
        timer.due = now;
        timer.not_before = now.plus_ms(SLOW_MS);
    }

    pub fn on_skipped(&mut self, now: Time, slot: ProbeSlot) {
        let timer = ProbeTimer {
            due: now.plus_ms(SKIPPED_MS),
            not_before: now,
            ..ProbeTimer::default()
        };
        self.timers.insert(slot, timer);
    }

    pub fn on_response(
        &mut self,
        now: Time,
        slot: ProbeSlot,
        bytes: usize,
        base_interval_ms: i64,
        changed: bool,
    ) {
        let timer = self.timers.entry(slot).or_default();
        timer.unchanged = if changed { 0 } else { timer.unchanged + 1 };
        timer.not_before = earliest_repeat(now, slot, bytes);
        let interval_ms = base_interval_ms.max(timer.not_before.as_ms() - now.as_ms());
        timer.due = now.plus_ms(interval_ms * timer.unchanged.clamp(1, MAX_STRETCH));
        timer.failures = 0;
        timer.error = None;
    }

    /// The response contained only errors.
    pub fn on_error(&mut self, now: Time, slot: ProbeSlot, bytes: usize, error: &ClientError) {
        let timer = self.back_off(now, slot);
        timer.not_before = timer.not_before.max(earliest_repeat(now, slot, bytes));
        let is_retriable = matches!(error, ClientError::Broker { code, .. } if ErrorCode::from_code_or_unknown(*code).retriable());
        if !is_retriable {
            timer.due = now.plus_ms(backoff_ms(u32::MAX));
        }
        if !is_retriable || timer.failures >= REPORT_AFTER_FAILURES {
            timer.error = Some(error.to_failure());
        }
    }

    /// The request was not sent, because the broker supports no version of it that klar does.
    pub fn on_unsupported(&mut self, now: Time, slot: ProbeSlot, error: &ClientError) {
        self.back_off(now, slot).error = Some(error.to_failure());
    }

    /// The connection closed before the response arrived.
    pub fn on_lost(&mut self, now: Time, slot: ProbeSlot) {
        self.back_off(now, slot);
    }

    fn back_off(&mut self, now: Time, slot: ProbeSlot) -> &mut ProbeTimer {
        let timer = self.timers.entry(slot).or_default();
        timer.failures = timer.failures.saturating_add(1);
        let pause_ms = backoff_ms(timer.failures);
        timer.is_urgent = false;
        timer.due = now.plus_ms(pause_ms);
        // Retry soon if urgent: other visible rows may be authorized although these were not.
        timer.not_before = now.plus_ms(pause_ms.min(SLOW_MS));
        timer
    }

    pub fn retain_brokers(&mut self, is_listed: impl Fn(BrokerId) -> bool) {
        self.timers
            .retain(|slot, _| slot.broker.is_none_or(&is_listed));
    }

    pub fn error_for(&self, subject: ProbeSubject) -> Option<Failure> {
        let found = self.errors().find(|(probe, _)| probe.subject == subject);
        found.map(|(_, failure)| failure.clone())
    }

    /// The kinds of facts that the cluster refuses to provide, each with one reason.
    pub fn missing_facts(&self) -> Vec<MissingFact> {
        let reasons = self
            .errors()
            .filter_map(|(probe, failure)| Some((probe.fact?, failure)));
        let reasons: BTreeMap<FactKind, &Failure> = reasons.collect();
        let absent = |(what, failure): (FactKind, &Failure)| MissingFact {
            what,
            why: reason_text(failure),
        };
        reasons.into_iter().map(absent).collect()
    }

    fn errors(&self) -> impl Iterator<Item = (&SurveyProbe, &Failure)> {
        let timers = self.timers.iter();
        timers.filter_map(|(slot, timer)| Some((slot.probe(), timer.error.as_ref()?)))
    }
}

/// Why something is missing from a snapshot.
pub fn reason_text(failure: &Failure) -> String {
    let what = one_line(failure.what.trim_end_matches('.'));
    format!("{}: {what}", failure.name)
}

/// The earliest time to repeat a probe after a response of this size. Records are fetched only once, so no share
/// applies to them.
fn earliest_repeat(now: Time, slot: ProbeSlot, bytes: usize) -> Time {
    let shares = if slot.probe().fact == Some(FactKind::Records) {
        0
    } else {
        BUDGET_SHARES
    };
    now.plus_ms(MIN_GAP_MS)
        .max(now.plus_us(cost_us(bytes) * shares))
}
