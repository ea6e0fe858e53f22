//! Broker registration, heartbeats, shutdown and removal, with the elections that each step implies.
//!
//! A registration is identified by its broker epoch: the offset of its record in the metadata log. An incarnation is
//! one run of a broker; once another has registered under the same id, or the id was removed, the older one can never
//! register again (E6). A broker that is fenced or shutting down is in no ISR (E5).
//!
//! A new incarnation whose `previous_epoch` is not the registered one may have lost records (KIP-966), so it leaves the
//! ELR too. A broker reports its previous epoch only after a clean stop. It reports the damage that it finds in its logs
//! afterwards in its heartbeats (`best_log`).

use klar_base::ids::{BrokerEpoch, BrokerId, IncarnationId, Offset, Time};
use klar_base::plants::{PlantedBug, is_planted};

use super::change_builder::{LiveBrokers, change_partitions};
use super::liveness::BrokerSessions;
use super::{ControllerError, DecisionContext};
use crate::metadata::{BrokerImage, MetadataRecord, RegisteredEndpoint};

const MAX_BROKERS: usize = 100;

/// The contents of a BrokerRegistration request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistrationInput {
    pub id: BrokerId,
    pub incarnation: IncarnationId,
    pub endpoints: Vec<RegisteredEndpoint>,
    pub rack: Option<String>,
    /// Its last broker epoch if it has lost no records, else [`BrokerEpoch::NONE`].
    pub previous_epoch: BrokerEpoch,
}

/// An accepted registration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistrationResult {
    /// Empty for a retry of the same registration, whose first response was lost.
    pub records: Vec<MetadataRecord>,
    pub epoch: BrokerEpoch,
}

/// The contents of a BrokerHeartbeat request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerHeartbeatInput {
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
    /// The last metadata record it has applied; −1 is none.
    pub metadata_offset: Offset,
    pub want_fence: bool,
    pub want_shut_down: bool,
}

/// The fields of a heartbeat's response, and the records that must be committed before it is sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerHeartbeatResult {
    pub records: Vec<MetadataRecord>,
    pub is_caught_up: bool,
    pub is_fenced: bool,
    pub should_shut_down: bool,
    /// It began to shut down with these records or is shutting down already.
    pub in_controlled_shutdown: bool,
}

/// The state change that a heartbeat causes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BrokerTransition {
    Unchanged,
    Fence,
    Unfence,
    BeginShutdown,
    ShutDownNow,
}

/// Refuses a request of a broker's earlier registration.
///
/// # Errors
/// BROKER_ID_NOT_REGISTERED, STALE_BROKER_EPOCH.
pub fn check_broker_epoch(
    context: DecisionContext,
    broker: BrokerId,
    epoch: BrokerEpoch,
) -> Result<(), ControllerError> {
    match context.image.broker(broker) {
        None => Err(ControllerError::BrokerIdNotRegistered(broker)),
        Some(registered) if registered.epoch != epoch => {
            Err(ControllerError::StaleBrokerEpoch(format!(
                "Expected broker epoch {}, but got broker epoch {epoch}",
                registered.epoch
            )))
        }
        Some(_) => Ok(()),
    }
}

/// Decides on BrokerRegistration. The first returned record must be appended at `next`, the metadata log's
/// end: that offset is the new broker epoch. The broker begins fenced; a heartbeat unfences it.
///
/// # Errors
/// DUPLICATE_BROKER_REGISTRATION while another incarnation has a valid session and is not stopping,
/// STALE_BROKER_EPOCH for an incarnation that is over (start a new one), INVALID_REGISTRATION.
pub fn register(
    context: DecisionContext,
    now: Time,
    sessions: &BrokerSessions,
    broker: &RegistrationInput,
    next: Offset,
) -> Result<RegistrationResult, ControllerError> {
    check_registration(context, broker)?;
    let before = context.image.broker(broker.id);
    if let Some(before) = before.filter(|b| b.incarnation == broker.incarnation) {
        let amended = BrokerImage {
            endpoints: broker.endpoints.clone(),
            rack: broker.rack.clone(),
            ..before.clone()
        };
        let epoch = before.epoch;
        let records = if amended == *before {
            Vec::new()
        } else {
            vec![MetadataRecord::RegisterBroker(amended)]
        };
        return Ok(RegistrationResult { records, epoch });
    }
    if let Some(before) = before
        && !before.in_controlled_shutdown
        && sessions.is_valid(now, before.id, before.epoch)
    {
        return Err(ControllerError::DuplicateBrokerRegistration(broker.id));
    }
    let epoch = BrokerEpoch(next.0);
    let mut records = vec![MetadataRecord::RegisterBroker(BrokerImage {
        id: broker.id,
        incarnation: broker.incarnation,
        epoch,
        endpoints: broker.endpoints.clone(),
        rack: broker.rack.clone(),
        fenced: true,
        in_controlled_shutdown: false,
    })];
    // A directory written before brokers registered has no earlier epoch, so its logs are trusted.
    let logs_intact = before.is_none_or(|before| before.epoch == broker.previous_epoch);
    records.extend(remove_from_isrs(context, broker.id, !logs_intact));
    Ok(RegistrationResult { records, epoch })
}

/// Registers the only broker of a cluster. The first record must be appended at `next`. No other broker could lead, so
/// it is never fenced. Its partitions get new leader epochs, because a power loss may have destroyed records of the old
/// ones.
pub fn register_alone(
    context: DecisionContext,
    broker: &RegistrationInput,
    next: Offset,
) -> Vec<MetadataRecord> {
    let mut records = vec![MetadataRecord::RegisterBroker(BrokerImage {
        id: broker.id,
        incarnation: broker.incarnation,
        epoch: BrokerEpoch(next.0),
        endpoints: broker.endpoints.clone(),
        rack: broker.rack.clone(),
        fenced: false,
        in_controlled_shutdown: false,
    })];
    let live = LiveBrokers {
        joining: Some(broker.id),
        ..LiveBrokers::from_image(context)
    };
    records.extend(change_partitions(
        live,
        |partition| partition.leader == Some(broker.id),
        |builder| builder.bump_leader_epoch = true,
    ));
    records.extend(elect_for_returning_broker(context, broker.id));
    records
}

fn check_registration(
    context: DecisionContext,
    broker: &RegistrationInput,
) -> Result<(), ControllerError> {
    let refuse = |why: String| Err(ControllerError::InvalidRegistration(why));
    if broker.id.0 < 0 {
        return refuse(format!("Broker ids are not negative: {}", broker.id));
    }
    if broker.endpoints.is_empty() {
        return refuse(format!("Broker {} names no listener.", broker.id));
    }
    if context.image.broker(broker.id).is_none() && context.image.brokers().count() >= MAX_BROKERS {
        return refuse(format!(
            "The cluster has reached its limit of {MAX_BROKERS} brokers."
        ));
    }
    if context.image.is_retired(broker.id, broker.incarnation) {
        return Err(ControllerError::StaleBrokerEpoch(format!(
            "Another incarnation of broker {} has registered since.",
            broker.id
        )));
    }
    Ok(())
}

/// Decides on BrokerHeartbeat. `committed` is the metadata log's high watermark. Call [`BrokerSessions::on_heartbeat`]
/// at once, and respond when the records are committed.
///
/// A fenced broker is unfenced when it has applied its own registration. A stopping broker may shut down when it leads
/// nothing and every live broker has applied the metadata that says so.
///
/// # Errors
/// BROKER_ID_NOT_REGISTERED, STALE_BROKER_EPOCH.
pub fn heartbeat(
    context: DecisionContext,
    sessions: &BrokerSessions,
    beat: &BrokerHeartbeatInput,
    committed: Offset,
) -> Result<BrokerHeartbeatResult, ControllerError> {
    check_broker_epoch(context, beat.broker, beat.epoch)?;
    let broker = context.image.broker(beat.broker);
    let broker = broker.expect("its epoch was just compared");
    let next = next_transition(context, sessions, broker, beat);
    let change = |fenced, in_controlled_shutdown| MetadataRecord::BrokerChange {
        id: broker.id,
        epoch: broker.epoch,
        fenced,
        in_controlled_shutdown,
    };
    let mut records = Vec::new();
    match next {
        BrokerTransition::Unchanged => {}
        BrokerTransition::Unfence => {
            records.push(change(Some(false), false));
            records.extend(elect_for_returning_broker(context, broker.id));
        }
        BrokerTransition::BeginShutdown => {
            records.push(change(None, true));
            records.extend(remove_from_isrs(context, broker.id, false));
        }
        BrokerTransition::Fence | BrokerTransition::ShutDownNow if broker.fenced => {}
        BrokerTransition::Fence | BrokerTransition::ShutDownNow => {
            records.extend(fence(context, broker.id))
        }
    }
    Ok(BrokerHeartbeatResult {
        records,
        is_caught_up: beat.metadata_offset.0 + 1 >= committed.0,
        is_fenced: match next {
            BrokerTransition::Unchanged | BrokerTransition::BeginShutdown => broker.fenced,
            BrokerTransition::Unfence => false,
            BrokerTransition::Fence | BrokerTransition::ShutDownNow => true,
        },
        should_shut_down: next == BrokerTransition::ShutDownNow,
        in_controlled_shutdown: broker.in_controlled_shutdown
            || next == BrokerTransition::BeginShutdown,
    })
}

fn next_transition(
    context: DecisionContext,
    sessions: &BrokerSessions,
    broker: &BrokerImage,
    beat: &BrokerHeartbeatInput,
) -> BrokerTransition {
    let leads = || {
        let mut partitions = context.image.partitions();
        partitions.any(|(_, _, partition)| partition.leader == Some(broker.id))
    };
    if broker.fenced {
        return match beat {
            beat if beat.want_shut_down => BrokerTransition::ShutDownNow,
            // Only a new incarnation ends a controlled shutdown.
            _ if broker.in_controlled_shutdown => BrokerTransition::Unchanged,
            beat if !beat.want_fence && beat.metadata_offset.0 >= broker.epoch.0 => {
                BrokerTransition::Unfence
            }
            _ => BrokerTransition::Unchanged,
        };
    }
    if broker.in_controlled_shutdown {
        let known = || sessions.shutdown_is_known(context.image, broker.id);
        return if !leads() && known() {
            BrokerTransition::ShutDownNow
        } else {
            BrokerTransition::Unchanged
        };
    }
    match beat {
        beat if beat.want_shut_down && (beat.want_fence || !leads()) => {
            BrokerTransition::ShutDownNow
        }
        beat if beat.want_shut_down => BrokerTransition::BeginShutdown,
        beat if beat.want_fence => BrokerTransition::Fence,
        _ => BrokerTransition::Unchanged,
    }
}

/// Fences a broker whose session has expired: it leaves every ISR and its partitions get other leaders. Returns no
/// records if it is already fenced or not registered.
pub fn fence(context: DecisionContext, broker: BrokerId) -> Vec<MetadataRecord> {
    let Some(registered) = context.image.broker(broker).filter(|b| !b.fenced) else {
        return Vec::new();
    };
    let mut records = vec![fence_record(registered)];
    if !is_planted(PlantedBug::KeepsFenced) {
        records.extend(remove_from_isrs(context, broker, false));
    }
    records
}

/// Fences the registrations before `log_end_at_start` in one step. Call it when all brokers start together, so that none
/// of those runs any more.
///
/// Every ISR becomes the ELR. If its members left one by one, leadership would pass among dead brokers, and only the last
/// of them would count as complete.
pub fn fence_earlier_runs(
    context: DecisionContext,
    log_end_at_start: Offset,
) -> Vec<MetadataRecord> {
    let brokers = context.image.brokers();
    let earlier = brokers.filter(|broker| !broker.fenced && broker.epoch.0 < log_end_at_start.0);
    let mut records = Vec::from_iter(earlier.map(fence_record));
    if records.is_empty() {
        return records;
    }

    let mut image = context.image.clone();
    for record in &records {
        image.apply(record);
    }
    let context = DecisionContext {
        image: &image,
        ..context
    };
    records.extend(change_partitions(
        LiveBrokers::from_image(context),
        |partition| partition.isr.iter().any(|member| !image.is_live(*member)),
        |builder| builder.isr.retain(|member| image.is_live(*member)),
    ));
    records
}

fn fence_record(broker: &BrokerImage) -> MetadataRecord {
    MetadataRecord::BrokerChange {
        id: broker.id,
        epoch: broker.epoch,
        fenced: Some(true),
        in_controlled_shutdown: false,
    }
}

/// Decides on UnregisterBroker, which removes a broker permanently. Its replicas stay assigned until they are moved,
/// and its data counts as lost.
///
/// # Errors
/// BROKER_ID_NOT_REGISTERED.
pub fn unregister(
    context: DecisionContext,
    broker: BrokerId,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let registered = context.image.broker(broker);
    let registered = registered.ok_or(ControllerError::BrokerIdNotRegistered(broker))?;
    let mut records = remove_from_isrs(context, broker, true);
    records.push(MetadataRecord::UnregisterBroker {
        id: broker,
        epoch: registered.epoch,
    });
    Ok(records)
}

/// Takes a broker out of every ISR, and if it may have lost records out of every ELR.
fn remove_from_isrs(
    context: DecisionContext,
    broker: BrokerId,
    lost_records: bool,
) -> Vec<MetadataRecord> {
    let live = LiveBrokers {
        leaving: Some(broker),
        ..LiveBrokers::from_image(context)
    };
    change_partitions(
        live,
        |partition| {
            partition.isr.contains(&broker)
                || partition.leader == Some(broker)
                || (lost_records && partition.elr.contains(&broker))
        },
        |builder| {
            builder.isr.retain(|member| *member != broker);
            builder.lost_records_on = lost_records.then_some(broker);
        },
    )
}

/// Elects leaders for the leaderless partitions that have a replica on a returning broker.
fn elect_for_returning_broker(context: DecisionContext, broker: BrokerId) -> Vec<MetadataRecord> {
    let live = LiveBrokers {
        joining: Some(broker),
        ..LiveBrokers::from_image(context)
    };
    change_partitions(
        live,
        |partition| partition.leader.is_none() && partition.replicas.contains(&broker),
        |_| {},
    )
}
