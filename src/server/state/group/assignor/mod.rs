//! The coordinator's assignors (KIP-848).
//!
//! An assignor gets every member's subscribed topics and previous target assignment, and returns the new target
//! assignment. It does not know the current owners: reconciliation moves the members to the target.

mod range;
mod simple;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::TopicId;
pub(super) use simple::assign_shared;

use super::partitions::PartitionSet;

/// A server-side assignor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerAssignor {
    /// Balances the partition counts of members with as few moves as possible.
    Uniform,
    /// Gives each member a range of each topic's partitions, so that co-partitioned topics go to the same member.
    Range,
}

impl ServerAssignor {
    /// Kafka's name for it.
    pub fn name(self) -> &'static str {
        match self {
            ServerAssignor::Uniform => "uniform",
            ServerAssignor::Range => "range",
        }
    }

    pub fn from_name(name: &str) -> Option<ServerAssignor> {
        [ServerAssignor::Uniform, ServerAssignor::Range]
            .into_iter()
            .find(|assignor| assignor.name() == name)
    }

    /// Returns each member's target assignment, in the order of `members`.
    pub fn assign(
        self,
        members: &[AssignorMember],
        topics: &BTreeMap<TopicId, i32>,
    ) -> Vec<PartitionSet> {
        match self {
            ServerAssignor::Uniform => uniform::assign(members, topics),
            ServerAssignor::Range => range::assign(members, topics),
        }
    }
}

/// A member as assignors see it.
#[derive(Debug, Clone)]
pub struct AssignorMember<'a> {
    pub id: &'a str,
    pub instance: Option<&'a str>,
    /// The existing topics that it subscribes to.
    pub topics: BTreeSet<TopicId>,
    /// Its previous target assignment.
    pub previous_target: &'a PartitionSet,
}
