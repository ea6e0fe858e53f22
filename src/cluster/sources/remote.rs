//! Any cluster that speaks Kafka's protocol, as a source of pictures.
//!
//! No call blocks. Reading a picture asks for the next one, so a locked cluster that nobody looks at gets no requests.

use std::io;
use std::sync::Arc;

use klar_inspect::{ClusterSnapshot, Command, CommandId, Focus, Sight};
use klar_source::remote::Remote;
use klar_source::{Abilities, Source};

use crate::remote::RemoteCluster;

/// A window's view of a cluster that klar does not run. Dropping it closes the connections.
#[derive(Debug)]
pub struct RemoteSource {
    cluster: RemoteCluster,
}

impl RemoteSource {
    /// Returns at once. [`ClusterSnapshot::remote`] reports how connecting goes.
    ///
    /// # Errors
    /// There is no thread for it.
    pub fn open(remote: Remote) -> io::Result<RemoteSource> {
        RemoteCluster::open(remote).map(|cluster| RemoteSource { cluster })
    }
}

impl Source for RemoteSource {
    fn latest(&self) -> Arc<ClusterSnapshot> {
        self.cluster.link.latest()
    }

    fn set_focus(&self, focus: Focus) {
        self.cluster.link.set_focus(focus);
    }

    fn set_sight(&self, sight: Sight) {
        self.cluster.link.set_sight(sight);
    }

    fn send(&self, command: Command) -> Option<CommandId> {
        self.cluster.link.send(command)
    }

    /// As of the last picture. Asking does not count as looking.
    fn abilities(&self) -> Abilities {
        let picture = self.cluster.link.peek();
        let is_unlocked = picture
            .remote
            .as_ref()
            .is_some_and(|remote| remote.unlocked_until.is_some());
        Abilities {
            change_topics: is_unlocked,
            produce: is_unlocked,
            ..Abilities::NONE
        }
    }

    fn on_news(&self, wake: Box<dyn Fn() + Send + Sync>) {
        self.cluster.link.on_news(wake);
    }
}
