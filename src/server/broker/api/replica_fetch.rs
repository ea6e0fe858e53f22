//! A follower's Fetch: identifies the follower, and lets the leader process its position before anything is read.
//!
//! The rules are in `replica`; this file connects them to the partition's log and the response's fields. Reading and
//! responding are in `fetch`.
//!
//! Differs from Apache Kafka: nothing known.

use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, Time};
use klar_protocol::ErrorCode;
use klar_protocol::messages::fetch::FetchRequest;
use klar_replica::{FollowerFetch, FollowerFetchError, ReplicaLogView};

use super::fetch::PartitionFetchResult;
use crate::fetch_sessions::RequestedPartition;
use crate::parked::fetch::FetchingFollower;
use crate::partition_key::PartitionKey;
use crate::replicas::ReplicaManager;
use crate::replicas::partition::PartitionRole;
use crate::replicas::roles::find_partition_mut;

/// The first version in which followers send their broker epoch (KIP-903).
const FIRST_VERSION_WITH_REPLICA_STATE: i16 = 15;

/// The follower a request comes from, if it comes from one.
pub(super) fn fetching_follower(version: i16, request: &FetchRequest) -> Option<FetchingFollower> {
    let id = if version >= FIRST_VERSION_WITH_REPLICA_STATE {
        request.replica_state.replica_id
    } else {
        request.replica_id
    };
    (id >= 0).then_some(FetchingFollower {
        id: BrokerId(id),
        epoch: BrokerEpoch(request.replica_state.replica_epoch),
        updates_position: true,
    })
}

/// Records a follower's fetch of one partition. Returns the offset up to which it may read, or the result that it gets
/// instead.
pub(super) fn validate_follower_fetch(
    replicas: &mut ReplicaManager,
    now: Time,
    key: PartitionKey,
    requested: &RequestedPartition,
    replica: FetchingFollower,
) -> Result<Option<Offset>, Box<PartitionFetchResult>> {
    let Some(partition) = find_partition_mut(&mut replicas.topics, key) else {
        return Ok(None);
    };
    let (high_watermark, last_stable) = (partition.high_watermark, partition.last_stable());
    let (PartitionRole::Leader(leader), Some(log)) = (&mut partition.role, &partition.log) else {
        return Ok(None);
    };
    let below = log.log_end();
    if !replica.updates_position {
        return Ok(Some(below));
    }
    let follower_fetch = FollowerFetch {
        replica: replica.id,
        broker_epoch: replica.epoch,
        leader_epoch: LeaderEpoch(requested.leader_epoch),
        fetch_offset: Offset(requested.fetch_offset),
        last_fetched_epoch: LeaderEpoch(requested.last_fetched_epoch),
        log_start: Offset(requested.log_start),
    };
    let log_start = log.log_start();
    let low = leader.low_watermark(log_start);
    let is_first_fetch = (leader.followers())
        .any(|follower| follower.id == replica.id && follower.log_end.is_none());
    let validated = leader.on_fetch(now, &follower_fetch, ReplicaLogView::from(log));
    if leader.low_watermark(log_start) > low {
        replicas
            .pending_wakeups
            .ack_waiters
            .extend(&partition.ack_waiters);
    }
    if validated == Ok(true) {
        replicas.on_high_watermark_advanced(key);
    }
    // Until then, snapshots count down to its removal from the ISR, and an idle partition has no other change.
    if is_first_fetch && validated.is_ok() {
        replicas.snapshot_changes.mark_topic_changed(key.0);
    }
    replicas.touch_partition(key);
    let result = PartitionFetchResult {
        high_watermark: high_watermark.0,
        last_stable: last_stable.0,
        log_start: log_start.0,
        ..PartitionFetchResult::default()
    };
    let error = match validated {
        Ok(_) => return Ok(Some(below)),
        Err(FollowerFetchError::Diverging { epoch, end }) => {
            let diverging = Some((epoch, end));
            return Err(Box::new(PartitionFetchResult {
                diverging,
                ..result
            }));
        }
        Err(FollowerFetchError::OldEpoch) => ErrorCode::FencedLeaderEpoch,
        Err(FollowerFetchError::NewerEpoch) => ErrorCode::UnknownLeaderEpoch,
        Err(
            FollowerFetchError::NotReplica
            | FollowerFetchError::StaleIncarnation
            | FollowerFetchError::NotYetLeader,
        ) => ErrorCode::NotLeaderOrFollower,
        Err(FollowerFetchError::OutOfRange) => ErrorCode::OffsetOutOfRange,
    };
    let error = Some(error);
    Err(Box::new(PartitionFetchResult { error, ..result }))
}
