//! ConsumerGroupDescribe (69): describes groups of the consumer protocol: epochs, members, and their current and target
//! assignments (KIP-848).
//!
//! Differs from Apache Kafka: a member's assignment leaves out deleted topics; a request may name 10 groups twice, and
//! further duplicates get INVALID_REQUEST.

use klar_protocol::messages::consumer_group_describe::{
    Assignment, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup,
    Member, TopicPartitions,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::group::{
    ConsumerGroup, ConsumerMember, GroupError, GroupKind, GroupShard, PartitionSet,
};
use klar_state::metadata::MetadataImage;

use super::AUTHORIZED_OPERATIONS_OMITTED;
use super::describe_groups::GROUP_OPERATIONS;
use crate::coordinator_steps::groups::group_shard_index;
use crate::coordinator_steps::waits::respond_once_committed;
use crate::coordinators::group_responses::{GroupResponse, group_error_code};
use crate::coordinators::groups::{DuplicateLimiter, GroupCoordinator, ShardLookupError};
use crate::coordinators::waits::CommitBarrier;
use crate::node::BrokerNode;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

/// The member types: which group protocol a member uses.
const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = ConsumerGroupDescribeRequest::decode(reader, context.version)?;
    check_entry_count(request.group_ids.len())?;
    let mut response = ConsumerGroupDescribeResponse::default();
    let mut barriers = Vec::new();
    let mut duplicates = DuplicateLimiter::new();
    for group_id in request.group_ids {
        let position = response.groups.len();
        let shard_index = duplicates
            .admit(group_id.clone())
            .map_err(ShardLookupError::from);
        let shard_index = shard_index.and_then(|()| group_shard_index(broker, context, &group_id));
        let result = match shard_index {
            Err(ShardLookupError::RetryLater) => return Ok(Disposition::RetryLater),
            Err(ShardLookupError::Rejected(error)) => Err(error),
            Ok(index) => {
                describe_consumer_group(&broker.node, &broker.groups, index, position, &group_id)
            }
        };
        let mut group = match result {
            Ok((group, barrier)) => {
                barriers.push(barrier);
                group
            }
            Err(error) => DescribedGroup {
                error_code: context.error_code(group_error_code(error)),
                error_message: Some(error.to_string()),
                ..DescribedGroup::default()
            },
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
    respond_once_committed(
        broker,
        context,
        GroupResponse::ConsumerDescribe(response),
        barriers,
    );
    Ok(Disposition::Parked)
}

fn describe_consumer_group(
    node: &BrokerNode,
    groups: &GroupCoordinator,
    index: i32,
    position: usize,
    name: &str,
) -> Result<(DescribedGroup, CommitBarrier), GroupError> {
    groups.read_group_shard(index, position, |shard| {
        let not_found = |why: String| DescribedGroup {
            error_code: ErrorCode::GroupIdNotFound.code(),
            error_message: Some(why),
            ..DescribedGroup::default()
        };
        match shard.groups().get(name).map(|group| group.kind()) {
            Some(GroupKind::Consumer(group)) => to_described_group(shard, &node.image, group),
            Some(GroupKind::Classic(_) | GroupKind::Share(_)) => {
                not_found(format!("Group {name} is not a consumer group."))
            }
            None => not_found(format!("Group {name} not found.")),
        }
    })
}

fn to_described_group(
    shard: &GroupShard,
    image: &MetadataImage,
    group: &ConsumerGroup,
) -> DescribedGroup {
    let empty = PartitionSet::default();
    let member = |(id, member): (&String, &ConsumerMember)| Member {
        member_id: id.clone(),
        instance_id: member.info.instance_id.clone(),
        rack_id: member.info.rack.clone(),
        member_epoch: member.current.epoch,
        client_id: member.info.client_id.clone(),
        client_host: member.info.client_host.clone(),
        subscribed_topic_names: member.info.topics.clone(),
        // A member without a regex gets an empty string, never null.
        subscribed_topic_regex: Some(member.info.pattern.clone().unwrap_or_default()),
        assignment: assignment(image, &member.current.owned().collect()),
        target_assignment: assignment(image, group.target(id).unwrap_or(&empty)),
        member_type: if member.is_classic() {
            CLASSIC_MEMBER
        } else {
            CONSUMER_MEMBER
        },
    };
    DescribedGroup {
        group_state: group.state().name().to_owned(),
        group_epoch: group.epoch(),
        assignment_epoch: group.target_epoch(),
        assignor_name: shard.assignor_of(group).name().to_owned(),
        members: group.members().iter().map(member).collect(),
        ..DescribedGroup::default()
    }
}

fn assignment(image: &MetadataImage, partitions: &PartitionSet) -> Assignment {
    let topics = partitions.topics().filter_map(|(topic_id, indexes)| {
        Some(TopicPartitions {
            topic_id,
            topic_name: image.topic(topic_id)?.name.clone(),
            partitions: indexes.iter().copied().collect(),
        })
    });
    Assignment {
        topic_partitions: topics.collect(),
    }
}
