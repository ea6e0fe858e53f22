//! What is known after snapshots from a broker whose metadata lacked a partition or a topic.

use super::*;

impl PartitionStory {
    /// The group has fetched 7 of 10 records without committing any, and its member has left.
    fn with_uncommitted_records() -> PartitionStory {
        let mut story = PartitionStory::with_records(10);
        story.join(10, "billing");
        story.commit(Some(10), "billing", 0);
        story.fetch(10, 0..7);
        story.leave(10, "billing");
        assert_eq!(story.states("billing"), [(Fetched, 7), (Waiting, 3)]);
        story
    }

    /// Refreshes with only this topic, which has no partitions.
    fn refresh_with_topic(&mut self, name: &str, id: TopicId) {
        let topic = TopicSnapshot {
            name: name.to_owned(),
            id,
            ..TopicSnapshot::default()
        };
        self.ledger.refresh(&LedgerView {
            now: self.now,
            topics: &[Arc::new(topic)],
            groups: &[self.group_snapshot("billing", Some(0))],
        });
        self.ledger.check().unwrap();
    }
}

#[test]
fn a_partition_that_is_missing_from_its_topic_keeps_its_history() {
    let mut story = PartitionStory::with_uncommitted_records();
    story.refresh_with_topic("orders", story.topic);
    assert_eq!(story.states("billing"), [(Fetched, 7), (Waiting, 3)]);
}

#[test]
fn what_was_sent_of_a_topic_that_comes_back_is_unknown() {
    let mut story = PartitionStory::with_uncommitted_records();

    // The second time, nothing has been sent since the history began anew.
    for _ in 0..2 {
        story.refresh_with_topic("other", TopicId([7; 16]));
        assert_eq!(story.states("billing"), [(Unknown, 7), (Waiting, 3)]);
    }
}

#[test]
fn a_recreated_topic_inherits_no_doubt() {
    let mut story = PartitionStory::with_uncommitted_records();
    story.refresh_with_topic("other", TopicId([7; 16]));

    (story.topic, story.log) = (TopicId([1; 16]), 0..0);
    story.write(10);
    assert_eq!(story.states("billing"), [(Waiting, 10)]);
}
