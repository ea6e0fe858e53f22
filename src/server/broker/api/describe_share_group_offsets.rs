//! DescribeShareGroupOffsets (90): the start offsets of share groups (KIP-932) and their lag (KIP-1226).
//!
//! The offsets come from the share coordinators, and the ends of the partitions from their leaders. A partition without
//! state has the start offset −1. Only a request for all partitions of a group must go to the group's coordinator.
//!
//! Differs from Apache Kafka: a partition whose share coordinator does not respond has an error, where Kafka reports only
//! the start offset −1. A request may name 10 groups twice; further duplicates get INVALID_REQUEST.

use klar_base::ids::{PartitionIndex, TopicId};
use klar_protocol::WireReader;
use klar_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestTopic as RequestTopic,
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
    DescribeShareGroupOffsetsResponsePartition as ResponsePartition,
    DescribeShareGroupOffsetsResponseTopic as ResponseTopic,
};
use klar_state::group::{GroupError, MAX_TEXT_BYTES};

use crate::coordinator_steps::groups::group_shard_index;
use crate::coordinator_steps::share_groups::{PlannedShareStep, begin_share_operation};
use crate::coordinators::group_responses::group_error_code;
use crate::coordinators::groups::{DuplicateLimiter, ShardLookupError};
use crate::coordinators::share_operations::{
    ShareOperation, ShareOperationResponse, ShareStepKind,
};
use crate::coordinators::share_responses::share_error_message;
use crate::request::{
    Disposition, HandlerResult, RequestContext, check_entry_count, check_nested_entry_count,
};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DescribeShareGroupOffsetsRequest::decode(reader, context.version)?;
    check_entry_count(request.groups.len())?;
    let topics = request
        .groups
        .iter()
        .flat_map(|g| g.topics.iter().flatten());
    check_nested_entry_count(topics.map(|topic| topic.partitions.len()))?;
    let mut response = DescribeShareGroupOffsetsResponse::default();
    let (mut names, mut steps) = (Vec::new(), Vec::new());
    let mut duplicates = DuplicateLimiter::new();
    for (position, group) in request.groups.into_iter().enumerate() {
        let name = group.group_id;
        let topics = match (duplicates.admit(name.clone()), group.topics) {
            (Err(error), _) => Err(error.into()),
            _ if name.len() > MAX_TEXT_BYTES => Err(GroupError::InvalidGroupId.into()),
            (Ok(()), Some(topics)) => Ok(topics),
            (Ok(()), None) => initialized_partitions(broker, context, &name),
        };
        let mut described = ResponseGroup::default();
        match topics {
            Ok(topics) => {
                // Share coordinators ignore a request without a group id.
                let mut ignored = Vec::new();
                let steps = if name.is_empty() {
                    &mut ignored
                } else {
                    &mut steps
                };
                described.topics = plan_topics(broker, position, topics, steps);
            }
            Err(ShardLookupError::RetryLater) => return Ok(Disposition::RetryLater),
            Err(ShardLookupError::Rejected(error)) => {
                described.error_code = group_error_code(error).code();
                described.error_message = Some(share_error_message(error, &name));
            }
        }
        described.group_id.clone_from(&name);
        response.groups.push(described);
        names.push(name);
    }
    let operation = ShareOperation::new(context, ShareOperationResponse::DescribeOffsets(response));
    begin_share_operation(broker, operation, &names, steps)
}

/// The partitions that a group has state for. There are none if it is not a share group.
fn initialized_partitions(
    broker: &Broker,
    context: &RequestContext,
    name: &str,
) -> Result<Vec<RequestTopic>, ShardLookupError> {
    let index = group_shard_index(broker, context, name)?;
    let (topics, _) = broker.groups.read_group_shard(index, 0, |shard| {
        let group = shard.share_group(name).into_iter();
        let topics = group.flat_map(|group| group.partitions.initialized.topics());
        let topics = topics.filter_map(|(id, indexes)| {
            Some(RequestTopic {
                topic_name: broker.node.image.topic(id)?.name.clone(),
                partitions: indexes.iter().copied().collect(),
            })
        });
        topics.collect()
    })?;
    Ok(topics)
}

/// Returns a group's results without offsets, and adds a step for each partition that exists.
fn plan_topics(
    broker: &Broker,
    group_position: usize,
    topics: Vec<RequestTopic>,
    steps: &mut Vec<PlannedShareStep>,
) -> Vec<ResponseTopic> {
    let mut results = Vec::with_capacity(topics.len());
    for topic in topics {
        let image = broker.node.image.topic_by_name(&topic.topic_name);
        let topic_id = image.map_or(TopicId::ZERO, |image| image.id);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for index in topic.partitions {
            if image.is_some_and(|image| image.partition(PartitionIndex(index)).is_some()) {
                let position = (group_position, results.len(), partitions.len());
                steps.push((position, (topic_id, index), ShareStepKind::Describe));
            }
            partitions.push(ResponsePartition {
                partition_index: index,
                start_offset: -1,
                ..ResponsePartition::default()
            });
        }
        results.push(ResponseTopic {
            topic_name: topic.topic_name,
            topic_id,
            partitions,
        });
    }
    results
}
