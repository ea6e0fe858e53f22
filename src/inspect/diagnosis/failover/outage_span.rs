//! Finds the events of a broker's newest outage, from the failure that began it until the broker was back in use.

use std::sync::Arc;

use klar_base::ids::BrokerId;
use klar_model::{ClusterEvent, ClusterSnapshot, EventKind};

use super::FailoverCause;
use crate::faults::FailoverMilestone;

/// The events from a broker's failure until it was back in use, or until now.
pub(super) struct OutageSpan<'a> {
    pub cause: FailoverCause,
    pub events: &'a [Arc<ClusterEvent>],
    pub is_over: bool,
}

/// A span whose end was not found yet.
#[derive(Clone, Copy)]
struct OpenOutage {
    cause: FailoverCause,
    from: usize,
    fenced: bool,
}

impl<'a> OutageSpan<'a> {
    pub(super) fn newest(
        snapshot: &'a ClusterSnapshot,
        broker: BrokerId,
    ) -> Option<OutageSpan<'a>> {
        let events = &snapshot.events;
        let (mut open, mut last): (Option<OpenOutage>, _) = (None, None);
        for (at, event) in events.iter().enumerate() {
            if let Some(cause) = trigger_for(event, broker) {
                let before = open.as_ref();
                // A new failure replaces one that has not led to fencing, but a cut link never replaces another
                // failure.
                if before.is_none_or(|one| !one.fenced && cause != FailoverCause::Cut) {
                    open = Some(OpenOutage {
                        cause,
                        from: at,
                        fenced: false,
                    });
                }
                continue;
            }

            let kind = &event.kind;
            match FailoverMilestone::reported_by(event) {
                Some((FailoverMilestone::Fenced, subject)) if subject == broker => {
                    if let Some(one) = &mut open {
                        one.fenced = true;
                    }
                }
                Some((FailoverMilestone::Back, subject)) if subject == broker => {
                    last = open.take().map(|one| (one, at)).or(last);
                }
                _ if may_repair(kind, event.broker, broker) => {
                    open = open.filter(|one| one.fenced || !is_repaired_by(one.cause, kind));
                }
                _ => {}
            }
        }
        // A cut that fenced nobody is no failover.
        let open = open.filter(|one| one.fenced || one.cause != FailoverCause::Cut);
        let (one, end) = match (open, last) {
            (Some(one), _) => (one, events.len()),
            (None, last) => last?,
        };
        let is_over = open.is_none() || has_restarted(snapshot, broker, one);
        Some(OutageSpan {
            cause: one.cause,
            events: &events[one.from..end],
            is_over,
        })
    }

    pub(super) fn find(&self, is_it: impl Fn(&EventKind) -> bool) -> Option<&'a ClusterEvent> {
        let mut events = self.events.iter();
        events.find(|event| is_it(&event.kind)).map(AsRef::as_ref)
    }
}

/// Whether the snapshot shows the broker in use after a restart. Events alone do not show this: a broker that returns
/// before it is fenced is never unfenced, and after a power loss no broker was left to report it.
fn has_restarted(snapshot: &ClusterSnapshot, broker: BrokerId, open: OpenOutage) -> bool {
    let ended = matches!(
        open.cause,
        FailoverCause::Killed | FailoverCause::Crashed | FailoverCause::Stopped
    );
    let began = snapshot.events[open.from].time;
    let mut brokers = snapshot.brokers.iter();
    let found = brokers.find(|one| one.id == broker).filter(|_| ended);
    found.is_some_and(|one| one.is_in_use() && one.started > began)
}

/// If the event can trigger a failover, returns the cause and the affected brokers. A cut link affects two.
pub(super) fn failover_trigger(
    event: &ClusterEvent,
) -> Option<(FailoverCause, BrokerId, Option<BrokerId>)> {
    let own = event.broker?;
    match &event.kind {
        EventKind::BrokerKilled { .. } => Some((FailoverCause::Killed, own, None)),
        EventKind::BrokerCrashed { .. } => Some((FailoverCause::Crashed, own, None)),
        EventKind::BrokerPaused { .. } => Some((FailoverCause::Paused, own, None)),
        EventKind::ShutdownBegan { subject, .. } => Some((FailoverCause::Stopped, *subject, None)),
        EventKind::LinkCut { to, .. } => Some((FailoverCause::Cut, own, Some(*to))),
        _ => None,
    }
}

fn trigger_for(event: &ClusterEvent, broker: BrokerId) -> Option<FailoverCause> {
    let (cause, of, other) = failover_trigger(event)?;
    (of == broker || other == Some(broker)).then_some(cause)
}

/// Whether the event may undo the trigger of this broker's failover.
fn may_repair(kind: &EventKind, by: Option<BrokerId>, broker: BrokerId) -> bool {
    match kind {
        EventKind::BrokerResumed { .. } => by == Some(broker),
        EventKind::LinkHealed { to, .. } => by == Some(broker) || *to == broker,
        _ => false,
    }
}

fn is_repaired_by(cause: FailoverCause, kind: &EventKind) -> bool {
    let healed = matches!(kind, EventKind::LinkHealed { .. });
    match cause {
        FailoverCause::Cut => healed,
        FailoverCause::Paused => !healed,
        _ => false,
    }
}
