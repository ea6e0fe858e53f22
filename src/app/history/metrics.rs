//! Compares the cluster's health before the last fault with now; without a fault, a minute ago with now.
//!
//! Partitions and brokers are counted from snapshots and occurrences from events, both without internal topics. The
//! time since the fault is compared with an equally long period before it.

use klar_base::ids::Time;
use klar_inspect::failover::{Failover, FailoverStage};
use klar_inspect::{ClusterEvent, ClusterSnapshot, EVENTS_KEPT, EventKind};

use super::{HealthCounts, MetricsHistory};
use crate::format;
use crate::query::internal_topics;

/// How long a fault stays the reference point.
const MAX_FAULT_AGE_US: u64 = 10 * 60 * 1_000_000;
/// How far back the reference point lies if there is no recent fault.
const LOOK_BACK_US: i64 = 60 * 1_000_000;

/// What a non-zero value says about the cluster's health.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricSeverity {
    /// This also happens in a healthy cluster.
    Neutral,
    Warning,
    Bad,
}

/// One metric with its current and its earlier value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HealthMetric {
    pub name: &'static str,
    /// What is counted, as a sentence.
    pub description: &'static str,
    /// `None` if the earlier value is unknown.
    pub before: Option<u64>,
    pub now: u64,
    pub severity: MetricSeverity,
    /// How long it took, where that was measured.
    pub took_us: Option<u64>,
}

impl HealthMetric {
    /// `0 → 2`; one number where nothing changed.
    pub fn label(&self) -> String {
        let now = format::count(self.now);
        let changed = match self.before {
            Some(was) if was != self.now => format!("{} → {now}", format::count(was)),
            _ => now,
        };
        match self.took_us {
            Some(us) => format!("{changed} · {}", format::milliseconds(us)),
            None => changed,
        }
    }
}

/// All health metrics and the period they cover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HealthReport {
    /// `since broker 2 was killed`, `in the last minute`.
    pub since: String,
    pub all: Vec<HealthMetric>,
}

impl HealthReport {
    pub fn new(snapshot: &ClusterSnapshot, history: &MetricsHistory, now: Time) -> HealthReport {
        let (start, since) = reference_point(snapshot, now);
        let compared = PeriodComparison {
            snapshot,
            history,
            before: Time(start.0 - (now.0 - start.0)),
            start,
            now,
        };
        HealthReport {
            since,
            all: compared.all(),
        }
    }
}

/// Compares the period from `start` to `now` with the equally long period before it.
struct PeriodComparison<'a> {
    snapshot: &'a ClusterSnapshot,
    history: &'a MetricsHistory,
    before: Time,
    start: Time,
    now: Time,
}

impl PeriodComparison<'_> {
    fn all(&self) -> Vec<HealthMetric> {
        vec![
            self.gauge(
                "Under-replicated",
                "Partitions with fewer replicas in sync than they are to have, without those of internal topics",
                MetricSeverity::Warning,
                |health| health.under_replicated,
            ),
            self.gauge(
                "Offline",
                "Partitions without a leader, which take and serve nothing; internal topics are not counted",
                MetricSeverity::Bad,
                |health| health.offline,
            ),
            self.gauge(
                "Fenced",
                "Brokers the controller lets lead nothing and be in no ISR",
                MetricSeverity::Warning,
                |health| health.fenced,
            ),
            self.event_count(
                "ISR shrinks",
                "Changes that left fewer replicas in sync",
                is_isr_shrink,
            ),
            self.event_count(
                "ISR expands",
                "Changes that left more replicas in sync",
                is_isr_expand,
            ),
            HealthMetric {
                took_us: election_us(self.snapshot, self.start),
                ..self.event_count("Elections", "Changes of a partition's leader", |kind| {
                    matches!(kind, EventKind::LeaderElected { .. })
                })
            },
            self.failed_produces(),
        ]
    }

    /// The cluster's health just before `start`.
    fn health_before_start(&self) -> Option<HealthCounts> {
        self.history.health_at(Time(self.start.0 - 1))
    }

    fn gauge(
        &self,
        name: &'static str,
        description: &'static str,
        severity: MetricSeverity,
        of: fn(&HealthCounts) -> u64,
    ) -> HealthMetric {
        HealthMetric {
            name,
            description,
            before: self.health_before_start().as_ref().map(of),
            now: of(&HealthCounts::from_snapshot(
                self.snapshot,
                self.history.partition_stats(),
            )),
            severity,
            took_us: None,
        }
    }

    fn event_count(
        &self,
        name: &'static str,
        description: &'static str,
        test: fn(&EventKind) -> bool,
    ) -> HealthMetric {
        let events = &self.snapshot.events;
        let reaches_back =
            events.len() < EVENTS_KEPT || events.first().is_some_and(|one| one.time < self.before);
        let count = |from: Time, to: Time| {
            let within = |event: &ClusterEvent| {
                let counts = (from..to).contains(&event.time) && test(&event.kind);
                counts && !internal_topics::is_internal_event(self.snapshot, event)
            };
            events.iter().filter(|event| within(event)).count() as u64
        };
        HealthMetric {
            name,
            description,
            before: reaches_back.then(|| count(self.before, self.start)),
            now: count(self.start, Time(self.now.0.saturating_add(1))),
            severity: MetricSeverity::Neutral,
            took_us: None,
        }
    }

    fn failed_produces(&self) -> HealthMetric {
        let is = self.snapshot.totals.failed_produces;
        let failed = |health: HealthCounts| health.failed_produces;
        let then = self.health_before_start().map(failed);
        let before = self.history.health_at(self.before).map(failed);
        HealthMetric {
            name: "Failed produces",
            description: "Partitions of produce requests that were answered with an error",
            before: then
                .zip(before)
                .map(|(then, before)| then.saturating_sub(before)),
            now: is.saturating_sub(then.unwrap_or(is)),
            severity: MetricSeverity::Bad,
            took_us: None,
        }
    }
}

fn is_isr_shrink(kind: &EventKind) -> bool {
    matches!(kind, EventKind::IsrChanged { from, to, .. } if to.len() < from.len())
}

fn is_isr_expand(kind: &EventKind) -> bool {
    matches!(kind, EventKind::IsrChanged { from, to, .. } if to.len() > from.len())
}

/// The reference point and its description: the last fault, unless that was long ago.
fn reference_point(snapshot: &ClusterSnapshot, now: Time) -> (Time, String) {
    let mut events = snapshot.events.iter().rev();
    let fault = events.find_map(|event| Some((event.time, describe_fault(event)?)));
    match fault.filter(|(time, _)| now.since_us(*time) < MAX_FAULT_AGE_US) {
        Some((time, what)) => (time, format!("since {what}")),
        None => (Time(now.0 - LOOK_BACK_US), "in the last minute".to_owned()),
    }
}

/// A fault in words, if the event is one.
fn describe_fault(event: &ClusterEvent) -> Option<String> {
    let broker = event.broker?;
    Some(match &event.kind {
        EventKind::BrokerKilled { .. } => format!("broker {broker} was killed"),
        EventKind::BrokerCrashed { .. } => format!("broker {broker} crashed"),
        EventKind::BrokerPaused { .. } => format!("broker {broker} was paused"),
        EventKind::ShutdownBegan { subject, .. } => format!("broker {subject} was stopped"),
        EventKind::LinkCut { to, .. } => format!("link {broker}→{to} was cut"),
        EventKind::LinkSlowed { to, .. } => format!("link {broker}→{to} was slowed"),
        _ => return None,
    })
}

/// From the failure to the first election, if the newest failover began at or after `start`.
fn election_us(snapshot: &ClusterSnapshot, start: Time) -> Option<u64> {
    let failover = Failover::newest(snapshot).filter(|one| one.began() >= start)?;
    failover.step(FailoverStage::Elected)?.since_began_us
}

#[cfg(test)]
mod tests;
