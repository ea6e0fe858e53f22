//! TxnOffsetCommit (28): commits a group's offsets as part of a transaction (KIP-98).
//!
//! The offsets are pending until the transaction's marker is in the group's partition of `__consumer_offsets`. Before
//! they are written, that partition has to belong to the transaction: from version 5 on this request adds it (KIP-890);
//! before that the client did with AddOffsetsToTxn. Generation, member and instance are checked from version 3 on
//! (KIP-447), and topics are named by id from version 6 on.
//!
//! Differs from Apache Kafka: during klar's live reset, a position from before the reset gets ILLEGAL_GENERATION.

use klar_base::ids::{ProducerEpoch, ProducerId};
use klar_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klar_protocol::messages::txn_offset_commit::TxnOffsetCommitRequest;
use klar_protocol::{ErrorCode, WireReader};
use klar_state::group::{CommitIdentity, OFFSETS_TOPIC};

use super::offset_commit::{commit_error_codes, fill_commit_response, prepare_offset_commits};
use crate::coordinator_steps::groups::{group_shard_index, update_group_shard};
use crate::coordinator_steps::waits::respond_once_committed;
use crate::coordinators::group_responses::{GroupResponse, group_error_code};
use crate::coordinators::groups::ShardLookupError;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;
use crate::txn_verification::{TxnClientSupport, TxnProducerInfo};

/// First version that names topics by id, and that knows member epochs.
const FIRST_VERSION_WITH_TOPIC_IDS: i16 = 6;
/// Offsets have no sequence numbers.
const NO_SEQUENCE: i32 = -1;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let mut request = TxnOffsetCommitRequest::decode(reader, context.version)?;
    broker
        .connections
        .on_group_request(context.connection, &request.group_id);
    broker
        .connections
        .on_transactional_request(context.connection, &request.transactional_id);
    check_nested_entry_count(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let connections = &mut broker.connections;
    connections.on_member_request(context.connection, &request.group_id, &request.member_id);
    let has_topic_ids = context.version >= FIRST_VERSION_WITH_TOPIC_IDS;
    let offsets = take_as_offset_commit(&mut request);
    let (response, commits, positions) =
        prepare_offset_commits(&broker.node, has_topic_ids, &offsets);
    let shard_index = match group_shard_index(broker, context, &request.group_id) {
        _ if positions.is_empty() => Err(ErrorCode::None),
        Ok(index) => match verify_txn_offset_commit(broker, context, &request, index) {
            Some(verified) => verified.map(|()| index),
            None => return Ok(Disposition::RetryLater),
        },
        Err(ShardLookupError::Rejected(group_error)) => Err(group_error_code(group_error)),
        Err(ShardLookupError::RetryLater) => return Ok(Disposition::RetryLater),
    };
    // If the group has moved meanwhile, the verification result must not be used for the connection's next request.
    broker
        .txn_verifications
        .cancel_verification(context.connection);
    let (codes, barriers) = match shard_index {
        Err(error) => (vec![error.code(); positions.len()], Vec::new()),
        Ok(index) => {
            let committer = CommitIdentity {
                member_id: &request.member_id,
                instance_id: request.group_instance_id.as_deref(),
                epoch: request.generation_id,
                supports_member_epochs: has_topic_ids,
            };
            let (id, epoch) = (request.producer_id, request.producer_epoch);
            let producer = (ProducerId(id), ProducerEpoch(epoch));
            let committed = update_group_shard(broker, context, index, true, |shard, caller| {
                shard.commit_in_transaction(producer, caller, &request.group_id, committer, commits)
            });
            commit_error_codes(committed, positions.len())
        }
    };
    let response =
        GroupResponse::TxnOffsetCommit(fill_commit_response(response, &positions, &codes));
    respond_once_committed(broker, context, response, barriers);
    Ok(Disposition::Parked)
}

/// Moves the offsets into an OffsetCommit request.
fn take_as_offset_commit(request: &mut TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let topics = std::mem::take(&mut request.topics).into_iter();
    let topics = topics.map(|topic| OffsetCommitRequestTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .into_iter()
            .map(|partition| OffsetCommitRequestPartition {
                partition_index: partition.partition_index,
                committed_offset: partition.committed_offset,
                committed_leader_epoch: partition.committed_leader_epoch,
                committed_metadata: partition.committed_metadata,
            })
            .collect(),
    });
    OffsetCommitRequest {
        topics: topics.collect(),
        ..OffsetCommitRequest::default()
    }
}

/// Whether a transaction may write to the group's partition of `__consumer_offsets`; `None` while the transaction
/// coordinator has not responded.
fn verify_txn_offset_commit(
    broker: &mut Broker,
    context: &RequestContext,
    request: &TxnOffsetCommitRequest,
    index: i32,
) -> Option<Result<(), ErrorCode>> {
    let topic = broker.node.image.topic_by_name(OFFSETS_TOPIC)?;
    let key = (topic.id, index);
    let txn_producer = TxnProducerInfo {
        id: request.transactional_id.clone(),
        producer: ProducerId(request.producer_id),
        epoch: ProducerEpoch(request.producer_epoch),
        support: TxnClientSupport::from_version(context.api, context.version),
    };
    let verified = broker.txn_verifications.verify_txn_writes(
        &broker.node,
        &mut broker.replicas,
        context,
        &txn_producer,
        &[(key, NO_SEQUENCE)],
    )?;
    // Map the errors that would make a producer look for the leader to those that make it find the coordinator again,
    // or retry.
    Some(verified.check(key).map_err(|error| match error {
        ErrorCode::NotLeaderOrFollower => ErrorCode::NotCoordinator,
        ErrorCode::UnknownTopicOrPartition => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NetworkException => ErrorCode::CoordinatorLoadInProgress,
        error => error,
    }))
}
