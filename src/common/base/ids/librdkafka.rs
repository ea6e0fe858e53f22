//! librdkafka's default partitioner (`consistent_random`), which hashes keys with CRC-32 instead of murmur2.

use super::{KeyHash, PartitionIndex};

/// zlib's CRC-32 polynomial, bit-reversed.
const POLYNOMIAL: u32 = 0xedb8_8320;

/// Computes CRC-32 bit by bit, which is fast enough for keys.
pub(super) fn crc32(bytes: &[u8]) -> u32 {
    let shifted = |crc: u32| match crc & 1 {
        0 => crc >> 1,
        _ => crc >> 1 ^ POLYNOMIAL,
    };
    let byte = |crc: u32, byte: &u8| (0..8).fold(crc ^ u32::from(*byte), |crc, _| shifted(crc));
    !bytes.iter().fold(u32::MAX, byte)
}

/// The partition that librdkafka and the clients built on it choose for `key`. Returns `None` if there are no
/// partitions, or for an empty key, which they spread like a null key.
pub fn partition_by_librdkafka(key: &[u8], partitions: i32) -> Option<PartitionIndex> {
    KeyHash::Crc32.partition(key, partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_as_zlib_does() {
        assert_eq!(crc32(b"123456789"), 0xcbf4_3926);
        for key in ["", "bike-17", "a-little-bit-longer-string"] {
            assert_eq!(crc32(key.as_bytes()), crc32fast::hash(key.as_bytes()));
        }
    }

    #[test]
    fn partition_can_differ_from_the_java_client() {
        let place = partition_by_librdkafka(b"123456789", 10);
        assert_eq!(place, Some(PartitionIndex(2)), "0xcbf43926 = 3421780262");
        assert_eq!(partition_by_librdkafka(b"", 3), None);
        assert_eq!(partition_by_librdkafka(b"a", 0), None);
    }
}
