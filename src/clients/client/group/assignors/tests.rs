//! Tests the assignors against results from Kafka's documentation and tests, and against their guarantees.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

fn subscriber(id: &str, topics: &[&str]) -> MemberSubscription {
    MemberSubscription {
        id: id.to_owned(),
        topics: topics.iter().map(|t| (*t).to_owned()).collect(),
        ..MemberSubscription::default()
    }
}

fn counts(topics: &[(&str, i32)]) -> BTreeMap<String, i32> {
    topics.iter().map(|(t, n)| ((*t).to_owned(), *n)).collect()
}

/// Formats a plan as `a: t0 t1` for every member, with sorted partitions.
fn text(plan: &AssignmentPlan) -> String {
    let line = |(id, places): (&String, &Vec<PartitionKey>)| {
        let mut sorted = places.clone();
        sorted.sort();
        let names = sorted.iter().map(|(topic, p)| format!(" {topic}{p}"));
        format!("{id}:{}", names.collect::<String>())
    };
    plan.iter().map(line).collect::<Vec<_>>().join(", ")
}

fn check(
    assignor: PartitionAssignor,
    topics: &[(&str, i32)],
    members: &[MemberSubscription],
    expected: &str,
) {
    let plan = assignor.assign(&counts(topics), members);
    assert_eq!(text(&plan), expected, "{assignor:?} {topics:?}");
}

/// The members as they are after a plan, ready for the next.
fn after(
    plan: &AssignmentPlan,
    members: &[MemberSubscription],
    generation: i32,
) -> Vec<MemberSubscription> {
    let next = |m: &MemberSubscription| MemberSubscription {
        owned: plan[&m.id].clone(),
        generation: Some(generation),
        ..m.clone()
    };
    members.iter().map(next).collect()
}

#[test]
fn range_assigns_contiguous_partitions_of_each_topic() {
    let both = [subscriber("c0", &["t", "u"]), subscriber("c1", &["t", "u"])];
    let range = PartitionAssignor::Range;
    check(
        range,
        &[("t", 3), ("u", 3)],
        &both,
        "c0: t0 t1 u0 u1, c1: t2 u2",
    );
    check(range, &[("t", 2), ("u", 1)], &both, "c0: t0 u0, c1: t1");
    check(range, &[], &both, "c0:, c1:");
    let mixed = [
        subscriber("c0", &["t"]),
        subscriber("c1", &["t", "u"]),
        subscriber("c2", &["t"]),
    ];
    check(
        range,
        &[("t", 3), ("u", 2)],
        &mixed,
        "c0: t0, c1: t1 u0 u1, c2: t2",
    );
    let three = ["c2", "c0", "c1"].map(|id| subscriber(id, &["t"]));
    check(
        range,
        &[("t", 7)],
        &three,
        "c0: t0 t1 t2, c1: t3 t4, c2: t5 t6",
    );
}

#[test]
fn round_robin_continues_across_topics() {
    let both = [subscriber("c0", &["t", "u"]), subscriber("c1", &["t", "u"])];
    let round = PartitionAssignor::RoundRobin;
    check(
        round,
        &[("t", 3), ("u", 3)],
        &both,
        "c0: t0 t2 u1, c1: t1 u0 u2",
    );
    // From the documentation of Kafka's class.
    let mixed = [
        subscriber("c0", &["t0-"]),
        subscriber("c1", &["t0-", "t1-"]),
        subscriber("c2", &["t0-", "t1-", "t2-"]),
    ];
    let topics = [("t0-", 1), ("t1-", 2), ("t2-", 3)];
    check(
        round,
        &topics,
        &mixed,
        "c0: t0-0, c1: t1-0, c2: t1-1 t2-0 t2-1 t2-2",
    );
}

/// KIP-345: the order is that of the instance ids, so new member ids change nothing.
#[test]
fn static_members_are_ordered_by_instance_id() {
    for ids in [["a", "b", "c"], ["z", "b", "a"]] {
        let mut members = ids.map(|id| subscriber(id, &["t"]));
        members[0].instance_id = Some("i1".to_owned());
        members[1].instance_id = Some("i2".to_owned());
        for assignor in [PartitionAssignor::Range, PartitionAssignor::RoundRobin] {
            let plan = assignor.assign(&counts(&[("t", 3)]), &members);
            for (n, id) in ids.iter().enumerate() {
                assert_eq!(plan[*id], [("t".to_owned(), PartitionIndex(n as i32))]);
            }
        }
    }
}

/// The examples from the documentation of Kafka's class.
#[test]
fn sticky_keeps_what_it_can() {
    let topics = [("t0-", 2), ("t1-", 2), ("t2-", 2), ("t3-", 2)];
    let all: Vec<&str> = topics.iter().map(|t| t.0).collect();
    let members = ["c0", "c1", "c2"].map(|id| subscriber(id, &all));
    let first = "c0: t0-0 t1-1 t3-0, c1: t0-1 t2-0 t3-1, c2: t1-0 t2-1";
    check(PartitionAssignor::Sticky, &topics, &members, first);
    let plan = PartitionAssignor::Sticky.assign(&counts(&topics), &members);
    let mut rest = after(&plan, &members, 1);
    rest.remove(1);
    // The documentation gives t2-0 to c0. Since KIP-881, the class assigns free partitions round-robin to members below
    // their quota.
    let second = "c0: t0-0 t0-1 t1-1 t3-0, c2: t1-0 t2-0 t2-1 t3-1";
    let plan = PartitionAssignor::Sticky.assign(&counts(&topics), &rest);
    for member in &rest {
        assert!(
            member
                .owned
                .iter()
                .all(|place| plan[&member.id].contains(place))
        );
        assert_eq!(plan[&member.id].len(), 4);
    }
    assert_eq!(text(&plan), second);

    let topics = [("t0-", 1), ("t1-", 2), ("t2-", 3)];
    let mixed = [
        subscriber("c0", &["t0-"]),
        subscriber("c1", &["t0-", "t1-"]),
        subscriber("c2", &["t0-", "t1-", "t2-"]),
    ];
    check(
        PartitionAssignor::Sticky,
        &topics,
        &mixed,
        "c0: t0-0, c1: t1-0 t1-1, c2: t2-0 t2-1 t2-2",
    );
    let plan = PartitionAssignor::Sticky.assign(&counts(&topics), &mixed);
    let rest = &after(&plan, &mixed, 1)[1..];
    check(
        PartitionAssignor::Sticky,
        &topics,
        rest,
        "c1: t0-0 t1-0 t1-1, c2: t2-0 t2-1 t2-2",
    );
}

/// KIP-429: a partition that changes owner is unassigned in between.
#[test]
fn cooperative_sticky_revokes_before_it_assigns() {
    let topics = [("t", 4)];
    let mut members = vec![subscriber("a", &["t"])];
    let cooperative = PartitionAssignor::CooperativeSticky;
    let plan = cooperative.assign(&counts(&topics), &members);
    members = after(&plan, &members, 1);
    members.push(subscriber("b", &["t"]));
    check(cooperative, &topics, &members, "a: t0 t1, b:");
    let plan = cooperative.assign(&counts(&topics), &members);
    members = after(&plan, &members, 2);
    check(cooperative, &topics, &members, "a: t0 t1, b: t2 t3");
}

/// The claim of the later generation wins. If two claims have the same generation, neither does.
#[test]
fn claims_of_an_old_generation_are_ignored() {
    let own = |id: &str, generation: i32, partitions: &[i32]| MemberSubscription {
        owned: partitions
            .iter()
            .map(|p| ("t".to_owned(), PartitionIndex(*p)))
            .collect(),
        generation: Some(generation),
        ..subscriber(id, &["t"])
    };
    let members = [own("a", 3, &[0, 1]), own("b", 2, &[0, 1, 2, 3])];
    check(
        PartitionAssignor::Sticky,
        &[("t", 4)],
        &members,
        "a: t0 t1, b: t2 t3",
    );
    let members = [
        own("a", 2, &[0, 1]),
        own("b", 2, &[1, 2]),
        own("c", 2, &[9, -1]),
    ];
    let plan = PartitionAssignor::CooperativeSticky.assign(&counts(&[("t", 3)]), &members);
    assert_eq!(text(&plan), "a: t0, b: t2, c:");
}

fn assert_each_partition_assigned_once(topics: &BTreeMap<String, i32>, plan: &AssignmentPlan) {
    let mut seen = BTreeSet::new();
    for place in plan.values().flatten() {
        assert!(seen.insert(place.clone()), "{place:?} has two owners");
    }
    let all = topics.iter().flat_map(|(t, n)| partitions(t, *n));
    assert_eq!(seen, all.collect());
}

fn spread(plan: &AssignmentPlan) -> usize {
    let sizes = || plan.values().map(Vec::len);
    sizes().max().unwrap() - sizes().min().unwrap()
}

const TOPICS: [&str; 3] = ["t", "u", "v"];

fn everybody(members: usize) -> Vec<MemberSubscription> {
    (0..members)
        .map(|n| subscriber(&format!("m{n:02}"), &TOPICS))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn equal_subscriptions_are_balanced(
        members in 1_usize..9,
        sizes in proptest::collection::vec(0_i32..12, 3),
    ) {
        let topics: BTreeMap<String, i32> = counts(&[(TOPICS[0], sizes[0]), (TOPICS[1], sizes[1]), (TOPICS[2], sizes[2])]);
        let members = everybody(members);
        for assignor in [PartitionAssignor::RoundRobin, PartitionAssignor::Sticky, PartitionAssignor::CooperativeSticky] {
            let plan = assignor.assign(&topics, &members);
            assert_each_partition_assigned_once(&topics, &plan);
            prop_assert!(spread(&plan) <= 1);
        }
        assert_each_partition_assigned_once(&topics, &PartitionAssignor::Range.assign(&topics, &members));
    }

    /// Remaining members keep everything when one leaves, and lose no more than necessary when one joins.
    #[test]
    fn sticky_moves_no_more_than_it_must(
        members in 2_usize..8,
        gone in 0_usize..8,
        sizes in proptest::collection::vec(0_i32..12, 3),
    ) {
        let topics: BTreeMap<String, i32> = counts(&[(TOPICS[0], sizes[0]), (TOPICS[1], sizes[1]), (TOPICS[2], sizes[2])]);
        let members = everybody(members);
        let plan = PartitionAssignor::Sticky.assign(&topics, &members);
        let mut left = after(&plan, &members, 1);
        left.remove(gone % members.len());
        let plan = PartitionAssignor::Sticky.assign(&topics, &left);
        assert_each_partition_assigned_once(&topics, &plan);
        prop_assert!(spread(&plan) <= 1);
        for member in &left {
            prop_assert!(member.owned.iter().all(|place| plan[&member.id].contains(place)));
        }
        let mut joined = after(&plan, &left, 2);
        joined.push(subscriber("new", &TOPICS));
        let plan = PartitionAssignor::Sticky.assign(&topics, &joined);
        assert_each_partition_assigned_once(&topics, &plan);
        prop_assert!(spread(&plan) <= 1);
        let moved = joined.iter().flat_map(|m| m.owned.iter().filter(|p| !plan[&m.id].contains(p)));
        prop_assert_eq!(moved.count(), plan["new"].len());
    }

    /// For any subscriptions and claims, each subscribed partition has exactly one owner, which subscribes to it.
    #[test]
    fn any_subscriptions_and_claims(
        reads in proptest::collection::vec(0_u8..8, 1..7),
        claims in proptest::collection::vec((0_usize..7, 0_usize..3, -1_i32..9), 0..30),
        generations in proptest::collection::vec(proptest::option::of(-1_i32..4), 7),
        sizes in proptest::collection::vec(0_i32..8, 3),
    ) {
        let mut members: Vec<MemberSubscription> = Vec::new();
        for (n, reads) in reads.iter().enumerate() {
            let topics: Vec<&str> = (0..3).filter(|t| reads >> t & 1 == 1).map(|t| TOPICS[t]).collect();
            members.push(MemberSubscription { generation: generations[n], ..subscriber(&format!("m{n}"), &topics) });
        }
        for (n, topic, index) in claims {
            let count = members.len();
            members[n % count].owned.push((TOPICS[topic].to_owned(), PartitionIndex(index)));
        }
        let read: BTreeSet<&String> = members.iter().flat_map(|m| &m.topics).collect();
        let topics: BTreeMap<String, i32> = TOPICS.iter().zip(sizes)
            .map(|(t, n)| ((*t).to_owned(), n)).filter(|(t, _)| read.contains(t)).collect();
        for assignor in [PartitionAssignor::Range, PartitionAssignor::RoundRobin, PartitionAssignor::Sticky] {
            let plan = assignor.assign(&topics, &members);
            assert_each_partition_assigned_once(&topics, &plan);
            for member in &members {
                prop_assert!(plan[&member.id].iter().all(|(topic, _)| member.topics.contains(topic)));
            }
        }
        // A partition that changes owner is unassigned at first. Once it is revoked, everything is assigned.
        let plan = PartitionAssignor::CooperativeSticky.assign(&topics, &members);
        let owned: Vec<&PartitionKey> = plan.values().flatten().collect();
        prop_assert_eq!(owned.iter().collect::<BTreeSet<_>>().len(), owned.len());
        let mut plan = plan;
        for generation in 5..10 {
            let next = after(&plan, &members, generation);
            plan = PartitionAssignor::CooperativeSticky.assign(&topics, &next);
        }
        assert_each_partition_assigned_once(&topics, &plan);
    }
}
