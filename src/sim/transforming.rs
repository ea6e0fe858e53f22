//! The member of a group that feeds a transactional producer: the producer commits its offsets.

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_client::{
    Assignor, CommitPolicy, GroupConfig, GroupConsumer, GroupEvent, GroupProtocol, OffsetReset,
    Start,
};
use klar_inspect::Isolation;

use super::clients::{Books, links_config};
use super::payload;
use super::schedule::{Schedule, TransactorPlan};

/// A batch may expand to this many bytes: far more than the lab writes.
const EXPANSION_BYTES: usize = 16 * 1024 * 1024;
/// Milliseconds without a sign after which a member is out of its group.
pub(super) const SESSION_MS: i32 = 1_500;
/// Milliseconds a transaction may keep a rebalance waiting.
const BUSY_MS: i32 = 5_000;
/// Records taken for one transaction, at most.
const RECORDS: usize = 20;

/// A piece of a partition that was read for a transaction.
#[derive(Debug, Clone)]
pub(super) struct Taken {
    topic: String,
    partition: PartitionIndex,
    from: Offset,
    next: Offset,
}

/// What was read at once, and the values in it that are to be transformed.
#[derive(Debug, Default)]
pub(super) struct Read {
    pub taken: Vec<Taken>,
    pub values: Vec<u64>,
    /// What no record of the lab looks like.
    pub damage: Vec<String>,
    /// What it was given of transactions that cannot have committed.
    pub early: Vec<String>,
}

impl Taken {
    /// The offset that is committed for it.
    pub fn commit(&self) -> (String, PartitionIndex, Offset) {
        (self.topic.clone(), self.partition, self.next)
    }
}

/// A member of a group that reads the first topic and commits nothing by itself.
pub(super) fn member(
    schedule: &Schedule,
    plan: &TransactorPlan,
    group: u32,
    number: u32,
) -> GroupConsumer {
    let links = links_config(schedule.brokers, &format!("transformer-{number}"), 1_000);
    let topics = schedule.topics.first().map(|topic| topic.name.as_str());
    let topics: Vec<&str> = topics.into_iter().collect();
    let mut config = GroupConfig::new(links, &format!("transformers-{group}"), &topics);
    config.protocol = match plan.assignor.as_str() {
        "consumer" => GroupProtocol::Consumer {
            // No two members have the same name.
            member_id: format!("{number:022}"),
            assignor: None,
        },
        "cooperative-sticky" => GroupProtocol::Classic {
            assignors: vec![Assignor::CooperativeSticky],
        },
        _ => GroupProtocol::Classic {
            assignors: vec![Assignor::Range],
        },
    };
    config.session_timeout_ms = SESSION_MS;
    config.heartbeat_interval_ms = SESSION_MS / 4;
    config.max_poll_interval_ms = BUSY_MS;
    config.max_poll_records = RECORDS;
    config.reset = OffsetReset::Earliest;
    config.commit = CommitPolicy::Never;
    config.metadata_max_age_ms = 1_000;
    let member = GroupConsumer::new(config);
    let member = member.expect("the lab's settings do not contradict each other");
    member.with_isolation(Isolation::ReadCommitted)
}

/// What a member reported.
#[derive(Debug, Default)]
pub(super) struct Reported {
    pub anything: bool,
    pub lost_partitions: bool,
    /// It is out of its group for good.
    pub over: bool,
}

/// Takes a member's events.
pub(super) fn watch(member: &mut GroupConsumer, books: &mut Books<'_>) -> Reported {
    let mut reported = Reported::default();
    while let Some(event) = member.poll_event() {
        reported.anything = true;
        match event {
            GroupEvent::Failed { .. } | GroupEvent::Closed => reported.over = true,
            GroupEvent::Lost { .. } => {
                books.tally.count("transformer lost partitions");
                reported.lost_partitions = true;
            }
            _ => {}
        }
    }
    reported
}

/// Takes the next records of a member.
pub(super) fn read(member: &mut GroupConsumer, books: &mut Books<'_>) -> Read {
    let mut read = Read::default();
    for fetched in member.poll(books.now) {
        let name = format!("{}-{}", fetched.topic, fetched.partition);
        let (transactions, era) = (&books.history.transactions, books.history.era);
        let visited = fetched.visit(EXPANSION_BYTES, |record| {
            let offset = record.offset;
            let Some((value, true)) = record.value.and_then(payload::number) else {
                let what = format!("{name} at {offset}: not what was written");
                return read.damage.push(what);
            };
            if transactions.is_uncommitted(&fetched.topic, value, era) {
                read.early.push(format!(
                    "T1: {value:x} at offset {offset} of {name} was transformed, and its transaction did not commit"
                ));
            }
            // What was made of another value is not transformed again: the topic would never end.
            if !transactions.is_made(value) {
                read.values.push(value);
            }
        });
        if let Err(error) = visited {
            read.damage
                .push(format!("{name} from {}: {error}", fetched.from));
        }
        read.taken.push(Taken {
            topic: fetched.topic,
            partition: fetched.partition,
            from: fetched.from,
            next: fetched.next,
        });
    }
    books
        .tally
        .add("records transformed", read.values.len() as u64);
    read
}

/// What was taken is done with.
pub(super) fn go_on(member: &mut GroupConsumer, taken: &[Taken]) {
    for one in taken {
        member.processed(&one.topic, one.partition, one.next);
    }
}

/// What was taken is to be read again, by whoever has the partition.
pub(super) fn go_back(member: &mut GroupConsumer, now: Time, taken: &[Taken]) {
    for one in taken {
        member.seek(now, &one.topic, one.partition, Start::Offset(one.from));
    }
}
