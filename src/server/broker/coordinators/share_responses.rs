//! The responses about share groups and their stored state. They may be delayed, and may turn into errors meanwhile.

use klar_protocol::ErrorCode;
use klar_protocol::messages::alter_share_group_offsets::AlterShareGroupOffsetsResponse;
use klar_protocol::messages::delete_share_group_offsets::DeleteShareGroupOffsetsResponse;
use klar_protocol::messages::describe_share_group_offsets::DescribeShareGroupOffsetsResponse;
use klar_protocol::messages::share_group_describe::{DescribedGroup, ShareGroupDescribeResponse};
use klar_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatResponse;
use klar_state::group::GroupError;

use super::group_responses::group_error_code;
use super::share_messages::{ShareStateOutcome, encode_share_response};
use crate::partition_key::PartitionKey;
use crate::request::{Disposition, HandlerResult, RequestContext};

/// A response about share groups that has not been encoded yet.
#[derive(Debug)]
pub(crate) enum ShareCoordinatorResponse {
    Heartbeat(ShareGroupHeartbeatResponse),
    Describe(ShareGroupDescribeResponse),
    DescribeOffsets(DescribeShareGroupOffsetsResponse),
    AlterOffsets(AlterShareGroupOffsetsResponse),
    DeleteOffsets(DeleteShareGroupOffsetsResponse),
    /// The results of any of the share coordinator's five APIs, sorted by topic.
    State(Vec<(PartitionKey, ShareStateOutcome)>),
}

/// The message for an error about a share group, in Kafka's words where it has its own.
pub(crate) fn share_error_message(error: GroupError, group: &str) -> String {
    match error {
        GroupError::GroupNotFound => format!("Group {group} not found."),
        GroupError::NotShareGroup => format!("Group {group} is not a share group."),
        GroupError::InvalidRequest(why) => why.to_owned(),
        _ => group_error_code(error).message().to_owned(),
    }
}

impl ShareCoordinatorResponse {
    /// Turns the response, or its entry at `position` if it is about several groups or partitions, into an error.
    pub fn fail(&mut self, position: usize, error: GroupError, group: &str) {
        let error_code = group_error_code(error).code();
        let error_message = Some(share_error_message(error, group));
        match self {
            ShareCoordinatorResponse::Heartbeat(response) => {
                *response = ShareGroupHeartbeatResponse {
                    error_code,
                    error_message,
                    ..ShareGroupHeartbeatResponse::default()
                };
            }
            ShareCoordinatorResponse::Describe(response) => {
                if let Some(group) = response.groups.get_mut(position) {
                    *group = DescribedGroup {
                        group_id: std::mem::take(&mut group.group_id),
                        error_code,
                        error_message,
                        ..DescribedGroup::default()
                    };
                }
            }
            ShareCoordinatorResponse::DescribeOffsets(response) => {
                if let Some(group) = response.groups.get_mut(position) {
                    (group.error_code, group.error_message) = (error_code, error_message);
                    group.topics.clear();
                }
            }
            ShareCoordinatorResponse::AlterOffsets(response) => {
                (response.error_code, response.error_message) = (error_code, error_message);
                response.responses.clear();
            }
            ShareCoordinatorResponse::DeleteOffsets(response) => {
                (response.error_code, response.error_message) = (error_code, error_message);
                response.responses.clear();
            }
            ShareCoordinatorResponse::State(results) => {
                if let Some((_, outcome)) = results.get_mut(position) {
                    *outcome = Err(group_error_code(error).into());
                }
            }
        }
    }

    /// Responds with an error for the whole request.
    pub fn refuse(
        mut self,
        context: &RequestContext,
        error: GroupError,
        group: &str,
    ) -> HandlerResult {
        self.fail(0, error, group);
        self.to_reply(context)
    }

    pub fn to_reply(&self, context: &RequestContext) -> HandlerResult {
        let version = context.version;
        if let Some(code) = self.first_error_code() {
            context.error_code(ErrorCode::from_code_or_unknown(code));
        }
        let parts = context.encode_response(|writer| match self {
            ShareCoordinatorResponse::Heartbeat(response) => response.encode(writer, version),
            ShareCoordinatorResponse::Describe(response) => response.encode(writer, version),
            ShareCoordinatorResponse::DescribeOffsets(response) => response.encode(writer, version),
            ShareCoordinatorResponse::AlterOffsets(response) => response.encode(writer, version),
            ShareCoordinatorResponse::DeleteOffsets(response) => response.encode(writer, version),
            ShareCoordinatorResponse::State(results) => {
                encode_share_response(writer, (context.api, version), results)
            }
        })?;
        Ok(Disposition::Reply(parts))
    }

    /// The error by which the request counts as failed; 0 or `None` if there is none.
    fn first_error_code(&self) -> Option<i16> {
        let is_error = |code: &i16| *code != 0;
        match self {
            ShareCoordinatorResponse::Heartbeat(response) => Some(response.error_code),
            ShareCoordinatorResponse::Describe(response) => {
                response.groups.iter().map(|g| g.error_code).find(is_error)
            }
            ShareCoordinatorResponse::DescribeOffsets(response) => {
                response.groups.iter().map(|g| g.error_code).find(is_error)
            }
            ShareCoordinatorResponse::AlterOffsets(response) => Some(response.error_code),
            ShareCoordinatorResponse::DeleteOffsets(response) => Some(response.error_code),
            ShareCoordinatorResponse::State(results) => {
                let mut failures = results.iter().filter_map(|(_, r)| r.as_ref().err());
                // Group coordinators expect this error when they confirm that a state exists.
                let failure = failures.find(|f| f.error != ErrorCode::FencedStateEpoch)?;
                Some(failure.error.code())
            }
        }
    }
}
