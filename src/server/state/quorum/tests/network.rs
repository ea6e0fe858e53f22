//! Quorum members with a simulated network and disks, in virtual time, from one seed.
//!
//! Connections behave like the brokers': the requests of a channel are sequential, a loss is reported once, and a
//! disconnect discards late responses. Messages on an open connection may also be dropped, as by a peer that hangs.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use klar_base::ids::{BrokerId, LeaderEpoch, Offset, Time};
use klar_protocol::messages::begin_quorum_epoch::BeginQuorumEpochResponse;
use klar_protocol::messages::end_quorum_epoch::EndQuorumEpochResponse;
use klar_protocol::messages::fetch::{FetchRequest, FetchResponse};
use klar_protocol::messages::fetch_snapshot::{FetchSnapshotRequest, FetchSnapshotResponse};
use klar_protocol::messages::vote::VoteResponse;
use klar_protocol::{ErrorCode, RecordRanges, WireReader, WireWriter};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::disk::{TestLog, TestRecord, offset};
use super::invariants::QuorumChecker;
use crate::quorum::{
    ElectionState, FollowerStep, LogView, QuorumAction, QuorumChannel, QuorumConfig,
    QuorumFetchDecision, QuorumFetchRequest, QuorumFetchResponse, QuorumNode, QuorumRequest,
    SnapshotChunk, SnapshotChunkRequest, SnapshotChunkResponse, SnapshotFetchDecision, SnapshotId,
};

/// A cluster's size and network conditions.
#[derive(Debug, Clone)]
pub struct NetworkConditions {
    pub voters: i32,
    pub observers: i32,
    /// Bounds of a message's latency, in microseconds.
    pub delay_us: (i64, i64),
    /// Bounds of a sync, in microseconds.
    pub sync_us: (i64, i64),
    /// Dropped messages per thousand.
    pub dropped_per_mille: u32,
    /// How many action lists per thousand are interrupted by a power loss.
    pub midway_crashes: u32,
    /// Messages pass through the protocol's bytes.
    pub encoded: bool,
    /// Committed records between two snapshots of a broker.
    pub snapshot_every: Option<i64>,
}

impl NetworkConditions {
    pub fn calm(voters: i32) -> NetworkConditions {
        NetworkConditions {
            voters,
            observers: 0,
            delay_us: (50, 300),
            sync_us: (1_000, 5_000),
            dropped_per_mille: 0,
            midway_crashes: 0,
            encoded: true,
            snapshot_every: None,
        }
    }
}

/// How bytes fare from one broker to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    Open,
    /// Connections break and none can be made.
    Cut,
    /// Bytes vanish without an error on either side.
    Silent,
    /// Every message takes this much longer.
    Slow {
        ms: i64,
    },
}

#[derive(Debug, Clone)]
pub enum QuorumResponse {
    Vote(VoteResponse),
    Begin(BeginQuorumEpochResponse),
    End(EndQuorumEpochResponse),
    Fetch(FetchResponse),
    Snapshot(FetchSnapshotResponse),
}

type ChannelKey = (BrokerId, BrokerId, QuorumChannel);

#[derive(Debug)]
enum Event {
    Wake(BrokerId),
    Request(ChannelKey, u64, QuorumRequest),
    Response(ChannelKey, u64, QuorumResponse),
    Lost(ChannelKey, u64),
    Synced(BrokerId, u32, usize),
    FetchWaitExpired(BrokerId, u32),
    Planned(usize),
}

struct DelayedFetch {
    channel_key: ChannelKey,
    connection: u64,
    request: QuorumFetchRequest,
    until: Time,
}

/// One broker.
pub struct Node {
    pub quorum: Option<QuorumNode>,
    pub disk: TestLog,
    /// Counts starts, so that events for an earlier incarnation do not reach a later one.
    incarnation: u32,
    pub high_watermark: Option<Offset>,
    delayed_fetches: Vec<DelayedFetch>,
    /// The received part of a snapshot.
    pieces: (Option<SnapshotId>, BytesMut),
    paused: Option<Vec<Event>>,
    wake: Option<Time>,
    syncing: bool,
    /// It began a clean stop.
    stopping: bool,
    /// As leader: when each voter last fetched, for the invariant checker.
    last_fetches: BTreeMap<BrokerId, Time>,
}

/// The simulated cluster. Steps are planned before the run and looked up by number.
pub struct Network {
    pub now: Time,
    pub nodes: BTreeMap<BrokerId, Node>,
    pub checker: QuorumChecker,
    pub random: SmallRng,
    conditions: NetworkConditions,
    queue: BTreeMap<(Time, u64), Event>,
    number: u64,
    connections: BTreeMap<ChannelKey, u64>,
    /// Connection losses that are not reported yet. Requests sent meanwhile are lost too, and a disconnect cancels the
    /// report.
    lost: BTreeMap<ChannelKey, u64>,
    links: BTreeMap<(BrokerId, BrokerId), Link>,
    values: u64,
    /// Requests sent so far.
    pub sent: u64,
    trace: bool,
}

/// Puts a message through the bytes it would be on a wire.
macro_rules! through_bytes {
    ($message:expr, $type:ty, $version:expr) => {{
        let mut writer = WireWriter::new();
        $message.encode(&mut writer, $version).unwrap();
        let mut reader = WireReader::new(writer.finish_value());
        <$type>::decode(&mut reader, $version).unwrap()
    }};
}

impl Network {
    pub fn new(seed: u64, conditions: NetworkConditions) -> Network {
        let mut network = Network {
            now: Time(1_000_000),
            nodes: BTreeMap::new(),
            checker: QuorumChecker::default(),
            random: SmallRng::seed_from_u64(seed),
            queue: BTreeMap::new(),
            number: 0,
            connections: BTreeMap::new(),
            lost: BTreeMap::new(),
            links: BTreeMap::new(),
            values: 0,
            sent: 0,
            trace: std::env::var_os("KLAR_QUORUM_TRACE").is_some(),
            conditions,
        };
        for id in 1..=network.conditions.voters + network.conditions.observers {
            network
                .nodes
                .insert(BrokerId(id), Node::new(TestLog::default()));
        }
        network
    }

    pub fn start_all(&mut self) {
        for id in self.ids() {
            self.start(id);
        }
    }

    pub fn ids(&self) -> Vec<BrokerId> {
        self.nodes.keys().copied().collect()
    }

    pub fn voters(&self) -> BTreeSet<BrokerId> {
        (1..=self.conditions.voters).map(BrokerId).collect()
    }

    pub fn majority(&self) -> usize {
        self.voters().len() / 2 + 1
    }

    pub fn node(&mut self, id: BrokerId) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    pub fn alive(&self, id: BrokerId) -> bool {
        self.nodes[&id].quorum.is_some()
    }

    /// The nodes that consider themselves the leader.
    pub fn leaders(&self) -> Vec<BrokerId> {
        let leads = |node: &Node| node.quorum.as_ref().is_some_and(QuorumNode::is_leader);
        let nodes = self.nodes.iter();
        nodes
            .filter(|(_, node)| leads(node))
            .map(|(id, _)| *id)
            .collect()
    }

    pub fn start(&mut self, id: BrokerId) {
        if self.alive(id) {
            return;
        }
        // Shorter than the defaults, so that a few seconds of faults hold many elections.
        let config = QuorumConfig {
            election_timeout_ms: 300,
            fetch_timeout_ms: 400,
            request_timeout_ms: 300,
            ..QuorumConfig::new(id, "klar", self.voters())
        };
        let (seed, now) = (self.random.random(), self.now);
        let node = self.node(id);
        let saved = node.disk.state.as_deref();
        let saved = saved.map(|file| ElectionState::decode(file).unwrap());
        node.quorum = Some(QuorumNode::new(config, saved, seed, now));
        node.incarnation += 1;
        node.high_watermark = None;
        node.wake = None;
        node.paused = None;
        node.syncing = false;
        node.stopping = false;
        node.delayed_fetches.clear();
        node.pieces = Default::default();
        node.last_fetches.clear();
        self.log_trace(|| format!("{id} starts with {saved:?}"));
        // What a crash left unsynced is synced before it counts.
        self.sync(id);
        self.call(id, |quorum, now, disk| quorum.on_tick(now, disk));
    }

    /// The program ends; what was written stays, what was not synced stays only without `power_loss`.
    pub fn kill(&mut self, id: BrokerId, power_loss: bool) {
        if !self.alive(id) {
            return;
        }
        self.log_trace(|| format!("{id} is killed, power loss {power_loss}"));
        let (synced, end) = (self.nodes[&id].disk.synced, self.nodes[&id].disk.log.len());
        let kept = if power_loss {
            self.random.random_range(synced..=end)
        } else {
            end
        };
        let node = self.node(id);
        node.quorum = None;
        node.paused = None;
        node.delayed_fetches.clear();
        node.disk.log.truncate(kept);
        self.lost.retain(|channel_key, _| channel_key.0 != id);
        let wires: Vec<ChannelKey> = self.connections.keys().copied().collect();
        for channel_key in wires {
            if channel_key.0 == id {
                self.connections.remove(&channel_key);
            } else if channel_key.1 == id {
                self.break_connection(channel_key);
            }
        }
    }

    /// Stops taking input and time.
    pub fn pause(&mut self, id: BrokerId) {
        if self.alive(id) {
            self.log_trace(|| format!("{id} is paused"));
            self.node(id).paused.get_or_insert_with(Vec::new);
        }
    }

    pub fn resume(&mut self, id: BrokerId) {
        let Some(missed) = self.node(id).paused.take() else {
            return;
        };
        self.log_trace(|| format!("{id} goes on"));
        // The first input brings the current time, and the checker starts over.
        self.node(id).last_fetches.clear();
        for event in missed {
            self.handle_event(event);
        }
        self.call(id, |quorum, now, disk| quorum.on_tick(now, disk));
    }

    pub fn set_link(&mut self, from: BrokerId, to: BrokerId, link: Link) {
        self.log_trace(|| format!("link {from}>{to}: {link:?}"));
        self.links.insert((from, to), link);
        if link == Link::Cut {
            let wires: Vec<ChannelKey> = self.connections.keys().copied().collect();
            let pair = BTreeSet::from([from, to]);
            for channel_key in wires {
                if BTreeSet::from([channel_key.0, channel_key.1]) == pair {
                    self.break_connection(channel_key);
                }
            }
        }
    }

    pub fn set_links(&mut self, a: BrokerId, b: BrokerId, link: Link) {
        self.set_link(a, b, link);
        self.set_link(b, a, link);
    }

    /// Brokers that began a clean stop end and start again.
    pub fn restart_the_resigned(&mut self) {
        for id in self.ids() {
            if std::mem::take(&mut self.node(id).stopping) {
                self.kill(id, false);
                self.start(id);
            }
        }
    }

    /// No more faults: links are open, everybody is up.
    pub fn heal(&mut self) {
        self.links.clear();
        self.conditions.dropped_per_mille = 0;
        self.conditions.midway_crashes = 0;
        for id in self.ids() {
            self.resume(id);
            self.start(id);
        }
    }

    /// A client's decision at whoever believes to lead.
    pub fn append(&mut self, id: BrokerId) {
        let Some(quorum) = &self.nodes[&id].quorum else {
            return;
        };
        if quorum.is_leader() && self.nodes[&id].paused.is_none() {
            let epoch = quorum.epoch();
            self.append_entry(id, epoch);
        }
    }

    fn append_entry(&mut self, id: BrokerId, epoch: LeaderEpoch) {
        self.values += 1;
        let value = self.values;
        self.node(id).disk.append(TestRecord { epoch, value });
        self.sync(id);
        self.call(id, |quorum, now, disk| quorum.on_log_changed(now, disk));
    }

    /// Leaders begin a clean stop.
    pub fn resign_leaders(&mut self) {
        for id in self.leaders() {
            if self.nodes[&id].paused.is_none() {
                self.call(id, |quorum, now, disk| quorum.resign(now, disk));
                self.checker.count_event("a leader resigned");
                self.node(id).stopping = true;
            }
        }
    }

    pub fn plan(&mut self, at: Time, step: usize) {
        self.push(at, Event::Planned(step));
    }

    /// Runs until `until` or the first violation; planned steps are given to `planned`.
    pub fn run(&mut self, until: Time, planned: &mut dyn FnMut(&mut Network, usize)) {
        while self.checker.violation.is_none() {
            let Some(entry) = self.queue.first_entry() else {
                break;
            };
            let (at, _) = *entry.key();
            if at > until {
                break;
            }
            let event = entry.remove();
            self.now = at;
            match event {
                Event::Planned(step) => planned(self, step),
                event => self.handle_event(event),
            }
        }
        self.now = self.now.max(until);
    }

    pub fn run_ms(&mut self, ms: i64) {
        self.run(self.now.plus_ms(ms), &mut |_, _| {});
    }

    /// Runs until `done`, for at most `ms`; how long it took.
    pub fn run_until(&mut self, ms: i64, done: impl Fn(&Network) -> bool) -> Option<i64> {
        let began = self.now;
        while self.checker.violation.is_none() && !done(self) {
            let next = self.queue.first_key_value().map(|((at, _), _)| *at);
            let next = next.filter(|at| *at <= began.plus_ms(ms))?;
            self.run(next, &mut |_, _| {});
        }
        done(self).then_some((self.now.0 - began.0) / 1000)
    }

    fn log_trace(&self, what: impl FnOnce() -> String) {
        if self.trace {
            println!("{:>10} {}", self.now.0, what());
        }
    }

    fn push(&mut self, at: Time, event: Event) {
        self.number += 1;
        self.queue.insert((at, self.number), event);
    }

    fn later(&mut self, (from_us, to_us): (i64, i64)) -> Time {
        Time(self.now.0 + self.random.random_range(from_us..=to_us))
    }

    fn handle_event(&mut self, event: Event) {
        let to = match &event {
            Event::Wake(id) | Event::Synced(id, ..) | Event::FetchWaitExpired(id, _) => *id,
            Event::Request(channel_key, ..) => channel_key.1,
            Event::Response(channel_key, ..) | Event::Lost(channel_key, _) => channel_key.0,
            Event::Planned(_) => unreachable!(),
        };
        let node = self.nodes.get_mut(&to).unwrap();
        if node.quorum.is_none() {
            return;
        }
        if let Some(missed) = &mut node.paused {
            missed.push(event);
            return;
        }
        match event {
            Event::Wake(id) => {
                if self.node(id).wake.is_some_and(|at| at <= self.now) {
                    self.node(id).wake = None;
                    self.call(id, |quorum, now, disk| quorum.on_tick(now, disk));
                }
            }
            Event::Request(channel_key, connection, request) => {
                if self.connections.get(&channel_key) == Some(&connection) {
                    self.log_trace(|| format!("{channel_key:?} {request:?}"));
                    self.take_request(channel_key, connection, request);
                }
            }
            Event::Response(channel_key, connection, answer) => {
                if self.connections.get(&channel_key) == Some(&connection) {
                    self.log_trace(|| format!("answer to {channel_key:?} {answer:?}"));
                    self.take_response(channel_key, answer);
                }
            }
            Event::Lost(channel_key, number) => {
                let (at, peer, channel) = channel_key;
                if self.lost.get(&channel_key) != Some(&number) {
                    return;
                }
                self.lost.remove(&channel_key);
                self.log_trace(|| format!("{at} lost {peer} {channel:?}"));
                self.call(at, |quorum, now, disk| {
                    quorum.on_peer_lost(now, disk, peer, channel)
                });
            }
            Event::Synced(id, life, upto) => {
                if self.nodes[&id].incarnation == life {
                    self.take_synced(id, upto);
                }
            }
            Event::FetchWaitExpired(id, life) => {
                if self.nodes[&id].incarnation == life {
                    self.complete_delayed_fetches(id);
                }
            }
            Event::Planned(_) => unreachable!(),
        }
    }

    /// Makes one call on a member and executes the resulting actions.
    fn call<T>(
        &mut self,
        id: BrokerId,
        verb: impl FnOnce(&mut QuorumNode, Time, &TestLog) -> T,
    ) -> Option<T> {
        let now = self.now;
        let node = self.nodes.get_mut(&id).unwrap();
        let quorum = node.quorum.as_mut()?;
        let told = verb(quorum, now, &node.disk);
        quorum.check_invariants();
        let actions = quorum.take_actions();
        if !self.execute(id, actions) {
            return None;
        }
        self.complete_delayed_fetches(id);
        self.check_leader_timeout(id);
        let node = self.nodes.get_mut(&id).unwrap();
        let next = node.quorum.as_ref().and_then(QuorumNode::next_wakeup);
        if let Some(at) = next
            && node.wake.is_none_or(|wake| at < wake)
        {
            let at = at.max(now);
            node.wake = Some(at);
            self.push(at, Event::Wake(id));
        }
        Some(told)
    }

    fn check_leader_timeout(&mut self, id: BrokerId) {
        let node = &self.nodes[&id];
        let Some(quorum) = node.quorum.as_ref().filter(|quorum| quorum.is_leader()) else {
            return;
        };
        let patience_ms = quorum.config().fetch_timeout_ms * 3 / 2 + 1;
        let heard = node
            .last_fetches
            .iter()
            .map(|(id, at)| (*at, *id))
            .collect();
        let needed = self.majority() - 1;
        if node.last_fetches.len() >= needed {
            self.checker
                .check_majority_contact(id, self.now, &heard, needed, patience_ms);
        }
    }

    /// Executes actions; returns false if the broker died meanwhile.
    fn execute(&mut self, id: BrokerId, actions: Vec<QuorumAction>) -> bool {
        let crashes = self
            .random
            .random_ratio(self.conditions.midway_crashes, 1000);
        let dies_at = self.random.random_range(0..=actions.len());
        for (at, action) in actions.into_iter().enumerate() {
            if crashes && at == dies_at {
                self.checker.count_event("power lost between actions");
                self.kill(id, true);
                return false;
            }
            self.log_trace(|| format!("{id} {action:?}"));
            match action {
                QuorumAction::Persist(state) => self.node(id).disk.state = Some(state.encode()),
                QuorumAction::Send { to, request } => self.send(id, to, request),
                QuorumAction::Disconnect { to, channel } => {
                    self.connections.remove(&(id, to, channel));
                    self.lost.remove(&(id, to, channel));
                }
                QuorumAction::LeaderChanged { .. } => {}
                QuorumAction::BecameLeader { epoch, .. } => self.take_leadership(id, epoch),
                QuorumAction::HighWatermark(to) => self.take_high_watermark(id, to),
            }
        }
        self.alive(id)
    }

    fn take_leadership(&mut self, id: BrokerId, epoch: LeaderEpoch) {
        self.checker.count_event("elected");
        self.checker
            .check_new_leader(id, epoch, &self.nodes[&id].disk);
        let (now, voters) = (self.now, self.voters());
        self.node(id).last_fetches = voters.into_iter().map(|id| (id, now)).collect();
        self.node(id).last_fetches.remove(&id);
        self.append_entry(id, epoch);
    }

    fn take_high_watermark(&mut self, id: BrokerId, to: Offset) {
        let voters = self.voters();
        let majority = self.majority();
        let node = &self.nodes[&id];
        let Some(quorum) = &node.quorum else {
            return;
        };
        let before = node.high_watermark;
        let epoch = quorum.epoch();
        self.checker
            .check_committed(id, epoch, before, to, &node.disk);
        if quorum.is_leader() {
            let disks = voters.iter().map(|voter| &self.nodes[voter].disk);
            self.checker
                .check_leader_committed(epoch, to, &node.disk, disks, majority);
        }
        self.node(id).high_watermark = Some(to);
        self.snapshot_if_due(id);
    }

    /// A broker makes a snapshot of what is committed and synced there.
    fn snapshot_if_due(&mut self, id: BrokerId) {
        let Some(every) = self.conditions.snapshot_every else {
            return;
        };
        let node = self.node(id);
        let Some(committed) = node.high_watermark else {
            return;
        };
        let end = committed.min(node.disk.durable_end());
        let last = node.disk.snapshot().map_or(Offset::ZERO, |id| id.end);
        if end.0 - last.0 >= every {
            node.disk.take_snapshot(end);
            self.checker.count_event("a snapshot was made");
        }
    }

    fn link(&self, from: BrokerId, to: BrokerId) -> Link {
        self.links.get(&(from, to)).copied().unwrap_or(Link::Open)
    }

    /// When a message arrives; `None` if it never does.
    fn arrival(&mut self, from: BrokerId, to: BrokerId) -> Option<Time> {
        let at = self.later(self.conditions.delay_us);
        if self
            .random
            .random_ratio(self.conditions.dropped_per_mille, 1000)
        {
            return None;
        }
        match self.link(from, to) {
            Link::Open => Some(at),
            Link::Slow { ms } => Some(at.plus_ms(ms)),
            Link::Cut | Link::Silent => None,
        }
    }

    fn send(&mut self, from: BrokerId, to: BrokerId, request: QuorumRequest) {
        self.sent += 1;
        let channel_key = (from, to, request.channel());
        if self.lost.contains_key(&channel_key) {
            return;
        }
        let broken =
            !self.alive(to) || self.link(from, to) == Link::Cut || self.link(to, from) == Link::Cut;
        if broken {
            self.connections.remove(&channel_key);
            return self.lose(channel_key);
        }
        self.number += 1;
        let fresh = self.number;
        let connection = *self.connections.entry(channel_key).or_insert(fresh);
        let request = if self.conditions.encoded {
            encoded(request)
        } else {
            request
        };
        if let Some(at) = self.arrival(from, to) {
            self.push(at, Event::Request(channel_key, connection, request));
        }
    }

    fn break_connection(&mut self, channel_key: ChannelKey) {
        if self.connections.remove(&channel_key).is_some() {
            self.lose(channel_key);
        }
    }

    fn lose(&mut self, channel_key: ChannelKey) {
        let at = self.later((20, 400));
        self.number += 1;
        self.lost.insert(channel_key, self.number);
        self.push(at, Event::Lost(channel_key, self.number));
    }

    fn take_request(&mut self, channel_key: ChannelKey, connection: u64, request: QuorumRequest) {
        let id = channel_key.1;
        let answer = match request {
            QuorumRequest::Vote(request) => self
                .call(id, |quorum, now, disk| quorum.on_vote(now, disk, &request))
                .map(QuorumResponse::Vote),
            QuorumRequest::BeginEpoch(request) => self
                .call(id, |quorum, now, disk| {
                    quorum.on_begin_quorum_epoch(now, disk, &request)
                })
                .map(QuorumResponse::Begin),
            QuorumRequest::EndEpoch(request) => self
                .call(id, |quorum, now, disk| {
                    quorum.on_end_quorum_epoch(now, disk, &request)
                })
                .map(QuorumResponse::End),
            QuorumRequest::Fetch(request) => {
                return self.take_fetch(channel_key, connection, &request);
            }
            QuorumRequest::Snapshot(request) => self
                .take_fetch_snapshot(id, &request)
                .map(QuorumResponse::Snapshot),
        };
        if let Some(answer) = answer {
            self.reply(channel_key, connection, answer);
        }
    }

    fn take_fetch(&mut self, channel_key: ChannelKey, connection: u64, request: &FetchRequest) {
        let id = channel_key.1;
        let asked = QuorumFetchRequest::from_request(request).unwrap();
        let verdict = self.call(id, |quorum, now, disk| quorum.on_fetch(now, disk, &asked));
        let Some(verdict) = verdict else {
            return;
        };
        let now = self.now;
        if !matches!(verdict, QuorumFetchDecision::Refused { .. })
            && let Some(heard) = self.node(id).last_fetches.get_mut(&asked.replica)
        {
            *heard = now;
        }
        if matches!(
            verdict,
            QuorumFetchDecision::Read {
                has_updates: false,
                ..
            }
        ) {
            let until = now.plus_ms(i64::from(request.max_wait_ms));
            let life = self.nodes[&id].incarnation;
            self.node(id).delayed_fetches.push(DelayedFetch {
                channel_key,
                connection,
                request: asked,
                until,
            });
            return self.push(until, Event::FetchWaitExpired(id, life));
        }
        self.respond_to_fetch(channel_key, connection, verdict);
    }

    fn take_fetch_snapshot(
        &mut self,
        id: BrokerId,
        request: &FetchSnapshotRequest,
    ) -> Option<FetchSnapshotResponse> {
        let asked = SnapshotChunkRequest::from_request(request).unwrap();
        let verdict = self.call(id, |quorum, now, disk| {
            quorum.on_fetch_snapshot(now, disk, request.cluster_id.as_deref(), &asked)
        })?;
        let now = self.now;
        if matches!(verdict, SnapshotFetchDecision::Read { .. })
            && let Some(heard) = self.node(id).last_fetches.get_mut(&asked.replica)
        {
            *heard = now;
        }
        let whole = self.nodes[&id].disk.read_snapshot(asked.id);

        // Chunks grow with the snapshot, so that its round trips alone never use up the time to settle.
        let bytes = whole.as_ref().map_or(0, |whole| whole.len());
        let most = self.random.random_range(1..400.max(bytes / 10));
        let piece = whole.ok_or(ErrorCode::SnapshotNotFound).map(|whole| {
            let from = usize::try_from(asked.position).unwrap();
            let below = whole.len().min(from + most);
            SnapshotChunk {
                size: whole.len() as u64,
                bytes: RecordRanges::from(whole.slice(from..below)),
            }
        });
        Some(asked.to_response(id, verdict, piece))
    }

    fn respond_to_fetch(
        &mut self,
        channel_key: ChannelKey,
        connection: u64,
        verdict: QuorumFetchDecision,
    ) {
        let most = self.random.random_range(1..64);
        let disk = &self.nodes[&channel_key.1].disk;
        let records = match verdict {
            QuorumFetchDecision::Read { from, .. } => disk.read(from, most),
            _ => Bytes::new(),
        };
        let response = verdict.to_response(disk.start(), RecordRanges::from(records));
        self.reply(channel_key, connection, QuorumResponse::Fetch(response));
    }

    /// Completes delayed fetches that have updates or have waited long enough.
    fn complete_delayed_fetches(&mut self, id: BrokerId) {
        let now = self.now;
        let node = self.nodes.get_mut(&id).unwrap();
        let held = std::mem::take(&mut node.delayed_fetches);
        for fetch in held {
            let node = self.nodes.get_mut(&id).unwrap();
            let Some(quorum) = &node.quorum else {
                return;
            };
            let verdict = quorum.evaluate_fetch(&node.disk, &fetch.request);
            let quiet = matches!(
                verdict,
                QuorumFetchDecision::Read {
                    has_updates: false,
                    ..
                }
            );
            if quiet && fetch.until > now {
                node.delayed_fetches.push(fetch);
            } else {
                self.respond_to_fetch(fetch.channel_key, fetch.connection, verdict);
            }
        }
    }

    fn reply(&mut self, channel_key: ChannelKey, connection: u64, answer: QuorumResponse) {
        let answer = if self.conditions.encoded {
            response_encoded(answer)
        } else {
            answer
        };
        if let Some(at) = self.arrival(channel_key.1, channel_key.0) {
            self.push(at, Event::Response(channel_key, connection, answer));
        }
    }

    fn take_response(&mut self, channel_key: ChannelKey, answer: QuorumResponse) {
        let (id, from, _) = channel_key;
        match answer {
            QuorumResponse::Vote(response) => {
                self.call(id, |quorum, now, disk| {
                    quorum.on_vote_response(now, disk, from, &response)
                });
            }
            QuorumResponse::Begin(response) => {
                self.call(id, |quorum, now, disk| {
                    quorum.on_begin_response(now, disk, from, &response)
                });
            }
            QuorumResponse::End(response) => {
                self.call(id, |quorum, now, disk| {
                    quorum.on_end_response(now, disk, from, &response)
                });
            }
            QuorumResponse::Fetch(response) => {
                let told = QuorumFetchResponse::from_response(&response);
                let step = self.call(id, |quorum, now, disk| {
                    quorum.on_fetch_response(now, disk, from, &told)
                });
                let records = response.responses.first();
                let records = records.and_then(|topic| topic.partitions[0].records.as_ref());
                let records = records.map(RecordRanges::joined).unwrap_or_default();
                if let Some(step) = step {
                    self.take_step(id, step, records);
                }
            }
            QuorumResponse::Snapshot(response) => {
                let told = SnapshotChunkResponse::from_response(&response);
                let step = self.call(id, |quorum, now, disk| {
                    quorum.on_snapshot_response(now, disk, from, &told)
                });
                if let Some(step) = step {
                    self.take_step(id, step, told.bytes.joined());
                }
            }
        }
    }

    fn take_step(&mut self, id: BrokerId, step: FollowerStep, bytes: Bytes) {
        match step {
            FollowerStep::Nothing => return,
            FollowerStep::Append => self.node(id).disk.append_bytes(bytes),
            FollowerStep::StoreSnapshotChunk {
                id: snapshot,
                position,
                complete,
            } => {
                self.keep(id, snapshot, position, &bytes);
                if !complete {
                    return;
                }
                self.restore(id, snapshot);
            }
            FollowerStep::Truncate(at) => {
                let node = &self.nodes[&id];
                self.checker
                    .check_truncation(id, at, node.high_watermark, &node.disk);
                self.node(id).disk.truncate(at);
            }
            FollowerStep::TruncatesCommitted { .. } => {
                return self
                    .checker
                    .violated(format!("K2: {id} is to cut what is committed"));
            }
        }
        self.sync(id);
        self.call(id, |quorum, now, disk| quorum.on_log_changed(now, disk));
    }

    /// Keeps a piece of a snapshot.
    fn keep(&mut self, id: BrokerId, snapshot: SnapshotId, position: u64, bytes: &Bytes) {
        let (of, pieces) = &mut self.node(id).pieces;
        if position == 0 {
            *of = Some(snapshot);
            pieces.clear();
        }
        assert_eq!((*of, pieces.len() as u64), (Some(snapshot), position));
        pieces.extend_from_slice(bytes);
    }

    /// Puts a fetched snapshot in place, or fails to, as on a full disk.
    fn restore(&mut self, id: BrokerId, snapshot: SnapshotId) {
        let fails = self.random.random_ratio(1, 8);
        let (_, pieces) = std::mem::take(&mut self.node(id).pieces);
        if fails {
            return self
                .checker
                .count_event("a snapshot could not be put in place");
        }
        self.checker.count_event("a snapshot was fetched");
        self.node(id).disk.restore(snapshot, pieces.freeze());
    }

    fn sync(&mut self, id: BrokerId) {
        let at = self.later(self.conditions.sync_us);
        let node = self.node(id);
        if node.syncing || node.disk.synced == node.disk.log.len() {
            return;
        }
        node.syncing = true;
        let (life, upto) = (node.incarnation, node.disk.log.len());
        self.push(at, Event::Synced(id, life, upto));
    }

    fn take_synced(&mut self, id: BrokerId, upto: usize) {
        let node = self.node(id);
        node.syncing = false;
        node.disk.synced = upto.min(node.disk.log.len()).max(node.disk.synced);
        self.sync(id);
        self.call(id, |quorum, now, disk| quorum.on_log_changed(now, disk));
    }

    /// Whether everybody alive follows one leader and has committed everything it has.
    pub fn is_settled(&self) -> bool {
        let [leader] = self.leaders()[..] else {
            return false;
        };
        let leading = &self.nodes[&leader];
        let epoch = leading.quorum.as_ref().map(QuorumNode::epoch);
        self.nodes
            .values()
            .filter_map(|node| Some((node, node.quorum.as_ref()?)))
            .all(|(node, quorum)| {
                quorum.leader() == Some(leader)
                    && Some(quorum.epoch()) == epoch
                    && node.disk.log == leading.disk.log
                    && node.high_watermark == Some(offset(node.disk.log.len()))
            })
    }
}

impl Node {
    fn new(disk: TestLog) -> Node {
        Node {
            quorum: None,
            disk,
            incarnation: 0,
            high_watermark: None,
            delayed_fetches: Vec::new(),
            pieces: Default::default(),
            paused: None,
            wake: None,
            syncing: false,
            stopping: false,
            last_fetches: BTreeMap::new(),
        }
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.quorum.as_ref().unwrap().epoch()
    }
}

fn encoded(request: QuorumRequest) -> QuorumRequest {
    use klar_protocol::messages as m;
    let version = request.version();
    match request {
        QuorumRequest::Vote(r) => {
            QuorumRequest::Vote(through_bytes!(r, m::vote::VoteRequest, version))
        }
        QuorumRequest::BeginEpoch(r) => QuorumRequest::BeginEpoch(through_bytes!(
            r,
            m::begin_quorum_epoch::BeginQuorumEpochRequest,
            version
        )),
        QuorumRequest::EndEpoch(r) => QuorumRequest::EndEpoch(through_bytes!(
            r,
            m::end_quorum_epoch::EndQuorumEpochRequest,
            version
        )),
        QuorumRequest::Fetch(r) => QuorumRequest::Fetch(through_bytes!(r, FetchRequest, version)),
        QuorumRequest::Snapshot(r) => {
            QuorumRequest::Snapshot(through_bytes!(r, FetchSnapshotRequest, version))
        }
    }
}

fn response_encoded(answer: QuorumResponse) -> QuorumResponse {
    match answer {
        QuorumResponse::Vote(r) => QuorumResponse::Vote(through_bytes!(r, VoteResponse, 2)),
        QuorumResponse::Begin(r) => {
            QuorumResponse::Begin(through_bytes!(r, BeginQuorumEpochResponse, 1))
        }
        QuorumResponse::End(r) => QuorumResponse::End(through_bytes!(r, EndQuorumEpochResponse, 1)),
        QuorumResponse::Fetch(r) => QuorumResponse::Fetch(through_bytes!(r, FetchResponse, 18)),
        QuorumResponse::Snapshot(r) => {
            QuorumResponse::Snapshot(through_bytes!(r, FetchSnapshotResponse, 1))
        }
    }
}
