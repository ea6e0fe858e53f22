//! Members read different topics: partitions go to the member with the fewest, then move while that improves the
//! balance.

use std::collections::{BTreeMap, BTreeSet};

use super::super::{AssignmentPlan, MemberSubscription, partitions};
use super::movements::PartitionMovements;
use super::{NO_GENERATION, OwnershipClaims};
use crate::consumer::PartitionKey;

/// The most moves before the plan is accepted as it is. This bounds the running time for any group.
const MAX_MOVES: usize = 10_000;

pub(super) fn assign(
    topics: &BTreeMap<String, i32>,
    members: &[MemberSubscription],
    claims: OwnershipClaims,
) -> AssignmentPlan {
    let mut builder = GeneralAssignmentBuilder::new(topics, members, claims);
    let rest = builder.unowned();
    builder.balance(rest);
    builder.plan
}

struct GeneralAssignmentBuilder {
    topics: BTreeMap<String, i32>,
    plan: AssignmentPlan,
    owners: BTreeMap<PartitionKey, String>,
    /// The members, sorted by partition count.
    sorted: BTreeSet<(usize, String)>,
    topics_of: BTreeMap<String, BTreeSet<String>>,
    consumers_of: BTreeMap<String, Vec<String>>,
    /// All partitions, those of topics with few subscribers first.
    all: Vec<PartitionKey>,
    /// Owners in the generation before the last.
    former: BTreeMap<PartitionKey, (String, i32)>,
    movements: PartitionMovements,
    moves: usize,
    /// Whether a member owns a partition that it no longer subscribes to.
    revocation: bool,
}

impl GeneralAssignmentBuilder {
    fn new(
        topics: &BTreeMap<String, i32>,
        members: &[MemberSubscription],
        claims: OwnershipClaims,
    ) -> GeneralAssignmentBuilder {
        let mut topics_of = BTreeMap::new();
        let mut consumers_of: BTreeMap<String, Vec<String>> = topics
            .keys()
            .map(|topic| (topic.clone(), Vec::new()))
            .collect();
        for member in members {
            let known = member
                .topics
                .iter()
                .filter(|topic| topics.contains_key(*topic));
            let reads: BTreeSet<String> = known.cloned().collect();
            for topic in &reads {
                consumers_of
                    .entry(topic.clone())
                    .or_default()
                    .push(member.id.clone());
            }
            topics_of.insert(member.id.clone(), reads);
        }
        let mut order: Vec<&String> = topics.keys().collect();
        order.sort_by_key(|topic| (consumers_of[*topic].len(), *topic));
        let all = order
            .iter()
            .flat_map(|topic| partitions(topic, topics[*topic]));
        let mut builder = GeneralAssignmentBuilder {
            all: all.collect(),
            topics: topics.clone(),
            plan: claims.owned,
            owners: BTreeMap::new(),
            sorted: BTreeSet::new(),
            topics_of,
            consumers_of,
            former: former_owners(members),
            movements: PartitionMovements::default(),
            moves: 0,
            revocation: false,
        };
        builder.keep();
        builder
    }

    /// Members keep what they still subscribe to.
    fn keep(&mut self) {
        for (id, assigned) in &mut self.plan {
            let reads = &self.topics_of[id];
            let before = assigned.len();
            assigned.retain(|partition| reads.contains(&partition.0));
            self.revocation |= assigned.len() < before;
            self.owners.extend(
                assigned
                    .iter()
                    .map(|partition| (partition.clone(), id.clone())),
            );
            self.sorted.insert((assigned.len(), id.clone()));
        }
    }

    fn unowned(&self) -> Vec<PartitionKey> {
        let free = |partition: &&PartitionKey| !self.owners.contains_key(*partition);
        self.all.iter().filter(free).cloned().collect()
    }

    fn size(&self, id: &str) -> usize {
        self.plan.get(id).map_or(0, Vec::len)
    }

    /// The subscriber of the topic with the fewest partitions.
    fn least_loaded_consumer(&self, topic: &str) -> Option<String> {
        let reads = |id: &str| self.topics_of[id].contains(topic);
        let (_, id) = self.sorted.iter().find(|(_, id)| reads(id))?;
        Some(id.clone())
    }

    fn assign_to(&mut self, partition: PartitionKey, id: String) {
        let assigned = self.plan.entry(id.clone()).or_default();
        self.sorted.remove(&(assigned.len(), id.clone()));
        assigned.push(partition.clone());
        self.sorted.insert((assigned.len(), id.clone()));
        self.owners.insert(partition, id);
    }

    fn balance(&mut self, mut rest: Vec<PartitionKey>) {
        let fresh = self.sorted.last().is_none_or(|(size, _)| *size == 0);
        for partition in &rest {
            if let Some(id) = self.least_loaded_consumer(&partition.0) {
                self.assign_to(partition.clone(), id);
            }
        }
        // Only partitions with at least two subscribers can move, and only between members whose load can change.
        let movable: BTreeSet<String> = self
            .consumers_of
            .iter()
            .filter(|(_, consumers)| consumers.len() >= 2)
            .map(|(topic, _)| topic.clone())
            .collect();
        rest.retain(|partition| movable.contains(&partition.0));
        let mut all = std::mem::take(&mut self.all);
        all.retain(|partition| movable.contains(&partition.0));
        let fixed = self.set_fixed_aside(&movable);
        let before = (self.plan.clone(), self.score());
        if !self.revocation {
            self.even_out(&rest);
        }
        let moved = self.even_out(&all);
        if !fresh && moved && self.score() >= before.1 {
            self.plan = before.0;
        }
        self.plan.extend(fixed);
    }

    /// Removes the members that already have every partition they could get, none of which can move.
    fn set_fixed_aside(&mut self, movable: &BTreeSet<String>) -> AssignmentPlan {
        let is_fixed = |id: &String| {
            let reads = &self.topics_of[id];
            let could: usize = reads
                .iter()
                .map(|t| usize::try_from(self.topics[t]).unwrap_or(0))
                .sum();
            let moves = |partition: &PartitionKey| movable.contains(&partition.0);
            self.size(id) >= could && !self.plan[id].iter().any(moves)
        };
        let ids: Vec<String> = self
            .plan
            .keys()
            .filter(|id| is_fixed(id))
            .cloned()
            .collect();
        let mut fixed = AssignmentPlan::new();
        for id in ids {
            let assigned = self.plan.remove(&id).unwrap_or_default();
            self.sorted.remove(&(assigned.len(), id.clone()));
            fixed.insert(id, assigned);
        }
        fixed
    }

    /// How uneven the plan is: the sum of all differences between two members.
    fn score(&self) -> usize {
        let sizes = self.sorted.iter().map(|(size, _)| *size);
        let (mut score, mut sum) = (0, 0);
        for (at, size) in sizes.enumerate() {
            score += size * at - sum;
            sum += size;
        }
        score
    }

    /// Moves partitions from the list while that improves the balance. Returns whether any moved.
    fn even_out(&mut self, assigned: &[PartitionKey]) -> bool {
        let (mut any, mut balanced) = (false, self.is_balanced());
        loop {
            let mut moved = false;
            for partition in assigned {
                if balanced || self.moves >= MAX_MOVES {
                    return any;
                }
                let Some(to) = self.better_owner(partition) else {
                    continue;
                };
                self.move_partition(partition, &to);
                (any, moved) = (true, true);
                balanced = self.is_balanced();
            }
            if !moved {
                return any;
            }
        }
    }

    /// A member that should get the partition instead, if there is one.
    fn better_owner(&self, partition: &PartitionKey) -> Option<String> {
        let size = self.size(self.owners.get(partition)?);
        if let Some((former, _)) = self.former.get(partition)
            && self.plan.contains_key(former)
            && self.topics_of[former].contains(&partition.0)
            && size > self.size(former) + 1
        {
            return Some(former.clone());
        }
        let has_fewer = |id: &String| size > self.size(id) + 1;
        let any = self.consumers_of[&partition.0].iter().any(has_fewer);
        self.least_loaded_consumer(&partition.0).filter(|_| any)
    }

    fn move_partition(&mut self, partition: &PartitionKey, to: &str) {
        let from = self.owners[partition].clone();
        let partition = self.movements.partition_to_move(partition, &from, to);
        let from = self.owners[&partition].clone();
        if from == to {
            self.moves = MAX_MOVES;
            return;
        }
        self.moves += 1;
        self.movements.add(&partition, &from, to);
        if let Some(assigned) = self.plan.get_mut(&from) {
            self.sorted.remove(&(assigned.len(), from.clone()));
            assigned.retain(|other| *other != partition);
            self.sorted.insert((assigned.len(), from));
        }
        self.assign_to(partition, to.to_owned());
    }

    /// Whether no member could take a partition from one that has at least two more.
    fn is_balanced(&self) -> bool {
        let (Some(least), Some(most)) = (self.sorted.first(), self.sorted.last()) else {
            return true;
        };
        if least.0 + 1 >= most.0 {
            return true;
        }
        let mut most_of: BTreeMap<&str, usize> = BTreeMap::new();
        for (id, assigned) in &self.plan {
            for (topic, _) in assigned {
                let most = most_of.entry(topic.as_str()).or_default();
                *most = (*most).max(self.size(id));
            }
        }
        let could_have = |(size, id): &(usize, String)| {
            let has_more =
                |t: &String| most_of.get(t.as_str()).is_some_and(|most| size + 1 < *most);
            self.topics_of[id].iter().any(has_more)
        };
        !self.sorted.iter().any(could_have)
    }
}

/// Who owned what according to members that are not in the last generation.
fn former_owners(members: &[MemberSubscription]) -> BTreeMap<PartitionKey, (String, i32)> {
    let generation_of = |member: &MemberSubscription| member.generation.unwrap_or(NO_GENERATION);
    let last = members
        .iter()
        .map(generation_of)
        .max()
        .unwrap_or(NO_GENERATION);
    let mut former: BTreeMap<PartitionKey, (String, i32)> = BTreeMap::new();
    for member in members.iter().filter(|member| generation_of(member) < last) {
        for partition in &member.owned {
            if former
                .get(partition)
                .is_none_or(|(_, generation)| generation_of(member) > *generation)
            {
                former.insert(
                    partition.clone(),
                    (member.id.clone(), generation_of(member)),
                );
            }
        }
    }
    former
}
