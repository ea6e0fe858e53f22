//! A member that begins to read after its assignment has lost the partition, because it has not noticed that yet.

use super::*;

/// The member has committed 4 records. After the revocation, its process is sent the other 6 on a new connection.
fn late_read() -> PartitionStory {
    let mut story = PartitionStory::with_records(10);

    // An open connection that has looked the offset up would be a claim of its own.
    story.connect(10);
    story.members.push(("billing", 10));
    story.assign(10, "billing", vec![story.key()]);

    story.connect(11);
    story.fetch(11, 0..4);
    story.commit(Some(10), "billing", 4);
    story.report(DeliveryFact::Closed(ConnectionId(11)));

    story.assign(10, "billing", Vec::new());
    story.connect(12);
    story.fetch(12, 4..10);
    story
}

#[test]
fn a_late_read_is_the_groups_once_the_member_commits_it() {
    let mut story = late_read();
    story.refresh();
    story.commit(Some(10), "billing", 10);
    assert_eq!(story.states("billing"), [(Committed, 10)]);
}

#[test]
fn a_late_read_stays_unknown_if_the_member_only_repeats_its_commit() {
    let mut story = late_read();
    story.commit(Some(10), "billing", 4);
    assert_eq!(story.states("billing"), [(Committed, 4), (Unknown, 6)]);
}
