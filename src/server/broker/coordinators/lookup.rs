//! Finds the coordinator of a group or transactional id, and creates the internal topics when a client first looks for
//! a coordinator.

use klar_base::ids::PartitionIndex;
use klar_state::group::{GroupError, OFFSETS_TOPIC, partition_for_group};
use klar_state::metadata::decide::NewTopic;
use klar_state::txn::TRANSACTION_STATE_TOPIC;

use super::groups::ShardLookupError;
use super::loading::{CoordinatorShards, ShardPhase, ShardState};
use crate::node::BrokerNode;
use crate::replicas::ReplicaManager;
use crate::request::RequestContext;

/// The lowest `segment.bytes` that a topic may have.
const MIN_SEGMENT_BYTES: i64 = 1024 * 1024;

/// The definition of an internal topic.
#[derive(Debug)]
pub(crate) struct InternalTopic {
    pub name: &'static str,
    /// The names of the settings for its partition count, replication factor and segment size.
    partitions: &'static str,
    pub replication_factor: &'static str,
    segment_bytes: &'static str,
    /// The name of the setting for its minimum ISR size, if there is one.
    min_isr: Option<&'static str>,
    configs: &'static [(&'static str, &'static str)],
    /// What its partitions' leaders coordinate.
    pub subject: &'static str,
}

pub(crate) const GROUPS_INTERNAL_TOPIC: InternalTopic = InternalTopic {
    name: OFFSETS_TOPIC,
    partitions: "offsets.topic.num.partitions",
    replication_factor: "offsets.topic.replication.factor",
    segment_bytes: "offsets.topic.segment.bytes",
    min_isr: None,
    configs: &[
        ("cleanup.policy", "compact"),
        ("compression.type", "producer"),
    ],
    subject: "group",
};
pub(crate) const TXN_INTERNAL_TOPIC: InternalTopic = InternalTopic {
    name: TRANSACTION_STATE_TOPIC,
    partitions: "transaction.state.log.num.partitions",
    replication_factor: "transaction.state.log.replication.factor",
    segment_bytes: "transaction.state.log.segment.bytes",
    min_isr: Some("transaction.state.log.min.isr"),
    configs: &[
        ("cleanup.policy", "compact"),
        ("compression.type", "uncompressed"),
        ("unclean.leader.election.enable", "false"),
    ],
    subject: "transaction",
};
pub(crate) const SHARE_STATE_INTERNAL_TOPIC: InternalTopic = InternalTopic {
    name: klar_model::SHARE_STATE_TOPIC,
    partitions: "share.coordinator.state.topic.num.partitions",
    replication_factor: "share.coordinator.state.topic.replication.factor",
    segment_bytes: "share.coordinator.state.topic.segment.bytes",
    min_isr: Some("share.coordinator.state.topic.min.isr"),
    configs: &[
        ("cleanup.policy", "compact"),
        ("compression.type", "producer"),
        ("retention.ms", "-1"),
    ],
    subject: "share",
};

impl InternalTopic {
    /// The topic to create, with the wanted replication factor or as much of it as is possible.
    pub(crate) fn to_new_topic(&self, node: &BrokerNode, wanted: i64, possible: i64) -> NewTopic {
        let config = |name: &str, value: String| (name.to_owned(), Some(value));
        let configs = self.configs.iter();
        let mut configs: Vec<_> = configs
            .map(|(name, value)| config(name, (*value).to_owned()))
            .collect();
        if let Some(min_isr) = self.min_isr {
            let max_min_isr = if possible < wanted {
                // Tolerate one missing broker, as the full replication factor would.
                (possible - 1).max(1)
            } else {
                wanted
            };
            let min_isr = node.config_number(min_isr).min(max_min_isr);
            configs.push(config("min.insync.replicas", min_isr.to_string()));
        }
        let segment_bytes = node
            .config_number(self.segment_bytes)
            .max(MIN_SEGMENT_BYTES);
        configs.push(config("segment.bytes", segment_bytes.to_string()));
        NewTopic {
            name: self.name.to_owned(),
            partitions: i32::try_from(node.config_number(self.partitions)).unwrap_or(50),
            replication_factor: i16::try_from(wanted.min(possible)).unwrap_or(1),
            configs,
            ..NewTopic::default()
        }
    }
}

/// The partition of the internal topic for this group or transactional id, if this broker coordinates it.
pub(crate) fn local_shard_index<S: ShardState>(
    node: &BrokerNode,
    replicas: &ReplicaManager,
    shards: &CoordinatorShards<S>,
    context: &RequestContext,
    name: &str,
) -> Result<i32, ShardLookupError> {
    let wait_or = |error: GroupError| {
        if context.may_wait() {
            ShardLookupError::RetryLater
        } else {
            error.into()
        }
    };
    let Some(topic) = node.image.topic_by_name(S::TOPIC) else {
        return Err(wait_or(GroupError::NotCoordinator));
    };
    let partitions = i32::try_from(topic.partitions.len()).unwrap_or(0);
    let index = partition_for_group(name, partitions);
    if let Some(coordinator) = shards.by_partition.get(&index)
        && coordinator.still_leads(replicas)
    {
        return match coordinator.phase {
            ShardPhase::Active => Ok(index),
            ShardPhase::Loading(_) => Err(wait_or(GroupError::Loading)),
        };
    }
    let image = topic.partition(PartitionIndex(index));
    match image.and_then(|partition| partition.leader) {
        Some(leader) if leader != node.config.id => Err(GroupError::NotCoordinator.into()),
        _ => Err(wait_or(GroupError::NotCoordinator)),
    }
}
