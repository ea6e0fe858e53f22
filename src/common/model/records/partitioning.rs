//! A preview of how a topic's records would spread with another number of partitions, another hash or another key.
//!
//! The cluster keeps the sample, because every snapshot repeats the newest outcomes and they must stay small.

use klar_base::ids::KeyHash;
use serde::{Deserialize, Serialize};

use crate::{ClusterSnapshot, Command, TopicFormats, TransferSnapshot};

/// The most partitions that a preview can try.
pub const MAX_PREVIEW_PARTITIONS: i32 = 10_000;

/// The request of [`Command::PreviewPartitioning`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PartitioningRequest {
    pub sample: PartitioningSampleRequest,
    pub partitions: i32,
    /// `None` is the hash that the topic's producers use.
    pub hash: Option<KeyHash>,
}

/// What a preview reads. The topic is not read again for an equal request while the cluster still has its sample.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PartitioningSampleRequest {
    /// Chosen by the sender, who finds the progress by it. A new token takes a new sample.
    pub token: u64,
    pub topic: String,
    /// An expression such as `value.customer`, whose text replaces the record's key.
    pub field: Option<String>,
    pub formats: TopicFormats,
}

impl PartitioningRequest {
    pub fn new(token: u64, topic: &str, partitions: i32) -> PartitioningRequest {
        let sample = PartitioningSampleRequest {
            token,
            topic: topic.to_owned(),
            ..PartitioningSampleRequest::default()
        };
        PartitioningRequest {
            sample,
            partitions,
            hash: None,
        }
    }

    pub fn into_command(self) -> Command {
        Command::PreviewPartitioning(Box::new(self))
    }
}

/// The result of [`Command::PreviewPartitioning`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitioningPreview {
    pub topic: String,
    /// The records in the sample.
    pub records: u64,
    /// The offsets of the topic that are older than the sample.
    pub older_offsets: u64,
    /// Where the sample's records are.
    pub now: PartitionSpread,
    /// Where they would be. `None` if no hash was chosen and that of the producers is unknown.
    pub then: Option<PartitionSpread>,
    /// The hash of `then`.
    pub hash: Option<KeyHash>,
    /// The only hash that fits the topic's keys.
    pub producers_hash: Option<KeyHash>,
    /// Whether there are enough keys to rule out that `producers_hash` fits by chance.
    pub is_producers_hash_certain: bool,
    /// The expression that is the key in `then`.
    pub field: Option<String>,
    /// The keys whose next record would go to another partition than their newest. `None` for another key.
    pub moved_keys: Option<u64>,
    /// The records that would be in another partition. Spread records count only with `field`, and as an expectation.
    pub moved_records: Option<u64>,
    /// Fields of the sampled records that could be the key.
    pub offered_fields: Vec<String>,
    pub sentences: PartitioningSentences,
}

/// How a sample's records are spread over partitions.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionSpread {
    /// The records of each partition, without `unhashed_records`.
    pub records: Vec<u64>,
    /// The records that producers would spread regardless of a key.
    pub unhashed_records: u64,
    /// The number of different keys.
    pub keys: u64,
    /// The keys with the most records, largest first.
    pub largest_keys: Vec<LargeKey>,
}

impl PartitionSpread {
    /// Each partition's fraction of all records, if the unhashed ones spread evenly.
    pub fn shares(&self) -> impl Iterator<Item = f64> + '_ {
        let total = self.records.iter().sum::<u64>() + self.unhashed_records;
        let unhashed = self.unhashed_records as f64 / self.records.len().max(1) as f64;
        let share = move |records: &u64| (*records as f64 + unhashed) / total.max(1) as f64;
        self.records.iter().map(share)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LargeKey {
    /// The key's beginning on one line, with escapes.
    pub name: String,
    pub records: u64,
    /// The partitions that have it, each with its number of records.
    pub partitions: Vec<(usize, u64)>,
}

/// A preview in words, the same in the window and in `klar ctl`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitioningSentences {
    /// What the sample covers.
    pub sample: String,
    /// What the topic's keys say about the producers' hash.
    pub hash: String,
    /// How much the busiest partition would get, and why.
    pub spread: String,
    /// What would move. Empty without a hash.
    pub movement: String,
    /// What was left out, and how records without a key were counted.
    pub notes: Vec<String>,
}

impl ClusterSnapshot {
    /// The progress of the sample with this token, while it is being read.
    pub fn preview_transfer(&self, token: u64) -> Option<&TransferSnapshot> {
        let mut transfers = self.transfers.iter();
        transfers.rfind(|transfer| transfer.preview_token == Some(token))
    }
}

/// A fraction as a percentage that is rounded neither to nothing nor to everything.
pub fn share_text(fraction: f64) -> String {
    match fraction * 100.0 {
        ..=0.0 => "0 %".to_owned(),
        ..0.05 => "<0.1 %".to_owned(),
        percent @ ..0.95 => format!("{percent:.1} %"),
        99.5..100.0 => ">99 %".to_owned(),
        percent => format!("{} %", percent.round()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_rounded_neither_to_nothing_nor_to_everything() {
        for (fraction, text) in [
            (0.0, "0 %"),
            (0.0001, "<0.1 %"),
            (0.004, "0.4 %"),
            (0.125, "13 %"),
            (0.999, ">99 %"),
            (1.0, "100 %"),
        ] {
            assert_eq!(share_text(fraction), text);
        }
    }
}
