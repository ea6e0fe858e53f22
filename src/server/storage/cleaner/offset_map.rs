//! The cleaner's offset map: the latest offset of each key, within a fixed amount of memory.
//!
//! Keys are compared by an unpredictable 128-bit hash, because a collision would lose the value of one of the two keys.
//! An entry takes 24 bytes, however long the key is.

use klar_base::ids::Offset;
use siphasher::sip128::SipHasher13;

/// A slot holds the key's hash and its offset plus one; 0 marks a free slot.
const SLOT_BYTES: u64 = 24;
/// Bytes the map may take at least, as in Apache Kafka.
const MIN_BYTES: u64 = 1024 * 1024;
/// Bytes the map may take at most, as in Apache Kafka.
const MAX_BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// How full the map may get.
const LOAD_FACTOR_RANGE: std::ops::RangeInclusive<f64> = 0.1..=0.95;

/// The last offset of each key.
pub(super) struct OffsetMap {
    slots: Vec<[u64; 3]>,
    used: usize,
    capacity: usize,
    hasher: SipHasher13,
}

impl OffsetMap {
    /// A map for this many records, or for as many as `memory_bytes` have room for.
    pub fn new(records: u64, memory_bytes: u64, load_factor: f64, seed: u64) -> OffsetMap {
        let load = if load_factor.is_nan() {
            *LOAD_FACTOR_RANGE.end()
        } else {
            load_factor.clamp(*LOAD_FACTOR_RANGE.start(), *LOAD_FACTOR_RANGE.end())
        };
        let max_slots = memory_bytes.clamp(MIN_BYTES, MAX_BYTES) / SLOT_BYTES;
        let wanted = (records as f64 / load) as u64;
        let slots = wanted.saturating_add(2).min(max_slots) as usize;
        OffsetMap {
            // Zeroed pages use no memory until they are written.
            slots: vec![[0; 3]; slots],
            used: 0,
            capacity: ((slots as f64 * load) as usize).clamp(1, slots - 1),
            hasher: SipHasher13::new_with_keys(seed, !seed),
        }
    }

    /// Records a key's offset. Returns false if the key is new and the map is full.
    pub fn put(&mut self, key: &[u8], offset: Offset) -> bool {
        let (at, [high, low]) = self.find(key);
        let slot = &mut self.slots[at];
        if slot[2] == 0 {
            if self.used == self.capacity {
                return false;
            }
            self.used += 1;
        }
        *slot = [high, low, offset.0.cast_unsigned() + 1];
        true
    }

    /// The latest recorded offset of a key.
    pub fn latest(&self, key: &[u8]) -> Option<Offset> {
        if self.used == 0 {
            return None;
        }
        let (at, _) = self.find(key);
        let offset = self.slots[at][2].checked_sub(1)?;
        Some(Offset(offset.cast_signed()))
    }

    /// Returns the key's slot, or a free one for it, and its hash.
    fn find(&self, key: &[u8]) -> (usize, [u64; 2]) {
        let hash = self.hasher.hash(key);
        let hash = [hash.h1, hash.h2];
        let count = self.slots.len();
        let mut at = ((u128::from(hash[0]) * count as u128) >> 64) as usize;
        // There is always a free slot.
        while self.slots[at][2] != 0 && self.slots[at][..2] != hash {
            at = (at + 1) % count;
        }
        (at, hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_maps_to_its_latest_offset() {
        let mut keys = OffsetMap::new(1_000, u64::MAX, 0.9, 7);
        assert_eq!(keys.latest(b"none"), None);
        for round in 0..3i64 {
            for key in 0..1_000i64 {
                assert!(keys.put(&key.to_be_bytes(), Offset(round * 1_000 + key)));
            }
        }
        for key in 0..1_000i64 {
            assert_eq!(keys.latest(&key.to_be_bytes()), Some(Offset(2_000 + key)));
        }
        assert_eq!(keys.latest(b"none"), None);
    }

    #[test]
    fn the_map_takes_no_more_memory_than_it_may() {
        let mut keys = OffsetMap::new(u64::MAX, 1, 0.5, 7);
        let max_slots = MIN_BYTES / SLOT_BYTES;
        assert_eq!(keys.slots.len() as u64, max_slots);
        let mut taken = 0u64;
        while keys.put(&taken.to_be_bytes(), Offset(0)) {
            taken += 1;
        }
        assert_eq!(taken, max_slots / 2);
        assert!(keys.put(&0u64.to_be_bytes(), Offset(9)), "it has a place");
        let tiny = OffsetMap::new(0, 0, f64::NAN, 7);
        assert_eq!((tiny.slots.len(), tiny.capacity), (2, 1));
    }
}
