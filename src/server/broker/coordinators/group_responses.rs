//! The responses of a group coordinator. They may be delayed, and may turn into errors meanwhile.

use klar_protocol::ErrorCode;
use klar_protocol::messages::consumer_group_describe::ConsumerGroupDescribeResponse;
use klar_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatResponse;
use klar_protocol::messages::delete_groups::DeleteGroupsResponse;
use klar_protocol::messages::heartbeat::HeartbeatResponse;
use klar_protocol::messages::join_group::{JoinGroupResponse, JoinGroupResponseMember};
use klar_protocol::messages::leave_group::LeaveGroupResponse;
use klar_protocol::messages::offset_commit::OffsetCommitResponse;
use klar_protocol::messages::offset_delete::OffsetDeleteResponse;
use klar_protocol::messages::offset_fetch::OffsetFetchResponse;
use klar_protocol::messages::sync_group::SyncGroupResponse;
use klar_protocol::messages::txn_offset_commit::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use klar_state::group::{GroupError, GroupReply, JoinGroupResult, SyncGroupResult};

use crate::request::{Disposition, HandlerResult, RequestContext};

const FIRST_VERSION_WITH_NULL_PROTOCOL_NAME: i16 = 7;
const FIRST_VERSION_WITH_LOAD_IN_PROGRESS: i16 = 2;

/// A group coordinator's response that has not been encoded yet.
#[derive(Debug)]
pub(crate) enum GroupResponse {
    Join(Box<JoinGroupResponse>),
    Sync(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
    ConsumerDescribe(ConsumerGroupDescribeResponse),
    Leave(LeaveGroupResponse),
    OffsetCommit(OffsetCommitResponse),
    /// Held as an OffsetCommit response and converted when it is encoded.
    TxnOffsetCommit(OffsetCommitResponse),
    OffsetFetch(OffsetFetchResponse),
    DeleteGroups(DeleteGroupsResponse),
    OffsetDelete(OffsetDeleteResponse),
}

/// Kafka's error code for a group error.
pub(crate) fn group_error_code(error: GroupError) -> ErrorCode {
    match error {
        GroupError::InvalidGroupId => ErrorCode::InvalidGroupId,
        GroupError::InvalidSessionTimeout => ErrorCode::InvalidSessionTimeout,
        GroupError::UnknownMember => ErrorCode::UnknownMemberId,
        GroupError::MemberIdRequired => ErrorCode::MemberIdRequired,
        GroupError::InconsistentProtocol => ErrorCode::InconsistentGroupProtocol,
        GroupError::GroupFull => ErrorCode::GroupMaxSizeReached,
        GroupError::IllegalGeneration => ErrorCode::IllegalGeneration,
        GroupError::FencedInstance => ErrorCode::FencedInstanceId,
        GroupError::RebalanceInProgress => ErrorCode::RebalanceInProgress,
        GroupError::NonEmptyGroup => ErrorCode::NonEmptyGroup,
        GroupError::GroupNotFound | GroupError::NotShareGroup => ErrorCode::GroupIdNotFound,
        GroupError::SubscribedToTopic => ErrorCode::GroupSubscribedToTopic,
        GroupError::OffsetMetadataTooLarge => ErrorCode::OffsetMetadataTooLarge,
        GroupError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        GroupError::NotAvailable => ErrorCode::CoordinatorNotAvailable,
        GroupError::NotCoordinator => ErrorCode::NotCoordinator,
        GroupError::Loading => ErrorCode::CoordinatorLoadInProgress,
        GroupError::InvalidRequest(_) => ErrorCode::InvalidRequest,
        GroupError::FencedMemberEpoch => ErrorCode::FencedMemberEpoch,
        GroupError::StaleMemberEpoch => ErrorCode::StaleMemberEpoch,
        GroupError::UnreleasedInstance => ErrorCode::UnreleasedInstanceId,
        GroupError::UnsupportedAssignor => ErrorCode::UnsupportedAssignor,
        GroupError::InvalidRegularExpression => ErrorCode::InvalidRegularExpression,
        GroupError::OldVersion => ErrorCode::UnsupportedVersion,
    }
}

/// The numeric error code for a result.
pub(crate) fn group_result_code<T>(outcome: &Result<T, GroupError>) -> i16 {
    match outcome {
        Ok(_) => 0,
        Err(error) => group_error_code(*error).code(),
    }
}

/// The response to a JoinGroup or SyncGroup request that waited for a rebalance.
pub(crate) fn rebalance_response(context: &RequestContext, reply: GroupReply) -> GroupResponse {
    match reply {
        GroupReply::Joined(joined) => GroupResponse::Join(Box::new(join_response(*joined))),
        GroupReply::JoinFailed(error, id) => {
            GroupResponse::Join(Box::new(join_error_response(context, error, id)))
        }
        GroupReply::Synced(synced) => GroupResponse::Sync(sync_response(synced)),
        other => unreachable!("not a reply to JoinGroup or SyncGroup: {other:?}"),
    }
}

fn join_response(joined: JoinGroupResult) -> JoinGroupResponse {
    let members = joined.members.into_iter();
    JoinGroupResponse {
        generation_id: joined.generation,
        protocol_type: joined.protocol_type,
        protocol_name: joined.protocol,
        leader: joined.leader,
        skip_assignment: joined.skip_assignment,
        member_id: joined.member_id,
        members: members
            .map(|member| JoinGroupResponseMember {
                member_id: member.member_id,
                group_instance_id: member.instance_id,
                metadata: member.metadata,
            })
            .collect(),
        ..JoinGroupResponse::default()
    }
}

fn join_error_response(
    context: &RequestContext,
    error: GroupError,
    member_id: String,
) -> JoinGroupResponse {
    JoinGroupResponse {
        error_code: group_error_code(error).code(),
        generation_id: -1,
        // Older versions do not allow null here.
        protocol_name: (context.version < FIRST_VERSION_WITH_NULL_PROTOCOL_NAME).then(String::new),
        member_id,
        ..JoinGroupResponse::default()
    }
}

fn sync_response(synced: Result<SyncGroupResult, GroupError>) -> SyncGroupResponse {
    match synced {
        Ok(synced) => SyncGroupResponse {
            protocol_type: synced.protocol_type,
            protocol_name: synced.protocol,
            assignment: synced.assignment,
            ..SyncGroupResponse::default()
        },
        Err(error) => SyncGroupResponse {
            error_code: group_error_code(error).code(),
            ..SyncGroupResponse::default()
        },
    }
}

impl GroupResponse {
    /// Turns one entry of the response into an error, because its change is not known to be committed.
    pub fn fail_unbatched_response(&mut self, position: usize, error: GroupError) {
        let code = group_error_code(error).code();
        match self {
            GroupResponse::Join(response) => {
                **response = JoinGroupResponse {
                    error_code: code,
                    member_id: std::mem::take(&mut response.member_id),
                    protocol_name: Some(String::new()),
                    ..JoinGroupResponse::default()
                };
            }
            GroupResponse::Sync(response) => {
                *response = SyncGroupResponse {
                    error_code: code,
                    ..SyncGroupResponse::default()
                };
            }
            GroupResponse::Heartbeat(response) => response.error_code = code,
            GroupResponse::ConsumerHeartbeat(response) => {
                *response = ConsumerGroupHeartbeatResponse {
                    error_code: code,
                    error_message: Some(error.to_string()),
                    ..ConsumerGroupHeartbeatResponse::default()
                };
            }
            GroupResponse::ConsumerDescribe(response) => {
                if let Some(group) = response.groups.get_mut(position) {
                    group.error_code = code;
                    group.error_message = Some(error.to_string());
                    group.members.clear();
                }
            }
            GroupResponse::Leave(response) => {
                response.error_code = code;
                response.members.clear();
            }
            GroupResponse::OffsetCommit(response) | GroupResponse::TxnOffsetCommit(response) => {
                let topics = response.topics.iter_mut();
                for partition in topics.flat_map(|topic| &mut topic.partitions) {
                    if partition.error_code == 0 {
                        partition.error_code = code;
                    }
                }
            }
            GroupResponse::OffsetFetch(response) => match response.groups.get_mut(position) {
                Some(group) => {
                    group.error_code = code;
                    group.topics.clear();
                }
                None => fail_offset_fetch(response, code),
            },
            GroupResponse::DeleteGroups(response) => {
                if let Some(result) = response.results.get_mut(position) {
                    result.error_code = code;
                }
            }
            GroupResponse::OffsetDelete(response) => {
                response.error_code = code;
                response.topics.clear();
            }
        }
    }

    /// Encodes the response.
    pub fn to_reply(&self, context: &RequestContext) -> HandlerResult {
        let version = context.version;
        if self.has_failed() {
            context.mark_failed();
        }
        let parts = context.encode_response(|writer| match self {
            GroupResponse::Join(response) => response.encode(writer, version),
            GroupResponse::Sync(response) => response.encode(writer, version),
            GroupResponse::Heartbeat(response) => response.encode(writer, version),
            GroupResponse::ConsumerHeartbeat(response) => response.encode(writer, version),
            GroupResponse::ConsumerDescribe(response) => response.encode(writer, version),
            GroupResponse::Leave(response) => response.encode(writer, version),
            GroupResponse::OffsetCommit(response) => response.encode(writer, version),
            GroupResponse::TxnOffsetCommit(response) => {
                txn_offset_commit_response(response, version).encode(writer, version)
            }
            GroupResponse::OffsetFetch(response) => response.encode(writer, version),
            GroupResponse::DeleteGroups(response) => response.encode(writer, version),
            GroupResponse::OffsetDelete(response) => response.encode(writer, version),
        })?;
        Ok(Disposition::Reply(parts))
    }

    /// Whether the response has an error worth counting. A request to rejoin is not one.
    fn has_failed(&self) -> bool {
        let code = match self {
            GroupResponse::Join(response) => response.error_code,
            GroupResponse::Sync(response) => response.error_code,
            GroupResponse::Heartbeat(response) => response.error_code,
            GroupResponse::ConsumerHeartbeat(response) => response.error_code,
            GroupResponse::ConsumerDescribe(response) => {
                let failed = response.groups.iter().find(|g| g.error_code != 0);
                failed.map_or(0, |group| group.error_code)
            }
            GroupResponse::Leave(response) => response.error_code,
            GroupResponse::OffsetCommit(response) | GroupResponse::TxnOffsetCommit(response) => {
                let topics = response.topics.iter();
                let mut partitions = topics.flat_map(|topic| &topic.partitions);
                let failed = partitions.find(|partition| partition.error_code != 0);
                failed.map_or(0, |partition| partition.error_code)
            }
            GroupResponse::OffsetFetch(response) => response.error_code,
            GroupResponse::DeleteGroups(response) => {
                let failed = response.results.iter().find(|r| r.error_code != 0);
                failed.map_or(0, |result| result.error_code)
            }
            GroupResponse::OffsetDelete(response) => response.error_code,
        };
        let expected = [
            ErrorCode::None.code(),
            ErrorCode::MemberIdRequired.code(),
            ErrorCode::RebalanceInProgress.code(),
        ];
        !expected.contains(&code)
    }
}

/// Converts an OffsetCommit response to this API's response.
fn txn_offset_commit_response(
    committed: &OffsetCommitResponse,
    version: i16,
) -> TxnOffsetCommitResponse {
    let loading = ErrorCode::CoordinatorLoadInProgress.code();
    let code = |code: i16| {
        if code == loading && version < FIRST_VERSION_WITH_LOAD_IN_PROGRESS {
            ErrorCode::CoordinatorNotAvailable.code()
        } else {
            code
        }
    };
    let topics = committed.topics.iter();
    let topics = topics.map(|topic| TxnOffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|one| TxnOffsetCommitResponsePartition {
                partition_index: one.partition_index,
                error_code: code(one.error_code),
            })
            .collect(),
    });
    TxnOffsetCommitResponse {
        topics: topics.collect(),
        ..TxnOffsetCommitResponse::default()
    }
}

/// Sets an error on an unbatched response and all its partitions.
fn fail_offset_fetch(response: &mut OffsetFetchResponse, code: i16) {
    response.error_code = code;
    let topics = response.topics.iter_mut();
    for partition in topics.flat_map(|topic| &mut topic.partitions) {
        partition.error_code = code;
        partition.committed_offset = -1;
    }
}
