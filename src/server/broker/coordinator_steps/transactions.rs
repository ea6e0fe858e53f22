//! Runs operations and timeouts on the transaction coordinator, and supplies it with producer ids.

use klar_base::ids::Time;
use klar_protocol::ErrorCode;
use klar_state::txn::{TxnCaller, TxnError, TxnOutput, TxnShard};

use crate::control_steps::producer_ids::refill_producer_ids;
use crate::coordinators::group_responses::group_error_code;
use crate::coordinators::groups::ShardLookupError;
use crate::coordinators::lookup::local_shard_index;
use crate::coordinators::transactions::{TxnOutcome, may_wait_for_txn_completion};
use crate::coordinators::txn_responses::txn_error_code;
use crate::coordinators::waits::CommitBarrier;
use crate::coordinators::writing::can_write_shard;
use crate::request::RequestContext;
use crate::state::Broker;

/// Runs an operation on the shard of a transactional id. `None` means that the request should wait, because the
/// coordinator will be ready soon.
pub(crate) fn update_txn_shard<T>(
    broker: &mut Broker,
    context: &RequestContext,
    id: &str,
    update: impl Fn(&mut TxnShard, &mut TxnOutput, &TxnCaller) -> Result<T, TxnError>,
) -> Option<TxnOutcome<T>> {
    if id.is_empty() {
        return Some((Err(ErrorCode::InvalidRequest), vec![]));
    }
    broker
        .connections
        .on_transactional_request(context.connection, id);
    let index = match local_shard_index(
        &broker.node,
        &broker.replicas,
        &broker.transactions.shards,
        context,
        id,
    ) {
        Ok(index) => index,
        Err(ShardLookupError::RetryLater) => return None,
        Err(ShardLookupError::Rejected(refusal)) => {
            return Some((Err(group_error_code(refusal)), vec![]));
        }
    };
    if !can_write_shard(&broker.replicas, &broker.transactions.shards, index) {
        return Some((Err(ErrorCode::CoordinatorNotAvailable), vec![]));
    }
    let (mut result, mut gate) = try_update_txn_shard(broker, context, index, &update);
    if matches!(result, Err(TxnError::NeedsProducerId))
        && refill_producer_ids(broker, context.now)
        && !context.is_strict
    {
        (result, gate) = try_update_txn_shard(broker, context, index, &update);
    }
    let waits = match &result {
        Err(TxnError::ConcurrentTransactions) => may_wait_for_txn_completion(context),
        Err(TxnError::NeedsProducerId | TxnError::Recovering) => context.may_wait(),
        _ => false,
    };
    match (waits, gate) {
        (true, Some(_)) => None,
        (false, Some(gate)) => Some((result.map_err(txn_error_code), vec![gate])),
        (_, None) => Some((Err(ErrorCode::CoordinatorNotAvailable), vec![])),
    }
}

/// One attempt of [`update_txn_shard`]. It returns no commit barrier if the change could not be written.
fn try_update_txn_shard<T>(
    broker: &mut Broker,
    context: &RequestContext,
    index: i32,
    update: impl Fn(&mut TxnShard, &mut TxnOutput, &TxnCaller) -> Result<T, TxnError>,
) -> (Result<T, TxnError>, Option<CommitBarrier>) {
    let connection = broker.connections.get(context.connection);
    let client_id = connection.map(|c| c.client_id().to_owned());
    let caller = TxnCaller {
        now: context.now,
        client_id: client_id.as_deref().unwrap_or_default(),
        spare_producer_id: broker.control.peek_producer_id(),
    };
    let coordinator = broker.transactions.shards.by_partition.get_mut(&index);
    let coordinator = coordinator.expect("the caller has just looked up this shard");
    let mut output = TxnOutput::default();
    let result = update(&mut coordinator.shard, &mut output, &caller);
    if output.took_spare {
        broker.control.producer_ids.next();
    }
    (
        result,
        broker.transactions.apply_txn_output(
            &mut broker.node,
            &mut broker.replicas,
            context.now,
            index,
            output,
        ),
    )
}

/// Runs the transactions' expired timers.
pub(crate) fn tick_transactions(broker: &mut Broker, now: Time) {
    let markers = broker.transactions.markers.next_wakeup();
    broker.transactions.markers_due |= markers.is_some_and(|at| at <= now);
    for index in broker.transactions.shards.take_expired_shards(now) {
        let may_write = can_write_shard(&broker.replicas, &broker.transactions.shards, index);
        let spare = broker.control.peek_producer_id();
        let coordinator = broker.transactions.shards.by_partition.get_mut(&index);
        let Some(coordinator) = coordinator.filter(|_| may_write) else {
            broker.transactions.shards.retry_later(now);
            continue;
        };
        let mut output = TxnOutput::default();
        coordinator.shard.on_tick(&mut output, now, spare);
        if output.needs_producer_id {
            broker.transactions.shards.retry_later(now);
            refill_producer_ids(broker, now);
        }
        if output.took_spare {
            broker.control.producer_ids.next();
        }

        broker.transactions.apply_txn_output(
            &mut broker.node,
            &mut broker.replicas,
            now,
            index,
            output,
        );
    }
}
