//! The brokers of one fault, each with the steps of its own failover.
//!
//! Brokers that fail while an earlier one is still out share its fault. The fault begins with the latest failure, and
//! each step is timed from the failure that it belongs to, so the pause between two failures never counts as downtime.

use klar_base::ids::{BrokerEpoch, BrokerId, Time};
use klar_model::{BrokerState, ClusterSnapshot, NetworkSplit};

use super::{FaultKind, TrackedFault};
use crate::faults::milestone::FailureDetection;

/// What happened to one broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::faults) struct BrokerFailure {
    pub broker: BrokerId,
    pub kind: FaultKind,
    pub time: Time,
    /// Set if all links to the other side were cut. A broker outside it is on the side with fewer controllers.
    pub split: Option<NetworkSplit>,
    /// The broker's epoch before it failed. It has a newer one after a restart.
    pub epoch: Option<BrokerEpoch>,
    pub led_user_partitions: bool,
    pub lost_leadership: bool,
    pub declared_dead: Option<FailureDetection>,
    /// If it was the controller: when its successor was elected, and which broker that is.
    pub next_controller: Option<(Time, BrokerId)>,
    pub fenced: Option<Time>,
    /// When a clean stop completed.
    pub ended: Option<Time>,
    pub back: Option<Time>,
}

impl BrokerFailure {
    pub fn new(broker: BrokerId, kind: FaultKind, time: Time) -> BrokerFailure {
        BrokerFailure {
            broker,
            kind,
            time,
            split: None,
            epoch: None,
            led_user_partitions: false,
            lost_leadership: false,
            declared_dead: None,
            next_controller: None,
            fenced: None,
            ended: None,
            back: None,
        }
    }

    /// Whether the cluster has reacted to it.
    pub fn is_detected(&self) -> bool {
        self.fenced.is_some() || self.ended.is_some() || self.lost_leadership
    }

    /// Whether its failover is still to come.
    pub fn is_pending(&self) -> bool {
        !self.is_detected() && self.back.is_none()
    }

    /// Whether the controller still has to notice it.
    pub fn is_awaited(&self) -> bool {
        self.is_pending() && self.declared_dead.is_none() && self.kind != FaultKind::Stopped
    }

    /// Whether clients stay connected to the broker, so that nothing makes them look for a new leader.
    pub fn keeps_its_clients(&self) -> bool {
        self.back.is_none() && matches!(self.kind, FaultKind::Paused | FaultKind::Cut { .. })
    }

    pub fn is_cut_off_from_clients(&self) -> bool {
        let split = self.split.as_ref();
        split.is_some_and(|split| split.from_clients && split.brokers.contains(&self.broker))
    }

    /// When the broker started again, if the snapshot shows it in use. Events do not show this for a broker that returns
    /// before it is fenced, because it is never unfenced.
    pub fn restart_time(&self, snapshot: &ClusterSnapshot) -> Option<Time> {
        if let FaultKind::Paused | FaultKind::Cut { .. } | FaultKind::Silent = self.kind {
            return None;
        }
        let broker = snapshot.broker(self.broker)?;
        let registration = broker.registration?;
        let is_new = !registration.fenced && Some(registration.epoch) > self.epoch;
        let runs = broker.state == BrokerState::Running && broker.started > self.time;
        (runs && is_new).then_some(broker.started)
    }
}

impl TrackedFault {
    pub(in crate::faults) fn failure(&self, broker: BrokerId) -> Option<&BrokerFailure> {
        let mut failures = self.failures.iter();
        failures.find(|failure| failure.broker == broker)
    }

    pub(in crate::faults) fn failure_mut(&mut self, id: BrokerId) -> Option<&mut BrokerFailure> {
        let mut failures = self.failures.iter_mut();
        failures.find(|failure| failure.broker == id)
    }

    /// Whether a new failure belongs to this fault, because nothing of it has been repaired yet.
    pub(in crate::faults) fn is_unrepaired(&self, snapshot: &ClusterSnapshot) -> bool {
        let is_out = |failure: &BrokerFailure| {
            failure.back.is_none() && snapshot.broker(failure.broker).is_some()
        };
        self.is_open() && !self.is_power_loss() && self.failures.iter().all(is_out)
    }

    /// Whether the cluster has reacted to none of the failures.
    pub(in crate::faults) fn is_undetected(&self) -> bool {
        !self.failures.iter().any(BrokerFailure::is_detected)
    }

    /// Whether the failover of some broker is still to come.
    pub(in crate::faults) fn has_pending_failover(&self) -> bool {
        self.is_open() && self.failures.iter().any(BrokerFailure::is_pending)
    }

    /// The brokers whose failure the controller still has to notice.
    pub(in crate::faults) fn awaited_brokers(&self) -> Vec<BrokerId> {
        let failures = self.failures.iter();
        let awaited = failures.filter(|failure| self.is_open() && failure.is_awaited());
        awaited.map(|failure| failure.broker).collect()
    }

    /// The time that is as long after the fault's beginning as `time` is after `since`.
    pub(in crate::faults) fn rebased(&self, time: Time, since: Time) -> Time {
        self.began.plus_us(time.since_us(since))
    }

    /// The failure that took longest to reach a step, and the step's rebased time. Leaders come before followers.
    fn slowest(
        &self,
        step: impl Fn(&BrokerFailure) -> Option<Time>,
    ) -> Option<(&BrokerFailure, Time)> {
        let failures = self.failures.iter();
        failures
            .filter_map(|failure| Some((failure, self.rebased(step(failure)?, failure.time))))
            .max_by_key(|(failure, time)| (failure.led_user_partitions, *time))
    }

    pub(in crate::faults) fn declared_dead(&self) -> Option<FailureDetection> {
        if !self.awaited_brokers().is_empty() {
            return None;
        }
        let (failure, time) = self.slowest(|failure| Some(failure.declared_dead?.time))?;
        let mut detection = failure.declared_dead?;
        detection.time = time;
        detection.lost = detection.lost.map(|lost| self.rebased(lost, failure.time));
        Some(detection)
    }

    pub(in crate::faults) fn fenced(&self) -> Option<Time> {
        let (_, time) = self.slowest(|failure| failure.fenced)?;
        (!self.has_pending_failover()).then_some(time)
    }

    pub(in crate::faults) fn ended(&self) -> Option<Time> {
        Some(self.slowest(|failure| failure.ended)?.1)
    }

    /// If a failed broker was the controller: when it was replaced, which broker it is, and its successor.
    pub(in crate::faults) fn controller_change(&self) -> Option<(Time, BrokerId, BrokerId)> {
        let (failure, time) = self.slowest(|failure| Some(failure.next_controller?.0))?;
        Some((time, failure.broker, failure.next_controller?.1))
    }

    /// Ends the fault once all its brokers are back.
    pub(super) fn update_back(&mut self) {
        let all: Option<Vec<Time>> = self.failures.iter().map(|failure| failure.back).collect();
        self.back = all.and_then(|all| all.into_iter().max());
    }
}
