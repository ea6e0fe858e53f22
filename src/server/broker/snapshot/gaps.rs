//! Brings the logs' indexes of gaps up to date before a snapshot, within a budget.
//!
//! The internal topics are never read for this, because nobody counts their records.

use std::collections::BTreeSet;

use klar_base::ids::TopicId;
use klar_state::metadata::decide::is_internal;
use klar_storage::Disk;

use crate::replicas::ReplicaManager;

const BUDGET_BYTES: usize = 4 * 1024 * 1024;

#[derive(Debug, Default)]
pub(crate) struct GapIndexer {
    has_started: bool,
    /// The topics for which the last budget did not suffice.
    pending: BTreeSet<TopicId>,
}

impl GapIndexer {
    /// Returns whether work is left for another snapshot.
    pub fn index(&mut self, replicas: &mut ReplicaManager, disk: &mut dyn Disk) -> bool {
        let changes = &mut replicas.snapshot_changes;
        if !std::mem::replace(&mut self.has_started, true) || changes.list_changed {
            self.pending.extend(replicas.topics.keys());
        }
        self.pending.extend(&changes.topics);

        let mut budget_bytes = BUDGET_BYTES;
        self.pending.retain(|id| {
            let Some(topic) = replicas.topics.get_mut(id) else {
                return false;
            };
            let partitions = topic.partitions.iter_mut();
            let logs = partitions.filter_map(|partition| partition.log.as_mut());

            let mut is_pending = false;
            for log in logs.filter(|log| log.has_unindexed_offsets()) {
                if is_internal(&topic.name) {
                    log.index_gaps_without_reading();
                } else {
                    log.index_gaps(disk, &mut budget_bytes);
                    is_pending |= log.has_unindexed_offsets();
                }
                changes.mark_topic_changed(*id);
            }
            is_pending
        });
        !self.pending.is_empty()
    }
}
