//! The checker's model of compaction: a record may be missing if a later record has the same key.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::Offset;

use crate::history::SimPartitionId;

/// What was written to compacted topics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CompactionHistory {
    /// Partitions of compacted topics.
    pub partitions: BTreeSet<SimPartitionId>,
    /// The key of each value, and whether the record is a tombstone.
    pub keys: BTreeMap<u64, (u8, bool)>,
    /// Whether tombstones may be removed before the run is over.
    pub tombstones_expire: bool,
}

impl CompactionHistory {
    /// Whether a record is a tombstone that may be removed by the end, along with the records that it superseded.
    pub(crate) fn is_expirable_tombstone(&self, value: u64) -> bool {
        self.tombstones_expire
            && self
                .keys
                .get(&value)
                .is_some_and(|(_, tombstone)| *tombstone)
    }
}

/// The newest record of each key in a partition.
#[derive(Debug, Clone, Default)]
pub(crate) struct LatestOffsetsByKey {
    by_key: BTreeMap<(SimPartitionId, u8), Offset>,
}

impl LatestOffsetsByKey {
    /// Adds a record that is or was in the log.
    pub fn observe(
        &mut self,
        compaction: &CompactionHistory,
        partition: SimPartitionId,
        offset: Offset,
        value: u64,
    ) {
        if let Some((key, _)) = compaction.keys.get(&value) {
            let newest = self.by_key.entry((partition, *key)).or_insert(offset);
            *newest = offset.max(*newest);
        }
    }

    /// Whether compaction may have removed a record. Without an offset, any offset is assumed.
    pub fn may_be_compacted(
        &self,
        compaction: &CompactionHistory,
        partition: SimPartitionId,
        offset: Option<Offset>,
        value: u64,
    ) -> bool {
        if !compaction.partitions.contains(&partition) {
            return false;
        }
        let Some((key, tombstone)) = compaction.keys.get(&value) else {
            return false;
        };
        let newest = self.by_key.get(&(partition, *key));
        let superseded = newest.is_some_and(|newest| offset.is_none_or(|at| at < *newest));
        superseded || *tombstone && compaction.tombstones_expire
    }
}
