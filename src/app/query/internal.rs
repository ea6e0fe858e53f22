//! Internal topics and what concerns them, kept apart from the users' own.
//!
//! `__consumer_offsets` alone has fifty partitions: counted together, they would drown the users' partitions.

use klar_inspect::{ClusterSnapshot, Event, PartitionSnapshot, TopicSnapshot};

use super::replicas::Ills;

/// The users' topics, or the brokers'.
pub fn topics(
    picture: &ClusterSnapshot,
    internal: bool,
) -> impl Iterator<Item = &std::sync::Arc<TopicSnapshot>> {
    let topics = picture.topics.iter();
    topics.filter(move |topic| topic.internal == internal)
}

/// The partitions of the users' topics, or of the brokers'.
pub fn partitions(
    picture: &ClusterSnapshot,
    internal: bool,
) -> impl Iterator<Item = &PartitionSnapshot> {
    topics(picture, internal).flat_map(|topic| &topic.partitions)
}

/// Whether an event is about an internal topic.
pub fn is_about(picture: &ClusterSnapshot, event: &Event) -> bool {
    let topic = event.kind.topic();
    let found = topic.and_then(|(name, _)| picture.topic(name));
    found.is_some_and(|topic| topic.internal)
}

/// What is wrong with the users' partitions, and with the brokers' own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Ailing {
    pub users: Ills,
    pub internal: Ills,
}

impl Ailing {
    /// Each ill with its number, the users' first; empty when all is well.
    pub fn words(&self) -> Vec<String> {
        let internal = self.internal.words().into_iter();
        let internal = internal.map(|words| format!("{words} (internal)"));
        self.users.words().into_iter().chain(internal).collect()
    }

    /// Something can be neither written nor read, or is damaged.
    pub fn is_grave(&self) -> bool {
        self.users.is_grave() || self.internal.is_grave()
    }

    /// Some partition has fewer replicas in sync than it is to have.
    pub fn is_thin(&self) -> bool {
        self.users.thin + self.internal.thin > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn internal_partitions_are_counted_apart() {
        let ailing = Ailing {
            users: Ills {
                thin: 2,
                ..Ills::default()
            },
            internal: Ills {
                thin: 50,
                ..Ills::default()
            },
        };
        let words = ["2 under-replicated", "50 under-replicated (internal)"];
        assert_eq!(ailing.words(), words);
        assert!(ailing.is_thin() && !ailing.is_grave());
    }
}
