//! Metadata records: the only way in which an image changes.
//!
//! `record_bytes` defines their format in the metadata log.

use klar_base::ids::{BrokerEpoch, BrokerId, PartitionIndex, ProducerId, TopicId};
use klar_model::{AclBinding, QuotaEntity};

use super::broker_image::BrokerImage;
use super::clients::QuotaValue;
use super::partition_image::{PartitionChange, PartitionImage};
use super::scram_credential::StoredScramCredential;

/// One change to the cluster's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MetadataRecord {
    Topic {
        name: String,
        id: TopicId,
    },
    Partition {
        topic: TopicId,
        index: PartitionIndex,
        partition: PartitionImage,
    },
    PartitionChange {
        topic: TopicId,
        index: PartitionIndex,
        change: PartitionChange,
    },
    RemoveTopic {
        id: TopicId,
    },
    /// A broker registered, or amended its registration.
    RegisterBroker(BrokerImage),
    UnregisterBroker {
        id: BrokerId,
        epoch: BrokerEpoch,
    },
    BrokerChange {
        id: BrokerId,
        epoch: BrokerEpoch,
        /// `None` stays as it is.
        fenced: Option<bool>,
        /// `true` begins a controlled shutdown, which only a new registration ends.
        in_controlled_shutdown: bool,
    },
    /// `None` goes back to the default.
    Config {
        resource: ConfigResourceId,
        name: String,
        value: Option<String>,
    },
    ProducerIds {
        broker: BrokerId,
        /// The epoch of the broker that gets the block.
        epoch: BrokerEpoch,
        next: ProducerId,
    },
    FeatureLevel {
        name: String,
        level: i16,
    },
    /// `None` deletes the ACL with this id.
    Acl {
        id: TopicId,
        acl: Option<AclBinding>,
    },
    /// `None` takes the quota away.
    ClientQuota {
        entity: QuotaEntity,
        key: String,
        value: Option<QuotaValue>,
    },
    /// `None` deletes the credential.
    ScramCredential {
        user: String,
        mechanism: i8,
        credential: Option<StoredScramCredential>,
    },
}

/// What a configuration belongs to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigResourceId {
    Topic(String),
    /// `None` is every broker.
    Broker(Option<BrokerId>),
    Group(String),
    /// A subscription to the metrics of clients.
    ClientMetrics(String),
}
