//! Plans the consumer groups of a run: their members, their assignors, and when members leave or crash.
//!
//! It uses a separate random stream, so the rest of a seed's schedule does not change.

use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use crate::rng::stream;
use crate::schedule::{ScheduledFault, SimFault, SimMemberPlan, SimSchedule};

/// The assignors to choose from, by Kafka's names.
const ASSIGNORS: &[&str] = &[
    "range",
    "roundrobin",
    "sticky",
    "cooperative-sticky",
    CONSUMER,
    CONSUMER,
];
/// The assignors of the classic protocol.
const CLASSIC: &[&str] = &["range", "roundrobin", "sticky", "cooperative-sticky"];
/// KIP-848: the coordinator assigns.
const CONSUMER: &str = "consumer";
/// The commit policies, as schedules spell them.
const COMMITS: &[&str] = &["before", "after", "interval"];
/// Members of one group, at most.
const MAX_MEMBERS: u32 = 4;

/// Adds groups to `of_eight` out of eight schedules.
pub(crate) fn plan(schedule: &mut SimSchedule, of_eight: u32, first_fault_ms: i64, last_ms: i64) {
    let rng = &mut stream(schedule.seed, 7);
    if rng.random_range(0..8) >= of_eight {
        return;
    }
    for group in 0..rng.random_range(1..=2) {
        let assignor = *ASSIGNORS.choose(rng).expect("not empty");
        let session_timeout_ms = *[500, 1_500, 6_000].choose(rng).expect("not empty");
        let max_poll_interval_ms = *[500, 3_000, 300_000].choose(rng).expect("not empty");
        for _ in 0..rng.random_range(1..=MAX_MEMBERS) {
            schedule.members.push(SimMemberPlan {
                group,
                assignor: assignor.to_owned(),
                session_timeout_ms,
                max_poll_interval_ms,
                commits: COMMITS.choose(rng).expect("not empty").to_string(),
                records: *[1, 10, 500].choose(rng).expect("not empty"),
                slow_ms: *[0, 0, 20, 400].choose(rng).expect("not empty"),
                is_static: rng.random_ratio(1, 4),
                client_id: None,
                starts_at_end: false,
            });
        }
    }
    mix_protocols(schedule);
    schedule.settings.extend(settings(rng));
    let mut at_ms = first_fault_ms;
    loop {
        at_ms += rng.random_range(1..4_000);
        if at_ms >= last_ms {
            break;
        }
        let member = rng.random_range(0..schedule.members.len());
        let fault = SimFault::Member {
            member: u32::try_from(member).unwrap_or(0),
            leaves: rng.random(),
        };
        schedule.faults.push(ScheduledFault { at_ms, fault });
    }
    schedule.faults.sort_by_key(|planned| planned.at_ms);
}

/// In some schedules, mixes classic and KIP-848 members in one group, which then converts back and forth as they come
/// and go. A separate stream keeps the rest of the seed's schedule unchanged.
fn mix_protocols(schedule: &mut SimSchedule) {
    let rng = &mut stream(schedule.seed, 8);
    if !rng.random_ratio(1, 3) {
        return;
    }
    let classic = *CLASSIC.choose(rng).expect("not empty");
    for member in &mut schedule.members {
        let assignor = if rng.random() { classic } else { CONSUMER };
        assignor.clone_into(&mut member.assignor);
    }
}

/// Uses few `__consumer_offsets` partitions, so that each is busy, and sessions short enough for a run.
pub(crate) fn settings(rng: &mut SmallRng) -> Vec<(String, String)> {
    let partitions = rng.random_range(1..=3);
    let delay_ms = *[0, 0, 300].choose(rng).expect("not empty");
    [
        ("offsets.topic.num.partitions", partitions),
        ("group.min.session.timeout.ms", 100),
        ("group.initial.rebalance.delay.ms", delay_ms),
        ("group.consumer.min.session.timeout.ms", 100),
        ("group.consumer.min.heartbeat.interval.ms", 50),
        ("group.consumer.session.timeout.ms", 1_500),
        ("group.consumer.heartbeat.interval.ms", 150),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_string()))
    .to_vec()
}
