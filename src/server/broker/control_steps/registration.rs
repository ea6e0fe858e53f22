//! Registrations and heartbeats on both sides, and the order of all requests on `PeerChannel::Control`.
//!
//! One request is in flight at a time: a due heartbeat first, then ISR proposals, lost replicas and a request for
//! producer ids.

use klar_base::ids::{BrokerEpoch, BrokerId, Offset, Time};
use klar_model::Durability;
use klar_protocol::ErrorCode;
use klar_protocol::messages::broker_registration::BrokerRegistrationResponse;
use klar_state::metadata::decide::{
    self, BrokerHeartbeatInput, BrokerHeartbeatResult, RegistrationInput, ReplicaLogReports,
};

use super::apply::on_metadata_synced;
use super::controller::write_metadata_records;
use super::producer_ids::request_producer_ids;
use super::quorum_log::with_quorum;
use super::replica_reports::{send_isr_proposals, send_lost_replicas};
use crate::control::ControlPlane;
use crate::control::controller::MetadataChangeError;
use crate::control::registration::RETRY_BACKOFF_MS;
use crate::peers::{PeerRequestPurpose, PeerResponse};
use crate::replicas::ReplicaManager;
use crate::state::Broker;

/// Sends the controller the requests that are due. Call it after every input.
pub(crate) fn send_controller_requests(broker: &mut Broker, now: Time) {
    let Some(controller) = broker.control.controller_id() else {
        return;
    };
    let itself = controller == broker.node.config.id;
    if itself && !broker.control.is_controller() {
        return;
    }
    if broker.replicas.has_new_log_reports {
        broker.control.registration.due = now;
    }
    if broker.control.is_heartbeat_due(now) && broker.node.is_control_channel_free(controller) {
        let logs = broker.replicas.take_log_reports(&broker.node);
        if itself {
            send_local_heartbeat(broker, now, logs)
        } else {
            broker
                .control
                .send_heartbeat_or_registration(&mut broker.node, now, controller, logs)
        }
    }
    if broker.node.is_control_channel_free(controller) {
        send_isr_proposals(broker, now, controller);
    }
    if broker.node.is_control_channel_free(controller) {
        send_lost_replicas(broker, now, controller);
    }
    if broker.node.is_control_channel_free(controller) {
        request_producer_ids(broker, now, controller);
    }
}

/// When [`send_controller_requests`] next has a request that becomes due.
pub(crate) fn controller_requests_wakeup(broker: &Broker) -> Option<Time> {
    let controller = broker.control.controller_id()?;
    let able = if controller == broker.node.config.id {
        broker.control.controller.is_some()
    } else {
        broker.node.is_control_channel_free(controller)
    };
    if !able {
        return None;
    }
    let ids = broker.control.wants_producer_ids && broker.node.epoch.is_some();
    let ids = ids.then_some(broker.control.producer_ids_retry_at);
    let lost = broker.replicas.lost_replicas_due(&broker.node);
    let due = ids.into_iter().chain(lost);
    due.chain(
        broker
            .control
            .sends_heartbeats()
            .then_some(broker.control.registration.due),
    )
    .min()
}

/// Handles the loss of a request on `PeerChannel::Control`.
pub(crate) fn take_control_loss(
    control: &mut ControlPlane,
    replicas: &mut ReplicaManager,
    now: Time,
    purpose: PeerRequestPurpose,
) {
    match purpose {
        PeerRequestPurpose::Register | PeerRequestPurpose::Heartbeat => {
            control.on_broker_heartbeat_failed(now)
        }
        PeerRequestPurpose::AlterPartition(proposals) => {
            replicas.on_alter_partition_failed(now, &proposals)
        }
        PeerRequestPurpose::LostReplicas(keys) => replicas.on_lost_replicas_reported(now, &keys),
        PeerRequestPurpose::ProducerIds => control.on_producer_ids_request_failed(now),
        other => unreachable!("this is not sent on the control lane: {other:?}"),
    }
}

fn send_local_heartbeat(broker: &mut Broker, now: Time, logs: ReplicaLogReports) {
    let heartbeat_result = match broker.control.own_heartbeat(&broker.node) {
        Some(beat) => process_broker_heartbeat(broker, now, &beat, logs).map(|decided| {
            broker
                .control
                .record_shutdown_permission(decided.should_shut_down);
            beat.epoch
        }),
        None => {
            process_broker_registration(broker, now, &broker.control.own_registration(&broker.node))
        }
    };
    // No request waits for this commit.
    broker.wrote_metadata = false;
    match heartbeat_result {
        Ok(epoch) => on_broker_epoch_assigned(broker, now, epoch),
        Err(not_done) => broker.control.on_broker_heartbeat_error(
            &mut broker.node,
            now,
            crate::control::error_codes::change_error_code_and_message(&not_done).0,
        ),
    }
}

/// Registers a standalone broker with itself. It is never fenced, because no other broker could take over.
pub(super) fn register_standalone(broker: &mut Broker, now: Time) {
    let next = broker.control.metadata_log.log().log_end();
    let records = decide::register_alone(
        broker.control.decision_inputs(&broker.node),
        &broker.control.own_registration(&broker.node),
        next,
    );
    // If the disk rejects writes, the broker continues under its last registration.
    let _unwritten = write_metadata_records(broker, now, &records, "it started");
    broker.wrote_metadata = false;
}

/// Prepares for a second broker: from now on metadata is committed only once it is synced, and this broker sends
/// heartbeats.
pub(super) fn leave_standalone_mode(broker: &mut Broker, now: Time) -> Result<(), String> {
    if !broker.control.is_standalone {
        return Ok(());
    }
    let written = broker.control.write_pending_vote(&mut broker.node);
    written.map_err(|error| error.to_string())?;
    if broker.node.config.durability != Durability::Memory {
        let disk = &mut *broker.node.disk;
        let synced = broker.control.metadata_log.log_mut().sync_now(disk);
        synced.map_err(|error| error.to_string())?;
    }
    broker.control.is_standalone = false;
    let registration = &mut broker.control.registration;
    registration.due = now;
    let own = broker.node.image.broker(broker.node.config.id);
    if own.is_none_or(|own| own.incarnation != registration.incarnation) {
        // Its registration could not be written at startup, so it registers like any other broker.
        broker.node.epoch = None;
    }
    let (me, epoch) = (broker.node.config.id, broker.node.epoch);
    if let (Some(epoch), Some(controller)) = (epoch, broker.control.controller_mut()) {
        // The session starts now: no heartbeats were expected before the registration.
        controller.sessions.on_registered(now, me, epoch);
    }
    on_metadata_synced(broker, now, &Ok(()));
    Ok(())
}

/// Processes a broker's registration as the controller.
pub(crate) fn process_broker_registration(
    broker: &mut Broker,
    now: Time,
    new: &RegistrationInput,
) -> Result<BrokerEpoch, MetadataChangeError> {
    if new.id != broker.node.config.id {
        leave_standalone_mode(broker, now).map_err(MetadataChangeError::WriteFailed)?;
    }
    let next = broker.control.metadata_log.log().log_end();
    let Some(controller) = &broker.control.controller else {
        return Err(decide::ControllerError::NotController.into());
    };
    let registered = decide::register(
        broker.control.decision_inputs(&broker.node),
        now,
        &controller.sessions,
        new,
        next,
    )?;
    if !registered.records.is_empty() {
        let cause = format!("broker {} started", new.id);
        write_metadata_records(broker, now, &registered.records, &cause)?;
    } else {
        // This is a repeated registration, which may not be committed yet.
        broker.wrote_metadata = true;
    }
    if let Some(controller) = broker.control.controller_mut() {
        let sessions = &mut controller.sessions;
        sessions.on_registered(now, new.id, registered.epoch);
    }
    Ok(registered.epoch)
}

/// Processes a broker's heartbeat as the controller.
pub(crate) fn process_broker_heartbeat(
    broker: &mut Broker,
    now: Time,
    beat: &BrokerHeartbeatInput,
    logs: ReplicaLogReports,
) -> Result<BrokerHeartbeatResult, MetadataChangeError> {
    let BrokerHeartbeatInput {
        broker: id, epoch, ..
    } = *beat;
    if !logs.is_empty() && broker.control.is_controller() {
        let context = broker.control.decision_inputs(&broker.node);
        decide::check_broker_epoch(context, id, epoch)?;
        let records = decide::exclude_damaged(context, id, &logs);
        let cause = format!("the replica on broker {id} is damaged");
        write_metadata_records(broker, now, &records, &cause)?;
    }

    let committed = broker.control.quorum.high_watermark();
    let committed = committed.unwrap_or(Offset::ZERO);
    let Some(controller) = &broker.control.controller else {
        return Err(decide::ControllerError::NotController.into());
    };
    let decided = decide::heartbeat(
        broker.control.decision_inputs(&broker.node),
        &controller.sessions,
        beat,
        committed,
    )?;
    if !decided.records.is_empty() {
        let cause = if beat.want_shut_down {
            format!("broker {} is shutting down", beat.broker)
        } else {
            format!("broker {} caught up with the metadata", beat.broker)
        };
        write_metadata_records(broker, now, &decided.records, &cause)?;
    }
    let end = broker.control.metadata_log.log().log_end();
    if let Some(controller) = broker.control.controller_mut() {
        let sessions = &mut controller.sessions;
        sessions.on_heartbeat(now, beat, &decided, end);
        controller.reported_logs.on_heartbeat(id, epoch, logs);
    }

    elect_best_logs(broker, now, id)?;
    Ok(decided)
}

/// Holds the elections that waited for the logs which `reporter` has just described.
fn elect_best_logs(
    broker: &mut Broker,
    now: Time,
    reporter: BrokerId,
) -> Result<(), MetadataChangeError> {
    let Some(controller) = &broker.control.controller else {
        return Ok(());
    };
    let records = decide::elect_best_logs(
        broker.control.decision_inputs(&broker.node),
        now,
        &controller.sessions,
        &controller.reported_logs,
        reporter,
    );
    write_metadata_records(broker, now, &records, "it has the most complete log")
}

/// A controller that may shut down resigns once the other brokers know of the shutdown. Call it after every input.
pub(crate) fn resign_quorum_if_stopping(broker: &mut Broker, now: Time) {
    let end = broker.control.metadata_log.log().log_end();
    if broker.control.registration.may_stop
        && broker.control.quorum.is_leader()
        && broker.control.applied >= end
    {
        with_quorum(broker, now, |quorum, log| quorum.resign(now, log));
    }
}

pub(crate) fn on_registration_response(
    broker: &mut Broker,
    now: Time,
    mut peer_response: PeerResponse,
) {
    match BrokerRegistrationResponse::decode(&mut peer_response.body, peer_response.version) {
        Ok(answer) if answer.error_code == 0 => {
            on_broker_epoch_assigned(broker, now, BrokerEpoch(answer.broker_epoch));
        }
        Ok(answer) => broker.control.on_broker_heartbeat_error(
            &mut broker.node,
            now,
            ErrorCode::from_code_or_unknown(answer.error_code),
        ),
        Err(_) => broker.control.on_broker_heartbeat_failed(now),
    }
}

/// Handles changed broker registrations. A broker that finds its own registration fenced sends a heartbeat at once.
pub(super) fn on_registrations_changed(broker: &mut Broker, now: Time) {
    let node = &mut broker.node;
    node.peers.expire_requests_to_fenced(now, &node.image);

    broker.replicas.touch_lost_replicas();
    broker.replicas.handle_stray_dirs_once(
        &mut broker.node,
        crate::control::metadata_log::METADATA_LOG_DIR,
    );
    if !broker.control.has_joined_cluster() && broker.node.is_joined(0) {
        broker.control.registration.has_joined = true;
        broker.groups.recheck_group_leaderships();
    }
    let Some(own) = broker.node.image.broker(broker.node.config.id) else {
        return;
    };
    let registration = &mut broker.control.registration;
    if broker.node.epoch == Some(own.epoch) {
        registration.is_committed = true;
        if own.fenced {
            registration.due = now;
        }
    }
}

fn on_broker_epoch_assigned(broker: &mut Broker, now: Time, epoch: BrokerEpoch) {
    let interval_ms = broker.node.broker_heartbeat_interval_ms();
    let fresh = broker.node.epoch != Some(epoch);
    broker.node.epoch = Some(epoch);
    broker.control.registration.due = now.plus_ms(if fresh {
        interval_ms.min(RETRY_BACKOFF_MS)
    } else {
        interval_ms
    });
    if fresh {
        on_registrations_changed(broker, now);
    }
}
