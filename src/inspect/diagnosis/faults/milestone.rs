//! The steps that a failover can have, and the events that report them.
//!
//! A fault's progress and its timeline each select and label these steps.

use klar_base::ids::{BrokerId, Time};
use klar_model::{ClusterEvent, EventKind};

use super::fault::TrackedFault;

/// A point that the cluster reaches after a broker fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailoverMilestone {
    Began,
    /// The broker was the controller, and another one took over.
    NewController,
    ConnectionLost,
    DeclaredDead,
    Fenced,
    NewLeader,
    /// A clean stop completed.
    Stopped,
    WritesResume,
    /// The groups that were reading have been sent records by the new leaders.
    ReadsResume,
    /// The broker is in use again.
    Back,
    /// The broker is in the ISR of all its partitions.
    CaughtUp,
    /// The broker is back, and every partition takes writes with acks=all.
    Writable,
    /// Every ISR is complete, and nothing else is broken.
    Recovered,
}

impl FailoverMilestone {
    /// The milestone that an event reports, and the broker whose failover reaches it.
    pub(crate) fn reported_by(event: &ClusterEvent) -> Option<(FailoverMilestone, BrokerId)> {
        Some(match event.kind {
            EventKind::ControllerChanged { from, .. } => (Self::NewController, from?),
            EventKind::BrokerUnheard { subject, .. } => (Self::DeclaredDead, subject),
            EventKind::BrokerFenced { subject, .. } => (Self::Fenced, subject),
            EventKind::LeaderElected {
                from, to: Some(_), ..
            } => (Self::NewLeader, from?),
            EventKind::BrokerStopped { .. } => (Self::Stopped, event.broker?),
            EventKind::FirstProduceAcked { after, .. } => (Self::WritesResume, after?),
            EventKind::BrokerUnfenced { subject, .. } => (Self::Back, subject),
            _ => return None,
        })
    }
}

/// How and when the controller declared a broker dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FailureDetection {
    pub time: Time,
    /// When its connection broke, if it did.
    pub lost: Option<Time>,
    pub waited_ms: u64,
    /// broker.session.timeout.ms.
    pub timeout_ms: i64,
    /// The controller.
    by: Option<BrokerId>,
}

impl FailureDetection {
    pub fn from_event(event: &ClusterEvent) -> Option<FailureDetection> {
        let EventKind::BrokerUnheard {
            lost,
            waited_ms,
            timeout_ms,
            ..
        } = event.kind
        else {
            return None;
        };

        Some(FailureDetection {
            time: event.time,
            lost,
            waited_ms,
            timeout_ms,
            by: event.broker,
        })
    }

    /// `controller 1`.
    pub fn controller_name(&self) -> String {
        match self.by {
            Some(id) => format!("controller {id}"),
            None => "the controller".to_owned(),
        }
    }
}

impl TrackedFault {
    /// When the failover reached a milestone, if it has.
    pub(super) fn time_of(&self, milestone: FailoverMilestone) -> Option<Time> {
        match milestone {
            FailoverMilestone::Began => Some(self.began),
            FailoverMilestone::NewController => {
                self.failures.controller_change().map(|(time, ..)| time)
            }
            FailoverMilestone::ConnectionLost => self.failures.declared_dead()?.lost,
            FailoverMilestone::DeclaredDead => Some(self.failures.declared_dead()?.time),
            FailoverMilestone::Fenced => self.failures.fenced(),
            FailoverMilestone::NewLeader => self.last_election_time(self.user_outages()),
            FailoverMilestone::Stopped => self.failures.ended(),
            FailoverMilestone::WritesResume => self.write_resumed_time(),
            FailoverMilestone::ReadsResume => self.reads.resumed_time(self),
            FailoverMilestone::Back => self.back,
            FailoverMilestone::CaughtUp => self.recovery.caught_up,
            FailoverMilestone::Writable => self.recovery.writable,
            FailoverMilestone::Recovered => self.recovery.completed,
        }
    }
}
