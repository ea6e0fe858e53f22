//! A bounded map that forgets the entries that were not used for longest.
//!
//! Its keys are hashes, so that a long name takes no memory.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The same hash in every run of the program.
pub(super) fn hash_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Holds at most `LIMIT` entries, among them the `LIMIT / 2` that were written last.
#[derive(Debug)]
pub(super) struct RecentMap<V, const LIMIT: usize> {
    newer: BTreeMap<u64, V>,
    older: BTreeMap<u64, V>,
}

impl<V, const LIMIT: usize> Default for RecentMap<V, LIMIT> {
    fn default() -> Self {
        RecentMap {
            newer: BTreeMap::new(),
            older: BTreeMap::new(),
        }
    }
}

impl<V, const LIMIT: usize> RecentMap<V, LIMIT> {
    pub fn get(&self, key: u64) -> Option<&V> {
        self.newer.get(&key).or_else(|| self.older.get(&key))
    }

    pub fn get_mut(&mut self, key: u64) -> Option<&mut V> {
        let older = &mut self.older;
        self.newer.get_mut(&key).or_else(|| older.get_mut(&key))
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.newer.values_mut().chain(self.older.values_mut())
    }

    /// Returns the value that the key had before.
    pub fn insert(&mut self, key: u64, value: V) -> Option<V> {
        let older = self.make_room(key);
        self.newer.insert(key, value).or(older)
    }

    /// The key's value, which starts as the default.
    pub fn entry(&mut self, key: u64) -> &mut V
    where
        V: Default,
    {
        let older = self.make_room(key);
        let entry = self.newer.entry(key);
        entry.or_insert_with(|| older.unwrap_or_default())
    }

    /// Makes room for the key among the newer entries, and takes its value out of the older ones.
    fn make_room(&mut self, key: u64) -> Option<V> {
        let older = self.older.remove(&key);
        if self.newer.len() >= LIMIT / 2 && !self.newer.contains_key(&key) {
            self.older = std::mem::take(&mut self.newer);
        }
        older
    }
}
