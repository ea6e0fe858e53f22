//! Runs operations and timeouts on the transaction coordinator, and supplies it with producer ids.

use crate::control_steps::producer_ids::refill_producer_ids;
use crate::coordinators::answers::refusal_code;
use crate::coordinators::finding::found_here;
use crate::coordinators::groups::NotHere;
use crate::coordinators::transaction_answers::transaction_code;
use crate::coordinators::transactions::{Outcome, may_wait};
use crate::coordinators::waits::Gate;
use crate::coordinators::writing::may_write;
use crate::request::Asked;
use crate::state::Broker;
use klar_base::ids::Time;
use klar_state::txn::{Caller, Refusal, Shard, Turn};
use klar_wire::ErrorCode;

/// Carries a verb out on the coordinator of a transactional id. `None`: it will be there, or able to, soon.
pub(crate) fn on_transaction<T>(
    broker: &mut Broker,
    asked: &Asked,
    id: &str,
    verb: impl Fn(&mut Shard, &mut Turn, &Caller) -> Result<T, Refusal>,
) -> Option<Outcome<T>> {
    if id.is_empty() {
        return Some((Err(ErrorCode::InvalidRequest), vec![]));
    }
    let index = match found_here(
        &broker.node,
        &broker.replicas,
        &broker.transactions.led,
        asked,
        id,
    ) {
        Ok(index) => index,
        Err(NotHere::Later) => return None,
        Err(NotHere::Refused(refusal)) => return Some((Err(refusal_code(refusal)), vec![])),
    };
    if !may_write(&broker.replicas, &broker.transactions.led, index) {
        return Some((Err(ErrorCode::CoordinatorNotAvailable), vec![]));
    }
    let (mut result, mut gate) = try_on_transaction(broker, asked, index, &verb);
    if matches!(result, Err(Refusal::NeedsProducerId)) && refill_producer_ids(broker, asked.now) {
        (result, gate) = try_on_transaction(broker, asked, index, &verb);
    }
    let waits = match &result {
        Err(Refusal::StillEnding) => may_wait(asked),
        Err(Refusal::NeedsProducerId | Refusal::Recovering) => asked.patience.get().is_some(),
        _ => false,
    };
    match (waits, gate) {
        (true, Some(_)) => None,
        (false, Some(gate)) => Some((result.map_err(transaction_code), vec![gate])),
        (_, None) => Some((Err(ErrorCode::CoordinatorNotAvailable), vec![])),
    }
}

/// As [`on_transaction`], once; without a gate if what was decided could not be written.
fn try_on_transaction<T>(
    broker: &mut Broker,
    asked: &Asked,
    index: i32,
    verb: impl Fn(&mut Shard, &mut Turn, &Caller) -> Result<T, Refusal>,
) -> (Result<T, Refusal>, Option<Gate>) {
    let connection = broker.connections.get(asked.connection);
    let client_id = connection.map(|c| c.client_id().to_owned());
    let caller = Caller {
        now: asked.now,
        client_id: client_id.as_deref().unwrap_or_default(),
        spare: broker.control.spare_producer_id(),
    };
    let coordinator = broker.transactions.led.by_partition.get_mut(&index);
    let coordinator = coordinator.expect("whoever calls has just found it");
    let mut turn = Turn::default();
    let result = verb(&mut coordinator.shard, &mut turn, &caller);
    if turn.took_spare {
        broker.control.producer_ids.next();
    }
    (
        result,
        broker.transactions.carry_transactions_out(
            &mut broker.node,
            &mut broker.replicas,
            asked.now,
            index,
            turn,
        ),
    )
}

/// What time does to transactions.
pub(crate) fn tick_transactions(broker: &mut Broker, now: Time) {
    let markers = broker.transactions.markers.next_wakeup();
    broker.transactions.markers_due |= markers.is_some_and(|at| at <= now);
    for index in broker.transactions.led.on_tick(now) {
        let may_write = may_write(&broker.replicas, &broker.transactions.led, index);
        let spare = broker.control.spare_producer_id();
        let coordinator = broker.transactions.led.by_partition.get_mut(&index);
        let Some(coordinator) = coordinator.filter(|_| may_write) else {
            broker.transactions.led.retry_later(now);
            continue;
        };
        let mut turn = Turn::default();
        coordinator.shard.on_tick(&mut turn, now, spare);
        if turn.needs_producer_id {
            broker.transactions.led.retry_later(now);
            refill_producer_ids(broker, now);
        }
        if turn.took_spare {
            broker.control.producer_ids.next();
        }

        broker.transactions.carry_transactions_out(
            &mut broker.node,
            &mut broker.replicas,
            now,
            index,
            turn,
        );
    }
}
