//! A broker's timed work: it ends long polls, starts syncs, closes idle connections and maintains partitions
//! (`replicas/upkeep`).

use std::collections::BTreeMap;

use crate::api::delete_records::time_deletion_out;
use crate::api::produce_acks::time_produce_out;
use crate::api::write_txn_markers::time_markers_out;
use crate::control::{Control, metadata_log};
use crate::control_steps::quorum_log::{end_metadata_poll, with_quorum};
use crate::control_steps::registration::control_wakeup;
use crate::coordinator_steps::groups::tick_groups;
use crate::coordinator_steps::transactions::tick_transactions;
use crate::coordinator_steps::waits::time_group_out;
use crate::dispatch::answer_later;
use crate::effect::Effect;
use crate::parked::Waiting;
use crate::peer_responses::give_up_overdue;
use crate::replicas::upkeep::UPKEEP_INTERVAL_MS;
use crate::replicas::{News, Replicas};
use crate::responses::{answer_late, close, forget_connection};
use crate::settle::after_verb;
use crate::state::Broker;
use crate::timers::IDLE_INTERVAL_MS;
use klar_base::ids::{Offset, Time};
use klar_inspect::amounts::counted;
use klar_inspect::{Durability, EventKind};

impl Broker {
    /// Does what is due. Call it when [`Broker::next_wakeup`] has come; earlier does no harm.
    pub fn on_tick(&mut self, now: Time) {
        end_waits(self, now);
        with_quorum(self, now, |quorum, log| quorum.on_tick(now, log));
        give_up_overdue(self, now);
        let before = self.node.effects.len();
        tick_groups(self, now);
        tick_transactions(self, now);
        if self.timers.upkeep <= now {
            self.timers.upkeep = now.plus_ms(UPKEEP_INTERVAL_MS);
            let may_delete = !self.control.metadata_may_be_lost(&self.node);
            self.replicas.keep_up(&mut self.node, now, may_delete);
        }
        if self.timers.idle <= now {
            self.timers.idle = now.plus_ms(IDLE_INTERVAL_MS);
            close_idle(self, now);
        }
        if self.timers.recovery_points <= now {
            let interval_ms = self.node.number("log.flush.offset.checkpoint.interval.ms");
            self.timers.recovery_points = now.plus_ms(interval_ms);
            write_recovery_points(self);
        }
        after_verb(self, now);
        if self.node.effects.len() > before {
            self.changed += 1;
        }
    }

    /// The brokers could not run for so long, which must count against none of them, nor against an election or a group
    /// member. Call it before the first input after the stall.
    pub fn on_stall(&mut self, now: Time, stalled_us: u64) {
        self.control.postpone_deadlines(now, stalled_us);
        self.transactions.recovery.postpone_deadlines(stalled_us);
        self.node.peers.postpone_deadlines(stalled_us);
        self.replicas.postpone_deadlines(now, stalled_us);
        self.groups.postpone_deadlines(stalled_us);
        self.joining.postpone_deadlines(stalled_us);
    }

    /// When to call [`Broker::on_tick`] next; `None` when only input changes anything.
    pub fn next_wakeup(&self) -> Option<Time> {
        let upkeep = (!self.replicas.topics.is_empty()).then_some(self.timers.upkeep);
        let points = (!self.replicas.topics.is_empty()).then_some(self.timers.recovery_points);
        let idle = (self.connections.count() > 0).then_some(self.timers.idle);
        let wakeups = [
            self.parked.next_deadline(),
            self.replicas.flushes.next_wakeup(),
            self.control.snapshot_due(),
            self.groups.groups_wakeup(),
            self.transactions.transactions_wakeup(),
            self.joining.next_wakeup(),
            self.control.quorum.next_wakeup(),
            self.node.peers.next_deadline(),
            self.control.controller_wakeup(),
            self.control.startup_deadline(),
            control_wakeup(self),
            self.replicas.next_wakeup(&self.node),
            self.control.forwards_wakeup(),
            upkeep,
            idle,
            points,
        ];
        wakeups.into_iter().flatten().min()
    }

    /// Applies retention at once, to one topic or to all, without waiting for `log.retention.check.interval.ms`.
    /// Returns the bytes deleted; `None` if there is no such topic.
    pub fn retain_now(&mut self, now: Time, topic: Option<&str>) -> Option<u64> {
        // The regular sync reports a failure. Until it succeeds the settings could be lost, so nothing is deleted.
        let may_delete = !self.control.metadata_may_be_lost(&self.node) || {
            let log = self.control.metadata_log.log_mut();
            log.sync_now(&mut *self.node.disk).is_ok()
        };
        let node = &mut self.node;
        let bytes = self.replicas.retain_now(node, now, topic, may_delete);
        self.changed += 1;
        after_verb(self, now);
        bytes
    }

    /// Ends cleanly: closes every log and marks the stop as clean. Call it last, after the listener is gone and, if they
    /// end in time, the syncs under way ([`Broker::end_syncs`]); effects drained afterwards are still to be carried out.
    pub fn stop_clean(&mut self, now: Time) {
        // The other voters learn at once that this broker does not lead any more.
        with_quorum(self, now, |quorum, log| quorum.resign(now, log));
        self.replicas.flushes.forget();
        let mut states = BTreeMap::new();
        let mut failed = None;
        match self
            .control
            .metadata_log
            .log_mut()
            .close_clean(&mut *self.node.disk)
        {
            Ok(state) => {
                states.insert(metadata_log::DIR.to_owned(), state);
                let recovery_point = self.control.metadata_log.log().recovery_point();
                self.replicas
                    .deletions
                    .delete_what_is_synced(&mut self.node, recovery_point);
            }
            Err(error) => failed = Some(error.to_string()),
        }
        let failed = self
            .replicas
            .close_clean(&mut self.node, &mut states, failed);
        let has_joined = self.control.has_joined();
        let failed = failed.or_else(|| {
            self.transactions
                .save_epoch_recovery(&mut self.node, has_joined)
                .err()
        });
        let marked = match failed {
            None => self
                .node
                .dir
                .write_clean_stop(&mut *self.node.disk, &states)
                .map_err(|error| error.to_string()),
            Some(why) => {
                let points = recovery_points(&self.control, &self.replicas);
                let written = self
                    .node
                    .dir
                    .write_recovery_points(&mut *self.node.disk, &points);
                Err(written.err().map_or(why, |error| error.to_string()))
            }
        };
        let cause = match marked {
            Ok(()) => format!("cleanly, {} closed", counted(states.len() as u64, "log")),
            Err(why) => format!("not cleanly, the next start checks its logs ({why})"),
        };
        self.node.note(EventKind::BrokerStopped { cause });
        // Resigning may have moved high watermarks, but no waiting request is answered any more.
        self.replicas.news = News::default();
        self.changed += 1;
    }
}

/// Ends the waits whose time is over.
fn end_waits(broker: &mut Broker, now: Time) {
    for connection in broker.parked.due(now) {
        match broker.parked.get(connection) {
            Some(Waiting::Fetch(_)) => {
                broker.replicas.news.woken.insert(connection);
            }
            Some(Waiting::Metadata(_)) => end_metadata_poll(broker, connection),
            Some(Waiting::Produce(_)) => time_produce_out(broker, connection),
            Some(Waiting::Markers(_)) => time_markers_out(broker, connection),
            Some(Waiting::Deletion(_)) => time_deletion_out(broker, connection),
            Some(Waiting::ProducerId(_)) => {
                let why = "the controller gave no producer ids in time";
                close(broker, now, connection, why.to_owned());
            }
            Some(Waiting::Spreading(_)) => answer_late(broker, connection),
            Some(Waiting::Group(_)) => time_group_out(broker, now, connection),
            Some(Waiting::Later(_)) => answer_later(broker, now, connection, false),
            Some(Waiting::Committed(_) | Waiting::Forwarded | Waiting::Joining(_)) | None => {}
        }
    }
}

fn close_idle(broker: &mut Broker, now: Time) {
    let idle_ms = broker.node.number("connections.max.idle.ms");
    if idle_ms < 0 {
        return;
    }
    for id in broker.connections.silent_since(now.plus_ms(-idle_ms)) {
        if !broker.parked.holds(id) {
            let why = format!("connections.max.idle.ms = {idle_ms} passed");
            forget_connection(broker, now, id, &why);
            broker.node.effects.push(Effect::Close { to: id, why });
        }
    }
}

/// Remembers what is synced, so that a crash makes the next start check less.
fn write_recovery_points(broker: &mut Broker) {
    let moved = broker.totals.bytes_in != broker.timers.points_at_bytes;
    if broker.node.config.durability == Durability::Memory || !moved {
        return;
    }
    broker.timers.points_at_bytes = broker.totals.bytes_in;
    let points = recovery_points(&broker.control, &broker.replicas);
    let node = &mut broker.node;
    match node.dir.begin_recovery_points(&mut *node.disk, points) {
        Ok(files) => {
            let token = broker.replicas.flushes.begin_checkpoint();
            node.effects.push(Effect::Flush { token, files });
        }
        Err(error) => node.note(EventKind::StorageFailed {
            path: node.config.data_dir.display().to_string(),
            cause: error.to_string(),
        }),
    }
}

fn recovery_points(control: &Control, replicas: &Replicas) -> BTreeMap<String, Offset> {
    let mut points = replicas.recovery_points();
    let metadata = control.metadata_log.log().recovery_point();
    points.insert(metadata_log::DIR.to_owned(), metadata);
    points
}
