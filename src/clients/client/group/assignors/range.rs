//! `range`: every member gets a range of each topic, and the first members get one partition more (Kafka's
//! `RangeAssignor`).

use std::collections::BTreeMap;

use super::{AssignmentPlan, MemberSubscription, by_instance_then_id, empty_plan, partitions};

pub(super) fn assign(
    topics: &BTreeMap<String, i32>,
    members: &[MemberSubscription],
) -> AssignmentPlan {
    let mut plan = empty_plan(members);
    let mut sorted: Vec<&MemberSubscription> = members.iter().collect();
    sorted.sort_by(|a, b| by_instance_then_id(a, b));
    for (topic, count) in topics {
        let consumers: Vec<_> = sorted.iter().filter(|m| m.topics.contains(topic)).collect();
        if consumers.is_empty() {
            continue;
        }
        let count = usize::try_from(*count).unwrap_or(0);
        let (each, more) = (count / consumers.len(), count % consumers.len());
        let mut unassigned = partitions(topic, count as i32);
        for (at, consumer) in consumers.iter().enumerate() {
            let share = each + usize::from(at < more);
            plan.entry(consumer.id.clone())
                .or_default()
                .extend(unassigned.by_ref().take(share));
        }
    }
    plan
}
