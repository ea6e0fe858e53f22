//! DescribeTransactions (65): transactional ids with their newest transactions (KIP-664).
//!
//! Differs from Apache Kafka: a request may name 10 ids twice; further duplicates get INVALID_REQUEST.

use klar_protocol::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData, TransactionState,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::txn::{TransactionMetadata, TxnError};

use crate::coordinator_steps::waits::respond_once_committed;
use crate::coordinators::groups::DuplicateLimiter;
use crate::coordinators::txn_responses::TxnResponse;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;
use crate::wall_history::WallHistory;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DescribeTransactionsRequest::decode(reader, context.version)?;
    check_entry_count(request.transactional_ids.len())?;
    let (mut response, mut all_barriers) = (DescribeTransactionsResponse::default(), Vec::new());
    let mut duplicates = DuplicateLimiter::new();
    for (position, id) in request.transactional_ids.into_iter().enumerate() {
        let read = if duplicates.admit(id.clone()).is_err() || id.is_empty() {
            Some((Err(ErrorCode::InvalidRequest), vec![]))
        } else {
            broker.transactions.read_txn_shard(
                &broker.node,
                &broker.replicas,
                context,
                (&id, position),
                |shard| {
                    let known = shard.ids().get(&id).ok_or(TxnError::UnknownId)?;
                    Ok(transaction_state(
                        &known.transaction,
                        &broker.node.wall_history,
                    ))
                },
            )
        };
        let Some((described, barriers)) = read else {
            return Ok(Disposition::RetryLater);
        };
        all_barriers.extend(barriers);
        let mut state = described.unwrap_or_else(|error| TransactionState {
            error_code: error.code(),
            ..TransactionState::default()
        });
        state.transactional_id = id;
        response.transaction_states.push(state);
    }
    respond_once_committed(
        broker,
        context,
        TxnResponse::Describe(response),
        all_barriers,
    );
    Ok(Disposition::Parked)
}

fn transaction_state(
    transaction: &TransactionMetadata,
    wall_history: &WallHistory,
) -> TransactionState {
    let topics = transaction.partitions.iter();
    let topics = topics.map(|(topic, indexes)| TopicData {
        topic: topic.clone(),
        partitions: indexes.iter().copied().collect(),
    });
    TransactionState {
        transaction_state: transaction.state.name().to_owned(),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: wall_history.to_timestamp_ms(transaction.began_ms),
        producer_id: transaction.producer.id.0,
        producer_epoch: transaction.producer.epoch.0,
        topics: topics.collect(),
        ..TransactionState::default()
    }
}
