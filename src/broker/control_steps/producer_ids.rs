//! Hands out producer ids from a block, and gets the next block from the controller (AllocateProducerIds).

use super::controller::commit;
use crate::control::Control;
use crate::control::error_codes::code_of;
use crate::control::forwarding::PRODUCER_IDS_RETRY_MS;
use crate::coordinators::transactions::Transactions;
use crate::parked::{Parked, Waiting};
use crate::peers::{Purpose, Told};
use crate::replicas::Replicas;
use crate::request::{Answer, Answered, Asked};
use crate::responses::conclude;
use crate::state::Broker;
use klar_base::ids::{BrokerId, ConnectionId, ProducerId, Time};
use klar_state::metadata::decide::next_producer_ids;
use klar_wire::ErrorCode;
use klar_wire::messages::allocate_producer_ids::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse,
};
use klar_wire::messages::init_producer_id::InitProducerIdResponse;

/// Milliseconds a producer waits for an id.
const PRODUCER_ID_WAIT_MS: i64 = 5_000;
pub(crate) const NONE: i64 = -1;

/// Answers with a fresh id.
pub(crate) fn give(broker: &mut Broker, asked: &Asked) -> Answered {
    let result = fresh_producer_id(broker, asked);
    let given = result.is_ok();
    match respond(asked, result)? {
        // A power loss, or another controller, could give the block out again.
        Answer::Reply(parts) if given => Ok(Answer::Synced(parts)),
        answer => Ok(answer),
    }
}

pub(crate) fn respond(asked: &Asked, result: Result<i64, ErrorCode>) -> Answered {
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

/// The producers this broker's logs know, and those of transactional ids that have written nothing yet.
pub(crate) fn producers_in_logs(
    replicas: &Replicas,
    transactions: &Transactions,
) -> impl Iterator<Item = ProducerId> {
    let partitions = replicas.topics.values().flat_map(|topic| &topic.partitions);
    let logs = partitions.filter_map(|partition| partition.log.as_ref());
    let in_logs = logs.flat_map(|log| log.producers().entries().map(|(id, _)| id));
    in_logs.chain(transactions.producers())
}

fn fresh_producer_id(broker: &mut Broker, asked: &Asked) -> Result<i64, ErrorCode> {
    if broker.control.producer_ids.is_empty() {
        take_producer_ids(broker, asked.now)?;
    }
    broker
        .control
        .producer_ids
        .next()
        .ok_or(ErrorCode::UnknownServerError)
}

/// Makes the next block of ids this broker's own. It is the controller.
fn take_producer_ids(broker: &mut Broker, now: Time) -> Result<(), ErrorCode> {
    let known = producers_in_logs(&broker.replicas, &broker.transactions);
    let (block, record) = next_producer_ids(
        broker.control.facts(&broker.node),
        broker.node.config.id,
        known,
    )
    .ok_or(ErrorCode::UnknownServerError)?;
    commit(broker, now, &[record], "a producer needs an id")
        .map_err(|not_done| code_of(&not_done).0)?;
    broker.control.producer_ids = block;
    Ok(())
}

/// Sees to it that there are producer ids here. Returns whether there are any yet: if not, they are asked for.
pub(crate) fn refill_producer_ids(broker: &mut Broker, now: Time) -> bool {
    if broker.control.must_ask_for_ids() {
        broker.control.wants_producer_ids = true;
    } else if broker.control.producer_ids.is_empty() {
        // If that fails, whoever needs one comes again.
        let _taken = take_producer_ids(broker, now);
        // An answer with a new id waits for the block to be synced by itself.
        broker.committed = false;
    }
    !broker.control.producer_ids.is_empty()
}

/// Has a producer wait for an id from the controller.
pub(crate) fn wait_for_producer_id(
    control: &mut Control,
    parked: &mut Parked,
    asked: &Asked,
) -> Answered {
    let deadline = asked.now.plus_ms(PRODUCER_ID_WAIT_MS);
    let waiting = Waiting::ProducerId(Box::new(asked.clone()));
    parked.put(asked.connection, Some(deadline), waiting);
    control.wants_producer_ids = true;
    Ok(Answer::Parked)
}

/// Asks for a block of producer ids. The lane is free.
pub(super) fn send_for_producer_ids(broker: &mut Broker, now: Time, controller: BrokerId) {
    let me = broker.node.config.id;
    let wanted = broker.control.wants_producer_ids && broker.control.producer_ids_at <= now;
    let Some(epoch) = broker.node.epoch.filter(|_| wanted) else {
        return;
    };
    if controller == me {
        // It became the controller meanwhile: producers get their ids as from any controller.
        broker.control.wants_producer_ids = false;
        return answer_producers(broker, now);
    }
    broker.control.producer_ids_at = now.plus_ms(PRODUCER_IDS_RETRY_MS);
    let request = AllocateProducerIdsRequest {
        broker_id: me.0,
        broker_epoch: epoch.0,
    };
    broker
        .node
        .ask(now, controller, 0, Purpose::ProducerIds, |writer| {
            request.encode(writer, 0)
        });
}

/// The controller gave a block of producer ids, or did not.
pub(crate) fn on_producer_ids_answer(broker: &mut Broker, now: Time, mut told: Told) {
    let answer = AllocateProducerIdsResponse::decode(&mut told.body, told.version);
    match answer {
        Ok(answer) if answer.error_code == 0 && answer.producer_id_len > 0 => {
            let first = answer.producer_id_start;
            broker.control.producer_ids =
                first..first.saturating_add(answer.producer_id_len.into());
            broker.control.wants_producer_ids = false;
            answer_producers(broker, now);
        }
        _ => broker.control.on_producer_ids_lost(now),
    }
}

/// Gives those who wait their producer ids.
fn answer_producers(broker: &mut Broker, now: Time) {
    // Transactional producers wait like others for their coordinator.
    broker.waits.retry = true;
    let waiting: Vec<ConnectionId> = broker.parked.producer_ids();
    for connection in waiting {
        if let Some(Waiting::ProducerId(asked)) = broker.parked.take(connection) {
            let mut asked = *asked;
            asked.now = now;
            let answered = give(broker, &asked);
            conclude(broker, &asked, answered);
        }
    }
}
