//! Hands out producer ids from a block, and gets the next block from the controller (AllocateProducerIds).

use klar_base::ids::{BrokerId, ConnectionId, ProducerId, Time};
use klar_protocol::ErrorCode;
use klar_protocol::messages::allocate_producer_ids::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse,
};
use klar_protocol::messages::init_producer_id::InitProducerIdResponse;
use klar_state::metadata::decide::next_producer_ids;

use super::controller::write_metadata_records;
use crate::control::ControlPlane;
use crate::control::error_codes::change_error_code_and_message;
use crate::control::forwarding::PRODUCER_IDS_RETRY_MS;
use crate::coordinators::transactions::TxnCoordinator;
use crate::parked::{ParkedRequest, ParkedRequests};
use crate::peers::{PeerRequestPurpose, PeerResponse};
use crate::replicas::ReplicaManager;
use crate::request::{Disposition, HandlerResult, RequestContext};
use crate::responses::finish_request;
use crate::state::Broker;

/// Milliseconds a producer waits for an id.
const PRODUCER_ID_WAIT_MS: i64 = 5_000;
pub(crate) const NONE: i64 = -1;

/// Responds with a new producer id.
pub(crate) fn respond_with_new_producer_id(
    broker: &mut Broker,
    context: &RequestContext,
) -> HandlerResult {
    let result = next_producer_id(broker, context);
    let given = result.is_ok();
    match respond(context, result)? {
        // Wait for the sync: otherwise the block could be handed out again after a power loss or by another controller.
        Disposition::Reply(parts) if given => Ok(Disposition::AfterMetadataSync(parts)),
        answer => Ok(answer),
    }
}

pub(crate) fn respond(context: &RequestContext, result: Result<i64, ErrorCode>) -> HandlerResult {
    let response = match result {
        Ok(producer_id) => InitProducerIdResponse {
            producer_id,
            producer_epoch: 0,
            ..InitProducerIdResponse::default()
        },
        Err(error) => InitProducerIdResponse {
            error_code: context.error_code(error),
            producer_id: NONE,
            producer_epoch: -1,
            ..InitProducerIdResponse::default()
        },
    };
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

/// The producer ids in this broker's logs, and those of transactional ids that have written nothing yet.
pub(crate) fn known_producer_ids(
    replicas: &ReplicaManager,
    transactions: &TxnCoordinator,
) -> impl Iterator<Item = ProducerId> {
    let partitions = replicas.topics.values().flat_map(|topic| &topic.partitions);
    let logs = partitions.filter_map(|partition| partition.log.as_ref());
    let in_logs = logs.flat_map(|log| log.producers().entries().map(|(id, _)| id));
    in_logs.chain(transactions.txn_producer_ids())
}

fn next_producer_id(broker: &mut Broker, context: &RequestContext) -> Result<i64, ErrorCode> {
    if broker.control.producer_ids.is_empty() {
        allocate_own_producer_id_block(broker, context.now)?;
    }
    broker
        .control
        .producer_ids
        .next()
        .ok_or(ErrorCode::UnknownServerError)
}

/// Allocates the next block of producer ids to this broker, which must be the controller.
fn allocate_own_producer_id_block(broker: &mut Broker, now: Time) -> Result<(), ErrorCode> {
    let known = known_producer_ids(&broker.replicas, &broker.transactions);
    let (block, record) = next_producer_ids(
        broker.control.decision_inputs(&broker.node),
        broker.node.config.id,
        known,
    )
    .ok_or(ErrorCode::UnknownServerError)?;
    write_metadata_records(broker, now, &[record], "a producer needs an id")
        .map_err(|not_done| change_error_code_and_message(&not_done).0)?;
    broker.control.producer_ids = block;
    Ok(())
}

/// Makes sure that this broker has producer ids. Returns whether it has any now; if not, they are being requested.
pub(crate) fn refill_producer_ids(broker: &mut Broker, now: Time) -> bool {
    if broker.control.must_request_producer_ids() {
        broker.control.wants_producer_ids = true;
    } else if broker.control.producer_ids.is_empty() {
        // If this fails, the client that needs an id retries.
        let _taken = allocate_own_producer_id_block(broker, now);
        // A response with a new id already waits for the block's sync, so it need not wait for the commit.
        broker.wrote_metadata = false;
    }
    !broker.control.producer_ids.is_empty()
}

/// Parks a producer's request until the controller has allocated ids.
pub(crate) fn wait_for_producer_id(
    control: &mut ControlPlane,
    parked: &mut ParkedRequests,
    context: &RequestContext,
) -> HandlerResult {
    let deadline = context.now.plus_ms(PRODUCER_ID_WAIT_MS);
    let waiting = ParkedRequest::ProducerId(Box::new(context.clone()));
    parked.park(context.connection, Some(deadline), waiting);
    control.wants_producer_ids = true;
    Ok(Disposition::Parked)
}

/// Requests a block of producer ids. The channel to the controller must be free.
pub(super) fn request_producer_ids(broker: &mut Broker, now: Time, controller: BrokerId) {
    let me = broker.node.config.id;
    let wanted = broker.control.wants_producer_ids && broker.control.producer_ids_retry_at <= now;
    let Some(epoch) = broker.node.epoch.filter(|_| wanted) else {
        return;
    };
    if controller == me {
        // This broker has become the controller meanwhile, so it allocates the ids itself.
        broker.control.wants_producer_ids = false;
        return respond_to_waiting_producers(broker, now);
    }
    broker.control.producer_ids_retry_at = now.plus_ms(PRODUCER_IDS_RETRY_MS);
    let request = AllocateProducerIdsRequest {
        broker_id: me.0,
        broker_epoch: epoch.0,
    };
    broker.node.send_peer_request(
        now,
        controller,
        0,
        PeerRequestPurpose::ProducerIds,
        |writer| request.encode(writer, 0),
    );
}

/// Handles the controller's AllocateProducerIds response.
pub(crate) fn on_producer_ids_response(broker: &mut Broker, now: Time, mut response: PeerResponse) {
    let answer = AllocateProducerIdsResponse::decode(&mut response.body, response.version);
    match answer {
        Ok(answer) if answer.error_code == 0 && answer.producer_id_len > 0 => {
            let first = answer.producer_id_start;
            broker.control.producer_ids =
                first..first.saturating_add(answer.producer_id_len.into());
            broker.control.wants_producer_ids = false;
            respond_to_waiting_producers(broker, now);
        }
        _ => broker.control.on_producer_ids_request_failed(now),
    }
}

/// Responds to the producers that wait for an id.
fn respond_to_waiting_producers(broker: &mut Broker, now: Time) {
    // Transactional producers wait with the other coordinator requests, so retry those.
    broker.coordinator_waits.should_retry = true;
    let waiting: Vec<ConnectionId> = broker.parked.producer_id_waiters();
    for connection in waiting {
        if let Some(ParkedRequest::ProducerId(context)) = broker.parked.unpark(connection) {
            let mut context = *context;
            context.now = now;
            let result = respond_with_new_producer_id(broker, &context);
            finish_request(broker, &context, result);
        }
    }
}
