//! The controller fences the brokers whose sessions have expired.

use klar_base::ids::{BrokerId, Time};
use klar_model::EventKind;

use super::ControlPlane;
use crate::node::BrokerNode;

impl ControlPlane {
    /// When the next broker session may expire.
    pub(crate) fn next_session_expiry(&self) -> Option<Time> {
        let controller = self.controller.as_ref()?;
        let due = controller.sessions.next_wakeup(&controller.latest_image)?;
        (!self.is_standalone).then_some(due.max(controller.retry_at))
    }

    /// Reports why a broker is declared dead: the time since its last heartbeat, or since its connection was lost.
    pub(crate) fn report_session_expired(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        subject: BrokerId,
    ) {
        let controller = self.controller_mut();
        let Some(silence) = controller.and_then(|c| c.sessions.silence(subject)) else {
            return;
        };
        node.emit_event(EventKind::BrokerUnheard {
            subject,
            lost: silence.disconnected_at,
            waited_ms: now.since_us(silence.since) / 1_000,
            timeout_ms: silence.timeout_ms,
        });
    }
}
