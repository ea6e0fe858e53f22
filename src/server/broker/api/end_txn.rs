//! EndTxn (26): a producer commits or aborts its transaction.
//!
//! The response is sent once the decision is committed; the markers are written to the partitions afterwards. From
//! version 5 on the response gives the producer a new epoch (KIP-890), so that no late request can affect its next
//! transaction.
//!
//! Differs from Apache Kafka: a repeated request waits a moment for the markers before it gets CONCURRENT_TRANSACTIONS.

use klar_base::ids::{ProducerEpoch, ProducerId};
use klar_protocol::WireReader;
use klar_protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use klar_state::txn::{EPOCH_BUMP_VERSION, TxnProducer};

use crate::coordinator_steps::transactions::update_txn_shard;
use crate::coordinator_steps::waits::respond_once_committed;
use crate::coordinators::txn_responses::{TxnResponse, txn_result_code};
use crate::request::{Disposition, HandlerResult, RequestContext};
use crate::state::Broker;

const FIRST_VERSION_WITH_EPOCH_BUMP: i16 = 5;
const FIRST_VERSION_WITH_PRODUCER_FENCED: i16 = 2;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = EndTxnRequest::decode(reader, context.version)?;
    let id = &request.transactional_id;
    let producer = TxnProducer {
        id: ProducerId(request.producer_id),
        epoch: ProducerEpoch(request.producer_epoch),
    };
    let version = if context.version >= FIRST_VERSION_WITH_EPOCH_BUMP {
        EPOCH_BUMP_VERSION
    } else {
        0
    };
    let ended = update_txn_shard(broker, context, id, |shard, turn, caller| {
        shard.end_transaction(turn, caller, (id, producer), request.committed, version)
    });
    let Some((ended, barriers)) = ended else {
        return Ok(Disposition::RetryLater);
    };
    let mut response = EndTxnResponse {
        error_code: txn_result_code(context.version, FIRST_VERSION_WITH_PRODUCER_FENCED, &ended),
        ..EndTxnResponse::default()
    };
    if let Ok(producer) = ended {
        (response.producer_id, response.producer_epoch) = (producer.id.0, producer.epoch.0);
    }
    respond_once_committed(broker, context, TxnResponse::End(response), barriers);
    Ok(Disposition::Parked)
}
