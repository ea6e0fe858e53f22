//! Which broker coordinates what, and the internal topics that decide it: each is made when somebody first looks for a
//! coordinator.

use super::groups::NotHere;
use super::loading::{Shards, Stage, State};
use crate::node::Node;
use crate::replicas::Replicas;
use crate::request::Asked;
use klar_base::ids::PartitionIndex;
use klar_state::group::{OFFSETS_TOPIC, Refusal, partition_of};
use klar_state::metadata::decide::NewTopic;
use klar_state::txn::STATE_TOPIC;

/// An internal topic as it is made.
#[derive(Debug)]
pub(crate) struct InternalTopic {
    pub name: &'static str,
    /// The settings for its partitions, replicas and segments.
    partitions: &'static str,
    pub replication_factor: &'static str,
    segment_bytes: &'static str,
    /// The setting for the replicas that must have a record, if there is one.
    min_isr: Option<&'static str>,
    configs: &'static [(&'static str, &'static str)],
    /// What its partitions' leaders coordinate.
    pub about: &'static str,
}

pub(crate) const GROUPS: InternalTopic = InternalTopic {
    name: OFFSETS_TOPIC,
    partitions: "offsets.topic.num.partitions",
    replication_factor: "offsets.topic.replication.factor",
    segment_bytes: "offsets.topic.segment.bytes",
    min_isr: None,
    configs: &[
        ("cleanup.policy", "compact"),
        ("compression.type", "producer"),
    ],
    about: "group",
};
pub(crate) const TRANSACTIONS: InternalTopic = InternalTopic {
    name: STATE_TOPIC,
    partitions: "transaction.state.log.num.partitions",
    replication_factor: "transaction.state.log.replication.factor",
    segment_bytes: "transaction.state.log.segment.bytes",
    min_isr: Some("transaction.state.log.min.isr"),
    configs: &[
        ("cleanup.policy", "compact"),
        ("compression.type", "uncompressed"),
        ("unclean.leader.election.enable", "false"),
    ],
    about: "transaction",
};

impl InternalTopic {
    /// The topic with as many replicas as are wanted and possible.
    pub(crate) fn planned(&self, node: &Node, wanted: i64, possible: i64) -> NewTopic {
        let config = |name: &str, value: String| (name.to_owned(), Some(value));
        let configs = self.configs.iter();
        let mut configs: Vec<_> = configs
            .map(|(name, value)| config(name, (*value).to_owned()))
            .collect();
        if let Some(min_isr) = self.min_isr {
            let most = if possible < wanted {
                // One broker may be missing, as with all replicas there could be.
                (possible - 1).max(1)
            } else {
                wanted
            };
            let min_isr = node.number(min_isr).min(most);
            configs.push(config("min.insync.replicas", min_isr.to_string()));
        }
        let segment_bytes = node.number(self.segment_bytes);
        configs.push(config("segment.bytes", segment_bytes.to_string()));
        NewTopic {
            name: self.name.to_owned(),
            partitions: i32::try_from(node.number(self.partitions)).unwrap_or(50),
            replication_factor: i16::try_from(wanted.min(possible)).unwrap_or(1),
            configs,
            ..NewTopic::default()
        }
    }
}

/// The partition of the internal topic that has this name, if this broker coordinates it.
pub(crate) fn found_here<S: State>(
    node: &Node,
    replicas: &Replicas,
    led: &Shards<S>,
    asked: &Asked,
    name: &str,
) -> Result<i32, NotHere> {
    let later = |refusal: Refusal| match asked.patience.get() {
        Some(_) => NotHere::Later,
        None => refusal.into(),
    };
    let Some(topic) = node.image.topic_named(S::TOPIC) else {
        return Err(later(Refusal::NotCoordinator));
    };
    let partitions = i32::try_from(topic.partitions.len()).unwrap_or(0);
    let index = partition_of(name, partitions);
    if let Some(coordinator) = led.by_partition.get(&index)
        && coordinator.still_leads(replicas)
    {
        return match coordinator.stage {
            Stage::Active => Ok(index),
            Stage::Loading(_) => Err(later(Refusal::Loading)),
        };
    }
    let image = topic.partition(PartitionIndex(index));
    match image.and_then(|partition| partition.leader) {
        Some(leader) if leader != node.config.id => Err(Refusal::NotCoordinator.into()),
        _ => Err(later(Refusal::NotCoordinator)),
    }
}
