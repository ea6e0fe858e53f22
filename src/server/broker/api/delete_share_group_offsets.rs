//! DeleteShareGroupOffsets (92): deletes an empty share group's state of whole topics (KIP-932).
//!
//! The next member that subscribes to such a topic starts where the reset policy says. A deletion that has failed can be
//! repeated. A duplicate topic gets one result.
//!
//! Differs from Apache Kafka: while another request changes the same group's offsets, the error is
//! COORDINATOR_LOAD_IN_PROGRESS.

use std::collections::BTreeSet;

use klar_base::ids::TopicId;
use klar_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponseTopic,
};
use klar_protocol::{ErrorCode, WireReader};

use crate::coordinator_steps::groups::group_shard_index;
use crate::coordinator_steps::share_groups::{
    begin_share_operation, begin_share_state_deletion, deletion_steps,
};
use crate::coordinators::groups::ShardLookupError;
use crate::coordinators::share_operations::{ShareOperation, ShareOperationResponse};
use crate::coordinators::share_responses::ShareCoordinatorResponse;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

const NO_OFFSETS: &str = "There is no offset information to delete.";

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DeleteShareGroupOffsetsRequest::decode(reader, context.version)?;
    check_entry_count(request.topics.len())?;
    let name = &request.group_id;
    let names: BTreeSet<&str> = request.topics.iter().map(|t| &*t.topic_name).collect();
    let ids = names
        .iter()
        .filter_map(|name| broker.node.image.topic_by_name(name));
    let ids: BTreeSet<TopicId> = ids.map(|topic| topic.id).collect();
    let deleted = match group_shard_index(broker, context, name) {
        Err(ShardLookupError::RetryLater) => return Ok(Disposition::RetryLater),
        Err(ShardLookupError::Rejected(error)) => Err(error),
        Ok(_) => begin_share_state_deletion(broker, context.now, name, |id| ids.contains(id)),
    };
    let mut response = DeleteShareGroupOffsetsResponse::default();
    let deleted = match deleted {
        Ok(deleted) => deleted,
        Err(error) => {
            return ShareCoordinatorResponse::DeleteOffsets(response).refuse(context, error, name);
        }
    };
    let (image, mut steps) = (&broker.node.image, Vec::new());
    for (position, topic_name) in names.into_iter().enumerate() {
        let mut result = DeleteShareGroupOffsetsResponseTopic {
            topic_name: topic_name.to_owned(),
            ..DeleteShareGroupOffsetsResponseTopic::default()
        };
        match image.topic_by_name(topic_name) {
            Some(topic) if deleted.contains(&topic.id) => {
                result.topic_id = topic.id;
                steps.extend(deletion_steps(image, (0, position, 0), topic.id));
            }
            topic => {
                let error = ErrorCode::UnknownTopicOrPartition;
                result.error_code = error.code();
                result.error_message = Some(topic.map_or(error.message(), |_| NO_OFFSETS).into());
            }
        }
        response.responses.push(result);
    }
    let response = ShareOperationResponse::DeleteOffsets(response);
    let mut operation = ShareOperation::new(context, response);
    operation.changed_groups.insert(name.clone(), 0);
    begin_share_operation(broker, operation, std::slice::from_ref(name), steps)
}
