//! The controller fences the brokers whose sessions have expired.

use super::Control;
use crate::node::Node;
use klar_base::ids::{BrokerId, Time};
use klar_inspect::EventKind;

impl Control {
    /// When a broker may have been silent for too long.
    pub(crate) fn silence_due(&self) -> Option<Time> {
        let controller = self.controller.as_ref()?;
        let due = controller.sessions.next_wakeup(&controller.decided)?;
        (!self.is_lone).then_some(due.max(controller.retry_at))
    }

    /// Reports why a broker is declared dead: when it was last heard, or when its connection was lost.
    pub(crate) fn tell_unheard(&mut self, node: &mut Node, now: Time, subject: BrokerId) {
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
