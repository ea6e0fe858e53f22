//! Injects and repairs faults: broker starts and kills, power losses, and failing disks and links.

pub(crate) mod bit_rot;
pub(crate) mod full_disk;
pub(crate) mod live_resets;
pub(crate) mod outages;
pub(crate) mod paused_members;
pub(crate) mod rests;
pub(crate) mod slow_links;
pub(crate) mod wall_clock;

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use klar_base::ids::{BrokerId, ConnectionId};
use klar_broker::Broker;
use klar_model::{Acks, Compression, Durability};
use rand::RngExt as _;

use self::full_disk::is_justified_stop;
use crate::clients::producer::SimProducer;
use crate::clients::share_consumer::MIN_FINAL_POLL_RECORDS;
use crate::clients::{SimClient, SimWorkload, WorkloadContext};
use crate::schedule::{SimFault, SimProducerPlan, SimSchedule};
use crate::world::connections::{BrokerMessage, CallerMessage};
use crate::world::node::disk_fault;
use crate::world::queue::{SimEvent, SyncWork};
use crate::world::{SimPhase, SimWorld, panic_message};

/// A broker that could not start on a failing disk tries again after this, milliseconds.
const START_AGAIN_MS: i64 = 300;
/// How long requests may take to complete after healing, on top of their own timeouts, in milliseconds.
const SETTLE_MS: i64 = 30_000;
/// How long the probe's records may take once everything is healed, milliseconds.
pub(crate) const PROBE_MS: i64 = 10_000;
/// The request timeout in the final phase, in milliseconds.
pub(crate) const FINAL_REQUEST_TIMEOUT_MS: i64 = 2_000;

impl SimWorld {
    /// Starts a broker on what its disk holds.
    pub(crate) fn start(&mut self, id: BrokerId) {
        self.start_with_cluster(id, 1);
    }

    /// Starts a broker as one of `together` brokers.
    fn start_with_cluster(&mut self, id: BrokerId, together: usize) {
        let (seed, now) = (self.rng.brokers.random(), self.queue.now);
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        let wall_offset = self.wall_clock.offset_at(now);
        let opened = catch_unwind(AssertUnwindSafe(|| node.open(seed, now, wall_offset)));
        if node.died_in_disk() {
            self.kill_in_disk_operation(id);
            return;
        }
        let incarnation = node.incarnation;
        self.trace
            .event(now, &[8, id.0 as u64, u64::from(incarnation)], None, || {
                format!("broker {id} starts for the {incarnation}. time: {opened:?}")
            });
        let restart = SimEvent::Restart(id, incarnation);
        match opened {
            Ok(Ok(())) => {
                self.counters.count("starts");
                self.catch_up.on_started(id);
                if incarnation > 1 {
                    self.counters
                        .count(if std::mem::take(&mut node.stopped_clean) {
                            "start after a clean stop"
                        } else {
                            "start after a kill"
                        });
                }
                self.drive(id, |broker, _| broker.start_with_cluster(together));
            }
            Ok(Err(error)) if self.phase == SimPhase::Faults && node.has_disk_faults() => {
                self.counters.count("start refused by a bad disk");
                let line = format!("broker {id} does not start: {error}");
                self.trace.text(now, &line);
                self.queue.push_in_ms(START_AGAIN_MS, restart);
            }
            Ok(Err(error)) => {
                self.report_violation("no start", format!("broker {id} does not start: {error}"));
            }
            Err(payload) => {
                let what = panic_message(payload.as_ref());
                if is_justified_stop(&what) {
                    self.counters.count("stopped itself");
                    self.trace.text(now, &format!("broker {id}: {what}"));
                    return self.queue.push_in_ms(START_AGAIN_MS, restart);
                }
                let what = format!("broker {id} panicked at its start: {what}");
                self.report_violation("panic", what);
            }
        }
    }

    /// Kills a broker. Its disk keeps what was written.
    pub(crate) fn kill(&mut self, id: BrokerId, down_ms: i64) {
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        if let Some(killed) = node.broker.take() {
            self.on_broker_down(id, down_ms, Some(killed));
        }
    }

    pub(crate) fn kill_in_disk_operation(&mut self, id: BrokerId) {
        self.counters.count("died in a disk operation");
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        let (_, down_ms) = node.dies_at.take().unwrap_or_default();
        node.broker = None;
        self.on_broker_down(id, down_ms, None);
    }

    /// `killed` is the broker, if it can still report its last deliveries.
    pub(crate) fn on_broker_down(&mut self, id: BrokerId, down_ms: i64, killed: Option<Broker>) {
        let now = self.queue.now;
        self.rests.on_broker_down();
        if let Some(checker) = &mut self.deliveries {
            checker.on_broker_down(id, killed, now);
        }
        self.trace
            .text(now, &format!("broker {id} is gone for {down_ms} ms"));
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        node.wake = None;
        node.paused_until = None;
        let incarnation = node.incarnation;
        self.net.drop_connections_of(&mut self.queue, id);
        self.queue
            .push_in_ms(down_ms, SimEvent::Restart(id, incarnation));
    }

    /// Injects a fault from the schedule.
    pub(crate) fn inject_fault(&mut self, number: usize) {
        let (now, counters) = (self.queue.now, &mut self.counters);
        self.rests.wake_for_fault(now, &self.schedule, counters);
        let fault = self.schedule.faults[number].fault.clone();
        self.counters.count(&format!("fault: {}", fault.kind()));
        let line = || format!("fault {number}: {fault:?}");
        self.trace.event(now, &[9, number as u64], None, line);

        self.apply_fault(number, fault);
    }

    fn apply_fault(&mut self, number: usize, fault: SimFault) {
        match fault {
            SimFault::Kill { broker, down_ms } => self.kill(broker, down_ms),
            SimFault::KillInDisk {
                broker,
                operations,
                short_write,
                down_ms,
            } => {
                if let Some(node) = self.nodes.get_mut(&broker) {
                    node.die_after(operations, short_write, down_ms);
                }
            }
            SimFault::Stop { broker, down_ms } => self.stop(broker, down_ms),
            SimFault::PowerLoss { down_ms } => self.lose_power(down_ms),
            SimFault::Outage { is_clean, damaged } => self.inject_outage(is_clean, damaged),
            SimFault::Rot { broker, down_ms } => self.inject_bit_rot(broker, down_ms),
            SimFault::Pause { broker, for_ms } => self.pause(broker, for_ms),
            SimFault::Wire {
                from,
                to,
                wire,
                for_ms,
            } => {
                self.net.links.change(from, to, |w| *w = wire);
                self.queue.push_in_ms(for_ms, SimEvent::FaultEnds(number));
            }
            SimFault::SlowLinks {
                delay_ms,
                spares_controller,
            } => self.slow_links(delay_ms, spares_controller),
            SimFault::Reset { broker } => self.net.reset_connections_to(&mut self.queue, broker),
            SimFault::Disk {
                broker,
                verb,
                error,
                short_write,
                times,
                for_ms,
            } => {
                let fault = disk_fault(verb, error, short_write, times);
                if let Some(node) = self.nodes.get_mut(&broker) {
                    node.add_disk_fault(number, fault);
                }
                self.queue.push_in_ms(for_ms, SimEvent::FaultEnds(number));
            }
            SimFault::FillDisk { .. } => self.fill_disk(number),
            SimFault::SlowSync {
                broker,
                by_us,
                for_ms,
            } => {
                self.slow_down_syncs(broker, by_us);
                self.queue.push_in_ms(for_ms, SimEvent::FaultEnds(number));
            }
            SimFault::Client { number } => self.replace_client(number),
            SimFault::Member { member, leaves } => self.end_member(member, leaves),
            SimFault::PauseMember {
                member,
                for_ms,
                is_held,
            } => self.pause_member(member, for_ms, is_held),
            SimFault::LiveReset { .. } => self.reset_live(&fault),
            SimFault::DeleteRecords {
                topic,
                partition,
                percent,
            } => self.delete_records(topic, partition, percent),
            SimFault::Join { broker } => self.join(broker),
            administration => self.run_admin_operation(&administration),
        }
    }

    fn slow_down_syncs(&mut self, broker: BrokerId, by_us: u64) {
        if let Some(node) = self.nodes.get_mut(&broker) {
            node.slow_sync_us = by_us;
        }
    }

    /// Starts a broker that joins the cluster late.
    fn join(&mut self, broker: BrokerId) {
        if self.nodes[&broker].incarnation == 0 {
            self.counters.count("broker joined");
            self.start(broker);
        }
    }

    fn pause(&mut self, broker: BrokerId, for_ms: i64) {
        let until = self.queue.now.plus_ms(for_ms);
        if let Some(node) = self.nodes.get_mut(&broker) {
            // A shorter pause would let later events overtake those that wait for the longer one to end.
            node.paused_until = node.paused_until.max(Some(until));
        }
    }

    /// Ends a temporary fault.
    pub(crate) fn end_fault(&mut self, number: usize) {
        let line = || format!("fault {number} is over");
        self.trace
            .event(self.queue.now, &[10, number as u64], None, line);
        match self.schedule.faults[number].fault.clone() {
            SimFault::Wire { from, to, .. } => {
                self.net
                    .links
                    .change(from, to, |wire| *wire = Default::default());
                self.net.on_links_repaired(&mut self.queue);
            }
            SimFault::Disk { broker, .. } => {
                if let Some(node) = self.nodes.get_mut(&broker) {
                    node.remove_disk_fault(Some(number));
                }
            }
            SimFault::FillDisk { broker, .. } => self.nodes[&broker].disk.set_free_bytes(u64::MAX),
            SimFault::SlowSync { broker, .. } => {
                if let Some(node) = self.nodes.get_mut(&broker) {
                    node.slow_sync_us = 0;
                }
            }
            _ => {}
        }
    }

    fn stop(&mut self, id: BrokerId, down_ms: i64) {
        self.drive(id, |broker, _| broker.stop_background_io());
        let of_broker = |what: &SimEvent| match what {
            SimEvent::Sync(of, ..) | SimEvent::Clean(of, _) => *of == id,
            _ => false,
        };
        while let Some(next) = self.queue.events.iter().find(|(_, what)| of_broker(what)) {
            let at = *next.0;
            match self.queue.events.remove(&at) {
                Some(SimEvent::Sync(_, incarnation, work)) => self.sync(id, incarnation, work),
                Some(SimEvent::Clean(_, incarnation)) => self.clean(id, incarnation),
                _ => {}
            }
        }
        self.drive(id, |broker, now| broker.shut_down_cleanly(now));
        if let Some(node) = self.nodes.get_mut(&id)
            && node.broker.is_some()
        {
            node.stopped_clean = true;
            self.kill(id, down_ms);
        }
    }

    fn lose_power(&mut self, down_ms: i64) {
        self.history.era += 1;
        if self.schedule.durability != Durability::Batch {
            self.invariants.reset_high_watermarks();
        }
        self.net.drop_all_in_flight(&mut self.queue);
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            let seed: u64 = self.rng.disk.random();
            if let Some(node) = self.nodes.get_mut(&id) {
                let killed = node.broker.take();
                node.disk.lose_power(seed);
                node.stopped_clean = false;
                if killed.is_some() {
                    let reporting = killed.filter(|_| seed.is_multiple_of(2));
                    self.on_broker_down(id, down_ms, reporting);
                }
            }
        }
    }

    /// Kills a client and starts a replacement.
    pub(crate) fn replace_client(&mut self, number: u32) {
        let number = number as usize;
        if number + 1 >= self.clients.len() {
            return;
        }
        self.counters.count("client replaced");
        self.clients[number + 1].note_interruption(self.queue.now, &mut self.history);
        let role = self.new_client(number);
        let client = &mut self.clients[number + 1];
        let links = std::mem::take(&mut client.links);
        *client = SimClient::new(role);
        for id in links.into_values() {
            self.net.hang_up(&mut self.queue, id);
        }
        self.run_client(number + 1);
    }

    /// Makes a group member leave or crash. A replacement starts afterwards.
    fn end_member(&mut self, member: u32, leaves: bool) {
        let before = self.schedule.writers.len() + self.schedule.readers.len();
        let number = before + member as usize;
        if !leaves {
            self.counters.count("member died");
            return self.replace_client(u32::try_from(number).unwrap_or(0));
        }
        let now = self.queue.now;
        if let Some(SimWorkload::Member(member)) =
            self.clients.get_mut(number + 1).map(|c| &mut c.role)
        {
            self.counters.count("member told to leave");
            member.consumer.close(now);
            self.run_client(number + 1);
        }
    }

    /// Runs one step of a sync: syncs the next file, or reports completion to the broker.
    pub(crate) fn sync(&mut self, id: BrokerId, incarnation: u32, mut work: SyncWork) {
        let now = self.queue.now;
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        if node.incarnation != incarnation || node.broker.is_none() {
            return;
        }
        let Some(path) = work.files.pop_front() else {
            let token = work.token;
            self.trace.event(now, &[11, token], None, || {
                format!("broker {id}: sync {token} is over")
            });
            let result = work.failed.map_or(Ok(()), Err);
            self.drive(id, |broker, now| broker.on_flushed(now, token, result));
            return;
        };
        match node.failing_disk().sync(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                node.sync_failed = true;
                self.counters.count("sync failed");
                // With durability batch, nothing unsynced was acknowledged, so it may be dropped.
                if self.schedule.durability == Durability::Batch {
                    node.disk.drop_unsynced(&path, self.rng.disk.random());
                }
                work.failed = Some(format!("{}: {error}", path.display()));
                work.files.clear();
            }
            _ => {}
        }
        if node.died_in_disk() {
            self.kill_in_disk_operation(id);
            return;
        }
        self.trace.event(now, &[12, work.token], None, || {
            format!("broker {id} syncs {}: {:?}", path.display(), work.failed)
        });
        self.queue_sync(id, work);
    }

    /// Repairs all faults and starts a probe producer that writes to every partition.
    pub(crate) fn heal(&mut self) {
        let now = self.queue.now;
        self.trace
            .event(now, &[13], None, || "everything is healed".to_owned());
        self.phase = SimPhase::Settling;
        let usual = SimSchedule::new(0, "");
        (self.net.latency_us, self.schedule.sync_us) = (usual.latency_us, usual.sync_us);
        self.net.late_ends_percent = 0;
        self.net.links.heal();
        self.net.on_links_repaired(&mut self.queue);
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            let Some(node) = self.nodes.get_mut(&id) else {
                continue;
            };
            node.heal();
            if node.must_restart(now) {
                // By design, a log whose sync or opening failed accepts no writes until it is reopened.
                self.kill(id, 0);
            }
            let node = &self.nodes[&id];
            if node.broker.is_none() && node.incarnation > 0 {
                self.start(id);
            }
        }
        let plan = SimProducerPlan {
            acks: Acks::All,
            idempotence: true,
            compression: Compression::None,
            records_per_s: 0,
            value_bytes: (8, 8),
            linger_ms: 0,
            request_timeout_ms: FINAL_REQUEST_TIMEOUT_MS,
            delivery_timeout_ms: PROBE_MS,
        };
        for client in &mut self.clients {
            if let SimWorkload::Member(member) = &mut client.role {
                member.hurry();
            }
        }
        for member in &mut self.schedule.members {
            member.slow_ms = 0;
        }
        for consumer in &mut self.schedule.share_consumers {
            consumer.max_poll_records = consumer.max_poll_records.max(MIN_FINAL_POLL_RECORDS);
        }
        self.last_client_id += 1;
        self.probe = self.last_client_id;
        let (name, brokers) = (self.last_client_id, self.schedule.brokers);
        let rng = crate::rng::stream(self.schedule.seed, u64::from(name));
        let probe = SimProducer::new(&plan, name, brokers, rng, now);
        let mut role = SimWorkload::Producer(Box::new(probe));
        self.topics.add_to(now, &self.schedule, &mut role);
        self.clients.push(SimClient::new(role));
        let probe = self.clients.len() - 1;
        let mut context = WorkloadContext {
            now,
            wall_time: self.wall_clock.offset_at(now).wall_time(now),
            history: &mut self.history,
            counters: &mut self.counters,
        };
        if let SimWorkload::Producer(writer) = &mut self.clients[probe].role {
            writer.write_everywhere(&mut context);
        }
        self.run_client(probe);
        let slowest = self.schedule.writers.iter().map(|w| w.delivery_timeout_ms);
        let slowest = slowest.max().unwrap_or(0).max(PROBE_MS);
        self.queue
            .push_in_ms(slowest + SETTLE_MS, SimEvent::Deadline);
    }

    /// Fails a peer connection that was not established in time.
    pub(crate) fn connect_timed_out(&mut self, id: ConnectionId) {
        if !self.net.is_accepted(id) {
            self.deliver_to_caller(id, BrokerMessage::Closed("no connection in time"));
            self.net
                .send_to_broker(&mut self.queue, id, CallerMessage::Close);
        }
    }
}
