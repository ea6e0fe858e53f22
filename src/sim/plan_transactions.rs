//! Transactions of a run: who writes in them, how they end, and who reads committed records only.
//!
//! They use a separate random stream, so the rest of a seed's schedule does not change.

use klar_inspect::Durability;
use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use super::dice::stream;
use super::plan_members;
use super::schedule::{Fault, ReaderPlan, Schedule, TransactorPlan};
use super::transforming::SESSION_MS;

/// Producers that write in transactions, at most, besides those that transform.
const MOST_WRITERS: u32 = 3;
/// Members of the group that transforms, at most.
const MOST_MEMBERS: u32 = 3;
/// Tells their stream of dice from others.
const PURPOSE: u64 = 10;
/// How the group that transforms agrees, as in schedules.
const ASSIGNORS: &[&str] = &["range", "cooperative-sticky", "consumer"];

/// Puts transactions into so many of eight schedules.
pub(super) fn plan(schedule: &mut Schedule, of_eight: u32) {
    let dice = &mut stream(schedule.seed, PURPOSE);
    let topics = u32::try_from(schedule.topics.len()).unwrap_or(0);
    let writable = (0..topics).any(|topic| !schedule.compacts(topic));
    if dice.random_range(0..8) >= of_eight || !writable {
        return;
    }
    let writers = dice.random_range(1..=MOST_WRITERS);
    for id in 0..writers {
        // Now and then two share an id, and fence each other.
        let id = if dice.random_ratio(1, 8) { 0 } else { id };
        let writer = transactor(dice, id);
        schedule.transactors.push(writer);
    }
    // What they write goes to the first topic, too: the others may be deleted.
    if dice.random_ratio(2, 3) && !schedule.compacts(0) {
        let assignor = *ASSIGNORS.choose(dice).expect("three of them");
        for member in 0..dice.random_range(1..=MOST_MEMBERS) {
            let mut one = transactor(dice, MOST_WRITERS + member);
            one.transforms = Some(0);
            assignor.clone_into(&mut one.assignor);
            schedule.transactors.push(one);
        }
        if schedule.members.is_empty() {
            schedule.settings.extend(plan_members::settings(dice));
        }
    }
    schedule.readers.push(ReaderPlan {
        max_wait_ms: *[50, 200, 500].choose(dice).expect("three of them"),
        partition_max_bytes: *[300, 1_000, 1 << 20].choose(dice).expect("three of them"),
        request_timeout_ms: 1_000,
        read_committed: true,
    });
    let transforms = schedule
        .transactors
        .iter()
        .any(|one| one.transforms.is_some());
    schedule.settings.extend(settings(dice, transforms));
    // Without a sync before each answer, a power loss takes epochs and decisions that partitions have already acted on.
    // Transactions promise nothing then (docs/transactions.md).
    if schedule
        .faults
        .iter()
        .any(|one| matches!(one.fault, Fault::PowerLoss { .. }))
    {
        schedule.durability = Durability::Batch;
    }
    schedule.late_ends = *[0, 5, 25].choose(dice).expect("three of them");
}

/// Few partitions of `__transaction_state`, so that they have much to do. In some runs ids that nobody uses expire soon.
fn settings(dice: &mut SmallRng, transforms: bool) -> Vec<(String, String)> {
    let mut settings = Vec::new();
    let mut set = |name: &str, value: i32| settings.push((name.to_owned(), value.to_string()));
    let partitions = dice.random_range(1..=3);
    set("transaction.state.log.num.partitions", partitions);
    if dice.random_ratio(1, 3) {
        // A member whose id has expired is replaced, and its partitions go to the next idle member a session later. If ids
        // expired before each member had its turn, the members would be replaced for ever.
        let round_ms = (MOST_MEMBERS.cast_signed() + 2) * SESSION_MS;
        let expiration_ms = if transforms { round_ms } else { 600 };
        set("transactional.id.expiration.ms", expiration_ms);
        let every = "transaction.remove.expired.transaction.cleanup.interval.ms";
        set(every, 200);
    }
    settings
}

fn transactor(dice: &mut SmallRng, id: u32) -> TransactorPlan {
    TransactorPlan {
        id,
        timeout_ms: *[700, 3_000, 10_000].choose(dice).expect("three of them"),
        records: (1, *[1, 5, 20].choose(dice).expect("three of them")),
        open_ms: (0, *[10, 100, 500].choose(dice).expect("three of them")),
        pause_ms: (0, *[50, 500].choose(dice).expect("two of them")),
        aborted: *[5, 30].choose(dice).expect("two of them"),
        late: *[0, 0, 10].choose(dice).expect("three of them"),
        crashed: *[0, 10].choose(dice).expect("two of them"),
        // Less, and no coordinator's answer comes in time while followers are slow.
        request_timeout_ms: *[1_000, 5_000].choose(dice).expect("two of them"),
        delivery_timeout_ms: *[1_500, 10_000].choose(dice).expect("two of them"),
        transforms: None,
        assignor: ASSIGNORS[0].to_owned(),
    }
}
