//! Infers the hash with which a topic's producers place their keys, and says where a further key belongs.
//!
//! Kafka stores no partitioner, so the evidence is a sample of keys with their partitions. A hash counts as decided only
//! if chance would hardly give the same sample. Where the sample leaves a key's partition open, no partition is returned.

mod named_partitions;

use std::collections::BTreeSet;

use klar_base::ids::{KeyHash, PartitionIndex};
use klar_base::word_lists::join_at_most;
use klar_model::amounts::pluralize;
use klar_model::{HashVerdict, KeyPlacement, SampleCoverage};

pub use self::named_partitions::{NamedKeySample, PartitionOrigin, fixed_partition_warning};

/// The most keys of a sample. A key counts once for each partition that has it.
pub const MAX_SAMPLED_KEYS: usize = 2_048;
/// A hash is decided if fewer than one in 2^10 random placements would fit it as well.
const MIN_EVIDENCE_BITS: f64 = 10.0;
/// A hash is still the topic's if one key in so many lies elsewhere, for example because it was sent by hand.
const KEYS_PER_STRAY: usize = 10;
/// The most partitions that a sentence names.
const MAX_NAMED_PARTITIONS: usize = 4;

/// A key in a partition, reduced to its hashes, so that long keys take no more memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SampledKey {
    fingerprint: u64,
    partition: PartitionIndex,
    /// In the order of [`KeyHash::ALL`].
    values: [u32; 4],
}

impl SampledKey {
    /// Returns `None` for an empty key, which some clients spread.
    pub fn new(key: &[u8], partition: PartitionIndex) -> Option<SampledKey> {
        (!key.is_empty()).then(|| SampledKey {
            fingerprint: fingerprint(key),
            partition,
            values: KeyHash::ALL.map(|hash| hash.value(key).unwrap_or(0)),
        })
    }

    /// The same key in another partition.
    #[must_use]
    pub fn in_partition(self, partition: PartitionIndex) -> SampledKey {
        SampledKey { partition, ..self }
    }

    /// As [`KeyHash::value`].
    pub fn hash_value(&self, hash: KeyHash) -> u32 {
        self.values[hash as usize]
    }

    fn fits(&self, hash: KeyHash, partitions: i32) -> bool {
        self.values[hash as usize] % partitions.cast_unsigned() == self.partition.0.cast_unsigned()
    }
}

/// It must be the same in every version, because `klar ctl` and an attached window compare it with the cluster's.
fn fingerprint(key: &[u8]) -> u64 {
    let value = |hash: KeyHash| u64::from(hash.value(key).unwrap_or(0));
    value(KeyHash::Murmur2) << 32 | value(KeyHash::Crc32)
}

/// Where a record goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyRoute {
    Hash(KeyHash),
    /// The sample has the key in this partition, which no hash would choose for certain.
    Seen(PartitionIndex),
}

pub fn infer(
    topic: &str,
    partitions: i32,
    keys: &BTreeSet<SampledKey>,
    coverage: SampleCoverage,
) -> KeyPlacement {
    let verdict = match (partitions, keys.is_empty(), coverage) {
        (1, ..) => HashVerdict::OnePartition,
        (_, true, SampleCoverage::Interrupted) => HashVerdict::Unreadable,
        (..=0, ..) | (_, true, _) => HashVerdict::NoKeys,
        _ => infer_hash(keys, partitions),
    };
    KeyPlacement {
        topic: topic.to_owned(),
        partitions,
        coverage,
        verdict,
        is_compacted: false,
        has_older_placement: false,
        keys: Vec::from_iter(keys.iter().map(|key| (key.fingerprint, key.partition))),
        stored: None,
        values: None,
    }
}

/// The hash for keys that are not known beforehand. klar's default applies where no key contradicts it.
pub fn usable_hash(sample: &KeyPlacement) -> Option<KeyHash> {
    let default = KeyHash::default();
    match &sample.verdict {
        HashVerdict::Decided { hash, .. } => Some(*hash),
        HashVerdict::NoKeys | HashVerdict::OnePartition => Some(default),
        HashVerdict::Undecided(fitting) => {
            // The keys of a partition that was not read might contradict it.
            let is_safe = fitting.len() == 1 || sample.coverage != SampleCoverage::Interrupted;
            (is_safe && fitting.contains(&default)).then_some(default)
        }
        HashVerdict::Mixed(..) | HashVerdict::NoHash | HashVerdict::Unreadable => None,
    }
}

/// The partitions in which the sample has this key.
pub fn partitions_of(sample: &KeyPlacement, key: &[u8]) -> Vec<PartitionIndex> {
    partitions_of_fingerprint(sample, fingerprint(key))
}

fn partitions_of_fingerprint(sample: &KeyPlacement, wanted: u64) -> Vec<PartitionIndex> {
    let rest = &sample.keys[sample.keys.partition_point(|(other, _)| *other < wanted)..];
    let same = rest.iter().take_while(|(other, _)| *other == wanted);
    same.map(|(_, partition)| *partition).collect()
}

/// Where a key belongs, or any key if it is not known. Returns `None` if that would be a guess.
pub fn route(sample: &KeyPlacement, key: Option<&[u8]>) -> Option<KeyRoute> {
    let seen = key
        .map(|key| partitions_of(sample, key))
        .unwrap_or_default();
    let hashed = usable_hash(sample).zip(key);
    let hashed = hashed.and_then(|(hash, key)| hash.partition(key, sample.partitions));

    // Anywhere else, the key's earlier value would outlive compaction.
    match seen[..] {
        [only] if hashed != Some(only) => Some(KeyRoute::Seen(only)),
        _ => usable_hash(sample).map(KeyRoute::Hash),
    }
}

/// Why placing this key, or any key, by `hash` may go wrong.
pub fn hash_warning(
    sample: &KeyPlacement,
    hash: KeyHash,
    key: Option<&[u8]>,
    is_tombstone: bool,
) -> Option<String> {
    let warning = disagreement(sample, hash, key);
    if warning.is_none() && is_tombstone {
        return tombstone_doubt(sample, key?);
    }
    warning
}

/// Why a tombstone for this key may leave a value of it behind.
pub fn tombstone_doubt(sample: &KeyPlacement, key: &[u8]) -> Option<String> {
    let has_grown = matches!(
        sample.verdict,
        HashVerdict::Decided {
            grown_from: Some(_),
            ..
        }
    );
    let is_partial = sample.coverage != SampleCoverage::Everything;
    match partitions_of(sample, key).len() {
        0 if is_partial && (has_grown || sample.has_older_placement) => Some(format!(
            "This key is not among the newest records of {}, and older keys may be in other partitions than their hash gives, so the tombstone may miss it.",
            sample.topic
        )),
        0 | 1 => None,
        _ => describe_other_partitions(sample, key, None)
            .map(|seen| format!("{seen} A tombstone deletes it in only one.")),
    }
}

/// Why compaction would keep an old value of this key beside a record in the named partition.
pub fn named_partition_doubt(
    sample: &KeyPlacement,
    key: &[u8],
    named: PartitionIndex,
) -> Option<String> {
    // The broker refuses a partition that does not exist.
    if !sample.is_compacted
        || named.0 >= sample.partitions
        || partitions_of(sample, key).contains(&named)
    {
        return None;
    }

    let seen = describe_other_partitions(sample, key, None)?;
    Some(format!(
        "{seen} The topic is compacted, and a record in {}-{named} would not replace it there.",
        sample.topic
    ))
}

/// The verdict as a sentence.
pub fn describe(sample: &KeyPlacement) -> String {
    let (topic, keys) = (&sample.topic, pluralize(sample.keys.len() as u64, "key"));
    let subject = format!("The sample of {topic} ({keys})");
    match &sample.verdict {
        HashVerdict::Decided {
            hash,
            strays,
            grown_from,
        } => {
            let except = match (*strays, grown_from) {
                (_, Some(count)) => format!(
                    ", some from when it had {}",
                    pluralize(*count as u64, "partition")
                ),
                (0, None) => String::new(),
                (strays, None) => format!(", except {}", pluralize(strays as u64, "key")),
            };
            format!(
                "{topic} has its keys where {hash} ({}) puts them{except}.",
                hash.clients()
            )
        }
        HashVerdict::Undecided(fitting) => {
            let names = Vec::from_iter(fitting.iter().map(KeyHash::to_string));
            let names = join_at_most(&names, KeyHash::ALL.len());
            format!("{subject} does not decide its hash: it fits {names}, possibly by chance.")
        }
        HashVerdict::Mixed(first, second) => {
            format!(
                "{subject} does not decide its hash: some keys fit {first}, the others {second}."
            )
        }
        HashVerdict::NoHash => format!("{subject} fits none of murmur2, CRC-32 and FNV-1a."),
        HashVerdict::NoKeys if sample.coverage == SampleCoverage::Everything => {
            format!("{topic} has no keys yet that show a hash.")
        }
        HashVerdict::NoKeys => {
            format!("The newest records of {topic} have no keys that show a hash.")
        }
        HashVerdict::OnePartition => format!("{topic} has one partition."),
        HashVerdict::Unreadable => "The topic's keys could not be read.".to_owned(),
    }
}

/// Names the partitions in which the sample has this key, unless it is only in `chosen`.
fn describe_other_partitions(
    sample: &KeyPlacement,
    key: &[u8],
    chosen: Option<PartitionIndex>,
) -> Option<String> {
    let seen = partitions_of(sample, key);
    let names = Vec::from_iter(
        seen.iter()
            .map(|partition| format!("{}-{partition}", sample.topic)),
    );
    let is_elsewhere = seen.iter().any(|partition| Some(*partition) != chosen);
    is_elsewhere.then(|| {
        format!(
            "This key is in {}.",
            join_at_most(&names, MAX_NAMED_PARTITIONS)
        )
    })
}

/// Says how the topic's keys contradict placing this key, or any key, by `hash`.
pub fn disagreement(sample: &KeyPlacement, hash: KeyHash, key: Option<&[u8]>) -> Option<String> {
    let is_contradicted = match &sample.verdict {
        HashVerdict::Decided { hash: decided, .. } => *decided != hash,
        HashVerdict::Undecided(fitting) => !fitting.contains(&hash),
        HashVerdict::Mixed(..) | HashVerdict::NoHash => true,
        HashVerdict::NoKeys | HashVerdict::OnePartition | HashVerdict::Unreadable => false,
    };
    let hashed = key.and_then(|key| hash.partition(key, sample.partitions));
    let elsewhere = key.and_then(|key| describe_other_partitions(sample, key, hashed));

    let mut sentences = Vec::from_iter(is_contradicted.then(|| describe(sample)));
    sentences.extend(elsewhere);
    sentences.first()?;
    sentences.push(match hashed {
        Some(partition) => format!(
            "klar uses {hash}, which gives {}-{partition}.",
            sample.topic
        ),
        None => format!("klar uses {hash}, so a key may end up in two partitions."),
    });
    Some(sentences.join(" "))
}

/// Why [`route`] has no result.
pub fn describe_doubt(sample: &KeyPlacement, key: Option<&[u8]>) -> String {
    match key.and_then(|key| describe_other_partitions(sample, key, None)) {
        Some(seen) => format!("{} {seen}", describe(sample)),
        None => describe(sample),
    }
}

/// The verdict on at least one key in at least two partitions.
fn infer_hash(keys: &BTreeSet<SampledKey>, partitions: i32) -> HashVerdict {
    // With two partitions, both variants of FNV-1a choose alike for every key.
    let hashes = KeyHash::ALL
        .into_iter()
        .filter(|hash| partitions > 2 || *hash != KeyHash::Fnv1aReference);
    let strays_of = |hash| keys.iter().filter(move |key| !key.fits(hash, partitions));
    let mut ranked = Vec::from_iter(hashes.map(|hash| (hash, strays_of(hash).count())));
    ranked.sort_by_key(|(_, strays)| *strays);
    let ((best, strays), total) = (ranked[0], keys.len());
    let decided = |hash, strays, grown_from| HashVerdict::Decided {
        hash,
        strays,
        grown_from,
    };

    // Each stray could have been any of the keys, which makes a fit by chance that much more likely.
    let key_bits = f64::from(partitions).log2();
    let bits = (total - strays) as f64 * key_bits - strays as f64 * (total as f64).log2();
    if bits >= MIN_EVIDENCE_BITS && strays * KEYS_PER_STRAY <= total && strays < ranked[1].1 {
        return decided(best, strays, None);
    }
    if strays == 0 {
        let fitting = ranked.iter().filter(|(_, strays)| *strays == 0);
        return HashVerdict::Undecided(fitting.map(|(hash, _)| *hash).collect());
    }

    // The topic may have grown after some keys were written.
    let grown = Vec::from_iter(ranked.iter().filter_map(|(hash, _)| {
        let strays = Vec::from_iter(strays_of(*hash));
        let fits_all = |count: &i32| strays.iter().all(|key| key.fits(*hash, *count));
        Some((*hash, (1..partitions).find(fits_all)?))
    }));
    if let [(hash, count)] = grown[..]
        && growth_bits(keys, count, partitions) >= MIN_EVIDENCE_BITS
    {
        return decided(hash, 0, Some(count));
    }
    // Every hash fits a single partition.
    let fitting = Vec::from_iter(
        grown
            .iter()
            .filter(|(_, count)| *count > 1)
            .map(|(hash, _)| *hash),
    );
    if !fitting.is_empty() {
        return HashVerdict::Undecided(fitting);
    }

    let mut others = ranked[1..].iter().map(|(hash, _)| *hash);
    let second = others.find(|hash| strays_of(best).all(|key| key.fits(*hash, partitions)));
    second.map_or(HashVerdict::NoHash, |second| {
        HashVerdict::Mixed(best, second)
    })
}

/// The evidence of keys that each fit either the earlier or the present number of partitions.
fn growth_bits(keys: &BTreeSet<SampledKey>, earlier: i32, partitions: i32) -> f64 {
    let chance = |key: &SampledKey| {
        let before = if key.partition.0 < earlier {
            1.0 / f64::from(earlier)
        } else {
            0.0
        };
        1.0 - (1.0 - before) * (1.0 - 1.0 / f64::from(partitions))
    };
    // Every smaller number of partitions was tried.
    keys.iter().map(|key| -chance(key).log2()).sum::<f64>() - f64::from(partitions).log2()
}

#[cfg(test)]
mod tests;
