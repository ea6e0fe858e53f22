//! The group member that feeds a transforming producer. The producer commits the member's offsets.

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_client::{
    CommitPolicy, GroupConsumer, GroupConsumerConfig, GroupEvent, GroupProtocol, OffsetReset,
    OffsetSpec, PartitionAssignor,
};
use klar_model::Isolation;

use crate::clients::payload;
use crate::clients::{WorkloadContext, client_config};
use crate::schedule::{SimSchedule, SimTxnProducerPlan};

/// The most bytes that a batch may decompress to, far more than the simulator writes.
const EXPANSION_BYTES: usize = 16 * 1024 * 1024;
/// The member's session timeout in milliseconds.
pub(crate) const SESSION_MS: i32 = 1_500;
/// Milliseconds a transaction may keep a rebalance waiting.
const MAX_POLL_INTERVAL_MS: i32 = 5_000;
/// Records taken for one transaction, at most.
const MAX_POLL_RECORDS: usize = 20;

/// A range of a partition that was read for a transaction.
#[derive(Debug, Clone)]
pub(crate) struct InputRange {
    topic: String,
    partition: PartitionIndex,
    from: Offset,
    next: Offset,
}

/// The ranges read in one poll, and the values in them that are to be transformed.
#[derive(Debug, Default)]
pub(crate) struct TransformInput {
    pub ranges: Vec<InputRange>,
    pub values: Vec<u64>,
    /// Descriptions of corrupt records.
    pub damage: Vec<String>,
    /// Records from transactions that cannot have committed.
    pub uncommitted_reads: Vec<String>,
}

impl InputRange {
    /// The offset that is committed for it.
    pub fn commit(&self) -> (String, PartitionIndex, Offset) {
        (self.topic.clone(), self.partition, self.next)
    }
}

/// A member of a group that reads the first topic and commits nothing by itself.
pub(crate) fn new_member(
    schedule: &SimSchedule,
    plan: &SimTxnProducerPlan,
    group: u32,
    number: u32,
) -> GroupConsumer {
    let links = client_config(
        schedule.brokers,
        &format!("transformer-{number}"),
        schedule.client_timeout_ms(1_000),
    );
    let topics = schedule.topics.first().map(|topic| topic.name.as_str());
    let topics: Vec<&str> = topics.into_iter().collect();
    let mut config = GroupConsumerConfig::new(links, &format!("transformers-{group}"), &topics);
    config.protocol = match plan.assignor.as_str() {
        "consumer" => GroupProtocol::Consumer {
            // No two members have the same name.
            member_id: format!("{number:022}"),
            assignor: None,
        },
        "cooperative-sticky" => GroupProtocol::Classic {
            assignors: vec![PartitionAssignor::CooperativeSticky],
        },
        _ => GroupProtocol::Classic {
            assignors: vec![PartitionAssignor::Range],
        },
    };
    config.session_timeout_ms = schedule.client_timeout_ms(SESSION_MS.into()) as i32;
    config.heartbeat_interval_ms = SESSION_MS / 4;
    config.max_poll_interval_ms = schedule.client_timeout_ms(MAX_POLL_INTERVAL_MS.into()) as i32;
    config.max_poll_records = MAX_POLL_RECORDS;
    config.reset = OffsetReset::Earliest;
    config.commit = CommitPolicy::Never;
    config.metadata_max_age_ms = 1_000;
    let member = GroupConsumer::new(config);
    let member = member.expect("the simulator's settings are valid");
    member.with_isolation(Isolation::ReadCommitted)
}

/// A summary of a member's events.
#[derive(Debug, Default)]
pub(crate) struct MemberEventSummary {
    pub anything: bool,
    pub lost_partitions: bool,
    /// It is out of its group for good.
    pub over: bool,
}

/// Takes a member's events.
pub(crate) fn drain_events(
    member: &mut GroupConsumer,
    context: &mut WorkloadContext<'_>,
) -> MemberEventSummary {
    let mut summary = MemberEventSummary::default();
    while let Some(event) = member.poll_event() {
        summary.anything = true;
        match event {
            GroupEvent::Failed { .. } | GroupEvent::Closed => summary.over = true,
            GroupEvent::Lost { .. } => {
                context.counters.count("transformer lost partitions");
                summary.lost_partitions = true;
            }
            _ => {}
        }
    }
    summary
}

/// Takes the next records of a member.
pub(crate) fn poll_input(
    member: &mut GroupConsumer,
    context: &mut WorkloadContext<'_>,
) -> TransformInput {
    let mut read = TransformInput::default();
    for fetched in member.poll(context.now) {
        let name = format!("{}-{}", fetched.topic, fetched.partition);
        let (transactions, era) = (&context.history.transactions, context.history.era);
        let visited = fetched.visit(EXPANSION_BYTES, |record| {
            let offset = record.offset;
            let Some((value, true)) = record.value.and_then(payload::decode_value) else {
                let what = format!("{name} at {offset}: not what was written");
                return read.damage.push(what);
            };
            if transactions.is_uncommitted(&fetched.topic, value, era) {
                read.uncommitted_reads.push(format!(
                    "T1: {value:x} at offset {offset} of {name} was transformed, and its transaction did not commit"
                ));
            }
            // Outputs are not transformed again, or the topic would grow forever.
            if !transactions.is_output(value) {
                read.values.push(value);
            }
        });
        if let Err(error) = visited {
            read.damage
                .push(format!("{name} from {}: {error}", fetched.from));
        }
        read.ranges.push(InputRange {
            topic: fetched.topic,
            partition: fetched.partition,
            from: fetched.from,
            next: fetched.next,
        });
    }
    context
        .counters
        .add("records transformed", read.values.len() as u64);
    read
}

/// Marks the ranges as processed.
pub(crate) fn mark_processed(member: &mut GroupConsumer, ranges: &[InputRange]) {
    for one in ranges {
        member.processed(&one.topic, one.partition, one.next);
    }
}

/// Rewinds the ranges, so that the partition's owner reads them again.
pub(crate) fn rewind(member: &mut GroupConsumer, now: Time, ranges: &[InputRange]) {
    for one in ranges {
        member.seek(now, &one.topic, one.partition, OffsetSpec::Offset(one.from));
    }
}
