//! AlterShareGroupOffsets (91): sets the start offsets of an empty share group, and creates the group if necessary
//! (KIP-932).
//!
//! A partition's state is replaced by one with a higher state epoch, which fences a leader that still has the old one. Of a
//! partition that is named twice, the last offset counts.
//!
//! Differs from Apache Kafka: while another request changes the same group's offsets, the error is
//! COORDINATOR_LOAD_IN_PROGRESS. Every negative offset means that the reset policy chooses the start offset.

use std::collections::BTreeMap;

use klar_base::ids::{PartitionIndex, TopicId};
use klar_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::group::{GroupError, PartitionSet};
use klar_state::metadata::MetadataImage;
use klar_state::share_state::optional_offset;

use crate::coordinator_steps::groups::group_shard_index;
use crate::coordinator_steps::share_groups::{
    PlannedShareStep, begin_share_operation, update_share_group,
};
use crate::coordinators::groups::ShardLookupError;
use crate::coordinators::share_operations::{
    ShareOperation, ShareOperationResponse, ShareStepKind,
};
use crate::coordinators::share_responses::ShareCoordinatorResponse;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = AlterShareGroupOffsetsRequest::decode(reader, context.version)?;
    check_nested_entry_count(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let name = &request.group_id;
    let (response, steps) = plan_reset(&broker.node.image, &request);
    let partitions: PartitionSet = steps.iter().map(|(_, key, _)| *key).collect();
    let begun = match group_shard_index(broker, context, name) {
        Err(ShardLookupError::RetryLater) => return Ok(Disposition::RetryLater),
        Err(ShardLookupError::Rejected(error)) => Err(error),
        Ok(_) if broker.share_operations.is_changing(name) => Err(GroupError::Loading),
        Ok(_) => update_share_group(broker, context.now, name, |shard, topics| {
            shard.begin_share_offset_reset(topics, name, &partitions)
        }),
    };
    if let Err(error) = begun {
        return ShareCoordinatorResponse::AlterOffsets(response).refuse(context, error, name);
    }
    let response = ShareOperationResponse::AlterOffsets(response);
    let mut operation = ShareOperation::new(context, response);
    operation.changed_groups.insert(name.clone(), 0);
    begin_share_operation(broker, operation, &[request.group_id], steps)
}

/// Returns the response for the case that every step succeeds, and a step for each partition that exists.
fn plan_reset(
    image: &MetadataImage,
    request: &AlterShareGroupOffsetsRequest,
) -> (AlterShareGroupOffsetsResponse, Vec<PlannedShareStep>) {
    let mut wanted: BTreeMap<&str, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in &request.topics {
        let offsets = topic.partitions.iter();
        let offsets = offsets.map(|partition| (partition.partition_index, partition.start_offset));
        wanted.entry(&topic.topic_name).or_default().extend(offsets);
    }
    let (mut response, mut steps) = (AlterShareGroupOffsetsResponse::default(), Vec::new());
    for (name, offsets) in wanted {
        let topic = image.topic_by_name(name);
        let topic_id = topic.map_or(TopicId::ZERO, |topic| topic.id);
        let mut partitions = Vec::with_capacity(offsets.len());
        for (partition_index, offset) in offsets {
            let mut result = AlterShareGroupOffsetsResponsePartition {
                partition_index,
                ..AlterShareGroupOffsetsResponsePartition::default()
            };
            if topic.is_some_and(|t| t.partition(PartitionIndex(partition_index)).is_some()) {
                let position = (0, response.responses.len(), partitions.len());
                let kind = ShareStepKind::Reset(optional_offset(offset));
                steps.push((position, (topic_id, partition_index), kind));
            } else {
                let error = ErrorCode::UnknownTopicOrPartition;
                result.error_code = error.code();
                result.error_message = Some(error.message().to_owned());
            }
            partitions.push(result);
        }
        response
            .responses
            .push(AlterShareGroupOffsetsResponseTopic {
                topic_name: name.to_owned(),
                topic_id,
                partitions,
            });
    }
    (response, steps)
}
