//! Deciding and applying metadata.
//!
//! The active controller decides on a separate image that holds everything written, committed or not, and drops it with
//! its leadership. Every broker applies what is committed: the whole step to the image first, and only then to logs, so
//! that a topic that was deleted and created again is never mistaken for the old one. A decision is answered once it is
//! applied here. If leadership is lost before that, the connection is closed, because nobody knows the outcome.

use std::collections::BTreeSet;

use bytes::Bytes;
use klar_base::ids::{BrokerId, ConnectionId, Offset, PartitionIndex, Time, TopicId};
use klar_state::metadata::Record;
use klar_state::metadata::decide::{self, Refusal, Sessions};

use super::Control;
use super::consequences::Consequences;
use super::telling::Telling;
use super::{Controller, Decision};
use crate::dispatch::Asked;
use crate::effect::{Effect, PeerLane};
use crate::node::Node;
use crate::parked::{Committed, Spreading, Waiting};
use crate::{Broker, STOPS_ITSELF};

/// Why connections are closed whose request was written and perhaps not committed.
const OUTCOME_UNKNOWN: &str =
    "the controller changed before this was committed: its outcome is unknown";
const NOT_SYNCED: &str = "the metadata log could not be synced, so the outcome is unknown";

/// How long a controller that nobody can replace waits after a failed write.
const RETRY_MS: i64 = 1_000;

/// Why a request for a change was not carried out.
#[derive(Debug)]
pub(crate) enum NotDone {
    Refused(Refusal),
    /// KAFKA_STORAGE_ERROR: the metadata log took nothing.
    NotWritten(String),
    /// REQUEST_TIMED_OUT: the request came with a timeout that left no time for it.
    TooLate,
}

impl From<Refusal> for NotDone {
    fn from(refusal: Refusal) -> NotDone {
        NotDone::Refused(refusal)
    }
}

impl Control {
    /// Whether this broker decides.
    pub(crate) fn is_controller(&self) -> bool {
        self.controller.is_some()
    }

    /// Who decides, as far as this broker knows.
    pub(crate) fn controller_id(&self) -> Option<BrokerId> {
        self.quorum.leader()
    }

    /// The broker to which clients send requests for the controller. Every broker forwards them, so without a controller,
    /// or with one that is no live broker, another one is named: clients look for it among the brokers, and some give up
    /// if it is not there.
    pub(crate) fn controller_for_clients(&self, node: &Node) -> Option<BrokerId> {
        let controller = self.controller_id();
        let is_live = |id: &BrokerId| node.image.is_live(*id);
        let live = node.image.brokers().find(|broker| broker.is_live());
        let live = live.map(|broker| broker.id);
        controller.filter(is_live).or(live).or(controller)
    }

    /// Leads the quorum from now on.
    pub(super) fn take_up_control(&mut self, node: &mut Node, now: Time) {
        // What the log begins with may not be known to be committed yet, and is decided all the same.
        let (mut decided, from) = match &self.snapshot {
            Some((id, image)) => (image.clone(), id.end),
            None => (node.image.clone(), self.applied),
        };
        let end = self.metadata_log.log().log_end();
        let replayed = self
            .metadata_log
            .replay(&mut *node.disk, from, end, |_, record| {
                decided.apply(record);
            });
        if let Err((offset, error)) = replayed {
            let why = format!("the metadata log cannot be read at offset {offset}: {error}");
            node.note_metadata_trouble(why);
            return self.give_up_control(node, now);
        }
        let every_s = node.number("leader.imbalance.check.interval.seconds");
        let timeout_ms = node.number("broker.session.timeout.ms");
        self.controller = Some(Controller {
            sessions: Sessions::new(now, &decided, timeout_ms),
            decided,
            settled: false,
            balance_at: now.plus_ms(every_s.saturating_mul(1_000)),
            retry_at: now,
        });
        self.registration.due = now;
    }

    pub(crate) fn controller_mut(&mut self) -> Option<&mut Controller> {
        self.controller.as_mut()
    }

    /// When [`Broker::drive_controller`] has something to do.
    pub(crate) fn controller_wakeup(&self) -> Option<Time> {
        let controller = self.controller.as_ref()?;
        self.silence_due()
            .into_iter()
            .chain([controller.balance_at])
            .min()
    }

    fn all_know(&self, node: &Node, end: Offset) -> bool {
        let mut live = node.image.brokers().filter(|broker| broker.is_live());
        self.applied >= end && live.all(|broker| self.quorum.knows(broker.id, end))
    }

    pub(crate) fn forget_spreading(&mut self, connection: ConnectionId, waited: &Spreading) {
        self.spreading.remove(&(waited.end, connection));
    }

    /// Who wanted the record at this offset, if this controller decided it.
    fn cause_of(&mut self, offset: Offset) -> Option<String> {
        let causes = &mut self.causes;
        while causes.front().is_some_and(|one| one.end <= offset) {
            causes.pop_front();
        }
        let decision = causes.front().filter(|one| one.from <= offset)?;
        Some(decision.cause.clone())
    }
}

impl Broker {
    /// Writes a decision of this controller; it is applied once it is committed. `cause` says who wanted it, for the
    /// events.
    pub(crate) fn commit(
        &mut self,
        now: Time,
        records: &[Record],
        cause: &str,
    ) -> Result<(), NotDone> {
        if records.is_empty() {
            return Ok(());
        }
        let Some(controller) = &mut self.control.controller else {
            return Err(Refusal::NotController.into());
        };
        let from = self.control.metadata_log.log().log_end();
        let written = self
            .control
            .metadata_log
            .append(&mut *self.node.disk, now, records);
        if written.is_ok() {
            for record in records {
                controller.decided.apply(record);
            }
            let end = self.control.metadata_log.log().log_end();
            let cause = cause.to_owned();
            self.control.causes.push_back(Decision { from, end, cause });
        }
        self.take_metadata_notes(now);
        if let Err(error) = written {
            self.control.give_up_control(&self.node, now);
            self.on_metadata_log_changed(now);
            return Err(NotDone::NotWritten(error.to_string()));
        }
        self.committed = true;
        self.on_metadata_log_changed(now);
        Ok(())
    }

    /// Decides as the controller what follows from a replica that its broker has lost.
    pub(crate) fn decide_lost(
        &mut self,
        now: Time,
        broker: BrokerId,
        (topic, index): (TopicId, PartitionIndex),
    ) -> Result<(), NotDone> {
        let records = decide::lose_replica(self.control.facts(&self.node), broker, topic, index)?;
        if records.is_empty() {
            return Ok(());
        }
        let cause = format!("the copy on broker {broker} is damaged");
        self.commit(now, &records, &cause)
    }

    /// Who leads the quorum changed, or in which epoch.
    pub(super) fn on_controller_changed(&mut self, now: Time, leader: Option<BrokerId>) {
        let me = self.node.config.id;
        self.control.polls_due = true;
        self.control.registration.due = now;
        self.control.producer_ids_at = now;
        if leader.is_some() && leader != self.control.controllers.0 {
            self.control.controllers = (leader, self.control.controllers.0);
        }
        if leader == Some(me) {
            return;
        }
        if self.control.controller.take().is_some() {
            // Another controller may give the ids of a block away that was not committed.
            self.control.producer_ids = 0..0;
        }
        self.control.causes.clear();
        self.leave_committing(now);
        self.leave_spreading(now);
        self.replicas.leave_local_alters(now);
        self.leave_old_controllers(now, leader);
    }

    /// Gives up what was asked of earlier controllers.
    fn leave_old_controllers(&mut self, now: Time, leader: Option<BrokerId>) {
        let lane = PeerLane::Control;
        for to in self.node.peers.asked_on(lane) {
            if Some(to) != leader {
                self.node.effects.push(Effect::Hangup { to, lane });
                self.lose_lane(now, to, lane);
            }
        }
    }

    /// What the controller does when nobody asks. Call at the end of every verb.
    pub(crate) fn drive_controller(&mut self, now: Time) {
        self.settle_metadata(now);
        self.fence_silent(now);
        self.balance_leaders(now);
        self.elect_preferred_at_startup(now);
    }

    /// Decides once what earlier controllers left.
    fn settle_metadata(&mut self, now: Time) {
        let Some(controller) = self.control.controller_mut().filter(|c| !c.settled) else {
            return;
        };
        controller.settled = true;
        let records = decide::settle(self.control.facts(&self.node));
        self.decide_by_itself(now, &records, "a new controller took over");
    }

    fn balance_leaders(&mut self, now: Time) {
        if self
            .control
            .controller_mut()
            .is_none_or(|c| c.balance_at > now)
        {
            return;
        }
        let every_s = self.node.number("leader.imbalance.check.interval.seconds");
        let enabled = self.node.flag("auto.leader.rebalance.enable");
        let Some(controller) = self.control.controller_mut() else {
            return;
        };
        controller.balance_at = now.plus_ms(every_s.saturating_mul(1_000));
        if enabled {
            let records = decide::rebalance_leaders(self.control.facts(&self.node));
            if records.len() >= decide::MAX_REBALANCED_AT_ONCE
                && let Some(controller) = self.control.controller_mut()
            {
                controller.balance_at = now.plus_ms(1_000);
            }
            self.decide_by_itself(now, &records, "auto.leader.rebalance.enable");
        }
    }

    /// Writes what the controller decided without being asked. False if that failed: it is decided anew when it is due
    /// again, and a while later if nobody else could be the controller.
    pub(super) fn decide_by_itself(&mut self, now: Time, records: &[Record], cause: &str) -> bool {
        if records.is_empty() {
            return true;
        }
        let asked = self.committed;
        let done = self.commit(now, records, cause);
        self.committed = asked;
        let Err(not_done) = done else {
            return true;
        };
        if let NotDone::NotWritten(why) = not_done {
            self.node.note_metadata_trouble(why);
        }
        if let Some(controller) = self.control.controller_mut() {
            controller.retry_at = now.plus_ms(RETRY_MS);
        }
        false
    }

    /// Applies what is committed and synced here.
    pub(crate) fn apply_committed(&mut self, now: Time) {
        let Some(end) = self.control.committed_end(&self.node) else {
            return;
        };
        let from = self.control.applied;
        self.control.polls_due = true;
        if end >= self.control.metadata_log.log().log_end() {
            self.replicas.forget_local_alters();
        }
        match &self.control.snapshot {
            Some((id, _)) if id.end > end => return,
            Some(_) => {
                self.apply_snapshot(now, end);
                return self.answer_committed();
            }
            None if from >= end => return,
            None => {}
        }
        let mut records = Vec::new();
        let read =
            self.control
                .metadata_log
                .replay(&mut *self.node.disk, from, end, |offset, record| {
                    records.push((offset, record.clone()));
                });
        match read {
            Ok(bytes) => self.control.metadata_log.snapshots.note_applied(now, bytes),
            Err((offset, error)) => {
                panic!("{STOPS_ITSELF}committed metadata cannot be read at {offset}: {error}")
            }
        }
        self.control.metadata_log.forget_recalled();
        self.control.applied = end;
        self.apply_records(now, records);
        self.answer_committed();
    }

    /// Sends the answers that waited for metadata that is applied by now, and synced if they wait for that, too.
    fn answer_committed(&mut self) {
        let synced = self.control.synced_metadata(&self.node);
        let synced = synced.min(self.control.applied);
        let mut ready = take_up_to(&mut self.control.committing, self.control.applied);
        ready.extend(take_up_to(&mut self.control.syncing, synced));
        for connection in ready {
            if let Some(Waiting::Committed(waited)) = self.parked.take(connection) {
                self.node.reply(connection, waited.parts);
            }
        }
    }

    /// Sends an answer once everything written so far is applied, and `synced` if it says so. With several voters, what
    /// is applied is always synced.
    pub(crate) fn wait_for_commit(&mut self, asked: &Asked, parts: Vec<Bytes>, synced: bool) {
        let (now, connection) = (asked.now, asked.connection);
        let end = self.control.metadata_log.log().log_end();
        let waiting = Waiting::Committed(Box::new(Committed {
            parts,
            asked: asked.clone(),
        }));
        self.parked.put(connection, None, waiting);
        if synced {
            self.control.syncing.insert((end, connection))
        } else {
            self.control.committing.insert((end, connection))
        };
        self.answer_committed();
        if self.control.metadata_log.log().sync_failed() {
            self.leave_unsynced(now);
        }
    }

    /// Takes out the connections that wait for metadata to be committed.
    fn take_committing(&mut self) -> BTreeSet<(Offset, ConnectionId)> {
        let mut left = std::mem::take(&mut self.control.committing);
        left.append(&mut self.control.syncing);
        left
    }

    /// The metadata log could not be synced: closes the connections that wait for it.
    fn leave_unsynced(&mut self, now: Time) {
        for (_, connection) in self.take_committing() {
            self.close(now, connection, NOT_SYNCED.to_owned());
        }
    }

    /// This broker is not the controller any more: the next one answers those that wait for metadata to be committed.
    fn leave_committing(&mut self, now: Time) {
        for (_, connection) in self.take_committing() {
            if let Some(Waiting::Committed(waited)) = self.parked.take(connection) {
                self.ask_next_controller(now, waited.asked, OUTCOME_UNKNOWN);
            }
        }
    }

    /// A sync of the metadata log is over.
    pub(crate) fn on_metadata_synced(&mut self, now: Time, result: &Result<(), String>) {
        let synced = result.is_ok();
        match result {
            Ok(()) => {
                let upto = self.control.metadata_log.log().recovery_point();
                self.replicas.flushes.unsynced_metadata.on_synced(upto);
            }
            Err(cause) => {
                let node = &mut self.node;
                self.replicas.refuse_unsynced_partitions(node, now, cause);
                self.control.give_up_control(&self.node, now);
            }
        }
        self.on_metadata_log_changed(now);
        self.apply_committed(now);
        self.answer_committed();
        self.delete_what_is_synced();
        if !synced {
            self.leave_unsynced(now);
        }
    }

    /// Sends an answer once every live broker has applied everything written so far.
    pub(crate) fn wait_for_spread(
        &mut self,
        asked: &Asked,
        parts: Vec<Bytes>,
        late: Vec<Bytes>,
        timeout_ms: i32,
    ) {
        let (connection, end) = (asked.connection, self.control.metadata_log.log().log_end());
        self.control.spreading.insert((end, connection));
        let deadline = asked.now.plus_ms(i64::from(timeout_ms));
        let waiting = Waiting::Spreading(Box::new(Spreading {
            parts,
            late,
            end,
            asked: asked.clone(),
        }));
        self.parked.put(connection, Some(deadline), waiting);
    }

    /// Answers what every live broker has applied by now. Call at the end of every verb.
    pub(crate) fn answer_spread(&mut self) {
        while let Some(&(end, connection)) = self.control.spreading.first() {
            if !self.control.all_know(&self.node, end) {
                return;
            }
            if let Some(waited) = self.take_spreading(connection) {
                self.node.reply(connection, waited.parts);
            }
        }
    }

    /// Not every live broker has applied it in time, and the answer says so, whatever the outcome.
    pub(crate) fn answer_late(&mut self, connection: ConnectionId) {
        if let Some(waited) = self.take_spreading(connection) {
            self.node.reply(connection, waited.late);
        }
    }

    fn take_spreading(&mut self, connection: ConnectionId) -> Option<Spreading> {
        let Some(Waiting::Spreading(waited)) = self.parked.take(connection) else {
            return None;
        };
        self.control.forget_spreading(connection, &waited);
        Some(*waited)
    }

    /// This broker is not the controller any more: it answers what is committed, and the next controller the rest.
    fn leave_spreading(&mut self, now: Time) {
        let applied = self.control.applied;
        for (end, connection) in std::mem::take(&mut self.control.spreading) {
            match self.take_spreading(connection) {
                Some(waited) if end <= applied => self.node.reply(connection, waited.parts),
                Some(waited) => self.ask_next_controller(now, waited.asked, OUTCOME_UNKNOWN),
                None => {}
            }
        }
    }

    fn apply_records(&mut self, now: Time, records: Vec<(Offset, Record)>) {
        let mut telling = Telling::default();
        let mut todo = Consequences::default();
        let synced = self.control.synced_metadata(&self.node);
        for (offset, record) in records {
            let cause = self.control.cause_of(offset);
            if offset >= synced {
                let flushes = &mut self.replicas.flushes;
                flushes.unsynced_metadata.note(offset, &record);
            }
            if let Some(cause) = &cause {
                self.node.note_config_change(&record, cause);
            }
            self.tell_record(now, offset, &record, cause.as_deref(), &mut telling);
            if let Record::RemoveTopic { id } = &record
                && let Some(topic) = self.node.image.topic(*id)
            {
                let name = topic.name.clone();
                todo.removed.push((*id, name, cause.clone()));
            }
            self.node.image.apply(&record);
            todo.note(record, cause);
        }
        self.carry_out(now, todo);
        self.node.end_telling(telling);
    }

    /// Does on this broker what follows from metadata that was just applied to the image.
    pub(crate) fn carry_out(&mut self, now: Time, todo: Consequences) {
        if self.control.is_lone {
            // Nobody else could have registered under its number.
            let own = self.node.image.broker(self.node.config.id);
            self.node.epoch = own.map(|own| own.epoch);
        }
        for (id, name, cause) in todo.removed {
            let log_end = self.control.metadata_log.log().log_end();
            let unsynced = self
                .control
                .metadata_may_be_lost(&self.node)
                .then_some(log_end);
            let node = &mut self.node;
            self.replicas.forget_replicas(id);
            self.replicas
                .remove_topic(node, (id, &name), cause.as_deref(), unsynced);
            self.groups.forget_topic(&name);
        }
        for id in todo.topics {
            if !self.replicas.topics.contains_key(&id) {
                self.replicas.add_topic(&self.node, id);
            }
        }
        for key in todo.partitions {
            self.free_dir(key);
            self.replicas.align_partition(&mut self.node, now, key);
        }
        for resource in &todo.settings {
            self.replicas.apply_settings(&self.node, now, resource);
        }
        self.replicas.apply_cleaner_backoff(&self.node, now);
        if todo.brokers {
            self.replicas.tell_leaders_of_brokers(&self.node, now);
            self.after_registrations(now);
        }
        for (id, (added, cause)) in todo.grown {
            self.replicas.note_growth(&mut self.node, id, added, &cause);
        }
        self.shown.broker = None;
        self.changed += 1;
    }
}

/// Takes out who waits for an offset up to this one.
fn take_up_to(waiting: &mut BTreeSet<(Offset, ConnectionId)>, upto: Offset) -> Vec<ConnectionId> {
    let later = waiting.split_off(&(upto + 1, ConnectionId(0)));
    let ready = std::mem::replace(waiting, later);
    ready
        .into_iter()
        .map(|(_, connection)| connection)
        .collect()
}
