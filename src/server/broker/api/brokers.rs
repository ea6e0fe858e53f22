//! BrokerRegistration (62), BrokerHeartbeat (63), AllocateProducerIds (67): requests from brokers to the controller.
//!
//! Each response is sent once the state that it reports is committed.
//!
//! Differs from Apache Kafka: features and log directories are ignored; a broker whose connection is lost has only a
//! third of its session timeout left to send a heartbeat; a heartbeat describes the logs that an election depends on.

use klar_base::ids::{BrokerEpoch, BrokerId, IncarnationId, Offset};
use klar_protocol::messages::allocate_producer_ids::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse,
};
use klar_protocol::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use klar_protocol::messages::broker_registration::{
    BrokerRegistrationRequest, BrokerRegistrationResponse,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::RegisteredEndpoint;
use klar_state::metadata::decide::{
    BrokerHeartbeatInput, ControllerError, RegistrationInput, check_broker_epoch, next_producer_ids,
};

use crate::control::ControlPlane;
use crate::control::controller::MetadataChangeError;
use crate::control::error_codes::change_error_code_and_message;
use crate::control::log_reports::decode_log_reports;
use crate::control_steps::controller::write_metadata_records;
use crate::control_steps::producer_ids::known_producer_ids;
use crate::control_steps::registration::{process_broker_heartbeat, process_broker_registration};
use crate::node::BrokerNode;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

pub(super) fn handle_broker_registration(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = BrokerRegistrationRequest::decode(reader, context.version)?;
    check_entry_count(request.listeners.len() + request.features.len())?;
    let mut response = BrokerRegistrationResponse::default();
    if request.cluster_id != broker.node.config.cluster_id {
        response.error_code = context.error_code(ErrorCode::InconsistentClusterId);
    } else {
        let listeners = request.listeners.into_iter();
        let endpoint =
            |listener: klar_protocol::messages::broker_registration::Listener| RegisteredEndpoint {
                name: listener.name,
                host: listener.host,
                port: listener.port,
                security_protocol: listener.security_protocol,
            };
        let new = RegistrationInput {
            id: BrokerId(request.broker_id),
            incarnation: IncarnationId(request.incarnation_id.0),
            endpoints: listeners.map(endpoint).collect(),
            rack: request.rack,
            previous_epoch: BrokerEpoch(request.previous_broker_epoch),
        };
        let checked = check_sender_is_other_broker(&broker.node, new.id);
        match checked.and_then(|()| process_broker_registration(broker, context.now, &new)) {
            Ok(epoch) => response.broker_epoch = epoch.0,
            Err(error) => {
                response.error_code = context.error_code(change_error_code_and_message(&error).0)
            }
        }
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

pub(super) fn handle_broker_heartbeat(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = BrokerHeartbeatRequest::decode(reader, context.version)?;
    let heartbeat = BrokerHeartbeatInput {
        broker: BrokerId(request.broker_id),
        epoch: BrokerEpoch(request.broker_epoch),
        metadata_offset: Offset(request.current_metadata_offset),
        want_fence: request.want_fence,
        want_shut_down: request.want_shut_down,
    };
    check_entry_count(request.replica_logs.len())?;
    let logs = decode_log_reports(request.replica_logs);
    let checked = check_sender_is_other_broker(&broker.node, heartbeat.broker);
    let response = match checked
        .and_then(|()| process_broker_heartbeat(broker, context.now, &heartbeat, logs))
    {
        Ok(decided) => {
            if let Some(controller) = broker.control.controller_mut() {
                controller
                    .sessions
                    .set_connection(heartbeat.broker, context.connection);
            }
            BrokerHeartbeatResponse {
                is_caught_up: decided.is_caught_up,
                is_fenced: decided.is_fenced,
                should_shut_down: decided.should_shut_down,
                ..BrokerHeartbeatResponse::default()
            }
        }
        Err(error) => BrokerHeartbeatResponse {
            error_code: context.error_code(change_error_code_and_message(&error).0),
            ..BrokerHeartbeatResponse::default()
        },
    };
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

pub(super) fn handle_allocate_producer_ids(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = AllocateProducerIdsRequest::decode(reader, context.version)?;
    let response = match allocate_producer_ids(broker, context, &request) {
        Ok(block) => AllocateProducerIdsResponse {
            producer_id_start: block.start,
            producer_id_len: i32::try_from(block.end - block.start).unwrap_or(0),
            ..AllocateProducerIdsResponse::default()
        },
        Err(error) => AllocateProducerIdsResponse {
            error_code: context.error_code(change_error_code_and_message(&error).0),
            ..AllocateProducerIdsResponse::default()
        },
    };
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

/// Rejects a sender that uses this broker's id, because this broker registers and sends heartbeats without a
/// connection.
fn check_sender_is_other_broker(
    node: &BrokerNode,
    from: BrokerId,
) -> Result<(), MetadataChangeError> {
    if from == node.config.id {
        Err(ControllerError::DuplicateBrokerRegistration(from).into())
    } else {
        Ok(())
    }
}

/// Rejects a request to the controller unless this broker is the controller and the sender's broker epoch is current.
pub(super) fn check_controller_request(
    node: &BrokerNode,
    control: &ControlPlane,
    from: BrokerId,
    epoch: BrokerEpoch,
) -> Result<(), ControllerError> {
    if control.is_controller() {
        check_broker_epoch(control.decision_inputs(node), from, epoch)
    } else {
        Err(ControllerError::NotController)
    }
}

fn allocate_producer_ids(
    broker: &mut Broker,
    context: &RequestContext,
    request: &AllocateProducerIdsRequest,
) -> Result<std::ops::Range<i64>, MetadataChangeError> {
    let id = BrokerId(request.broker_id);
    check_broker_epoch(
        broker.control.decision_inputs(&broker.node),
        id,
        BrokerEpoch(request.broker_epoch),
    )?;
    let block = next_producer_ids(
        broker.control.decision_inputs(&broker.node),
        id,
        known_producer_ids(&broker.replicas, &broker.transactions),
    );
    let Some((block, record)) = block else {
        return Err(MetadataChangeError::WriteFailed(
            "the producer ids are exhausted".to_owned(),
        ));
    };
    write_metadata_records(
        broker,
        context.now,
        &[record],
        "a broker needs producer ids",
    )?;
    Ok(block)
}
