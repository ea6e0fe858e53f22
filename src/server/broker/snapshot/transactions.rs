//! Snapshots of the transactions that this broker coordinates. An unchanged transaction keeps its allocation.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_model::{
    TRANSACTION_PARTITIONS, TRANSACTIONS_SHOWN, TransactionSnapshot, TransactionState,
};
use klar_state::txn::{self, TxnEntry};

use super::SnapshotCache;
use crate::coordinators::transactions::TxnCoordinator;
use crate::node::BrokerNode;

/// A transaction, with the partition of `__transaction_state` it belongs to.
pub type CoordinatedTransaction = (PartitionIndex, Arc<TransactionSnapshot>);

/// The last snapshot of each transaction, with the change counter that it was built at.
#[derive(Debug, Default)]
pub(super) struct TxnSnapshotCache {
    by_id: BTreeMap<String, (u64, Arc<TransactionSnapshot>)>,
}

impl SnapshotCache {
    /// The transactional ids that this broker coordinates, sorted by name. At most [`TRANSACTIONS_SHOWN`] are included,
    /// preferring those with a transaction in progress, then those that changed last.
    pub(crate) fn snapshot_transactions(
        &mut self,
        node: &BrokerNode,
        transactions: &mut TxnCoordinator,
    ) -> Arc<Vec<CoordinatedTransaction>> {
        let changed = std::mem::take(&mut transactions.unshown);
        if let Some(list) = self.transactions.as_ref().filter(|_| !changed) {
            return Arc::clone(list);
        }
        let mut known: Vec<(i32, &String, &TxnEntry)> = Vec::new();
        for (index, shard) in transactions.txn_shards() {
            known.extend(shard.ids().iter().map(|(id, known)| (index, id, known)));
        }
        if known.len() > TRANSACTIONS_SHOWN {
            let rank = |(_, _, known): &(i32, &String, &TxnEntry)| {
                let under_way = to_snapshot_state(known.transaction.state).is_under_way();
                std::cmp::Reverse((under_way, known.transaction.updated_ms))
            };
            known.select_nth_unstable_by_key(TRANSACTIONS_SHOWN, rank);
            known.truncate(TRANSACTIONS_SHOWN);
        }
        let mut before = std::mem::take(&mut self.transaction_cache.by_id);
        let (mut cache, mut list) = (BTreeMap::new(), Vec::with_capacity(known.len()));
        for (index, id, known) in known {
            let same = before.remove(id).filter(|(at, _)| *at == known.revision);
            let snapshot = match same {
                Some((_, snapshot)) => snapshot,
                None => Arc::new(snapshot_transaction(node.config.id, id, known)),
            };
            list.push((PartitionIndex(index), Arc::clone(&snapshot)));
            cache.insert(id.clone(), (known.revision, snapshot));
        }
        list.sort_by(|(_, a), (_, b)| a.id.cmp(&b.id));
        self.transaction_cache.by_id = cache;
        let list = Arc::new(list);
        self.transactions = Some(Arc::clone(&list));
        list
    }
}

fn snapshot_transaction(coordinator: BrokerId, id: &str, known: &TxnEntry) -> TransactionSnapshot {
    let transaction = &known.transaction;
    let state = to_snapshot_state(transaction.state);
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

fn to_snapshot_state(state: txn::TxnState) -> TransactionState {
    match state {
        txn::TxnState::Empty => TransactionState::Empty,
        txn::TxnState::Ongoing => TransactionState::Ongoing,
        txn::TxnState::PrepareCommit => TransactionState::PrepareCommit,
        txn::TxnState::PrepareAbort => TransactionState::PrepareAbort,
        txn::TxnState::CompleteCommit => TransactionState::CompleteCommit,
        txn::TxnState::CompleteAbort => TransactionState::CompleteAbort,
    }
}
