//! DescribeTransactions (65): transactional ids with their newest transactions (KIP-664).
//!
//! Differs from Apache Kafka: a request may name 10 ids twice; further duplicates get INVALID_REQUEST.

use crate::coordinator_steps::waits::answer_once_committed;
use crate::coordinators::groups::Named;
use crate::coordinators::transaction_answers::TransactionAnswer;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_state::txn::{Refusal, Transaction};
use klar_wire::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData, TransactionState,
};
use klar_wire::{ErrorCode, Reader};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = DescribeTransactionsRequest::decode(reader, asked.version)?;
    check_entries(request.transactional_ids.len())?;
    let (mut response, mut all_gates) = (DescribeTransactionsResponse::default(), Vec::new());
    let mut named = Named::nothing();
    for (place, id) in request.transactional_ids.into_iter().enumerate() {
        let read = if named.take(id.clone()).is_err() || id.is_empty() {
            Some((Err(ErrorCode::InvalidRequest), vec![]))
        } else {
            broker.transactions.read_transaction(
                &broker.node,
                &broker.replicas,
                asked,
                (&id, place),
                |shard| {
                    let known = shard.ids().get(&id).ok_or(Refusal::UnknownId)?;
                    Ok(described(&known.transaction))
                },
            )
        };
        let Some((described, gates)) = read else {
            return Ok(Answer::Later);
        };
        all_gates.extend(gates);
        let mut state = described.unwrap_or_else(|error| TransactionState {
            error_code: error.code(),
            ..TransactionState::default()
        });
        state.transactional_id = id;
        response.transaction_states.push(state);
    }
    answer_once_committed(
        broker,
        asked,
        TransactionAnswer::Describe(response),
        all_gates,
    );
    Ok(Answer::Parked)
}

fn described(transaction: &Transaction) -> TransactionState {
    let topics = transaction.partitions.iter();
    let topics = topics.map(|(topic, indexes)| TopicData {
        topic: topic.clone(),
        partitions: indexes.iter().copied().collect(),
    });
    TransactionState {
        transaction_state: transaction.state.name().to_owned(),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: transaction.began_ms,
        producer_id: transaction.producer.id.0,
        producer_epoch: transaction.producer.epoch.0,
        topics: topics.collect(),
        ..TransactionState::default()
    }
}
