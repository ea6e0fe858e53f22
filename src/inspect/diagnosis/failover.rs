//! The timeline of a failover, from a broker's failure to the first produce request acknowledged without it.
//!
//! All inputs are recorded events with their times, or settings that a broker reported, so a snapshot is enough. A step
//! that was not recorded is left out, never guessed.
//!
//! This is the released view of the [`FailoverMilestone`]s. It shows the first partition that reaches each, while a
//! fault's report waits for the last.

mod outage_span;

use std::collections::BTreeSet;

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_model::{ClusterEvent, ClusterSnapshot, EventKind};
use serde::Serialize;

use self::outage_span::{OutageSpan, failover_trigger};
use crate::faults::{FailoverMilestone, FailureDetection, SESSION_TIMEOUT_KEY};

/// What triggered a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FailoverCause {
    Killed,
    Crashed,
    Paused,
    /// A controlled shutdown, which the broker announces to the controller.
    Stopped,
    /// A link to or from it was cut.
    Cut,
}

/// One step of a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FailoverStage {
    Began,
    /// It was the controller, and another one took over.
    ControllerElected,
    /// The controller noticed.
    Detected,
    Fenced,
    /// Its partitions have new leaders.
    Elected,
    /// A new leader acknowledged its first produce request.
    Acked,
}

/// The setting that decides how long a step takes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GoverningSetting {
    pub setting: &'static str,
    /// The value that a broker reported; `None` for a client setting.
    pub value: Option<String>,
    /// A qualifier shown before the name, such as `a third of`.
    pub which: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FailoverStep {
    pub stage: FailoverStage,
    /// `None` while it was not recorded.
    pub time: Option<Time>,
    /// The event that reports it, by its number.
    pub event: Option<u64>,
    pub since_began_us: Option<u64>,
    pub since_last_us: Option<u64>,
    pub what: String,
    pub governs: Option<GoverningSetting>,
}

/// How the cluster recovered from the failure of one broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Failover {
    pub broker: BrokerId,
    pub cause: FailoverCause,
    /// The broker is in use again.
    pub is_back: bool,
    /// Sorted by time, with steps that were not recorded last.
    pub steps: Vec<FailoverStep>,
}

/// A topic and a partition.
type PartitionRef<'a> = (&'a str, PartitionIndex);

impl FailoverCause {
    pub fn label(self) -> &'static str {
        match self {
            FailoverCause::Killed => "killed",
            FailoverCause::Crashed => "crashed",
            FailoverCause::Paused => "paused",
            FailoverCause::Stopped => "stopped",
            FailoverCause::Cut => "cut off",
        }
    }
}

impl FailoverStage {
    pub fn label(self) -> &'static str {
        match self {
            FailoverStage::Began => "began",
            FailoverStage::ControllerElected => "new controller",
            FailoverStage::Detected => "detected",
            FailoverStage::Fenced => "fenced",
            FailoverStage::Elected => "elected",
            FailoverStage::Acked => "first produce acked",
        }
    }
}

impl GoverningSetting {
    /// `a third of broker.session.timeout.ms = 700`.
    pub fn describe(&self) -> String {
        let which = match self.which {
            "" => String::new(),
            which => format!("{which} "),
        };
        match &self.value {
            Some(value) => format!("{which}{} = {value}", self.setting),
            None => format!("{which}{}", self.setting),
        }
    }
}

impl Failover {
    /// The broker's most recent failover among the snapshot's events.
    pub fn of_broker(snapshot: &ClusterSnapshot, broker: BrokerId) -> Option<Failover> {
        Failover::from_events(snapshot, broker, None)
    }

    /// The failover that elected the partition's current leader, if there was one.
    pub fn of_partition(
        snapshot: &ClusterSnapshot,
        topic: &str,
        index: PartitionIndex,
    ) -> Option<Failover> {
        let mut events = snapshot.events.iter().rev();
        let (number, from) = events.find_map(|event| match &event.kind {
            EventKind::LeaderElected { from, .. }
                if is_about_partition(&event.kind, (topic, index)) =>
            {
                Some((event.number, *from))
            }
            _ => None,
        })?;
        let failover = Failover::from_events(snapshot, from?, Some((topic, index)))?;
        let elected = failover.step(FailoverStage::Elected)?.event;
        (elected == Some(number)).then_some(failover)
    }

    /// The newest failover of any broker.
    pub fn newest(snapshot: &ClusterSnapshot) -> Option<Failover> {
        // This runs every frame, so only brokers that have failed get their own scan of the events.
        let begun = snapshot
            .events
            .iter()
            .filter_map(|event| failover_trigger(event));
        let ids = begun.flat_map(|(_, of, other)| std::iter::once(of).chain(other));
        let ids: BTreeSet<BrokerId> = ids.collect();
        let all = ids
            .into_iter()
            .filter_map(|id| Failover::of_broker(snapshot, id));
        // There was no failover if all brokers died at once, or if one was back before the controller noticed.
        let all = all.filter(|one| one.steps.len() > 1);
        all.max_by_key(Failover::began)
    }

    fn from_events(
        snapshot: &ClusterSnapshot,
        broker: BrokerId,
        partition: Option<PartitionRef<'_>>,
    ) -> Option<Failover> {
        // A remote cluster's events carry the time when klar noticed a change, so they cannot time a failover.
        if snapshot.remote.is_some() {
            return None;
        }
        let span = OutageSpan::newest(snapshot, broker)?;
        let builder = FailoverStepBuilder {
            snapshot,
            broker,
            span: &span,
            partition,
        };
        let mut steps = builder.steps();
        if span.is_over {
            // Steps that have not happened by now never will.
            steps.retain(|step| step.time.is_some());
        }
        Some(Failover {
            broker,
            cause: span.cause,
            is_back: span.is_over,
            steps: sort_and_time_steps(steps),
        })
    }

    /// When it began.
    pub fn began(&self) -> Time {
        let first = self.steps.first().and_then(|step| step.time);
        first.unwrap_or_default()
    }

    pub fn step(&self, stage: FailoverStage) -> Option<&FailoverStep> {
        self.steps.iter().find(|step| step.stage == stage)
    }
}

fn is_about_partition(kind: &EventKind, (topic, index): PartitionRef<'_>) -> bool {
    kind.topic() == Some((topic, Some(index)))
}

/// Sorts the steps by time and computes their durations.
fn sort_and_time_steps(mut steps: Vec<FailoverStep>) -> Vec<FailoverStep> {
    steps.sort_by_key(|step| (step.time.is_none(), step.time));
    let began = steps.first().and_then(|step| step.time);
    let mut last = began;
    for step in &mut steps {
        let Some(time) = step.time else {
            continue;
        };
        step.since_began_us = began.map(|began| time.since_us(began));
        step.since_last_us = last.map(|last| time.since_us(last));
        last = Some(time);
    }
    steps
}

/// Builds the steps of one failover from its events.
struct FailoverStepBuilder<'a> {
    snapshot: &'a ClusterSnapshot,
    broker: BrokerId,
    span: &'a OutageSpan<'a>,
    /// If set, only this partition is considered.
    partition: Option<PartitionRef<'a>>,
}

impl FailoverStepBuilder<'_> {
    fn steps(&self) -> Vec<FailoverStep> {
        let mut steps = vec![self.began()];
        steps.extend(self.controller_elected());
        if self.span.cause != FailoverCause::Stopped {
            steps.push(self.detected());
        }
        steps.push(self.fenced());
        let elected = self.elected();
        let led = elected.time.is_some() || !self.is_fenced();
        steps.push(elected);
        if led {
            steps.push(self.acked());
        }
        steps
    }

    /// The events that report a milestone of this failover, oldest first.
    fn events_of(&self, milestone: FailoverMilestone) -> impl Iterator<Item = &ClusterEvent> {
        let is_per_partition = matches!(
            milestone,
            FailoverMilestone::NewLeader | FailoverMilestone::WritesResume
        );
        let partition = self.partition.filter(|_| is_per_partition);

        let events = self.span.events.iter().map(AsRef::as_ref);
        events.filter(move |event| {
            FailoverMilestone::reported_by(event) == Some((milestone, self.broker))
                && partition.is_none_or(|partition| is_about_partition(&event.kind, partition))
        })
    }

    fn is_fenced(&self) -> bool {
        self.events_of(FailoverMilestone::Fenced).next().is_some()
    }

    fn began(&self) -> FailoverStep {
        let what = match self.span.cause {
            FailoverCause::Killed => "its thread ended, its connections were reset",
            FailoverCause::Crashed => "it crashed",
            FailoverCause::Paused => "it was paused with its connections open",
            FailoverCause::Stopped => "it requested a controlled shutdown",
            FailoverCause::Cut => "one of its links was cut",
        };
        let event = self.span.events.first().map(AsRef::as_ref);
        step(FailoverStage::Began, event, what.to_owned())
    }

    /// Returns a step only if the failed broker was the controller.
    fn controller_elected(&self) -> Option<FailoverStep> {
        let event = self.events_of(FailoverMilestone::NewController).next()?;
        let reset = matches!(
            self.span.cause,
            FailoverCause::Killed | FailoverCause::Crashed
        );
        let what = format!("{} became the controller", event.reporter());
        let mut step = step(FailoverStage::ControllerElected, Some(event), what);
        step.governs = match (self.span.cause, reset) {
            (FailoverCause::Stopped, _) => None,
            (_, true) => self.setting(
                event,
                "controller.quorum.election.backoff.max.ms",
                "at most",
            ),
            (_, false) => self.setting(event, "controller.quorum.fetch.timeout.ms", ""),
        };
        Some(step)
    }

    /// The event in which the controller declared the broker dead.
    fn declared_dead(&self) -> Option<(&ClusterEvent, FailureDetection)> {
        let event = self.events_of(FailoverMilestone::DeclaredDead).next()?;
        Some((event, FailureDetection::from_event(event)?))
    }

    fn detected(&self) -> FailoverStep {
        if let Some((event, detection)) = self.declared_dead() {
            let (lost, waited_ms) = (detection.lost, detection.waited_ms);
            let by = detection.controller_name();
            let what = match lost {
                Some(_) => format!("{by} lost its connection"),
                None => format!("{by} had no heartbeat for {waited_ms} ms"),
            };
            let mut step = step(FailoverStage::Detected, Some(event), what);
            step.time = lost.or(step.time);
            step.governs = match lost {
                Some(_) => None,
                None => self.setting(event, SESSION_TIMEOUT_KEY, ""),
            };
            return step;
        }

        let back = self.span.find(|kind| {
            matches!(kind, EventKind::BrokerRegistered { subject, .. } if *subject == self.broker)
        });
        let what = match back {
            Some(_) => "it registered again before its session expired",
            None => "not yet",
        };
        step(FailoverStage::Detected, back, what.to_owned())
    }

    fn fenced(&self) -> FailoverStep {
        let Some(event) = self.events_of(FailoverMilestone::Fenced).next() else {
            return step(FailoverStage::Fenced, None, "not yet".to_owned());
        };
        let what = match self.span.cause {
            FailoverCause::Stopped => "its controlled shutdown completed",
            _ => "it leads nothing and is in no ISR",
        };
        let mut step = step(FailoverStage::Fenced, Some(event), what.to_owned());
        if let Some((unheard, detection)) = self.declared_dead()
            && detection.lost.is_some()
        {
            step.governs = self.setting(unheard, SESSION_TIMEOUT_KEY, "a third of");
        }
        step
    }

    fn elected(&self) -> FailoverStep {
        let all = self.events_of(FailoverMilestone::NewLeader);
        let (internal, users): (Vec<&ClusterEvent>, Vec<&ClusterEvent>) =
            all.partition(|event| self.is_internal(&event.kind));
        let Some(first) = users.first().or(internal.first()) else {
            let what = match (self.is_fenced(), self.leaderless()) {
                (_, Some(place)) => format!("{place} has no other replica in sync"),
                (true, None) => "it led no partition".to_owned(),
                (false, None) => "not yet".to_owned(),
            };
            return step(FailoverStage::Elected, None, what);
        };

        let mut what = describe_election(&first.kind);
        match (users.len(), internal.len()) {
            (0 | 1, 0) | (0, 1) => {}
            (0, more) => what.push_str(&format!(", and {} more", more - 1)),
            (1, more) => what.push_str(&format!(", and {more} internal")),
            (users, 0) => what.push_str(&format!(", and {} more", users - 1)),
            (users, more) => {
                what.push_str(&format!(", and {} more, and {more} internal", users - 1));
            }
        }
        step(FailoverStage::Elected, Some(first), what)
    }

    /// Whether the event is about an internal topic. Fifty offsets partitions would otherwise hide the user's own.
    fn is_internal(&self, kind: &EventKind) -> bool {
        let Some((name, _)) = kind.topic() else {
            return false;
        };
        let mut topics = self.snapshot.topics.iter();
        topics.any(|topic| topic.internal && topic.name == name)
    }

    /// A partition the broker led that has no leader.
    fn leaderless(&self) -> Option<String> {
        let mut events = self.span.events.iter();
        events.find_map(|event| match &event.kind {
            EventKind::LeaderElected {
                topic,
                partition,
                from,
                to: None,
                ..
            } if *from == Some(self.broker) => Some(format!("{topic}-{partition}")),
            _ => None,
        })
    }

    fn acked(&self) -> FailoverStep {
        let Some(event) = self.events_of(FailoverMilestone::WritesResume).next() else {
            return step(
                FailoverStage::Acked,
                None,
                "no write was acknowledged yet".to_owned(),
            );
        };

        let at = match event.kind.topic() {
            Some((topic, Some(index))) => format!("{topic}-{index}"),
            _ => String::new(),
        };
        let mut step = step(
            FailoverStage::Acked,
            Some(event),
            format!("{} acknowledged a produce to {at}", event.reporter()),
        );
        step.governs = Some(GoverningSetting {
            setting: "retry.backoff.ms",
            value: None,
            which: "the client's",
        });
        step
    }

    /// The value of a setting on the broker that reported the event.
    fn setting(
        &self,
        event: &ClusterEvent,
        name: &'static str,
        which: &'static str,
    ) -> Option<GoverningSetting> {
        let mut brokers = self.snapshot.brokers.iter();
        let settings = &brokers
            .find(|broker| Some(broker.id) == event.broker)?
            .settings;
        let (_, value, _) = settings.iter().find(|(key, _, _)| key == name)?;
        Some(GoverningSetting {
            setting: name,
            value: Some(value.clone()),
            which,
        })
    }
}

fn step(stage: FailoverStage, event: Option<&ClusterEvent>, what: String) -> FailoverStep {
    FailoverStep {
        stage,
        time: event.map(|event| event.time),
        event: event.map(|event| event.number),
        since_began_us: None,
        since_last_us: None,
        what,
        governs: None,
    }
}

/// `broker 3 leads orders-1 with epoch 5`.
fn describe_election(kind: &EventKind) -> String {
    match kind {
        EventKind::LeaderElected {
            topic,
            partition,
            to: Some(to),
            epoch,
            ..
        } => format!("broker {to} leads {topic}-{partition} with epoch {epoch}"),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests;
