//! The coordinators this broker runs: state that is kept in the partitions of an internal topic it leads.
//!
//! Reading order: `finding` (who coordinates what), `loading` (how a partition of any internal topic becomes a coordinator's
//! state, and how that ends), `writing` (how decisions get there), `groups` (consumer groups, in `__consumer_offsets`),
//! `transactions`, `markers` and `epoch_recovery` (transactions, in `__transaction_state`), `waits`, `answers` and
//! `txn_responses` (answers that wait until what they reveal is committed). Steps that need connections, parked requests
//! or the controller are in `coordinator_steps`.

pub(crate) mod epoch_recovery;
pub(crate) mod group_config;
pub(crate) mod group_responses;
pub(crate) mod groups;
mod loading;
pub(crate) mod lookup;
mod markers;
pub(crate) mod transactions;
pub(crate) mod txn_responses;
pub(crate) mod waits;
pub(crate) mod writing;

use groups::GroupCoordinator;
use klar_inspect::CoordinatorLoad;
use transactions::TxnCoordinator;

use crate::node::BrokerNode;
use crate::replicas::ReplicaManager;

/// The partitions of internal topics that this broker leads and is still loading.
pub(crate) fn coordinator_loads(
    node: &BrokerNode,
    replicas: &ReplicaManager,
    groups: &GroupCoordinator,
    transactions: &TxnCoordinator,
) -> Vec<CoordinatorLoad> {
    let groups = groups.shards.load_progress(node, replicas);
    let transactions = transactions.shards.load_progress(node, replicas);
    groups.chain(transactions).collect()
}
