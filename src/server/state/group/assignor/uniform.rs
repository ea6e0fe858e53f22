//! The assignor `uniform`: the same number of partitions for every member, with as few moves as possible.
//!
//! Members keep the partitions that they still subscribe to. The rest go to the member with the fewest. Then single
//! partitions move from the member with the most to the one with the fewest while that improves the balance. With equal
//! subscriptions, members differ by at most one partition. Otherwise no single move would improve the balance. Racks
//! are ignored.

use std::collections::BTreeMap;

use klar_base::ids::TopicId;

use super::super::partitions::PartitionSet;
use super::AssignorMember;

/// Rounds of moves, each of at most one partition of every topic: a limit no even assignment comes near.
const MAX_ROUNDS: usize = 1_000_000;

pub(super) fn assign(
    members: &[AssignorMember],
    topics: &BTreeMap<TopicId, i32>,
) -> Vec<PartitionSet> {
    let subscribers: BTreeMap<TopicId, Vec<usize>> = topics
        .keys()
        .map(|topic| (*topic, subscribers_of(members, *topic)))
        .collect();
    let (mut assigned, taken) = retained_assignments(members, topics);
    let mut counts: Vec<usize> = assigned.iter().map(PartitionSet::len).collect();
    for (topic, partitions) in topics {
        for index in 0..*partitions {
            if taken.contains(*topic, index) {
                continue;
            }
            if let Some(at) = least_loaded(&subscribers[topic], &counts) {
                assigned[at].insert(*topic, index);
                counts[at] += 1;
            }
        }
    }
    for _ in 0..MAX_ROUNDS {
        let mut moved = false;
        for (topic, subscribers) in &subscribers {
            moved |= even_out(*topic, subscribers, &mut assigned, &mut counts);
        }
        if !moved {
            break;
        }
    }
    assigned
}

fn subscribers_of(members: &[AssignorMember], topic: TopicId) -> Vec<usize> {
    let all = members.iter().enumerate();
    let those = all.filter(|(_, member)| member.topics.contains(&topic));
    those.map(|(at, _)| at).collect()
}

/// The partitions that each member keeps from its previous target, and their union.
fn retained_assignments(
    members: &[AssignorMember],
    topics: &BTreeMap<TopicId, i32>,
) -> (Vec<PartitionSet>, PartitionSet) {
    let mut taken = PartitionSet::default();
    let mut assigned = Vec::with_capacity(members.len());
    for member in members {
        let mut keeps = PartitionSet::default();
        for (topic, index) in member.previous_target.iter() {
            let there = topics.get(&topic).is_some_and(|count| index < *count);
            if there && member.topics.contains(&topic) && !taken.contains(topic, index) {
                keeps.insert(topic, index);
                taken.insert(topic, index);
            }
        }
        assigned.push(keeps);
    }
    (assigned, taken)
}

fn least_loaded(subscribers: &[usize], counts: &[usize]) -> Option<usize> {
    subscribers.iter().copied().min_by_key(|at| counts[*at])
}

/// Moves one partition of a topic from the most to the least loaded member, if that improves the balance.
fn even_out(
    topic: TopicId,
    subscribers: &[usize],
    assigned: &mut [PartitionSet],
    counts: &mut [usize],
) -> bool {
    let holders = subscribers.iter().copied();
    let holders = holders.filter(|at| assigned[*at].for_topic(topic).is_some());
    let (Some(from), Some(to)) = (
        holders.max_by_key(|at| counts[*at]),
        least_loaded(subscribers, counts),
    ) else {
        return false;
    };
    if counts[from] < counts[to] + 2 {
        return false;
    }
    let Some(index) = assigned[from]
        .for_topic(topic)
        .and_then(|held| held.last().copied())
    else {
        return false;
    };
    assigned[from].remove(topic, index);
    assigned[to].insert(topic, index);
    counts[from] -= 1;
    counts[to] += 1;
    true
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn topic(number: u8) -> TopicId {
        TopicId([number; 16])
    }

    /// Assigns to members that each subscribe to some topics, after what each had.
    fn share(
        subscriptions: &[&[u8]],
        before: &[PartitionSet],
        topics: &[(u8, i32)],
    ) -> Vec<PartitionSet> {
        let ids: Vec<String> = (0..subscriptions.len())
            .map(|at| format!("m{at}"))
            .collect();
        let nothing = PartitionSet::default();
        let member = |(at, topics): (usize, &&[u8])| AssignorMember {
            id: &ids[at],
            instance: None,
            topics: topics.iter().copied().map(topic).collect(),
            previous_target: before.get(at).unwrap_or(&nothing),
        };
        let members: Vec<AssignorMember> = subscriptions.iter().enumerate().map(member).collect();
        let topics = topics.iter().map(|(id, count)| (topic(*id), *count));
        let topics: BTreeMap<TopicId, i32> = topics.collect();
        let assigned = assign(&members, &topics);
        let mut seen = BTreeSet::new();
        for (member, assigned) in members.iter().zip(&assigned) {
            for (topic, index) in assigned.iter() {
                assert!(member.topics.contains(&topic) && index < topics[&topic]);
                assert!(seen.insert((topic, index)), "two have {topic} {index}");
            }
        }
        let read = |topic: &TopicId| members.iter().any(|m| m.topics.contains(topic));
        let there = topics.iter().filter(|(topic, _)| read(topic));
        let there: i32 = there.map(|(_, count)| count).sum();
        assert_eq!(
            seen.len(),
            usize::try_from(there).unwrap(),
            "nobody has some"
        );
        assigned
    }

    fn counts(assigned: &[PartitionSet]) -> Vec<usize> {
        assigned.iter().map(PartitionSet::len).collect()
    }

    /// The number of partitions that changed their owner.
    fn moved(before: &[PartitionSet], after: &[PartitionSet]) -> usize {
        let pairs = before.iter().zip(after);
        pairs
            .map(|(before, after)| before.difference(after).len())
            .sum()
    }

    #[test]
    fn equal_subscriptions_are_balanced_with_the_fewest_moves() {
        for (partitions, members) in [(1, 3), (7, 2), (12, 5), (5, 5), (100, 7)] {
            let topics = [(1, partitions), (2, partitions + 3)];
            let all: Vec<&[u8]> = vec![&[1, 2]; members];
            let first = share(&all, &[], &topics);
            let even = |assigned: &[PartitionSet]| {
                let counts = counts(assigned);
                let (least, most) = (counts.iter().min(), counts.iter().max());
                most.unwrap() - least.unwrap() <= 1
            };
            assert!(even(&first));
            assert_eq!(share(&all, &first, &topics), first, "nothing changed");
            // One more: it gets its share and nothing else moves.
            let mut more = all.clone();
            more.push(&[1, 2]);
            let second = share(&more, &first, &topics);
            assert!(even(&second));
            assert_eq!(moved(&first, &second), second[members].len());
            // One less: only what it had moves.
            let fewer = share(&all[1..], &first[1..], &topics);
            assert!(members == 1 || even(&fewer));
            assert_eq!(moved(&first[1..], &fewer), 0);
        }
    }

    #[test]
    fn where_subscriptions_differ_everybody_gets_what_the_others_cannot_read() {
        let topics = [(1, 6), (2, 2)];
        let both_and_one = share(&[&[1], &[1, 2], &[2]], &[], &topics);
        assert_eq!(counts(&both_and_one), [3, 3, 2]);
        let crowded = share(&[&[1], &[1], &[1, 2]], &[], &topics);
        assert_eq!(counts(&crowded), [3, 2, 3]);
        assert!(crowded[2].contains(topic(2), 0) && crowded[2].contains(topic(2), 1));
        let nobody = share(&[&[]], &[], &topics);
        assert_eq!(counts(&nobody), [0]);
    }

    #[test]
    fn deleted_and_unsubscribed_partitions_are_not_retained() {
        let before: Vec<PartitionSet> = vec![
            [(topic(1), 0), (topic(1), 9), (topic(2), 0)]
                .into_iter()
                .collect(),
            [(topic(1), 0), (topic(1), 1)].into_iter().collect(),
        ];
        let after = share(&[&[1], &[1]], &before, &[(1, 2)]);
        assert_eq!(counts(&after), [1, 1]);
        assert!(after[0].contains(topic(1), 0) && after[1].contains(topic(1), 1));
    }
}
