//! Sets of partitions, by topic id.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::TopicId;

/// Partitions by topic; no topic without partitions, so equal sets are equal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionSet(BTreeMap<TopicId, BTreeSet<i32>>);

impl PartitionSet {
    /// Each partition, by topic and index.
    pub fn iter(&self) -> impl Iterator<Item = (TopicId, i32)> {
        self.0
            .iter()
            .flat_map(|(topic, indexes)| indexes.iter().map(move |index| (*topic, *index)))
    }

    /// The partitions of each topic.
    pub fn topics(&self) -> impl Iterator<Item = (TopicId, &BTreeSet<i32>)> {
        self.0.iter().map(|(topic, indexes)| (*topic, indexes))
    }

    /// The partitions of one topic.
    pub fn for_topic(&self, topic: TopicId) -> Option<&BTreeSet<i32>> {
        self.0.get(&topic)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.0.values().map(BTreeSet::len).sum()
    }

    pub fn contains(&self, topic: TopicId, index: i32) -> bool {
        self.for_topic(topic)
            .is_some_and(|indexes| indexes.contains(&index))
    }

    pub fn insert(&mut self, topic: TopicId, index: i32) {
        self.0.entry(topic).or_default().insert(index);
    }

    pub fn remove(&mut self, topic: TopicId, index: i32) {
        if let Some(indexes) = self.0.get_mut(&topic) {
            indexes.remove(&index);
            if indexes.is_empty() {
                self.0.remove(&topic);
            }
        }
    }

    #[must_use]
    pub fn intersection(&self, other: &PartitionSet) -> PartitionSet {
        let both = self
            .iter()
            .filter(|(topic, index)| other.contains(*topic, *index));
        both.collect()
    }

    #[must_use]
    pub fn difference(&self, other: &PartitionSet) -> PartitionSet {
        let rest = self
            .iter()
            .filter(|(topic, index)| !other.contains(*topic, *index));
        rest.collect()
    }

    /// Whether a partition is in both sets.
    pub fn overlaps(&self, other: &PartitionSet) -> bool {
        self.iter()
            .any(|(topic, index)| other.contains(topic, index))
    }

    pub fn is_subset(&self, other: &PartitionSet) -> bool {
        self.iter()
            .all(|(topic, index)| other.contains(topic, index))
    }
}

impl FromIterator<(TopicId, i32)> for PartitionSet {
    fn from_iter<I: IntoIterator<Item = (TopicId, i32)>>(partitions: I) -> PartitionSet {
        let mut all = PartitionSet::default();
        for (topic, index) in partitions {
            all.insert(topic, index);
        }
        all
    }
}
