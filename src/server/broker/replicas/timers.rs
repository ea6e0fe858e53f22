//! The next wakeup of each partition.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::Time;

use crate::partition_key::PartitionKey;

/// The time at which each partition must next be updated.
#[derive(Debug, Default)]
pub(crate) struct PartitionTimers {
    by_key: BTreeMap<PartitionKey, Time>,
    by_time: BTreeSet<(Time, PartitionKey)>,
}

impl PartitionTimers {
    /// Sets or clears a partition's wakeup.
    pub fn set(&mut self, key: PartitionKey, at: Option<Time>) {
        let before = match at {
            Some(at) => self.by_key.insert(key, at),
            None => self.by_key.remove(&key),
        };
        if let Some(before) = before {
            self.by_time.remove(&(before, key));
        }
        if let Some(at) = at {
            self.by_time.insert((at, key));
        }
    }

    pub fn earliest(&self) -> Option<Time> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Removes and returns the partitions that are due.
    pub fn take_due(&mut self, now: Time) -> Vec<PartitionKey> {
        let due = self.by_time.iter().take_while(|(at, _)| *at <= now);
        let due: Vec<PartitionKey> = due.map(|(_, key)| *key).collect();
        for key in &due {
            self.set(*key, None);
        }
        due
    }
}
