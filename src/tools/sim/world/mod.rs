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
pub(crate) mod queue;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod topics;

use std::any::Any;
use std::collections::VecDeque;
use std::rc::Rc;

use klar_base::ids::{BrokerId, ConnectionId, Time};
use klar_model::Durability;

use self::connections::{ConnectionOwner, SimNetwork};
use self::node::{SimNode, SimNodes};
use self::produce_sniffer::ProduceSniffer;
use self::queue::{EventQueue, SimEvent};
use self::topics::SimTopics;
use crate::checkers::catch_up::CatchUpChecker;
use crate::checkers::delivery_checker::DeliveryChecker;
use crate::checkers::invariants::{ClusterInvariants, InvariantFailure};
use crate::checkers::late_commits::LateCommitChecker;
use crate::checkers::log_checker::{self, LogGuarantees};
use crate::checkers::txn_invariants::TxnInvariants;
use crate::checkers::{share_checker, txn_checker};
use crate::clients::admin_workload::AdminWorkload;
use crate::clients::{SimClient, SimWorkload};
use crate::faults::live_resets::SimResets;
use crate::faults::rests::SimRests;
use crate::faults::wall_clock::SimWallClock;
use crate::history::ClientHistory;
use crate::report::{SimCounters, SimReport, SimViolation};
use crate::rng::RngStreams;
use crate::schedule::SimSchedule;
use crate::trace::{SimTrace, TraceOptions};

/// When every run begins: a day in 2026, so that timestamps are neither too old nor too new.
pub(crate) const START: Time = Time(1_770_000_000_000_000);
/// The most events at one instant. More indicates a livelock.
const MAX_EVENTS_PER_INSTANT: u32 = 200_000;
/// The number of events between checks of the cluster invariants.
const CHECK_EVERY: u64 = 16;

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
    pub wall_clock: SimWallClock,
    pub queue: EventQueue,
    pub nodes: SimNodes,
    pub clients: Vec<SimClient>,
    pub net: SimNetwork,
    pub rng: RngStreams,
    pub history: ClientHistory,
    pub counters: SimCounters,
    pub trace: SimTrace,
    pub phase: SimPhase,
    pub violations: Vec<SimViolation>,
    pub resets: SimResets,
    pub late_commits: LateCommitChecker,
    pub rests: SimRests,
    pub sniffer: ProduceSniffer,
    pub invariants: ClusterInvariants,
    pub catch_up: CatchUpChecker,
    pub deliveries: Option<DeliveryChecker>,
    /// Connections whose next request may be taken.
    pub ready: VecDeque<ConnectionId>,
    pub topics: SimTopics,
    pub last_client_id: u32,
    /// The id of the producer that proves that every partition accepts records after healing.
    pub probe: u32,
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
        let decisions = Rc::default();
        let new_node = |id| (id, SimNode::new(id, schedule, Rc::clone(&decisions)));
        SimWorld {
            schedule: schedule.clone(),
            wall_clock: SimWallClock::new(schedule),
            queue: EventQueue::new(START),
            nodes: ids.map(new_node).collect(),
            clients: Vec::new(),
            net: SimNetwork::new(schedule),
            rng: RngStreams::new(schedule.seed),
            history: ClientHistory::default(),
            counters: SimCounters::default(),
            trace: SimTrace::new(trace_options),
            phase: SimPhase::Faults,
            violations: Vec::new(),
            resets: SimResets::default(),
            late_commits: LateCommitChecker::default(),
            rests: SimRests::new(schedule),
            sniffer: ProduceSniffer::default(),
            invariants: ClusterInvariants::new(schedule),
            catch_up: CatchUpChecker::new(schedule),
            deliveries: DeliveryChecker::new(schedule),
            ready: VecDeque::new(),
            topics: SimTopics::default(),
            last_client_id: 0,
            probe: 0,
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
        self.counters.merge(&self.net.counters);
        SimReport {
            seed: self.schedule.seed,
            violations: self.violations,
            events: self.trace.events(),
            hash: self.trace.hash(),
            counters: self.counters,
        }
    }

    fn begin(&mut self) {
        for name in self.wall_clock.jump_counters() {
            self.counters.count(name);
        }
        let first = self.schedule.brokers - self.schedule.late;
        for id in (1..=first.cast_signed()).map(BrokerId) {
            self.start(id);
        }
        let mut admin = AdminWorkload::new(self.schedule.brokers);
        admin.prepare_share_groups(self.queue.now, &self.schedule);
        self.clients
            .push(SimClient::new(SimWorkload::Admin(Box::new(admin))));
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
        self.queue.add_faults(&self.schedule);
        let topics = self.schedule.topics.iter().map(|topic| topic.at_ms);
        for (number, at_ms) in (0..).zip(topics.collect::<Vec<_>>()) {
            let at = START.plus_ms(at_ms);
            match at_ms {
                0 => self.create_topic(number),
                _ => self.queue.push_at(at, SimEvent::CreateTopic(number)),
            }
        }
        self.queue
            .push_at(START.plus_ms(self.schedule.length_ms), SimEvent::Heal);
    }

    /// Creates the workload of a client of the schedule, under a new id.
    pub(crate) fn new_client(&mut self, number: usize) -> SimWorkload {
        self.last_client_id += 1;
        let (name, rng) = (self.last_client_id, &mut self.rng.workload);
        let mut role = SimWorkload::new(&self.schedule, number, name, rng, &mut self.history);
        self.topics
            .add_to(self.queue.now, &self.schedule, &mut role);
        role
    }

    /// Runs the checkers that judge the brokers. At the end they also read the log files.
    fn check_brokers(&mut self, is_end: bool) {
        let (now, nodes, clock) = (self.queue.now, &mut self.nodes, &self.wall_clock);
        let transactions = TxnInvariants::new(&self.schedule, &self.history, clock, now);
        let failure = self.invariants.check_snapshots(nodes, now);
        let failure = if is_end {
            failure
                .or_else(|| self.invariants.check_files(nodes, now))
                .or_else(|| clock.check_timestamps(nodes, now))
                .or_else(|| transactions?.check_markers(nodes))
        } else {
            failure.or_else(|| transactions?.check_snapshots(nodes, self.phase))
        };
        self.report_failure(failure);

        if let Some(checker) = &mut self.deliveries
            && checker.take_reports(&mut self.nodes, now, is_end)
            && let Err(what) =
                checker.check(&self.nodes, &self.invariants, &mut self.counters, is_end)
        {
            self.report_failure(Some(("C6", what)));
        }
    }

    /// Records what a checker found, if anything.
    pub(crate) fn report_failure(&mut self, failure: Option<InvariantFailure>) {
        if let Some((name, what)) = failure {
            self.report_violation(name, format!("{name}: {what}"));
        }
    }

    /// Records a violation, which ends the run.
    pub(crate) fn report_violation(&mut self, kind: &str, what: String) {
        self.trace
            .text(self.queue.now, &format!("violation: {what}"));
        self.violations.push(SimViolation {
            event: self.trace.events(),
            kind: kind.to_owned(),
            what,
        });
    }

    /// Runs the next event.
    fn step(&mut self) {
        let queued = self.queue.events.first_key_value().map(|((at, _), _)| *at);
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
        self.events_at_this_instant = if next > self.queue.now {
            0
        } else {
            self.events_at_this_instant + 1
        };
        if self.events_at_this_instant > MAX_EVENTS_PER_INSTANT {
            self.report_violation("busy", "time does not pass any more".to_owned());
            return;
        }
        let now = self.queue.now.max(next);
        self.queue.now = now;
        if queued == Some(next) {
            if let Some((_, what)) = self.queue.events.pop_first() {
                self.dispatch(what);
            }
        } else if let Some((_, id)) = broker.filter(|b| b.0 == next) {
            self.trace.event(now, &[1, id.0 as u64], None, || {
                format!("broker {id} wakes")
            });
            self.drive(id, |broker, now| broker.on_tick(now));
        } else if let Some((_, number)) = client {
            self.trace.event(now, &[2, number as u64], None, || {
                format!("client {number} wakes")
            });
            self.run_client(number);
        }
        self.resume_ready_connections();
        self.rests.announce(
            &self.nodes,
            &self.net,
            &mut self.queue,
            &mut self.trace,
            &mut self.counters,
        );
        if self.trace.events().is_multiple_of(CHECK_EVERY) {
            self.check_brokers(false);
        }
        self.advance_phase();
    }

    fn dispatch(&mut self, what: SimEvent) {
        if let Some(until) = self.paused_until(&what) {
            self.queue.push_at(until, what);
            return;
        }
        match what {
            SimEvent::ToBroker(id, message) => self.deliver_to_broker(id, message),
            SimEvent::ToCaller(id, back) => self.deliver_to_caller(id, back),
            SimEvent::ConnectTimeout(id) => self.connect_timed_out(id),
            SimEvent::Sync(id, incarnation, work) => self.sync(id, incarnation, work),
            SimEvent::Clean(id, incarnation) => self.clean(id, incarnation),
            SimEvent::CreateTopic(number) => self.create_topic(number),
            SimEvent::Fault(_) if self.phase != SimPhase::Faults => {}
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
            SimEvent::HoldTimeouts(pause) => self.hold_timeouts(*pause),
            SimEvent::CloseLateCommit(at, id) => {
                self.drive(at, |broker, now| broker.on_disconnected(now, id))
            }
            SimEvent::RestChanged(id) => self.drive(id, |_, _| {}),
            SimEvent::ObserveProgress => self.observe_progress(),
            SimEvent::CheckProgress(before) => self.check_progress(&before),
            SimEvent::Heal => self.heal(),
            SimEvent::Deadline => {
                let what = self.progress().describe_backlog();
                self.report_violation("stuck", what);
            }
        }
    }

    /// If the event's broker or client is paused, the time at which the pause ends.
    fn paused_until(&self, what: &SimEvent) -> Option<Time> {
        let id = match what {
            SimEvent::ToBroker(id, _) => self.net.open.get(id)?.to,
            SimEvent::ToCaller(id, _) => match self.net.open.get(id)?.caller {
                ConnectionOwner::Peer { broker, .. } => broker,
                ConnectionOwner::Client { number, .. } => {
                    let until = self.clients[number].paused_until;
                    return until.filter(|until| *until > self.queue.now);
                }
            },
            SimEvent::Sync(id, ..) | SimEvent::Clean(id, _) | SimEvent::RestChanged(id) => *id,
            _ => return None,
        };
        self.nodes
            .get(&id)?
            .paused_until
            .filter(|until| *until > self.queue.now)
    }

    /// Checks the clients' history against the final logs.
    fn final_check(&mut self) {
        self.check_brokers(true);
        self.counters
            .add("simulated ms", (self.queue.now.since_us(START)) / 1000);
        let os = self.schedule.durability != Durability::Batch;
        let guarantees = LogGuarantees {
            earlier_eras_may_be_lost: os,
            one_replica: self.schedule.brokers == 1,
        };
        if os {
            let taken = log_checker::count_lost_to_power_loss(&self.history);
            self.counters.add("acks taken by a power loss", taken);
        }
        let found = log_checker::check(&self.history, guarantees).into_iter();
        let found = found.chain(txn_checker::check(&self.history, guarantees));
        for anomaly in found {
            self.report_violation(&format!("{:?}", anomaly.kind), anomaly.to_string());
        }
        if let Some(terms) = &self.invariants.leader_terms {
            let failure = share_checker::check(&self.schedule, &self.history, terms);
            self.report_failure(failure);
        }
    }
}
