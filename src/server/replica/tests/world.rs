//! Brokers, their logs, and the network between them and the controller, in virtual time.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, Time};
use klar_protocol::ErrorCode;
use klar_protocol::records::{BatchBuilder, batches};
use klar_storage::LeaderEpochCache;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::super::*;
use super::controller::{ModelController, ModelImage};
use super::oracle::ReplicationOracle;

/// How long faults are injected. `CALM_MS` without faults follow.
const FAULTS_MS: i64 = 1_500;
const CALM_MS: i64 = 2_500;
/// Milliseconds after which a broker gives up on a request.
const REQUEST_TIMEOUT_MS: i64 = 60;
const LAG_MS: i64 = 80;

/// One record: who wrote it in which epoch, and what.
pub type Record = (LeaderEpoch, u64);

/// A log that remembers what was deleted from its front, so that it can be compared.
#[derive(Debug, Default)]
pub struct ModelLog {
    pub start: i64,
    pub records: Vec<Option<Record>>,
    /// How often it was shortened.
    pub truncations: u64,
    epochs: LeaderEpochCache,
}

impl ModelLog {
    pub fn end(&self) -> i64 {
        self.records.len() as i64
    }

    pub fn facts(&self) -> ReplicaLogView<'_> {
        ReplicaLogView {
            start: Offset(self.start),
            end: Offset(self.end()),
            epochs: &self.epochs,
        }
    }

    pub fn append(&mut self, record: Record) {
        self.epochs.assign(record.0, Offset(self.end()));
        self.records.push(Some(record));
    }

    fn truncate(&mut self, to: Offset) {
        self.truncations += 1;
        self.records.truncate(to.0 as usize);
        self.epochs.truncate_from_end(to);
    }

    fn restart(&mut self, at: Offset) {
        self.truncations += 1;
        self.records = vec![None; at.0 as usize];
        self.start = at.0;
        self.epochs = LeaderEpochCache::default();
    }

    fn set_start(&mut self, start: Offset) {
        self.start = self.start.max(start.0);
        self.epochs.truncate_from_start(start);
    }

    /// Up to eight records as the batches a fetch returns.
    fn read(&self, from: Offset) -> Bytes {
        let mut bytes = Vec::new();
        for (offset, record) in (0..).zip(&self.records).skip(from.0 as usize).take(8) {
            let (epoch, value) = record.expect("what is read was not deleted");
            let mut batch = BatchBuilder::new().base(Offset(offset), epoch);
            batch.push(0, None, Some(&value.to_be_bytes()), &[]);
            bytes.extend(batch.build().expect("it is small"));
        }
        bytes.into()
    }

    /// Appends what a fetch returned; false if it does not continue at the log end.
    fn append_read(&mut self, bytes: &Bytes) -> bool {
        for batch in batches(bytes) {
            let batch = batch.expect("the network keeps bytes whole");
            let header = *batch.header();
            let falls = header.leader_epoch < self.epochs.latest();
            if header.base_offset.0 != self.end() || falls {
                return false;
            }
            let mut records = batch.records(100).expect("not compressed");
            let record = records.next_record().expect("whole").expect("one");
            let value = record.value.expect("it has one").try_into();
            let value = u64::from_be_bytes(value.expect("eight bytes"));
            self.append((header.leader_epoch, value));
        }
        true
    }
}

#[derive(Debug)]
pub enum ModelRole {
    None,
    Leader(PartitionLeader),
    Follower(PartitionFollower),
}

#[derive(Debug)]
pub struct ModelBroker {
    pub id: BrokerId,
    pub log: ModelLog,
    pub role: ModelRole,
    pub up: bool,
    /// Counts restarts. Responses to an earlier incarnation are dropped.
    pub incarnation: u32,
    broker_epoch: BrokerEpoch,
    /// How many images it has applied.
    applied: usize,
    /// The high watermark that survives a restart.
    checkpoint: Offset,
    known_high_watermark: Offset,
    fetching: Option<Time>,
    altering: Option<(IsrProposalId, Time)>,
    /// The acks=all produces that wait, each with its end offset and record.
    waiting: Vec<(Offset, Record)>,
}

#[derive(Debug)]
enum ModelEvent {
    Tick(BrokerId),
    Fault,
    /// Leadership moves back.
    MoveLeader(BrokerId),
    Image(BrokerId, usize),
    Fetch {
        from: BrokerId,
        incarnation: u32,
        broker_epoch: BrokerEpoch,
        to: BrokerId,
        position: FetchPosition,
    },
    FetchResponse {
        to: BrokerId,
        incarnation: u32,
        position: FetchPosition,
        reply: LeaderFetchReply,
        records: Bytes,
    },
    AlterPartition {
        from: BrokerId,
        incarnation: u32,
        broker_epoch: BrokerEpoch,
        proposal: Box<IsrProposal>,
    },
    AlterPartitionResponse {
        to: BrokerId,
        incarnation: u32,
        attempt: IsrProposalId,
        outcome: IsrProposalOutcome,
    },
}

/// How often each situation that the model should cover has occurred.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CoverageCounters {
    pub acked: u64,
    pub truncated: u64,
    pub restarted_log: u64,
    pub joined: u64,
    pub left: u64,
    pub unknown: u64,
    pub late_answers: u64,
    pub ineligible: u64,
    pub no_changes: u64,
    pub fenced_fetches: u64,
    pub stale_incarnations: u64,
    pub too_few: u64,
    pub elections: u64,
    pub wiped: u64,
}

impl CoverageCounters {
    pub fn named(&self) -> [(&'static str, u64); 14] {
        [
            ("acked", self.acked),
            ("truncated", self.truncated),
            ("restarted_log", self.restarted_log),
            ("joined", self.joined),
            ("left", self.left),
            ("unknown", self.unknown),
            ("late_answers", self.late_answers),
            ("ineligible", self.ineligible),
            ("no_changes", self.no_changes),
            ("fenced_fetches", self.fenced_fetches),
            ("stale_incarnations", self.stale_incarnations),
            ("too_few", self.too_few),
            ("elections", self.elections),
            ("wiped", self.wiped),
        ]
    }

    pub fn add(&mut self, other: &CoverageCounters) {
        self.acked += other.acked;
        self.truncated += other.truncated;
        self.restarted_log += other.restarted_log;
        self.joined += other.joined;
        self.left += other.left;
        self.unknown += other.unknown;
        self.late_answers += other.late_answers;
        self.ineligible += other.ineligible;
        self.no_changes += other.no_changes;
        self.fenced_fetches += other.fenced_fetches;
        self.stale_incarnations += other.stale_incarnations;
        self.too_few += other.too_few;
        self.elections += other.elections;
        self.wiped += other.wiped;
    }
}

pub struct ReplicationModel {
    random: SmallRng,
    now: Time,
    events: BTreeMap<(Time, u64), ModelEvent>,
    next_event: u64,
    pub nodes: BTreeMap<BrokerId, ModelBroker>,
    pub controller: ModelController,
    announced: usize,
    oracle: ReplicationOracle,
    cut: BTreeSet<(BrokerId, BrokerId)>,
    min_insync: usize,
    slow_percent: u32,
    drop_percent: u32,
    next_value: u64,
    counters: CoverageCounters,
}

/// The controller's address in the network.
const CONTROLLER: BrokerId = BrokerId(0);

impl ReplicationModel {
    pub fn new(seed: u64) -> ReplicationModel {
        let mut random = SmallRng::seed_from_u64(seed);
        let count = [3, 3, 3, 2, 4][random.random_range(0..5)];
        let ids: Vec<BrokerId> = (1..=count).map(BrokerId).collect();
        let mut controller = ModelController::new(&ids);
        let mut nodes = BTreeMap::new();
        for id in &ids {
            let broker_epoch = controller.register(*id);
            controller.unfence(*id);
            nodes.insert(*id, ModelBroker::new(*id, broker_epoch));
        }
        let mut world = ReplicationModel {
            now: Time(0),
            events: BTreeMap::new(),
            next_event: 0,
            nodes,
            controller,
            announced: 0,
            oracle: ReplicationOracle::default(),
            cut: BTreeSet::new(),
            min_insync: random.random_range(1..=2),
            slow_percent: random.random_range(0..20),
            drop_percent: random.random_range(0..15),
            next_value: 0,
            counters: CoverageCounters::default(),
            random,
        };
        for id in ids {
            world.schedule(1, ModelEvent::Tick(id));
        }
        world.schedule(20, ModelEvent::Fault);
        world
    }

    /// Runs to the end. Returns the counters, or the first violated invariant.
    pub fn run(mut self) -> Result<CoverageCounters, String> {
        while let Some(((at, _), event)) = self.events.pop_first() {
            self.now = at;
            if at > Time::from_ms(FAULTS_MS + CALM_MS) {
                break;
            }
            self.step(event)?;
            self.announce();
            self.oracle
                .check(&self.nodes, self.controller.current(), self.min_insync)?;
        }
        self.oracle
            .check_end(&self.nodes, self.controller.current())?;
        self.counters.elections =
            u64::from(self.controller.current().leader_epoch.0.unsigned_abs());
        Ok(self.counters)
    }

    fn schedule(&mut self, ms: i64, event: ModelEvent) {
        self.next_event += 1;
        let key = (self.now.plus_ms(ms), self.next_event);
        self.events.insert(key, event);
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.random.random_range(0..100) < percent
    }

    fn is_calm(&self) -> bool {
        self.now >= Time::from_ms(FAULTS_MS)
    }

    /// Sends a message, which is delayed a little or a lot, or lost.
    fn send(&mut self, from: BrokerId, to: BrokerId, event: ModelEvent) {
        let drop_percent = self.drop_percent;
        if self.cut.contains(&(from, to)) || (!self.is_calm() && self.chance(drop_percent)) {
            return;
        }
        let slow_percent = self.slow_percent;
        let slow = !self.is_calm() && self.chance(slow_percent);
        let ms = self.random.random_range(if slow { 20..400 } else { 1..5 });
        self.schedule(ms, event);
    }

    /// Sends new images to the brokers. As with a log, each sees all of them in order, some later than others.
    fn announce(&mut self) {
        while self.announced < self.controller.images.len() {
            self.announced += 1;
            for id in self.nodes.keys().copied().collect::<Vec<_>>() {
                self.send(CONTROLLER, id, ModelEvent::Image(id, self.announced));
            }
        }
    }

    fn step(&mut self, event: ModelEvent) -> Result<(), String> {
        match event {
            ModelEvent::Tick(id) => self.tick(id),
            ModelEvent::Fault => self.fault(),
            ModelEvent::MoveLeader(to) => self.controller.move_leader(to),
            ModelEvent::Image(id, count) => {
                let image = self.controller.images[count - 1].clone();
                let node = self.nodes.get_mut(&id).expect("it is a broker");
                if node.up && node.applied < count {
                    node.applied = count;
                    node.apply(self.now, &image, self.min_insync);
                }
            }
            ModelEvent::Fetch {
                from,
                incarnation,
                broker_epoch,
                to,
                position,
            } => self.serve_fetch(from, incarnation, broker_epoch, to, position),
            ModelEvent::FetchResponse {
                to,
                incarnation,
                position,
                reply,
                records,
            } => self.on_fetch_response(to, incarnation, position, reply, records)?,
            ModelEvent::AlterPartition {
                from,
                incarnation,
                broker_epoch,
                proposal,
            } => {
                let outcome = self
                    .controller
                    .alter_partition(from, broker_epoch, &proposal);
                if outcome == IsrProposalOutcome::Rejected(ErrorCode::IneligibleReplica) {
                    self.counters.ineligible += 1;
                }
                let accepted = matches!(outcome, IsrProposalOutcome::Accepted { .. });
                if accepted && proposal.added.is_empty() && proposal.removed.is_empty() {
                    self.counters.no_changes += 1;
                }
                let attempt = proposal.id;
                let altered = ModelEvent::AlterPartitionResponse {
                    to: from,
                    incarnation,
                    attempt,
                    outcome,
                };
                self.send(CONTROLLER, from, altered);
            }
            ModelEvent::AlterPartitionResponse {
                to,
                incarnation,
                attempt,
                outcome,
            } => {
                let node = self.nodes.get_mut(&to).expect("it is a broker");
                if !node.up || node.incarnation != incarnation {
                    return Ok(());
                }
                if let ModelRole::Leader(leader) = &mut node.role {
                    // No response arrives after a disconnect, but the code must not rely on that.
                    leader.on_proposal_outcome(self.now, attempt, outcome);
                    node.altering = node.altering.filter(|(current, _)| *current != attempt);
                }
            }
        }
        Ok(())
    }

    /// A broker's periodic work: follow, lead, write, time out.
    fn tick(&mut self, id: BrokerId) {
        let next = self.random.random_range(2..9);
        self.schedule(next, ModelEvent::Tick(id));
        let writes = self.random.random_range(0..3);
        let now = self.now;
        let calm_end = self.now >= Time::from_ms(FAULTS_MS + CALM_MS - 500);
        let newest = self.controller.images.len();
        let (calm, latest) = (self.is_calm(), self.controller.current().clone());
        let node = self.nodes.get_mut(&id).expect("it is a broker");
        if !node.up {
            return;
        }
        if calm && node.applied < newest {
            node.applied = newest;
            node.apply(now, &latest, self.min_insync);
        }
        let timed_out = |since: Time| now >= since.plus_ms(REQUEST_TIMEOUT_MS);
        if node.fetching.is_some_and(timed_out) {
            node.fetching = None;
        }
        match &node.role {
            ModelRole::None => {}
            ModelRole::Follower(_) => self.fetch_from_leader(id),
            ModelRole::Leader(_) => self.lead(id, if calm_end { 0 } else { writes }),
        }
        self.settle_acks(id);
        let forget = self.chance(2);
        let node = self.nodes.get_mut(&id).expect("it is a broker");
        if let (ModelRole::Leader(leader), true) = (&node.role, forget) {
            let to = leader.high_watermark().0 / 2;
            node.log.set_start(Offset(to));
        }
        if self.random.random_range(0..10) == 0 {
            let node = self.nodes.get_mut(&id).expect("it is a broker");
            node.checkpoint = node.high_watermark();
        }
    }

    /// A follower fetches unless it has a fetch in flight.
    fn fetch_from_leader(&mut self, id: BrokerId) {
        let now = self.now;
        let node = self.nodes.get_mut(&id).expect("it is a broker");
        let (incarnation, broker_epoch) = (node.incarnation, node.broker_epoch);
        let ModelRole::Follower(follower) = &mut node.role else {
            return;
        };
        let position = follower.fetch_position(now, node.log.facts());
        if let (None, Some(position)) = (node.fetching, position) {
            node.fetching = Some(now);
            let to = follower.leader();
            let event = ModelEvent::Fetch {
                from: id,
                incarnation,
                broker_epoch,
                to,
                position,
            };
            self.send(id, to, event);
        }
    }

    /// A leader appends `writes` records and proposes an ISR.
    fn lead(&mut self, id: BrokerId, writes: u32) {
        let now = self.now;
        let node = self.nodes.get_mut(&id).expect("it is a broker");
        let (incarnation, broker_epoch) = (node.incarnation, node.broker_epoch);
        let ModelRole::Leader(leader) = &mut node.role else {
            return;
        };
        leader.on_tick(now);
        if let Some((attempt, since)) = node.altering
            && now >= since.plus_ms(REQUEST_TIMEOUT_MS)
        {
            self.counters.unknown += 1;
            leader.on_proposal_outcome(now, attempt, IsrProposalOutcome::Unknown);
            node.altering = None;
        }
        for _ in 0..writes {
            if !leader.is_active() || leader.check_min_isr().is_err() {
                self.counters.too_few += 1;
                continue;
            }
            self.next_value += 1;
            let record = (leader.leader_epoch(), self.next_value);
            node.log.append(record);
            node.waiting.push((Offset(node.log.end()), record));
            leader.on_append(now, Offset(node.log.end()));
        }
        let wakeup = leader.next_wakeup(now);
        let proposal = leader.next_isr_proposal(now);
        assert!(proposal.is_none() || wakeup.is_some_and(|at| at <= now));
        if let Some(proposal) = proposal {
            node.altering = Some((proposal.id, now));
            self.counters.joined += proposal.added.len() as u64;
            self.counters.left += proposal.removed.len() as u64;
            let proposal = Box::new(proposal);
            let event = ModelEvent::AlterPartition {
                from: id,
                incarnation,
                broker_epoch,
                proposal,
            };
            self.send(id, CONTROLLER, event);
        }
    }

    fn settle_acks(&mut self, id: BrokerId) {
        let node = self.nodes.get_mut(&id).expect("it is a broker");
        let ModelRole::Leader(leader) = &node.role else {
            node.waiting.clear();
            return;
        };
        let (oracle, counters) = (&mut self.oracle, &mut self.counters);
        node.waiting
            .retain(|(end, record)| match leader.ack_status(*end) {
                AckStatus::Waiting => true,
                AckStatus::NotEnoughReplicas => false,
                AckStatus::Acknowledged => {
                    counters.acked += 1;
                    oracle.acked.push((*end + -1, *record));
                    false
                }
            });
    }

    fn serve_fetch(
        &mut self,
        from: BrokerId,
        incarnation: u32,
        broker_epoch: BrokerEpoch,
        to: BrokerId,
        position: FetchPosition,
    ) {
        let node = self.nodes.get_mut(&to).expect("it is a broker");
        if !node.up {
            return;
        }
        let mut reply = LeaderFetchReply {
            error: ErrorCode::NotLeaderOrFollower,
            high_watermark: Offset::NONE,
            log_start: Offset(node.log.start),
            diverging: None,
        };
        let mut records = Bytes::new();
        if let ModelRole::Leader(leader) = &mut node.role {
            let fetch = FollowerFetch {
                replica: from,
                broker_epoch,
                leader_epoch: position.leader_epoch,
                fetch_offset: position.fetch_offset,
                last_fetched_epoch: position.last_fetched_epoch,
                log_start: position.log_start,
            };
            reply.error = match leader.on_fetch(self.now, &fetch, node.log.facts()) {
                Ok(_) => {
                    records = node.log.read(position.fetch_offset);
                    ErrorCode::None
                }
                Err(FollowerFetchError::Diverging { epoch, end }) => {
                    reply.diverging = Some((epoch, end));
                    ErrorCode::None
                }
                Err(FollowerFetchError::OldEpoch) => {
                    self.counters.fenced_fetches += 1;
                    ErrorCode::FencedLeaderEpoch
                }
                Err(FollowerFetchError::NewerEpoch) => ErrorCode::UnknownLeaderEpoch,
                Err(FollowerFetchError::NotYetLeader | FollowerFetchError::NotReplica) => {
                    ErrorCode::NotLeaderOrFollower
                }
                Err(FollowerFetchError::StaleIncarnation) => {
                    self.counters.stale_incarnations += 1;
                    ErrorCode::NotLeaderOrFollower
                }
                Err(FollowerFetchError::OutOfRange) => ErrorCode::OffsetOutOfRange,
            };
            reply.high_watermark = leader.high_watermark();
        }
        let answer = ModelEvent::FetchResponse {
            to: from,
            incarnation,
            position,
            reply,
            records,
        };
        self.send(to, from, answer);
    }

    fn on_fetch_response(
        &mut self,
        to: BrokerId,
        incarnation: u32,
        position: FetchPosition,
        reply: LeaderFetchReply,
        records: Bytes,
    ) -> Result<(), String> {
        let node = self.nodes.get_mut(&to).expect("it is a broker");
        if !node.up || node.incarnation != incarnation {
            return Ok(());
        }
        let ModelRole::Follower(follower) = &mut node.role else {
            return Ok(());
        };
        node.fetching = None;
        let step = follower.on_response(self.now, &position, &reply, records, node.log.facts());
        match step {
            ReplicationStep::Ignore => {
                self.counters.late_answers += u64::from(follower.error().is_none());
                return Ok(());
            }
            ReplicationStep::UpdateHighWatermark => {}
            ReplicationStep::Append(bytes) => {
                if !node.log.append_read(&bytes) {
                    return Err("D5: records that do not go on were to be appended".into());
                }
            }
            ReplicationStep::Truncate(cut) => {
                self.counters.truncated += 1;
                node.log.truncate(cut.to);
            }
            ReplicationStep::Restart(cut) => {
                self.counters.restarted_log += 1;
                node.log.restart(cut.to);
            }
            ReplicationStep::RestartAndAppend(base, bytes) => {
                node.log.restart(base);
                if !node.log.append_read(&bytes) {
                    return Err("D5: records that do not begin there were to be appended".into());
                }
            }
        }
        if let Some(start) = follower.on_step_done(node.log.facts()) {
            node.log.set_start(start);
        }
        follower.check(node.log.facts());
        Ok(())
    }

    fn fault(&mut self) {
        if self.is_calm() {
            self.heal();
            return;
        }
        let next = self.random.random_range(5..60);
        self.schedule(next, ModelEvent::Fault);
        let count = self.nodes.len() as i32;
        let id = BrokerId(self.random.random_range(1..=count));
        let other = BrokerId(self.random.random_range(0..=count));
        match self.random.random_range(0..10) {
            0 | 1 => self.crash_or_restart(id),
            2 => self.controller.fence(id),
            3 | 4 => {
                // A broker that keeps its session is unfenced again; one that is down is detected.
                for (id, node) in &self.nodes {
                    if node.up {
                        self.controller.unfence(*id)
                    } else {
                        self.controller.fence(*id)
                    }
                }
            }
            5 | 8 => {
                let back = self.controller.current().leader;
                self.controller.move_leader(id);
                if let Some(back) = back {
                    let ms = self.random.random_range(5..80);
                    self.schedule(ms, ModelEvent::MoveLeader(back));
                }
            }
            6 => {
                self.cut.insert((id, other));
            }
            7 => {
                self.cut.insert((other, id));
            }
            _ => self.cut.clear(),
        }
    }

    fn crash_or_restart(&mut self, id: BrokerId) {
        let wipes = self.chance(30);
        let at_once = self.chance(50);
        let node = self.nodes.get_mut(&id).expect("it is a broker");
        if node.up {
            node.up = false;
            node.role = ModelRole::None;
            node.waiting.clear();
            if !at_once {
                return;
            }
        }
        let only_copy = self.controller.current().isr == [id];
        if wipes && !only_copy {
            node.log = ModelLog::default();
            node.checkpoint = Offset::ZERO;
            self.counters.wiped += 1;
        }
        self.restart(id);
    }

    /// Starts a broker that was down. It registers, and at first knows only what its own metadata log says.
    fn restart(&mut self, id: BrokerId) {
        let broker_epoch = self.controller.register(id);
        let node = self.nodes.get_mut(&id).expect("it is a broker");
        node.restart(broker_epoch);
        if let Some(newest) = node.applied.checked_sub(1) {
            let image = &self.controller.images[newest];
            node.apply(self.now, image, self.min_insync);
        }
    }

    fn heal(&mut self) {
        self.cut.clear();
        let ids: Vec<BrokerId> = self.nodes.keys().copied().collect();
        for id in ids {
            if !self.nodes[&id].up {
                self.restart(id);
            }
            self.controller.unfence(id);
        }
    }
}

impl ModelBroker {
    fn new(id: BrokerId, broker_epoch: BrokerEpoch) -> ModelBroker {
        ModelBroker {
            id,
            log: ModelLog::default(),
            role: ModelRole::None,
            up: true,
            incarnation: 0,
            broker_epoch,
            applied: 0,
            checkpoint: Offset::ZERO,
            known_high_watermark: Offset::ZERO,
            fetching: None,
            altering: None,
            waiting: Vec::new(),
        }
    }

    fn restart(&mut self, broker_epoch: BrokerEpoch) {
        self.up = true;
        self.incarnation += 1;
        self.broker_epoch = broker_epoch;
        self.known_high_watermark = self.checkpoint;
        self.fetching = None;
        self.altering = None;
    }

    pub fn high_watermark(&self) -> Offset {
        match &self.role {
            ModelRole::None => self.known_high_watermark,
            ModelRole::Leader(leader) => leader.high_watermark(),
            ModelRole::Follower(follower) => follower.high_watermark(),
        }
    }

    /// Applies an image: the broker leads, follows or waits accordingly.
    fn apply(&mut self, now: Time, image: &ModelImage, min_insync: usize) {
        let assignment = LeaderAndIsrState {
            leader_epoch: image.leader_epoch,
            partition_epoch: image.partition_epoch,
            replicas: &image.replicas,
            isr: &image.isr,
            recovering: false,
        };
        let registered = |id: BrokerId| image.brokers.get(&id).copied();
        let known = match &self.role {
            ModelRole::None => LeaderEpoch::NONE,
            ModelRole::Leader(leader) => leader.leader_epoch(),
            ModelRole::Follower(follower) => follower.leader_epoch(),
        };
        if image.leader_epoch > known {
            self.known_high_watermark = self.high_watermark();
            self.role = ModelRole::None;
            self.fetching = None;
            self.altering = None;
            self.waiting.clear();
        }
        match (&mut self.role, image.leader) {
            (ModelRole::Leader(leader), _) => {
                leader.on_metadata(now, assignment, min_insync);
                leader.on_registrations(now, registered);
            }
            (ModelRole::None, Some(id)) if id == self.id => {
                let config = LeaderConfig {
                    lag_time_max_ms: LAG_MS,
                    min_insync,
                    waits_for_sync: false,
                };
                let end = Offset(self.log.end());
                let known = self.known_high_watermark;
                let me = self.broker_epoch;
                let mut leader =
                    PartitionLeader::new(self.id, me, config, assignment, end, known, now);
                leader.on_registrations(now, registered);
                self.role = ModelRole::Leader(leader);
            }
            (ModelRole::None, Some(id)) => {
                let facts = self.log.facts();
                let known = self.known_high_watermark;
                let follower = PartitionFollower::new(id, image.leader_epoch, facts, known);
                self.role = ModelRole::Follower(follower);
            }
            (ModelRole::None | ModelRole::Follower(_), _) => {}
        }
    }
}
