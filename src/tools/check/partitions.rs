//! Places in the topics of a check, and the input of a run.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use klar_base::ids::{Offset, PartitionIndex};
use klar_cluster::TopicRecord;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamedPartition {
    pub topic: String,
    pub index: PartitionIndex,
}

pub type PartitionOffsets = BTreeMap<NamedPartition, Offset>;

impl NamedPartition {
    pub fn new(topic: &str, index: i32) -> NamedPartition {
        NamedPartition {
            topic: topic.to_owned(),
            index: PartitionIndex(index),
        }
    }
}

impl fmt::Display for NamedPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// The input as it was when the run began.
#[derive(Debug, Default)]
pub struct RunInput {
    /// The records of each topic, sorted by partition and offset.
    pub topics: BTreeMap<String, Vec<TopicRecord>>,
    /// The offset after the last record of each partition that has records.
    pub ends: PartitionOffsets,
}

impl RunInput {
    pub fn insert(&mut self, topic: &str, records: Vec<TopicRecord>) {
        for record in &records {
            let partition = NamedPartition::new(topic, record.partition.0);
            self.ends.insert(partition, Offset(record.offset.0 + 1));
        }
        self.topics.insert(topic.to_owned(), records);
    }

    pub fn count(&self) -> usize {
        self.topics.values().map(Vec::len).sum()
    }

    pub fn hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for record in self.topics.values().flatten() {
            (&record.key, &record.value).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// How many records lie before these offsets.
    pub fn count_before(&self, offsets: &PartitionOffsets) -> usize {
        let counts = offsets.iter().filter_map(|(partition, offset)| {
            let records = self.topics.get(&partition.topic)?;
            let index_of = |offset: Offset| {
                records
                    .partition_point(|one| (one.partition, one.offset) < (partition.index, offset))
            };
            Some(index_of(*offset).saturating_sub(index_of(Offset(0))))
        });
        counts.sum()
    }
}
