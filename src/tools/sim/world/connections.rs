//! Simulated connections from clients and brokers to brokers: ordered messages over links that may be faulty.
//!
//! A connection has two halves. The caller's half opens it, sends requests and closes it. The broker's half handles one
//! request at a time, or as many as the broker pipelines, and may reset it. Bytes in flight to a half are dropped when it closes.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use klar_base::ids::{BrokerId, ConnectionId, Time};
use klar_base::links::{DeliveryOutcome, LinkEndpoint, LinkTable};
use klar_broker::effect::PeerChannel;
use klar_client::LinkId;
use klar_protocol::ApiKey;

use crate::rng::between;
use crate::world::{SimEvent, SimPhase, SimWorld};

/// How long a broker waits for a connection to another one, milliseconds.
const CONNECT_TIMEOUT_MS: i64 = 1_000;
/// The range of the delay of a duplicated request, in microseconds.
const LATE_US: (u64, u64) = (20_000, 1_500_000);

/// Who opened a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionOwner {
    Client { number: usize, link: LinkId },
    Peer { broker: BrokerId, lane: PeerChannel },
}

/// A message from the caller to the broker.
#[derive(Debug, Clone)]
pub(crate) enum CallerMessage {
    Open,
    Request(Bytes),
    Close,
}

/// A message from the broker to the caller.
#[derive(Debug, Clone)]
pub(crate) enum BrokerMessage {
    Accepted,
    Response(Bytes),
    /// Refused, closed or reset.
    Closed(&'static str),
}

pub(crate) struct SimConnection {
    pub caller: ConnectionOwner,
    pub to: BrokerId,
    pub caller_open: bool,
    pub broker_open: bool,
    /// How many requests the broker is handling.
    pub in_flight: usize,
    /// Requests that arrived and wait for their turn.
    pub waiting: VecDeque<Bytes>,
    /// Requests of a peer that wait for the connection to be made.
    outbox: Vec<Bytes>,
    accepted: bool,
    /// Whether a message was lost, after which nothing more arrives.
    stalled: bool,
    last_forward_arrival: Time,
    last_return_arrival: Time,
    held_forward: VecDeque<CallerMessage>,
    held_back: VecDeque<BrokerMessage>,
}

/// All connections and the links that they run over.
#[derive(Default)]
pub(crate) struct SimNetwork {
    pub links: LinkTable,
    pub open: BTreeMap<ConnectionId, SimConnection>,
    pub lanes: BTreeMap<(BrokerId, BrokerId, PeerChannel), ConnectionId>,
    last_connection_id: u64,
}

impl SimConnection {
    fn ends(&self) -> (LinkEndpoint, LinkEndpoint) {
        let caller = match self.caller {
            ConnectionOwner::Client { .. } => LinkEndpoint::Clients,
            ConnectionOwner::Peer { broker, .. } => LinkEndpoint::Broker(broker),
        };
        (caller, LinkEndpoint::Broker(self.to))
    }
}

impl SimWorld {
    /// Starts opening a connection. The result is delivered to the caller later.
    pub(crate) fn connect(&mut self, caller: ConnectionOwner, to: BrokerId) -> ConnectionId {
        self.net.last_connection_id += 1;
        let id = ConnectionId(self.net.last_connection_id);
        let connection = SimConnection {
            caller,
            to,
            caller_open: true,
            broker_open: false,
            in_flight: 0,
            waiting: VecDeque::new(),
            outbox: Vec::new(),
            accepted: false,
            stalled: false,
            last_forward_arrival: self.now,
            last_return_arrival: self.now,
            held_forward: VecDeque::new(),
            held_back: VecDeque::new(),
        };
        self.net.open.insert(id, connection);
        self.send_to_broker(id, CallerMessage::Open);
        if matches!(caller, ConnectionOwner::Peer { .. }) {
            self.schedule_after_ms(CONNECT_TIMEOUT_MS, SimEvent::ConnectTimeout(id));
        }
        id
    }

    /// Sends a request of a broker to another one over the lane's connection.
    pub(crate) fn send_to_peer(
        &mut self,
        from: BrokerId,
        to: BrokerId,
        lane: PeerChannel,
        frame: Bytes,
    ) {
        let key = (from, to, lane);
        let id = match self.net.lanes.get(&key) {
            Some(id) => *id,
            None => {
                let id = self.connect(ConnectionOwner::Peer { broker: from, lane }, to);
                self.net.lanes.insert(key, id);
                id
            }
        };
        let Some(connection) = self.net.open.get_mut(&id) else {
            return;
        };
        if connection.accepted {
            self.send_to_broker(id, CallerMessage::Request(frame));
        } else {
            connection.outbox.push(frame);
        }
    }

    /// Duplicates some requests that end a transaction and delivers them late, like an attempt that its sender timed
    /// out (T4). A faulty link cannot cause this, because it delays the retry as much as the first attempt.
    pub(crate) fn repeat_late(&mut self, id: ConnectionId, frame: &Bytes) {
        let key = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
        let api = key.and_then(ApiKey::from_code);
        let ends = matches!(api, Some(ApiKey::EndTxn | ApiKey::WriteTxnMarkers));
        let percent = u64::from(self.schedule.late_ends);
        if !ends || percent == 0 || self.phase != SimPhase::Faults {
            return;
        }
        let Some(first) = self.net.open.get(&id).filter(|first| first.caller_open) else {
            return;
        };
        if between(&mut self.rng.net, (1, 100)) > percent {
            return;
        }
        let again = self.connect(first.caller, first.to);
        if let Some(connection) = self.net.open.get_mut(&again) {
            (connection.caller_open, connection.accepted) = (false, true);
        }
        self.counters.count("end of a transaction repeated late");
        let late_us = between(&mut self.rng.net, LATE_US);
        let at = self.arrival_time(late_us);
        self.schedule_at(
            at,
            SimEvent::ToBroker(again, CallerMessage::Request(frame.clone())),
        );
        self.schedule_at(at, SimEvent::ToBroker(again, CallerMessage::Close));
    }

    /// Closes the caller's half of a connection.
    pub(crate) fn hang_up(&mut self, id: ConnectionId) {
        let Some(connection) = self.net.open.get_mut(&id) else {
            return;
        };
        connection.caller_open = false;
        if let ConnectionOwner::Peer { broker, lane } = connection.caller {
            let key = (broker, connection.to, lane);
            if self.net.lanes.get(&key) == Some(&id) {
                self.net.lanes.remove(&key);
            }
        }
        self.send_to_broker(id, CallerMessage::Close);
    }

    /// Marks a connection as accepted and sends its queued requests.
    pub(crate) fn on_accepted(&mut self, id: ConnectionId) {
        let Some(connection) = self.net.open.get_mut(&id) else {
            return;
        };
        connection.accepted = true;
        for frame in std::mem::take(&mut connection.outbox) {
            self.send_to_broker(id, CallerMessage::Request(frame));
        }
    }

    /// Whether a peer connection has been established.
    pub(crate) fn is_accepted(&self, id: ConnectionId) -> bool {
        self.net.open.get(&id).is_none_or(|c| c.accepted)
    }

    pub(crate) fn send_to_broker(&mut self, id: ConnectionId, message: CallerMessage) {
        let Some(connection) = self.net.open.get(&id) else {
            return;
        };
        let (from, to) = connection.ends();
        match self.decide_delivery(from, to, connection.stalled) {
            DeliveryOutcome::Lost => self.stall(id),
            DeliveryOutcome::Reset => self.reset(id),
            DeliveryOutcome::Held => {
                self.counters.count("piece held on a wire");
                if let Some(connection) = self.net.open.get_mut(&id) {
                    connection.held_forward.push_back(message);
                }
            }
            DeliveryOutcome::Arrives { after_us } => {
                let at = self.arrival_time(after_us);
                let Some(connection) = self.net.open.get_mut(&id) else {
                    return;
                };
                // Nothing overtakes a held message.
                if !connection.held_forward.is_empty() {
                    connection.held_forward.push_back(message);
                    return;
                }
                connection.last_forward_arrival = connection.last_forward_arrival.max(at);
                let at = connection.last_forward_arrival;
                self.schedule_at(at, SimEvent::ToBroker(id, message));
            }
        }
    }

    pub(crate) fn send_to_caller(&mut self, id: ConnectionId, back: BrokerMessage) {
        let Some(connection) = self.net.open.get(&id) else {
            return;
        };
        let (to, from) = connection.ends();
        match self.decide_delivery(from, to, connection.stalled) {
            DeliveryOutcome::Lost => self.stall(id),
            DeliveryOutcome::Reset => self.reset(id),
            DeliveryOutcome::Held => {
                self.counters.count("piece held on a wire");
                if let Some(connection) = self.net.open.get_mut(&id) {
                    connection.held_back.push_back(back);
                }
            }
            DeliveryOutcome::Arrives { after_us } => {
                let at = self.arrival_time(after_us);
                let Some(connection) = self.net.open.get_mut(&id) else {
                    return;
                };
                if !connection.held_back.is_empty() {
                    connection.held_back.push_back(back);
                    return;
                }
                connection.last_return_arrival = connection.last_return_arrival.max(at);
                let at = connection.last_return_arrival;
                self.schedule_at(at, SimEvent::ToCaller(id, back));
            }
        }
    }

    fn decide_delivery(
        &mut self,
        from: LinkEndpoint,
        to: LinkEndpoint,
        stalled: bool,
    ) -> DeliveryOutcome {
        use rand::Rng as _;
        let draws = (self.rng.net.random(), self.rng.net.random());
        if stalled {
            DeliveryOutcome::Lost
        } else {
            self.net.links.link(from, to).delivery(draws)
        }
    }

    fn arrival_time(&mut self, after_us: u64) -> Time {
        let latency_us = between(&mut self.rng.net, self.schedule.latency_us);
        Time(self.now.0 + (latency_us + after_us).cast_signed())
    }

    fn stall(&mut self, id: ConnectionId) {
        self.counters.count("piece lost on a wire");
        if let Some(connection) = self.net.open.get_mut(&id) {
            connection.stalled = true;
        }
    }

    /// Resets the connection at both ends, whatever the state of its links.
    pub(crate) fn reset(&mut self, id: ConnectionId) {
        let at = self.arrival_time(0);
        let Some(connection) = self.net.open.get_mut(&id) else {
            return;
        };
        connection.held_forward.clear();
        connection.held_back.clear();
        connection.stalled = true;
        let (there, back) = (
            connection.last_forward_arrival.max(at),
            connection.last_return_arrival.max(at),
        );
        self.schedule_at(there, SimEvent::ToBroker(id, CallerMessage::Close));
        self.schedule_at(back, SimEvent::ToCaller(id, BrokerMessage::Closed("reset")));
    }

    /// Call this after a link was repaired. Sends held messages, and resets connections that lost one.
    pub(crate) fn on_links_repaired(&mut self) {
        let open: Vec<ConnectionId> = self.net.open.keys().copied().collect();
        for id in open {
            let Some(connection) = self.net.open.get_mut(&id) else {
                continue;
            };
            let (from, to) = connection.ends();
            let (there, back) = (self.net.links.link(from, to), self.net.links.link(to, from));
            if connection.stalled && !there.cut && !back.cut {
                self.reset(id);
                continue;
            }
            if !there.held && !there.cut {
                for message in std::mem::take(&mut connection.held_forward) {
                    self.send_to_broker(id, message);
                }
            }
            if !back.held && !back.cut {
                let connection = self.net.open.get_mut(&id);
                let held = connection.map(|c| std::mem::take(&mut c.held_back));
                for message in held.unwrap_or_default() {
                    self.send_to_caller(id, message);
                }
            }
        }
    }

    /// Closes a dead broker's halves of all connections.
    pub(crate) fn drop_connections_of(&mut self, broker: BrokerId) {
        let open: Vec<ConnectionId> = self.net.open.keys().copied().collect();
        for id in open {
            let Some(connection) = self.net.open.get_mut(&id) else {
                continue;
            };
            if connection.to == broker && connection.broker_open {
                connection.broker_open = false;
                connection.waiting.clear();
                self.send_to_caller(id, BrokerMessage::Closed("connection reset by peer"));
            }
            let caller = self.net.open.get(&id).map(|c| (c.caller, c.caller_open));
            if let Some((ConnectionOwner::Peer { broker: from, .. }, true)) = caller
                && from == broker
            {
                self.hang_up(id);
            }
        }
    }

    /// Handles a power loss: all messages in flight are lost, and clients see their connections reset.
    pub(crate) fn drop_all_in_flight(&mut self) {
        self.queue
            .retain(|_, what| !matches!(what, SimEvent::ToBroker(..) | SimEvent::ToCaller(..)));
        let open: Vec<ConnectionId> = self.net.open.keys().copied().collect();
        for id in open {
            let Some(connection) = self.net.open.get_mut(&id) else {
                continue;
            };
            connection.broker_open = false;
            connection.held_forward.clear();
            connection.held_back.clear();
            connection.waiting.clear();
            match (connection.caller, connection.caller_open) {
                (ConnectionOwner::Client { .. }, true) => {
                    let at = self.arrival_time(0);
                    self.schedule_at(
                        at,
                        SimEvent::ToCaller(id, BrokerMessage::Closed("connection reset by peer")),
                    );
                }
                _ => self.forget(id),
            }
        }
    }

    /// Removes a connection once both halves are closed.
    pub(crate) fn forget_if_closed(&mut self, id: ConnectionId) {
        if let Some(connection) = self.net.open.get(&id)
            && !connection.caller_open
            && !connection.broker_open
        {
            self.forget(id);
        }
    }

    fn forget(&mut self, id: ConnectionId) {
        let Some(connection) = self.net.open.remove(&id) else {
            return;
        };
        if let ConnectionOwner::Peer { broker, lane } = connection.caller {
            let key = (broker, connection.to, lane);
            if self.net.lanes.get(&key) == Some(&id) {
                self.net.lanes.remove(&key);
            }
        }
    }
}
