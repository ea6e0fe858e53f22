//! Any cluster that speaks the Kafka protocol, as a source of snapshots.
//!
//! No call blocks. Reading a snapshot requests the next one, so a locked cluster that is not being viewed gets no
//! requests.

use std::io;
use std::sync::Arc;

use klar_model::{ClusterSnapshot, Command, CommandId, SnapshotFocus, VisibleRows};
use klar_source::remote::RemoteClusterConfig;
use klar_source::{SnapshotSource, SourceCapabilities};

use crate::remote::RemoteCluster;

/// A window's view of a cluster that klar does not run. Dropping it closes the connections.
#[derive(Debug)]
pub struct RemoteSource {
    cluster: RemoteCluster,
}

impl RemoteSource {
    /// Returns at once; [`ClusterSnapshot::remote`] reports the state of the connection.
    ///
    /// # Errors
    /// The thread could not be started.
    pub fn open(remote: RemoteClusterConfig) -> io::Result<RemoteSource> {
        RemoteCluster::open(remote).map(|cluster| RemoteSource { cluster })
    }
}

impl SnapshotSource for RemoteSource {
    fn latest(&self) -> Arc<ClusterSnapshot> {
        self.cluster.link.latest()
    }

    fn set_focus(&self, focus: SnapshotFocus) {
        self.cluster.link.set_focus(focus);
    }

    fn set_sight(&self, sight: VisibleRows) {
        self.cluster.link.set_visible_rows(sight);
    }

    fn send(&self, command: Command) -> Option<CommandId> {
        self.cluster.link.send(command)
    }

    /// Based on the last snapshot. This does not request a new one.
    fn abilities(&self) -> SourceCapabilities {
        let snapshot = self.cluster.link.peek();
        let is_unlocked = snapshot
            .remote
            .as_ref()
            .is_some_and(|remote| remote.unlocked_until.is_some());
        SourceCapabilities {
            change_topics: is_unlocked,
            produce: is_unlocked,
            ..SourceCapabilities::NONE
        }
    }

    fn on_news(&self, wake: Box<dyn Fn() + Send + Sync>) {
        self.cluster.link.on_news(wake);
    }
}
