//! The controller fences the brokers whose sessions have expired.

use klar_base::ids::{BrokerId, Time};
use klar_inspect::EventKind;
use klar_state::metadata::decide;

use super::Control;
use crate::Broker;
use crate::node::Node;

impl Control {
    /// When a broker may have been silent for too long.
    pub(super) fn silence_due(&self) -> Option<Time> {
        let controller = self.controller.as_ref()?;
        let due = controller.sessions.next_wakeup(&controller.decided)?;
        (!self.is_lone).then_some(due.max(controller.retry_at))
    }

    /// Reports why a broker is declared dead: when it was last heard, or when its connection was lost.
    fn tell_unheard(&mut self, node: &mut Node, now: Time, subject: BrokerId) {
        let controller = self.controller_mut();
        let Some(silence) = controller.and_then(|c| c.sessions.silence(subject)) else {
            return;
        };
        node.note(EventKind::BrokerUnheard {
            subject,
            lost: silence.lost,
            waited_ms: now.since_us(silence.since) / 1_000,
            timeout_ms: silence.timeout_ms,
        });
    }
}

impl Broker {
    pub(super) fn fence_silent(&mut self, now: Time) {
        let control = &mut self.control;
        let is_committing = !control.committing.is_empty() || !control.syncing.is_empty();
        if is_committing && let Some(controller) = &mut control.controller {
            let waits = |connection| self.parked.holds(connection);
            controller.sessions.renew_waiting(now, waits);
        }
        if self.control.silence_due().is_none_or(|due| due > now) {
            return;
        }
        let Some(controller) = self.control.controller_mut() else {
            return;
        };
        for id in controller.sessions.due(now, &controller.decided) {
            let records = decide::fence(self.control.facts(&self.node), id);
            self.control.tell_unheard(&mut self.node, now, id);
            let cause = format!("no heartbeat came from broker {id} in time");
            if !self.decide_by_itself(now, &records, &cause) {
                return;
            }
        }
    }
}
