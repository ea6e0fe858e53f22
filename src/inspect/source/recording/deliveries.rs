//! Stores a snapshot's deliveries as their difference from those of the snapshot before.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_model::{DeliverySnapshot, GroupDeliveries, PartitionDeliveries};
use serde::{Deserialize, Serialize};

use super::health::ListDelta;

/// The most groups of a snapshot, and the most partitions of a group.
const MAX_ITEMS: usize = 100_000;

#[derive(Serialize, Deserialize)]
pub struct DeliveryDelta {
    /// The name of each new or changed group, and the difference from its earlier partitions.
    pub changed: Vec<(String, ListDelta<PartitionDeliveries>)>,
    /// The new groups, as indexes into the old ones followed by `changed`.
    pub indexes: Vec<usize>,
    pub longest_transactions_us: BTreeMap<String, u64>,
}

impl DeliveryDelta {
    /// `None` if nothing has changed.
    pub fn between(
        old: &Arc<DeliverySnapshot>,
        new: &Arc<DeliverySnapshot>,
    ) -> Option<DeliveryDelta> {
        if Arc::ptr_eq(old, new) || old.is_empty() && new.is_empty() {
            return None;
        }

        let groups = ListDelta::between(&old.groups, &new.groups);
        let changed = groups.added.iter().map(|group| {
            let before = partitions_of(old, &group.group);
            let partitions = ListDelta::between(before, &group.partitions);
            (group.group.clone(), partitions)
        });
        Some(DeliveryDelta {
            changed: changed.collect(),
            indexes: groups.indexes,
            longest_transactions_us: new.longest_transactions_us.clone(),
        })
    }

    pub fn apply(self, old: &DeliverySnapshot) -> Result<DeliverySnapshot, String> {
        // A repeated name would copy the group's list of partitions each time.
        if !self.changed.is_sorted_by(|one, next| one.0 < next.0) {
            return Err("its deliveries are not sorted by group".to_owned());
        }

        let mut added = Vec::new();
        for (group, delta) in self.changed {
            let before = partitions_of(old, &group);
            let partitions = delta.apply(before, MAX_ITEMS, "partition delivery item")?;
            added.push(Arc::new(GroupDeliveries { group, partitions }));
        }

        let indexes = self.indexes;
        let groups = ListDelta { added, indexes };
        Ok(DeliverySnapshot {
            groups: groups.apply(&old.groups, MAX_ITEMS, "group delivery item")?,
            longest_transactions_us: self.longest_transactions_us,
        })
    }
}

fn partitions_of<'a>(all: &'a DeliverySnapshot, group: &str) -> &'a [Arc<PartitionDeliveries>] {
    all.group(group).map_or(&[], |group| &group.partitions)
}
