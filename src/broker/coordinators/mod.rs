//! The coordinators this broker runs: state that is kept in the partitions of an internal topic it leads.
//!
//! Reading order: `finding` (who coordinates what), `loading` (how a partition of any internal topic becomes a coordinator's
//! state, and how that ends), `writing` (how decisions get there), `groups` (consumer groups, in `__consumer_offsets`),
//! `transactions`, `markers` and `epoch_recovery` (transactions, in `__transaction_state`), `waits`, `answers` and
//! `transaction_answers` (answers that wait until what they reveal is committed).

pub(super) mod answers;
pub(super) mod epoch_recovery;
pub(super) mod finding;
mod group_config;
pub(super) mod groups;
mod loading;
mod markers;
pub(super) mod transaction_answers;
pub(super) mod transactions;
pub(super) mod waits;
mod writing;

use klar_base::ids::Time;
use klar_inspect::CoordinatorLoad;

use super::Broker;

impl Broker {
    /// What every verb does for coordinators at its end.
    pub(super) fn drive_coordinators(&mut self, now: Time) {
        self.tell_coordinators();
        loop {
            self.drive_groups(now);
            self.drive_transactions(now);
            if !self.answer_all_later(now) {
                break;
            }
        }
        self.answer_gated();
    }

    /// The partitions of internal topics that this broker leads and has not finished reading.
    pub(super) fn loads(&self) -> Vec<CoordinatorLoad> {
        let groups = self.groups.led.loads(&self.node, &self.replicas);
        let transactions = self.transactions.led.loads(&self.node, &self.replicas);
        groups.chain(transactions).collect()
    }
}
