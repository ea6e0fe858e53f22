//! The led partitions about which followers may have something to learn, so that their fetches can skip the idle ones.
//!
//! A partition is busy after an append, a DeleteRecords, a change of its high watermark or metadata, and after a follower's
//! fetch has found records or an error in it. A follower's session still reads all of its partitions every
//! [`MAX_SWEEP_INTERVAL_MS`]. A partition stays busy for longer than that, so one that is skipped had nothing for the follower
//! in the last sweep, and has no new records. Followers learn of retention and of a deleted topic from the next sweep.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{ConnectionId, Time};

use super::ReplicaManager;
use super::partition::PartitionRole;
use crate::partition_key::PartitionKey;

/// Kafka's default `replica.fetch.wait.max.ms`, at which the followers of an idle cluster fetch anyway.
pub(crate) const MAX_SWEEP_INTERVAL_MS: i32 = 500;
/// A partition stays busy for at least this long.
const BUSY_MS: i64 = 2 * MAX_SWEEP_INTERVAL_MS as i64;

/// It has at most one entry for each partition and each connection.
#[derive(Debug, Default)]
pub(crate) struct BusyPartitions {
    /// Whether each was marked since `last_expiry`.
    marked: BTreeMap<PartitionKey, bool>,
    last_expiry: Time,
    /// The delayed fetches that skip idle partitions, and so do not watch them.
    pub partial_fetches: BTreeSet<ConnectionId>,
}

impl BusyPartitions {
    pub fn busy_keys(&self) -> impl ExactSizeIterator<Item = PartitionKey> {
        self.marked.keys().copied()
    }

    /// Forgets the partitions that have become idle.
    pub fn expire_idle_partitions(&mut self, now: Time) {
        if now >= self.last_expiry.plus_ms(BUSY_MS) {
            self.last_expiry = now;
            self.marked.retain(|_, is_marked| std::mem::take(is_marked));
        }
    }
}

impl ReplicaManager {
    /// Makes followers' fetches read a partition, and wakes those that have skipped it.
    pub(crate) fn mark_partition_busy(&mut self, key: PartitionKey) {
        if self.busy.marked.insert(key, true).is_none() {
            let skipping = &mut self.busy.partial_fetches;
            self.pending_wakeups.fetches.append(skipping);
        }
    }

    /// Only a leader with followers counts, because their fetches are what expires the mark.
    pub(crate) fn mark_busy_if_followed(&mut self, key: PartitionKey) {
        if let Some(PartitionRole::Leader(leader)) = self.partition(key).map(|p| &p.role)
            && leader.followers().next().is_some()
        {
            self.mark_partition_busy(key);
        }
    }

    /// Returns whether the partition exists. Others are not marked, so that requests cannot make the set grow without limit.
    pub(crate) fn mark_busy_if_known(&mut self, key: PartitionKey) -> bool {
        let is_known = self.partition(key).is_some();
        if is_known {
            self.mark_partition_busy(key);
        }
        is_known
    }
}
