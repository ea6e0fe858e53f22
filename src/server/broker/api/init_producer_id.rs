//! InitProducerId (22): assigns a producer its id and epoch.
//!
//! A producer without a transactional id always gets a new id, whatever id it had before. Ids come from blocks recorded
//! in the metadata log, which is synced before the first id of a block is handed out. A block starts above every id
//! found in a log, so no id is given twice, even across restarts and power losses.
//!
//! A transactional id keeps its producer id. Each new producer gets the next epoch, which fences the earlier ones.
//! Their open transaction is aborted first; the request waits briefly for that.
//!
//! Differs from Apache Kafka: after a power loss, a transactional id skips the epochs that partitions have seen.

use klar_base::ids::{ProducerEpoch, ProducerId};
use klar_protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::txn::{InitProducerParams, TxnError, TxnProducer};

use crate::control_steps::producer_ids::{
    NONE, refill_producer_ids, respond, respond_with_new_producer_id, wait_for_producer_id,
};
use crate::coordinator_steps::transactions::update_txn_shard;
use crate::coordinator_steps::waits::respond_once_committed;
use crate::coordinators::epoch_recovery::EpochSafety;
use crate::coordinators::transactions::transaction_config;
use crate::coordinators::txn_responses::{TxnResponse, txn_error_code, txn_result_code};
use crate::request::{Disposition, HandlerResult, RequestContext};
use crate::state::Broker;

const FIRST_VERSION_WITH_PRODUCER_FENCED: i16 = 4;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = InitProducerIdRequest::decode(reader, context.version)?;
    let only_id_or_epoch =
        (request.producer_id == NONE) != (i64::from(request.producer_epoch) == NONE);
    match &request.transactional_id {
        _ if only_id_or_epoch => respond(context, Err(ErrorCode::InvalidRequest)),
        Some(id) => init_transactional_producer(broker, context, id, &request),
        None if context.is_strict && broker.control.peek_producer_id().is_none() => {
            refill_producer_ids(broker, context.now);
            respond(context, Err(ErrorCode::CoordinatorLoadInProgress))
        }
        None if broker.control.must_request_producer_ids() => {
            wait_for_producer_id(&mut broker.control, &mut broker.parked, context)
        }
        None => respond_with_new_producer_id(broker, context),
    }
}

fn init_transactional_producer(
    broker: &mut Broker,
    context: &RequestContext,
    id: &str,
    request: &InitProducerIdRequest,
) -> HandlerResult {
    broker
        .connections
        .on_transactional_request(context.connection, id);

    let epochs = broker.transactions.recovery.epoch_safety(context.now);
    let init = InitProducerParams {
        timeout_ms: request.transaction_timeout_ms,
        previous: (request.producer_id != NONE).then_some(TxnProducer {
            id: ProducerId(request.producer_id),
            epoch: ProducerEpoch(request.producer_epoch),
        }),
        two_phase_commit: request.enable2_pc,
        next_epoch_may_be_used: epochs == EpochSafety::Unknown,
    };
    let allowed = transaction_config(&broker.node).timeout_ms(&init);
    let result = match allowed.map_err(txn_error_code) {
        Err(error) if !id.is_empty() => Some((Err(error), vec![])),
        _ if request.keep_prepared_txn => Some((Err(ErrorCode::UnsupportedVersion), vec![])),
        _ => update_txn_shard(broker, context, id, |shard, turn, caller| {
            if epochs == EpochSafety::Pending && shard.ids().contains_key(id) {
                return Err(TxnError::Recovering);
            }
            shard.init_producer_id(turn, caller, id, init)
        }),
    };
    let Some((result, barriers)) = result else {
        return Ok(Disposition::RetryLater);
    };
    let error_code = txn_result_code(context.version, FIRST_VERSION_WITH_PRODUCER_FENCED, &result);
    let producer = result.unwrap_or(TxnProducer {
        id: ProducerId::NONE,
        epoch: ProducerEpoch::NONE,
    });
    let response = InitProducerIdResponse {
        error_code,
        producer_id: producer.id.0,
        producer_epoch: producer.epoch.0,
        ..InitProducerIdResponse::default()
    };
    respond_once_committed(broker, context, TxnResponse::Init(response), barriers);
    Ok(Disposition::Parked)
}
