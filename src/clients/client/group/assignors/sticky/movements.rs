//! Which partitions moved between which members, so that two moves that cancel each other are seen.

use std::collections::{BTreeMap, BTreeSet};

use crate::consumer::PartitionKey;

/// The source and destination member of a move.
type MemberPair = (String, String);

#[derive(Default)]
pub(super) struct PartitionMovements {
    by_topic: BTreeMap<String, BTreeMap<MemberPair, BTreeSet<PartitionKey>>>,
    by_partition: BTreeMap<PartitionKey, MemberPair>,
}

impl PartitionMovements {
    /// Chooses the partition to actually move. If one of the same topic moved the other way earlier, that one is moved
    /// back instead.
    pub fn partition_to_move(
        &self,
        partition: &PartitionKey,
        from: &str,
        to: &str,
    ) -> PartitionKey {
        let origin = self
            .by_partition
            .get(partition)
            .map_or(from, |(origin, _)| origin.as_str());
        let back = (to.to_owned(), origin.to_owned());
        let came = self
            .by_topic
            .get(&partition.0)
            .and_then(|pairs| pairs.get(&back));
        came.and_then(|moved| moved.first())
            .unwrap_or(partition)
            .clone()
    }

    pub fn add(&mut self, partition: &PartitionKey, from: &str, to: &str) {
        let mut origin = from.to_owned();
        if let Some(former) = self.by_partition.remove(partition) {
            self.forget(partition, &former);
            origin = former.0;
            if origin == to {
                // It is back where it was.
                return;
            }
        }
        let pair = (origin, to.to_owned());
        self.by_partition.insert(partition.clone(), pair.clone());
        let pairs = self.by_topic.entry(partition.0.clone()).or_default();
        pairs.entry(pair).or_default().insert(partition.clone());
    }

    fn forget(&mut self, partition: &PartitionKey, pair: &MemberPair) {
        if let Some(pairs) = self.by_topic.get_mut(&partition.0)
            && let Some(moved) = pairs.get_mut(pair)
        {
            moved.remove(partition);
            if moved.is_empty() {
                pairs.remove(pair);
            }
        }
    }
}
