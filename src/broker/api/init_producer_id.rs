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

use klar_base::ids::{ProducerEpoch, ProducerId, Time};
use klar_state::metadata::decide::next_producer_ids;
use klar_state::txn::{Init, Producer, Refusal};
use klar_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use klar_wire::{ErrorCode, Reader};

use super::super::Broker;
use super::super::coordinators::epoch_recovery::EpochSafety;
use super::super::coordinators::transaction_answers::{
    TransactionAnswer, code_in, transaction_code,
};
use super::super::coordinators::transactions::transaction_config;
use super::super::dispatch::{Answer, Answered, Asked};
use super::code_of;

const NONE: i64 = -1;
/// First version that knows PRODUCER_FENCED.
const KNOWS_FENCED: i16 = 4;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = InitProducerIdRequest::decode(reader, asked.version)?;
    let half_an_id = (request.producer_id == NONE) != (i64::from(request.producer_epoch) == NONE);
    match &request.transactional_id {
        _ if half_an_id => respond(asked, Err(ErrorCode::InvalidRequest)),
        Some(id) => broker.begin_transactional(asked, id, &request),
        None if broker.must_ask_for_ids() => broker.wait_for_producer_id(asked),
        None => give(broker, asked),
    }
}

/// Answers with a fresh id.
pub(crate) fn give(broker: &mut Broker, asked: &Asked) -> Answered {
    let result = broker.fresh_producer_id(asked);
    let given = result.is_ok();
    match respond(asked, result)? {
        // A power loss, or another controller, could give the block out again.
        Answer::Reply(parts) if given => Ok(Answer::Synced(parts)),
        answer => Ok(answer),
    }
}

fn respond(asked: &Asked, result: Result<i64, ErrorCode>) -> Answered {
    let response = match result {
        Ok(producer_id) => InitProducerIdResponse {
            producer_id,
            producer_epoch: 0,
            ..InitProducerIdResponse::default()
        },
        Err(error) => InitProducerIdResponse {
            error_code: asked.code(error),
            producer_id: NONE,
            producer_epoch: -1,
            ..InitProducerIdResponse::default()
        },
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

impl Broker {
    fn begin_transactional(
        &mut self,
        asked: &Asked,
        id: &str,
        request: &InitProducerIdRequest,
    ) -> Answered {
        let epochs = self.transactions.recovery.safety(asked.now);
        let init = Init {
            timeout_ms: request.transaction_timeout_ms,
            was: (request.producer_id != NONE).then_some(Producer {
                id: ProducerId(request.producer_id),
                epoch: ProducerEpoch(request.producer_epoch),
            }),
            two_phase_commit: request.enable2_pc,
            next_epoch_may_be_used: epochs == EpochSafety::Unknown,
        };
        let allowed = transaction_config(&self.node).timeout_ms(&init);
        let begun = match allowed.map_err(transaction_code) {
            Err(error) if !id.is_empty() => Some((Err(error), vec![])),
            _ if request.keep_prepared_txn => Some((Err(ErrorCode::UnsupportedVersion), vec![])),
            _ => self.on_transaction(asked, id, |shard, turn, caller| {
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
        self.answer_once_committed(asked, TransactionAnswer::Init(response), gates);
        Ok(Answer::Parked)
    }

    /// Whether there are no ids left here and another broker gives them out.
    fn must_ask_for_ids(&self) -> bool {
        self.control.producer_ids.is_empty() && !self.control.is_controller()
    }

    /// The producers this broker's logs know, and those of transactional ids that have written nothing yet.
    pub(super) fn producers_in_logs(&self) -> impl Iterator<Item = ProducerId> {
        let partitions = self
            .replicas
            .topics
            .values()
            .flat_map(|topic| &topic.partitions);
        let logs = partitions.filter_map(|partition| partition.log.as_ref());
        let in_logs = logs.flat_map(|log| log.producers().entries().map(|(id, _)| id));
        in_logs.chain(self.transactions.producers())
    }

    fn fresh_producer_id(&mut self, asked: &Asked) -> Result<i64, ErrorCode> {
        if self.control.producer_ids.is_empty() {
            self.take_producer_ids(asked.now)?;
        }
        self.control
            .producer_ids
            .next()
            .ok_or(ErrorCode::UnknownServerError)
    }

    /// Makes the next block of ids this broker's own. It is the controller.
    fn take_producer_ids(&mut self, now: Time) -> Result<(), ErrorCode> {
        let known = self.producers_in_logs();
        let (block, record) =
            next_producer_ids(self.control.facts(&self.node), self.node.config.id, known)
                .ok_or(ErrorCode::UnknownServerError)?;
        self.commit(now, &[record], "a producer needs an id")
            .map_err(|not_done| code_of(&not_done).0)?;
        self.control.producer_ids = block;
        Ok(())
    }

    /// Sees to it that there are producer ids here. Returns whether there are any yet: if not, they are asked for.
    pub(crate) fn refill_producer_ids(&mut self, now: Time) -> bool {
        if self.must_ask_for_ids() {
            self.control.wants_producer_ids = true;
        } else if self.control.producer_ids.is_empty() {
            // If that fails, whoever needs one comes again.
            let _taken = self.take_producer_ids(now);
            // An answer with a new id waits for the block to be synced by itself.
            self.committed = false;
        }
        !self.control.producer_ids.is_empty()
    }
}
