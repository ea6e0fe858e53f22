//! Registrations and heartbeats on both sides, and the order of all requests on `PeerLane::Control`.
//!
//! One request is in flight at a time: a due heartbeat first, then ISR proposals, lost replicas and a request for producer ids.

use super::apply::on_metadata_synced;
use super::controller::commit;
use super::producer_ids::send_for_producer_ids;
use super::quorum_log::with_quorum;
use super::replica_reports::{send_lost_replicas, send_proposals};
use crate::control::Control;
use crate::control::controller::NotDone;
use crate::control::quorum_log::QUORUM_STATE_FILE;
use crate::control::registration::RETRY_MS;
use crate::peers::{Purpose, Told};
use crate::replicas::Replicas;
use crate::state::Broker;
use klar_base::ids::{BrokerEpoch, Offset, Time};
use klar_inspect::Durability;
use klar_state::metadata::decide::{self, Beat, Heartbeat, NewBroker};
use klar_wire::ErrorCode;
use klar_wire::messages::broker_registration::BrokerRegistrationResponse;

/// Sends the controller what is due. Call at the end of every verb.
pub(crate) fn drive_control(broker: &mut Broker, now: Time) {
    let Some(controller) = broker.control.controller_id() else {
        return;
    };
    let itself = controller == broker.node.config.id;
    if itself && !broker.control.is_controller() {
        return;
    }
    if broker.control.is_beat_due(now) && broker.node.is_control_free(controller) {
        if itself {
            beat_to_itself(broker, now)
        } else {
            broker.control.beat_to(&mut broker.node, now, controller)
        }
    }
    if broker.node.is_control_free(controller) {
        send_proposals(broker, now, controller);
    }
    if broker.node.is_control_free(controller) {
        send_lost_replicas(broker, now, controller);
    }
    if broker.node.is_control_free(controller) {
        send_for_producer_ids(broker, now, controller);
    }
}

/// When [`drive_control`] has something to send that only waits for its moment.
pub(crate) fn control_wakeup(broker: &Broker) -> Option<Time> {
    let controller = broker.control.controller_id()?;
    let able = if controller == broker.node.config.id {
        broker.control.controller.is_some()
    } else {
        broker.node.is_control_free(controller)
    };
    if !able {
        return None;
    }
    let ids = broker.control.wants_producer_ids && broker.node.epoch.is_some();
    let ids = ids.then_some(broker.control.producer_ids_at);
    let lost = broker.replicas.lost_replicas_due(&broker.node);
    let due = ids.into_iter().chain(lost);
    due.chain(
        broker
            .control
            .beats()
            .then_some(broker.control.registration.due),
    )
    .min()
}

/// Handles the loss of a request on `PeerLane::Control`.
pub(crate) fn take_control_loss(
    control: &mut Control,
    replicas: &mut Replicas,
    now: Time,
    purpose: Purpose,
) {
    match purpose {
        Purpose::Register | Purpose::Heartbeat => control.on_control_lost(now),
        Purpose::Alter(proposals) => replicas.on_alter_lost(now, &proposals),
        Purpose::Lost(keys) => replicas.on_lost_told(now, &keys),
        Purpose::ProducerIds => control.on_producer_ids_lost(now),
        other => unreachable!("this is not sent on the control lane: {other:?}"),
    }
}

fn beat_to_itself(broker: &mut Broker, now: Time) {
    let told = match broker.control.heartbeat(&broker.node) {
        Some(beat) => decide_heartbeat(broker, now, &beat).map(|decided| {
            broker.control.note_beat(decided.should_shut_down);
            beat.epoch
        }),
        None => decide_registration(broker, now, &broker.control.new_broker(&broker.node)),
    };
    // Nobody waits for an answer.
    broker.committed = false;
    match told {
        Ok(epoch) => registered(broker, now, epoch),
        Err(not_done) => broker.control.on_beat_refused(
            &mut broker.node,
            now,
            crate::control::error_codes::code_of(&not_done).0,
        ),
    }
}

/// Registers a lone broker with itself: it is never fenced, because nobody could lead in its place.
pub(super) fn register_alone(broker: &mut Broker, now: Time) {
    let next = broker.control.metadata_log.log().log_end();
    let records = decide::register_alone(
        broker.control.facts(&broker.node),
        &broker.control.new_broker(&broker.node),
        next,
    );
    // If the disk refuses writes, it continues under its last registration.
    let _unwritten = commit(broker, now, &records, "it has started");
    broker.committed = false;
}

/// Another broker joins: from now on metadata counts only once it is synced, and this broker sends heartbeats.
pub(super) fn take_company(broker: &mut Broker, now: Time) -> Result<(), String> {
    if !broker.control.is_lone {
        return Ok(());
    }
    let disk = &mut *broker.node.disk;
    if let Some(vote) = broker.control.unwritten_vote {
        let written = broker
            .node
            .dir
            .write_file(disk, QUORUM_STATE_FILE, &vote.encode());
        written.map_err(|error| error.to_string())?;
        broker.control.unwritten_vote = None;
    }
    if broker.node.config.durability != Durability::Memory {
        let synced = broker.control.metadata_log.log_mut().sync_now(disk);
        synced.map_err(|error| error.to_string())?;
    }
    broker.control.is_lone = false;
    let registration = &mut broker.control.registration;
    registration.due = now;
    let own = broker.node.image.broker(broker.node.config.id);
    if own.is_none_or(|own| own.incarnation != registration.incarnation) {
        // Nothing could be written when it started: it registers as every other broker does.
        broker.node.epoch = None;
    }
    let (me, epoch) = (broker.node.config.id, broker.node.epoch);
    if let (Some(epoch), Some(controller)) = (epoch, broker.control.controller_mut()) {
        // Nobody expected heartbeats from it until now.
        controller.sessions.on_registered(now, me, epoch);
    }
    on_metadata_synced(broker, now, &Ok(()));
    Ok(())
}

/// Decides on a registration as the controller.
pub(crate) fn decide_registration(
    broker: &mut Broker,
    now: Time,
    new: &NewBroker,
) -> Result<BrokerEpoch, NotDone> {
    if new.id != broker.node.config.id {
        take_company(broker, now).map_err(NotDone::NotWritten)?;
    }
    let next = broker.control.metadata_log.log().log_end();
    let Some(controller) = &broker.control.controller else {
        return Err(decide::Refusal::NotController.into());
    };
    let registered = decide::register(
        broker.control.facts(&broker.node),
        now,
        &controller.sessions,
        new,
        next,
    )?;
    if !registered.records.is_empty() {
        let cause = format!("broker {} has started", new.id);
        commit(broker, now, &registered.records, &cause)?;
    } else {
        // Said before, perhaps not committed yet.
        broker.committed = true;
    }
    if let Some(controller) = broker.control.controller_mut() {
        let sessions = &mut controller.sessions;
        sessions.on_registered(now, new.id, registered.epoch);
    }
    Ok(registered.epoch)
}

/// Decides on a heartbeat as the controller.
pub(crate) fn decide_heartbeat(
    broker: &mut Broker,
    now: Time,
    beat: &Heartbeat,
) -> Result<Beat, NotDone> {
    let committed = broker.control.quorum.high_watermark();
    let committed = committed.unwrap_or(Offset::ZERO);
    let Some(controller) = &broker.control.controller else {
        return Err(decide::Refusal::NotController.into());
    };
    let decided = decide::heartbeat(
        broker.control.facts(&broker.node),
        &controller.sessions,
        beat,
        committed,
    )?;
    if !decided.records.is_empty() {
        let cause = if beat.want_shut_down {
            format!("broker {} stops", beat.broker)
        } else {
            format!("broker {} has caught up with the metadata", beat.broker)
        };
        commit(broker, now, &decided.records, &cause)?;
    }
    let end = broker.control.metadata_log.log().log_end();
    if let Some(controller) = broker.control.controller_mut() {
        let sessions = &mut controller.sessions;
        sessions.on_heartbeat(now, beat, &decided, end);
    }
    Ok(decided)
}

/// A controller that may stop gives control up once the other brokers know that it stops. Call at the end of every
/// verb.
pub(crate) fn leave_quorum(broker: &mut Broker, now: Time) {
    let end = broker.control.metadata_log.log().log_end();
    if broker.control.registration.may_stop
        && broker.control.quorum.is_leader()
        && broker.control.applied >= end
    {
        with_quorum(broker, now, |quorum, log| quorum.resign(now, log));
    }
}

pub(crate) fn on_register_answer(broker: &mut Broker, now: Time, mut told: Told) {
    match BrokerRegistrationResponse::decode(&mut told.body, told.version) {
        Ok(answer) if answer.error_code == 0 => {
            registered(broker, now, BrokerEpoch(answer.broker_epoch));
        }
        Ok(answer) => broker.control.on_beat_refused(
            &mut broker.node,
            now,
            ErrorCode::answered(answer.error_code),
        ),
        Err(_) => broker.control.on_control_lost(now),
    }
}

/// Registrations changed. A broker that finds its own, fenced, asks to be unfenced at once.
pub(super) fn after_registrations(broker: &mut Broker, now: Time) {
    broker.replicas.touch_lost();
    broker
        .replicas
        .sweep_once(&mut broker.node, crate::control::metadata_log::DIR);
    if !broker.control.has_joined() && broker.node.is_joined(0) {
        broker.control.registration.has_joined = true;
        broker.groups.look_again();
    }
    let Some(own) = broker.node.image.broker(broker.node.config.id) else {
        return;
    };
    let registration = &mut broker.control.registration;
    if broker.node.epoch == Some(own.epoch) {
        registration.is_known = true;
        if own.fenced {
            registration.due = now;
        }
    }
}

fn registered(broker: &mut Broker, now: Time, epoch: BrokerEpoch) {
    let interval_ms = broker.node.heartbeat_ms();
    let fresh = broker.node.epoch != Some(epoch);
    broker.node.epoch = Some(epoch);
    broker.control.registration.due = now.plus_ms(if fresh {
        interval_ms.min(RETRY_MS)
    } else {
        interval_ms
    });
    if fresh {
        after_registrations(broker, now);
    }
}
