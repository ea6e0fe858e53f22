//! Runs the work that an input made due, in a fixed order, until no loopback request is left.

use klar_base::ids::Time;

use crate::api::delete_records::try_complete_delete_records;
use crate::api::fetch_wakeups::{complete_fetch, wake_fetches};
use crate::api::produce_acks::try_complete_produce;
use crate::api::share_wakeups::drive_share_requests;
use crate::api::write_txn_markers::try_complete_txn_markers;
use crate::control::ControlPlane;
use crate::control_steps::controller::drive_controller;
use crate::control_steps::quorum_log::check_delayed_metadata_fetches;
use crate::control_steps::registration::{resign_quorum_if_stopping, send_controller_requests};
use crate::control_steps::snapshots::write_metadata_snapshot_if_due;
use crate::coordinator_steps::groups::drive_groups;
use crate::coordinator_steps::live_resets::complete_live_resets;
use crate::coordinator_steps::share_groups::drive_share_operations;
use crate::coordinator_steps::share_state::create_share_state_topic_if_needed;
use crate::coordinator_steps::waits::send_committed_coordinator_responses;
use crate::delivery_tracking::record_high_watermarks;
use crate::disk_checks::report_disk_change;
use crate::dispatch::{
    drive_forwards, drive_txn_verifications, retry_requests_awaiting_coordinator,
    route_request_awaiting_join,
};
use crate::peer_responses::process_loopback;
use crate::replicas::ReplicaManager;
use crate::responses::send_propagated_responses;
use crate::rest::{count_rested_time, wake_on_activity};
use crate::state::Broker;
use crate::syncs::begin_due_syncs;

/// Runs the work that an input made due.
pub(crate) fn after_input(broker: &mut Broker, now: Time) {
    count_rested_time(broker, now);
    run_pending_work(broker, now);
    while process_loopback(broker, now) || route_request_awaiting_join(broker, now) {
        run_pending_work(broker, now);
    }
    record_high_watermarks(broker, now);
    let deletions = &mut broker.replicas.deletions;
    deletions.remove_due_dirs(&mut broker.node, now);
    report_disk_change(broker, now);
    broker.quotas.throttle_responses(&mut broker.node, now);
    wake_on_activity(broker, now);
    if cfg!(debug_assertions) {
        check_cheap_invariants(&broker.control, &broker.replicas);
    }
}

fn run_pending_work(broker: &mut Broker, now: Time) {
    drive_txn_verifications(broker, now);
    create_share_state_topic_if_needed(broker, now);
    drive_cluster_work(broker, now);
    drive_coordinators(broker, now);
    write_metadata_snapshot_if_due(broker, now);
    begin_due_syncs(broker, now);
    broker.replicas.drive_cleaner(&mut broker.node, now);
    while let Some(id) = broker.replicas.pending_wakeups.ack_waiters.pop_first() {
        try_complete_produce(broker, id);
        try_complete_txn_markers(broker, id);
        try_complete_delete_records(broker, id);
    }
    wake_fetches(broker, now);
    while let Some(id) = broker.replicas.pending_wakeups.fetches.pop_first() {
        complete_fetch(broker, now, id);
    }
    notify_coordinators_of_leadership(broker);
    drive_share_requests(broker, now);

    // This comes last, so that a request to a share coordinator carries all that it can.
    broker
        .share_persister
        .send_ready_requests(&mut broker.node, now);
}

/// Runs the pending work of the quorum, the controller and replication.
fn drive_cluster_work(broker: &mut Broker, now: Time) {
    drive_controller(broker, now);
    broker.replicas.drive_replication(&mut broker.node, now);
    send_controller_requests(broker, now);
    // Handles, within the same input, an ISR proposal that got its response immediately.
    broker.replicas.drive_replication(&mut broker.node, now);
    drive_forwards(broker, now);
    resign_quorum_if_stopping(broker, now);
    let metadata_log = broker.control.metadata_log.log_mut();
    broker
        .replicas
        .flushes
        .begin_metadata_sync(&mut broker.node, metadata_log);
    check_delayed_metadata_fetches(broker);
    send_propagated_responses(broker);
}

/// Runs the coordinators' pending work. Call it after every input.
fn drive_coordinators(broker: &mut Broker, now: Time) {
    notify_coordinators_of_leadership(broker);
    loop {
        drive_groups(broker, now);
        broker.transactions.drive_transactions(
            &mut broker.node,
            &mut broker.replicas,
            &mut broker.coordinator_waits,
            now,
        );
        broker.share_coordinator.drive_share_state(
            &mut broker.node,
            &mut broker.replicas,
            &mut broker.coordinator_waits,
            now,
        );
        if !retry_requests_awaiting_coordinator(broker, now) {
            break;
        }
    }
    drive_share_operations(broker, now);
    complete_live_resets(broker, now);
    send_committed_coordinator_responses(broker);
}

/// Makes coordinators check which partitions they lead, if that may have changed.
fn notify_coordinators_of_leadership(broker: &mut Broker) {
    if std::mem::take(&mut broker.replicas.pending_wakeups.leadership_changed) {
        broker.groups.recheck_group_leaderships();
        broker.shares.should_recheck = true;
        broker.transactions.recheck_txn_leaderships();
        broker.share_coordinator.shards.leaderships_stale = true;
    }
}

pub(crate) fn check_cheap_invariants(control: &ControlPlane, replicas: &ReplicaManager) {
    replicas.pending_wakeups.assert_drained();
    assert!(control.producer_ids.start <= control.producer_ids.end);
}
