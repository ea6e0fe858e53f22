//! The hashes with which Kafka's clients choose a key's partition.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::librdkafka::crc32;
use super::{PartitionIndex, murmur2};

/// A hash, together with the way in which its clients reduce it to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyHash {
    /// The default of the Java client, and of klar.
    #[default]
    Murmur2,
    /// The default of librdkafka.
    Crc32,
    /// The default of sarama, and kafka-go's `Hash`. They take the absolute value of the signed hash.
    Fnv1a,
    /// sarama's `NewReferenceHashPartitioner` and kafka-go's `ReferenceHash`. They clear the sign bit instead.
    Fnv1aReference,
}

impl KeyHash {
    pub const ALL: [KeyHash; 4] = [
        KeyHash::Murmur2,
        KeyHash::Crc32,
        KeyHash::Fnv1a,
        KeyHash::Fnv1aReference,
    ];

    /// Returns `None` if there are no partitions, or for a key that these clients spread like a null key.
    pub fn partition(self, key: &[u8], partitions: i32) -> Option<PartitionIndex> {
        let partition = self
            .value(key)?
            .checked_rem(u32::try_from(partitions).ok()?)?;
        Some(PartitionIndex(partition.cast_signed()))
    }

    /// The number whose remainder is the key's partition. librdkafka does not hash an empty key.
    pub fn value(self, key: &[u8]) -> Option<u32> {
        Some(match self {
            KeyHash::Murmur2 => murmur2(key) & 0x7fff_ffff,
            KeyHash::Crc32 if key.is_empty() => return None,
            KeyHash::Crc32 => crc32(key),
            KeyHash::Fnv1a => fnv1a(key).cast_signed().unsigned_abs(),
            KeyHash::Fnv1aReference => fnv1a(key) & 0x7fff_ffff,
        })
    }

    /// The value of `--partition-by`.
    pub fn option_name(self) -> &'static str {
        match self {
            KeyHash::Murmur2 => "murmur2",
            KeyHash::Crc32 => "crc32",
            KeyHash::Fnv1a => "fnv1a",
            KeyHash::Fnv1aReference => "fnv1a-reference",
        }
    }

    /// The best-known clients that use it.
    pub fn clients(self) -> &'static str {
        match self {
            KeyHash::Murmur2 => "Java",
            KeyHash::Crc32 => "librdkafka",
            KeyHash::Fnv1a => "sarama",
            KeyHash::Fnv1aReference => "kafka-go's ReferenceHash",
        }
    }
}

impl fmt::Display for KeyHash {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            KeyHash::Murmur2 => "murmur2",
            KeyHash::Crc32 => "CRC-32",
            KeyHash::Fnv1a => "FNV-1a",
            KeyHash::Fnv1aReference => "FNV-1a-reference",
        })
    }
}

fn fnv1a(key: &[u8]) -> u32 {
    const OFFSET_BASIS: u32 = 0x811c_9dc5;
    const PRIME: u32 = 0x0100_0193;
    let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(PRIME);
    key.iter().fold(OFFSET_BASIS, step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_two_fnv_partitioners_differ_only_for_a_negative_hash() {
        let partitions = |key: &[u8]| {
            [KeyHash::Fnv1a, KeyHash::Fnv1aReference].map(|hash| hash.partition(key, 10).unwrap().0)
        };

        // As a signed number this is -468965076, and without its sign bit 1678518572.
        assert_eq!(fnv1a(b"a"), 0xe40c_292c);
        assert_eq!(partitions(b"a"), [6, 2]);
        assert_eq!(fnv1a(b"abc"), 440_920_331);
        assert_eq!(partitions(b"abc"), [1, 1]);
    }

    #[test]
    fn only_librdkafka_spreads_an_empty_key() {
        let hashed = KeyHash::ALL.map(|hash| hash.partition(b"", 3).is_some());
        assert_eq!(hashed, [true, false, true, true]);
        assert_eq!(KeyHash::Fnv1a.partition(b"a", 0), None);
    }
}
