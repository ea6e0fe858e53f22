//! Why a view or list is empty, read from the picture, and the one action that helps.

use klar_base::ids::Offset;
use klar_inspect::{
    AutoOffsetReset, BrowseFrom, BrowseQuery, ClusterSnapshot, CommitWhen, ConsumedPartition,
    ConsumerReads, ConsumerSnapshot, ConsumerState, EventKind, GroupSnapshot, Isolation,
    PartitionSnapshot, ReadFrom, TopicSnapshot,
};

use super::groups::{partitions, state_words, transaction_of};
use super::reported::has_offsets;
use super::transactions::holder;
use crate::format;

/// A reason, and what helps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Nothing {
    pub why: String,
    pub helps: Help,
}

/// What a click does about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Help {
    ClearFilter,
    /// Reads or searches from the first record on.
    FromTheStart,
    AllPartitions,
    SearchAgain,
    /// Searches keys, values and headers.
    SearchAll,
    WriteRecord(String),
    CreateTopic,
    AddPartitions(String),
    /// To this group.
    AddMember(String),
    ShowGroup(String),
    /// The lanes of this topic.
    ShowLog(String),
    ResumeTime,
    ResumeConsumer(u64),
    /// To this topic, or to one that is to be chosen.
    WriteInTransactions(Option<String>),
    AllTransactions,
}

impl Help {
    /// As its button says it.
    pub fn words(&self) -> &'static str {
        match self {
            Help::ClearFilter => "Clear the filter",
            Help::FromTheStart => "Read from the start",
            Help::AllPartitions => "Read all partitions",
            Help::SearchAgain => "Look again",
            Help::SearchAll => "Search all of them",
            Help::WriteRecord(_) => "Write a record",
            Help::CreateTopic => "Create a topic",
            Help::AddPartitions(_) => "Add partitions",
            Help::AddMember(_) => "Join this group",
            Help::ShowGroup(_) => "Show the group",
            Help::ShowLog(_) => "Show the log",
            Help::ResumeTime => "Let time go on",
            Help::ResumeConsumer(_) => "Let it go on",
            Help::WriteInTransactions(_) => "Write in transactions",
            Help::AllTransactions => "Show those of other topics",
        }
    }
}

fn because(why: impl Into<String>, helps: Help) -> Nothing {
    Nothing {
        why: why.into(),
        helps,
    }
}

/// A filter that nothing matches: `No group has “x” in its name.`
pub fn filtered(what: &str, filter: &str, wherein: &str) -> Nothing {
    let why = format!("No {what} has “{}” in {wherein}.", filter.trim());
    because(why, Help::ClearFilter)
}

/// Records between the ends of these partitions, whether somebody has read them or not.
fn records<'a>(partitions: impl Iterator<Item = &'a PartitionSnapshot>) -> i64 {
    partitions.map(|p| p.high_watermark - p.log_start).sum()
}

/// Why a search that read everything there was has found no record.
pub fn no_records(
    picture: &ClusterSnapshot,
    topic: &TopicSnapshot,
    query: &BrowseQuery,
) -> Nothing {
    let wanted = |p: &&PartitionSnapshot| query.partition.is_none_or(|only| only == p.index);
    let searched: Vec<&PartitionSnapshot> = topic.partitions.iter().filter(wanted).collect();
    if records(searched.iter().copied()) == 0 {
        return empty_log(picture, topic, query, &searched);
    }
    if let Some(why) = begins_after(topic, query, &searched) {
        return because(why, Help::FromTheStart);
    }
    if query.filter.is_empty() {
        let why = "There was no record when this was searched, but there are some now.";
        return because(why, Help::SearchAgain);
    }
    let parts = [
        (query.in_key, "key"),
        (query.in_value, "value"),
        (query.in_headers, "headers"),
    ];
    let parts = parts.iter().filter(|(searched, _)| *searched);
    let parts: Vec<&str> = parts.map(|(_, name)| *name).collect();
    if parts.is_empty() {
        let why = "Neither keys nor values nor headers are searched.";
        return because(why, Help::SearchAll);
    }
    let since = match query.from {
        BrowseFrom::Offset(_) | BrowseFrom::TimeMs(_) => " from there on",
        _ => "",
    };
    let (filter, parts) = (&query.filter, parts.join(", "));
    let why = format!("No record{since} has “{filter}” in its {parts}: all were read.");
    because(why, Help::ClearFilter)
}

/// What is searched has no records: never had any, or has none left, or not yet.
fn empty_log(
    picture: &ClusterSnapshot,
    topic: &TopicSnapshot,
    query: &BrowseQuery,
    searched: &[&PartitionSnapshot],
) -> Nothing {
    let name = &topic.name;
    let elsewhere = records(topic.partitions.iter());
    if let Some(index) = query.partition
        && elsewhere > 0
    {
        let elsewhere = format::counted(elsewhere.unsigned_abs(), "record");
        let why = format!("Partition {index} is empty; the others have {elsewhere}.");
        return because(why, Help::AllPartitions);
    }
    let waiting: i64 = searched.iter().map(|p| p.log_end - p.high_watermark).sum();
    if waiting > 0 {
        let waiting = format::counted(waiting.unsigned_abs(), "record");
        let why = format!(
            "{waiting} in {name} are not committed yet: consumers get them once all replicas in sync have them."
        );
        return because(why, Help::SearchAgain);
    }
    let write = Help::WriteRecord(name.clone());
    if searched.iter().all(|p| p.log_end == Offset::ZERO) {
        return because(format!("Nobody has written to {name} yet."), write);
    }
    let mut newest_first = picture.events.iter().rev();
    let cause = newest_first.find_map(|event| match &event.kind {
        EventKind::SegmentsDeleted { topic, cause, .. } if topic == name => Some(cause),
        _ => None,
    });
    let cause = cause.map_or(String::new(), |cause| format!(" ({cause})"));
    because(format!("All records of {name} were deleted{cause}."), write)
}

/// Why there is nothing from the chosen start on, if that is so.
fn begins_after(
    topic: &TopicSnapshot,
    query: &BrowseQuery,
    searched: &[&PartitionSnapshot],
) -> Option<String> {
    match query.from {
        BrowseFrom::Offset(from) => {
            let end = searched.iter().map(|p| p.high_watermark).max()?;
            let (name, end) = (&topic.name, (from >= end).then_some(end)?);
            let (from, last) = (format::signed(from.0), format::signed(end.0 - 1));
            Some(format!(
                "The last record of {name} is at offset {last}, before {from}."
            ))
        }
        BrowseFrom::TimeMs(from) => {
            let newest = searched.iter().map(|p| p.max_timestamp_ms).max()?;
            let newest = (newest < from).then(|| format::date_time(newest))?;
            Some(format!(
                "The newest record is from {newest}, before the time you chose."
            ))
        }
        _ => None,
    }
}

/// Why one of klar's own consumers has read nothing; `None` if it has, or is about to.
pub fn reads_nothing(picture: &ClusterSnapshot, consumer: &ConsumerSnapshot) -> Option<Nothing> {
    if !consumer.state.is_alive() || consumer.records > 0 {
        return None;
    }
    if consumer.state == ConsumerState::Paused {
        let why = "It is paused: it keeps its partitions and takes no records.";
        return Some(because(why, Help::ResumeConsumer(consumer.id)));
    }
    if picture.pace.paused {
        let why = "The cluster's time stands still, and klar's own consumers with it.";
        return Some(because(why, Help::ResumeTime));
    }
    if consumer.partition_count == 0 {
        return owns_nothing(picture, consumer);
    }
    let own = consumer.partitions.iter();
    let own: Vec<_> = own
        .filter_map(|one| Some((one, picture.partition(&one.topic, one.partition)?)))
        .collect();
    let first = &own.first()?.0.topic;
    if !own.iter().all(|(_, p)| has_offsets(p)) {
        return None;
    }
    if own.iter().all(|(_, p)| p.log_end == Offset::ZERO) {
        let why = format!("Nobody has written to {first} yet.");
        return Some(because(why, Help::WriteRecord(first.clone())));
    }
    let at_end = |(one, p): &(&ConsumedPartition, &PartitionSnapshot)| {
        one.position
            .is_some_and(|position| position >= p.high_watermark)
    };
    if !own.iter().all(at_end) {
        return waits_for_transaction(picture, consumer, &own);
    }
    let all = records(own.iter().map(|(_, p)| *p));
    let all = format::counted(all.unsigned_abs(), "record");
    let committed = own.iter().any(|(one, _)| one.committed.is_some());
    let why = match &consumer.plan.reads {
        ConsumerReads::Group(plan) if committed => {
            let group = &plan.group;
            format!(
                "{group} has committed up to the end, and nothing new has come. From the start there are {all}."
            )
        }
        ConsumerReads::Group(plan) if plan.reset == AutoOffsetReset::Latest => format!(
            "It began at the end (auto.offset.reset is latest), and nothing new has come. From the start there are {all}."
        ),
        ConsumerReads::Standalone {
            from: ReadFrom::Earliest,
            ..
        }
        | ConsumerReads::Group(_) => return None,
        ConsumerReads::Standalone { .. } => {
            format!(
                "It began at the end, and nothing new has come. From the start there are {all}."
            )
        }
    };
    Some(because(why, Help::FromTheStart))
}

/// Whether a reader of committed records has come to an open transaction wherever there is more.
fn waits_for_transaction(
    picture: &ClusterSnapshot,
    consumer: &ConsumerSnapshot,
    own: &[(&ConsumedPartition, &PartitionSnapshot)],
) -> Option<Nothing> {
    let at_stable = |one: &ConsumedPartition, p: &PartitionSnapshot| {
        one.position
            .is_some_and(|position| position >= p.last_stable)
    };
    let waits = consumer.isolation == Isolation::ReadCommitted
        && own.iter().all(|(one, p)| at_stable(one, p));
    let (one, partition) = own.iter().find(|(_, p)| p.last_stable < p.high_watermark)?;
    let whose = holder(partition).map(|open| transaction_of(picture, open.producer_id));
    let why = format!(
        "It waits in {}-{} at offset {} until {} ends: with read_committed it gets nothing that comes after that.",
        one.topic,
        one.partition,
        format::signed(partition.last_stable.0),
        whose.map_or("a transaction".to_owned(), |id| format!(
            "the transaction of {id}"
        ))
    );
    waits.then(|| because(why, Help::ShowLog(one.topic.clone())))
}

/// Why a consumer has no partition.
fn owns_nothing(picture: &ClusterSnapshot, consumer: &ConsumerSnapshot) -> Option<Nothing> {
    let ConsumerReads::Group(plan) = &consumer.plan.reads else {
        let why = format!("{} does not exist yet.", consumer.plan.subject());
        return Some(because(why, Help::CreateTopic));
    };
    let group = picture.group(&plan.group)?;
    if group.state != "Stable" {
        let state = state_words(&group.state);
        let why = format!(
            "{} is {state}: it gets partitions when that is over.",
            plan.group
        );
        return Some(because(why, Help::ShowGroup(plan.group.clone())));
    }
    let all = partitions(group, picture);
    let Some(first) = all.first() else {
        let why = format!("{} does not exist yet.", consumer.plan.subject());
        return Some(because(why, Help::CreateTopic));
    };
    let members = format::counted(group.members.len() as u64, "member");
    let shared = format::counted(all.len() as u64, "partition");
    let why = format!(
        "{} has {members} for {shared}, and a partition has one reader in a group.",
        plan.group
    );
    Some(because(why, Help::AddPartitions(first.topic.to_owned())))
}

/// Why a group has committed nothing.
pub fn no_offsets(picture: &ClusterSnapshot, group: &GroupSnapshot) -> Nothing {
    let name = group.group.clone();
    if group.members.is_empty() {
        let why = "Nobody is in this group, and it has committed nothing.";
        return because(why, Help::AddMember(name));
    }
    let own = picture.consumers.iter().filter(|one| one.state.is_alive());
    let plans = own.filter_map(|one| match &one.plan.reads {
        ConsumerReads::Group(plan) if plan.group == name => Some(plan),
        _ => None,
    });
    let commits: Vec<CommitWhen> = plans.map(|plan| plan.commit).collect();
    if commits.len() == group.members.len() && commits.iter().all(|c| *c == CommitWhen::Never) {
        let why = "Its members are set never to commit.";
        return because(why, Help::AddMember(name));
    }
    let subscribed = group.members.iter().flat_map(|member| &member.subscribed);
    let topics: Vec<_> = subscribed.filter_map(|name| picture.topic(name)).collect();
    let partitions = || topics.iter().flat_map(|topic| &topic.partitions);
    if let Some(topic) = topics.first()
        && partitions().all(|p| p.log_end == Offset::ZERO)
    {
        let why = format!(
            "Nobody has written to {} yet, so there is nothing to commit.",
            topic.name
        );
        return because(why, Help::WriteRecord(topic.name.clone()));
    }
    let why = "Its members have committed nothing yet. Offsets appear here with the first commit.";
    because(why, Help::ShowGroup(name))
}

/// Why a group reads nothing although all is well: it has read all there is, and nothing is written.
pub fn all_read(picture: &ClusterSnapshot, group: &GroupSnapshot) -> Option<Nothing> {
    let all = partitions(group, picture);
    let done = |lag: &klar_inspect::GroupLag<'_>| lag.lag() == Some(0);
    if group.members.is_empty() || all.is_empty() || !all.iter().all(done) {
        return None;
    }
    let records: i64 = all.iter().map(|lag| lag.end - lag.log_start).sum();
    let records = format::counted(u64::try_from(records).ok().filter(|n| *n > 0)?, "record");
    let why =
        format!("This group has committed up to the end. From the start there are {records}.");
    Some(because(why, Help::FromTheStart))
}

/// Why no transaction is listed, of one topic or of all.
pub fn no_transactions(picture: &ClusterSnapshot, topic: Option<&TopicSnapshot>) -> Nothing {
    let write = |topic: Option<&TopicSnapshot>| {
        Help::WriteInTransactions(topic.map(|topic| topic.name.clone()))
    };
    let Some(topic) = topic else {
        let why = "Nobody writes in transactions: a producer does once it has a transactional.id.";
        return because(why, write(None));
    };
    let name = &topic.name;
    if picture.transactions.is_empty() {
        let why = format!(
            "Nobody writes to {name} in transactions: a producer does once it has a transactional.id."
        );
        return because(why, write(Some(topic)));
    }
    let why = format!("No transaction is open in {name}, and none ended among its newest records.");
    because(why, Help::AllTransactions)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klar_base::ids::{PartitionIndex, Time};
    use klar_inspect::Event;

    use super::*;

    fn topic(ends: &[(i64, i64)]) -> TopicSnapshot {
        let partition = |(index, (start, end)): (i32, &(i64, i64))| PartitionSnapshot {
            index: PartitionIndex(index),
            log_start: Offset(*start),
            high_watermark: Offset(*end),
            log_end: Offset(*end),
            max_timestamp_ms: 5_000,
            ..PartitionSnapshot::default()
        };
        TopicSnapshot {
            name: "orders".into(),
            partitions: (0..).zip(ends).map(partition).collect(),
            ..TopicSnapshot::default()
        }
    }

    fn query(from: BrowseFrom, partition: Option<i32>, filter: &str) -> BrowseQuery {
        BrowseQuery {
            topic: "orders".into(),
            partition: partition.map(PartitionIndex),
            from,
            filter: filter.into(),
            in_key: true,
            in_value: false,
            ..BrowseQuery::default()
        }
    }

    #[test]
    fn a_search_without_a_match_says_why() {
        let picture = ClusterSnapshot {
            events: vec![Arc::new(Event {
                number: 1,
                time: Time(0),
                broker: None,
                kind: EventKind::SegmentsDeleted {
                    topic: "orders".into(),
                    partition: PartitionIndex(0),
                    log_start: Offset(9),
                    bytes: 1,
                    cause: "older than retention.ms".into(),
                },
            })],
            ..ClusterSnapshot::default()
        };
        use BrowseFrom::{Newest, TimeMs};
        let write = || Help::WriteRecord("orders".into());
        let after = BrowseFrom::Offset(Offset(50));
        for (ends, query, why, helps) in [
            (
                &[(0, 0)][..],
                query(Newest, None, ""),
                "Nobody has written to orders yet.",
                write(),
            ),
            (
                &[(9, 9)],
                query(Newest, None, ""),
                "All records of orders were deleted (older than retention.ms).",
                write(),
            ),
            (
                &[(0, 0), (0, 7)],
                query(Newest, Some(0), "x"),
                "Partition 0 is empty; the others have 7 records.",
                Help::AllPartitions,
            ),
            (
                &[(0, 7), (0, 42)],
                query(after, None, ""),
                "The last record of orders is at offset 41, before 50.",
                Help::FromTheStart,
            ),
            (
                &[(0, 42)],
                query(Newest, None, "bike"),
                "No record has “bike” in its key: all were read.",
                Help::ClearFilter,
            ),
        ] {
            let nothing = no_records(&picture, &topic(ends), &query);
            assert_eq!((nothing.why.as_str(), nothing.helps), (why, helps));
        }
        let late = no_records(
            &picture,
            &topic(&[(0, 42)]),
            &query(TimeMs(6_000), None, ""),
        );
        assert_eq!(late.helps, Help::FromTheStart, "{}", late.why);
    }
}
