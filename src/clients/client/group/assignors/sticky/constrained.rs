//! All members read the same topics: each keeps its partitions up to its share, and the rest is assigned round-robin.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::super::{AssignmentPlan, partitions};
use super::OwnershipClaims;
use crate::consumer::PartitionKey;

pub(super) fn assign(
    topics: &BTreeMap<String, i32>,
    claims: OwnershipClaims,
) -> (AssignmentPlan, BTreeMap<PartitionKey, String>) {
    let total: usize = topics
        .values()
        .map(|n| usize::try_from(*n).unwrap_or(0))
        .sum();
    let members = claims.owned.len();
    let mut builder = ConstrainedAssignmentBuilder {
        min_quota: total / members,
        max_quota: total.div_ceil(members),
        max_quota_slots: total % members,
        plan: AssignmentPlan::new(),
        under_min_quota: Vec::new(),
        at_min_quota: VecDeque::new(),
        revoked: BTreeMap::new(),
        disputed: claims.disputed,
        transferring: BTreeMap::new(),
    };
    for (id, owned) in claims.owned {
        builder.keep(id, owned);
    }
    let kept: BTreeSet<PartitionKey> = builder.plan.values().flatten().cloned().collect();
    let all = topics
        .iter()
        .flat_map(|(topic, count)| partitions(topic, *count));
    let rest: Vec<PartitionKey> = all.filter(|partition| !kept.contains(partition)).collect();
    builder.assign_remaining(rest);
    (builder.plan, builder.transferring)
}

struct ConstrainedAssignmentBuilder {
    min_quota: usize,
    max_quota: usize,
    /// How many more members may get `max_quota` partitions.
    max_quota_slots: usize,
    plan: AssignmentPlan,
    /// The members below `min_quota`, in order.
    under_min_quota: Vec<String>,
    /// The members at `min_quota` that may get one more partition.
    at_min_quota: VecDeque<String>,
    revoked: BTreeMap<PartitionKey, String>,
    disputed: BTreeSet<PartitionKey>,
    transferring: BTreeMap<PartitionKey, String>,
}

impl ConstrainedAssignmentBuilder {
    /// A member keeps what it owns, up to its share.
    fn keep(&mut self, id: String, mut owned: Vec<PartitionKey>) {
        owned.sort_by(|a, b| (a.1, &a.0).cmp(&(b.1, &b.0)));
        owned.retain(|partition| !self.disputed.contains(partition));
        if owned.len() < self.min_quota {
            self.under_min_quota.push(id.clone());
        } else {
            let larger = owned.len() >= self.max_quota && self.max_quota_slots > 0;
            let share = if larger {
                self.max_quota
            } else {
                self.min_quota
            };
            for partition in owned.split_off(share) {
                self.revoked.insert(partition, id.clone());
            }
            if larger {
                self.max_quota_slots -= 1;
                if self.max_quota_slots == 0 {
                    self.at_min_quota.clear();
                }
            } else if self.max_quota_slots > 0 {
                self.at_min_quota.push_back(id.clone());
            }
        }
        self.plan.insert(id, owned);
    }

    /// Assigns the remaining partitions round-robin to members below `min_quota`, then one each to those that may have
    /// more.
    fn assign_remaining(&mut self, rest: Vec<PartitionKey>) {
        let mut turn = 0;
        for partition in rest {
            if turn >= self.under_min_quota.len() {
                turn = 0;
            }
            let id = match self.under_min_quota.get(turn) {
                Some(id) => id.clone(),
                None => match self.at_min_quota.pop_front() {
                    Some(id) => id,
                    None => return,
                },
            };
            let count = self.assign_to(partition, &id);
            if self.under_min_quota.get(turn) == Some(&id) {
                if count == self.min_quota {
                    self.under_min_quota.remove(turn);
                    self.at_min_quota.push_back(id);
                } else {
                    turn += 1;
                }
            }
        }
    }

    /// Assigns a partition and returns the member's new partition count.
    fn assign_to(&mut self, partition: PartitionKey, id: &str) -> usize {
        let others = self.revoked.get(&partition).is_some_and(|from| from != id);
        if others || self.disputed.contains(&partition) {
            self.transferring.insert(partition.clone(), id.to_owned());
        }
        let assigned = self.plan.entry(id.to_owned()).or_default();
        assigned.push(partition);
        assigned.len()
    }
}
