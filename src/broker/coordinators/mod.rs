//! The coordinators this broker runs: state that is kept in the partitions of an internal topic it leads.
//!
//! Reading order: `finding` (who coordinates what), `loading` (how a partition of any internal topic becomes a coordinator's
//! state, and how that ends), `writing` (how decisions get there), `groups` (consumer groups, in `__consumer_offsets`),
//! `transactions`, `markers` and `epoch_recovery` (transactions, in `__transaction_state`), `waits`, `answers` and
//! `transaction_answers` (answers that wait until what they reveal is committed). Steps that need connections, parked requests
//! or the controller are in `coordinator_steps`.

pub(crate) mod answers;
pub(crate) mod epoch_recovery;
pub(crate) mod finding;
pub(crate) mod group_config;
pub(crate) mod groups;
mod loading;
mod markers;
pub(crate) mod transaction_answers;
pub(crate) mod transactions;
pub(crate) mod waits;
pub(crate) mod writing;

use crate::node::Node;
use crate::replicas::Replicas;
use groups::Groups;
use klar_inspect::CoordinatorLoad;
use transactions::Transactions;

/// The partitions of internal topics that this broker leads and has not finished reading.
pub(crate) fn loads(
    node: &Node,
    replicas: &Replicas,
    groups: &Groups,
    transactions: &Transactions,
) -> Vec<CoordinatorLoad> {
    let groups = groups.led.loads(node, replicas);
    let transactions = transactions.led.loads(node, replicas);
    groups.chain(transactions).collect()
}
