//! The brokers of one fault, each with the steps of its own failover.
//!
//! Brokers that fail soon after one that is still out share its fault. The fault begins with the latest failure, and
//! each step is timed from the failure that it belongs to, so the pause between two failures never counts as downtime.

use std::ops::{Deref, DerefMut};

use klar_base::ids::{BrokerEpoch, BrokerId, Time};
use klar_model::{BrokerState, ClusterSnapshot, NetworkSplit};

use super::FaultKind;
use crate::faults::milestone::FailureDetection;
use crate::faults::slow_link::SlowControllerLink;

/// What happened to one broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::faults) struct BrokerFailure {
    pub broker: BrokerId,
    pub kind: FaultKind,
    /// How it first failed, if it was hit again while it was cut off or paused.
    pub first_kind: Option<FaultKind>,
    pub time: Time,
    /// Set if all links to the other side were cut. A broker outside it is on the side with fewer controllers.
    pub split: Option<NetworkSplit>,
    pub slow_link: Option<SlowControllerLink>,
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
    /// Whether a newer fault follows the broker from here on.
    pub is_superseded: bool,
}

impl BrokerFailure {
    pub fn new(broker: BrokerId, kind: FaultKind, time: Time) -> BrokerFailure {
        BrokerFailure {
            broker,
            kind,
            first_kind: None,
            time,
            split: None,
            slow_link: None,
            epoch: None,
            led_user_partitions: false,
            lost_leadership: false,
            declared_dead: None,
            next_controller: None,
            fenced: None,
            ended: None,
            back: None,
            is_superseded: false,
        }
    }

    pub fn is_out(&self) -> bool {
        self.back.is_none() && !self.is_superseded
    }

    /// Takes in a further fault on a broker that is cut off or paused, which starts no second failover. Returns
    /// whether it did.
    pub fn escalate(&mut self, next: &BrokerFailure) -> bool {
        let is_cut = |failure: &BrokerFailure| matches!(failure.kind, FaultKind::Cut { .. });
        let is_wider_cut = is_cut(self) && is_cut(next);
        let is_power_loss = matches!(next.kind, FaultKind::Plug { .. });
        if !self.keeps_its_clients() || is_power_loss || !(is_wider_cut || self.is_detected()) {
            return false;
        }

        let earlier = std::mem::replace(&mut self.kind, next.kind.clone());
        if !is_wider_cut && earlier != self.kind {
            self.first_kind.get_or_insert(earlier);
        }
        self.split = next.split.clone().or(self.split.take());
        true
    }

    /// Whether the cluster has reacted to it.
    pub fn is_detected(&self) -> bool {
        self.fenced.is_some() || self.ended.is_some() || self.lost_leadership
    }

    /// Whether its failover is still to come.
    pub fn is_pending(&self) -> bool {
        self.is_out() && !self.is_detected()
    }

    /// Whether the controller still has to notice it.
    pub fn is_awaited(&self) -> bool {
        self.is_pending() && self.declared_dead.is_none() && self.kind != FaultKind::Stopped
    }

    /// Whether clients stay connected to the broker, so that nothing makes them look for a new leader.
    pub fn keeps_its_clients(&self) -> bool {
        self.is_out() && matches!(self.kind, FaultKind::Paused | FaultKind::Cut { .. })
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

/// The failures of one fault, oldest first. A broker has at most one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::faults) struct BrokerFailures(Vec<BrokerFailure>);

impl Deref for BrokerFailures {
    type Target = Vec<BrokerFailure>;

    fn deref(&self) -> &Vec<BrokerFailure> {
        &self.0
    }
}

impl DerefMut for BrokerFailures {
    fn deref_mut(&mut self) -> &mut Vec<BrokerFailure> {
        &mut self.0
    }
}

impl BrokerFailures {
    pub fn of(&self, broker: BrokerId) -> Option<&BrokerFailure> {
        self.iter().find(|failure| failure.broker == broker)
    }

    pub fn of_mut(&mut self, broker: BrokerId) -> Option<&mut BrokerFailure> {
        self.iter_mut().find(|failure| failure.broker == broker)
    }

    /// Whether the cluster has reacted to none of them.
    pub fn is_undetected(&self) -> bool {
        !self.iter().any(BrokerFailure::is_detected)
    }

    /// Whether the failover of some broker is still to come.
    pub fn has_pending(&self) -> bool {
        self.iter().any(BrokerFailure::is_pending)
    }

    pub fn keeps_clients(&self) -> bool {
        self.iter().any(BrokerFailure::keeps_its_clients)
    }

    /// The brokers whose failure the controller still has to notice.
    pub fn awaited_brokers(&self) -> Vec<BrokerId> {
        let awaited = self.iter().filter(|failure| failure.is_awaited());
        awaited.map(|failure| failure.broker).collect()
    }

    /// The time that is as long after the latest failure as `time` is after `since`.
    pub fn rebased(&self, time: Time, since: Time) -> Time {
        let latest = self.last().map_or(since, |failure| failure.time);
        latest.plus_us(time.since_us(since))
    }

    /// The failure that took longest to reach a step, and the step's rebased time. Leaders come before followers.
    fn slowest(
        &self,
        step: impl Fn(&BrokerFailure) -> Option<Time>,
    ) -> Option<(&BrokerFailure, Time)> {
        self.iter()
            .filter_map(|failure| Some((failure, self.rebased(step(failure)?, failure.time))))
            .max_by_key(|(failure, time)| (failure.led_user_partitions, *time))
    }

    pub fn declared_dead(&self) -> Option<FailureDetection> {
        if self.iter().any(BrokerFailure::is_awaited) {
            return None;
        }
        let (failure, time) = self.slowest(|failure| Some(failure.declared_dead?.time))?;
        let mut detection = failure.declared_dead?;
        detection.time = time;
        detection.lost = detection.lost.map(|lost| self.rebased(lost, failure.time));
        Some(detection)
    }

    pub fn fenced(&self) -> Option<Time> {
        let (_, time) = self.slowest(|failure| failure.fenced)?;
        (!self.has_pending()).then_some(time)
    }

    pub fn ended(&self) -> Option<Time> {
        Some(self.slowest(|failure| failure.ended)?.1)
    }

    /// If a failed broker was the controller: when it was replaced, which broker it is, and its successor.
    pub fn controller_change(&self) -> Option<(Time, BrokerId, BrokerId)> {
        let (failure, time) = self.slowest(|failure| Some(failure.next_controller?.0))?;
        Some((time, failure.broker, failure.next_controller?.1))
    }

    /// When the last broker was back, if all are.
    pub fn back(&self) -> Option<Time> {
        let all: Option<Vec<Time>> = self.iter().map(|failure| failure.back).collect();
        all?.into_iter().max()
    }
}
