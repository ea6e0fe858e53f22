//! The group and transaction coordinators. Their state is stored in the partitions of an internal topic that this
//! broker leads.
//!
//! Reading order: `lookup` (which broker coordinates what), `loading` (how a partition is loaded into a coordinator's
//! state, and unloaded), `writing` (how changes are appended), `groups` (consumer groups, in `__consumer_offsets`),
//! `transactions`, `markers` and `epoch_recovery` (transactions, in `__transaction_state`), `waits`, `group_responses`
//! and `txn_responses` (responses that wait until the state they reveal is committed). Steps that need connections,
//! parked requests or the controller are in `coordinator_steps`.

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
