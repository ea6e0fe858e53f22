//! The group coordinator's steps for share groups that involve share coordinators: it has partitions initialized, and
//! begins and finishes the admin operations of `coordinators/share_operations`.

use std::collections::BTreeSet;

use klar_base::ids::{Time, TopicId};
use klar_state::group::{GroupError, GroupOutput, GroupShard, OFFSETS_TOPIC, partition_for_group};
use klar_state::metadata::MetadataImage;
use klar_state::share_state::SharePartitionKey;

use super::groups::{apply_group_output, delete_group};
use super::waits::respond_once_committed;
use crate::coordinators::group_responses::{GroupResponse, group_result_code};
use crate::coordinators::share_operations::{
    ResponsePosition, ShareOperation, ShareOperationResponse, ShareStepKind,
};
use crate::coordinators::share_responses::ShareCoordinatorResponse;
use crate::coordinators::waits::{CommitBarrier, CoordinatorResponse};
use crate::coordinators::writing::can_write_shard;
use crate::parked::ParkedRequest;
use crate::partition_key::PartitionKey;
use crate::request::{Disposition, HandlerResult};
use crate::state::Broker;

/// One step of an operation. Its group is given by the position.
pub(crate) type PlannedShareStep = (ResponsePosition, PartitionKey, ShareStepKind);

/// The partition of `__consumer_offsets` to which a group belongs, if this broker has loaded it.
fn loaded_shard_index(broker: &mut Broker, group: &str) -> Result<i32, GroupError> {
    let topic = broker.node.image.topic_by_name(OFFSETS_TOPIC);
    let partitions = topic.and_then(|topic| i32::try_from(topic.partitions.len()).ok());
    let index = partition_for_group(group, partitions.unwrap_or(0));
    let shard = broker.groups.shards.active_mut(index);
    shard.map(|_| index).ok_or(GroupError::NotCoordinator)
}

/// Changes a share group and writes its records.
pub(crate) fn update_share_group(
    broker: &mut Broker,
    now: Time,
    group: &str,
    update: impl FnOnce(&mut GroupShard, &MetadataImage) -> Result<GroupOutput, GroupError>,
) -> Result<CommitBarrier, GroupError> {
    let index = loaded_shard_index(broker, group)?;
    if !can_write_shard(&broker.replicas, &broker.groups.shards, index) {
        return Err(GroupError::NotAvailable);
    }
    let shard = broker.groups.shards.active_mut(index);
    let output = update(shard.ok_or(GroupError::NotCoordinator)?, &broker.node.image)?;
    let (_, barrier) = apply_group_output(broker, now, index, output, None)?;
    Ok(barrier)
}

/// Has the state of a group's partitions created where it may be missing.
pub(crate) fn initialize_share_partitions(broker: &mut Broker, now: Time, index: i32, name: &str) {
    let shard = broker.groups.shards.active_mut(index);
    let Some(group) = shard.and_then(|shard| shard.share_group(name).ok()) else {
        return;
    };
    for (topic, partition, start_offset) in group.unconfirmed_partitions() {
        let key = SharePartitionKey {
            group: name.to_owned(),
            topic,
            partition,
        };
        let operations = &mut broker.share_operations;
        operations.initialize(&mut broker.share_persister, now, key, start_offset);
    }
}

/// Records that an empty group's state of some topics is to be deleted. `select` chooses them from those that have state.
pub(crate) fn begin_share_state_deletion(
    broker: &mut Broker,
    now: Time,
    name: &str,
    select: impl Fn(&TopicId) -> bool,
) -> Result<BTreeSet<TopicId>, GroupError> {
    if broker.share_operations.is_changing(name) {
        return Err(GroupError::Loading);
    }
    let mut deleted = BTreeSet::new();
    update_share_group(broker, now, name, |shard, topics| {
        let group = shard.share_group(name)?;
        group.check_is_empty()?;
        deleted = group.topics_with_state();
        deleted.retain(select);
        Ok(shard.begin_share_state_deletion(topics, name, &deleted))
    })?;
    Ok(deleted)
}

/// The steps that delete the state of all partitions of a topic.
pub(crate) fn deletion_steps(
    image: &MetadataImage,
    position: ResponsePosition,
    topic: TopicId,
) -> impl Iterator<Item = PlannedShareStep> {
    let partitions = image.topic(topic).into_iter().flat_map(|t| &t.partitions);
    (0..)
        .zip(partitions)
        .map(move |(index, _)| (position, (topic, index), ShareStepKind::Delete))
}

/// Begins an operation, and parks its request until all steps are done. `groups` has the id for each group position.
pub(crate) fn begin_share_operation(
    broker: &mut Broker,
    operation: ShareOperation,
    groups: &[String],
    steps: Vec<PlannedShareStep>,
) -> HandlerResult {
    let connection = operation.context.connection;
    broker
        .parked
        .park(connection, None, ParkedRequest::ShareOperation);
    let steps = steps
        .into_iter()
        .map(|(position, (topic, partition), kind)| {
            let key = SharePartitionKey {
                group: groups[position.0].clone(),
                topic,
                partition,
            };
            (position, key, kind)
        });
    let operations = &mut broker.share_operations;
    operations.begin(&mut broker.share_persister, operation, steps);
    Ok(Disposition::Parked)
}

/// Continues the work whose requests to other brokers have completed. Call it after every input.
pub(crate) fn drive_share_operations(broker: &mut Broker, now: Time) {
    let operations = &mut broker.share_operations;
    let initialized = operations.process_completions(&mut broker.share_persister, now);
    operations.end_offsets.send_lookups(&mut broker.node, now);
    for (name, partitions) in initialized {
        // If this fails, the next heartbeat has the partitions confirmed again.
        let _written = update_share_group(broker, now, &name, |shard, topics| {
            Ok(shard.confirm_share_partitions(topics, &name, &partitions))
        });
    }
    for mut operation in broker.share_operations.take_finished() {
        operation.context.now = now;
        finish_operation(broker, operation);
    }
}

/// Records an operation's outcome in its groups, and responds once that is committed.
fn finish_operation(broker: &mut Broker, operation: ShareOperation) {
    let (context, mut barriers) = (&operation.context, operation.barriers);
    let (now, groups) = (context.now, operation.changed_groups);
    let name = groups.keys().next().map_or("", String::as_str);
    let mut with_outcome = |mut response: ShareCoordinatorResponse, written| {
        match written {
            Ok(barrier) => barriers.push(barrier),
            Err(error) => response.fail(0, error, name),
        }
        CoordinatorResponse::Share(response)
    };
    let response = match operation.response {
        ShareOperationResponse::DescribeOffsets(response) => {
            ShareCoordinatorResponse::DescribeOffsets(response).into()
        }
        ShareOperationResponse::AlterOffsets(response) => {
            let reset = response.responses.iter().flat_map(|topic| {
                let reset = topic.partitions.iter().filter(|p| p.error_code == 0);
                reset.map(|partition| (topic.topic_id, partition.partition_index))
            });
            let written = update_share_group(broker, now, name, |shard, topics| {
                Ok(shard.confirm_share_partitions(topics, name, &reset.collect()))
            });
            with_outcome(ShareCoordinatorResponse::AlterOffsets(response), written)
        }
        ShareOperationResponse::DeleteOffsets(response) => {
            let deleted = response.responses.iter().filter(|t| t.error_code == 0);
            let deleted = deleted.map(|topic| topic.topic_id).collect();
            let written = update_share_group(broker, now, name, |shard, topics| {
                Ok(shard.finish_share_state_deletion(topics, name, &deleted))
            });
            with_outcome(ShareCoordinatorResponse::DeleteOffsets(response), written)
        }
        ShareOperationResponse::DeleteGroups(mut response) => {
            for (name, position) in &groups {
                let result = &mut response.results[*position];
                if result.error_code == 0 {
                    let index = loaded_shard_index(broker, name);
                    let deleted = index.and_then(|at| delete_group(broker, context, at, name));
                    result.error_code = group_result_code(&deleted);
                    barriers.extend(deleted.map(|barrier| barrier.with_position(*position)));
                }
            }
            GroupResponse::DeleteGroups(response).into()
        }
    };
    // The client may have disconnected.
    if let Some(ParkedRequest::ShareOperation) = broker.parked.get(context.connection) {
        broker.parked.unpark(context.connection);
        respond_once_committed(broker, context, response, barriers);
    }
}
