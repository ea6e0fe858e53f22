//! Shares a cluster's [`UnreportedDecisions`] between its brokers' threads, and keeps them when a broker dies.

use klar_broker::{SharedDecisionList, UnreportedDecisions};
use tokio::sync::watch;

/// Its clones share one list.
#[derive(Debug, Clone, Default)]
pub struct SharedDecisions(watch::Sender<UnreportedDecisions>);

impl SharedDecisionList for SharedDecisions {
    fn update(&mut self, change: Box<dyn FnOnce(&mut UnreportedDecisions) + '_>) {
        self.0.send_modify(change);
    }
}
