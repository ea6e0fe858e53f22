//! Tests of the inference, on samples whose producers are known.

use std::ops::Range;

use klar_base::ids::KeyHash::{Crc32, Fnv1a, Murmur2};

use super::HashVerdict::*;
use super::SampleCoverage::*;
use super::*;

/// The keys with these numbers, placed by a hash among so many partitions.
type WrittenKeys = (Range<i32>, KeyHash, i32);

fn key(number: i32) -> Vec<u8> {
    format!("c-{number}").into_bytes()
}

fn sample(partitions: i32, written: &[WrittenKeys], coverage: SampleCoverage) -> KeyPlacement {
    let keys = written.iter().flat_map(|(numbers, hash, count)| {
        let keys = numbers.clone().map(key);
        keys.filter_map(|key| SampledKey::new(&key, hash.partition(&key, *count)?))
    });
    infer("t", partitions, &keys.collect(), coverage)
}

fn decided(hash: KeyHash, strays: usize, grown_from: Option<i32>) -> HashVerdict {
    Decided {
        hash,
        strays,
        grown_from,
    }
}

#[test]
fn forty_keys_decide_every_hash_and_fewer_never_decide_another() {
    for hash in KeyHash::ALL {
        for partitions in [3, 4, 6, 12, 64, 1_000] {
            let verdict =
                |keys| sample(partitions, &[(0..keys, hash, partitions)], Everything).verdict;
            assert_eq!(verdict(40), decided(hash, 0, None), "{hash} {partitions}");
            for keys in 1..40 {
                match verdict(keys) {
                    Undecided(fitting) => assert!(fitting.contains(&hash)),
                    other => assert_eq!(other, decided(hash, 0, None)),
                }
            }
        }
    }
    assert_eq!(
        sample(2, &[(0..40, Fnv1a, 2)], Everything).verdict,
        decided(Fnv1a, 0, None)
    );
}

#[test]
fn strays_growth_and_mixed_producers_are_told_apart() {
    let verdict =
        |partitions, written: &[WrittenKeys]| sample(partitions, written, Everything).verdict;

    assert_eq!(
        verdict(3, &[(0..40, Crc32, 3), (23..24, Murmur2, 3)]),
        decided(Crc32, 1, None)
    );
    assert_eq!(verdict(6, &[(0..40, Crc32, 3)]), decided(Crc32, 0, Some(3)));
    assert_eq!(
        verdict(5, &[(0..40, Murmur2, 3), (0..40, Murmur2, 5)]),
        decided(Murmur2, 0, Some(3))
    );
    assert_eq!(
        verdict(6, &[(0..60, Crc32, 6), (60..90, Murmur2, 6)]),
        Mixed(Crc32, Murmur2)
    );
    assert_eq!(verdict(6, &[(0..40, Crc32, 1)]), NoHash);
    assert_eq!(verdict(1, &[(0..40, Crc32, 1)]), OnePartition);
    assert_eq!(verdict(3, &[]), NoKeys);
    assert_eq!(sample(3, &[], Interrupted).verdict, Unreadable);
}

#[test]
fn without_a_hash_only_a_sampled_key_has_a_partition() {
    let in_turn =
        (0..60).filter_map(|number| SampledKey::new(&key(number), PartitionIndex(number % 3)));
    let mut keys = BTreeSet::from_iter(in_turn);
    keys.extend(SampledKey::new(&key(0), PartitionIndex(2)));
    let placement = infer("t", 3, &keys, Everything);

    assert_eq!(placement.verdict, NoHash);
    assert_eq!(
        route(&placement, Some(&key(7)), false),
        Some(KeyRoute::Seen(PartitionIndex(1)))
    );
    assert_eq!(route(&placement, Some(&key(60)), false), None);
    assert_eq!(route(&placement, None, false), None);
    assert_eq!(route(&placement, Some(&key(0)), false), None);
    assert!(describe_doubt(&placement, Some(&key(0))).ends_with("This key is in t-0 and t-2."));
}

#[test]
fn the_default_applies_to_few_keys_only_if_none_can_contradict_it() {
    let hash = |hash, coverage| usable_hash(&sample(3, &[(23..24, hash, 3)], coverage));
    assert_eq!(hash(Murmur2, Everything), Some(Murmur2));
    assert_eq!(hash(Crc32, Everything), None);
}

#[test]
fn after_growth_a_value_follows_the_hash_and_a_tombstone_the_key() {
    let placement = sample(1_000, &[(0..40, Crc32, 3)], Everything);
    let route_of = |is_tombstone| route(&placement, Some(&key(23)), is_tombstone);
    assert_eq!(route_of(false), Some(KeyRoute::Hash(Crc32)));
    assert_eq!(route_of(true), Some(KeyRoute::Seen(PartitionIndex(1))));

    let (_, warning) = decide(&placement, true, Some(&key(23)), false).unwrap();
    assert!(warning.unwrap().starts_with("This key is in t-1. "));
}

#[test]
fn a_tombstone_warns_if_its_key_may_be_older_than_the_sample() {
    let warning = |coverage, number, is_tombstone| {
        let placement = sample(6, &[(0..40, Crc32, 6)], coverage);
        decide(&placement, true, Some(&key(number)), is_tombstone)
            .unwrap()
            .1
    };

    assert!(
        warning(NewestRecords, 99, true)
            .unwrap()
            .contains("the tombstone may miss it")
    );
    assert_eq!(warning(NewestRecords, 1, true), None);
    assert_eq!(warning(NewestRecords, 99, false), None);
    assert_eq!(warning(Everything, 99, true), None);
}
