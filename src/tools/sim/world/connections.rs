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
use rand::RngExt as _;
use rand::rngs::SmallRng;

use crate::report::SimCounters;
use crate::rng::{between, stream};
use crate::schedule::SimSchedule;
use crate::world::queue::{EventQueue, SimEvent};

/// How long a broker waits for a connection to another one, as in the runtime.
const CONNECT_TIMEOUT_MS: i64 = 10_000;
/// The range of the delay of a duplicated request, in microseconds.
const LATE_US: (u64, u64) = (20_000, 1_500_000);
const PURPOSE: u64 = 2;
/// The directions of a connection, as indexes into its arrays.
const TO_BROKER: usize = 0;
const TO_CALLER: usize = 1;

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
    last_arrivals: [Time; 2],
    held: [Vec<SimEvent>; 2],
}

/// All connections and the links that they run over.
pub(crate) struct SimNetwork {
    pub links: LinkTable,
    pub open: BTreeMap<ConnectionId, SimConnection>,
    pub lanes: BTreeMap<(BrokerId, BrokerId, PeerChannel), ConnectionId>,
    pub latency_us: (u64, u64),
    /// The share of requests that [`SimNetwork::repeat_late`] duplicates.
    pub late_ends_percent: u32,
    pub counters: SimCounters,
    rng: SmallRng,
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

impl SimNetwork {
    pub fn new(schedule: &SimSchedule) -> SimNetwork {
        SimNetwork {
            links: LinkTable::default(),
            open: BTreeMap::new(),
            lanes: BTreeMap::new(),
            latency_us: schedule.latency_us,
            late_ends_percent: schedule.late_ends,
            counters: SimCounters::default(),
            rng: stream(schedule.seed, PURPOSE),
            last_connection_id: 0,
        }
    }

    /// Starts opening a connection. The result is delivered to the caller later.
    pub fn connect(
        &mut self,
        queue: &mut EventQueue,
        caller: ConnectionOwner,
        to: BrokerId,
    ) -> ConnectionId {
        self.last_connection_id += 1;
        let id = ConnectionId(self.last_connection_id);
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
            last_arrivals: [queue.now; 2],
            held: Default::default(),
        };
        self.open.insert(id, connection);
        self.send_to_broker(queue, id, CallerMessage::Open);
        if matches!(caller, ConnectionOwner::Peer { .. }) {
            queue.push_in_ms(CONNECT_TIMEOUT_MS, SimEvent::ConnectTimeout(id));
        }
        id
    }

    /// Sends a request of a broker to another one over the lane's connection.
    pub fn send_to_peer(
        &mut self,
        queue: &mut EventQueue,
        from: BrokerId,
        to: BrokerId,
        lane: PeerChannel,
        frame: Bytes,
    ) {
        let key = (from, to, lane);
        let id = match self.lanes.get(&key) {
            Some(id) => *id,
            None => {
                let id = self.connect(queue, ConnectionOwner::Peer { broker: from, lane }, to);
                self.lanes.insert(key, id);
                id
            }
        };
        let Some(connection) = self.open.get_mut(&id) else {
            return;
        };
        if connection.accepted {
            self.send_to_broker(queue, id, CallerMessage::Request(frame));
        } else {
            connection.outbox.push(frame);
        }
    }

    /// Duplicates some requests that end a transaction and delivers them late, like an attempt that its sender timed
    /// out (T4). A faulty link cannot cause this, because it delays the retry as much as the first attempt.
    pub fn repeat_late(&mut self, queue: &mut EventQueue, id: ConnectionId, frame: &Bytes) {
        let key = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
        let api = key.and_then(ApiKey::from_code);
        let ends = matches!(api, Some(ApiKey::EndTxn | ApiKey::WriteTxnMarkers));
        let percent = u64::from(self.late_ends_percent);
        if !ends || percent == 0 {
            return;
        }
        let Some(first) = self.open.get(&id).filter(|first| first.caller_open) else {
            return;
        };
        if between(&mut self.rng, (1, 100)) > percent {
            return;
        }
        let again = self.connect(queue, first.caller, first.to);
        if let Some(connection) = self.open.get_mut(&again) {
            (connection.caller_open, connection.accepted) = (false, true);
        }
        self.counters.count("end of a transaction repeated late");
        let late_us = between(&mut self.rng, LATE_US);
        let at = self.arrival_time(queue.now, late_us);
        let request = CallerMessage::Request(frame.clone());
        queue.push_at(at, SimEvent::ToBroker(again, request));
        queue.push_at(at, SimEvent::ToBroker(again, CallerMessage::Close));
    }

    /// Closes the caller's half of a connection.
    pub fn hang_up(&mut self, queue: &mut EventQueue, id: ConnectionId) {
        let Some(connection) = self.open.get_mut(&id) else {
            return;
        };
        connection.caller_open = false;
        self.lanes.retain(|_, used| *used != id);
        self.send_to_broker(queue, id, CallerMessage::Close);
    }

    /// Marks a connection as accepted and sends its queued requests.
    pub fn on_accepted(&mut self, queue: &mut EventQueue, id: ConnectionId) {
        let Some(connection) = self.open.get_mut(&id) else {
            return;
        };
        connection.accepted = true;
        for frame in std::mem::take(&mut connection.outbox) {
            self.send_to_broker(queue, id, CallerMessage::Request(frame));
        }
    }

    /// Whether a peer connection has been established.
    pub fn is_accepted(&self, id: ConnectionId) -> bool {
        self.open.get(&id).is_none_or(|c| c.accepted)
    }

    pub fn send_to_broker(
        &mut self,
        queue: &mut EventQueue,
        id: ConnectionId,
        message: CallerMessage,
    ) {
        self.send(queue, id, TO_BROKER, SimEvent::ToBroker(id, message));
    }

    pub fn send_to_caller(
        &mut self,
        queue: &mut EventQueue,
        id: ConnectionId,
        message: BrokerMessage,
    ) {
        self.send(queue, id, TO_CALLER, SimEvent::ToCaller(id, message));
    }

    fn send(
        &mut self,
        queue: &mut EventQueue,
        id: ConnectionId,
        direction: usize,
        arrival: SimEvent,
    ) {
        let Some(connection) = self.open.get_mut(&id) else {
            return;
        };
        let (caller, broker) = connection.ends();
        let (from, to) = [(caller, broker), (broker, caller)][direction];
        let draws = (self.rng.random(), self.rng.random());
        let outcome = if connection.stalled {
            DeliveryOutcome::Lost
        } else {
            self.links.link(from, to).delivery(draws)
        };

        match outcome {
            DeliveryOutcome::Lost => {
                self.counters.count("piece lost on a wire");
                connection.stalled = true;
            }
            DeliveryOutcome::Reset => self.reset(queue, id),
            DeliveryOutcome::Held => {
                self.counters.count("piece held on a wire");
                connection.held[direction].push(arrival);
            }
            DeliveryOutcome::Arrives { after_us } => {
                let at = self.arrival_time(queue.now, after_us);
                let connection = self.open.get_mut(&id).expect("found above");
                // Nothing overtakes a held message.
                if !connection.held[direction].is_empty() {
                    return connection.held[direction].push(arrival);
                }
                let last = &mut connection.last_arrivals[direction];
                *last = at.max(*last);
                queue.push_at(*last, arrival);
            }
        }
    }

    fn arrival_time(&mut self, now: Time, after_us: u64) -> Time {
        let latency_us = between(&mut self.rng, self.latency_us);
        Time(now.0 + (latency_us + after_us).cast_signed())
    }

    /// Resets the connection at both ends, whatever the state of its links.
    fn reset(&mut self, queue: &mut EventQueue, id: ConnectionId) {
        let at = self.arrival_time(queue.now, 0);
        let Some(connection) = self.open.get_mut(&id) else {
            return;
        };
        connection.held = Default::default();
        connection.stalled = true;
        let [there, back] = connection.last_arrivals.map(|last| last.max(at));
        queue.push_at(there, SimEvent::ToBroker(id, CallerMessage::Close));
        queue.push_at(back, SimEvent::ToCaller(id, BrokerMessage::Closed("reset")));
    }

    /// Call this after a link was repaired. Sends held messages, and resets connections that lost one.
    pub fn on_links_repaired(&mut self, queue: &mut EventQueue) {
        let open: Vec<ConnectionId> = self.open.keys().copied().collect();
        for id in open {
            let connection = &self.open[&id];
            let (from, to) = connection.ends();
            let (there, back) = (self.links.link(from, to), self.links.link(to, from));
            if connection.stalled && !there.cut && !back.cut {
                self.reset(queue, id);
                continue;
            }
            for (direction, link) in [(TO_BROKER, there), (TO_CALLER, back)] {
                if !link.held
                    && !link.cut
                    && let Some(connection) = self.open.get_mut(&id)
                {
                    for arrival in std::mem::take(&mut connection.held[direction]) {
                        self.send(queue, id, direction, arrival);
                    }
                }
            }
        }
    }

    /// Closes a dead broker's halves of all connections.
    pub fn drop_connections_of(&mut self, queue: &mut EventQueue, broker: BrokerId) {
        let open: Vec<ConnectionId> = self.open.keys().copied().collect();
        for id in open {
            let Some(connection) = self.open.get_mut(&id) else {
                continue;
            };
            if connection.to == broker && connection.broker_open {
                connection.broker_open = false;
                connection.waiting.clear();
                self.send_to_caller(queue, id, BrokerMessage::Closed("connection reset by peer"));
            }
            let caller = self.open.get(&id).map(|c| (c.caller, c.caller_open));
            if let Some((ConnectionOwner::Peer { broker: from, .. }, true)) = caller
                && from == broker
            {
                self.hang_up(queue, id);
            }
        }
    }

    /// Handles a power loss: all messages in flight are lost, and clients see their connections reset.
    pub fn drop_all_in_flight(&mut self, queue: &mut EventQueue) {
        queue
            .events
            .retain(|_, what| !matches!(what, SimEvent::ToBroker(..) | SimEvent::ToCaller(..)));
        let open: Vec<ConnectionId> = self.open.keys().copied().collect();
        for id in open {
            let Some(connection) = self.open.get_mut(&id) else {
                continue;
            };
            connection.broker_open = false;
            connection.held = Default::default();
            connection.waiting.clear();
            match (connection.caller, connection.caller_open) {
                (ConnectionOwner::Client { .. }, true) => {
                    let at = self.arrival_time(queue.now, 0);
                    let closed = BrokerMessage::Closed("connection reset by peer");
                    queue.push_at(at, SimEvent::ToCaller(id, closed));
                }
                _ => self.forget(id),
            }
        }
    }

    /// Removes a connection once both halves are closed.
    pub fn forget_if_closed(&mut self, id: ConnectionId) {
        if let Some(connection) = self.open.get(&id)
            && !connection.caller_open
            && !connection.broker_open
        {
            self.forget(id);
        }
    }

    fn forget(&mut self, id: ConnectionId) {
        self.open.remove(&id);
        self.lanes.retain(|_, used| *used != id);
    }

    pub fn reset_connections_to(&mut self, queue: &mut EventQueue, broker: BrokerId) {
        let open = self.open.iter();
        let of_broker = open.filter(|(_, c)| c.to == broker && c.broker_open);
        let ids: Vec<ConnectionId> = of_broker.map(|(id, _)| *id).collect();
        for id in ids {
            self.reset(queue, id);
        }
    }
}
