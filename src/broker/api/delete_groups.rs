//! DeleteGroups (42): deletes empty groups and their offsets. A duplicate group gets one result.
//!
//! Differs from Apache Kafka: in nothing.

use std::collections::BTreeSet;

use klar_state::group::{GroupError, GroupReply};
use klar_wire::WireReader;
use klar_wire::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};

use crate::coordinator_steps::groups::{group_shard_index, update_group_shard};
use crate::coordinator_steps::waits::respond_once_committed;
use crate::coordinators::group_responses::{GroupResponse, group_result_code};
use crate::coordinators::groups::ShardLookupError;
use crate::coordinators::waits::CommitBarrier;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let mut request = DeleteGroupsRequest::decode(reader, context.version)?;
    check_entry_count(request.groups_names.len())?;
    let mut seen = BTreeSet::new();
    request
        .groups_names
        .retain(|group| seen.insert(group.clone()));
    let shard_index = |group: &String| group_shard_index(broker, context, group);
    let shard_indexes: Vec<Result<i32, ShardLookupError>> =
        request.groups_names.iter().map(shard_index).collect();
    if shard_indexes.contains(&Err(ShardLookupError::RetryLater)) {
        // Return before any group is deleted, because the whole request will be handled again.
        return Ok(Disposition::RetryLater);
    }
    let mut response = DeleteGroupsResponse::default();
    let mut barriers = Vec::new();
    for (group_id, shard_index) in request.groups_names.into_iter().zip(shard_indexes) {
        let deleted = match shard_index {
            Ok(index) => delete_group(broker, context, index, &group_id),
            Err(ShardLookupError::Rejected(error)) => Err(error),
            Err(ShardLookupError::RetryLater) => Err(GroupError::NotAvailable),
        };
        if let Ok(barrier) = deleted {
            let position = response.results.len();
            barriers.push(CommitBarrier {
                position,
                ..barrier
            });
        }
        response.results.push(DeletableGroupResult {
            group_id,
            error_code: group_result_code(&deleted),
            error_message: None,
        });
    }
    respond_once_committed(
        broker,
        context,
        GroupResponse::DeleteGroups(response),
        barriers,
    );
    Ok(Disposition::Parked)
}

fn delete_group(
    broker: &mut Broker,
    context: &RequestContext,
    index: i32,
    group: &str,
) -> Result<CommitBarrier, GroupError> {
    let deleted = update_group_shard(broker, context, index, true, |shard, caller| {
        shard.delete(caller, group)
    });
    match deleted? {
        (Some(GroupReply::Deleted(Ok(()))), barrier) => Ok(barrier),
        (Some(GroupReply::Deleted(Err(error))), _) => Err(error),
        _ => Err(GroupError::NotAvailable),
    }
}
