//! How long clients' connections have been idle, for `connections.max.idle.ms`.

use klar_base::ids::{ConnectionId, Time};

use super::{ConnectionRecord, ConnectionTable};

impl ConnectionTable {
    /// The connections that have been idle since before `limit`.
    pub fn idle_since(&self, limit: Time) -> Vec<ConnectionId> {
        // Closing another broker's connection would make it look dead.
        let is_idle = |c: &ConnectionRecord| c.last_active < limit && !c.is_from_broker();
        let idle = self.open.iter().filter(|(_, c)| is_idle(c));
        idle.map(|(id, _)| *id).collect()
    }

    /// Leaves a time in which no request could be read out of the clients' idle times.
    pub fn postpone_idle_timeouts(&mut self, by_us: u64) {
        for connection in self.open.values_mut() {
            if !connection.is_from_broker() {
                connection.last_active = connection.last_active.plus_us(by_us);
            }
        }
    }
}
