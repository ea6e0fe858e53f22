//! Terms about topics, partitions and their replicas.

use std::sync::Arc;

use klar_base::ids::BrokerId;
use klar_inspect::{ClusterEvent, EventKind, PartitionSnapshot};

use super::{ExampleContext, GlossaryEntry};
use crate::format;
use crate::query::reassignment;
use crate::query::replicas::{brokers_text, is_under_replicated, min_isr, replication_factor};

pub const ENTRIES: &[GlossaryEntry] = &[
    GlossaryEntry {
        term: "topic",
        aliases: &[],
        labels: &["Topic", "topic"],
        definition: [
            "A named stream of records, cut into partitions.",
            "Producers write to it by its name, and any number of groups read it, each at its own \
             pace.",
        ],
        example: |context| {
            let topic = context.topic()?;
            let partitions = format::pluralize(topic.partitions.len() as u64, "partition");
            Some(format!("{} has {partitions}", topic.name))
        },
    },
    GlossaryEntry {
        term: "topic id",
        aliases: &["topic.id"],
        labels: &["Topic id"],
        definition: [
            "A random id by which brokers know a topic, beside its name.",
            "A topic that is deleted and created again keeps its name and gets a new id, so old \
             and new records are never mixed up.",
        ],
        example: |context| {
            let topic = context.topic()?;
            Some(format!("{} is {}", topic.name, topic.id))
        },
    },
    GlossaryEntry {
        term: "partition",
        aliases: &[],
        labels: &["Partition", "Partitions", "partition", "partitions", "p"],
        definition: [
            "A log: records in the order they came, numbered from 0.",
            "Order holds within a partition and not across the topic, so records that belong \
             together need the same key.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let (first, end) = (partition.log_start, partition.log_end);
            if end <= first {
                return Some(format!("{name} has no records"));
            }
            let last = format::signed(end.0 - 1);
            Some(format!(
                "{name} holds {} to {last}",
                format::signed(first.0)
            ))
        },
    },
    GlossaryEntry {
        term: "replica",
        aliases: &[],
        labels: &["Replicas", "replicas", "role", "all replicas"],
        definition: [
            "A copy of a partition, each on another broker, for when one dies.",
            "One of them leads and takes the writes; the others copy what it has.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let on = partition.replicas.iter().map(|replica| replica.broker);
            Some(format!(
                "{name} is on {}",
                brokers_text(&on.collect::<Vec<_>>())
            ))
        },
    },
    GlossaryEntry {
        term: "replication factor",
        aliases: &["default.replication.factor"],
        labels: &["Replication"],
        definition: [
            "How many replicas each partition of a topic has.",
            "With 3, the records survive the loss of any two brokers.",
        ],
        example: |context| {
            let topic = context.topic()?;
            Some(format!("{} has {}", topic.name, topic.replication_factor))
        },
    },
    GlossaryEntry {
        term: "leader",
        aliases: &["partition leader"],
        labels: &[
            "Leader",
            "Leads",
            "Leads internal",
            "leader",
            "leads",
            "leaders only",
        ],
        definition: [
            "The replica that takes all writes to a partition.",
            "Its followers copy from it, and when its broker dies, one of them leads.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            Some(match partition.leader {
                Some(leader) => format!("broker {leader} leads {name}"),
                None => format!("nobody leads {name}"),
            })
        },
    },
    GlossaryEntry {
        term: "follower",
        aliases: &[],
        labels: &["in-sync follower"],
        definition: [
            "A replica that copies its leader's records by fetching them, as a consumer does.",
            "As long as it keeps up it is in sync and may become the leader.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let all = partition.replicas.iter().map(|replica| replica.broker);
            let others = all.filter(|id| partition.leader != Some(*id));
            let followers: Vec<BrokerId> = others.collect();
            Some(if followers.is_empty() {
                format!("{name} has none")
            } else {
                format!("{} for {name}", brokers_text(&followers))
            })
        },
    },
    GlossaryEntry {
        term: "preferred leader",
        aliases: &["preferred replica"],
        labels: &[],
        definition: [
            "The first broker in a partition's list of replicas.",
            "It gets the lead back some time after it returns, so that leaders stay spread over \
             the brokers.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let preferred = partition.replicas.first()?.broker;
            Some(match partition.leader {
                Some(leader) if leader == preferred => {
                    format!("broker {leader} for {name}, and it leads")
                }
                Some(leader) => {
                    format!("broker {preferred} for {name}, which broker {leader} leads now")
                }
                None => format!("broker {preferred} for {name}"),
            })
        },
    },
    GlossaryEntry {
        term: "ISR",
        aliases: &["in-sync replicas", "in-sync set"],
        labels: &[
            "In-sync",
            "in sync",
            "in-sync",
            "out of ISR",
            "In sync",
            "Out of ISR",
        ],
        definition: [
            "The replicas that keep up with their leader, the leader among them.",
            "A record is committed once all of them have it, so any of them can take over without \
             losing one.",
        ],
        example: isr_example,
    },
    GlossaryEntry {
        term: "ELR",
        aliases: &["eligible leader replicas", "KIP-966"],
        labels: &["Eligible"],
        definition: [
            "Replicas that fell out of the ISR but are known to have every committed record.",
            "If nobody in the ISR is left, one of them can lead and nothing is lost.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            Some(if partition.elr.is_empty() {
                format!("{name} has none")
            } else {
                format!("{} for {name}", brokers_text(&partition.elr))
            })
        },
    },
    GlossaryEntry {
        term: "min.insync.replicas",
        aliases: &["min ISR"],
        labels: &["min.insync", "min.insync.replicas"],
        definition: [
            "How many replicas must be in sync for a write with acks=all to be accepted.",
            "With fewer, producers get NOT_ENOUGH_REPLICAS: the topic refuses records that it \
             might lose.",
        ],
        example: |context| {
            let (topic, (name, partition)) = (context.topic()?, context.named_partition()?);
            let (least, now) = (min_isr(topic), partition.isr.len());
            Some(format!("{} asks for {least}, {name} has {now}", topic.name))
        },
    },
    GlossaryEntry {
        term: "under-replicated",
        aliases: &["URP", "under-replicated partitions"],
        labels: &[],
        definition: [
            "A partition is under-replicated while some of its replicas are not in sync.",
            "It goes on working, but with fewer brokers left that can die.",
        ],
        example: |context| {
            let under_replicated = context
                .snapshot
                .partitions()
                .filter(|partition| is_under_replicated(partition))
                .count();
            Some(match under_replicated {
                0 => "no partition is".to_owned(),
                1 => "1 partition is".to_owned(),
                many => format!("{} partitions are", format::count(many as u64)),
            })
        },
    },
    GlossaryEntry {
        term: "leader epoch",
        aliases: &[],
        labels: &["Leader epoch", "epoch"],
        definition: [
            "A number that goes up whenever a partition gets a new leader.",
            "Replicas compare epochs to find where their logs diverge, and reject a leader of an \
             old epoch.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            Some(format!("{name} is in epoch {}", partition.leader_epoch))
        },
    },
    GlossaryEntry {
        term: "unclean election",
        aliases: &["unclean.leader.election.enable", "unclean leader election"],
        labels: &["Elected"],
        definition: [
            "Making a replica the leader although it may lack committed records.",
            "The partition works again and those records are gone, which is why Kafka does it \
             only when told to.",
        ],
        example: |context| {
            let mut newest_first = context.snapshot.events.iter().rev();
            let is_one = |event: &&Arc<ClusterEvent>| {
                matches!(event.kind, EventKind::LeaderElected { unclean: true, .. })
            };
            Some(match newest_first.find(is_one) {
                Some(event) => format!("the last was {}", format::ago(context.now, event.time)),
                None => "the timeline has none".to_owned(),
            })
        },
    },
    GlossaryEntry {
        term: "reassignment",
        aliases: &["partition reassignment"],
        labels: &["Moving", "adding", "removing"],
        definition: [
            "Moving a partition's replicas to other brokers while clients go on.",
            "The new replicas copy everything first, and the old ones go once the new ones are in \
             sync.",
        ],
        example: |context| {
            let is_moving =
                |partition: &&PartitionSnapshot| reassignment::is_reassigning(partition);
            let moving = context.snapshot.partitions().filter(is_moving).count();
            Some(match moving {
                0 => "nothing moves".to_owned(),
                some => format!("{} on the way", format::pluralize(some as u64, "partition")),
            })
        },
    },
];

/// `cars-1 has 2 of 3 replicas in sync, broker 2 is missing`.
fn isr_example(context: &ExampleContext<'_>) -> Option<String> {
    let (name, partition) = context.named_partition()?;
    let (now, all) = (partition.isr.len(), replication_factor(partition));
    let missing = partition.replicas.iter().map(|replica| replica.broker);
    let missing =
        missing.filter(|id| !partition.isr.contains(id) && !partition.adding.contains(id));
    let missing: Vec<BrokerId> = missing.collect();
    let text = format!("{name} has {now} of {all} replicas in sync");
    Some(match missing.len() {
        0 => text,
        1 => format!("{text}, {} is missing", brokers_text(&missing)),
        _ => format!("{text}, {} are missing", brokers_text(&missing)),
    })
}
