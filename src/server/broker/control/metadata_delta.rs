//! Collects what applied metadata records change, so that this broker can update its topics, partitions and settings.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::TopicId;
use klar_state::metadata::{ConfigResourceId, MetadataRecord};

use crate::partition_key::PartitionKey;

/// The changes that a batch of applied records requires on this broker.
#[derive(Default)]
pub(crate) struct MetadataDelta {
    pub removed_topics: Vec<(TopicId, String, Option<String>)>,
    pub created_topics: Vec<TopicId>,
    pub partitions: BTreeSet<PartitionKey>,
    /// Per topic, how many partitions this controller added, and the cause.
    pub added_partitions: BTreeMap<TopicId, (usize, String)>,
    pub settings: BTreeSet<ConfigResourceId>,
    pub brokers_changed: bool,
    pub acls_changed: bool,
}

impl MetadataDelta {
    pub fn add_record(&mut self, record: MetadataRecord, cause: Option<String>) {
        match record {
            MetadataRecord::Topic { id, .. } => self.created_topics.push(id),
            MetadataRecord::Partition { topic, index, .. } => {
                self.partitions.insert((topic, index.0));
                if let Some(cause) = cause {
                    self.added_partitions.entry(topic).or_insert((0, cause)).0 += 1;
                }
            }
            MetadataRecord::PartitionChange { topic, index, .. } => {
                self.partitions.insert((topic, index.0));
            }
            MetadataRecord::Config { resource, .. } => {
                self.settings.insert(resource);
            }
            MetadataRecord::RegisterBroker(_)
            | MetadataRecord::UnregisterBroker { .. }
            | MetadataRecord::BrokerChange { .. } => self.brokers_changed = true,
            MetadataRecord::Acl { .. } => self.acls_changed = true,
            MetadataRecord::RemoveTopic { .. }
            | MetadataRecord::ProducerIds { .. }
            | MetadataRecord::FeatureLevel { .. }
            | MetadataRecord::ClientQuota { .. }
            | MetadataRecord::ScramCredential { .. } => {}
        }
    }
}
