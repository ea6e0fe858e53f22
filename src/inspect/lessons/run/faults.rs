//! What a run knows about the cluster's faults: which are its own, and which were there before.

use klar_model::ClusterSnapshot;

use super::LessonRun;
use crate::file::LessonAction;
use crate::own_faults::ClusterFault;

impl LessonRun {
    pub fn cluster_before(&self) -> &ClusterSnapshot {
        &self.runner.first
    }

    /// Whether the lesson has caused this fault on purpose.
    pub fn owns_fault(&self, fault: ClusterFault) -> bool {
        self.runner.own_faults.contains(fault)
    }

    /// Whether the lesson has added this injection rule, or is adding one whose id it does not know yet.
    pub fn owns_injection(&self, id: u64) -> bool {
        let is_running_command = self
            .runner
            .pending_actions
            .front()
            .and_then(LessonAction::command)
            .is_some();
        let is_injecting = self.runner.has_command_in_flight()
            && is_running_command
            && self.runner.own_faults.is_injecting;
        self.runner.changes.has_injection(id) || is_injecting
    }
}
