//! Where each key was written last, within a fixed amount of memory.
//!
//! Keys are compared by an unpredictable 128-bit hash: a collision would cost one of the two keys its value. An entry takes
//! 24 bytes, however long the key is.

use klar_base::ids::Offset;
use siphasher::sip128::SipHasher13;

/// Bytes of a place: the key's hash, and one more than its offset; 0 is a free place.
const PLACE_BYTES: u64 = 24;
/// Bytes the map may take at least, as in Apache Kafka.
const LEAST_BYTES: u64 = 1024 * 1024;
/// Bytes the map may take at most, as in Apache Kafka.
const MOST_BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// How full the map may get.
const LOAD: std::ops::RangeInclusive<f64> = 0.1..=0.95;

/// The last offset of each key.
pub(super) struct KeyMap {
    places: Vec<[u64; 3]>,
    used: usize,
    /// Keys it takes.
    most: usize,
    hasher: SipHasher13,
}

impl KeyMap {
    /// A map for this many records, or for as many as `memory_bytes` have room for.
    pub fn new(records: u64, memory_bytes: u64, load_factor: f64, seed: u64) -> KeyMap {
        let load = if load_factor.is_nan() {
            *LOAD.end()
        } else {
            load_factor.clamp(*LOAD.start(), *LOAD.end())
        };
        let room = memory_bytes.clamp(LEAST_BYTES, MOST_BYTES) / PLACE_BYTES;
        let wanted = (records as f64 / load) as u64;
        let places = wanted.saturating_add(2).min(room) as usize;
        KeyMap {
            // Zeros cost nothing before they are used.
            places: vec![[0; 3]; places],
            used: 0,
            most: ((places as f64 * load) as usize).clamp(1, places - 1),
            hasher: SipHasher13::new_with_keys(seed, !seed),
        }
    }

    /// Notes where a key is; false if there is no room for another key.
    pub fn put(&mut self, key: &[u8], offset: Offset) -> bool {
        let (at, [high, low]) = self.find(key);
        let place = &mut self.places[at];
        if place[2] == 0 {
            if self.used == self.most {
                return false;
            }
            self.used += 1;
        }
        *place = [high, low, offset.0.cast_unsigned() + 1];
        true
    }

    /// Where a key is last, as far as the map knows.
    pub fn latest(&self, key: &[u8]) -> Option<Offset> {
        if self.used == 0 {
            return None;
        }
        let (at, _) = self.find(key);
        let offset = self.places[at][2].checked_sub(1)?;
        Some(Offset(offset.cast_signed()))
    }

    /// The place of a key, or a free one for it, and its hash.
    fn find(&self, key: &[u8]) -> (usize, [u64; 2]) {
        let hash = self.hasher.hash(key);
        let hash = [hash.h1, hash.h2];
        let count = self.places.len();
        let mut at = ((u128::from(hash[0]) * count as u128) >> 64) as usize;
        // There is always a free place.
        while self.places[at][2] != 0 && self.places[at][..2] != hash {
            at = (at + 1) % count;
        }
        (at, hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_found_where_it_was_put_last() {
        let mut keys = KeyMap::new(1_000, u64::MAX, 0.9, 7);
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
        let mut keys = KeyMap::new(u64::MAX, 1, 0.5, 7);
        let room = LEAST_BYTES / PLACE_BYTES;
        assert_eq!(keys.places.len() as u64, room);
        let mut taken = 0u64;
        while keys.put(&taken.to_be_bytes(), Offset(0)) {
            taken += 1;
        }
        assert_eq!(taken, room / 2);
        assert!(keys.put(&0u64.to_be_bytes(), Offset(9)), "it has a place");
        let tiny = KeyMap::new(0, 0, f64::NAN, 7);
        assert_eq!((tiny.places.len(), tiny.most), (2, 1));
    }
}
