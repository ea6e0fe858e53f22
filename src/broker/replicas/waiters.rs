//! Requests that wait at a partition: fetches for records, and writes for the in-sync replicas.

use super::Replicas;
use super::partition::Role;
use super::roles::partition_of;
use crate::partition_key::PartitionKey;
use klar_base::ids::{ConnectionId, LeaderEpoch, Offset};
use klar_replica::Acked;
use klar_storage::Log;
use klar_wire::ErrorCode;

impl Replicas {
    /// Undoes `Partition::watch`.
    pub(crate) fn stop_watching(&mut self, connection: ConnectionId, watched: &[PartitionKey]) {
        for key in watched {
            if let Some(partition) = partition_of(&mut self.topics, *key) {
                partition.watchers.remove(&connection);
            }
        }
    }

    /// Stops these partitions from waking a request that waited for their in-sync replicas.
    pub(crate) fn stop_waiting_for_acks(
        &mut self,
        connection: ConnectionId,
        waits_at: &[PartitionKey],
    ) {
        for key in waits_at {
            if let Some(partition) = partition_of(&mut self.topics, *key) {
                partition.ack_waiters.remove(&connection);
            }
        }
    }

    /// What became of records that end at `next` and that this broker appended in a leader epoch: all in-sync replicas
    /// have them, or that will not be known here; `None` while they are waited for.
    pub(crate) fn replicated(
        &self,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        next: Offset,
    ) -> Option<Result<(), ErrorCode>> {
        let partition = self.partition(key);
        let acked = match partition.map(|partition| &partition.role) {
            Some(Role::Leader(leader)) if leader.leader_epoch() == leader_epoch => {
                leader.acked(next)
            }
            _ => return Some(Err(ErrorCode::NotLeaderOrFollower)),
        };
        let log = partition.and_then(|partition| partition.log.as_ref());
        match acked {
            Acked::Yes => Some(Ok(())),
            // They wait for a sync that failed: nothing says whether they survive.
            Acked::Waiting if log.is_some_and(|log| is_lost(log, next)) => {
                Some(Err(ErrorCode::KafkaStorageError))
            }
            Acked::Waiting => None,
            Acked::TooFew => Some(Err(ErrorCode::NotEnoughReplicasAfterAppend)),
        }
    }
}

/// Whether it will never be known that everything below an offset is synced.
fn is_lost(log: &Log, end: Offset) -> bool {
    log.sync_failed() && log.recovery_point() < end
}
