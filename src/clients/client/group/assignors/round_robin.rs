//! `roundrobin`: assigns the partitions of all topics to the members in turn (Kafka's `RoundRobinAssignor`).

use std::collections::BTreeMap;

use super::{AssignmentPlan, MemberSubscription, by_instance_then_id, empty_plan, partitions};

pub(super) fn assign(
    topics: &BTreeMap<String, i32>,
    members: &[MemberSubscription],
) -> AssignmentPlan {
    let mut plan = empty_plan(members);
    let mut sorted: Vec<&MemberSubscription> = members.iter().collect();
    sorted.sort_by(|a, b| by_instance_then_id(a, b));
    let mut turn = 0;
    for (topic, count) in topics {
        if !sorted.iter().any(|m| m.topics.contains(topic)) {
            continue;
        }
        for partition in partitions(topic, *count) {
            while !sorted[turn % sorted.len()].topics.contains(topic) {
                turn += 1;
            }
            let consumer = sorted[turn % sorted.len()];
            plan.entry(consumer.id.clone()).or_default().push(partition);
            turn += 1;
        }
    }
    plan
}
