//! A follower's Fetch: who asks, and what its leader makes of it before anything is read.
//!
//! The rules are `replica`'s; here they meet the partition's log and the answer's fields. What is read and how it is
//! answered is in `fetch`.
//!
//! Differs from Apache Kafka: nothing known.

use super::fetch::Part;
use crate::fetch_sessions::Wanted;
use crate::parked::fetch::Replica;
use crate::partition_key::PartitionKey;
use crate::replicas::Replicas;
use crate::replicas::partition::Role;
use crate::replicas::roles::partition_of;
use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, Time};
use klar_replica::{FetchRefusal, FollowerFetch, LogFacts};
use klar_wire::ErrorCode;
use klar_wire::messages::fetch::FetchRequest;

/// First version whose followers say their broker epoch (KIP-903).
const REPLICA_STATE: i16 = 15;

/// The follower a request comes from, if it comes from one.
pub(super) fn asking_replica(version: i16, request: &FetchRequest) -> Option<Replica> {
    let id = if version >= REPLICA_STATE {
        request.replica_state.replica_id
    } else {
        request.replica_id
    };
    (id >= 0).then_some(Replica {
        id: BrokerId(id),
        epoch: BrokerEpoch(request.replica_state.replica_epoch),
        counts: true,
    })
}

/// Counts a follower's fetch of one partition; up to where it may read, or what it is told instead.
pub(super) fn judge_replica(
    replicas: &mut Replicas,
    now: Time,
    key: PartitionKey,
    one: &Wanted,
    replica: Replica,
) -> Result<Option<Offset>, Box<Part>> {
    let Some(partition) = partition_of(&mut replicas.topics, key) else {
        return Ok(None);
    };
    let (high_watermark, last_stable) = (partition.high_watermark, partition.last_stable());
    let (Role::Leader(leader), Some(log)) = (&mut partition.role, &partition.log) else {
        return Ok(None);
    };
    let below = log.log_end();
    if !replica.counts {
        return Ok(Some(below));
    }
    let asked = FollowerFetch {
        replica: replica.id,
        broker_epoch: replica.epoch,
        leader_epoch: LeaderEpoch(one.leader_epoch),
        fetch_offset: Offset(one.fetch_offset),
        last_fetched_epoch: LeaderEpoch(one.last_fetched_epoch),
        log_start: Offset(one.log_start),
    };
    let log_start = log.log_start();
    let low = leader.low_watermark(log_start);
    let judged = leader.on_fetch(now, &asked, LogFacts::from(log));
    if leader.low_watermark(log_start) > low {
        replicas.news.acks_due.extend(&partition.ack_waiters);
    }
    if judged == Ok(true) {
        replicas.take_leaders_high_watermark(key);
    }
    replicas.touch(key);
    let part = Part {
        high_watermark: high_watermark.0,
        last_stable: last_stable.0,
        log_start: log_start.0,
        ..Part::default()
    };
    let error = match judged {
        Ok(_) => return Ok(Some(below)),
        Err(FetchRefusal::Diverging { epoch, end }) => {
            let diverging = Some((epoch, end));
            return Err(Box::new(Part { diverging, ..part }));
        }
        Err(FetchRefusal::OldEpoch) => ErrorCode::FencedLeaderEpoch,
        Err(FetchRefusal::NewerEpoch) => ErrorCode::UnknownLeaderEpoch,
        Err(
            FetchRefusal::NotReplica | FetchRefusal::StaleIncarnation | FetchRefusal::NotYetLeader,
        ) => ErrorCode::NotLeaderOrFollower,
        Err(FetchRefusal::OutOfRange) => ErrorCode::OffsetOutOfRange,
    };
    let error = Some(error);
    Err(Box::new(Part { error, ..part }))
}
