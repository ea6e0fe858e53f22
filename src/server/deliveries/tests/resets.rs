//! What counts as having followed a live reset.

use super::*;

impl PartitionStory {
    /// The group has read up to `position`, and is reset to 50.
    fn reset_at(position: i64) -> PartitionStory {
        let mut story = PartitionStory::with_records(100);
        story.join(10, "billing");
        story.fetch(10, 0..position);
        story.commit(None, "billing", 50);
        story
    }

    fn request_target(&mut self, connection: u64) {
        let connection = ConnectionId(connection);
        self.report(DeliveryFact::Requested(connection, self.key(), Offset(50)));
    }

    fn reassign(&mut self, connection: u64) {
        self.assign(connection, "billing", vec![self.key()]);
    }

    fn has_followed(&mut self) -> bool {
        let read = self.deliveries("billing").since_reset.unwrap();
        read.fetched_at_target.is_some()
    }
}

#[test]
fn a_fetch_at_the_target_counts_only_after_the_partition_was_assigned_again() {
    for position in [20, 50, 80] {
        let mut story = PartitionStory::reset_at(position);
        story.request_target(10);
        assert!(!story.has_followed(), "from {position}");

        story.reassign(10);
        assert!(!story.has_followed(), "from {position}");
        story.request_target(10);
        assert!(story.has_followed(), "from {position}");
    }
}

#[test]
fn a_consumer_that_keeps_its_position_and_reads_up_to_the_target_has_not_followed() {
    let mut story = PartitionStory::reset_at(20);
    story.reassign(10);
    story.fetch(10, 20..50);
    story.request_target(10);
    story.fetch(10, 50..70);

    let read = story.deliveries("billing").since_reset.unwrap();
    assert_eq!(read.fetched_at_target, None);
    assert_eq!((read.position, read.is_certain), (Some(Offset(70)), true));
}

#[test]
fn a_removed_member_in_another_process_confirms_nothing() {
    let mut story = PartitionStory::reset_at(50);
    story.join(20, "billing");
    story.request_target(10);
    assert!(!story.has_followed());

    story.request_target(20);
    assert!(story.has_followed());
}

#[test]
fn of_two_groups_in_one_process_only_a_jump_to_the_target_counts() {
    let mut story = PartitionStory::with_records(100);
    story.join(10, "billing");
    story.join(11, "audit");
    story.fetch(10, 0..80);
    story.fetch(11, 0..50);
    story.commit(None, "billing", 50);
    story.reassign(10);

    story.fetch(10, 80..90);
    story.request_target(11);
    assert!(!story.has_followed());
    story.request_target(10);
    assert!(story.has_followed());
}
