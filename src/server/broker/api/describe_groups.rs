//! DescribeGroups (15): the members of classic groups and their assignments.
//!
//! An unknown group is `Dead`, and an error from version 6 on (KIP-1043). So is a group of the consumer protocol, which
//! ConsumerGroupDescribe describes.
//!
//! Differs from Apache Kafka: a request may name 10 groups twice; further duplicates get INVALID_REQUEST.

use klar_model::GroupState;
use klar_protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};
use klar_protocol::{ErrorCode, WireReader};

use super::AUTHORIZED_OPERATIONS_OMITTED;
use crate::coordinator_steps::groups::group_shard_index;
use crate::coordinators::group_responses::group_error_code;
use crate::coordinators::groups::{DuplicateLimiter, GroupCoordinator, ShardLookupError};
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

const FIRST_VERSION_WITH_GROUP_NOT_FOUND: i16 = 6;
/// Read, Delete, Describe, DescribeConfigs and AlterConfigs, as AclOperation bits: without an authorizer all are
/// allowed.
pub(super) const GROUP_OPERATIONS: i32 = 0b1101_0100_1000;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DescribeGroupsRequest::decode(reader, context.version)?;
    check_entry_count(request.groups.len())?;
    let mut response = DescribeGroupsResponse::default();
    let mut duplicates = DuplicateLimiter::new();
    for group_id in request.groups {
        let shard_index = duplicates
            .admit(group_id.clone())
            .map_err(ShardLookupError::from);
        let shard_index = shard_index.and_then(|()| group_shard_index(broker, context, &group_id));
        let mut group = match shard_index {
            Err(ShardLookupError::RetryLater) => return Ok(Disposition::RetryLater),
            Err(ShardLookupError::Rejected(error)) => DescribedGroup {
                error_code: context.error_code(group_error_code(error)),
                ..DescribedGroup::default()
            },
            Ok(index) => described_group(&broker.groups, context, index, &group_id),
        };
        let found = group.error_code == ErrorCode::None.code();
        group.authorized_operations = if found && request.include_authorized_operations {
            GROUP_OPERATIONS
        } else {
            AUTHORIZED_OPERATIONS_OMITTED
        };
        group.group_id = group_id;
        response.groups.push(group);
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn described_group(
    groups: &GroupCoordinator,
    context: &RequestContext,
    index: i32,
    group: &str,
) -> DescribedGroup {
    let description = groups.read_group_shard(index, 0, |shard| {
        let known = shard.groups().contains_key(group);
        (shard.describe(group), known)
    });
    let (description, known) = description.map_or((None, false), |(description, _)| description);
    let Some(description) = description else {
        let why = if known {
            format!("Group {group} is not a classic group.")
        } else {
            format!("Group {group} not found.")
        };
        let unknown = context.version >= FIRST_VERSION_WITH_GROUP_NOT_FOUND;
        return DescribedGroup {
            group_state: GroupState::Dead.name().to_owned(),
            error_code: if unknown {
                context.error_code(ErrorCode::GroupIdNotFound)
            } else {
                0
            },
            error_message: unknown.then_some(why),
            ..DescribedGroup::default()
        };
    };
    let members = description.members.into_iter();
    DescribedGroup {
        group_state: description.state.to_owned(),
        protocol_type: description.protocol_type,
        protocol_data: description.protocol,
        members: members
            .map(|member| DescribedGroupMember {
                member_id: member.id,
                group_instance_id: member.instance_id,
                client_id: member.client_id,
                client_host: member.client_host,
                member_metadata: member.metadata,
                member_assignment: member.assignment,
            })
            .collect(),
        ..DescribedGroup::default()
    }
}
