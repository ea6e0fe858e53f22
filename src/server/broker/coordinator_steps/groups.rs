//! Runs an operation on the group coordinator, writes its records, and responds to the members that wait for it.

use std::sync::Arc;

use klar_base::ids::{ConnectionId, Time};
use klar_libraries::client_ids::id_or_program;
use klar_model::EventKind;
use klar_protocol::ApiKey;
use klar_state::group::{
    GroupCaller, GroupError, GroupOutput, GroupReply, GroupShard, MAX_TEXT_BYTES, OFFSETS_TOPIC,
};

use super::waits::{deliver_group_reply, fail_rebalance_waiter};
use crate::coordinators::group_config::group_config;
use crate::coordinators::groups::{ShardLookupError, report_group_event};
use crate::coordinators::lookup::local_shard_index;
use crate::coordinators::waits::CommitBarrier;
use crate::coordinators::writing::can_write_shard;
use crate::delivery_tracking::{record_group_output, record_rebalances};
use crate::request::RequestContext;
use crate::state::Broker;

/// The partition a group belongs to, if this broker coordinates it.
pub(crate) fn group_shard_index(
    broker: &Broker,
    context: &RequestContext,
    group: &str,
) -> Result<i32, ShardLookupError> {
    // Consumers without a group could always commit under the empty name, as in Kafka.
    let nameless = matches!(
        context.api,
        ApiKey::DescribeShareGroupOffsets
            | ApiKey::OffsetCommit
            | ApiKey::OffsetFetch
            | ApiKey::DescribeGroups
            | ApiKey::DeleteGroups
    );
    if (group.is_empty() && !nameless) || group.len() > MAX_TEXT_BYTES {
        return Err(GroupError::InvalidGroupId.into());
    }
    local_shard_index(
        &broker.node,
        &broker.replicas,
        &broker.groups.shards,
        context,
        group,
    )
}

/// Runs an operation on the groups of a partition and writes its result. Returns the reply for the requester, unless
/// that comes later, and the barrier that must be committed first.
pub(crate) fn update_group_shard(
    broker: &mut Broker,
    context: &RequestContext,
    index: i32,
    writes: bool,
    update: impl FnOnce(&mut GroupShard, &GroupCaller) -> GroupOutput,
) -> Result<(Option<GroupReply>, CommitBarrier), GroupError> {
    use rand::RngExt as _;
    if writes && !can_write_shard(&broker.replicas, &broker.groups.shards, index) {
        return Err(GroupError::NotAvailable);
    }
    let unique_id = broker.node.rng.random();
    let connection = broker.connections.get(context.connection);
    let client_id = connection.map(|c| c.client_id().to_owned());
    let client_id = client_id.as_deref().unwrap_or_default();
    let process = connection.and_then(|connection| connection.owner.as_ref()?.process());
    let name = id_or_program(client_id, process.as_ref().map(|process| &*process.program));
    let host = connection.map(|connection| connection.client_host());
    let access = broker.authorizer.access_of(&broker.node.image, context);
    let caller = GroupCaller {
        now: context.now,
        connection: context.connection,
        client_id,
        program: (name != client_id).then_some(name),
        client_host: host.as_deref().unwrap_or_default(),
        unique_id,
        topics: &broker.node.image,
        access: access.as_ref(),
    };
    let coordinator = broker.groups.shards.by_partition.get_mut(&index);
    let coordinator = coordinator.ok_or(GroupError::NotCoordinator)?;
    let output = update(&mut coordinator.shard, &caller);
    apply_group_output(broker, context.now, index, output, Some(context.connection))
}

/// Deletes an empty group and its offsets.
pub(crate) fn delete_group(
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

pub(super) fn apply_group_output(
    broker: &mut Broker,
    now: Time,
    index: i32,
    output: GroupOutput,
    asks: Option<ConnectionId>,
) -> Result<(Option<GroupReply>, CommitBarrier), GroupError> {
    let written = broker.groups.write_group_records(
        &mut broker.node,
        &mut broker.replicas,
        now,
        index,
        &output,
    );
    if written.is_ok() {
        record_group_output(broker, now, index, &output, asks);
        record_rebalances(broker, now, index, &output, asks);
    }
    let GroupOutput {
        replies, events, ..
    } = output;
    if let Err(why) = &written {
        on_group_write_failed(broker, now, index, why);
    }
    for one in events {
        report_group_event(&mut broker.node, one);
    }
    let Some(coordinator) = broker.groups.shards.by_partition.get(&index) else {
        return Err(GroupError::NotCoordinator);
    };
    let gate = CommitBarrier::at_current_state(coordinator, 0);
    let mut own = None;
    for (to, reply) in replies {
        match written {
            Ok(()) if asks == Some(to) => own = Some(reply),
            Ok(()) => deliver_group_reply(broker, now, to, reply, gate),
            Err(_) => fail_rebalance_waiter(broker, to, GroupError::NotAvailable),
        }
    }
    broker.groups.shards.wakeup_stale = true;
    broker.groups.unshown = true;
    match written {
        Ok(()) => Ok((own, gate)),
        Err(_) => Err(GroupError::NotAvailable),
    }
}

/// Reloads the partition after a failed write, because a change that is not in the log must not take effect.
fn on_group_write_failed(broker: &mut Broker, now: Time, index: i32, why: &str) {
    let path = format!("{OFFSETS_TOPIC}-{index}");
    let cause = format!("reloading its groups after a failed write: {why}");
    broker
        .node
        .emit_event(EventKind::StorageFailed { path, cause });
    let config = group_config(&broker.node);
    let before = broker
        .groups
        .shards
        .reload(now, index, GroupShard::new(config));
    let waiting = before.map(|mut shard| shard.deactivate().replies);
    for (to, _) in waiting.unwrap_or_default() {
        fail_rebalance_waiter(broker, to, GroupError::NotAvailable);
    }
}

/// Starts to coordinate the partitions that this broker leads now, and unloads those that it no longer leads.
fn update_group_leaderships(broker: &mut Broker, now: Time) {
    for mut shard in broker.groups.shards.resign(&broker.replicas) {
        for (to, _) in shard.deactivate().replies {
            fail_rebalance_waiter(broker, to, GroupError::NotCoordinator);
        }
        broker.groups.unshown = true;
    }
    let led = &broker.groups.shards.by_partition;
    broker
        .groups
        .rebalances
        .retain_shards(|index| led.contains_key(&index));

    let image = broker.node.image.topic_by_name(OFFSETS_TOPIC);
    let topic = image.and_then(|image| broker.replicas.topics.get(&image.id));
    let Some(topic) = topic else {
        return;
    };
    let config = group_config(&broker.node);
    let led = &mut broker.groups.shards;
    led.start_loading(topic, || GroupShard::new(Arc::clone(&config)));
    for coordinator in led.by_partition.values_mut() {
        coordinator.shard.set_config(Arc::clone(&config));
        // The change that triggered this may have been a created or deleted topic.
        coordinator.shard.on_topics_changed();
    }
    broker.groups.load_groups(
        &mut broker.node,
        &mut broker.replicas,
        &mut broker.coordinator_waits,
        now,
    );
}

/// Runs the group coordinator's pending work. Call it after every input.
pub(crate) fn drive_groups(broker: &mut Broker, now: Time) {
    if std::mem::take(&mut broker.groups.shards.leaderships_stale) {
        update_group_leaderships(broker, now);
        broker.coordinator_waits.should_retry = true;
    }
    broker.groups.load_groups(
        &mut broker.node,
        &mut broker.replicas,
        &mut broker.coordinator_waits,
        now,
    );
    remove_offsets_of_deleted_topics(broker, now);
    broker.groups.shards.update_wakeup();
}

/// Runs the groups' expired timers.
pub(crate) fn tick_groups(broker: &mut Broker, now: Time) {
    for index in broker.groups.shards.take_expired_shards(now) {
        if !can_write_shard(&broker.replicas, &broker.groups.shards, index) {
            // Members are not removed while their removal cannot be written.
            broker.groups.shards.retry_later(now);
            continue;
        }
        if let Some(coordinator) = broker.groups.shards.by_partition.get_mut(&index) {
            let output = coordinator.shard.on_tick(now, &broker.node.image);
            // Waiting requests have already received the error.
            let _told = apply_group_output(broker, now, index, output, None);
        }
    }
}

fn remove_offsets_of_deleted_topics(broker: &mut Broker, now: Time) {
    if broker.groups.deleted_topics.is_empty() {
        return;
    }
    let gone = std::mem::take(&mut broker.groups.deleted_topics);
    let indexes: Vec<i32> = broker.groups.shards.by_partition.keys().copied().collect();
    for index in indexes {
        if !can_write_shard(&broker.replicas, &broker.groups.shards, index) {
            continue;
        }
        if let Some(coordinator) = broker.groups.shards.by_partition.get_mut(&index) {
            let output = coordinator.shard.on_topics_deleted(&gone);
            let _told = apply_group_output(broker, now, index, output, None);
        }
    }
}
