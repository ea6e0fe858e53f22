//! Terms about topics, partitions and their replicas.

use std::sync::Arc;

use klar_base::ids::BrokerId;
use klar_inspect::{Event, EventKind, PartitionSnapshot};

use super::{Here, Word};
use crate::format;
use crate::query::moves;
use crate::query::replicas::{brokers, factor, is_thin, min_in_sync};

pub const WORDS: &[Word] = &[
    Word {
        term: "topic",
        names: &[],
        labels: &["Topic", "topic"],
        says: [
            "A named stream of records, cut into partitions.",
            "Producers write to it by its name, and any number of groups read it, each at its own \
             pace.",
        ],
        example: |here| {
            let topic = here.topic()?;
            let partitions = format::counted(topic.partitions.len() as u64, "partition");
            Some(format!("{} has {partitions}", topic.name))
        },
    },
    Word {
        term: "topic id",
        names: &["topic.id"],
        labels: &["Topic id"],
        says: [
            "A random id by which brokers know a topic, beside its name.",
            "A topic that is deleted and created again keeps its name and gets a new id, so old \
             and new records are never mixed up.",
        ],
        example: |here| {
            let topic = here.topic()?;
            Some(format!("{} is {}", topic.name, topic.id))
        },
    },
    Word {
        term: "partition",
        names: &[],
        labels: &["Partition", "Partitions", "partition", "partitions", "p"],
        says: [
            "A log: records in the order they came, numbered from 0.",
            "Order holds within a partition and not across the topic, so records that belong \
             together need the same key.",
        ],
        example: |here| {
            let (name, partition) = here.place()?;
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
    Word {
        term: "replica",
        names: &[],
        labels: &["Replicas", "replicas", "role", "all replicas"],
        says: [
            "A copy of a partition, each on another broker, for when one dies.",
            "One of them leads and takes the writes; the others copy what it has.",
        ],
        example: |here| {
            let (name, partition) = here.place()?;
            let on = partition.replicas.iter().map(|replica| replica.broker);
            Some(format!("{name} is on {}", brokers(&on.collect::<Vec<_>>())))
        },
    },
    Word {
        term: "replication factor",
        names: &["default.replication.factor"],
        labels: &["Replication"],
        says: [
            "How many replicas each partition of a topic has.",
            "With 3, the records survive the loss of any two brokers.",
        ],
        example: |here| {
            let topic = here.topic()?;
            Some(format!("{} has {}", topic.name, topic.replication_factor))
        },
    },
    Word {
        term: "leader",
        names: &["partition leader"],
        labels: &[
            "Leader",
            "Leads",
            "Leads internal",
            "leader",
            "leads",
            "leaders only",
        ],
        says: [
            "The replica that takes all writes to a partition.",
            "Its followers copy from it, and when its broker dies, one of them leads.",
        ],
        example: |here| {
            let (name, partition) = here.place()?;
            Some(match partition.leader {
                Some(leader) => format!("broker {leader} leads {name}"),
                None => format!("nobody leads {name}"),
            })
        },
    },
    Word {
        term: "follower",
        names: &[],
        labels: &["in-sync follower"],
        says: [
            "A replica that copies its leader's records by fetching them, as a consumer does.",
            "As long as it keeps up it is in sync and may become the leader.",
        ],
        example: |here| {
            let (name, partition) = here.place()?;
            let all = partition.replicas.iter().map(|replica| replica.broker);
            let others = all.filter(|id| partition.leader != Some(*id));
            let followers: Vec<BrokerId> = others.collect();
            Some(if followers.is_empty() {
                format!("{name} has none")
            } else {
                format!("{} for {name}", brokers(&followers))
            })
        },
    },
    Word {
        term: "preferred leader",
        names: &["preferred replica"],
        labels: &[],
        says: [
            "The first broker in a partition's list of replicas.",
            "It gets the lead back some time after it returns, so that leaders stay spread over \
             the brokers.",
        ],
        example: |here| {
            let (name, partition) = here.place()?;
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
    Word {
        term: "ISR",
        names: &["in-sync replicas", "in-sync set"],
        labels: &[
            "In-sync",
            "in sync",
            "in-sync",
            "out of ISR",
            "In sync",
            "Out of ISR",
        ],
        says: [
            "The replicas that keep up with their leader, the leader among them.",
            "A record is committed once all of them have it, so any of them can take over without \
             losing one.",
        ],
        example: in_sync,
    },
    Word {
        term: "ELR",
        names: &["eligible leader replicas", "KIP-966"],
        labels: &["Eligible"],
        says: [
            "Replicas that fell out of the ISR but are known to have every committed record.",
            "If nobody in the ISR is left, one of them can lead and nothing is lost.",
        ],
        example: |here| {
            let (name, partition) = here.place()?;
            Some(if partition.elr.is_empty() {
                format!("{name} has none")
            } else {
                format!("{} for {name}", brokers(&partition.elr))
            })
        },
    },
    Word {
        term: "min.insync.replicas",
        names: &["min ISR"],
        labels: &["min.insync", "min.insync.replicas"],
        says: [
            "How many replicas must be in sync for a write with acks=all to be accepted.",
            "With fewer, producers get NOT_ENOUGH_REPLICAS: the topic refuses records that it \
             might lose.",
        ],
        example: |here| {
            let (topic, (name, partition)) = (here.topic()?, here.place()?);
            let (least, now) = (min_in_sync(topic), partition.isr.len());
            Some(format!("{} asks for {least}, {name} has {now}", topic.name))
        },
    },
    Word {
        term: "under-replicated",
        names: &["URP", "under-replicated partitions"],
        labels: &[],
        says: [
            "A partition is under-replicated while some of its replicas are not in sync.",
            "It goes on working, but with fewer brokers left that can die.",
        ],
        example: |here| {
            let thin = here
                .picture
                .partitions()
                .filter(|partition| is_thin(partition))
                .count();
            Some(match thin {
                0 => "no partition is".to_owned(),
                1 => "1 partition is".to_owned(),
                many => format!("{} partitions are", format::count(many as u64)),
            })
        },
    },
    Word {
        term: "leader epoch",
        names: &[],
        labels: &["Leader epoch", "epoch"],
        says: [
            "A number that goes up whenever a partition gets a new leader.",
            "Replicas compare epochs to find where their logs diverge, and reject a leader of an \
             old epoch.",
        ],
        example: |here| {
            let (name, partition) = here.place()?;
            Some(format!("{name} is in epoch {}", partition.leader_epoch))
        },
    },
    Word {
        term: "unclean election",
        names: &["unclean.leader.election.enable", "unclean leader election"],
        labels: &["Elected"],
        says: [
            "Making a replica the leader although it may lack committed records.",
            "The partition works again and those records are gone, which is why Kafka does it \
             only when told to.",
        ],
        example: |here| {
            let mut newest_first = here.picture.events.iter().rev();
            let is_one = |event: &&Arc<Event>| {
                matches!(event.kind, EventKind::LeaderElected { unclean: true, .. })
            };
            Some(match newest_first.find(is_one) {
                Some(event) => format!("the last was {}", format::ago(here.now, event.time)),
                None => "the timeline has none".to_owned(),
            })
        },
    },
    Word {
        term: "reassignment",
        names: &["partition reassignment"],
        labels: &["Moving", "adding", "removing"],
        says: [
            "Moving a partition's replicas to other brokers while clients go on.",
            "The new replicas copy everything first, and the old ones go once the new ones are in \
             sync.",
        ],
        example: |here| {
            let is_moving = |partition: &&PartitionSnapshot| moves::is_moving(partition);
            let moving = here.picture.partitions().filter(is_moving).count();
            Some(match moving {
                0 => "nothing moves".to_owned(),
                some => format!("{} on the way", format::counted(some as u64, "partition")),
            })
        },
    },
];

/// `cars-1 has 2 of 3 replicas in sync, broker 2 is missing`.
fn in_sync(here: &Here<'_>) -> Option<String> {
    let (name, partition) = here.place()?;
    let (now, all) = (partition.isr.len(), factor(partition));
    let missing = partition.replicas.iter().map(|replica| replica.broker);
    let missing =
        missing.filter(|id| !partition.isr.contains(id) && !partition.adding.contains(id));
    let missing: Vec<BrokerId> = missing.collect();
    let said = format!("{name} has {now} of {all} replicas in sync");
    Some(match missing.len() {
        0 => said,
        1 => format!("{said}, {} is missing", brokers(&missing)),
        _ => format!("{said}, {} are missing", brokers(&missing)),
    })
}
