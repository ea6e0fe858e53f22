//! DeleteGroups (42): deletes empty groups and their offsets. A duplicate group gets one result.
//!
//! A share group is deleted once the share coordinators have deleted its state (KIP-932).
//!
//! Differs from Apache Kafka: in nothing.

use std::collections::{BTreeMap, BTreeSet};

use klar_protocol::WireReader;
use klar_protocol::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};
use klar_state::group::GroupError;

use crate::coordinator_steps::groups::{delete_group, group_shard_index};
use crate::coordinator_steps::share_groups::{
    begin_share_operation, begin_share_state_deletion, deletion_steps,
};
use crate::coordinator_steps::waits::respond_once_committed;
use crate::coordinators::group_responses::{GroupResponse, group_result_code};
use crate::coordinators::groups::ShardLookupError;
use crate::coordinators::share_operations::{ShareOperation, ShareOperationResponse};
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
    let (mut share_groups, mut steps) = (BTreeMap::new(), Vec::new());
    let names = request.groups_names;
    for (position, (name, shard_index)) in names.iter().zip(shard_indexes).enumerate() {
        let result = match shard_index {
            Ok(index) if is_share_group(broker, index, name) => {
                begin_share_state_deletion(broker, context.now, name, |_| true).map(|topics| {
                    share_groups.insert(name.clone(), position);
                    for topic in topics {
                        steps.extend(deletion_steps(&broker.node.image, (position, 0, 0), topic));
                    }
                })
            }
            Ok(index) => delete_group(broker, context, index, name)
                .map(|barrier| barriers.push(barrier.with_position(position))),
            Err(ShardLookupError::Rejected(error)) => Err(error),
            Err(ShardLookupError::RetryLater) => Err(GroupError::NotAvailable),
        };
        response.results.push(DeletableGroupResult {
            group_id: name.clone(),
            error_code: group_result_code(&result),
            error_message: None,
        });
    }
    if share_groups.is_empty() {
        let response = GroupResponse::DeleteGroups(response);
        respond_once_committed(broker, context, response, barriers);
        return Ok(Disposition::Parked);
    }
    let response = ShareOperationResponse::DeleteGroups(response);
    let mut operation = ShareOperation::new(context, response);
    (operation.barriers, operation.changed_groups) = (barriers, share_groups);
    begin_share_operation(broker, operation, &names, steps)
}

fn is_share_group(broker: &mut Broker, index: i32, name: &str) -> bool {
    let shard = broker.groups.shards.active_mut(index);
    shard.is_some_and(|shard| shard.share_group(name).is_ok())
}
