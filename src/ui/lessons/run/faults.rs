//! What a run knows about the cluster's faults: which are its own, and which were there before.

use klar_base::ids::BrokerId;
use klar_diagnosis::faults::TrackedFault;
use klar_model::ClusterSnapshot;

use super::LessonRun;
use crate::file::LessonAction;
use crate::own_faults::ClusterFault;

impl LessonRun {
    pub fn cluster_before(&self) -> &ClusterSnapshot {
        &self.first
    }

    /// Whether the lesson has caused this fault on purpose.
    pub fn owns_fault(&self, fault: ClusterFault) -> bool {
        self.own_faults.contains(fault)
    }

    /// Whether a failure during the lesson has joined this earlier fault, of which nothing is left to report.
    pub(super) fn has_only_extended(&self, fault: &TrackedFault) -> bool {
        let is_down = |id: &BrokerId| {
            ClusterFault::Broker(*id).is_in(&self.latest) || self.latest.is_cut_off(*id)
        };
        fault.began > self.first.time && fault.lost.is_empty() && !fault.brokers.iter().any(is_down)
    }

    /// Whether the lesson has added this injection rule, or is adding one whose id it does not know yet.
    pub fn owns_injection(&self, id: u64) -> bool {
        let is_running_command = self
            .pending_actions
            .front()
            .and_then(LessonAction::command)
            .is_some();
        let is_injecting =
            self.sent.is_some() && is_running_command && self.own_faults.is_injecting;
        self.changes.has_injection(id) || is_injecting
    }
}
