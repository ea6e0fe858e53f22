//! The next wakeup of each partition.

use std::collections::{BTreeMap, BTreeSet};

use crate::partition_key::PartitionKey;
use klar_base::ids::Time;

/// When which partition wants to be looked at.
#[derive(Debug, Default)]
pub(crate) struct Wakeups {
    by_key: BTreeMap<PartitionKey, Time>,
    by_time: BTreeSet<(Time, PartitionKey)>,
}

impl Wakeups {
    /// Sets a partition's wakeup, or takes it away.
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

    pub fn next(&self) -> Option<Time> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Takes those whose moment has come.
    pub fn due(&mut self, now: Time) -> Vec<PartitionKey> {
        let due = self.by_time.iter().take_while(|(at, _)| *at <= now);
        let due: Vec<PartitionKey> = due.map(|(_, key)| *key).collect();
        for key in &due {
            self.set(*key, None);
        }
        due
    }
}
