//! InitializeShareGroupState (83), ReadShareGroupState (84), WriteShareGroupState (85), DeleteShareGroupState (86) and
//! ReadShareGroupStateSummary (87): the share coordinator's APIs, which brokers send (KIP-932).
//!
//! Each partition has its own result, which is sent once everything that it reveals is committed. Of a partition that is
//! named twice, the last entry counts.
//!
//! Differs from Apache Kafka: an initialization with the current state epoch changes nothing, so that it can be repeated,
//! and one with epoch 0 gives a new state a higher epoch if a state was deleted before. A state batch with impossible
//! offsets or an unknown state gets INVALID_REQUEST. `__share_group_state` is compacted instead of pruned.

use std::collections::BTreeMap;

use klar_base::ids::TopicId;
use klar_model::SHARE_STATE_TOPIC;
use klar_protocol::{ApiKey, ErrorCode, WireReader};
use klar_state::group::{GroupError, MAX_TEXT_BYTES};
use klar_state::share_state::{SharePartitionKey, ShareStateRecord};

use crate::coordinator_steps::waits::respond_once_committed;
use crate::coordinators::group_responses::group_error_code;
use crate::coordinators::groups::ShardLookupError;
use crate::coordinators::lookup::local_shard_index;
use crate::coordinators::share_messages::{ShareRequestEntry, decode_share_request};
use crate::coordinators::share_responses::ShareCoordinatorResponse;
use crate::coordinators::writing::can_write_shard;
use crate::partition_key::PartitionKey;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

/// Every partition's key repeats the group id, so a partition counts once more for each this many bytes of it.
const GROUP_BYTES_PER_ENTRY: usize = 256;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let (group, topics) = decode_share_request(reader, (context.api, context.version))?;
    let weight = 1 + group.len() / GROUP_BYTES_PER_ENTRY;
    check_nested_entry_count(
        topics
            .iter()
            .map(|(_, all)| all.len().saturating_mul(weight)),
    )?;
    let has_empty_topic = topics.iter().any(|(_, partitions)| partitions.is_empty());
    if group.is_empty() || (has_empty_topic && context.api != ApiKey::InitializeShareGroupState) {
        return ShareCoordinatorResponse::State(Vec::new()).to_reply(context);
    }
    let entries = topics.into_iter().flat_map(|(topic, partitions)| {
        let partitions = partitions.into_iter();
        partitions.map(move |(index, entry)| ((topic, index), entry))
    });
    let entries: BTreeMap<PartitionKey, ShareRequestEntry> = entries.collect();
    let mut key = SharePartitionKey {
        group,
        topic: TopicId::ZERO,
        partition: 0,
    };
    let mut indexes = Vec::with_capacity(entries.len());
    for partition in entries.keys() {
        (key.topic, key.partition) = *partition;
        match writable_shard_index(broker, context, &key) {
            Ok(index) => indexes.push(Ok(index)),
            Err(ShardLookupError::Rejected(error)) => indexes.push(Err(group_error_code(error))),
            // Nothing has changed yet, so the whole request can be handled again.
            Err(ShardLookupError::RetryLater) => return Ok(Disposition::RetryLater),
        }
    }
    let mut results = Vec::with_capacity(entries.len());
    let mut by_shard: BTreeMap<i32, (Vec<ShareStateRecord>, Vec<usize>)> = BTreeMap::new();
    for ((partition, entry), index) in entries.into_iter().zip(indexes) {
        (key.topic, key.partition) = partition;
        let outcome = entry.and_then(|request| {
            let index = index?;
            let shard = broker.share_coordinator.shards.active_mut(index);
            let shard = shard.ok_or(ErrorCode::NotCoordinator)?;
            let (records, positions) = by_shard.entry(index).or_default();
            positions.push(results.len());
            Ok(shard.handle(context.now, &broker.node.image, &key, &request, records)?)
        });
        results.push((partition, outcome));
    }
    let mut response = ShareCoordinatorResponse::State(results);
    let mut barriers = Vec::new();
    for (index, (records, positions)) in by_shard {
        let (node, replicas) = (&mut broker.node, &mut broker.replicas);
        let coordinator = &mut broker.share_coordinator;
        let barrier = coordinator.write_share_records(node, replicas, context.now, index, &records);
        for position in positions {
            match barrier {
                Some(barrier) => barriers.push(barrier.with_position(position)),
                None => response.fail(position, GroupError::NotAvailable, ""),
            }
        }
    }
    respond_once_committed(broker, context, response, barriers);
    Ok(Disposition::Parked)
}

/// The partition of `__share_group_state` for a share partition, if this broker can handle the request there.
fn writable_shard_index(
    broker: &Broker,
    context: &RequestContext,
    key: &SharePartitionKey,
) -> Result<i32, ShardLookupError> {
    if key.group.len() > MAX_TEXT_BYTES {
        return Err(GroupError::InvalidGroupId.into());
    }
    if broker.node.image.topic_by_name(SHARE_STATE_TOPIC).is_none() {
        // This request does not create the topic, so waiting for it would rarely help.
        return Err(GroupError::NotCoordinator.into());
    }
    let (replicas, shards) = (&broker.replicas, &broker.share_coordinator.shards);
    let index = local_shard_index(
        &broker.node,
        replicas,
        shards,
        context,
        &key.coordinator_key(),
    )?;
    let only_reads = context.api == ApiKey::ReadShareGroupStateSummary;
    if only_reads || can_write_shard(replicas, shards, index) {
        Ok(index)
    } else {
        Err(GroupError::NotAvailable.into())
    }
}
