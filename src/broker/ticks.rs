//! A broker's timed work: it ends long polls, starts syncs, closes idle connections and maintains partitions
//! (`replicas/upkeep`).

use std::collections::BTreeMap;

use klar_base::ids::{Offset, Time};
use klar_inspect::amounts::counted;
use klar_inspect::{Durability, EventKind};

use super::Broker;
use super::control::metadata_log;
use super::effect::Effect;
use super::parked::Waiting;
use super::replicas::News;
use super::replicas::upkeep::UPKEEP_INTERVAL_MS;

/// Milliseconds between two looks for idle connections.
const IDLE_INTERVAL_MS: i64 = 10_000;

/// When the next of each is due.
#[derive(Debug)]
pub(super) struct Timers {
    upkeep: Time,
    idle: Time,
    recovery_points: Time,
    /// Bytes had been appended when recovery points were last written.
    points_at_bytes: u64,
}

impl Timers {
    /// `number`: a broker configuration's value.
    pub fn new(now: Time, number: impl Fn(&'static str) -> i64) -> Timers {
        let checkpoint_ms = number("log.flush.offset.checkpoint.interval.ms");
        Timers {
            upkeep: now.plus_ms(UPKEEP_INTERVAL_MS),
            idle: now.plus_ms(IDLE_INTERVAL_MS),
            recovery_points: now.plus_ms(checkpoint_ms),
            points_at_bytes: 0,
        }
    }
}

impl Broker {
    /// Does what is due. Call it when [`Broker::next_wakeup`] has come; earlier does no harm.
    pub fn on_tick(&mut self, now: Time) {
        self.end_waits(now);
        self.with_quorum(now, |quorum, log| quorum.on_tick(now, log));
        self.give_up_overdue(now);
        let before = self.node.effects.len();
        self.tick_groups(now);
        self.tick_transactions(now);
        if self.timers.upkeep <= now {
            self.timers.upkeep = now.plus_ms(UPKEEP_INTERVAL_MS);
            let may_delete = !self.control.metadata_may_be_lost(&self.node);
            self.replicas.keep_up(&mut self.node, now, may_delete);
        }
        if self.timers.idle <= now {
            self.timers.idle = now.plus_ms(IDLE_INTERVAL_MS);
            self.close_idle(now);
        }
        if self.timers.recovery_points <= now {
            let interval_ms = self.node.number("log.flush.offset.checkpoint.interval.ms");
            self.timers.recovery_points = now.plus_ms(interval_ms);
            self.write_recovery_points();
        }
        self.after_verb(now);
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

    /// Ends the waits whose time is over.
    fn end_waits(&mut self, now: Time) {
        for connection in self.parked.due(now) {
            match self.parked.get(connection) {
                Some(Waiting::Fetch(_)) => {
                    self.replicas.news.woken.insert(connection);
                }
                Some(Waiting::Metadata(_)) => self.end_metadata_poll(connection),
                Some(Waiting::Produce(_)) => self.time_produce_out(connection),
                Some(Waiting::Markers(_)) => self.time_markers_out(connection),
                Some(Waiting::Deletion(_)) => self.time_deletion_out(connection),
                Some(Waiting::ProducerId(_)) => {
                    let why = "the controller gave no producer ids in time";
                    self.close(now, connection, why.to_owned());
                }
                Some(Waiting::Spreading(_)) => self.answer_late(connection),
                Some(Waiting::Group(_)) => self.time_group_out(now, connection),
                Some(Waiting::Later(_)) => self.answer_later(now, connection, false),
                Some(Waiting::Committed(_) | Waiting::Forwarded | Waiting::Joining(_)) | None => {}
            }
        }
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
            self.groups_wakeup(),
            self.transactions_wakeup(),
            self.joining.next_wakeup(),
            self.control.quorum.next_wakeup(),
            self.node.peers.next_deadline(),
            self.control.controller_wakeup(),
            self.control.startup_deadline(),
            self.control_wakeup(),
            self.replicas.next_wakeup(&self.node),
            self.control.forwards_wakeup(),
            upkeep,
            idle,
            points,
        ];
        wakeups.into_iter().flatten().min()
    }

    fn close_idle(&mut self, now: Time) {
        let idle_ms = self.node.number("connections.max.idle.ms");
        if idle_ms < 0 {
            return;
        }
        for id in self.connections.silent_since(now.plus_ms(-idle_ms)) {
            if !self.parked.holds(id) {
                let why = format!("connections.max.idle.ms = {idle_ms} passed");
                self.forget_connection(now, id, &why);
                self.node.effects.push(Effect::Close { to: id, why });
            }
        }
    }

    /// Remembers what is synced, so that a crash makes the next start check less.
    fn write_recovery_points(&mut self) {
        let moved = self.totals.bytes_in != self.timers.points_at_bytes;
        if self.node.config.durability == Durability::Memory || !moved {
            return;
        }
        self.timers.points_at_bytes = self.totals.bytes_in;
        let points = self.recovery_points();
        let node = &mut self.node;
        match node.dir.begin_recovery_points(&mut *node.disk, points) {
            Ok(files) => {
                let token = self.replicas.flushes.begin_checkpoint();
                node.effects.push(Effect::Flush { token, files });
            }
            Err(error) => node.note(EventKind::StorageFailed {
                path: node.config.data_dir.display().to_string(),
                cause: error.to_string(),
            }),
        }
    }

    fn recovery_points(&self) -> BTreeMap<String, Offset> {
        let mut points = self.replicas.recovery_points();
        let metadata = self.control.metadata_log.log().recovery_point();
        points.insert(metadata_log::DIR.to_owned(), metadata);
        points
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
        self.after_verb(now);
        bytes
    }

    /// Ends cleanly: closes every log and marks the stop as clean. Call it last, after the listener is gone and, if they
    /// end in time, the syncs under way ([`Broker::end_syncs`]); effects drained afterwards are still to be carried out.
    pub fn stop_clean(&mut self, now: Time) {
        // The other voters learn at once that this broker does not lead any more.
        self.with_quorum(now, |quorum, log| quorum.resign(now, log));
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
                self.delete_what_is_synced();
            }
            Err(error) => failed = Some(error.to_string()),
        }
        let failed = self
            .replicas
            .close_clean(&mut self.node, &mut states, failed);
        let failed = failed.or_else(|| self.save_epoch_recovery().err());
        let marked = match failed {
            None => self
                .node
                .dir
                .write_clean_stop(&mut *self.node.disk, &states)
                .map_err(|error| error.to_string()),
            Some(why) => {
                let points = self.recovery_points();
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
