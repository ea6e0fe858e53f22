//! Runs a live reset on the group's coordinator, and reports its result once its batch is committed.

use klar_base::ids::Time;
use klar_state::group::{
    GroupShard, GuardedPartition, LiveResetError, LiveResetRequest, OFFSETS_TOPIC,
    partition_for_group,
};
use klar_state::metadata::MetadataImage;

use super::groups::apply_group_output;
use super::waits::coordinator_commit_deadline;
use crate::coordinators::groups::UncommittedReset;
use crate::coordinators::loading::ShardPhase;
use crate::coordinators::waits::barrier_partition;
use crate::coordinators::writing::can_write_shard;
use crate::effect::BrokerEffect;
use crate::state::Broker;

/// The group's shard with its index, if this broker can write to it.
fn writable_shard<'a>(
    broker: &'a mut Broker,
    group: &str,
) -> Result<(i32, &'a mut GroupShard, &'a MetadataImage), LiveResetError> {
    let image = &broker.node.image;
    let topic = image.topic_by_name(OFFSETS_TOPIC);
    let partitions = topic.and_then(|topic| i32::try_from(topic.partitions.len()).ok());
    let index = partition_for_group(group, partitions.unwrap_or(0));

    let can_write = can_write_shard(&broker.replicas, &broker.groups.shards, index);
    let coordinator = broker.groups.shards.by_partition.get_mut(&index);
    let coordinator = coordinator.filter(|coordinator| coordinator.still_leads(&broker.replicas));
    let coordinator = coordinator.ok_or(LiveResetError::NotCoordinator)?;
    if coordinator.phase != ShardPhase::Active || !can_write {
        return Err(LiveResetError::NotAvailable);
    }
    Ok((index, &mut coordinator.shard, image))
}

/// Does nothing unless this broker coordinates the group.
pub(crate) fn guard_live_reset(
    broker: &mut Broker,
    now: Time,
    (group, id): (&str, i64),
    guarded: &[GuardedPartition],
) {
    if let Ok((index, shard, _)) = writable_shard(broker, group) {
        let output = shard.guard_reset(now, (group, id), guarded);
        // A failed write reloads the shard, and the next report finds it again.
        let _ = apply_group_output(broker, now, index, output, None);
    }
}

pub(crate) fn begin_live_reset(
    broker: &mut Broker,
    now: Time,
    token: u64,
    request: &LiveResetRequest,
) -> Result<(), LiveResetError> {
    let (index, shard, image) = writable_shard(broker, &request.group)?;
    let (applied, output) = shard.reset_live(now, image, request)?;
    let written = apply_group_output(broker, now, index, output, None);
    let (_, barrier) = written.map_err(|_| LiveResetError::Unconfirmed)?;

    let deadline = coordinator_commit_deadline(&broker.node, now);
    broker.groups.resets.push(UncommittedReset {
        token,
        applied,
        barrier,
        deadline,
    });
    Ok(())
}

/// Reports the resets that are committed, have timed out or have lost their coordinator.
pub(crate) fn complete_live_resets(broker: &mut Broker, now: Time) {
    broker.groups.resets.retain(|reset| {
        let result = match barrier_partition(&broker.replicas, &reset.barrier) {
            Some(log) if log.high_watermark >= reset.barrier.end => Ok(reset.applied.clone()),
            Some(_) if now < reset.deadline => return true,
            _ => Err(LiveResetError::Unconfirmed),
        };

        let effect = BrokerEffect::GroupReset {
            token: reset.token,
            result,
        };
        broker.node.effects.push(effect);
        false
    });
}
