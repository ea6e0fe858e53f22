//! The errors that Apache Kafka 4.4 returns for each API that klar's broker handles.
//!
//! The table follows Kafka's request handlers where the Javadoc of a response lists more than they return. For example,
//! the group coordinator turns REQUEST_TIMED_OUT into COORDINATOR_NOT_AVAILABLE, and accepts a Heartbeat while it loads.
//! It leaves out errors that only a malformed request gets, and MEMBER_ID_REQUIRED, whose member id must be one that
//! the coordinator knows.

use klar_protocol::ErrorCode::*;
use klar_protocol::{ApiKey, ErrorCode};

use crate::error_spec::{
    ApiErrors, ErrorGroup, ErrorLevel, PossibleError, RequestCondition as Needs,
};

const fn row(
    api: ApiKey,
    paths: &'static [(&'static str, &'static str)],
    groups: &'static [ErrorGroup],
) -> ApiErrors {
    ApiErrors { api, paths, groups }
}

const fn top(errors: &'static [ErrorCode]) -> ErrorGroup {
    ErrorGroup::new(ErrorLevel::Top, errors)
}

const fn group(errors: &'static [ErrorCode]) -> ErrorGroup {
    ErrorGroup::new(ErrorLevel::Group, errors)
}

const fn every_entry(errors: &'static [ErrorCode]) -> ErrorGroup {
    ErrorGroup::new(ErrorLevel::EveryEntry, errors)
}

const fn entry(errors: &'static [ErrorCode]) -> ErrorGroup {
    ErrorGroup::new(ErrorLevel::Entry, errors)
}

const TOPIC_PARTITIONS: &[(&str, &str)] = &[("topics.partitions", "topics.partitions")];
const COORDINATOR_ERRORS: &[ErrorCode] = &[
    NotCoordinator,
    CoordinatorNotAvailable,
    CoordinatorLoadInProgress,
];
#[rustfmt::skip]
const TRANSACTION_ERRORS: &[ErrorCode] = &[
    ConcurrentTransactions, InvalidProducerIdMapping, InvalidTxnState, TransactionalIdAuthorizationFailed, UnknownServerError,
];
const CLUSTER_ERRORS: &[ErrorCode] = &[ClusterAuthorizationFailed, UnknownServerError];
/// A broker forwards these requests to the controller, and reports a timeout if it finds none.
const CONTROLLER_ERRORS: &[ErrorCode] = &[
    RequestTimedOut,
    ClusterAuthorizationFailed,
    UnknownServerError,
];
#[rustfmt::skip]
const ALTER_CONFIGS_ERRORS: &[ErrorGroup] = &[
    entry(&[InvalidConfig, PolicyViolation, InvalidRequest, RequestTimedOut, UnknownServerError]),
    entry(&[UnknownTopicOrPartition, TopicAuthorizationFailed]).needs(Needs::TopicName),
    entry(&[GroupAuthorizationFailed]).needs(Needs::Group),
    entry(&[ClusterAuthorizationFailed]).needs(Needs::ClusterResource),
];
/// The share coordinator reports everything for each partition.
#[rustfmt::skip]
const SHARE_STATE_ERRORS: &[ErrorCode] = &[
    NotCoordinator, CoordinatorNotAvailable, CoordinatorLoadInProgress, UnknownTopicOrPartition, UnknownServerError,
];
const SHARE_STATE_PARTITIONS: &[(&str, &str)] = &[("topics.partitions", "results.partitions")];
const SHARE_SESSION_ERRORS: ErrorGroup =
    top(&[ShareSessionNotFound, InvalidShareSessionEpoch]).needs(Needs::ShareSession);
/// A partition's leader reports the share coordinator's fencing as NOT_LEADER_OR_FOLLOWER, and its absence as
/// COORDINATOR_NOT_AVAILABLE.
#[rustfmt::skip]
const SHARE_PARTITION_ERRORS: &[ErrorCode] = &[
    NotLeaderOrFollower, UnknownTopicOrPartition, UnknownTopicId, CoordinatorNotAvailable, TopicAuthorizationFailed,
    UnknownServerError,
];
#[rustfmt::skip]
const SHARE_OFFSETS_ERRORS: &[ErrorCode] = &[
    NonEmptyGroup, GroupIdNotFound, InvalidGroupId, GroupAuthorizationFailed, UnsupportedVersion, UnknownServerError,
];

/// Every API that a rule can select. The most common APIs and errors come first.
#[rustfmt::skip]
pub static API_ERRORS: &[ApiErrors] = &[
    row(ApiKey::Produce, &[("topic_data.partition_data", "responses.partition_responses")], &[
        entry(&[NotLeaderOrFollower]),
        entry(&[RequestTimedOut, NotEnoughReplicasAfterAppend]).needs(Needs::AcksAll).after_work(),
        entry(&[NotEnoughReplicas]).needs(Needs::AcksAll),
        entry(&[
            KafkaStorageError, UnknownTopicOrPartition, MessageTooLarge, RecordListTooLarge, CorruptMessage, InvalidRecord,
            InvalidTimestamp, InvalidTopicException, TopicAuthorizationFailed, UnknownServerError,
        ]),
        entry(&[UnknownTopicId]).since(13).needs(Needs::TopicId),
        entry(&[OutOfOrderSequenceNumber, InvalidProducerEpoch]).needs(Needs::IdempotentBatch),
        entry(&[InvalidTxnState, InvalidProducerIdMapping]).needs(Needs::TransactionalId),
        entry(&[TransactionAbortable]).since(11).earlier(InvalidTxnState).needs(Needs::TransactionalId),
        entry(&[ConcurrentTransactions]).since(12).earlier(NotEnoughReplicas).needs(Needs::TransactionalId),
        every_entry(&[TransactionalIdAuthorizationFailed]).needs(Needs::TransactionalId),
    ]),
    row(ApiKey::Fetch, &[("topics.partitions", "responses.partitions")], &[
        entry(&[
            NotLeaderOrFollower, OffsetOutOfRange, UnknownTopicOrPartition, ReplicaNotAvailable, CorruptMessage,
            TopicAuthorizationFailed, UnknownServerError,
        ]),
        entry(&[KafkaStorageError]).since(6).earlier(NotLeaderOrFollower),
        entry(&[FencedLeaderEpoch, UnknownLeaderEpoch]).since(9).needs(Needs::LeaderEpoch),
        entry(&[UnknownTopicId, InconsistentTopicId]).since(13).needs(Needs::TopicId),
        entry(&[UnsupportedCompressionType]).until(9),
        top(&[FetchSessionIdNotFound, InvalidFetchSessionEpoch]).since(7).needs(Needs::FetchSession),
    ]),
    row(ApiKey::Metadata, &[("topics", "topics.partitions")], &[
        ErrorGroup::new(ErrorLevel::ListedPartitions, &[LeaderNotAvailable]),
        entry(&[UnknownTopicOrPartition, InvalidTopicException]).needs(Needs::TopicName),
        entry(&[TopicAuthorizationFailed, UnknownServerError]),
        entry(&[UnknownTopicId]).since(12).needs(Needs::TopicId),
    ]),
    row(ApiKey::ListOffsets, TOPIC_PARTITIONS, &[
        entry(&[NotLeaderOrFollower, UnknownTopicOrPartition, KafkaStorageError, TopicAuthorizationFailed, UnknownServerError]),
        entry(&[OffsetNotAvailable]).since(5).earlier(LeaderNotAvailable),
        entry(&[LeaderNotAvailable]).until(4),
        entry(&[FencedLeaderEpoch, UnknownLeaderEpoch]).since(4).needs(Needs::LeaderEpoch),
    ]),
    row(ApiKey::OffsetCommit, TOPIC_PARTITIONS, &[
        every_entry(COORDINATOR_ERRORS),
        every_entry(&[RebalanceInProgress, IllegalGeneration]).needs(Needs::MemberId),
        every_entry(&[UnknownMemberId, InvalidCommitOffsetSize, GroupAuthorizationFailed, UnknownServerError]),
        every_entry(&[FencedInstanceId]).since(7).needs(Needs::InstanceId),
        every_entry(&[StaleMemberEpoch]).since(9).needs(Needs::MemberId),
        every_entry(&[GroupIdNotFound]).since(9).earlier(IllegalGeneration).needs(Needs::MemberId),
        entry(&[OffsetMetadataTooLarge, UnknownTopicOrPartition, TopicAuthorizationFailed]),
        entry(&[UnknownTopicId]).since(10).needs(Needs::TopicId),
    ]),
    row(ApiKey::OffsetFetch, &[
        ("groups.topics.partition_indexes", "groups.topics.partitions"), ("topics.partition_indexes", "topics.partitions"),
    ], &[
        group(COORDINATOR_ERRORS),
        group(&[GroupAuthorizationFailed, UnknownServerError]),
        group(&[UnknownMemberId, StaleMemberEpoch]).since(9).needs(Needs::MemberId),
        entry(&[UnstableOffsetCommit]).since(7).needs(Needs::RequireStable),
        entry(&[TopicAuthorizationFailed]),
        entry(&[UnknownTopicId]).since(10).needs(Needs::TopicId),
    ]),
    row(ApiKey::FindCoordinator, &[("coordinator_keys", "coordinators")], &[
        entry(&[CoordinatorNotAvailable, UnknownServerError]),
        entry(&[GroupAuthorizationFailed]).needs(Needs::Group),
        entry(&[TransactionalIdAuthorizationFailed]).since(1).needs(Needs::TransactionalId),
    ]),
    row(ApiKey::JoinGroup, &[], &[
        top(COORDINATOR_ERRORS),
        top(&[
            RebalanceInProgress, InconsistentGroupProtocol, InvalidSessionTimeout, GroupMaxSizeReached, InvalidGroupId,
            GroupAuthorizationFailed, UnknownServerError,
        ]),
        top(&[UnknownMemberId]).needs(Needs::MemberId),
        top(&[FencedInstanceId]).since(5).needs(Needs::InstanceId),
    ]),
    row(ApiKey::SyncGroup, &[], &[
        top(COORDINATOR_ERRORS),
        top(&[RebalanceInProgress, IllegalGeneration, UnknownMemberId, GroupAuthorizationFailed, UnknownServerError]),
        top(&[FencedInstanceId]).since(3).needs(Needs::InstanceId),
        top(&[InconsistentGroupProtocol]).since(5),
    ]),
    row(ApiKey::Heartbeat, &[], &[
        top(&[
            RebalanceInProgress, NotCoordinator, CoordinatorNotAvailable, IllegalGeneration, UnknownMemberId,
            GroupAuthorizationFailed, UnknownServerError,
        ]),
        top(&[FencedInstanceId]).since(3).needs(Needs::InstanceId),
    ]),
    row(ApiKey::LeaveGroup, &[("members", "members")], &[
        top(COORDINATOR_ERRORS),
        top(&[GroupAuthorizationFailed, UnknownServerError]),
        entry(&[UnknownMemberId]),
        entry(&[FencedInstanceId]).since(3).needs(Needs::InstanceId),
    ]),
    row(ApiKey::ConsumerGroupHeartbeat, &[], &[
        top(COORDINATOR_ERRORS),
        top(&[
            FencedMemberEpoch, UnknownMemberId, GroupMaxSizeReached, UnsupportedAssignor, GroupIdNotFound, InvalidRequest,
            GroupAuthorizationFailed, TopicAuthorizationFailed, UnsupportedVersion, UnknownServerError,
        ]),
        top(&[UnreleasedInstanceId, FencedInstanceId]).needs(Needs::InstanceId),
        top(&[InvalidRegularExpression]).since(1).needs(Needs::RegexSubscription),
    ]),
    row(ApiKey::ShareGroupHeartbeat, &[], &[
        top(COORDINATOR_ERRORS),
        top(&[
            FencedMemberEpoch, UnknownMemberId, GroupMaxSizeReached, GroupIdNotFound, InvalidRequest, GroupAuthorizationFailed,
            TopicAuthorizationFailed, UnsupportedVersion, UnknownServerError,
        ]),
    ]),
    row(ApiKey::ShareFetch, &[("topics.partitions", "responses.partitions")], &[
        entry(SHARE_PARTITION_ERRORS),
        ErrorGroup::new(ErrorLevel::Acknowledgements, &[InvalidRecordState]).needs(Needs::Acknowledgements),
        ErrorGroup::new(ErrorLevel::Acquisition, &[KafkaStorageError, CorruptMessage]),
        SHARE_SESSION_ERRORS,
        top(&[ShareSessionLimitReached]).needs(Needs::NewShareSession),
        top(&[GroupAuthorizationFailed, UnsupportedVersion]),
    ]),
    row(ApiKey::ShareAcknowledge, &[("topics.partitions", "responses.partitions")], &[
        entry(&[InvalidRecordState]).needs(Needs::Acknowledgements),
        entry(SHARE_PARTITION_ERRORS),
        SHARE_SESSION_ERRORS,
        top(&[GroupAuthorizationFailed, UnsupportedVersion]),
    ]),
    row(ApiKey::InitProducerId, &[], &[
        // A broker that waits for a block of producer ids also responds with COORDINATOR_LOAD_IN_PROGRESS.
        top(&[CoordinatorLoadInProgress, UnknownServerError]),
        top(&[
            NotCoordinator, CoordinatorNotAvailable, ConcurrentTransactions, InvalidTransactionTimeout,
            TransactionalIdAuthorizationFailed,
        ]).needs(Needs::TransactionalId),
        top(&[ProducerFenced]).since(4).earlier(InvalidProducerEpoch).needs(Needs::EpochBump),
        top(&[InvalidProducerEpoch]).since(3).until(3).needs(Needs::EpochBump),
        top(&[ClusterAuthorizationFailed]).needs(Needs::ClusterResource),
    ]),
    row(ApiKey::AddPartitionsToTxn, &[
        ("transactions.topics.partitions", "results_by_transaction.topic_results.results_by_partition"),
        ("v3_and_below_topics.partitions", "results_by_topic_v3_and_below.results_by_partition"),
    ], &[
        every_entry(COORDINATOR_ERRORS),
        every_entry(&[ConcurrentTransactions, InvalidProducerIdMapping, InvalidTxnState, UnknownServerError]),
        every_entry(&[ProducerFenced]).since(2).earlier(InvalidProducerEpoch),
        every_entry(&[InvalidProducerEpoch]).until(1),
        ErrorGroup::new(ErrorLevel::AtomicEntry, &[UnknownTopicOrPartition]),
        // Only brokers send version 4 and later, and they are authorized as brokers.
        ErrorGroup::new(ErrorLevel::AtomicEntry, &[TopicAuthorizationFailed]).until(3),
        every_entry(&[TransactionalIdAuthorizationFailed]).until(3),
        top(&[ClusterAuthorizationFailed]).since(4),
        entry(&[TransactionAbortable]).since(5),
    ]),
    row(ApiKey::AddOffsetsToTxn, &[], &[
        top(COORDINATOR_ERRORS),
        top(TRANSACTION_ERRORS),
        top(&[GroupAuthorizationFailed]),
        top(&[ProducerFenced]).since(2).earlier(InvalidProducerEpoch),
        top(&[InvalidProducerEpoch]).until(1),
    ]),
    row(ApiKey::TxnOffsetCommit, TOPIC_PARTITIONS, &[
        every_entry(&[NotCoordinator, CoordinatorNotAvailable]),
        every_entry(&[CoordinatorLoadInProgress]).since(2).earlier(CoordinatorNotAvailable),
        every_entry(&[
            InvalidProducerEpoch, InvalidProducerIdMapping, InvalidTxnState, GroupAuthorizationFailed,
            TransactionalIdAuthorizationFailed, UnknownServerError,
        ]),
        every_entry(&[IllegalGeneration, UnknownMemberId]).since(3).needs(Needs::MemberId),
        every_entry(&[FencedInstanceId]).since(3).needs(Needs::InstanceId),
        every_entry(&[TransactionAbortable]).since(4).earlier(InvalidTxnState),
        every_entry(&[StaleMemberEpoch, GroupIdNotFound]).since(6).earlier(IllegalGeneration).needs(Needs::MemberId),
        entry(&[OffsetMetadataTooLarge, UnknownTopicOrPartition, TopicAuthorizationFailed]),
        entry(&[UnknownTopicId]).since(6).needs(Needs::TopicId),
    ]),
    row(ApiKey::EndTxn, &[], &[
        top(COORDINATOR_ERRORS),
        top(TRANSACTION_ERRORS),
        top(&[ProducerFenced]).since(2).earlier(InvalidProducerEpoch),
        top(&[InvalidProducerEpoch]).until(1),
    ]),
    row(ApiKey::SaslHandshake, &[], &[top(&[UnsupportedSaslMechanism, IllegalSaslState])]),
    row(ApiKey::SaslAuthenticate, &[], &[top(&[SaslAuthenticationFailed, IllegalSaslState])]),
    row(ApiKey::ApiVersions, &[], &[
        top(&[InvalidRequest]).since(3),
        top(&[RebootstrapRequired]).since(5).needs(Needs::ClusterId),
    ]),
    row(ApiKey::OffsetForLeaderEpoch, TOPIC_PARTITIONS, &[
        entry(&[NotLeaderOrFollower, UnknownTopicOrPartition, KafkaStorageError, TopicAuthorizationFailed, UnknownServerError]),
        entry(&[FencedLeaderEpoch, UnknownLeaderEpoch]).needs(Needs::LeaderEpoch),
    ]),
    row(ApiKey::CreateTopics, &[("topics", "topics")], &[
        entry(&[
            TopicAlreadyExists, InvalidReplicationFactor, InvalidPartitions, InvalidReplicaAssignment, InvalidConfig,
            InvalidTopicException, PolicyViolation, InvalidRequest, TopicAuthorizationFailed,
        ]),
        every_entry(&[RequestTimedOut, UnknownServerError]),
        entry(&[ThrottlingQuotaExceeded]).since(6),
    ]),
    row(ApiKey::DeleteTopics, &[("topics|topic_names", "responses")], &[
        entry(&[UnknownTopicOrPartition]).needs(Needs::TopicName),
        entry(&[UnknownTopicId]).since(6).needs(Needs::TopicId),
        entry(&[TopicAuthorizationFailed]),
        every_entry(&[RequestTimedOut, UnknownServerError]),
        every_entry(&[TopicDeletionDisabled]).since(3).earlier(InvalidRequest),
        entry(&[ThrottlingQuotaExceeded]).since(5),
    ]),
    row(ApiKey::CreatePartitions, &[("topics", "results")], &[
        entry(&[
            InvalidPartitions, UnknownTopicOrPartition, InvalidReplicaAssignment, InvalidReplicationFactor,
            TopicAuthorizationFailed,
        ]),
        every_entry(&[RequestTimedOut, UnknownServerError]),
        entry(&[ThrottlingQuotaExceeded]).since(3),
    ]),
    row(ApiKey::DeleteRecords, TOPIC_PARTITIONS, &[
        entry(&[
            NotLeaderOrFollower, OffsetOutOfRange, UnknownTopicOrPartition, PolicyViolation, KafkaStorageError,
            InvalidTopicException, TopicAuthorizationFailed, UnknownServerError,
        ]),
        entry(&[RequestTimedOut]).after_work(),
    ]),
    row(ApiKey::DescribeGroups, &[("groups", "groups")], &[
        entry(COORDINATOR_ERRORS),
        entry(&[GroupAuthorizationFailed, UnknownServerError]),
        entry(&[GroupIdNotFound]).since(6),
    ]),
    row(ApiKey::ConsumerGroupDescribe, &[("group_ids", "groups")], &[
        entry(COORDINATOR_ERRORS),
        entry(&[GroupIdNotFound, InvalidGroupId, GroupAuthorizationFailed, TopicAuthorizationFailed, UnknownServerError]),
        every_entry(&[UnsupportedVersion]),
    ]),
    row(ApiKey::ShareGroupDescribe, &[("group_ids", "groups")], &[
        entry(COORDINATOR_ERRORS),
        entry(&[GroupIdNotFound, InvalidGroupId, GroupAuthorizationFailed, TopicAuthorizationFailed, UnknownServerError]),
        every_entry(&[UnsupportedVersion]),
    ]),
    row(ApiKey::DescribeShareGroupOffsets, &[("groups.topics.partitions", "groups.topics.partitions")], &[
        group(COORDINATOR_ERRORS),
        group(&[GroupAuthorizationFailed, UnsupportedVersion, UnknownServerError]),
        entry(&[TopicAuthorizationFailed]),
    ]),
    row(ApiKey::AlterShareGroupOffsets, &[("topics.partitions", "responses.partitions")], &[
        top(COORDINATOR_ERRORS),
        top(SHARE_OFFSETS_ERRORS),
        entry(&[UnknownTopicOrPartition, TopicAuthorizationFailed]),
    ]),
    row(ApiKey::DeleteShareGroupOffsets, &[("topics", "responses")], &[
        top(COORDINATOR_ERRORS),
        top(SHARE_OFFSETS_ERRORS),
        entry(&[UnknownTopicOrPartition, TopicAuthorizationFailed]),
    ]),
    row(ApiKey::ListGroups, &[], &[top(&[CoordinatorLoadInProgress, CoordinatorNotAvailable, UnknownServerError])]),
    row(ApiKey::DeleteGroups, &[("groups_names", "results")], &[
        entry(COORDINATOR_ERRORS),
        entry(&[NonEmptyGroup, GroupIdNotFound, InvalidGroupId, GroupAuthorizationFailed, UnknownServerError]),
    ]),
    row(ApiKey::OffsetDelete, TOPIC_PARTITIONS, &[
        top(COORDINATOR_ERRORS),
        top(&[GroupIdNotFound, NonEmptyGroup, InvalidGroupId, GroupAuthorizationFailed, UnknownServerError]),
        entry(&[GroupSubscribedToTopic, UnknownTopicOrPartition, TopicAuthorizationFailed]),
    ]),
    row(ApiKey::DescribeTransactions, &[("transactional_ids", "transaction_states")], &[
        entry(COORDINATOR_ERRORS),
        entry(&[TransactionalIdNotFound, TransactionalIdAuthorizationFailed, UnknownServerError]),
    ]),
    row(ApiKey::ListTransactions, &[], &[top(&[CoordinatorLoadInProgress, CoordinatorNotAvailable, UnknownServerError])]),
    row(ApiKey::DescribeConfigs, &[("resources", "results")], &[
        entry(&[UnknownTopicOrPartition, InvalidTopicException, TopicAuthorizationFailed]).needs(Needs::TopicName),
        entry(&[GroupAuthorizationFailed]).needs(Needs::Group),
        entry(&[ClusterAuthorizationFailed]).needs(Needs::ClusterResource),
        entry(&[InvalidRequest, UnknownServerError]),
    ]),
    row(ApiKey::AlterConfigs, &[("resources", "responses")], ALTER_CONFIGS_ERRORS),
    row(ApiKey::IncrementalAlterConfigs, &[("resources", "responses")], ALTER_CONFIGS_ERRORS),
    row(ApiKey::ListConfigResources, &[], &[top(CLUSTER_ERRORS)]),
    row(ApiKey::DescribeCluster, &[], &[top(&[UnknownServerError]), top(&[MismatchedEndpointType]).since(1)]),
    row(ApiKey::DescribeTopicPartitions, &[("topics", "topics")], &[
        entry(&[UnknownTopicOrPartition, InvalidTopicException, TopicAuthorizationFailed, UnknownServerError]),
    ]),
    row(ApiKey::DescribeProducers, &[("topics.partition_indexes", "topics.partitions")], &[
        entry(&[NotLeaderOrFollower, UnknownTopicOrPartition, KafkaStorageError, TopicAuthorizationFailed, UnknownServerError]),
    ]),
    row(ApiKey::DescribeLogDirs, &[], &[top(CLUSTER_ERRORS).since(3)]),
    row(ApiKey::AlterReplicaLogDirs, &[("dirs.topics.partitions", ".results.partitions")], &[
        entry(&[LogDirNotFound, KafkaStorageError, ReplicaNotAvailable, InvalidTopicException]),
        every_entry(CLUSTER_ERRORS),
    ]),
    row(ApiKey::ElectLeaders, &[("topic_partitions.partitions", "replica_election_results.partition_result")], &[
        entry(&[ElectionNotNeeded, PreferredLeaderNotAvailable, UnknownTopicOrPartition]),
        entry(&[EligibleLeadersNotAvailable]).since(1),
        top(CONTROLLER_ERRORS),
    ]),
    row(ApiKey::AlterPartitionReassignments, &[("topics.partitions", "responses.partitions")], &[
        entry(&[InvalidReplicaAssignment, NoReassignmentInProgress, UnknownTopicOrPartition]),
        entry(&[InvalidReplicationFactor]).since(1),
        top(CONTROLLER_ERRORS),
    ]),
    row(ApiKey::ListPartitionReassignments, &[], &[top(CONTROLLER_ERRORS)]),
    row(ApiKey::DescribeAcls, &[], &[top(&[SecurityDisabled]), top(CLUSTER_ERRORS)]),
    row(ApiKey::CreateAcls, &[("creations", "results")], &[every_entry(&[SecurityDisabled]), every_entry(CONTROLLER_ERRORS)]),
    row(ApiKey::DeleteAcls, &[("filters", "filter_results")], &[every_entry(&[SecurityDisabled]), every_entry(CONTROLLER_ERRORS)]),
    row(ApiKey::DescribeClientQuotas, &[], &[top(&[InvalidRequest]), top(CLUSTER_ERRORS)]),
    row(ApiKey::AlterClientQuotas, &[("entries", "entries")], &[entry(&[InvalidRequest]), every_entry(CONTROLLER_ERRORS)]),
    row(ApiKey::DescribeUserScramCredentials, &[("users", "results")], &[entry(&[ResourceNotFound]), top(CLUSTER_ERRORS)]),
    row(ApiKey::AlterUserScramCredentials, &[("deletions|upsertions", "results")], &[
        entry(&[UnacceptableCredential, UnsupportedSaslMechanism, ResourceNotFound]),
        every_entry(CONTROLLER_ERRORS),
    ]),
    row(ApiKey::DescribeQuorum, &[("topics.partitions", "topics.partitions")], &[
        entry(&[NotLeaderOrFollower, UnknownTopicOrPartition]),
        top(CONTROLLER_ERRORS),
    ]),
    row(ApiKey::WriteTxnMarkers, &[("markers.topics.partition_indexes", "markers.topics.partitions")], &[
        entry(&[
            NotLeaderOrFollower, NotEnoughReplicas, UnknownTopicOrPartition, KafkaStorageError, InvalidProducerEpoch,
            TransactionCoordinatorFenced,
        ]),
        entry(&[RequestTimedOut, NotEnoughReplicasAfterAppend]).after_work(),
        every_entry(CLUSTER_ERRORS),
    ]),
    row(ApiKey::InitializeShareGroupState, SHARE_STATE_PARTITIONS, &[
        entry(SHARE_STATE_ERRORS),
        entry(&[FencedStateEpoch]),
        every_entry(&[ClusterAuthorizationFailed]),
    ]),
    row(ApiKey::ReadShareGroupState, SHARE_STATE_PARTITIONS, &[
        entry(SHARE_STATE_ERRORS),
        entry(&[FencedLeaderEpoch, InvalidRequest]),
        every_entry(&[ClusterAuthorizationFailed]),
    ]),
    row(ApiKey::WriteShareGroupState, SHARE_STATE_PARTITIONS, &[
        entry(SHARE_STATE_ERRORS),
        entry(&[FencedLeaderEpoch, FencedStateEpoch]),
        every_entry(&[ClusterAuthorizationFailed]),
    ]),
    row(ApiKey::DeleteShareGroupState, SHARE_STATE_PARTITIONS, &[
        entry(SHARE_STATE_ERRORS),
        every_entry(&[ClusterAuthorizationFailed]),
    ]),
    row(ApiKey::ReadShareGroupStateSummary, SHARE_STATE_PARTITIONS, &[
        entry(SHARE_STATE_ERRORS),
        every_entry(&[ClusterAuthorizationFailed]),
    ]),
    row(ApiKey::UnregisterBroker, &[], &[top(&[BrokerIdNotRegistered]), top(CONTROLLER_ERRORS)]),
    row(ApiKey::UpdateFeatures, &[], &[top(&[InvalidUpdateVersion]), top(CONTROLLER_ERRORS)]),
    // Only brokers send these. They can be delayed or cut off.
    row(ApiKey::Vote, &[], &[]),
    row(ApiKey::BeginQuorumEpoch, &[], &[]),
    row(ApiKey::EndQuorumEpoch, &[], &[]),
    row(ApiKey::FetchSnapshot, &[], &[]),
    row(ApiKey::AlterPartition, &[], &[]),
    row(ApiKey::AssignReplicasToDirs, &[], &[]),
    row(ApiKey::BrokerRegistration, &[], &[]),
    row(ApiKey::BrokerHeartbeat, &[], &[]),
    row(ApiKey::AllocateProducerIds, &[], &[]),
    row(ApiKey::Envelope, &[], &[]),
];

pub(crate) fn api_errors(api: ApiKey) -> Option<&'static ApiErrors> {
    API_ERRORS.iter().find(|row| row.api == api)
}

/// The APIs that a rule can select, the most common first.
pub fn selectable_apis() -> Vec<ApiKey> {
    API_ERRORS.iter().map(|row| row.api).collect()
}

/// The errors that can be injected into some version of an API, the most common first.
pub fn possible_errors(api: ApiKey) -> Vec<PossibleError> {
    let groups = api_errors(api).into_iter().flat_map(|row| row.groups);
    let errors = groups.flat_map(|group| {
        group.errors.iter().map(|&error| PossibleError {
            error,
            is_work_done: group.is_work_done,
        })
    });
    errors.collect()
}
