//! The simulator's event loop: it runs the next event at its time and queues the events that follow from it.
//!
//! All events are in one queue, ordered by time and then by insertion. Brokers and clients add the times at which they
//! want to be woken. A run has three phases. First, clients work and faults strike for the schedule's length. Then
//! everything is healed, a probe writes to every partition and all requests complete. Finally, everything is read and
//! checked.

pub(crate) mod connections;
pub(crate) mod deliver;
pub(crate) mod drive;
pub(crate) mod ending;
pub(crate) mod node;
pub(crate) mod produce_sniffer;
pub(crate) mod share_groups;
pub(crate) mod topics;

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;

use klar_base::ids::{BrokerId, ConnectionId, Time};
use klar_model::Durability;
use rand::Rng as _;

use self::connections::{BrokerMessage, CallerMessage, ConnectionOwner, SimNetwork};
use self::node::SimNode;
use self::produce_sniffer::ProduceSniffer;
use crate::checkers::delivery_checker::DeliveryChecker;
use crate::checkers::invariants::ClusterInvariants;
use crate::checkers::log_checker::{self, LogGuarantees};
use crate::checkers::share_checker;
use crate::checkers::txn_checker;
use crate::clients::admin_workload::AdminWorkload;
use crate::clients::consumer::SimConsumer;
use crate::clients::member::SimGroupMember;
use crate::clients::producer::SimProducer;
use crate::clients::share_consumer::SimShareConsumer;
use crate::clients::txn_producer::SimTxnProducer;
use crate::clients::{SimClient, SimWorkload};
use crate::faults::live_resets::SimResets;
use crate::faults::rests::SimRests;
use crate::faults::wall_clock::SimWallClock;
use crate::history::{ClientHistory, SimPartitionId};
use crate::report::{SimCounters, SimReport, SimViolation};
use crate::rng::{RngStreams, stream};
use crate::schedule::SimSchedule;
use crate::trace::{SimTrace, TraceOptions};

/// When every run begins: a day in 2026, so that timestamps are neither too old nor too new.
pub(crate) const START: Time = Time(1_770_000_000_000_000);
/// The most events at one instant. More indicates a livelock.
const MAX_EVENTS_PER_INSTANT: u32 = 200_000;
/// The number of events between checks of the cluster invariants.
const CHECK_EVERY: u64 = 16;

/// An event in the simulator's queue.
#[derive(Debug, Clone)]
pub(crate) enum SimEvent {
    ToBroker(ConnectionId, CallerMessage),
    ToCaller(ConnectionId, BrokerMessage),
    ConnectTimeout(ConnectionId),
    /// The next step of a sync, for a broker in this incarnation.
    Sync(BrokerId, u32, SyncWork),
    /// The next step of the cleaner, for a broker in this incarnation.
    Clean(BrokerId, u32),
    CreateTopic(u32),
    Fault(usize),
    FaultEnds(usize),
    /// A broker that was in this incarnation starts again.
    Restart(BrokerId, u32),
    KillCoordinator(BrokerId),
    /// The members from before the live reset with this token try to commit.
    LateCommits(u64),
    CloseLateCommit(BrokerId, ConnectionId),
    /// The coordinators learn how far the group has read since the live reset with this token.
    GuardReset(u64),
    /// A broker notices that a rest has begun or ended.
    RestChanged(BrokerId),
    Heal,
    /// The run has taken too long.
    Deadline,
}

/// The remaining work of a sync.
#[derive(Debug, Clone)]
pub(crate) struct SyncWork {
    pub token: u64,
    pub files: VecDeque<PathBuf>,
    pub failed: Option<String>,
}

/// The phase of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SimPhase {
    Faults,
    /// All faults are healed, and outstanding requests complete.
    Settling,
    /// Everything is read.
    Reading,
    Over,
}

/// The whole state of one run.
pub(crate) struct SimWorld {
    pub schedule: SimSchedule,
    pub now: Time,
    pub wall_clock: SimWallClock,
    pub queue: BTreeMap<(Time, u64), SimEvent>,
    pub nodes: BTreeMap<BrokerId, SimNode>,
    pub clients: Vec<SimClient>,
    pub net: SimNetwork,
    pub rng: RngStreams,
    pub history: ClientHistory,
    pub counters: SimCounters,
    pub trace: SimTrace,
    pub phase: SimPhase,
    pub violations: Vec<SimViolation>,
    pub resets: SimResets,
    pub rests: SimRests,
    pub sniffer: ProduceSniffer,
    pub invariants: ClusterInvariants,
    pub deliveries: Option<DeliveryChecker>,
    /// Connections whose next request may be taken.
    pub ready: VecDeque<ConnectionId>,
    /// The topics that exist and are not being deleted, with the ids of their partitions.
    pub topics: BTreeMap<u32, Vec<SimPartitionId>>,
    pub partition_counts: BTreeMap<u32, i32>,
    pub last_client_id: u32,
    /// The id of the producer that proves that every partition accepts records after healing.
    pub probe: u32,
    next_number: u64,
    events_at_this_instant: u32,
}

/// Extracts the message from a panic payload.
pub fn panic_message(payload: &(dyn Any + Send)) -> String {
    let text = payload
        .downcast_ref::<&str>()
        .map(|text| (*text).to_owned());
    text.or_else(|| payload.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "a panic without a message".to_owned())
}

impl SimWorld {
    pub fn new(schedule: &SimSchedule, trace_options: TraceOptions) -> SimWorld {
        let ids = (1..=schedule.brokers.cast_signed()).map(BrokerId);
        SimWorld {
            schedule: schedule.clone(),
            now: START,
            wall_clock: SimWallClock::new(schedule),
            queue: BTreeMap::new(),
            nodes: ids.map(|id| (id, SimNode::new(id, schedule))).collect(),
            clients: Vec::new(),
            net: SimNetwork::default(),
            rng: RngStreams::new(schedule.seed),
            history: ClientHistory::default(),
            counters: SimCounters::default(),
            trace: SimTrace::new(trace_options),
            phase: SimPhase::Faults,
            violations: Vec::new(),
            resets: SimResets::default(),
            rests: SimRests::new(schedule),
            sniffer: ProduceSniffer::default(),
            invariants: ClusterInvariants::new(schedule),
            deliveries: DeliveryChecker::new(schedule),
            ready: VecDeque::new(),
            topics: BTreeMap::new(),
            partition_counts: BTreeMap::new(),
            last_client_id: 0,
            probe: 0,
            next_number: 0,
            events_at_this_instant: 0,
        }
    }

    pub fn run(mut self) -> SimReport {
        self.begin();
        while self.phase != SimPhase::Over && self.violations.is_empty() && !self.trace.is_over() {
            self.step();
        }
        if self.phase == SimPhase::Over && self.violations.is_empty() {
            self.final_check();
        }
        SimReport {
            seed: self.schedule.seed,
            violations: self.violations,
            events: self.trace.events(),
            hash: self.trace.hash(),
            counters: self.counters,
        }
    }

    fn begin(&mut self) {
        self.add_volumes();
        for name in self.wall_clock.jump_counters() {
            self.counters.count(name);
        }
        let first = self.schedule.brokers - self.schedule.late;
        for id in (1..=first.cast_signed()).map(BrokerId) {
            self.start(id);
        }
        let admin = AdminWorkload::new(self.schedule.brokers);
        self.clients
            .push(SimClient::new(SimWorkload::Admin(Box::new(admin))));
        self.prepare_share_groups();
        let schedule = &self.schedule;
        let planned = schedule.writers.len()
            + schedule.readers.len()
            + schedule.members.len()
            + schedule.transactors.len()
            + schedule.share_consumers.len();
        for number in 0..planned {
            let role = self.new_client(number);
            self.clients.push(SimClient::new(role));
        }
        for number in 0..self.clients.len() {
            self.run_client(number);
        }
        for (number, planned) in self.schedule.faults.iter().enumerate() {
            let at = START.plus_ms(planned.at_ms);
            self.queue
                .insert((at, number as u64), SimEvent::Fault(number));
        }
        self.next_number = self.queue.len() as u64;
        let topics = self.schedule.topics.iter().map(|topic| topic.at_ms);
        for (number, at_ms) in (0..).zip(topics.collect::<Vec<_>>()) {
            match at_ms {
                0 => self.create_topic(number),
                _ => self.schedule_at(START.plus_ms(at_ms), SimEvent::CreateTopic(number)),
            }
        }
        self.schedule_at(START.plus_ms(self.schedule.length_ms), SimEvent::Heal);
    }

    /// Creates a client of the schedule. They are numbered producers first, then consumers, group members,
    /// transactional producers and share consumers.
    pub(crate) fn new_client(&mut self, number: usize) -> SimWorkload {
        self.last_client_id += 1;
        let (name, brokers) = (self.last_client_id, self.schedule.brokers);
        let writers = self.schedule.writers.len();
        let until = START.plus_ms(self.schedule.length_ms);
        let mut role = match self.schedule.writers.get(number) {
            Some(plan) => {
                let rng = stream(self.rng.workload.random(), u64::from(name));
                let mut producer = SimProducer::new(plan, name, brokers, rng, until);
                producer
                    .quiet_periods
                    .clone_from(&self.schedule.quiet_periods);
                SimWorkload::Producer(Box::new(producer))
            }
            None if number - writers < self.schedule.readers.len() => {
                let plan = &self.schedule.readers[number - writers];
                SimWorkload::Consumer(Box::new(SimConsumer::new(plan, name, brokers, false)))
            }
            None => {
                let number = number - writers - self.schedule.readers.len();
                self.new_participant(number, name, until)
            }
        };
        self.add_topics_to(&mut role);
        role
    }

    /// A member of a group, a transactional producer or a share consumer, numbered in this order.
    fn new_participant(&mut self, number: usize, name: u32, until: Time) -> SimWorkload {
        let schedule = &self.schedule;
        let members = schedule.members.len();
        if number < members {
            return SimWorkload::Member(Box::new(SimGroupMember::new(schedule, number, name)));
        }
        let Some(plan) = schedule.transactors.get(number - members) else {
            let number = number - members - schedule.transactors.len();
            let consumer = SimShareConsumer::new(schedule, number, name, until);
            return SimWorkload::ShareConsumer(Box::new(consumer));
        };
        let transactions = &mut self.history.transactions;
        transactions.fence(plan.id, name);
        transactions.groups.extend(plan.transforms);
        transactions.source = schedule.topics.first().map(|topic| topic.name.clone());
        SimWorkload::TxnProducer(Box::new(SimTxnProducer::new(schedule, plan, name, until)))
    }

    /// Checks the invariants between brokers. With `files`, it also checks their log files.
    pub(crate) fn check_invariants(&mut self, files: bool) {
        let mut broken = self.invariants.check_snapshots(&mut self.nodes, self.now);
        if files && broken.is_none() {
            broken = self.invariants.check_files(&mut self.nodes, self.now);
        }
        if files && broken.is_none() {
            let foreign =
                |node: &SimNode| self.wall_clock.find_foreign_timestamp(self.now, &node.disk);
            broken = self
                .nodes
                .values()
                .find_map(foreign)
                .map(|what| ("D7", what));
        }
        let broken = broken.or_else(|| self.check_transactions(files));
        if let Some((name, what)) = broken {
            self.report_violation(name, format!("{name}: {what}"));
        }
    }

    fn check_deliveries(&mut self, is_end: bool) {
        let counters = &mut self.counters;
        if let Some(checker) = &mut self.deliveries
            && checker.take_reports(&mut self.nodes, self.now, is_end)
            && let Err(what) = checker.check(&self.nodes, &self.invariants, counters, is_end)
        {
            self.report_violation("C6", format!("C6: {what}"));
        }
    }

    /// Queues an event for this time.
    pub(crate) fn schedule_at(&mut self, at: Time, what: SimEvent) {
        self.next_number += 1;
        self.queue.insert((at, self.next_number), what);
    }

    pub(crate) fn schedule_after_ms(&mut self, ms: i64, what: SimEvent) {
        self.schedule_at(self.now.plus_ms(ms), what);
    }

    /// Records a violation, which ends the run.
    pub(crate) fn report_violation(&mut self, kind: &str, what: String) {
        self.trace.text(self.now, &format!("violation: {what}"));
        self.violations.push(SimViolation {
            event: self.trace.events(),
            kind: kind.to_owned(),
            what,
        });
    }

    /// Runs the next event.
    fn step(&mut self) {
        let queued = self.queue.first_key_value().map(|((at, _), _)| *at);
        let brokers = self
            .nodes
            .iter()
            .filter_map(|(id, node)| Some((node.next_wakeup()?, *id)));
        let broker = brokers.min();
        let clients = self.clients.iter().enumerate();
        let client = clients
            .filter_map(|(n, client)| Some((client.wake?, n)))
            .min();
        let times = [queued, broker.map(|b| b.0), client.map(|c| c.0)];
        let Some(next) = times.into_iter().flatten().min() else {
            self.report_violation("stuck", "nothing is left to happen".to_owned());
            return;
        };
        self.events_at_this_instant = if next > self.now {
            0
        } else {
            self.events_at_this_instant + 1
        };
        if self.events_at_this_instant > MAX_EVENTS_PER_INSTANT {
            self.report_violation("busy", "time does not pass any more".to_owned());
            return;
        }
        self.now = self.now.max(next);
        if queued == Some(next) {
            if let Some((_, what)) = self.queue.pop_first() {
                self.dispatch(what);
            }
        } else if let Some((_, id)) = broker.filter(|b| b.0 == next) {
            self.trace.event(self.now, &[1, id.0 as u64], None, || {
                format!("broker {id} wakes")
            });
            self.drive(id, |broker, now| broker.on_tick(now));
        } else if let Some((_, number)) = client {
            self.trace.event(self.now, &[2, number as u64], None, || {
                format!("client {number} wakes")
            });
            self.run_client(number);
        }
        self.resume_ready_connections();
        self.announce_rests();
        if self.trace.events().is_multiple_of(CHECK_EVERY) {
            self.check_invariants(false);
            self.check_deliveries(false);
        }
        self.advance_phase();
    }

    fn dispatch(&mut self, what: SimEvent) {
        if let Some(until) = self.paused_until(&what) {
            self.schedule_at(until, what);
            return;
        }
        match what {
            SimEvent::ToBroker(id, message) => self.deliver_to_broker(id, message),
            SimEvent::ToCaller(id, back) => self.deliver_to_caller(id, back),
            SimEvent::ConnectTimeout(id) => self.connect_timed_out(id),
            SimEvent::Sync(id, incarnation, work) => self.sync(id, incarnation, work),
            SimEvent::Clean(id, incarnation) => self.clean(id, incarnation),
            SimEvent::CreateTopic(number) => self.create_topic(number),
            SimEvent::Fault(number) => self.inject_fault(number),
            SimEvent::FaultEnds(number) => self.end_fault(number),
            SimEvent::Restart(id, incarnation) => {
                if self.nodes[&id].incarnation == incarnation && self.nodes[&id].broker.is_none() {
                    self.start(id);
                }
            }
            SimEvent::KillCoordinator(id) => self.kill_coordinator(id),
            SimEvent::LateCommits(token) => self.send_late_commits(token),
            SimEvent::GuardReset(token) => self.guard_reset(token),
            SimEvent::CloseLateCommit(at, id) => {
                self.drive(at, |broker, now| broker.on_disconnected(now, id))
            }
            SimEvent::RestChanged(id) => self.drive(id, |_, _| {}),
            SimEvent::Heal => self.heal(),
            SimEvent::Deadline => self.report_stuck(),
        }
    }

    /// If the event's broker is paused, the time at which the pause ends.
    fn paused_until(&self, what: &SimEvent) -> Option<Time> {
        let id = match what {
            SimEvent::ToBroker(id, _) => self.net.open.get(id)?.to,
            SimEvent::ToCaller(id, _) => match self.net.open.get(id)?.caller {
                ConnectionOwner::Peer { broker, .. } => broker,
                ConnectionOwner::Client { .. } => return None,
            },
            SimEvent::Sync(id, ..) | SimEvent::Clean(id, _) | SimEvent::RestChanged(id) => *id,
            _ => return None,
        };
        self.nodes
            .get(&id)?
            .paused_until
            .filter(|until| *until > self.now)
    }

    /// Checks the clients' history against the final logs.
    fn final_check(&mut self) {
        self.check_invariants(true);
        self.check_deliveries(true);
        self.counters
            .add("simulated ms", (self.now.since_us(START)) / 1000);
        let os = self.schedule.durability != Durability::Batch;
        let guarantees = LogGuarantees {
            earlier_eras_may_be_lost: os,
            one_replica: self.schedule.brokers == 1,
        };
        if os {
            let taken = log_checker::count_lost_to_power_loss(&self.history);
            self.counters.add("acks taken by a power loss", taken);
        }
        let event = self.trace.events();
        let found = log_checker::check(&self.history, guarantees).into_iter();
        let found = found.chain(txn_checker::check(&self.history, guarantees));
        self.violations
            .extend(found.map(|anomaly| SimViolation::from_anomaly(event, &anomaly)));
        if let Some(terms) = &self.invariants.leader_terms
            && let Some((name, what)) = share_checker::check(&self.schedule, &self.history, terms)
        {
            self.report_violation(name, format!("{name}: {what}"));
        }
    }
}
