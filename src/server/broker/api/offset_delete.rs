//! OffsetDelete (47): deletes individual committed offsets of a group.
//!
//! Differs from Apache Kafka: in nothing.

use klar_base::ids::PartitionIndex;
use klar_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::group::{GroupError, GroupReply};

use super::{has_rejected_partitions, merge_topic_entries};
use crate::coordinator_steps::groups::{group_shard_index, update_group_shard};
use crate::coordinator_steps::waits::respond_once_committed;
use crate::coordinators::group_responses::{GroupResponse, group_error_code, group_result_code};
use crate::coordinators::groups::ShardLookupError;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = OffsetDeleteRequest::decode(reader, context.version)?;
    check_nested_entry_count(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let refuse = |error: GroupError| {
        let response = OffsetDeleteResponse {
            error_code: group_error_code(error).code(),
            ..OffsetDeleteResponse::default()
        };
        GroupResponse::OffsetDelete(response).to_reply(context)
    };
    let index = match group_shard_index(broker, context, &request.group_id) {
        Ok(index) => index,
        Err(ShardLookupError::RetryLater) => return Ok(Disposition::RetryLater),
        Err(ShardLookupError::Rejected(error)) => return refuse(error),
    };
    let mut response = OffsetDeleteResponse::default();
    let (mut to_delete, mut positions) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let image = broker.node.image.topic_by_name(&topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let partition_index = requested.partition_index;
            let known = image.and_then(|t| t.partition(PartitionIndex(partition_index)));
            let mut error_code = ErrorCode::UnknownTopicOrPartition.code();
            if known.is_some() {
                positions.push((response.topics.len(), partitions.len()));
                to_delete.push((topic.name.clone(), partition_index));
                error_code = 0;
            }
            partitions.push(OffsetDeleteResponsePartition {
                partition_index,
                error_code,
            });
        }
        if partitions.is_empty() && image.is_some() {
            continue;
        }
        response.topics.push(OffsetDeleteResponseTopic {
            name: topic.name.clone(),
            partitions,
        });
    }
    let deleted = update_group_shard(broker, context, index, true, |shard, caller| {
        shard.delete_offsets(caller, &request.group_id, &to_delete)
    });
    let (results, barrier) = match deleted {
        Ok((Some(GroupReply::OffsetsDeleted(Ok(results))), barrier)) => (results, barrier),
        Ok((Some(GroupReply::OffsetsDeleted(Err(error))), _)) | Err(error) => {
            return refuse(error);
        }
        Ok(_) => return refuse(GroupError::NotAvailable),
    };
    for ((topic, partition), result) in positions.iter().zip(&results) {
        response.topics[*topic].partitions[*partition].error_code = group_result_code(result);
    }
    let counts = response.topics.iter().map(|topic| topic.partitions.len());
    if has_rejected_partitions(counts, positions.len()) {
        let key = |topic: &OffsetDeleteResponseTopic| topic.name.clone();
        response.topics = merge_topic_entries(response.topics, key, |topic, more| {
            topic.partitions.extend(more.partitions);
        });
    }
    respond_once_committed(
        broker,
        context,
        GroupResponse::OffsetDelete(response),
        vec![barrier],
    );
    Ok(Disposition::Parked)
}
