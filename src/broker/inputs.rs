//! The events and commands that a driver passes to a broker. The passing of time is in `ticks`.

use bytes::Bytes;

use crate::config::ConnectionFacts;
use crate::control_steps::quorum_log::on_quorum_lost;
use crate::dispatch::dispatch;
use crate::effect::{Effect, PeerLane};
use crate::peer_responses::{take_loss, take_peer_frame};
use crate::responses::{close, forget_connection};
use crate::settle::after_verb;
use crate::state::Broker;
use crate::syncs::finish_sync;
use klar_base::ids::{BrokerId, ConnectionId, Time};
use klar_base::plants::{Plant, planted};
use klar_inspect::EventKind;
use klar_state::quorum::QuorumLane;
use klar_storage::Cleaning;

/// Connections a broker keeps, whatever max.connections says: each costs memory.
const MAX_CONNECTIONS: i64 = 100_000;

impl Broker {
    /// Takes a new connection in. Call it before its first frame.
    pub fn on_connected(&mut self, now: Time, id: ConnectionId, facts: ConnectionFacts) {
        let limit = self.node.number("max.connections");
        let limit = limit.min(MAX_CONNECTIONS);
        if i64::try_from(self.connections.count()).unwrap_or(i64::MAX) >= limit {
            let cause = format!("max.connections = {limit} reached");
            if let Some(cause) = self.connections.tell_closing(now, &cause) {
                let peer = facts.peer.to_string();
                self.node.note(EventKind::ConnectionRefused { peer, cause });
            }
            let refused = (id, facts);
            let me = self.node.config.id;
            self.connections.remember_refused(now, me, refused, &cause);
            self.changed += 1;
            self.node.effects.push(Effect::Close { to: id, why: cause });
            return;
        }
        self.connections.add(now, id, facts);
        self.changed += 1;
        after_verb(self, now);
    }

    /// Takes one request in: a frame without its length prefix. Its answer is an effect of this call or, for a
    /// long poll or a write that waits for a sync, of a later one.
    pub fn on_frame(&mut self, now: Time, id: ConnectionId, frame: Bytes) {
        if self.parked.holds(id) {
            let why = "a second request came before the first was answered";
            close(self, now, id, why.to_owned());
        } else if self.connections.get(id).is_some() {
            dispatch(self, now, id, frame);
        }
        self.changed += 1;
        after_verb(self, now);
    }

    /// Takes in why a connection's bytes were refused. Call it before its [`Broker::on_disconnected`].
    pub fn on_bad_frame(&mut self, id: ConnectionId, why: &str) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.on_ending(why);
        }
    }

    /// Forgets a connection that is gone, whoever closed it.
    pub fn on_disconnected(&mut self, now: Time, id: ConnectionId) {
        forget_connection(self, now, id, "");
        if let Some(controller) = self.control.controller_mut() {
            controller.sessions.on_disconnected(now, id);
        }
        self.changed += 1;
        after_verb(self, now);
    }

    /// Takes in the answer to what was sent to a peer on a lane: a frame without its length prefix.
    pub fn on_peer_frame(&mut self, now: Time, from: BrokerId, lane: PeerLane, frame: Bytes) {
        take_peer_frame(self, now, from, lane, frame);
        after_verb(self, now);
    }

    /// The connection to a peer could not be made or is lost, with whatever was in flight on it.
    pub fn on_peer_lost(&mut self, now: Time, peer: BrokerId, lane: PeerLane, _why: &str) {
        let lost = self.node.peers.forget(peer, lane);
        if let Some(controller) = self.control.controller_mut() {
            controller.sessions.on_lost(now, peer);
        }
        match (lane, lost) {
            // The quorum draws conclusions from the loss of an idle connection, too.
            (PeerLane::Quorum, _) => on_quorum_lost(self, now, peer, QuorumLane::Election),
            (PeerLane::Metadata, _) => on_quorum_lost(self, now, peer, QuorumLane::Fetch),
            (_, Some(purpose)) => take_loss(self, now, peer, purpose),
            (_, None) => {}
        }
        self.changed += 1;
        after_verb(self, now);
    }

    /// A sync the driver was asked for is over. Call it once per [`Effect::Flush`].
    pub fn on_flushed(&mut self, now: Time, token: u64, result: Result<(), String>) {
        let result = result.or_else(|cause| {
            if planted(Plant::TrustsFailedSync) {
                Ok(())
            } else {
                Err(cause)
            }
        });
        finish_sync(self, now, token, &result);
        after_verb(self, now);
    }

    /// A run has come as far as it was to, or is over. Call it once per [`Effect::Clean`].
    pub fn on_cleaned(&mut self, now: Time, cleaning: Box<Cleaning>) {
        self.replicas.on_cleaned(&mut self.node, now, cleaning);
        self.changed += 1;
        after_verb(self, now);
    }

    /// Compacts one topic or all compacted ones at once, whatever their dirty ratio. The active segment is sealed for it.
    /// [`Effect::Compacted`] says when it is done.
    ///
    /// # Errors
    /// There is nothing to compact, or the cleaner is switched off.
    pub fn compact_now(&mut self, now: Time, topic: Option<&str>) -> Result<u64, String> {
        let begun = self.replicas.compact_now(&mut self.node, now, topic);
        self.changed += 1;
        after_verb(self, now);
        begun
    }

    /// This broker starts together with others, so many in all. Call it before any other input.
    pub fn start_with_cluster(&mut self, brokers: usize) {
        self.control.start_with_cluster(brokers);
    }

    /// Begins a controlled shutdown: the controller has others lead what this broker leads. End it with
    /// [`Broker::stop_clean`] once [`Broker::may_stop`], or when it takes too long.
    pub fn begin_stop(&mut self, now: Time) {
        self.control.registration.stopping = true;
        self.control.registration.due = now;
        self.control.registration.may_stop |= self.control.registration.is_out;
        after_verb(self, now);
    }

    /// Begins no more syncs and runs of the cleaner, so that those under way end before [`Broker::stop_clean`]: a log with
    /// an unanswered sync does not count as closed.
    pub fn end_syncs(&mut self) {
        self.replicas.cleaner.end_cleaning();
        self.replicas.flushes.closing = true;
    }
}
