//! Plans the transactions of a run: their producers, how they end, and the `read_committed` consumers.
//!
//! It uses a separate random stream, so the rest of a seed's schedule does not change.

use klar_model::Durability;
use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use crate::clients::transformer::SESSION_MS;
use crate::plan::members;
use crate::rng::stream;
use crate::schedule::{SimConsumerPlan, SimFault, SimSchedule, SimTxnProducerPlan};

/// The most transactional producers, not counting those that transform records.
const MAX_PRODUCERS: u32 = 3;
/// Members of the group that transforms, at most.
const MAX_MEMBERS: u32 = 3;
/// The id of this module's random stream.
const PURPOSE: u64 = 10;
/// The assignors for the transforming group, as schedules spell them.
const ASSIGNORS: &[&str] = &["range", "cooperative-sticky", "consumer"];

/// Adds transactions to `of_eight` out of eight schedules.
pub(crate) fn plan(schedule: &mut SimSchedule, of_eight: u32) {
    let rng = &mut stream(schedule.seed, PURPOSE);
    let topics = u32::try_from(schedule.topics.len()).unwrap_or(0);
    let writable = (0..topics).any(|topic| !schedule.compacts(topic));
    if rng.random_range(0..8) >= of_eight || !writable {
        return;
    }
    let writers = rng.random_range(1..=MAX_PRODUCERS);
    for id in 0..writers {
        // Now and then two share an id, and fence each other.
        let id = if rng.random_ratio(1, 8) { 0 } else { id };
        let writer = plan_txn_producer(rng, id);
        schedule.transactors.push(writer);
    }
    // What they write goes to the first topic, too: the others may be deleted.
    if rng.random_ratio(2, 3) && !schedule.compacts(0) {
        let assignor = *ASSIGNORS.choose(rng).expect("not empty");
        for member in 0..rng.random_range(1..=MAX_MEMBERS) {
            let mut one = plan_txn_producer(rng, MAX_PRODUCERS + member);
            one.transforms = Some(0);
            assignor.clone_into(&mut one.assignor);
            schedule.transactors.push(one);
        }
        if schedule.members.is_empty() {
            schedule.settings.extend(members::settings(rng));
        }
    }
    schedule.readers.push(SimConsumerPlan {
        max_wait_ms: *[50, 200, 500].choose(rng).expect("not empty"),
        partition_max_bytes: *[300, 1_000, 1 << 20].choose(rng).expect("not empty"),
        request_timeout_ms: 1_000,
        read_committed: true,
        outsider: None,
    });
    let transforms = schedule
        .transactors
        .iter()
        .any(|one| one.transforms.is_some());
    schedule.settings.extend(settings(rng, transforms));
    // Without a sync before each response, a power loss destroys epochs and decisions that partitions have already
    // acted on. Transactions guarantee nothing then (docs/guides/transactions.md).
    if schedule
        .faults
        .iter()
        .any(|one| matches!(one.fault, SimFault::PowerLoss { .. }))
    {
        schedule.durability = Durability::Batch;
    }
    schedule.late_ends = *[0, 5, 25].choose(rng).expect("not empty");
}

/// Uses few `__transaction_state` partitions, so that each is busy. In some runs, unused ids expire quickly.
fn settings(rng: &mut SmallRng, transforms: bool) -> Vec<(String, String)> {
    let mut settings = Vec::new();
    let mut set = |name: &str, value: i32| settings.push((name.to_owned(), value.to_string()));
    let partitions = rng.random_range(1..=3);
    set("transaction.state.log.num.partitions", partitions);
    if rng.random_ratio(1, 3) {
        // A member whose id has expired is replaced, and its partitions go to the next idle member a session later. If
        // ids expired before each member had its turn, the members would be replaced for ever.
        let round_ms = (MAX_MEMBERS.cast_signed() + 2) * SESSION_MS;
        let expiration_ms = if transforms { round_ms } else { 600 };
        set("transactional.id.expiration.ms", expiration_ms);
        let every = "transaction.remove.expired.transaction.cleanup.interval.ms";
        set(every, 200);
    }
    settings
}

fn plan_txn_producer(rng: &mut SmallRng, id: u32) -> SimTxnProducerPlan {
    SimTxnProducerPlan {
        id,
        timeout_ms: *[700, 3_000, 10_000].choose(rng).expect("not empty"),
        records: (1, *[1, 5, 20].choose(rng).expect("not empty")),
        open_ms: (0, *[10, 100, 500].choose(rng).expect("not empty")),
        pause_ms: (0, *[50, 500].choose(rng).expect("not empty")),
        aborted: *[5, 30].choose(rng).expect("not empty"),
        late: *[0, 0, 10].choose(rng).expect("not empty"),
        crashed: *[0, 10].choose(rng).expect("not empty"),
        // With a shorter timeout, no coordinator would respond in time while followers are slow.
        request_timeout_ms: *[1_000, 5_000].choose(rng).expect("not empty"),
        delivery_timeout_ms: *[1_500, 10_000].choose(rng).expect("not empty"),
        transforms: None,
        assignor: ASSIGNORS[0].to_owned(),
    }
}
