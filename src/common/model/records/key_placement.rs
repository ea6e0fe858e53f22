//! Infers the hash with which a topic's producers place their keys, and says where a further key belongs.
//!
//! Kafka stores no partitioner, so the evidence is a sample of keys with their partitions. A hash counts as decided only
//! if chance would hardly give the same sample. Where the sample leaves a key's partition open, no partition is returned.

use std::collections::BTreeSet;
use std::str::FromStr;

use klar_base::ids::{KeyHash, PartitionIndex};
use klar_base::word_lists::join_at_most;
use serde::{Deserialize, Serialize};

use crate::amounts::pluralize;
use crate::{Command, Failure};

/// The most keys of a sample. A key counts once for each partition that has it.
pub const MAX_SAMPLED_KEYS: usize = 2_048;
/// The name of the failure of a write whose partition would be a guess.
pub const HASH_UNDECIDED: &str = "HASH_UNDECIDED";
/// A hash is decided if fewer than one in 2^10 random placements would fit it as well.
const MIN_EVIDENCE_BITS: f64 = 10.0;
/// A hash is still the topic's if one key in so many lies elsewhere, for example because it was sent by hand.
const KEYS_PER_STRAY: usize = 10;
/// The most partitions that a sentence names.
const MAX_NAMED_PARTITIONS: usize = 4;

/// The request of [`Command::SamplePlacement`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlacementSampleRequest {
    pub topic: String,
}

/// The request of [`Command::WithKeyHash`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyHashRequest {
    pub hash: KeyHash,
    pub records: Command,
}

impl Command {
    #[doc(hidden)]
    pub fn sample_placement(topic: &str) -> Command {
        let topic = topic.to_owned();
        Command::SamplePlacement(PlacementSampleRequest { topic })
    }

    /// Makes a command that produces or imports records place their keys by this hash.
    #[doc(hidden)]
    #[must_use]
    pub fn with_key_hash(self, hash: KeyHash) -> Command {
        match (hash, self) {
            (KeyHash::Murmur2, records) => records,
            (hash, records) => Command::WithKeyHash(Box::new(KeyHashRequest { hash, records })),
        }
    }
}

/// The value of `--partition-by`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyHashChoice {
    /// Follows the keys that the topic has.
    #[default]
    Auto,
    #[serde(untagged)]
    Hash(KeyHash),
}

impl FromStr for KeyHashChoice {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<KeyHashChoice, &'static str> {
        let mut hashes = KeyHash::ALL.into_iter();
        match hashes.find(|hash| text.eq_ignore_ascii_case(hash.option_name())) {
            Some(hash) => Ok(KeyHashChoice::Hash(hash)),
            None if text.eq_ignore_ascii_case("auto") => Ok(KeyHashChoice::Auto),
            None => Err("write auto, murmur2, crc32, fnv1a or fnv1a-reference"),
        }
    }
}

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

/// How much of a topic a sample has seen, from most to least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SampleCoverage {
    Everything,
    NewestRecords,
    /// A partition could not be read.
    #[default]
    Interrupted,
}

/// What a sample says about a topic's hash.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HashVerdict {
    Decided {
        hash: KeyHash,
        /// The keys that lie elsewhere.
        strays: usize,
        /// An earlier number of partitions, by which some keys were placed.
        grown_from: Option<i32>,
    },
    /// These hashes fit, but there are too few keys to rule out chance or to tell them apart.
    Undecided(Vec<KeyHash>),
    /// Each hash fits some keys, and together they fit all.
    Mixed(KeyHash, KeyHash),
    NoHash,
    NoKeys,
    OnePartition,
    #[default]
    Unreadable,
}

/// Where a record goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyRoute {
    Hash(KeyHash),
    /// The sample has the key in this partition, which no hash would choose for certain.
    Seen(PartitionIndex),
}

/// The result of [`Command::SamplePlacement`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KeyPlacement {
    pub topic: String,
    /// Zero if the topic does not exist or could not be described.
    pub partitions: i32,
    pub coverage: SampleCoverage,
    pub verdict: HashVerdict,
    /// The fingerprints of the sampled keys, in order.
    keys: Vec<(u64, PartitionIndex)>,
}

impl KeyPlacement {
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
            keys: Vec::from_iter(keys.iter().map(|key| (key.fingerprint, key.partition))),
        }
    }

    /// The hash for keys that are not known beforehand. klar's default applies where no key contradicts it.
    pub fn hash(&self) -> Option<KeyHash> {
        let default = KeyHash::default();
        match &self.verdict {
            HashVerdict::Decided { hash, .. } => Some(*hash),
            HashVerdict::NoKeys | HashVerdict::OnePartition => Some(default),
            // The keys that were not read might contradict it.
            HashVerdict::Undecided(fitting) => {
                let is_safe = fitting.len() == 1 || self.coverage == SampleCoverage::Everything;
                (is_safe && fitting.contains(&default)).then_some(default)
            }
            HashVerdict::Mixed(..) | HashVerdict::NoHash | HashVerdict::Unreadable => None,
        }
    }

    /// The partitions in which the sample has this key.
    fn partitions_of(&self, key: &[u8]) -> Vec<PartitionIndex> {
        let wanted = fingerprint(key);
        let rest = &self.keys[self.keys.partition_point(|(other, _)| *other < wanted)..];
        let same = rest.iter().take_while(|(other, _)| *other == wanted);
        same.map(|(_, partition)| *partition).collect()
    }

    /// Where a key belongs, or any key if it is not known. Returns `None` if that would be a guess.
    pub fn route(&self, key: Option<&[u8]>, is_tombstone: bool) -> Option<KeyRoute> {
        let seen = key.map(|key| self.partitions_of(key)).unwrap_or_default();
        let hashed = self.hash().zip(key);
        let hashed = hashed.and_then(|(hash, key)| hash.partition(key, self.partitions));

        // A value goes where the producers put the key now, but a tombstone deletes only where the key is.
        match seen[..] {
            [only] if hashed.is_none() || is_tombstone && hashed != Some(only) => {
                Some(KeyRoute::Seen(only))
            }
            _ => self.hash().map(KeyRoute::Hash),
        }
    }

    /// The route for `--partition-by auto`, or else for the default of `klar ctl`, with a warning if keys contradict it.
    ///
    /// # Errors
    /// `auto` would be a guess.
    pub fn decide(
        &self,
        is_auto: bool,
        key: Option<&[u8]>,
        is_tombstone: bool,
    ) -> Result<(KeyRoute, Option<String>), Failure> {
        let (inferred, default) = (self.route(key, is_tombstone), KeyHash::default());
        let choose = "Choose a hash with --partition-by.";
        match inferred {
            _ if !is_auto => {
                let remedy =
                    inferred.map_or(choose, |_| "Use --partition-by auto to follow the topic.");
                let warning = self
                    .disagreement(default, key)
                    .map(|text| format!("{text} {remedy}"));
                Ok((KeyRoute::Hash(default), warning))
            }
            Some(KeyRoute::Hash(hash)) => {
                let unseen = || self.unseen_key_warning(key.filter(|_| is_tombstone)?);
                Ok((
                    KeyRoute::Hash(hash),
                    self.disagreement(hash, key).or_else(unseen),
                ))
            }
            Some(seen) => Ok((seen, None)),
            None => Err(Failure::new(
                HASH_UNDECIDED,
                self.describe_doubt(key),
                choose,
            )),
        }
    }

    /// Warns that a tombstone may miss its key, because the key can be older than the sample.
    pub fn unseen_key_warning(&self, key: &[u8]) -> Option<String> {
        let is_partial = self.coverage != SampleCoverage::Everything && self.partitions > 1;
        (is_partial && self.partitions_of(key).is_empty()).then(|| {
            format!(
                "This key is not among the newest records of {}. If it was written before partitions were added, the tombstone may miss it.",
                self.topic
            )
        })
    }

    /// The verdict as a sentence.
    pub fn describe(&self) -> String {
        let (topic, keys) = (&self.topic, pluralize(self.keys.len() as u64, "key"));
        let sample = format!("The sample of {topic} ({keys})");
        match &self.verdict {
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
                format!("{sample} does not decide its hash: it fits {names}, possibly by chance.")
            }
            HashVerdict::Mixed(first, second) => {
                format!(
                    "{sample} does not decide its hash: some keys fit {first}, the others {second}."
                )
            }
            HashVerdict::NoHash => format!("{sample} fits none of murmur2, CRC-32 and FNV-1a."),
            HashVerdict::NoKeys if self.coverage == SampleCoverage::Everything => {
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
        &self,
        key: &[u8],
        chosen: Option<PartitionIndex>,
    ) -> Option<String> {
        let seen = self.partitions_of(key);
        let names = Vec::from_iter(
            seen.iter()
                .map(|partition| format!("{}-{partition}", self.topic)),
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
    pub fn disagreement(&self, hash: KeyHash, key: Option<&[u8]>) -> Option<String> {
        let is_contradicted = match &self.verdict {
            HashVerdict::Decided { hash: decided, .. } => *decided != hash,
            HashVerdict::Undecided(fitting) => !fitting.contains(&hash),
            HashVerdict::Mixed(..) | HashVerdict::NoHash => true,
            HashVerdict::NoKeys | HashVerdict::OnePartition | HashVerdict::Unreadable => false,
        };
        let hashed = key.and_then(|key| hash.partition(key, self.partitions));
        let elsewhere = key.and_then(|key| self.describe_other_partitions(key, hashed));

        let mut sentences = Vec::from_iter(is_contradicted.then(|| self.describe()));
        sentences.extend(elsewhere);
        sentences.first()?;
        sentences.push(match hashed {
            Some(partition) => format!("klar uses {hash}, which gives {}-{partition}.", self.topic),
            None => format!("klar uses {hash}, so a key may end up in two partitions."),
        });
        Some(sentences.join(" "))
    }

    /// Why [`KeyPlacement::route`] has no result.
    pub fn describe_doubt(&self, key: Option<&[u8]>) -> String {
        match key.and_then(|key| self.describe_other_partitions(key, None)) {
            Some(seen) => format!("{} {seen}", self.describe()),
            None => self.describe(),
        }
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
