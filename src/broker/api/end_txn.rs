//! EndTxn (26): a producer commits or aborts its transaction.
//!
//! It is answered once the decision is committed; the partitions get their end markers after that. From version 5 on the
//! producer gets a new epoch with the answer (KIP-890), so nothing late can touch its next transaction.
//!
//! Differs from Apache Kafka: a repeated request waits a moment for the markers before it gets CONCURRENT_TRANSACTIONS.

use crate::coordinator_steps::transactions::on_transaction;
use crate::coordinator_steps::waits::answer_once_committed;
use crate::coordinators::transaction_answers::{TransactionAnswer, code_in};
use crate::request::{Answer, Answered, Asked};
use crate::state::Broker;
use klar_base::ids::{ProducerEpoch, ProducerId};
use klar_state::txn::{BUMPS_EPOCHS, Producer};
use klar_wire::Reader;
use klar_wire::messages::end_txn::{EndTxnRequest, EndTxnResponse};

/// First version whose producers get a new epoch.
const NEW_EPOCH: i16 = 5;
/// First version that knows PRODUCER_FENCED.
const KNOWS_FENCED: i16 = 2;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = EndTxnRequest::decode(reader, asked.version)?;
    let id = &request.transactional_id;
    let producer = Producer {
        id: ProducerId(request.producer_id),
        epoch: ProducerEpoch(request.producer_epoch),
    };
    let version = if asked.version >= NEW_EPOCH {
        BUMPS_EPOCHS
    } else {
        0
    };
    let ended = on_transaction(broker, asked, id, |shard, turn, caller| {
        shard.end(turn, caller, (id, producer), request.committed, version)
    });
    let Some((ended, gates)) = ended else {
        return Ok(Answer::Later);
    };
    let mut response = EndTxnResponse {
        error_code: code_in(asked.version, KNOWS_FENCED, &ended),
        ..EndTxnResponse::default()
    };
    if let Ok(producer) = ended {
        (response.producer_id, response.producer_epoch) = (producer.id.0, producer.epoch.0);
    }
    answer_once_committed(broker, asked, TransactionAnswer::End(response), gates);
    Ok(Answer::Parked)
}
