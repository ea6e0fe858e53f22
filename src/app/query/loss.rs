//! What a command would destroy on a remote cluster: the name to type, and the state before and after.
//!
//! A command that is not listed as harmless counts as destructive, so a new one cannot slip through.

use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use klar_inspect::{ClusterSnapshot, Command, ConsumerPlan, Fact, PartitionSnapshot, ResetRow};

use super::moves::target;
use super::replicas::brokers;
use super::reported::{self, UNKNOWN, or_unknown};
use super::undo::Moved;
use crate::format;

/// A setting whose name contains one of these decides which records are kept.
const DELETING: [&str; 6] = [
    "retention",
    "cleanup.policy",
    "compaction.lag",
    "unclean",
    "remote.storage",
    "remote.log",
];

/// The effect of a destructive command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    /// For the title and the button: `Delete topic`.
    pub verb: &'static str,
    pub of: Named,
    /// What the user has to type.
    pub name: String,
    pub warning: &'static str,
    /// What changes, its value before, and after.
    pub rows: Vec<[String; 3]>,
}

/// The kind of thing whose name is typed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Named {
    Topic,
    Group,
    Transaction,
    Cluster,
}

/// `None` for a harmless command, and for any command to klar's own cluster.
pub fn of(picture: &ClusterSnapshot, command: &Command) -> Option<Loss> {
    use Command::*;
    let cluster = &picture.remote.as_ref()?.name;
    Some(match command {
        DeleteTopic { name, .. } => delete_topic(picture, name),
        EmptyTopic { name } => empty_topic(picture, name),
        AlterTopic { name, configs } => {
            let now = |key: &str| Some(picture.topic(name)?.config(key)?.value.as_str());
            settings(Named::Topic, name, configs, now)?
        }
        // Brokers may differ, so there is no single value to compare with.
        AlterBrokers { configs } => settings(Named::Cluster, cluster, configs, |_| None)?,
        DeleteGroup { group } => delete_group(picture, group),
        DeleteOffsets { group, partitions } => {
            let places = partitions.iter().map(|(topic, index)| (topic, *index));
            forget(picture, "Delete offsets", group, places)
        }
        CommitOffsets { group, offsets } => reset(picture, group, offsets),
        StartConsumer { plan, members } => join(picture, plan, *members)?,
        StartIsolated { plan, members } => join(picture, &plan.consumer, *members)?,
        AbortTransaction { transactional_id } => abort(picture, transactional_id),
        AbortHanging {
            topic,
            partition,
            first,
        } => abort_hanging(topic, *partition, *first),
        ElectLeader {
            topic,
            partition,
            broker,
            unclean: true,
        } => elect(picture, topic, *partition, *broker),
        MoveReplicas {
            topic,
            partition,
            brokers,
        } => fewer_replicas(picture, topic, *partition, brokers)?,
        StartTransactions(plan) => fence(picture, &plan.transactional_id),
        ProduceTransaction(one) => fence(picture, &one.transactional_id),
        ImportTransaction {
            transactional_id, ..
        } => fence(picture, transactional_id),
        harmless if is_harmless(harmless) => return None,
        _ => Loss {
            verb: "Change cluster",
            of: Named::Cluster,
            name: cluster.clone(),
            warning: "klar cannot preview this change. It may delete records.",
            rows: Vec::new(),
        },
    })
}

/// It reads, adds, or concerns only klar's own clients.
fn is_harmless(command: &Command) -> bool {
    use Command::*;
    matches!(
        command,
        Unlock { .. }
            | Browse(_)
            | BrowseMore
            | PauseBrowse
            | StopBrowse
            | FindOffsets { .. }
            | ListMoves
            | ExportRecords(_)
            | ExportIsolated { .. }
            | ImportRecords(_)
            | CancelTransfer { .. }
            | CreateTopic { .. }
            | AddPartitions { .. }
            | ElectLeader { unclean: false, .. }
            | CancelMove { .. }
            | Produce(_)
            | StartProducer(_)
            | EndTransaction { .. }
            | StopProducer { .. }
            | PauseConsumer { .. }
            | ResumeConsumer { .. }
            | CrashConsumer { .. }
            | StopConsumer { .. }
    )
}

fn row(what: impl Into<String>, before: Option<String>, after: impl Into<String>) -> [String; 3] {
    [what.into(), or_unknown(before), after.into()]
}

fn delete_topic(picture: &ClusterSnapshot, name: &str) -> Loss {
    let topic = picture.topic(name).map(AsRef::as_ref);
    let partitions = topic.map(|topic| format::count(topic.partitions.len() as u64));
    Loss {
        verb: "Delete topic",
        of: Named::Topic,
        name: name.to_owned(),
        warning: "The topic is deleted at once, with its records, its settings and the offsets that groups \
                  committed for it. This cannot be undone.",
        rows: vec![
            row("Partitions", partitions, "none"),
            row("Records", topic.and_then(reported::records), "none"),
            row("Size", topic.and_then(reported::size), "none"),
        ],
    }
}

fn empty_topic(picture: &ClusterSnapshot, name: &str) -> Loss {
    let topic = picture.topic(name).map(AsRef::as_ref);
    let start = |p: &PartitionSnapshot| {
        let end = or_unknown(reported::log_end(p, p.high_watermark));
        row(
            format!("Log start of partition {}", p.index),
            reported::number(p.log_start.0),
            end,
        )
    };
    let mut rows = vec![row("Records", topic.and_then(reported::records), "none")];
    rows.extend(topic.iter().flat_map(|topic| &topic.partitions).map(start));
    Loss {
        verb: "Empty topic",
        of: Named::Topic,
        name: name.to_owned(),
        warning: "Every record is deleted, including those that arrive before you confirm. The topic and its \
                  settings stay. This cannot be undone.",
        rows,
    }
}

fn settings<'a>(
    of: Named,
    name: &str,
    configs: &[(String, Option<String>)],
    now: impl Fn(&str) -> Option<&'a str>,
) -> Option<Loss> {
    let deletes = |(key, value): &(String, Option<String>)| {
        DELETING.iter().any(|part| key.contains(part)) && !keeps_more(now(key), value.as_deref())
    };
    let change = |(key, value): &(String, Option<String>)| {
        let spelled = |value: &str| match format::setting(key, value) {
            Some(words) => format!("{value} ({words})"),
            None => value.to_owned(),
        };
        let after = value
            .as_deref()
            .map_or_else(|| "the broker's value".to_owned(), spelled);
        row(key, now(key).map(spelled), after)
    };
    configs.iter().any(deletes).then(|| Loss {
        verb: "Change settings",
        of,
        name: name.to_owned(),
        warning: "With these settings the brokers may delete records that they keep today. Changing the \
                  settings back does not restore them.",
        rows: configs.iter().map(change).collect(),
    })
}

/// Whether a limit provably does not shrink. −1 is no limit.
fn keeps_more(before: Option<&str>, after: Option<&str>) -> bool {
    let limit = |text: Option<&str>| match text?.trim() {
        "-1" => Some(u64::MAX),
        number => number.parse().ok(),
    };
    limit(before)
        .zip(limit(after))
        .is_some_and(|(before, after)| after >= before)
}

fn committed(
    picture: &ClusterSnapshot,
    group: &str,
    topic: &str,
    index: PartitionIndex,
) -> Option<Offset> {
    Some(picture.group(group)?.offset(topic, index)?.committed)
}

fn delete_group(picture: &ClusterSnapshot, name: &str) -> Loss {
    let group = picture
        .group(name)
        .filter(|group| reported::is_described(picture, group));
    let offsets = group.iter().flat_map(|group| &group.offsets);
    let mut loss = forget(
        picture,
        "Delete group",
        name,
        offsets.map(|one| (&one.topic, one.partition)),
    );
    let count = group.map(|group| format::count(group.offsets.len() as u64));
    loss.rows.insert(0, row("Committed offsets", count, "none"));
    if group.is_some_and(|group| !group.members.is_empty()) {
        loss.warning = "The group has members, so its coordinator will refuse. Stop them first.";
    }
    loss
}

fn forget<'a>(
    picture: &ClusterSnapshot,
    verb: &'static str,
    group: &str,
    places: impl Iterator<Item = (&'a String, PartitionIndex)>,
) -> Loss {
    let one = |(topic, index): (&String, PartitionIndex)| {
        let before = committed(picture, group, topic, index);
        row(
            format!("{topic}-{index}"),
            before.map(|at| format::signed(at.0)),
            "none",
        )
    };
    Loss {
        verb,
        of: Named::Group,
        name: group.to_owned(),
        warning: "The group's next consumer starts where auto.offset.reset says, so it skips records or \
                  processes them again. This cannot be undone.",
        rows: places.map(one).collect(),
    }
}

fn reset(
    picture: &ClusterSnapshot,
    group: &str,
    offsets: &[(String, PartitionIndex, Offset)],
) -> Loss {
    let is_known = picture
        .group(group)
        .is_none_or(|group| reported::is_described(picture, group));
    let one = |(topic, index, to): &(String, PartitionIndex, Offset)| {
        let (place, after) = (format!("{topic}-{index}"), format::signed(to.0));
        let Some(from) = committed(picture, group, topic, *index) else {
            return row(place, is_known.then(|| "none".to_owned()), after);
        };
        let does = if *to < from { "re-reads" } else { "skips" };
        let by = format::count(to.0.abs_diff(from.0));
        row(
            place,
            reported::number(from.0),
            format!("{after} ({does} {by})"),
        )
    };
    Loss {
        verb: "Reset offsets",
        of: Named::Group,
        name: group.to_owned(),
        warning: "The group's consumers continue from the new offsets: they skip records or process them again.",
        rows: offsets.iter().map(one).collect(),
    }
}

/// The offsets that a reset overwrites, if it can be undone: each of them was committed before.
pub fn overwritten(picture: &ClusterSnapshot, command: &Command) -> Option<Moved> {
    let Command::CommitOffsets { group, offsets } = command else {
        return None;
    };
    let row = |(topic, index, offset): &(String, PartitionIndex, Offset)| {
        let before = committed(picture, group, topic, *index)?;
        let row = ResetRow::new(
            (topic.clone(), *index),
            Some(before),
            Offset::NONE,
            Offset::NONE,
        );
        Some(ResetRow {
            becomes: Some(*offset),
            ..row
        })
    };
    Some((
        group.clone(),
        offsets.iter().map(row).collect::<Option<_>>()?,
    ))
}

/// A member in an application's group consumes records in its place.
fn join(picture: &ClusterSnapshot, plan: &ConsumerPlan, more: u32) -> Option<Loss> {
    let name = plan.group()?;
    let group = picture.group(name);
    if group.is_none() && reported::absent(picture, Fact::Groups).is_none() {
        return None;
    }
    let group = group.filter(|group| reported::is_described(picture, group));
    let members = group.map(|group| group.members.len() as u64);
    let after = members.map(|members| format::count(members + u64::from(more)));
    Some(Loss {
        verb: "Join group",
        of: Named::Group,
        name: name.to_owned(),
        warning: "If an application uses this group, klar's members take over some of its partitions, and it \
                  never receives the records that they commit.",
        rows: vec![row(
            "Members",
            members.map(format::count),
            or_unknown(after),
        )],
    })
}

fn abort(picture: &ClusterSnapshot, id: &str) -> Loss {
    let known = picture.transaction(id);
    let state = known.map(|one| super::transactions::state_word(one.state).to_owned());
    let mut rows = vec![row("Transaction", state.clone(), "aborted")];
    let places = known.iter().flat_map(|one| &one.partitions);
    rows.extend(
        places.map(|(topic, index)| row(format!("{topic}-{index}"), state.clone(), "aborted")),
    );
    Loss {
        verb: "Abort transaction",
        of: Named::Transaction,
        name: id.to_owned(),
        warning: "Consumers with read_committed never receive its records, and its producer is fenced. This \
                  cannot be undone.",
        rows,
    }
}

/// A new producer aborts the open transaction of its id. The picture may not list the id, so klar always asks.
fn fence(picture: &ClusterSnapshot, id: &str) -> Loss {
    let holder = picture
        .transaction(id)
        .map(|one| format!("producer {}", one.producer_id));
    Loss {
        verb: "Take transactional id",
        of: Named::Transaction,
        name: id.to_owned(),
        warning: "If an application uses this id, its producer is fenced and its open transaction is aborted.",
        rows: vec![row("Used by", holder, "klar's producer")],
    }
}

fn abort_hanging(topic: &str, index: PartitionIndex, first: Offset) -> Loss {
    let before = format!("open from {}", format::signed(first.0));
    Loss {
        verb: "Abort transaction",
        of: Named::Topic,
        name: topic.to_owned(),
        warning: "klar writes abort markers without the coordinator. Consumers with read_committed never \
                  receive these records. This cannot be undone.",
        rows: vec![row(format!("{topic}-{index}"), Some(before), "aborted")],
    }
}

fn elect(picture: &ClusterSnapshot, topic: &str, index: PartitionIndex, broker: BrokerId) -> Loss {
    let partition = picture.partition(topic, index);
    let (leader, after) = (
        partition.map(|p| brokers(p.leader.as_slice())),
        brokers(&[broker]),
    );
    let end = partition.and_then(|p| reported::number(p.high_watermark.0));
    Loss {
        verb: "Elect uncleanly",
        of: Named::Topic,
        name: topic.to_owned(),
        warning: "The new leader is not in sync. Committed records that it lacks are lost for good, and the \
                  cluster does not report how many.",
        rows: vec![
            row(format!("Leader of partition {index}"), leader, &after),
            row("In sync", partition.map(|p| brokers(&p.isr)), after),
            row("High watermark", end, UNKNOWN),
        ],
    }
}

fn fewer_replicas(
    picture: &ClusterSnapshot,
    topic: &str,
    index: PartitionIndex,
    then: &[BrokerId],
) -> Option<Loss> {
    let now = picture.partition(topic, index).map(target);
    now.as_ref().is_none_or(|now| then.len() < now.len()).then(|| Loss {
        verb: "Remove replicas",
        of: Named::Topic,
        name: topic.to_owned(),
        warning: "The partition keeps fewer copies of its records, so it survives fewer failures.",
        rows: vec![row(format!("Partition {index}"), now.as_deref().map(brokers), brokers(then))],
    })
}
