//! The `simple` assignor of share groups (KIP-932).
//!
//! Every partition gets the same number of members, and every member at least one partition. With more members than
//! partitions, members therefore share. A member keeps its partitions where the balance allows it. If subscriptions differ,
//! each topic is balanced separately.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use klar_base::ids::TopicId;

use super::AssignorMember;
use crate::group::partitions::PartitionSet;

/// Returns each member's target assignment, in the order of `members`.
pub fn assign_shared(members: &[AssignorMember], assignable: &PartitionSet) -> Vec<PartitionSet> {
    let mut targets = vec![PartitionSet::default(); members.len()];
    if members.windows(2).all(|two| two[0].topics == two[1].topics) {
        let everybody = (0..members.len()).collect();
        distribute(members, everybody, assignable.iter(), &mut targets);
        return targets;
    }
    for (topic, indexes) in assignable.topics() {
        let subscribers = (0..members.len()).filter(|at| members[*at].topics.contains(&topic));
        let partitions = indexes.iter().map(|index| (topic, *index));
        distribute(members, subscribers.collect(), partitions, &mut targets);
    }
    targets
}

/// Distributes partitions over `subscribers`, which are indexes into `members` and `targets`.
fn distribute(
    members: &[AssignorMember],
    subscribers: Vec<usize>,
    partitions: impl Iterator<Item = (TopicId, i32)>,
    targets: &mut [PartitionSet],
) {
    let mut vacancies: BTreeMap<(TopicId, i32), usize> = partitions.map(|key| (key, 0)).collect();
    if subscribers.is_empty() || vacancies.is_empty() {
        return;
    }
    let count = subscribers.len();
    let sharing = count.div_ceil(vacancies.len());
    let total = sharing * vacancies.len();
    vacancies.values_mut().for_each(|free| *free = sharing);
    let with_previous = subscribers.into_iter().map(|at| {
        let previous = members[at].previous_target.iter();
        let previous = previous.filter(|key| vacancies.contains_key(key));
        (at, previous.collect::<Vec<_>>())
    });
    let mut with_previous: Vec<_> = with_previous.collect();
    // Where the partitions do not divide evenly, the members that have the most keep one more.
    with_previous.sort_by_key(|(_, previous)| Reverse(previous.len()));
    let mut unfilled = Vec::new();
    for (rank, (at, previous)) in with_previous.into_iter().enumerate() {
        let mut wanted = total / count + usize::from(rank < total % count);
        for key in previous {
            if let Some(free) = vacancies.get_mut(&key)
                && *free > 0
                && wanted > 0
            {
                targets[at].insert(key.0, key.1);
                (*free, wanted) = (*free - 1, wanted - 1);
            }
        }
        unfilled.push((at, wanted));
    }
    for ((topic, index), mut free) in vacancies {
        // Serving the neediest first spreads each topic over the members.
        unfilled.sort_by_key(|(_, wanted)| Reverse(*wanted));
        for (at, wanted) in &mut unfilled {
            if free == 0 || *wanted == 0 {
                break;
            }
            if !targets[*at].contains(topic, index) {
                targets[*at].insert(topic, index);
                (free, *wanted) = (free - 1, *wanted - 1);
            }
        }
    }
}
