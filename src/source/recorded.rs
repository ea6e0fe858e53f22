//! A picture of the past as a source: it never changes, and it refuses every command.

use std::sync::Arc;

use klar_inspect::{ClusterSnapshot, Command, CommandId, Focus};

use super::{Abilities, Source};

/// One moment of a cluster that was, or of one whose present is not looked at.
#[derive(Debug, Clone, Default)]
pub struct RecordedSource {
    picture: Arc<ClusterSnapshot>,
}

impl RecordedSource {
    pub fn new(picture: Arc<ClusterSnapshot>) -> RecordedSource {
        RecordedSource { picture }
    }
}

impl Source for RecordedSource {
    fn latest(&self) -> Arc<ClusterSnapshot> {
        Arc::clone(&self.picture)
    }

    /// What was not looked at then cannot be read any more.
    fn set_focus(&self, _: Focus) {}

    fn send(&self, _: Command) -> Option<CommandId> {
        None
    }

    fn abilities(&self) -> Abilities {
        Abilities::NONE
    }

    fn on_news(&self, _: Box<dyn Fn() + Send + Sync>) {}
}
