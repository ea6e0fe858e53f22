//! Requests that wait at a partition: fetches for records, and writes for the in-sync replicas or a sync.

use klar_base::ids::{ConnectionId, LeaderEpoch, Offset};
use klar_protocol::ErrorCode;
use klar_replica::AckStatus;
use klar_storage::Log;

use super::ReplicaManager;
use super::partition::PartitionRole;
use super::roles::find_partition_mut;
use crate::partition_key::PartitionKey;

impl ReplicaManager {
    /// Undoes `HostedPartition::add_watcher`.
    pub(crate) fn unwatch_fetch_partitions(
        &mut self,
        connection: ConnectionId,
        watched: &[PartitionKey],
    ) {
        self.busy.partial_fetches.remove(&connection);
        for key in watched {
            if let Some(partition) = find_partition_mut(&mut self.topics, *key) {
                partition.watchers.remove(&connection);
            }
        }
    }

    /// Stops these partitions from waking a request that waited for their in-sync replicas.
    pub(crate) fn unwatch_produce(&mut self, connection: ConnectionId, waits_at: &[PartitionKey]) {
        for key in waits_at {
            if let Some(partition) = find_partition_mut(&mut self.topics, *key) {
                partition.ack_waiters.remove(&connection);
            }
        }
    }

    /// The replication status of records that this broker appended in `leader_epoch` and that end at `next`: `Ok`
    /// if all in-sync replicas have them, an error if this broker will never know, and `None` while they are pending.
    pub(crate) fn replication_status(
        &self,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        next: Offset,
    ) -> Option<Result<(), ErrorCode>> {
        let partition = self.partition(key);
        let acked = match partition.map(|partition| &partition.role) {
            Some(PartitionRole::Leader(leader)) if leader.leader_epoch() == leader_epoch => {
                leader.ack_status(next)
            }
            _ => return Some(Err(ErrorCode::NotLeaderOrFollower)),
        };
        let log = partition.and_then(|partition| partition.log.as_ref());
        match acked {
            AckStatus::Acknowledged => Some(Ok(())),
            // The records wait for a sync that failed, so it is unknown whether they survive.
            AckStatus::Waiting if log.is_some_and(|log| has_failed_sync_below(log, next)) => {
                Some(Err(ErrorCode::KafkaStorageError))
            }
            AckStatus::Waiting => None,
            AckStatus::NotEnoughReplicas => Some(Err(ErrorCode::NotEnoughReplicasAfterAppend)),
        }
    }

    /// Like [`ReplicaManager::replication_status`], for the sync of this broker's own log.
    pub(crate) fn sync_status(
        &self,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        next: Offset,
    ) -> Option<Result<(), ErrorCode>> {
        // In another epoch, these offsets may hold other records.
        let led = self.partition(key).filter(|partition| {
            matches!(&partition.role, PartitionRole::Leader(leader) if leader.leader_epoch() == leader_epoch)
        });
        let Some(log) = led.and_then(|partition| partition.log.as_ref()) else {
            return Some(Err(ErrorCode::NotLeaderOrFollower));
        };

        if has_failed_sync_below(log, next) {
            return Some(Err(ErrorCode::KafkaStorageError));
        }
        (log.recovery_point() >= next).then_some(Ok(()))
    }

    /// Lets the writes that wait at a partition check their outcome before the current input is finished.
    pub(super) fn wake_ack_waiters(&mut self, key: PartitionKey) {
        if let Some(partition) = find_partition_mut(&mut self.topics, key) {
            self.pending_wakeups
                .ack_waiters
                .extend(&partition.ack_waiters);
        }
    }
}

/// Whether a failed sync means that the records below `end` will never be known to be durable.
fn has_failed_sync_below(log: &Log, end: Offset) -> bool {
    log.sync_failed() && log.recovery_point() < end
}
