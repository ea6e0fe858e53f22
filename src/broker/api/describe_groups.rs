//! DescribeGroups (15): the members of classic groups and what they read.
//!
//! A group nobody knows is `Dead`, and an error from version 6 on (KIP-1043). So is one of the new protocol:
//! ConsumerGroupDescribe tells of it.
//!
//! Differs from Apache Kafka: a request may name 10 groups twice; further duplicates get INVALID_REQUEST.

use super::OPERATIONS_NOT_ASKED;
use crate::coordinator_steps::groups::coordinated;
use crate::coordinators::answers::refusal_code;
use crate::coordinators::groups::{Groups, Named, NotHere};
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_wire::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};
use klar_wire::{ErrorCode, Reader};

/// First version in which an unknown group is an error.
const UNKNOWN_IS_ERROR: i16 = 6;
/// Read, Delete, Describe, DescribeConfigs and AlterConfigs, as AclOperation bits: without an authorizer all are allowed.
pub(super) const GROUP_OPERATIONS: i32 = 0b1101_0100_1000;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = DescribeGroupsRequest::decode(reader, asked.version)?;
    check_entries(request.groups.len())?;
    let mut response = DescribeGroupsResponse::default();
    let mut named = Named::nothing();
    for group_id in request.groups {
        let here = named.take(group_id.clone()).map_err(NotHere::from);
        let here = here.and_then(|()| coordinated(broker, asked, &group_id));
        let mut group = match here {
            Err(NotHere::Later) => return Ok(Answer::Later),
            Err(NotHere::Refused(refusal)) => DescribedGroup {
                error_code: asked.code(refusal_code(refusal)),
                ..DescribedGroup::default()
            },
            Ok(index) => described_group(&broker.groups, asked, index, &group_id),
        };
        let found = group.error_code == ErrorCode::None.code();
        group.authorized_operations = if found && request.include_authorized_operations {
            GROUP_OPERATIONS
        } else {
            OPERATIONS_NOT_ASKED
        };
        group.group_id = group_id;
        response.groups.push(group);
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

fn described_group(groups: &Groups, asked: &Asked, index: i32, group: &str) -> DescribedGroup {
    let told = groups.read_shard(index, 0, |shard| {
        let known = shard.groups().contains_key(group);
        (shard.describe(group), known)
    });
    let (told, known) = told.map_or((None, false), |(told, _)| told);
    let Some(told) = told else {
        let why = if known {
            format!("Group {group} is not a classic group.")
        } else {
            format!("Group {group} not found.")
        };
        let unknown = asked.version >= UNKNOWN_IS_ERROR;
        return DescribedGroup {
            group_state: "Dead".to_owned(),
            error_code: if unknown {
                asked.code(ErrorCode::GroupIdNotFound)
            } else {
                0
            },
            error_message: unknown.then_some(why),
            ..DescribedGroup::default()
        };
    };
    let members = told.members.into_iter();
    DescribedGroup {
        group_state: told.state.to_owned(),
        protocol_type: told.protocol_type,
        protocol_data: told.protocol,
        members: members
            .map(|member| DescribedGroupMember {
                member_id: member.id,
                group_instance_id: member.instance,
                client_id: member.client_id,
                client_host: member.client_host,
                member_metadata: member.metadata,
                member_assignment: member.assignment,
            })
            .collect(),
        ..DescribedGroup::default()
    }
}
