//! What is known about a group as a whole: which clients have acted for it, and which partitions it has.

use std::collections::BTreeSet;
use std::sync::Arc;

use klar_base::ids::{LeaderEpoch, Time};
use klar_broker::PartitionKey;
use klar_model::{GroupDeliveries, GroupSnapshot};

use crate::claims::ClaimKind;
use crate::connection::ClientConnection;

/// Beyond this, any client could be the group's.
const MAX_GROUP_CLIENTS: usize = 256;

#[derive(Debug, Default)]
pub struct GroupLedger {
    /// Its snapshot at the last refresh. A group whose consumers neither join nor commit has none.
    pub snapshot: Option<Arc<GroupSnapshot>>,
    /// The leader epoch and the number of earlier stops of the running coordinator that listed it last.
    pub coordinator_term: Option<(LeaderEpoch, u32)>,
    /// Since when no snapshot has listed it because its coordinator is changing.
    pub moving_since: Option<Time>,
    pub partitions: BTreeSet<PartitionKey>,
    pub published: Option<Arc<GroupDeliveries>>,
    /// Whether a read has ever fallen under one of its claims.
    pub has_fetched: bool,
    /// It has committed without a member, so its consumers may have read before anything named the group.
    pub is_self_assigned: bool,
    /// A coordinator has had it, even if that died before a snapshot listed the group.
    pub was_assigned: bool,
    clients: Vec<Arc<ClientConnection>>,
    has_forgotten_clients: bool,
    pub first_claim: Option<Time>,
    pub last_claim: Time,
}

impl GroupLedger {
    /// Returns whether that may change which connections could be the group's.
    pub fn on_claim(
        &mut self,
        time: Time,
        kind: &ClaimKind,
        connection: &Arc<ClientConnection>,
    ) -> bool {
        self.first_claim = Some(self.first_claim.map_or(time, |first| first.min(time)));
        self.last_claim = self.last_claim.max(time);
        self.was_assigned |= matches!(kind, ClaimKind::Assigned(_));
        let was_self_assigned = self.is_self_assigned;
        self.is_self_assigned |= *kind == ClaimKind::Committed && !connection.client().is_own;

        let is_known = self.clients.iter().rev().any(|known| known == connection);
        if !is_known {
            self.add_client(connection);
        }
        !is_known || was_self_assigned != self.is_self_assigned
    }

    fn add_client(&mut self, connection: &Arc<ClientConnection>) {
        // An open connection's process may still be found, so only a closed one can be a duplicate.
        self.clients.retain(|known| {
            let is_replaced = known.closed().is_some() || known.origin.is_none();
            !(is_replaced && known.is_same_client(connection))
        });

        if self.clients.len() == MAX_GROUP_CLIENTS {
            self.clients.remove(0);
            self.has_forgotten_clients = true;
        }
        self.clients.push(Arc::clone(connection));
    }

    pub fn has_open_connection(&self) -> bool {
        let mut clients = self.clients.iter();
        clients.any(|client| client.origin.is_some() && client.closed().is_none())
    }

    /// Whether a connection that is certainly no other group's could be this one's.
    pub fn may_own(&self, connection: &ClientConnection) -> bool {
        let Some(first_claim) = self.first_claim else {
            return false;
        };
        if !self.is_self_assigned && !connection.was_open_at(first_claim) {
            return false;
        }

        // Some frameworks commit from one process and fetch from others, and some proxies fork for each connection.
        let is_unmatched = !self.has_fetched
            && !connection.client().is_own
            && self.clients.iter().any(|client| !client.client().is_own);
        let mut clients = self.clients.iter();
        is_unmatched
            || self.has_forgotten_clients
            || clients.any(|client| client.may_be_same_client(connection))
    }
}
