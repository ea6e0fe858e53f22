//! Finds the latest record of each key, which makes a table of a topic.
//!
//! The rules are those of compaction. Keys are compared by their bytes, and each partition by itself, because Kafka has
//! no order between partitions. A record without a key is no row. The caller reads with read_committed, offers every
//! record, and only then leaves out tombstones and applies its filter.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex};

/// The most keys that [`LatestPerKey`] tracks, including deleted ones.
pub const MAX_LATEST_KEYS: usize = 1_000_000;
/// The most bytes of those keys together.
pub const MAX_LATEST_KEY_BYTES: usize = 64 * 1024 * 1024;

/// The highest offset of each key. Beyond its limits it takes no new keys, and stays exact for those that it has.
#[derive(Debug, Default)]
pub struct LatestPerKey {
    offsets: BTreeMap<PartitionIndex, BTreeMap<Box<[u8]>, Offset>>,
    keys: usize,
    key_bytes: usize,
    is_over_limit: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyVerdict {
    /// The record is its key's latest so far, in place of the one at `replaces` in the same partition.
    Latest {
        replaces: Option<Offset>,
    },
    Superseded,
    NoKey,
    OverLimit,
}

impl LatestPerKey {
    /// Records may come in any order, and more than once.
    pub fn offer(
        &mut self,
        partition: PartitionIndex,
        offset: Offset,
        key: Option<&[u8]>,
    ) -> KeyVerdict {
        let Some(key) = key else {
            return KeyVerdict::NoKey;
        };

        let offsets = self.offsets.entry(partition).or_default();
        if let Some(latest) = offsets.get_mut(key) {
            if offset < *latest {
                return KeyVerdict::Superseded;
            }
            let before = std::mem::replace(latest, offset);
            let replaces = (before != offset).then_some(before);
            return KeyVerdict::Latest { replaces };
        }

        self.is_over_limit |=
            self.keys == MAX_LATEST_KEYS || self.key_bytes + key.len() > MAX_LATEST_KEY_BYTES;
        if self.is_over_limit {
            return KeyVerdict::OverLimit;
        }

        offsets.insert(key.into(), offset);
        self.keys += 1;
        self.key_bytes += key.len();
        KeyVerdict::Latest { replaces: None }
    }

    /// Whether this is the latest of the records that were offered with its key.
    pub fn is_latest(&self, partition: PartitionIndex, offset: Offset, key: Option<&[u8]>) -> bool {
        key.and_then(|key| self.offsets.get(&partition)?.get(key)) == Some(&offset)
    }

    /// Whether a key was left out.
    pub fn is_over_limit(&self) -> bool {
        self.is_over_limit
    }

    /// An estimate of the memory in use.
    pub fn memory_bytes(&self) -> usize {
        const ENTRY_BYTES: usize = 64;
        self.keys * ENTRY_BYTES + self.key_bytes
    }

    /// The limits, for a message.
    pub fn limit_text() -> String {
        let keys = crate::amounts::pluralize(MAX_LATEST_KEYS as u64, "key");
        format!("{keys} or {} MiB of keys", MAX_LATEST_KEY_BYTES >> 20)
    }
}

#[cfg(test)]
mod tests {
    use super::KeyVerdict::*;
    use super::*;

    #[test]
    fn known_keys_stay_exact_at_either_limit() {
        let latest = |replaces: Option<i64>| Latest {
            replaces: replaces.map(Offset),
        };
        for (keys, key_bytes) in [(MAX_LATEST_KEYS - 3, 0), (0, MAX_LATEST_KEY_BYTES - 2)] {
            let mut table = LatestPerKey {
                keys,
                key_bytes,
                ..LatestPerKey::default()
            };
            for (partition, offset, key, verdict) in [
                (0, 5, Some("a"), latest(None)),
                (0, 5, Some("a"), latest(None)),
                (0, 2, Some("a"), Superseded),
                (1, 0, Some("a"), latest(None)),
                (0, 6, None, NoKey),
                (0, 7, Some(""), latest(None)),
                (0, 8, Some("b"), OverLimit),
                (0, 9, Some("a"), latest(Some(5))),
            ] {
                let (partition, offset) = (PartitionIndex(partition), Offset(offset));
                let key = key.map(str::as_bytes);
                assert_eq!(table.offer(partition, offset, key), verdict);
                assert_eq!(
                    table.is_latest(partition, offset, key),
                    matches!(verdict, Latest { .. })
                );
                assert_eq!(table.is_over_limit(), offset >= Offset(8));
            }
        }
    }
}
