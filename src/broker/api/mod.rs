//! Kafka's APIs, one per file: decode, decide, encode.
//!
//! Every file ends its header with what it does differently from Apache Kafka.

mod acls;
mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod alter_partition;
mod alter_replica_log_dirs;
pub(crate) mod api_versions;
mod assign_replicas_to_dirs;
mod brokers;
mod client_quotas;
mod configs;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod create_partitions;
mod create_topics;
mod delete_groups;
pub(crate) mod delete_records;
mod delete_topics;
mod describe_cluster;
mod describe_configs;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_topic_partitions;
mod describe_transactions;
mod elect_leaders;
mod end_txn;
mod envelope;
mod fetch;
mod fetch_bytes;
mod fetch_log;
pub(crate) mod fetch_wakeups;
mod find_coordinator;
mod heartbeat;
mod init_producer_id;
mod join_group;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_transactions;
mod metadata;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
pub(crate) mod produce;
pub(crate) mod produce_acks;
mod produce_refused;
pub(crate) mod produce_transactional;
mod quorum;
mod reassignments;
mod replica_fetch;
mod scram_credentials;
mod sync_group;
mod txn_offset_commit;
mod unregister_broker;
mod update_features;
pub(crate) mod write_txn_markers;

use std::collections::{BTreeMap, BTreeSet};

use crate::control::controller::NotDone;
use crate::replicas::partition::Partition;
use crate::request::{Answered, ApiRoute, Asked};
use crate::state::Broker;
use klar_base::ids::LeaderEpoch;
use klar_storage::{AppendError, ReadError};
use klar_wire::{ApiKey, ErrorCode, Reader};

/// One API this broker answers, in all versions the wire has of it.
pub(super) struct Row {
    pub api: ApiKey,
    pub answer: RequestHandler,
    pub route: ApiRoute,
}

/// Decodes a request's body and handles it.
type RequestHandler = fn(&mut Broker, &Asked, &mut Reader) -> Answered;

const fn row(api: ApiKey, answer: RequestHandler, route: ApiRoute) -> Row {
    Row { api, answer, route }
}

/// Every API this broker answers, the most frequent first.
#[rustfmt::skip]
pub(super) const ANSWERED: &[Row] = &[
    row(ApiKey::Produce, produce::answer, ApiRoute::AnyBroker),
    row(ApiKey::Fetch, fetch::answer, ApiRoute::AnyBroker),
    row(ApiKey::ListOffsets, list_offsets::answer, ApiRoute::AnyBroker),
    row(ApiKey::Metadata, metadata::answer, ApiRoute::CaughtUpBroker),
    row(ApiKey::ApiVersions, api_versions::answer, ApiRoute::AnyBroker),
    row(ApiKey::InitProducerId, init_producer_id::answer, ApiRoute::Coordinator),
    row(ApiKey::OffsetForLeaderEpoch, offset_for_leader_epoch::answer, ApiRoute::AnyBroker),
    row(ApiKey::EndTxn, end_txn::answer, ApiRoute::Coordinator),
    row(ApiKey::AddPartitionsToTxn, add_partitions_to_txn::answer, ApiRoute::Coordinator),
    row(ApiKey::AddOffsetsToTxn, add_offsets_to_txn::answer, ApiRoute::Coordinator),
    row(ApiKey::FindCoordinator, find_coordinator::answer, ApiRoute::CoordinatorLookup),
    row(ApiKey::Heartbeat, heartbeat::answer, ApiRoute::Coordinator),
    row(ApiKey::ConsumerGroupHeartbeat, consumer_group_heartbeat::answer, ApiRoute::Coordinator),
    row(ApiKey::OffsetCommit, offset_commit::answer, ApiRoute::Coordinator),
    row(ApiKey::TxnOffsetCommit, txn_offset_commit::answer, ApiRoute::Coordinator),
    row(ApiKey::OffsetFetch, offset_fetch::answer, ApiRoute::Coordinator),
    row(ApiKey::JoinGroup, join_group::answer, ApiRoute::Coordinator),
    row(ApiKey::SyncGroup, sync_group::answer, ApiRoute::Coordinator),
    row(ApiKey::LeaveGroup, leave_group::answer, ApiRoute::Coordinator),
    row(ApiKey::DescribeGroups, describe_groups::answer, ApiRoute::Coordinator),
    row(ApiKey::ConsumerGroupDescribe, consumer_group_describe::answer, ApiRoute::Coordinator),
    row(ApiKey::ListGroups, list_groups::answer, ApiRoute::Coordinator),
    row(ApiKey::DeleteGroups, delete_groups::answer, ApiRoute::Coordinator),
    row(ApiKey::OffsetDelete, offset_delete::answer, ApiRoute::Coordinator),
    row(ApiKey::DescribeTransactions, describe_transactions::answer, ApiRoute::Coordinator),
    row(ApiKey::ListTransactions, list_transactions::answer, ApiRoute::Coordinator),
    row(ApiKey::CreateTopics, create_topics::answer, ApiRoute::Controller),
    row(ApiKey::DeleteTopics, delete_topics::answer, ApiRoute::Controller),
    row(ApiKey::CreatePartitions, create_partitions::answer, ApiRoute::Controller),
    row(ApiKey::DeleteRecords, delete_records::answer, ApiRoute::AnyBroker),
    row(ApiKey::DescribeConfigs, describe_configs::answer, ApiRoute::AnyBroker),
    row(ApiKey::AlterConfigs, configs::answer_alter, ApiRoute::Controller),
    row(ApiKey::IncrementalAlterConfigs, configs::answer_incremental, ApiRoute::Controller),
    row(ApiKey::ListConfigResources, list_config_resources::answer, ApiRoute::AnyBroker),
    row(ApiKey::AlterReplicaLogDirs, alter_replica_log_dirs::answer, ApiRoute::AnyBroker),
    row(ApiKey::DescribeAcls, acls::answer_describe, ApiRoute::AnyBroker),
    row(ApiKey::CreateAcls, acls::answer_create, ApiRoute::AnyBroker),
    row(ApiKey::DeleteAcls, acls::answer_delete, ApiRoute::AnyBroker),
    row(ApiKey::DescribeClientQuotas, client_quotas::answer_describe, ApiRoute::AnyBroker),
    row(ApiKey::AlterClientQuotas, client_quotas::answer_alter, ApiRoute::Controller),
    row(ApiKey::DescribeUserScramCredentials, scram_credentials::answer_describe, ApiRoute::AnyBroker),
    row(ApiKey::AlterUserScramCredentials, scram_credentials::answer_alter, ApiRoute::Controller),
    row(ApiKey::DescribeCluster, describe_cluster::answer, ApiRoute::AnyBroker),
    row(ApiKey::DescribeTopicPartitions, describe_topic_partitions::answer, ApiRoute::CaughtUpBroker),
    row(ApiKey::DescribeQuorum, describe_quorum::answer, ApiRoute::QuorumLeader),
    row(ApiKey::DescribeLogDirs, describe_log_dirs::answer, ApiRoute::AnyBroker),
    row(ApiKey::DescribeProducers, describe_producers::answer, ApiRoute::AnyBroker),
    // Coordinators ask it, and operators who end a hanging transaction.
    row(ApiKey::WriteTxnMarkers, write_txn_markers::answer, ApiRoute::AnyBroker),
    row(ApiKey::ElectLeaders, elect_leaders::answer, ApiRoute::Controller),
    row(ApiKey::AlterPartitionReassignments, reassignments::answer_alter, ApiRoute::Controller),
    row(ApiKey::ListPartitionReassignments, reassignments::answer_list, ApiRoute::Controller),
    row(ApiKey::UnregisterBroker, unregister_broker::answer, ApiRoute::Controller),
    row(ApiKey::UpdateFeatures, update_features::answer, ApiRoute::AnyBroker),
    row(ApiKey::Vote, quorum::answer_vote, ApiRoute::PeersOnly),
    row(ApiKey::BeginQuorumEpoch, quorum::answer_begin, ApiRoute::PeersOnly),
    row(ApiKey::EndQuorumEpoch, quorum::answer_end, ApiRoute::PeersOnly),
    row(ApiKey::FetchSnapshot, quorum::answer_fetch_snapshot, ApiRoute::PeersOnly),
    row(ApiKey::AlterPartition, alter_partition::answer, ApiRoute::PeersOnly),
    row(ApiKey::AssignReplicasToDirs, assign_replicas_to_dirs::answer, ApiRoute::PeersOnly),
    row(ApiKey::BrokerRegistration, brokers::answer_registration, ApiRoute::PeersOnly),
    row(ApiKey::BrokerHeartbeat, brokers::answer_heartbeat, ApiRoute::PeersOnly),
    row(ApiKey::AllocateProducerIds, brokers::answer_producer_ids, ApiRoute::PeersOnly),
    row(ApiKey::Envelope, envelope::answer, ApiRoute::PeersOnly),
];

/// The row of the API with this key, if this broker answers it.
pub(super) fn row_of(key: i16) -> Option<&'static Row> {
    ANSWERED.iter().find(|row| row.api as i16 == key)
}

/// The APIs a broker answers clients, for the compatibility page.
pub fn answered_apis() -> impl Iterator<Item = ApiKey> {
    let advertised = ANSWERED
        .iter()
        .filter(|row| row.route != ApiRoute::PeersOnly);
    advertised.map(|row| row.api)
}

/// Said of a change that was made but that not every live broker knows in time.
const TOLD_LATE: &str = "The change is made, but not every live broker knew of it in time.";

/// Operations on a topic that a broker without an authorizer allows, as AclOperation bits: Read, Write,
/// Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs.
const TOPIC_OPERATIONS: i32 = 0b1101_1111_1000;
/// Operations on the cluster: Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs,
/// IdempotentWrite.
const CLUSTER_OPERATIONS: i32 = 0b1_1111_1010_0000;
/// What is written when nobody asked for the operations.
const OPERATIONS_NOT_ASKED: i32 = i32::MIN;

fn read_code(error: &ReadError) -> ErrorCode {
    match error {
        ReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        ReadError::Corrupt { .. } => ErrorCode::CorruptMessage,
        ReadError::Storage(_) => ErrorCode::KafkaStorageError,
    }
}

fn append_code(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::Malformed(_) => ErrorCode::CorruptMessage,
        AppendError::Miscounted | AppendError::NotNext { .. } => ErrorCode::InvalidRecord,
        AppendError::TooLarge { .. } => ErrorCode::MessageTooLarge,
        AppendError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
        AppendError::FencedProducer { .. } => ErrorCode::InvalidProducerEpoch,
        AppendError::OutsideTransaction { .. } => ErrorCode::InvalidTxnState,
        AppendError::FencedCoordinator { .. } => ErrorCode::TransactionCoordinatorFenced,
        AppendError::Storage(_) => ErrorCode::KafkaStorageError,
    }
}

/// Refuses what only a partition's leader may answer.
fn check_leads(partition: &Partition) -> Result<(), ErrorCode> {
    if partition.role.leads() {
        Ok(())
    } else {
        Err(ErrorCode::NotLeaderOrFollower)
    }
}

/// Refuses a change that has no time left: Apache Kafka's controller drops what it gets to after its deadline.
fn check_in_time(timeout_ms: i32) -> Result<(), NotDone> {
    match timeout_ms {
        ..=0 => Err(NotDone::TooLate),
        _ => Ok(()),
    }
}

/// How long an answer waits for every live broker to know the change: not at all if the request only validates.
fn spread_timeout_ms(timeout_ms: i32, validate_only: bool) -> i32 {
    if validate_only { 0 } else { timeout_ms }
}

/// Says of what was changed that not every live broker knew of it in time; what was refused stays refused.
fn say_late(error_code: &mut i16, message: &mut Option<String>) {
    if *error_code == ErrorCode::None.code() {
        *error_code = ErrorCode::RequestTimedOut.code();
        *message = Some(TOLD_LATE.to_owned());
    }
}

/// Whether a broker refused some of a group's topics or partitions before it asked the group's coordinator, which
/// answered for `judged` ones. Apache Kafka then has one entry per topic in the answer, else one as often as the request.
fn some_unknown(mut partitions: impl Iterator<Item = usize> + Clone, judged: usize) -> bool {
    partitions.clone().sum::<usize>() > judged || partitions.any(|count| count == 0)
}

/// Joins the entries of an answer that mean the same topic.
fn joined<T, K: Ord>(topics: Vec<T>, key: impl Fn(&T) -> K, join: impl Fn(&mut T, T)) -> Vec<T> {
    let mut places = BTreeMap::new();
    let mut joined: Vec<T> = Vec::with_capacity(topics.len());
    for topic in topics {
        let place = *places.entry(key(&topic)).or_insert(joined.len());
        match joined.get_mut(place) {
            Some(known) => join(known, topic),
            None => joined.push(topic),
        }
    }
    joined
}

/// Every partition a request names, for looking them up.
fn named_partitions<T>(
    topics: &[T],
    parts: impl Fn(&T) -> (&String, &Vec<i32>),
) -> BTreeSet<(&str, i32)> {
    let pairs = topics.iter().map(parts);
    pairs
        .flat_map(|(name, indexes)| indexes.iter().map(|index| (name.as_str(), *index)))
        .collect()
}

/// Compares the leader epoch a client believes in with the partition's (KIP-320); −1 is no belief.
fn check_epoch(partition: &Partition, believed: i32) -> Result<(), ErrorCode> {
    match LeaderEpoch(believed) {
        LeaderEpoch(..0) => Ok(()),
        epoch if epoch < partition.leader_epoch => Err(ErrorCode::FencedLeaderEpoch),
        epoch if epoch > partition.leader_epoch => Err(ErrorCode::UnknownLeaderEpoch),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use klar_wire::apis::api;

    use super::*;

    #[test]
    fn routes_agree_with_the_listeners_of_apache_kafka() {
        for row in ANSWERED {
            let api = api(row.api);
            assert_eq!(
                row.route == ApiRoute::PeersOnly,
                !api.on_broker,
                "{}",
                api.name
            );
            assert!(
                api.on_controller || !row.route.is_forwarded(),
                "{}",
                api.name
            );
        }
    }
}
