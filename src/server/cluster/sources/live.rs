//! The embedded cluster as a source of snapshots.
//!
//! No call blocks: snapshots are read from a watch channel, and everything else goes through a bounded queue. Reading a
//! snapshot requests the next one, so an idle window costs the brokers nothing.

use std::sync::Arc;

use klar_model::{ClusterSnapshot, Command, CommandId, SnapshotFocus};
use klar_source::{SnapshotSource, SourceCapabilities};

use crate::ClusterLink;

/// A window's view of the cluster in this process.
#[derive(Debug, Clone)]
pub struct LiveSource {
    link: ClusterLink,
}

impl LiveSource {
    pub fn new(link: ClusterLink) -> LiveSource {
        LiveSource { link }
    }
}

impl SnapshotSource for LiveSource {
    fn latest(&self) -> Arc<ClusterSnapshot> {
        self.link.latest()
    }

    fn set_focus(&self, focus: SnapshotFocus) {
        self.link.set_focus(focus);
    }

    fn send(&self, command: Command) -> Option<CommandId> {
        self.link.send(command)
    }

    fn abilities(&self) -> SourceCapabilities {
        SourceCapabilities::ALL
    }

    fn on_news(&self, wake: Box<dyn Fn() + Send + Sync>) {
        self.link.on_news(wake);
    }
}
