//! Brings this broker's topics, partitions and settings in line with the applied metadata.

use std::collections::{BTreeMap, BTreeSet};

use crate::partition_key::PartitionKey;
use klar_base::ids::TopicId;
use klar_state::metadata::{Record, Resource};

/// What a step of applied records asks for on this broker.
#[derive(Default)]
pub(crate) struct Consequences {
    pub removed: Vec<(TopicId, String, Option<String>)>,
    pub topics: Vec<TopicId>,
    pub partitions: BTreeSet<PartitionKey>,
    /// Partitions this controller had added, by topic, and who wanted them.
    pub grown: BTreeMap<TopicId, (usize, String)>,
    pub settings: BTreeSet<Resource>,
    pub brokers: bool,
}

impl Consequences {
    pub fn note(&mut self, record: Record, cause: Option<String>) {
        match record {
            Record::Topic { id, .. } => self.topics.push(id),
            Record::Partition { topic, index, .. } => {
                self.partitions.insert((topic, index.0));
                if let Some(cause) = cause {
                    self.grown.entry(topic).or_insert((0, cause)).0 += 1;
                }
            }
            Record::PartitionChange { topic, index, .. } => {
                self.partitions.insert((topic, index.0));
            }
            Record::Config { resource, .. } => {
                self.settings.insert(resource);
            }
            Record::RegisterBroker(_)
            | Record::UnregisterBroker { .. }
            | Record::BrokerChange { .. } => self.brokers = true,
            Record::RemoveTopic { .. }
            | Record::ProducerIds { .. }
            | Record::FeatureLevel { .. }
            | Record::ClientQuota { .. }
            | Record::ScramCredential { .. } => {}
        }
    }
}
