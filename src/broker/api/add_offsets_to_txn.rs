//! AddOffsetsToTxn (25): a transaction will commit offsets of a group.
//!
//! Its coordinator adds the partition of `__consumer_offsets` that has the group, as AddPartitionsToTxn would.
//!
//! Differs from Apache Kafka: in nothing.

use crate::coordinator_steps::internal_topics::make_internal_topic;
use crate::coordinator_steps::transactions::on_transaction;
use crate::coordinator_steps::waits::answer_once_committed;
use crate::coordinators::finding::GROUPS;
use crate::coordinators::transaction_answers::{TransactionAnswer, code_in};
use crate::request::{Answer, Answered, Asked};
use crate::state::Broker;
use klar_base::ids::{ProducerEpoch, ProducerId};
use klar_state::group::partition_of;
use klar_state::txn::{Partitions, Producer};
use klar_wire::messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use klar_wire::{ErrorCode, Reader};

/// First version that knows PRODUCER_FENCED.
const KNOWS_FENCED: i16 = 2;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = AddOffsetsToTxnRequest::decode(reader, asked.version)?;
    // A producer may be the first to need a group's coordinator.
    make_internal_topic(broker, asked, &GROUPS);
    let (id, group) = (&request.transactional_id, &request.group_id);
    let topic = broker.node.image.topic_named(GROUPS.name);
    let added = match topic.map(|topic| topic.partitions.len()) {
        None if asked.patience.get().is_some() => None,
        None => Some((Err(ErrorCode::CoordinatorNotAvailable), vec![])),
        Some(count) => {
            let index = partition_of(group, i32::try_from(count).unwrap_or(i32::MAX));
            let partitions = Partitions::from([(GROUPS.name.to_owned(), [index].into())]);
            let producer = Producer {
                id: ProducerId(request.producer_id),
                epoch: ProducerEpoch(request.producer_epoch),
            };
            on_transaction(broker, asked, id, |shard, turn, caller| {
                shard.add(turn, caller, (id, producer), &partitions, 0)
            })
        }
    };
    let Some((added, gates)) = added else {
        return Ok(Answer::Later);
    };
    let response = AddOffsetsToTxnResponse {
        error_code: code_in(asked.version, KNOWS_FENCED, &added),
        ..AddOffsetsToTxnResponse::default()
    };
    answer_once_committed(
        broker,
        asked,
        TransactionAnswer::AddOffsets(response),
        gates,
    );
    Ok(Answer::Parked)
}
