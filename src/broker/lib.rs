//! One whole broker without threads: requests and time go in, effects come out.
//!
//! The driver (a thread with sockets, or a test) calls the verbs below and carries out what
//! [`Broker::effects`] returns, in order. Nothing here knows sockets, clocks or threads; the disk is the one
//! exception, because an append is a copy into the page cache.
//!
//! [`Broker`] takes the inputs, routes them, and passes on the results. Each room owns the state of its part: `control/`
//! (quorum and controller), `replicas/` (partitions and their logs), `coordinators/` (groups, transactions), `picture/`
//! (the broker's pictures). All of them work with `node`.
//!
//! Reading order: `config` (what it is started with), `open` (how it comes up), `dispatch` and `api/` (one file per
//! Kafka API), then the rooms. `parked` keeps requests that wait for an answer, `peers` the requests to other brokers,
//! `joining` those to the coordinators of transactions, and `ticks` does what is due.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod api;
mod config;
mod connections;
mod control;
mod coordinators;
mod dispatch;
pub mod effect;
mod event_rate;
mod fetch_sessions;
mod itself;
mod joining;
mod node;
mod open;
mod parked;
mod peers;
mod picture;
mod principal;
mod replicas;
mod ticks;

pub use api::answered_apis;
use bytes::Bytes;
use config::address;
pub use config::{Advertised, BrokerConfig, ConnectionFacts, Listener, OpenError};
use connections::Connections;
use control::Control;
use coordinators::groups::Groups;
use coordinators::transactions::Transactions;
use coordinators::waits::Waits;
use effect::Effect;
pub use event_rate::EventRate;
use fetch_sessions::FetchSessions;
use joining::Joining;
use klar_base::ids::{BrokerId, ConnectionId, Time};
use klar_inspect::{EventKind, Totals};
pub use klar_state::metadata::{BrokerSettings, is_broker_config, without_effect};
use node::Node;
use parked::{Parked, Waiting};
pub use picture::{BrokerPicture, CONNECTIONS_SHOWN};
use replicas::Replicas;
use ticks::Timers;

/// How the message of a deliberate panic begins: a broker ends itself on a disk that cannot keep a promise.
pub const STOPS_ITSELF: &str = "the broker stops itself: ";

/// Everything one broker knows. See the module for how to drive it.
pub struct Broker {
    node: Node,
    control: Control,
    replicas: Replicas,
    connections: Connections,
    parked: Parked,
    sessions: FetchSessions,
    groups: Groups,
    transactions: Transactions,
    waits: Waits,
    joining: Joining,
    timers: Timers,
    /// It was reported that no more topics are created automatically.
    told_no_room: bool,
    /// The request being answered changed metadata.
    committed: bool,
    totals: Totals,
    changed: u64,
    shown: picture::Shown,
}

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
        self.after_verb(now);
    }

    /// Takes one request in: a frame without its length prefix. Its answer is an effect of this call or, for a
    /// long poll or a write that waits for a sync, of a later one.
    pub fn on_frame(&mut self, now: Time, id: ConnectionId, frame: Bytes) {
        if self.parked.holds(id) {
            let why = "a second request came before the first was answered";
            self.close(now, id, why.to_owned());
        } else if self.connections.get(id).is_some() {
            self.dispatch(now, id, frame);
        }
        self.changed += 1;
        self.after_verb(now);
    }

    /// Takes in why a connection's bytes were refused. Call it before its [`Broker::on_disconnected`].
    pub fn on_bad_frame(&mut self, id: ConnectionId, why: &str) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.on_ending(why);
        }
    }

    /// Forgets a connection that is gone, whoever closed it.
    pub fn on_disconnected(&mut self, now: Time, id: ConnectionId) {
        self.forget_connection(now, id, "");
        if let Some(controller) = self.control.controller_mut() {
            controller.sessions.on_disconnected(now, id);
        }
        self.changed += 1;
        self.after_verb(now);
    }

    /// Takes what the driver must carry out, in order. Call it after every other verb.
    pub fn effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.node.effects)
    }

    /// A number that grows when a picture would differ from the last one.
    pub fn changed(&self) -> u64 {
        self.changed
    }

    /// This broker's number.
    pub fn id(&self) -> BrokerId {
        self.node.config.id
    }

    /// Largest request in bytes: what the driver closes a connection for without reading on.
    pub fn request_max_bytes(&self) -> usize {
        let limit = self.node.number("socket.request.max.bytes");
        usize::try_from(limit).unwrap_or(0)
    }

    /// What every verb ends with.
    fn after_verb(&mut self, now: Time) {
        self.settle(now);
        while self.hear_itself(now) {
            self.settle(now);
        }
        if cfg!(debug_assertions) {
            self.check_cheap();
        }
    }

    fn settle(&mut self, now: Time) {
        self.drive_joining(now);
        self.drive_member(now);
        self.drive_coordinators(now);
        self.snapshot_if_due(now);
        self.begin_due_syncs(now);
        self.replicas.drive_cleaner(&mut self.node, now);
        while let Some(id) = self.replicas.news.acks_due.pop_first() {
            self.retry_produce(id);
            self.retry_markers(id);
            self.retry_deletion(id);
        }
        self.wake_fetches(now);
        while let Some(id) = self.replicas.news.woken.pop_first() {
            self.retry_fetch(now, id);
        }
        self.tell_coordinators();
    }

    /// What each verb ends with for the quorum, the controller and other replicas.
    fn drive_member(&mut self, now: Time) {
        self.drive_controller(now);
        self.replicas.drive(&mut self.node, now);
        self.drive_control(now);
        // A proposal that was answered at once is looked after in the same verb.
        self.replicas.drive(&mut self.node, now);
        self.drive_forwards(now);
        self.leave_quorum(now);
        self.begin_metadata_sync();
        self.judge_metadata_polls();
        self.answer_spread();
    }

    /// Makes coordinators check which partitions they lead, if that may have changed.
    fn tell_coordinators(&mut self) {
        if std::mem::take(&mut self.replicas.news.leaders) {
            self.groups.look_again();
            self.transactions.look_again();
        }
    }

    /// What must hold at any moment. Costs a walk over everything: for tests and simulations.
    pub fn check(&self) {
        self.check_cheap();
        self.node.image.check();
        self.parked.check();
        self.sessions.check();
        for (_, shard) in self.groups.shards() {
            shard.check();
        }
        self.transactions.check();
        self.replicas
            .check(&self.node.image, |id| self.parked.holds(id));
    }

    fn check_cheap(&self) {
        self.replicas.news.check();
        assert!(self.control.producer_ids.start <= self.control.producer_ids.end);
    }

    /// Closes a connection and forgets it.
    fn close(&mut self, now: Time, id: ConnectionId, why: String) {
        if let Some(connection) = self.connections.get(id) {
            let peer = connection.facts.peer.to_string();
            if let Some(cause) = self.connections.tell_closing(now, &why) {
                self.node.note(EventKind::ConnectionRefused { peer, cause });
            }
        }
        self.forget_connection(now, id, &why);
        self.node.close(id, why);
    }

    fn forget_connection(&mut self, now: Time, id: ConnectionId, why: &str) {
        self.connections.remove(now, self.node.config.id, id, why);
        self.replicas.news.woken.remove(&id);
        self.waits.forget_connection(id);
        self.joining.forget_connection(id);
        match self.parked.take(id) {
            Some(Waiting::Fetch(wait)) => self.stop_watching(id, &wait.watched),
            Some(Waiting::Produce(wait)) => self.stop_waiting_for_acks(id, &wait),
            Some(Waiting::Markers(wait)) => self.forget_markers(id, &wait),
            Some(Waiting::Deletion(wait)) => self.forget_deletion(id, &wait),
            Some(Waiting::Spreading(wait)) => self.control.forget_spreading(id, &wait),
            Some(Waiting::Metadata(_)) => {
                self.control.polls.remove(&id);
            }
            _ => {}
        }
    }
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
