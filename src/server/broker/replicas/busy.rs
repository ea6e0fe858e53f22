//! The led partitions about which followers may have something to learn, so that their fetches can skip the idle ones.
//!
//! A partition is busy after an append, a change of its log start, high watermark or metadata, and after a follower's fetch has
//! found records or an error in it. Marks are made in generations, and dropped two generations later. A session that may have
//! missed a dropped mark sweeps: it reads all of its partitions once. Followers learn of a deleted topic from the metadata.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, ConnectionId, Time};

use super::ReplicaManager;
use super::partition::PartitionRole;
use crate::fetch_sessions::BusyGenerations;
use crate::partition_key::PartitionKey;

/// Twice the default `replica.fetch.wait.max.ms`, so that a healthy follower gets a response in every generation.
const GENERATION_MS: i64 = 1_000;

/// It has at most one entry for each partition, each connection and each broker.
#[derive(Debug, Default)]
pub(crate) struct BusyPartitions {
    /// Whether each was marked in the current generation.
    marked: BTreeMap<PartitionKey, bool>,
    pub generations: BusyGenerations,
    generation_start: Time,
    /// The delayed fetches that skip idle partitions, and so do not watch them.
    pub partial_fetches: BTreeSet<ConnectionId>,
    /// When each follower last fetched. That counts as a fetch of the idle partitions, too.
    pub last_fetches: BTreeMap<BrokerId, Time>,
}

impl BusyPartitions {
    pub fn busy_keys(&self) -> impl ExactSizeIterator<Item = PartitionKey> {
        self.marked.keys().copied()
    }

    /// Forgets the partitions that have become idle.
    pub fn expire_idle_partitions(&mut self, now: Time) {
        if now < self.generation_start.plus_ms(GENERATION_MS) {
            return;
        }

        let before = self.marked.len();
        self.marked.retain(|_, is_marked| std::mem::take(is_marked));
        if self.marked.len() < before {
            self.generations.oldest_complete = self.generations.current;
        }

        self.generations.current += 1;
        self.generation_start = now;
    }

    /// Makes the next fetch of every follower read all of its partitions.
    pub fn require_sweeps(&mut self) {
        self.generations.current += 1;
        self.generations.oldest_complete = self.generations.current;
    }

    /// Subtracts `by_us` from every follower's lag in the idle partitions.
    pub fn postpone_idle_followers(&mut self, now: Time, by_us: u64) {
        for fetched_at in self.last_fetches.values_mut() {
            *fetched_at = fetched_at.plus_us(by_us).min(now);
        }
    }
}

impl ReplicaManager {
    /// Makes followers' fetches read a partition, and wakes those that have skipped it.
    pub(crate) fn mark_partition_busy(&mut self, key: PartitionKey) {
        self.partition_changes += 1;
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
