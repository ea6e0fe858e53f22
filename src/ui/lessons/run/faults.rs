//! What a run knows about the cluster's faults: which are its own, and which were there before.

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

    /// Whether the lesson has added this injection rule, or is adding one whose id it does not know yet.
    pub fn owns_injection(&self, id: u64) -> bool {
        let command = self.pending_actions.front().and_then(LessonAction::command);
        let name = command.and_then(|command| command.get("command")?.as_str());
        self.changes.has_injection(id) || self.sent.is_some() && name == Some("inject")
    }
}
