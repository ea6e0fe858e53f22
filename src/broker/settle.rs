//! Runs the work that an input made due, in a fixed order, until the broker has no request left to itself.

use crate::api::delete_records::retry_deletion;
use crate::api::fetch_wakeups::{retry_fetch, wake_fetches};
use crate::api::produce_acks::retry_produce;
use crate::api::write_txn_markers::retry_markers;
use crate::control::Control;
use crate::control_steps::controller::drive_controller;
use crate::control_steps::quorum_log::judge_metadata_polls;
use crate::control_steps::registration::{drive_control, leave_quorum};
use crate::control_steps::snapshots::snapshot_if_due;
use crate::coordinator_steps::groups::drive_groups;
use crate::coordinator_steps::waits::answer_gated;
use crate::dispatch::{answer_all_later, drive_forwards, drive_joining};
use crate::peer_responses::hear_itself;
use crate::replicas::Replicas;
use crate::responses::answer_spread;
use crate::state::Broker;
use crate::syncs::begin_due_syncs;
use klar_base::ids::Time;

/// What every verb ends with.
pub(crate) fn after_verb(broker: &mut Broker, now: Time) {
    settle(broker, now);
    while hear_itself(broker, now) {
        settle(broker, now);
    }
    if cfg!(debug_assertions) {
        check_cheap(&broker.control, &broker.replicas);
    }
}

fn settle(broker: &mut Broker, now: Time) {
    drive_joining(broker, now);
    drive_member(broker, now);
    drive_coordinators(broker, now);
    snapshot_if_due(broker, now);
    begin_due_syncs(broker, now);
    broker.replicas.drive_cleaner(&mut broker.node, now);
    while let Some(id) = broker.replicas.news.acks_due.pop_first() {
        retry_produce(broker, id);
        retry_markers(broker, id);
        retry_deletion(broker, id);
    }
    wake_fetches(broker, now);
    while let Some(id) = broker.replicas.news.woken.pop_first() {
        retry_fetch(broker, now, id);
    }
    tell_coordinators(broker);
}

/// What each verb ends with for the quorum, the controller and other replicas.
fn drive_member(broker: &mut Broker, now: Time) {
    drive_controller(broker, now);
    broker.replicas.drive(&mut broker.node, now);
    drive_control(broker, now);
    // A proposal that was answered at once is looked after in the same verb.
    broker.replicas.drive(&mut broker.node, now);
    drive_forwards(broker, now);
    leave_quorum(broker, now);
    let metadata_log = broker.control.metadata_log.log_mut();
    broker
        .replicas
        .flushes
        .begin_metadata_sync(&mut broker.node, metadata_log);
    judge_metadata_polls(broker);
    answer_spread(broker);
}

/// What every verb does for coordinators at its end.
fn drive_coordinators(broker: &mut Broker, now: Time) {
    tell_coordinators(broker);
    loop {
        drive_groups(broker, now);
        broker.transactions.drive_transactions(
            &mut broker.node,
            &mut broker.replicas,
            &mut broker.waits,
            now,
        );
        if !answer_all_later(broker, now) {
            break;
        }
    }
    answer_gated(broker);
}

/// Makes coordinators check which partitions they lead, if that may have changed.
fn tell_coordinators(broker: &mut Broker) {
    if std::mem::take(&mut broker.replicas.news.leaders) {
        broker.groups.look_again();
        broker.transactions.look_again();
    }
}

pub(crate) fn check_cheap(control: &Control, replicas: &Replicas) {
    replicas.news.check();
    assert!(control.producer_ids.start <= control.producer_ids.end);
}
