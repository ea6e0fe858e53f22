//! The parts that make up a broker.
//!
//! Only the modules that coordinate several parts import this one. The public methods are in `open`, `inputs`, `ticks` and
//! `outputs`.

use crate::connections::Connections;
use crate::control::Control;
use crate::coordinators::groups::Groups;
use crate::coordinators::transactions::Transactions;
use crate::coordinators::waits::Waits;
use crate::fetch_sessions::FetchSessions;
use crate::joining::Joining;
use crate::node::Node;
use crate::parked::Parked;
use crate::picture;
use crate::replicas::Replicas;
use crate::timers::Timers;
use klar_inspect::Totals;

/// Everything one broker knows. See the crate for how to drive it.
pub struct Broker {
    pub(crate) node: Node,
    pub(crate) control: Control,
    pub(crate) replicas: Replicas,
    pub(crate) connections: Connections,
    pub(crate) parked: Parked,
    pub(crate) sessions: FetchSessions,
    pub(crate) groups: Groups,
    pub(crate) transactions: Transactions,
    pub(crate) waits: Waits,
    pub(crate) joining: Joining,
    pub(crate) timers: Timers,
    /// It was reported that no more topics are created automatically.
    pub(crate) told_no_room: bool,
    /// The request being answered changed metadata.
    pub(crate) committed: bool,
    pub(crate) totals: Totals,
    pub(crate) changed: u64,
    pub(crate) shown: picture::Shown,
}

impl std::fmt::Debug for Broker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Broker")
            .field("id", &self.node.config.id)
            .field("topics", &self.replicas.topics.len())
            .field("connections", &self.connections.count())
            .finish_non_exhaustive()
    }
}
