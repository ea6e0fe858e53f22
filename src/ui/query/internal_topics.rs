//! Separates internal topics from user topics.
//!
//! `__consumer_offsets` alone has fifty partitions, which would drown out the users' partitions if they were counted
//! together.

use std::sync::Arc;

use klar_model::{ClusterEvent, ClusterSnapshot, PartitionSnapshot, SCHEMAS_TOPIC, TopicSnapshot};

use crate::replicas::PartitionProblems;

/// Makes a schema registry's topic count as internal in the window. For brokers and `klar ctl`, it is an ordinary topic.
///
/// The same input gives the same allocation, because the window recognises what is unchanged by its address.
#[derive(Debug, Default)]
pub struct SchemasTopicMarker {
    /// The last snapshot and its marked copy.
    snapshot: Option<(Arc<ClusterSnapshot>, Arc<ClusterSnapshot>)>,
    topic: Option<(Arc<TopicSnapshot>, Arc<TopicSnapshot>)>,
}

impl SchemasTopicMarker {
    pub fn mark(&mut self, snapshot: Arc<ClusterSnapshot>) -> Arc<ClusterSnapshot> {
        let by_name = |topic: &Arc<TopicSnapshot>| topic.name.as_str().cmp(SCHEMAS_TOPIC);
        let Ok(index) = snapshot.topics.binary_search_by(by_name) else {
            *self = SchemasTopicMarker::default();
            return snapshot;
        };
        changed_copy(&mut self.snapshot, &snapshot, |copy| {
            let mark = |topic: &mut TopicSnapshot| topic.internal = true;
            copy.topics[index] = changed_copy(&mut self.topic, &snapshot.topics[index], mark);
        })
    }
}

/// A changed copy of `original`. It is made again only if `last` was made from another allocation.
pub fn changed_copy<T: Clone>(
    last: &mut Option<(Arc<T>, Arc<T>)>,
    original: &Arc<T>,
    change: impl FnOnce(&mut T),
) -> Arc<T> {
    last.take_if(|(from, _)| !Arc::ptr_eq(from, original));
    let (_, copy) = last.get_or_insert_with(|| {
        let mut copy = T::clone(original);
        change(&mut copy);
        (Arc::clone(original), Arc::new(copy))
    });
    Arc::clone(copy)
}

/// Either the internal topics or the user topics.
pub fn topics(
    snapshot: &ClusterSnapshot,
    internal: bool,
) -> impl Iterator<Item = &Arc<TopicSnapshot>> {
    let topics = snapshot.topics.iter();
    topics.filter(move |topic| topic.internal == internal)
}

/// The partitions of either the internal topics or the user topics.
pub fn partitions(
    snapshot: &ClusterSnapshot,
    internal: bool,
) -> impl Iterator<Item = &PartitionSnapshot> {
    topics(snapshot, internal).flat_map(|topic| &topic.partitions)
}

/// Whether an event is about an internal topic.
pub fn is_internal_event(snapshot: &ClusterSnapshot, event: &ClusterEvent) -> bool {
    let topic = event.kind.topic();
    let found = topic.and_then(|(name, _)| snapshot.topic(name));
    found.is_some_and(|topic| topic.internal)
}

/// Partition problems, counted separately for user topics and internal topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ProblemsByTopicKind {
    pub users: PartitionProblems,
    pub internal: PartitionProblems,
}

impl ProblemsByTopicKind {
    /// Each problem with its count, user topics first; empty if there are none.
    pub fn labels(&self) -> Vec<String> {
        let internal = self.internal.labels().into_iter();
        let internal = internal.map(|words| format!("{words} (internal)"));
        self.users.labels().into_iter().chain(internal).collect()
    }

    /// Whether some partition is offline or damaged.
    pub fn is_severe(&self) -> bool {
        self.users.is_severe() || self.internal.is_severe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn internal_partitions_are_counted_apart() {
        let ailing = ProblemsByTopicKind {
            users: PartitionProblems {
                under_replicated: 2,
                ..PartitionProblems::default()
            },
            internal: PartitionProblems {
                under_replicated: 50,
                ..PartitionProblems::default()
            },
        };
        let words = ["2 under-replicated", "50 under-replicated (internal)"];
        assert_eq!(ailing.labels(), words);
        assert!(!ailing.is_severe());
    }
}
