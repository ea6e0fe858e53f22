//! Kafka's assignors of the classic protocol. Each computes the same result as Kafka's class.
//!
//! The group's leader runs the one that the coordinator chose from those that all members support. Racks are ignored
//! (KIP-881).

mod range;
mod round_robin;
mod sticky;

use std::cmp::Ordering;
use std::collections::BTreeMap;

use klar_base::ids::PartitionIndex;

use crate::consumer::PartitionKey;

/// One of Kafka's assignors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartitionAssignor {
    /// Ranges of each topic's partitions.
    Range,
    /// Partitions of all topics in turn.
    RoundRobin,
    /// As balanced as possible, with as few moves as possible.
    Sticky,
    /// Like `Sticky`, but members keep reading their retained partitions during a rebalance (KIP-429).
    CooperativeSticky,
}

/// One member as the leader sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct MemberSubscription {
    pub id: String,
    pub instance_id: Option<String>,
    pub topics: Vec<String>,
    /// The partitions that it owned when it joined or, in the eager protocol, before it revoked them.
    pub owned: Vec<PartitionKey>,
    /// The generation in which it owned them.
    pub generation: Option<i32>,
}

/// The assigned partitions by member id.
pub(super) type AssignmentPlan = BTreeMap<String, Vec<PartitionKey>>;

impl PartitionAssignor {
    /// Kafka's name for it in `JoinGroup`.
    pub fn name(self) -> &'static str {
        match self {
            PartitionAssignor::Range => "range",
            PartitionAssignor::RoundRobin => "roundrobin",
            PartitionAssignor::Sticky => "sticky",
            PartitionAssignor::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Whether members keep their partitions while the group rebalances.
    pub(super) fn is_cooperative(self) -> bool {
        self == PartitionAssignor::CooperativeSticky
    }

    /// Assigns the partitions of `topics`, given as name and partition count. Every member gets an entry.
    pub(super) fn assign(
        self,
        topics: &BTreeMap<String, i32>,
        members: &[MemberSubscription],
    ) -> AssignmentPlan {
        match self {
            PartitionAssignor::Range => range::assign(topics, members),
            PartitionAssignor::RoundRobin => round_robin::assign(topics, members),
            PartitionAssignor::Sticky => sticky::assign(topics, members),
            PartitionAssignor::CooperativeSticky => sticky::assign_cooperatively(topics, members),
        }
    }
}

/// A plan with an empty entry for every member.
fn empty_plan(members: &[MemberSubscription]) -> AssignmentPlan {
    members.iter().map(|m| (m.id.clone(), Vec::new())).collect()
}

/// Static members come first, in the order of their instance ids, so that a restart moves nothing (KIP-345).
fn by_instance_then_id(a: &MemberSubscription, b: &MemberSubscription) -> Ordering {
    match (&a.instance_id, &b.instance_id) {
        (Some(one), Some(other)) => one.cmp(other),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => a.id.cmp(&b.id),
    }
}

/// The partitions of a topic.
fn partitions(topic: &str, count: i32) -> impl Iterator<Item = PartitionKey> + '_ {
    (0..count).map(move |index| (topic.to_owned(), PartitionIndex(index)))
}

#[cfg(test)]
mod tests;
