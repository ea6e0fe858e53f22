//! The active controller's state while it decides on metadata changes.
//!
//! The active controller decides on a separate image that holds everything written, committed or not, and drops that
//! image when it loses the leadership. A request gets its response once its change is applied here
//! (`control_steps/apply`). If the leadership is lost before that, the connection is closed, because the outcome is
//! unknown.

use std::collections::BTreeSet;

use klar_base::ids::{BrokerId, ConnectionId, Offset, Time};
use klar_state::metadata::decide::{BrokerSessions, ControllerError, ReportedLogs};

use super::{ActiveController, ControlPlane};
use crate::node::BrokerNode;
use crate::unreported_decisions::MetadataDecision;

/// Why a requested metadata change was not made.
#[derive(Debug)]
pub(crate) enum MetadataChangeError {
    Rejected(ControllerError),
    /// KAFKA_STORAGE_ERROR: the append to the metadata log failed.
    WriteFailed(String),
    /// REQUEST_TIMED_OUT: the request came with a timeout that left no time for it.
    TimedOut,
}

impl From<ControllerError> for MetadataChangeError {
    fn from(error: ControllerError) -> MetadataChangeError {
        MetadataChangeError::Rejected(error)
    }
}

impl ControlPlane {
    /// Whether this broker is the active controller.
    pub(crate) fn is_controller(&self) -> bool {
        self.controller.is_some()
    }

    /// The active controller, as far as this broker knows.
    pub(crate) fn controller_id(&self) -> Option<BrokerId> {
        self.quorum.leader()
    }

    /// The broker to which clients send requests for the controller. Every broker forwards them, so without a
    /// controller, or with one that is not a live broker, another broker is named: clients look for it among the
    /// brokers, and some give up if it is not there.
    pub(crate) fn controller_for_clients(&self, node: &BrokerNode) -> Option<BrokerId> {
        let controller = self.controller_id();
        let is_live = |id: &BrokerId| node.image.is_live(*id);
        let live = node.image.brokers().find(|broker| broker.is_live());
        let live = live.map(|broker| broker.id);
        controller.filter(is_live).or(live).or(controller)
    }

    /// Makes this broker, which now leads the quorum, the active controller.
    pub(crate) fn activate_controller(&mut self, node: &mut BrokerNode, now: Time) {
        // The controller starts from the pending snapshot even if that is not known to be committed yet.
        let (mut latest_image, from) = match &self.pending_snapshot {
            Some((id, image)) => (image.clone(), id.end),
            None => (node.image.clone(), self.applied),
        };
        let end = self.metadata_log.log().log_end();
        let replayed = self
            .metadata_log
            .replay(&mut *node.disk, from, end, |_, record| {
                latest_image.apply(record);
            });
        if let Err((offset, error)) = replayed {
            let why = format!("the metadata log cannot be read at offset {offset}: {error}");
            node.report_metadata_failure(why);
            return self.resign_controller(node, now);
        }
        let every_s = node.config_number("leader.imbalance.check.interval.seconds");
        let timeout_ms = node.config_number("broker.session.timeout.ms");
        self.controller = Some(ActiveController {
            sessions: BrokerSessions::new(now, &latest_image, timeout_ms),
            latest_image,
            reported_logs: ReportedLogs::default(),
            finished_takeover: false,
            next_imbalance_check: now.plus_ms(every_s.saturating_mul(1_000)),
            retry_at: now,
        });
        self.registration.due = now;
    }

    pub(crate) fn controller_mut(&mut self) -> Option<&mut ActiveController> {
        self.controller.as_mut()
    }

    pub(crate) fn next_imbalance_check(&self) -> Option<Time> {
        Some(self.controller.as_ref()?.next_imbalance_check)
    }

    pub(crate) fn is_applied_on_all_live_brokers(&self, node: &BrokerNode, end: Offset) -> bool {
        let mut live = node.image.brokers().filter(|broker| broker.is_live());
        self.applied >= end && live.all(|broker| self.quorum.has_committed(broker.id, end))
    }

    pub(crate) fn remove_propagation_waiter(&mut self, connection: ConnectionId, end: Offset) {
        self.awaiting_propagation.remove(&(end, connection));
    }

    /// Takes the decisions that this broker is the first to apply, and drops those that a later controller has overwritten.
    pub(crate) fn take_applied_decisions(&mut self) -> Vec<MetadataDecision> {
        let mut decisions = self.unreported.take_below(self.applied);
        decisions.retain(|decision| {
            self.metadata_log.epoch_before(decision.offsets.start + 1) == decision.epoch
        });
        decisions
    }

    /// Removes and returns the connections that wait for a metadata commit.
    pub(crate) fn take_commit_waiters(&mut self) -> BTreeSet<(Offset, ConnectionId)> {
        let mut left = std::mem::take(&mut self.awaiting_commit);
        left.append(&mut self.awaiting_sync);
        left
    }
}
