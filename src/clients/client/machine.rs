//! [`ClientMachine`] is a client's interface to its driver. [`PooledClient`] is the part of it that all clients here
//! share.

use bytes::Bytes;
use klar_base::ids::Time;

use super::connections::{ClientAction, ClientRequestId, ClientResponse, ConnectionPool, LinkId};

/// A client state machine, run by a driver with sockets and a clock or by the simulator.
pub trait ClientMachine {
    /// Call when a connection asked for by [`ClientAction::Connect`] is open.
    fn on_connected(&mut self, now: Time, link: LinkId);

    /// Call with each frame that arrived, without its length prefix.
    fn on_frame(&mut self, now: Time, link: LinkId, frame: Bytes);

    /// Call when a connection failed or ended.
    fn on_disconnected(&mut self, now: Time, link: LinkId, why: &str);

    /// Call this until it returns `None`: after any other method, including those that take results, and at
    /// [`next_wakeup`](Self::next_wakeup). Then take any results, and only then sleep.
    fn poll_action(&mut self, now: Time) -> Option<ClientAction>;

    /// When to call [`poll_action`](Self::poll_action) next if nothing else happens before.
    fn next_wakeup(&self) -> Option<Time>;

    /// Call when a topic is known to have grown, so that the client does not wait for its next metadata refresh.
    fn expect_partitions(&mut self, _now: Time, _topic: &str, _total: i32) {}
}

/// A client that reaches its cluster through a [`ConnectionPool`]. All such clients are driven alike, so each is a
/// [`ClientMachine`] automatically.
pub(super) trait PooledClient {
    fn links(&mut self) -> &mut ConnectionPool;

    /// Handles the response to a request.
    fn on_response(&mut self, now: Time, response: ClientResponse);

    /// Handles a request that will get no response.
    fn on_lost(&mut self, now: Time, request_id: ClientRequestId, why: &str);

    /// Does the work that is due and sends what can be sent. It runs after the pool's own tick.
    fn step(&mut self, now: Time);

    /// When [`step`](Self::step) has something to do next if nothing else happens before.
    fn next_step(&self) -> Option<Time>;
}

impl<T: PooledClient> ClientMachine for T {
    fn on_connected(&mut self, now: Time, link: LinkId) {
        self.links().on_connected(now, link);
    }

    fn on_frame(&mut self, now: Time, link: LinkId, frame: Bytes) {
        if let Some(response) = self.links().on_frame(now, link, frame) {
            self.on_response(now, response);
        }
    }

    fn on_disconnected(&mut self, now: Time, link: LinkId, why: &str) {
        self.links().on_disconnected(now, link, why);
    }

    fn poll_action(&mut self, now: Time) -> Option<ClientAction> {
        if let Some(action) = self.links().next_action() {
            return Some(action);
        }
        self.links().tick(now);
        for (request_id, why) in self.links().take_lost() {
            self.on_lost(now, request_id, &why);
        }
        self.step(now);
        self.links().next_action()
    }

    fn next_wakeup(&self) -> Option<Time> {
        self.next_step()
    }

    fn expect_partitions(&mut self, now: Time, topic: &str, total: i32) {
        let total = usize::try_from(total).unwrap_or(0);
        self.links().expect_partitions(now, topic, total);
    }
}
