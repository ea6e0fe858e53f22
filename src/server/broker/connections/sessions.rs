//! Which group members can still be reached through a connection.

use std::collections::BTreeSet;

use super::ConnectionTable;

impl ConnectionTable {
    /// The members of a group that have a connection which their client has not closed. A connection that it has closed
    /// stays in the table while its last requests are handled.
    pub fn connected_members(&self, group: &str) -> BTreeSet<&str> {
        let connections = self.open.values();
        connections
            .filter(|connection| connection.client_closed_at.is_none())
            .flat_map(|connection| &connection.sessions)
            .filter(|session| &*session.group == group)
            .map(|session| &*session.member)
            .collect()
    }
}
