//! The requests that change a share group's offsets or members, and the first error in their responses.

use klar_base::ids::{Offset, PartitionIndex};
use klar_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic, AlterShareGroupOffsetsResponse,
};
use klar_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
    DeleteShareGroupOffsetsResponse,
};
use klar_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use klar_protocol::{DecodeError, WireReader};

use super::ResponseStatus;
use super::groups::group_by_topic;
use crate::ClientError;

pub(super) fn leave_request(group_id: String, member_id: &str) -> ShareGroupHeartbeatRequest {
    const LEAVE_EPOCH: i32 = -1;
    ShareGroupHeartbeatRequest {
        group_id,
        member_id: member_id.to_owned(),
        member_epoch: LEAVE_EPOCH,
        rack_id: None,
        subscribed_topic_names: None,
    }
}

pub(super) fn alter_offsets_request(
    group_id: String,
    offsets: &[(String, PartitionIndex, Offset)],
) -> AlterShareGroupOffsetsRequest {
    let partitions = offsets.iter().map(|(topic, partition, offset)| {
        let partition = AlterShareGroupOffsetsRequestPartition {
            partition_index: partition.0,
            start_offset: offset.0,
        };
        (topic, partition)
    });
    let topics = group_by_topic(partitions, |topic_name, partitions| {
        AlterShareGroupOffsetsRequestTopic {
            topic_name,
            partitions,
        }
    });
    AlterShareGroupOffsetsRequest { group_id, topics }
}

pub(super) fn delete_offsets_request(
    group_id: String,
    topics: &[String],
) -> DeleteShareGroupOffsetsRequest {
    let topic = |topic_name| DeleteShareGroupOffsetsRequestTopic { topic_name };
    let topics = topics.iter().cloned().map(topic).collect();
    DeleteShareGroupOffsetsRequest { group_id, topics }
}

pub(super) fn alter_offsets_error(
    reader: &mut WireReader,
    version: i16,
) -> Result<Option<ResponseStatus>, DecodeError> {
    let response = AlterShareGroupOffsetsResponse::decode(reader, version)?;
    if response.error_code != 0 {
        return Ok(Some((response.error_code, response.error_message)));
    }
    Ok(response.responses.into_iter().find_map(|topic| {
        let failed = topic
            .partitions
            .into_iter()
            .find(|one| one.error_code != 0)?;
        let name = format!("{}-{}", topic.topic_name, failed.partition_index);
        Some(status_of(&name, failed.error_code, failed.error_message))
    }))
}

pub(super) fn delete_offsets_error(
    reader: &mut WireReader,
    version: i16,
) -> Result<Option<ResponseStatus>, DecodeError> {
    let response = DeleteShareGroupOffsetsResponse::decode(reader, version)?;
    if response.error_code != 0 {
        return Ok(Some((response.error_code, response.error_message)));
    }
    let failed = response
        .responses
        .into_iter()
        .find(|one| one.error_code != 0);
    Ok(failed.map(|one| status_of(&one.topic_name, one.error_code, one.error_message)))
}

/// Names the topic or partition in the message, because the others of the request may have been changed.
fn status_of(name: &str, code: i16, message: Option<String>) -> ResponseStatus {
    let error = ClientError::broker(code, message);
    (code, Some(format!("{name}: {error}")))
}
