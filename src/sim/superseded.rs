//! Compacted topics in a history: a record may be missing if a later record has its key.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::Offset;

use super::history::Place;

/// What was written to compacted topics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Keyed {
    /// Partitions of compacted topics.
    pub places: BTreeSet<Place>,
    /// The key of each value, and whether it is a tombstone's.
    pub keys: BTreeMap<u64, (u8, bool)>,
    /// Tombstones may go before the run is over.
    pub tombstones_go: bool,
}

impl Keyed {
    /// Whether a record is a tombstone that may be gone at the end, as what it superseded is.
    pub(super) fn may_have_gone(&self, value: u64) -> bool {
        self.tombstones_go
            && self
                .keys
                .get(&value)
                .is_some_and(|(_, tombstone)| *tombstone)
    }
}

/// The newest record of each key in a partition.
#[derive(Debug, Clone, Default)]
pub(super) struct Newest {
    by_key: BTreeMap<(Place, u8), Offset>,
}

impl Newest {
    /// Takes a record that is or was there.
    pub fn see(&mut self, keyed: &Keyed, place: Place, offset: Offset, value: u64) {
        if let Some((key, _)) = keyed.keys.get(&value) {
            let newest = self.by_key.entry((place, *key)).or_insert(offset);
            *newest = offset.max(*newest);
        }
    }

    /// Whether a record may be missing; without an offset, whether it may be at any.
    pub fn excuses(&self, keyed: &Keyed, place: Place, offset: Option<Offset>, value: u64) -> bool {
        if !keyed.places.contains(&place) {
            return false;
        }
        let Some((key, tombstone)) = keyed.keys.get(&value) else {
            return false;
        };
        let newest = self.by_key.get(&(place, *key));
        let superseded = newest.is_some_and(|newest| offset.is_none_or(|at| at < *newest));
        superseded || *tombstone && keyed.tombstones_go
    }
}
