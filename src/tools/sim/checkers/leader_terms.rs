//! When each broker believed that it led each partition, according to its snapshots.
//!
//! A lock exists only in the memory of one leader, so the checks of share groups need to know when that was replaced.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, LeaderEpoch, Time};
use klar_broker::BrokerStateSnapshot;

use crate::checkers::invariants::SimPartitionName;

#[derive(Debug, Default)]
pub(crate) struct LeaderTerms {
    terms: BTreeMap<(BrokerId, SimPartitionName), Vec<LeaderTerm>>,
    last_check: Time,
}

/// One leader epoch of one incarnation of a broker. Snapshots are taken only now and then, so it began between
/// `began_after` and `first_seen`, and ended between `last_seen` and `ended_before`.
#[derive(Debug)]
struct LeaderTerm {
    incarnation: u32,
    epoch: LeaderEpoch,
    began_after: Time,
    first_seen: Time,
    last_seen: Time,
    ended_before: Option<Time>,
}

impl LeaderTerms {
    /// Records the snapshots of all running brokers, each with its incarnation.
    pub fn observe(&mut self, snapshots: &[(BrokerId, u32, BrokerStateSnapshot)], now: Time) {
        for term in self.terms.values_mut().filter_map(|terms| terms.last_mut()) {
            term.ended_before.get_or_insert(now);
        }
        for (id, incarnation, snapshot) in snapshots {
            for topic in snapshot
                .topics
                .iter()
                .filter(|topic| !topic.name.starts_with("__"))
            {
                for partition in topic
                    .partitions
                    .iter()
                    .filter(|one| one.leader == Some(*id))
                {
                    let name = (topic.name.clone(), partition.index);
                    self.extend((*id, name), (*incarnation, partition.leader_epoch), now);
                }
            }
        }
        self.last_check = now;
    }

    /// Records that a broker leads a partition now, in this incarnation and epoch.
    pub fn extend(
        &mut self,
        key: (BrokerId, SimPartitionName),
        (incarnation, epoch): (u32, LeaderEpoch),
        now: Time,
    ) {
        let terms = self.terms.entry(key).or_default();
        match terms.last_mut() {
            Some(term) if (term.incarnation, term.epoch) == (incarnation, epoch) => {
                (term.last_seen, term.ended_before) = (now, None);
            }
            _ => terms.push(LeaderTerm {
                incarnation,
                epoch,
                began_after: self.last_check,
                first_seen: now,
                last_seen: now,
                ended_before: None,
            }),
        }
    }

    fn of(&self, broker: BrokerId, partition: &SimPartitionName) -> &[LeaderTerm] {
        self.terms
            .get(&(broker, partition.clone()))
            .map_or(&[], Vec::as_slice)
    }

    /// Whether a broker certainly led a partition in one term during this whole period.
    pub fn led_throughout(
        &self,
        broker: BrokerId,
        partition: &SimPartitionName,
        (from, to): (Time, Time),
    ) -> bool {
        let mut terms = self.of(broker, partition).iter();
        terms.any(|term| term.first_seen <= from && to <= term.last_seen)
    }

    /// Whether `broker` may still have acted at `at` in an earlier epoch than `successor` had reached by then.
    pub fn may_be_deposed(
        &self,
        broker: BrokerId,
        successor: BrokerId,
        partition: &SimPartitionName,
        at: Time,
    ) -> bool {
        let begun = self
            .of(successor, partition)
            .iter()
            .filter(|term| term.began_after <= at);
        let newest = begun.map(|term| term.epoch).max();
        let mut terms = self.of(broker, partition).iter();
        terms.any(|term| Some(term.epoch) < newest && term.ended_before.is_none_or(|end| end >= at))
    }
}
