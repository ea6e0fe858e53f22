//! InitProducerId (22): the id and epoch of a producer.
//!
//! Without a transactional id a producer always gets a new id, whatever id it says it had. Ids come from blocks written to the
//! metadata log, which is synced before the first of a block leaves, and a block begins behind every id a log knows, so none
//! is given twice, restarts and power losses included.
//!
//! A transactional id keeps its producer id, and whoever begins with it gets the next epoch: earlier producers are fenced.
//! What they left open is aborted first; the request waits a moment for that.
//!
//! Differs from Apache Kafka: after a power loss, a transactional id skips the epochs that partitions have seen.

use crate::control_steps::producer_ids::{NONE, give, respond, wait_for_producer_id};
use crate::coordinator_steps::transactions::on_transaction;
use crate::coordinator_steps::waits::answer_once_committed;
use crate::coordinators::epoch_recovery::EpochSafety;
use crate::coordinators::transaction_answers::{TransactionAnswer, code_in, transaction_code};
use crate::coordinators::transactions::transaction_config;
use crate::request::{Answer, Answered, Asked};
use crate::state::Broker;
use klar_base::ids::{ProducerEpoch, ProducerId};
use klar_state::txn::{Init, Producer, Refusal};
use klar_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use klar_wire::{ErrorCode, Reader};

/// First version that knows PRODUCER_FENCED.
const KNOWS_FENCED: i16 = 4;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = InitProducerIdRequest::decode(reader, asked.version)?;
    let half_an_id = (request.producer_id == NONE) != (i64::from(request.producer_epoch) == NONE);
    match &request.transactional_id {
        _ if half_an_id => respond(asked, Err(ErrorCode::InvalidRequest)),
        Some(id) => begin_transactional(broker, asked, id, &request),
        None if broker.control.must_ask_for_ids() => {
            wait_for_producer_id(&mut broker.control, &mut broker.parked, asked)
        }
        None => give(broker, asked),
    }
}

fn begin_transactional(
    broker: &mut Broker,
    asked: &Asked,
    id: &str,
    request: &InitProducerIdRequest,
) -> Answered {
    let epochs = broker.transactions.recovery.safety(asked.now);
    let init = Init {
        timeout_ms: request.transaction_timeout_ms,
        was: (request.producer_id != NONE).then_some(Producer {
            id: ProducerId(request.producer_id),
            epoch: ProducerEpoch(request.producer_epoch),
        }),
        two_phase_commit: request.enable2_pc,
        next_epoch_may_be_used: epochs == EpochSafety::Unknown,
    };
    let allowed = transaction_config(&broker.node).timeout_ms(&init);
    let begun = match allowed.map_err(transaction_code) {
        Err(error) if !id.is_empty() => Some((Err(error), vec![])),
        _ if request.keep_prepared_txn => Some((Err(ErrorCode::UnsupportedVersion), vec![])),
        _ => on_transaction(broker, asked, id, |shard, turn, caller| {
            if epochs == EpochSafety::Pending && shard.ids().contains_key(id) {
                return Err(Refusal::Recovering);
            }
            shard.init(turn, caller, id, init)
        }),
    };
    let Some((begun, gates)) = begun else {
        return Ok(Answer::Later);
    };
    let error_code = code_in(asked.version, KNOWS_FENCED, &begun);
    let producer = begun.unwrap_or(Producer {
        id: ProducerId::NONE,
        epoch: ProducerEpoch::NONE,
    });
    let response = InitProducerIdResponse {
        error_code,
        producer_id: producer.id.0,
        producer_epoch: producer.epoch.0,
        ..InitProducerIdResponse::default()
    };
    answer_once_committed(broker, asked, TransactionAnswer::Init(response), gates);
    Ok(Answer::Parked)
}
