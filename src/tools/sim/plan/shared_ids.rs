//! Plans consumers that brokers cannot easily tell apart: members with one client id, consumers without a group that use
//! a member's id, and members that pass over what their predecessors have fetched ahead.

use std::collections::BTreeSet;

use rand::RngExt as _;

use crate::rng::stream;
use crate::schedule::{SimConsumerPlan, SimOutsiderPlan, SimSchedule};

pub(crate) const PROFILE: &str = "shared-ids";
const PURPOSE: u64 = 920;

pub(crate) fn plan(schedule: &mut SimSchedule) {
    let rng = &mut stream(schedule.seed, PURPOSE);
    for group in BTreeSet::from_iter(schedule.members.iter().map(|member| member.group)) {
        let (ids, has_outsider) = (rng.random_range(1..=3), rng.random_ratio(2, 3));
        let members = schedule
            .members
            .iter_mut()
            .filter(|member| member.group == group);
        for (index, member) in members.enumerate() {
            member.client_id = Some(format!("app-{group}-{}", index % ids));
            member.starts_at_end = !has_outsider && rng.random_ratio(1, 3);
            // A slow member has fetched far more than it has committed.
            if rng.random() {
                (member.records, member.slow_ms) = (10, 400);
            }
        }

        if has_outsider {
            let outsider = SimOutsiderPlan {
                client_id: format!("app-{group}-0"),
                group,
                at_ms: rng.random_range(0..schedule.length_ms / 2),
            };
            schedule.readers.push(SimConsumerPlan {
                outsider: Some(outsider),
                ..super::plan_consumer(rng)
            });
        }
    }
}
