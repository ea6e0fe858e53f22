//! `sticky`: as balanced as possible, with as few moves as possible (Kafka's `AbstractStickyAssignor`).
//!
//! If all members subscribe to the same topics, the assignment is computed in one pass ([`constrained`]). Otherwise
//! partitions are moved one by one while that improves the balance ([`general`]).

mod constrained;
mod general;
mod movements;

use std::collections::{BTreeMap, BTreeSet};

use super::{AssignmentPlan, MemberSubscription};
use crate::consumer::PartitionKey;

/// The generation of a member that names none.
const NO_GENERATION: i32 = -1;

pub(super) fn assign(
    topics: &BTreeMap<String, i32>,
    members: &[MemberSubscription],
) -> AssignmentPlan {
    assign_and_transfer(topics, members).0
}

/// `cooperative-sticky` (KIP-429): a partition that its owner must revoke first stays unassigned in this round.
pub(super) fn assign_cooperatively(
    topics: &BTreeMap<String, i32>,
    members: &[MemberSubscription],
) -> AssignmentPlan {
    let (mut plan, transferring) = assign_and_transfer(topics, members);
    for (partition, to) in transferring {
        if let Some(assigned) = plan.get_mut(&to) {
            assigned.retain(|other| *other != partition);
        }
    }
    plan
}

/// Returns the plan, and the partitions that change owner with their new owners.
fn assign_and_transfer(
    topics: &BTreeMap<String, i32>,
    members: &[MemberSubscription],
) -> (AssignmentPlan, BTreeMap<PartitionKey, String>) {
    let Some(first) = members.first() else {
        return (AssignmentPlan::new(), BTreeMap::new());
    };
    let topics_of =
        |member: &MemberSubscription| member.topics.iter().cloned().collect::<BTreeSet<_>>();
    let subscribed = topics_of(first);
    let claims = OwnershipClaims::resolve(topics, members);
    if members.iter().all(|member| topics_of(member) == subscribed) {
        return constrained::assign(topics, claims);
    }
    let plan = general::assign(topics, members, claims);
    let transferring = transferring(&plan, members);
    (plan, transferring)
}

/// The partitions that are revoked from one member and added to another.
fn transferring(
    plan: &AssignmentPlan,
    members: &[MemberSubscription],
) -> BTreeMap<PartitionKey, String> {
    let mut added = BTreeMap::new();
    let mut revoked = BTreeSet::new();
    for member in members {
        let owned: BTreeSet<&PartitionKey> = member.owned.iter().collect();
        let given: BTreeSet<&PartitionKey> = plan.get(&member.id).into_iter().flatten().collect();
        let new = given.difference(&owned);
        added.extend(new.map(|partition| ((*partition).clone(), member.id.clone())));
        revoked.extend(
            owned
                .difference(&given)
                .map(|partition| (*partition).clone()),
        );
    }
    added.retain(|partition, _| revoked.contains(partition));
    added
}

/// The partitions that members claim to own.
struct OwnershipClaims {
    owned: BTreeMap<String, Vec<PartitionKey>>,
    /// Partitions that two members of the same generation claim. Neither keeps them.
    disputed: BTreeSet<PartitionKey>,
}

impl OwnershipClaims {
    /// Of two members that claim a partition the one in the later generation has it.
    fn resolve(topics: &BTreeMap<String, i32>, members: &[MemberSubscription]) -> OwnershipClaims {
        let mut owned: BTreeMap<String, Vec<PartitionKey>> = BTreeMap::new();
        let mut disputed = BTreeSet::new();
        let mut owners: BTreeMap<PartitionKey, (String, i32)> = BTreeMap::new();
        let mut sorted: Vec<&MemberSubscription> = members.iter().collect();
        sorted.sort_by(|a, b| a.id.cmp(&b.id));
        for member in sorted {
            let generation = member.generation.unwrap_or(NO_GENERATION);
            owned.entry(member.id.clone()).or_default();
            for partition in &member.owned {
                let known = topics
                    .get(&partition.0)
                    .is_some_and(|n| (0..*n).contains(&partition.1.0));
                let former = owners.get(partition).cloned();
                if !known || former.as_ref().is_some_and(|(id, _)| *id == member.id) {
                    continue;
                }
                if let Some((id, theirs)) = former {
                    if generation < theirs {
                        continue;
                    }
                    owned
                        .entry(id)
                        .or_default()
                        .retain(|other| other != partition);
                    if generation == theirs {
                        disputed.insert(partition.clone());
                    }
                }
                if !disputed.contains(partition) {
                    owned
                        .entry(member.id.clone())
                        .or_default()
                        .push(partition.clone());
                }
                owners.insert(partition.clone(), (member.id.clone(), generation));
            }
        }
        OwnershipClaims { owned, disputed }
    }
}
