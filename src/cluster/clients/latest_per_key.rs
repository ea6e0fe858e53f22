//! Finds the latest record of each key, which makes a table of a topic.
//!
//! The rules are those of compaction. Keys are compared by their bytes, and each partition by itself, because Kafka has
//! no order between partitions. A record without a key is no row. The caller reads with read_committed, offers every
//! record, and only then leaves out tombstones and applies its filter.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex};
use klar_model::amounts::pluralize;
use klar_model::{MAX_LATEST_KEY_BYTES, MAX_LATEST_KEYS};

/// The longest key that a message quotes.
const MAX_NAMED_KEY_BYTES: usize = 64;

/// The highest offset of each key. Beyond its limits it takes no new keys, and stays exact for those that it has.
#[derive(Debug, Default)]
pub struct LatestPerKey {
    /// Each key in the partition in which it was seen first.
    offsets: BTreeMap<Box<[u8]>, (PartitionIndex, Offset)>,
    /// The other partitions of the keys that have several.
    further_offsets: BTreeMap<Box<[u8]>, Vec<(PartitionIndex, Offset)>>,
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

        let first = self.offsets.get_mut(key);
        let is_known = first.is_some();
        let further = self.further_offsets.get_mut(key).into_iter().flatten();
        let mut places = first.into_iter().chain(further);
        if let Some((_, latest)) = places.find(|place| place.0 == partition) {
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

        if is_known {
            let further = self.further_offsets.entry(key.into()).or_default();
            further.push((partition, offset));
        } else {
            self.offsets.insert(key.into(), (partition, offset));
        }
        self.keys += 1;
        self.key_bytes += key.len();
        KeyVerdict::Latest { replaces: None }
    }

    /// Whether this is the latest of the records that were offered with its key.
    pub fn is_latest(&self, partition: PartitionIndex, offset: Offset, key: Option<&[u8]>) -> bool {
        let place = (partition, offset);
        key.is_some_and(|key| {
            let further = self.further_offsets.get(key);
            self.offsets.get(key) == Some(&place) || further.is_some_and(|all| all.contains(&place))
        })
    }

    /// Says that some keys lie in several partitions, if they do.
    pub fn split_keys_note(&self) -> Option<String> {
        let (key, further) = self.further_offsets.first_key_value()?;
        let (first, second) = (self.offsets.get(key)?.0, further.first()?.0);
        let name = match std::str::from_utf8(key) {
            Ok(text) if text.len() <= MAX_NAMED_KEY_BYTES && !text.contains(char::is_control) => {
                format!("the key {text:?}")
            }
            _ => "a key".to_owned(),
        };

        let (low, high) = (first.min(second), first.max(second));
        let subject = match self.further_offsets.len() {
            1 => "One key is in several partitions:".to_owned(),
            keys => format!(
                "{} are in several partitions. For example,",
                pluralize(keys as u64, "key")
            ),
        };
        Some(format!(
            "{subject} {name} is in partitions {low} and {high}. Each partition has its own latest record, and a tombstone deletes only there."
        ))
    }

    /// An estimate of the memory in use.
    pub fn memory_bytes(&self) -> usize {
        const ENTRY_BYTES: usize = 64;
        self.keys * ENTRY_BYTES + self.key_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::KeyVerdict::*;
    use super::*;

    #[test]
    fn keys_in_several_partitions_are_named_and_counted() {
        let mut table = LatestPerKey::default();
        let mut note_after = |partition, key: &str| {
            table.offer(PartitionIndex(partition), Offset(0), Some(key.as_bytes()));
            table.split_keys_note().unwrap_or_default()
        };

        assert_eq!(
            note_after(0, "a") + &note_after(0, "a") + &note_after(1, "b"),
            ""
        );
        assert!(note_after(2, "a").contains(": the key \"a\" is in partitions 0 and 2. "));
        assert!(note_after(2, "b").starts_with("2 keys are in several partitions. "));
    }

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
                assert_eq!(table.is_over_limit, offset >= Offset(8));
            }
        }
    }
}
