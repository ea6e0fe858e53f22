//! ListTransactions (66): the transactional ids that this broker coordinates (KIP-664), filtered by state, producer id,
//! duration (KIP-994) and a regular expression for the id (KIP-1152).
//!
//! While the broker is still loading transactions, the request waits up to a second and then gets
//! COORDINATOR_LOAD_IN_PROGRESS.
//!
//! Differs from Apache Kafka: in nothing.

use klar_protocol::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse, TransactionState,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::group::TopicPattern;
use klar_state::txn::TransactionMetadata;

use crate::coordinators::transactions::TxnCoordinator;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = ListTransactionsRequest::decode(reader, context.version)?;
    check_entry_count(request.state_filters.len() + request.producer_id_filters.len())?;
    if broker.transactions.is_loading_transactions() && context.may_wait() {
        return Ok(Disposition::RetryLater);
    }
    let pattern = request.transactional_id_pattern.as_deref();
    let pattern = pattern.filter(|pattern| !pattern.is_empty());
    let pattern = pattern.map(TopicPattern::new).transpose();
    let response = match pattern {
        _ if broker.transactions.is_loading_transactions() => ListTransactionsResponse {
            error_code: context.error_code(ErrorCode::CoordinatorLoadInProgress),
            ..ListTransactionsResponse::default()
        },
        Err(_) => ListTransactionsResponse {
            error_code: context.error_code(ErrorCode::InvalidRegularExpression),
            ..ListTransactionsResponse::default()
        },
        Ok(pattern) => {
            list_transactions_response(&broker.transactions, context, &request, pattern.as_ref())
        }
    };
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn list_transactions_response(
    transactions: &TxnCoordinator,
    context: &RequestContext,
    request: &ListTransactionsRequest,
    pattern: Option<&TopicPattern>,
) -> ListTransactionsResponse {
    let states = &request.state_filters;
    let producers = &request.producer_id_filters;
    let duration_ms = request.duration_filter;
    let passes = |id: &str, transaction: &TransactionMetadata| {
        let state = transaction.state.name();
        let age_ms = context.now.as_ms().saturating_sub(transaction.began_ms);
        (states.is_empty() || states.iter().any(|wanted| wanted == state))
            && (producers.is_empty() || producers.contains(&transaction.producer.id.0))
            && (duration_ms < 0 || age_ms > duration_ms)
            && pattern.is_none_or(|pattern| pattern.matches(id))
    };
    let mut response = ListTransactionsResponse::default();
    for (_, shard) in transactions.txn_shards() {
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
        let mut all = klar_model::TransactionState::ALL.iter();
        all.any(|state| state.name() == **name)
    };
    let unknown = states.iter().filter(|name| !is_state(name));
    response.unknown_state_filters = unknown.cloned().collect();
    response
}
