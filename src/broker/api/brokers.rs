//! BrokerRegistration (62), BrokerHeartbeat (63), AllocateProducerIds (67): from brokers to the controller.
//!
//! Each answer leaves once what it reports is committed.
//!
//! Differs from Apache Kafka: features and log directories are ignored; a broker whose connection is lost has only a
//! third of its session timeout left to send a heartbeat.

use crate::control::Control;
use crate::control::controller::NotDone;
use crate::control::error_codes::code_of;
use crate::control_steps::controller::commit;
use crate::control_steps::producer_ids::producers_in_logs;
use crate::control_steps::registration::{decide_heartbeat, decide_registration};
use crate::node::Node;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_base::ids::{BrokerEpoch, BrokerId, IncarnationId, Offset};
use klar_state::metadata::Endpoint;
use klar_state::metadata::decide::{
    Heartbeat, NewBroker, Refusal, check_broker_epoch, next_producer_ids,
};
use klar_wire::messages::allocate_producer_ids::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse,
};
use klar_wire::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use klar_wire::messages::broker_registration::{
    BrokerRegistrationRequest, BrokerRegistrationResponse,
};
use klar_wire::{ErrorCode, Reader};

pub(super) fn answer_registration(
    broker: &mut Broker,
    asked: &Asked,
    reader: &mut Reader,
) -> Answered {
    let request = BrokerRegistrationRequest::decode(reader, asked.version)?;
    check_entries(request.listeners.len() + request.features.len())?;
    let mut response = BrokerRegistrationResponse::default();
    if request.cluster_id != broker.node.config.cluster_id {
        response.error_code = asked.code(ErrorCode::InconsistentClusterId);
    } else {
        let listeners = request.listeners.into_iter();
        let endpoint = |listener: klar_wire::messages::broker_registration::Listener| Endpoint {
            name: listener.name,
            host: listener.host,
            port: listener.port,
        };
        let new = NewBroker {
            id: BrokerId(request.broker_id),
            incarnation: IncarnationId(request.incarnation_id.0),
            endpoints: listeners.map(endpoint).collect(),
            rack: request.rack,
            previous_epoch: BrokerEpoch(request.previous_broker_epoch),
        };
        let another = check_is_another(&broker.node, new.id);
        match another.and_then(|()| decide_registration(broker, asked.now, &new)) {
            Ok(epoch) => response.broker_epoch = epoch.0,
            Err(not_done) => response.error_code = asked.code(code_of(&not_done).0),
        }
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

pub(super) fn answer_heartbeat(
    broker: &mut Broker,
    asked: &Asked,
    reader: &mut Reader,
) -> Answered {
    let request = BrokerHeartbeatRequest::decode(reader, asked.version)?;
    let beat = Heartbeat {
        broker: BrokerId(request.broker_id),
        epoch: BrokerEpoch(request.broker_epoch),
        metadata_offset: Offset(request.current_metadata_offset),
        want_fence: request.want_fence,
        want_shut_down: request.want_shut_down,
    };
    let another = check_is_another(&broker.node, beat.broker);
    let response = match another.and_then(|()| decide_heartbeat(broker, asked.now, &beat)) {
        Ok(decided) => {
            if let Some(controller) = broker.control.controller_mut() {
                controller.sessions.on_heard(beat.broker, asked.connection);
            }
            BrokerHeartbeatResponse {
                is_caught_up: decided.is_caught_up,
                is_fenced: decided.is_fenced,
                should_shut_down: decided.should_shut_down,
                ..BrokerHeartbeatResponse::default()
            }
        }
        Err(not_done) => BrokerHeartbeatResponse {
            error_code: asked.code(code_of(&not_done).0),
            ..BrokerHeartbeatResponse::default()
        },
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

pub(super) fn answer_producer_ids(
    broker: &mut Broker,
    asked: &Asked,
    reader: &mut Reader,
) -> Answered {
    let request = AllocateProducerIdsRequest::decode(reader, asked.version)?;
    let response = match allocate_producer_ids(broker, asked, &request) {
        Ok(block) => AllocateProducerIdsResponse {
            producer_id_start: block.start,
            producer_id_len: i32::try_from(block.end - block.start).unwrap_or(0),
            ..AllocateProducerIdsResponse::default()
        },
        Err(not_done) => AllocateProducerIdsResponse {
            error_code: asked.code(code_of(&not_done).0),
            ..AllocateProducerIdsResponse::default()
        },
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// Refuses a broker that uses this one's number: this one registers and beats without a connection.
fn check_is_another(node: &Node, from: BrokerId) -> Result<(), NotDone> {
    if from == node.config.id {
        Err(Refusal::DuplicateBrokerRegistration(from).into())
    } else {
        Ok(())
    }
}

/// Refuses what a broker asks of its controller, unless this is it and knows the broker by this epoch.
pub(super) fn check_asked_as_controller(
    node: &Node,
    control: &Control,
    from: BrokerId,
    epoch: BrokerEpoch,
) -> Result<(), Refusal> {
    if control.is_controller() {
        check_broker_epoch(control.facts(node), from, epoch)
    } else {
        Err(Refusal::NotController)
    }
}

fn allocate_producer_ids(
    broker: &mut Broker,
    asked: &Asked,
    request: &AllocateProducerIdsRequest,
) -> Result<std::ops::Range<i64>, NotDone> {
    let id = BrokerId(request.broker_id);
    check_broker_epoch(
        broker.control.facts(&broker.node),
        id,
        BrokerEpoch(request.broker_epoch),
    )?;
    let block = next_producer_ids(
        broker.control.facts(&broker.node),
        id,
        producers_in_logs(&broker.replicas, &broker.transactions),
    );
    let Some((block, record)) = block else {
        return Err(NotDone::NotWritten("all producer ids are gone".to_owned()));
    };
    commit(broker, asked.now, &[record], "a broker needs producer ids")?;
    Ok(block)
}
