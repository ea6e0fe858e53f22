//! The controller's decisions on requests that change metadata.
//!
//! Each function reads the image and returns the records that make the change, or an error.
//! It changes nothing: the caller writes the records to the metadata log as one batch and applies them. A decision
//! about one topic never depends on another topic of the same request except through limits and duplicates,
//! which the caller sees by applying as it goes.
//!
//! | event | call | then |
//! |---|---|---|
//! | a controller becomes active | [`BrokerSessions::new`], [`reconcile_partitions`] | look at `next_wakeup` |
//! | it does so while the whole cluster starts | [`fence_earlier_runs`] first | |
//! | BrokerRegistration | [`register`] with the log's end | [`BrokerSessions::on_registered`] |
//! | a standalone broker starts | [`register_alone`] with the log's end | |
//! | BrokerHeartbeat | [`exclude_damaged`], [`heartbeat`] | [`BrokerSessions::on_heartbeat`], [`elect_best_logs`] |
//! | `BrokerSessions::next_wakeup` | [`BrokerSessions::expired`], [`fence`] for each | apply before the next one |
//! | UnregisterBroker | [`unregister`] | [`BrokerSessions::on_unregistered`] |
//! | AlterPartition | [`check_broker_epoch`], [`alter_partition`] for each | respond once committed |
//! | AssignReplicasToDirs | [`check_broker_epoch`], [`lose_replica`] for each | |
//! | AllocateProducerIds | [`check_broker_epoch`], [`next_producer_ids`] | |
//! | ElectLeaders | [`elect_leader`] for each | |
//! | leader.imbalance.check.interval.seconds | [`rebalance_leaders`] | again at once if it was full |
//! | Alter- and ListPartitionReassignments | [`reassign`] for each, [`reassignments`] | |
//!
//! Changes to existing partitions all go through `change_builder`, which has the election rules.

mod acls;
mod alter_partition;
mod best_log;
mod brokers;
mod change_builder;
mod clients;
mod config_rules;
mod configs;
mod elections;
mod liveness;
mod lost_replica;
mod partitions;
mod placement;
mod producer_ids;
mod reassign;
#[cfg(test)]
mod rig;
#[cfg(test)]
mod tests;
mod topics;

pub use acls::{MAX_ACL_FIELD_BYTES, MAX_ACLS, check_new_acl};
pub use alter_partition::{AlterPartitionResult, ProposedIsr, alter_partition};
pub use best_log::{
    ReplicaLogReport, ReplicaLogReports, ReportedLogs, elect_best_logs, exclude_damaged,
};
pub use brokers::{
    BrokerHeartbeatInput, BrokerHeartbeatResult, RegistrationInput, RegistrationResult,
    check_broker_epoch, fence, fence_earlier_runs, heartbeat, register, register_alone, unregister,
};
pub use clients::{QUOTA_ENTITIES, alter_quotas, alter_scram};
pub use configs::{ConfigChange, ConfigOp, alter_configs, replace_configs};
pub use elections::{
    ElectionType, MAX_REBALANCED_AT_ONCE, elect_leader, elect_preferred, rebalance_leaders,
    reconcile_partitions,
};
use klar_base::ids::BrokerId;
pub use liveness::BrokerSessions;
pub use lost_replica::lose_replica;
pub use partitions::{PartitionIncrease, add_partitions};
pub use producer_ids::{PRODUCER_IDS_PER_BLOCK, next_producer_ids};
pub use reassign::{OngoingReassignment, reassign, reassignments};
pub use topics::{
    MAX_PARTITIONS, NewTopic, check_topic_name, create_topic, delete_topic, is_internal,
};

use super::{BrokerSettings, MetadataImage};

/// What a decision may read. On a controller, `image` includes records that are written but not committed yet.
#[derive(Clone, Copy)]
pub struct DecisionContext<'a> {
    pub image: &'a MetadataImage,
    pub settings: &'a BrokerSettings,
    /// Whether the file system ignores case, so that topics that differ only in case would share their directories.
    pub case_insensitive_fs: bool,
    /// Whether all brokers are starting together, so that a replica that is not live is about to be.
    pub is_cluster_starting: bool,
}

/// Why the controller rejects a request, with the message that Kafka's controller gives. `broker::api` maps it to an
/// error code.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ControllerError {
    #[error("{0}")]
    InvalidTopicName(String),
    #[error("Topic '{0}' already exists.")]
    TopicExists(String),
    #[error("This server does not host this topic-partition.")]
    UnknownTopic,
    #[error("This server does not host this topic ID.")]
    UnknownTopicId,
    #[error("{0}")]
    InvalidPartitions(String),
    #[error("{0}")]
    InvalidReplicationFactor(String),
    #[error("{0}")]
    InvalidAssignment(String),
    #[error("{0}")]
    InvalidConfig(String),
    #[error("{0}")]
    InvalidRequest(String),
    #[error("{0}")]
    PolicyViolation(String),
    #[error("Topic deletion is disabled.")]
    DeletionDisabled,
    #[error("Broker ID {0} is not currently registered")]
    BrokerIdNotRegistered(BrokerId),
    #[error("{0}")]
    StaleBrokerEpoch(String),
    #[error("Another broker is registered with that broker id: {0}")]
    DuplicateBrokerRegistration(BrokerId),
    #[error("{0}")]
    InvalidRegistration(String),
    #[error("The leader knows a later state of the partition than this controller.")]
    NotController,
    #[error("The leader epoch is older than the current one.")]
    FencedLeaderEpoch,
    #[error("The partition epoch is older than the current one.")]
    InvalidUpdateVersion,
    #[error("{0}")]
    IneligibleReplica(String),
    #[error("Leader election not needed for topic partition.")]
    ElectionNotNeeded,
    #[error("The preferred leader was not available.")]
    PreferredLeaderNotAvailable,
    #[error("Eligible topic partition leaders are not available.")]
    EligibleLeadersNotAvailable,
    #[error("No partition reassignment is in progress.")]
    NoReassignmentInProgress,
    #[error("{0}")]
    UnacceptableCredential(String),
    #[error("Unknown SCRAM mechanism")]
    UnsupportedMechanism,
    #[error("Attempt to {0} that does not exist")]
    NoCredential(&'static str),
}
