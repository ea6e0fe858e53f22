//! Calls into brokers, and carries out their effects.

use std::panic::{AssertUnwindSafe, catch_unwind};

use klar_base::ids::{BrokerId, Time};
use klar_broker::effect::Effect;
use klar_broker::{Broker, STOPS_ITSELF};
use klar_inspect::{Durability, EventKind};
use klar_storage::Cleaning;

use super::across::Partition;
use super::connections::Return;
use super::deliver::unframe;
use super::dice::between;
use super::history::Place;
use super::snoop::Snoop;
use super::world::{Happening, SyncWork, World, panic_message};

/// What coordinators of groups write.
const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// What coordinators of transactions write.
const STATE_TOPIC: &str = "__transaction_state";
/// Milliseconds before a broker that ended itself starts again.
const STOPPED_MS: i64 = 500;

impl World {
    /// Calls into a broker and carries out what it wants done. A panic is a violation, unless the disk left it no
    /// choice.
    pub(super) fn drive(&mut self, id: BrokerId, call: impl FnOnce(&mut Broker, Time)) {
        let now = self.now;
        let Some(seat) = self.seats.get_mut(&id) else {
            return;
        };
        let Some(broker) = seat.broker.as_mut() else {
            return;
        };
        let called = catch_unwind(AssertUnwindSafe(|| {
            call(broker, now);
            broker.check();
            (broker.effects(), broker.next_wakeup())
        }));
        if seat.died_in_disk() {
            // Whatever it did after that operation, nobody saw.
            self.die_in_disk(id);
            return;
        }
        match called {
            Ok((effects, wake)) => {
                seat.wake = wake;
                for effect in effects {
                    self.carry_out(id, effect);
                }
            }
            Err(payload) => {
                let what = panic_message(payload.as_ref());
                if what.starts_with(STOPS_ITSELF) {
                    self.tally.count("stopped itself");
                    self.trace.text(self.now, &format!("broker {id}: {what}"));
                    return self.kill(id, STOPPED_MS);
                }
                self.violation("panic", format!("broker {id} panicked: {what}"));
            }
        }
    }

    fn carry_out(&mut self, from: BrokerId, effect: Effect) {
        match effect {
            Effect::Reply { to, parts } => {
                let frame = unframe(parts);
                if let Some(answer) = self.snoop.answer(to, &frame, &mut self.tally) {
                    self.trace.event(self.now, &[15, to.0], None, || {
                        format!("connection {to} {}", Snoop::outcomes(&answer))
                    });
                }
                self.send_back(to, Return::Answer(frame));
                self.ready.push_back(to);
            }
            Effect::NoReply { to } => self.ready.push_back(to),
            Effect::Close { to, why } => {
                self.trace.text(
                    self.now,
                    &format!("broker {from} closes connection {to}: {why}"),
                );
                if let Some(connection) = self.net.open.get_mut(&to) {
                    connection.broker_open = false;
                    connection.waiting.clear();
                    self.send_back(to, Return::Gone("closed by the broker"));
                }
            }
            Effect::Send { to, lane, frame } => {
                let frame = unframe(frame);
                self.trace.event(
                    self.now,
                    &[7, from.0 as u64, to.0 as u64],
                    Some(&frame),
                    || {
                        format!(
                            "broker {from} asks broker {to} ({lane:?}): {}",
                            Snoop::describe(&frame)
                        )
                    },
                );
                self.send_to_peer(from, to, lane, frame);
            }
            Effect::Hangup { to, lane } => {
                if let Some(id) = self.net.lanes.get(&(from, to, lane)).copied() {
                    self.hang_up(id);
                }
            }
            Effect::Flush { token, files } => {
                let work = SyncWork {
                    token,
                    files: files.into(),
                    failed: None,
                };
                self.queue_sync(from, work);
            }
            Effect::Clean { cleaning, .. } => self.queue_cleaning(from, cleaning),
            Effect::Compacted { .. } => self.tally.count("compacted when asked"),
            Effect::Note(kind) => self.note(from, &kind),
        }
    }

    fn note(&mut self, from: BrokerId, kind: &EventKind) {
        if let Some(name) = counted(kind) {
            self.tally.count(name);
        }
        match kind {
            EventKind::ReplicaRenewed {
                topic,
                partition,
                aside: Some(_),
                ..
            } => {
                self.across
                    .rotten
                    .remove(&(from, (topic.clone(), *partition)));
            }
            EventKind::LeaderElected {
                topic,
                partition,
                unclean: true,
                ..
            } => self.on_unclean_election((topic.clone(), *partition)),
            EventKind::LogTruncated {
                topic, partition, ..
            } => self.on_truncated(&(topic.clone(), *partition)),
            _ => {}
        }
        self.trace
            .text(self.now, &format!("broker {from}: {}", kind.sentence()));
    }

    /// Records that a follower of a compacted partition gave up records, which a power loss may have taken from its leader. Its
    /// cleaner may have removed earlier values of their keys, so the replicas differ and no promise holds.
    fn on_truncated(&mut self, partition: &Partition) {
        let lost_power = self.history.era > 0 && self.schedule.durability != Durability::Batch;
        let mut places = (0..).map(Place).zip(&self.history.places);
        if let Some((place, _)) = places.find(|(_, name)| *name == partition)
            && lost_power
            && self.history.keyed.places.contains(&place)
        {
            self.history.unclean.insert(place);
        }
    }

    /// Records an unclean election. If the topic also had bit rot, the elected replica may lack records, and no promise holds.
    fn on_unclean_election(&mut self, partition: Partition) {
        let topic = partition.0.as_str();
        let transactions = &mut self.history.transactions;
        transactions.elected_uncleanly.insert(topic.to_owned());
        let mut topics = (0..).zip(&self.schedule.topics);
        if topics.any(|(at, plan)| plan.name == topic && self.schedule.may_lose_by_election(at)) {
            transactions.cut.insert(partition.clone(), self.now);
        }
        let mut rotten = self.across.rotten.iter();
        if !rotten.any(|(_, (name, _))| name == topic) {
            return;
        }
        self.history.groups.unclean |= topic == OFFSETS_TOPIC;
        self.history.transactions.unclean |= topic == STATE_TOPIC;
        self.across.may_lose(topic);
        for (number, (name, _)) in (0..).zip(&self.history.places) {
            if name == topic {
                self.history.unclean.insert(Place(number));
            }
        }
    }

    /// Queues the next step of a sync.
    pub(super) fn queue_sync(&mut self, id: BrokerId, work: SyncWork) {
        let took_us = between(&mut self.dice.disk, self.schedule.sync_us);
        let seat = &self.seats[&id];
        let at = Time(self.now.0 + (took_us + seat.slow_sync_us).cast_signed());
        self.at(at, Happening::Sync(id, seat.incarnation, work));
    }
}

/// How long a piece of the cleaner's work takes, microseconds: from, to.
const CLEANING_US: (u64, u64) = (100, 20_000);

/// Bytes the cleaner reads at once, at most: few, so that much can happen meanwhile.
const CLEANED_BYTES: u64 = 4_000;

impl World {
    /// Has the cleaner's run go on after a while.
    fn queue_cleaning(&mut self, id: BrokerId, cleaning: Box<Cleaning>) {
        let took_us = between(&mut self.dice.disk, CLEANING_US);
        let Some(seat) = self.seats.get_mut(&id) else {
            return;
        };
        seat.cleaning = Some(cleaning);
        let incarnation = seat.incarnation;
        let at = Time(self.now.0 + took_us.cast_signed());
        self.at(at, Happening::Clean(id, incarnation));
    }

    /// The next piece of the cleaner's work.
    pub(super) fn clean(&mut self, id: BrokerId, incarnation: u32) {
        let bytes = between(&mut self.dice.disk, (1, CLEANED_BYTES));
        let Some(seat) = self.seats.get_mut(&id) else {
            return;
        };
        let lives = seat.incarnation == incarnation && seat.broker.is_some();
        let Some(mut cleaning) = seat.cleaning.take_if(|_| lives) else {
            return;
        };
        cleaning.step(&mut *seat.failing_disk(), bytes, || true);
        if seat.died_in_disk() {
            self.tally.count("died while compacting");
            self.die_in_disk(id);
            return;
        }
        let progress = u64::from(cleaning.progress());
        self.trace
            .event(self.now, &[16, id.0 as u64, progress], None, || {
                format!("broker {id} compacts: {cleaning:?}")
            });
        self.drive(id, |broker, now| broker.on_cleaned(now, cleaning));
    }
}

/// Under which name an event is counted.
fn counted(kind: &EventKind) -> Option<&'static str> {
    match kind {
        EventKind::SegmentRolled { .. } => Some("segment rolled"),
        EventKind::LogRecovered { cut_bytes, .. } if *cut_bytes > 0 => Some("torn tail recovered"),
        EventKind::StorageFailed { .. } => Some("write failed"),
        EventKind::StorageHealed { .. } => Some("write healed"),
        EventKind::LogDamaged { .. } => Some("damage found"),
        EventKind::ReplicaRenewed { aside: Some(_), .. } => Some("replica fetched again"),
        EventKind::ReplicaRenewed { .. } => Some("replica cut to what was synced"),
        EventKind::LogCompacted {
            records_before,
            records_after,
            ..
        } if records_after < records_before => Some("log compacted"),
        EventKind::SegmentsDeleted { .. } => Some("segments deleted"),
        EventKind::BrokerFenced { .. } => Some("broker fenced"),
        EventKind::ControllerChanged { .. } => Some("controller elected"),
        EventKind::LeaderElected { to: None, .. } => Some("partition without a leader"),
        EventKind::LeaderElected { unclean: true, .. } => Some("leader elected uncleanly"),
        EventKind::LeaderElected { .. } => Some("leader elected"),
        EventKind::IsrChanged { from, to, .. } if to.len() < from.len() => Some("ISR shrank"),
        EventKind::IsrChanged { from, to, .. } if to.len() > from.len() => Some("ISR grew"),
        EventKind::LogTruncated { .. } => Some("divergent log truncated"),
        EventKind::ReassignmentEnded { .. } => Some("moves ended"),
        EventKind::GroupChanged { to, .. } if to == "Stable" => Some("group stable"),
        EventKind::GroupChanged { to, .. } if to == "Empty" => Some("group empty"),
        EventKind::SnapshotWritten { .. } => Some("snapshot written"),
        EventKind::SnapshotDamaged { .. } => Some("snapshot damaged"),
        EventKind::SnapshotFetched { .. } => Some("snapshot fetched"),
        _ => None,
    }
}
