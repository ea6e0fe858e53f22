//! A recorded snapshot as a source. It never changes and rejects every command.

use std::sync::Arc;

use klar_model::{ClusterSnapshot, Command, CommandId, SnapshotFocus};

use super::{SnapshotSource, SourceCapabilities};

/// One past snapshot of a cluster, from a file or from the window's own history.
#[derive(Debug, Clone, Default)]
pub struct RecordedSource {
    snapshot: Arc<ClusterSnapshot>,
}

impl RecordedSource {
    pub fn new(snapshot: Arc<ClusterSnapshot>) -> RecordedSource {
        RecordedSource { snapshot }
    }
}

impl SnapshotSource for RecordedSource {
    fn latest(&self) -> Arc<ClusterSnapshot> {
        Arc::clone(&self.snapshot)
    }

    /// Details that were not in focus at the time cannot be loaded any more.
    fn set_focus(&self, _: SnapshotFocus) {}

    fn send(&self, _: Command) -> Option<CommandId> {
        None
    }

    fn abilities(&self) -> SourceCapabilities {
        SourceCapabilities::NONE
    }

    fn on_news(&self, _: Box<dyn Fn() + Send + Sync>) {}
}
