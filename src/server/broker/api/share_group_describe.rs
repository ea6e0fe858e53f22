//! ShareGroupDescribe (77): describes share groups: their epochs, members and assignments (KIP-932).
//!
//! Differs from Apache Kafka: a request may name 10 groups twice; further duplicates get INVALID_REQUEST.

use klar_protocol::WireReader;
use klar_protocol::messages::share_group_describe::{
    Assignment, DescribedGroup, Member, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    TopicPartitions,
};
use klar_state::group::{SHARE_ASSIGNOR, ShareGroup};
use klar_state::metadata::MetadataImage;

use super::describe_groups::GROUP_OPERATIONS;
use crate::coordinator_steps::groups::group_shard_index;
use crate::coordinator_steps::waits::respond_once_committed;
use crate::coordinators::group_responses::group_error_code;
use crate::coordinators::groups::{DuplicateLimiter, ShardLookupError};
use crate::coordinators::share_responses::{ShareCoordinatorResponse, share_error_message};
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = ShareGroupDescribeRequest::decode(reader, context.version)?;
    check_entry_count(request.group_ids.len())?;
    let mut response = ShareGroupDescribeResponse::default();
    let mut barriers = Vec::new();
    let mut duplicates = DuplicateLimiter::new();
    for (position, group_id) in request.group_ids.into_iter().enumerate() {
        let admitted = duplicates.admit(group_id.clone());
        let admitted = admitted.map_err(ShardLookupError::from);
        let index = match admitted.and_then(|()| group_shard_index(broker, context, &group_id)) {
            Ok(index) => Ok(index),
            Err(ShardLookupError::Rejected(error)) => Err(error),
            Err(ShardLookupError::RetryLater) => return Ok(Disposition::RetryLater),
        };
        let described = index.and_then(|index| {
            let (described, barrier) =
                broker.groups.read_group_shard(index, position, |shard| {
                    let group = shard.share_group(&group_id);
                    group.map(|group| describe(&broker.node.image, group))
                })?;
            barriers.push(barrier);
            described
        });
        let group = match described {
            Ok(group) if request.include_authorized_operations => DescribedGroup {
                authorized_operations: GROUP_OPERATIONS,
                ..group
            },
            Ok(group) => group,
            Err(error) => DescribedGroup {
                error_code: group_error_code(error).code(),
                error_message: Some(share_error_message(error, &group_id)),
                ..DescribedGroup::default()
            },
        };
        response.groups.push(DescribedGroup { group_id, ..group });
    }
    let response = ShareCoordinatorResponse::Describe(response);
    respond_once_committed(broker, context, response, barriers);
    Ok(Disposition::Parked)
}

fn describe(image: &MetadataImage, group: &ShareGroup) -> DescribedGroup {
    let members = group.members.iter().map(|(id, member)| {
        let topics = member.current.partitions.topics();
        let topics = topics.filter_map(|(topic_id, indexes)| {
            Some(TopicPartitions {
                topic_id,
                topic_name: image.topic(topic_id)?.name.clone(),
                partitions: indexes.iter().copied().collect(),
            })
        });
        Member {
            member_id: id.clone(),
            rack_id: member.info.rack.clone(),
            member_epoch: member.current.epoch,
            client_id: member.info.client_id.clone(),
            client_host: member.info.client_host.clone(),
            subscribed_topic_names: member.info.topics.clone(),
            assignment: Assignment {
                topic_partitions: topics.collect(),
            },
        }
    });
    DescribedGroup {
        group_state: group.state_name().to_owned(),
        group_epoch: group.epoch,
        assignment_epoch: group.target_epoch,
        assignor_name: SHARE_ASSIGNOR.to_owned(),
        members: members.collect(),
        ..DescribedGroup::default()
    }
}
