//! The assignor `range`: each member gets consecutive partitions of each topic it subscribes to.
//!
//! Members have a fixed order, static ones first by instance id, so a member that restarts under another member id gets
//! the same partitions. Racks are ignored.

use std::collections::BTreeMap;

use klar_base::ids::TopicId;

use super::super::partitions::PartitionSet;
use super::AssignorMember;

pub(super) fn assign(
    members: &[AssignorMember],
    topics: &BTreeMap<TopicId, i32>,
) -> Vec<PartitionSet> {
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|at| {
        let member = &members[*at];
        (member.instance.is_none(), member.instance, member.id)
    });
    let mut assigned = vec![PartitionSet::default(); members.len()];
    for (topic, partitions) in topics {
        let subscribes = |at: &&usize| members[**at].topics.contains(topic);
        let subscribers: Vec<usize> = order.iter().filter(subscribes).copied().collect();
        let Ok(count) = i32::try_from(subscribers.len()) else {
            continue;
        };
        if count == 0 {
            continue;
        }
        let (each, mut extra) = (partitions / count, partitions % count);
        let mut next = 0;
        for at in subscribers {
            let end = next + each + i32::from(extra > 0);
            extra -= 1;
            for index in next..end {
                assigned[at].insert(*topic, index);
            }
            next = end;
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const A: TopicId = TopicId([1; 16]);
    const B: TopicId = TopicId([2; 16]);

    #[test]
    fn topics_with_as_many_partitions_are_split_alike_and_static_members_come_first() {
        let none = PartitionSet::default();
        let member = |id, instance| AssignorMember {
            id,
            instance,
            topics: BTreeSet::from([A, B]),
            previous_target: &none,
        };
        let members = [
            member("a", None),
            member("z", Some("one")),
            member("b", None),
        ];
        let topics = BTreeMap::from([(A, 4), (B, 4)]);
        let assigned = assign(&members, &topics);
        let both = |indexes: &[i32]| -> PartitionSet {
            let one = |index: &i32| [(A, *index), (B, *index)];
            indexes.iter().flat_map(one).collect()
        };
        assert_eq!(assigned, [both(&[2]), both(&[0, 1]), both(&[3])]);
    }

    #[test]
    fn unsubscribed_and_surplus_members_get_no_partitions() {
        let none = PartitionSet::default();
        let member = |id, topics: &[TopicId]| AssignorMember {
            id,
            instance: None,
            topics: topics.iter().copied().collect(),
            previous_target: &none,
        };
        let members = [member("a", &[A]), member("b", &[A, B]), member("c", &[A])];
        let topics = BTreeMap::from([(A, 2), (B, 1)]);
        let assigned = assign(&members, &topics);
        let wanted: [PartitionSet; 3] = [
            [(A, 0)].into_iter().collect(),
            [(A, 1), (B, 0)].into_iter().collect(),
            PartitionSet::default(),
        ];
        assert_eq!(assigned, wanted);
    }
}
