//! ListTransactions (66): the transactional ids this broker coordinates (KIP-664), filtered by state, producer id, how long the
//! transaction is open (KIP-994) and a regular expression for the id (KIP-1152).
//!
//! While the broker still reads some of its transactions the request waits a second, then it is COORDINATOR_LOAD_IN_PROGRESS.
//!
//! Differs from Apache Kafka: in nothing.

use crate::coordinators::transactions::Transactions;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_state::group::TopicPattern;
use klar_state::txn::Transaction;
use klar_wire::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse, TransactionState,
};
use klar_wire::{ErrorCode, Reader};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = ListTransactionsRequest::decode(reader, asked.version)?;
    check_entries(request.state_filters.len() + request.producer_id_filters.len())?;
    if broker.transactions.is_loading() && asked.patience.get().is_some() {
        return Ok(Answer::Later);
    }
    let pattern = request.transactional_id_pattern.as_deref();
    let pattern = pattern.filter(|pattern| !pattern.is_empty());
    let pattern = pattern.map(TopicPattern::new).transpose();
    let response = match pattern {
        _ if broker.transactions.is_loading() => ListTransactionsResponse {
            error_code: asked.code(ErrorCode::CoordinatorLoadInProgress),
            ..ListTransactionsResponse::default()
        },
        Err(_) => ListTransactionsResponse {
            error_code: asked.code(ErrorCode::InvalidRegularExpression),
            ..ListTransactionsResponse::default()
        },
        Ok(pattern) => listed_transactions(&broker.transactions, asked, &request, pattern.as_ref()),
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

fn listed_transactions(
    transactions: &Transactions,
    asked: &Asked,
    request: &ListTransactionsRequest,
    pattern: Option<&TopicPattern>,
) -> ListTransactionsResponse {
    let states = &request.state_filters;
    let producers = &request.producer_id_filters;
    let duration_ms = request.duration_filter;
    let passes = |id: &str, transaction: &Transaction| {
        let state = transaction.state.name();
        let age_ms = asked.now.as_ms().saturating_sub(transaction.began_ms);
        (states.is_empty() || states.iter().any(|wanted| wanted == state))
            && (producers.is_empty() || producers.contains(&transaction.producer.id.0))
            && (duration_ms < 0 || age_ms > duration_ms)
            && pattern.is_none_or(|pattern| pattern.matches(id))
    };
    let mut response = ListTransactionsResponse::default();
    for (_, shard) in transactions.shards() {
        for (id, known) in shard.ids() {
            if passes(id, &known.transaction) {
                response.transaction_states.push(TransactionState {
                    transactional_id: id.clone(),
                    producer_id: known.transaction.producer.id.0,
                    transaction_state: known.transaction.state.name().to_owned(),
                });
            }
        }
    }
    let is_state = |name: &&String| {
        let mut all = klar_inspect::TransactionState::ALL.iter();
        all.any(|state| state.name() == **name)
    };
    let unknown = states.iter().filter(|name| !is_state(name));
    response.unknown_state_filters = unknown.cloned().collect();
    response
}
