//! The active controller writes decisions to the metadata log, and gives up its work when the leadership changes.
//!
//! It also decides without a request: it fences silent brokers and returns partitions to their preferred leaders.

use super::forwarding::ask_next_controller;
use super::quorum_log::{on_metadata_log_changed, take_metadata_notes};
use super::registration::take_control_loss;
use crate::control::Decision;
use crate::control::controller::NotDone;
use crate::effect::{Effect, PeerLane};
use crate::parked::Waiting;
use crate::responses::take_spreading;
use crate::state::Broker;
use klar_base::ids::{BrokerId, PartitionIndex, Time, TopicId};
use klar_state::metadata::Record;
use klar_state::metadata::decide::{self, Refusal};

/// Why connections are closed whose request was written and perhaps not committed.
const OUTCOME_UNKNOWN: &str =
    "the controller changed before this was committed: its outcome is unknown";

/// How long a controller that nobody can replace waits after a failed write.
const RETRY_MS: i64 = 1_000;

/// Writes a decision of this controller; it is applied once it is committed. `cause` says who wanted it, for the
/// events.
pub(crate) fn commit(
    broker: &mut Broker,
    now: Time,
    records: &[Record],
    cause: &str,
) -> Result<(), NotDone> {
    if records.is_empty() {
        return Ok(());
    }
    let Some(controller) = &mut broker.control.controller else {
        return Err(Refusal::NotController.into());
    };
    let from = broker.control.metadata_log.log().log_end();
    let written = broker
        .control
        .metadata_log
        .append(&mut *broker.node.disk, now, records);
    if written.is_ok() {
        for record in records {
            controller.decided.apply(record);
        }
        let end = broker.control.metadata_log.log().log_end();
        let cause = cause.to_owned();
        broker
            .control
            .causes
            .push_back(Decision { from, end, cause });
    }
    take_metadata_notes(broker, now);
    if let Err(error) = written {
        broker.control.give_up_control(&broker.node, now);
        on_metadata_log_changed(broker, now);
        return Err(NotDone::NotWritten(error.to_string()));
    }
    broker.committed = true;
    on_metadata_log_changed(broker, now);
    Ok(())
}

/// Decides as the controller what follows from a replica that its broker has lost.
pub(crate) fn decide_lost(
    broker: &mut Broker,
    now: Time,
    owner: BrokerId,
    (topic, index): (TopicId, PartitionIndex),
) -> Result<(), NotDone> {
    let records = decide::lose_replica(broker.control.facts(&broker.node), owner, topic, index)?;
    if records.is_empty() {
        return Ok(());
    }
    let cause = format!("the copy on broker {owner} is damaged");
    commit(broker, now, &records, &cause)
}

/// Who leads the quorum changed, or in which epoch.
pub(super) fn on_controller_changed(broker: &mut Broker, now: Time, leader: Option<BrokerId>) {
    let me = broker.node.config.id;
    broker.control.polls_due = true;
    broker.control.registration.due = now;
    broker.control.producer_ids_at = now;
    if leader.is_some() && leader != broker.control.controllers.0 {
        broker.control.controllers = (leader, broker.control.controllers.0);
    }
    if leader == Some(me) {
        return;
    }
    if broker.control.controller.take().is_some() {
        // Another controller may give the ids of a block away that was not committed.
        broker.control.producer_ids = 0..0;
    }
    broker.control.causes.clear();
    leave_committing(broker, now);
    leave_spreading(broker, now);
    broker.replicas.leave_local_alters(now);
    leave_old_controllers(broker, now, leader);
}

/// Gives up what was asked of earlier controllers.
fn leave_old_controllers(broker: &mut Broker, now: Time, leader: Option<BrokerId>) {
    let lane = PeerLane::Control;
    for to in broker.node.peers.asked_on(lane) {
        if Some(to) != leader {
            broker.node.effects.push(Effect::Hangup { to, lane });
            if let Some(purpose) = broker.node.peers.forget(to, lane) {
                take_control_loss(&mut broker.control, &mut broker.replicas, now, purpose);
            }
        }
    }
}

/// This broker is not the controller any more: the next one answers those that wait for metadata to be committed.
fn leave_committing(broker: &mut Broker, now: Time) {
    for (_, connection) in broker.control.take_committing() {
        if let Some(Waiting::Committed(waited)) = broker.parked.take(connection) {
            ask_next_controller(broker, now, waited.asked, OUTCOME_UNKNOWN);
        }
    }
}

/// This broker is not the controller any more: it answers what is committed, and the next controller the rest.
fn leave_spreading(broker: &mut Broker, now: Time) {
    let applied = broker.control.applied;
    for (end, connection) in std::mem::take(&mut broker.control.spreading) {
        match take_spreading(&mut broker.control, &mut broker.parked, connection) {
            Some(waited) if end <= applied => broker.node.reply(connection, waited.parts),
            Some(waited) => ask_next_controller(broker, now, waited.asked, OUTCOME_UNKNOWN),
            None => {}
        }
    }
}

/// What the controller does when nobody asks. Call at the end of every verb.
pub(crate) fn drive_controller(broker: &mut Broker, now: Time) {
    settle_metadata(broker, now);
    fence_silent(broker, now);
    balance_leaders(broker, now);
    elect_preferred_at_startup(broker, now);
}

/// Decides once what earlier controllers left.
fn settle_metadata(broker: &mut Broker, now: Time) {
    let Some(controller) = broker.control.controller_mut().filter(|c| !c.settled) else {
        return;
    };
    controller.settled = true;
    let records = decide::settle(broker.control.facts(&broker.node));
    decide_by_itself(broker, now, &records, "a new controller took over");
}

fn balance_leaders(broker: &mut Broker, now: Time) {
    if broker
        .control
        .controller_mut()
        .is_none_or(|c| c.balance_at > now)
    {
        return;
    }
    let every_s = broker
        .node
        .number("leader.imbalance.check.interval.seconds");
    let enabled = broker.node.flag("auto.leader.rebalance.enable");
    let Some(controller) = broker.control.controller_mut() else {
        return;
    };
    controller.balance_at = now.plus_ms(every_s.saturating_mul(1_000));
    if enabled {
        let records = decide::rebalance_leaders(broker.control.facts(&broker.node));
        if records.len() >= decide::MAX_REBALANCED_AT_ONCE
            && let Some(controller) = broker.control.controller_mut()
        {
            controller.balance_at = now.plus_ms(1_000);
        }
        decide_by_itself(broker, now, &records, "auto.leader.rebalance.enable");
    }
}

fn fence_silent(broker: &mut Broker, now: Time) {
    let control = &mut broker.control;
    let is_committing = !control.committing.is_empty() || !control.syncing.is_empty();
    if is_committing && let Some(controller) = &mut control.controller {
        let waits = |connection| broker.parked.holds(connection);
        controller.sessions.renew_waiting(now, waits);
    }
    if broker.control.silence_due().is_none_or(|due| due > now) {
        return;
    }
    let Some(controller) = broker.control.controller_mut() else {
        return;
    };
    for id in controller.sessions.due(now, &controller.decided) {
        let records = decide::fence(broker.control.facts(&broker.node), id);
        broker.control.tell_unheard(&mut broker.node, now, id);
        let cause = format!("no heartbeat came from broker {id} in time");
        if !decide_by_itself(broker, now, &records, &cause) {
            return;
        }
    }
}

fn elect_preferred_at_startup(broker: &mut Broker, now: Time) {
    if broker.control.advance_startup(&broker.node, now) {
        let records = decide::elect_preferred(broker.control.facts(&broker.node), |_| true);
        decide_by_itself(
            broker,
            now,
            &records,
            "a cluster starts with its preferred leaders",
        );
    }
}

/// Writes what the controller decided without being asked. False if that failed: it is decided anew when it is due
/// again, and a while later if nobody else could be the controller.
fn decide_by_itself(broker: &mut Broker, now: Time, records: &[Record], cause: &str) -> bool {
    if records.is_empty() {
        return true;
    }
    let asked = broker.committed;
    let done = commit(broker, now, records, cause);
    broker.committed = asked;
    let Err(not_done) = done else {
        return true;
    };
    if let NotDone::NotWritten(why) = not_done {
        broker.node.note_metadata_trouble(why);
    }
    if let Some(controller) = broker.control.controller_mut() {
        controller.retry_at = now.plus_ms(RETRY_MS);
    }
    false
}
