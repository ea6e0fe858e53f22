//! What a coordinator shows of its transactions. An unchanged transaction keeps its allocation.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Shown;
use crate::coordinators::transactions::Transactions;
use crate::node::Node;
use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_inspect::{
    TRANSACTION_PARTITIONS, TRANSACTIONS_SHOWN, TransactionSnapshot, TransactionState,
};
use klar_state::txn::{self, Known};

/// A transaction, with the partition of `__transaction_state` it belongs to.
pub type ShownTransaction = (PartitionIndex, Arc<TransactionSnapshot>);

/// What the last picture showed of transactions, each with the change it showed.
#[derive(Debug, Default)]
pub(super) struct TransactionCache {
    shown: BTreeMap<String, (u64, Arc<TransactionSnapshot>)>,
}

impl Shown {
    /// The transactional ids this broker coordinates, by name: at most [`TRANSACTIONS_SHOWN`], those first whose transaction
    /// is under way, then those that changed last.
    pub(crate) fn show_transactions(
        &mut self,
        node: &Node,
        transactions: &mut Transactions,
    ) -> Arc<Vec<ShownTransaction>> {
        let changed = std::mem::take(&mut transactions.unshown);
        if let Some(shown) = self.transactions.as_ref().filter(|_| !changed) {
            return Arc::clone(shown);
        }
        let mut known: Vec<(i32, &String, &Known)> = Vec::new();
        for (index, shard) in transactions.shards() {
            known.extend(shard.ids().iter().map(|(id, known)| (index, id, known)));
        }
        if known.len() > TRANSACTIONS_SHOWN {
            let rank = |(_, _, known): &(i32, &String, &Known)| {
                let under_way = state(known.transaction.state).is_under_way();
                std::cmp::Reverse((under_way, known.transaction.updated_ms))
            };
            known.select_nth_unstable_by_key(TRANSACTIONS_SHOWN, rank);
            known.truncate(TRANSACTIONS_SHOWN);
        }
        let mut before = std::mem::take(&mut self.transaction_cache.shown);
        let (mut cache, mut shown) = (BTreeMap::new(), Vec::with_capacity(known.len()));
        for (index, id, known) in known {
            let same = before.remove(id).filter(|(at, _)| *at == known.changed);
            let snapshot = match same {
                Some((_, snapshot)) => snapshot,
                None => Arc::new(show(node.config.id, id, known)),
            };
            shown.push((PartitionIndex(index), Arc::clone(&snapshot)));
            cache.insert(id.clone(), (known.changed, snapshot));
        }
        shown.sort_by(|(_, a), (_, b)| a.id.cmp(&b.id));
        self.transaction_cache.shown = cache;
        let shown = Arc::new(shown);
        self.transactions = Some(Arc::clone(&shown));
        shown
    }
}

fn show(coordinator: BrokerId, id: &str, known: &Known) -> TransactionSnapshot {
    let transaction = &known.transaction;
    let state = state(transaction.state);
    let began = Time::from_ms(transaction.began_ms);
    let partitions = transaction.partitions.iter().flat_map(|(topic, indexes)| {
        let indexes = indexes.iter();
        indexes.map(|index| (topic.clone(), PartitionIndex(*index)))
    });
    TransactionSnapshot {
        id: id.to_owned(),
        coordinator,
        producer_id: transaction.producer.id,
        producer_epoch: transaction.producer.epoch,
        client_id: known.client_id.clone(),
        state,
        since: match state {
            TransactionState::Ongoing => began,
            _ => Time::from_ms(transaction.updated_ms),
        },
        began: state.is_under_way().then_some(began),
        timeout_ms: transaction.timeout_ms,
        partitions: partitions.take(TRANSACTION_PARTITIONS).collect(),
        partition_count: u32::try_from(transaction.partition_count()).unwrap_or(u32::MAX),
    }
}

fn state(state: txn::TransactionState) -> TransactionState {
    match state {
        txn::TransactionState::Empty => TransactionState::Empty,
        txn::TransactionState::Ongoing => TransactionState::Ongoing,
        txn::TransactionState::PrepareCommit => TransactionState::PrepareCommit,
        txn::TransactionState::PrepareAbort => TransactionState::PrepareAbort,
        txn::TransactionState::CompleteCommit => TransactionState::CompleteCommit,
        txn::TransactionState::CompleteAbort => TransactionState::CompleteAbort,
    }
}
