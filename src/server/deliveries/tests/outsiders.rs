//! Consumers without a group that could be taken for a member.

use super::*;

#[test]
fn an_outsider_at_the_commit_or_the_members_position_is_not_credited() {
    for start in [5, 6] {
        let mut story = PartitionStory::with_records(11);
        story.join(10, "billing");
        story.fetch(10, 0..5);
        story.commit(Some(10), "billing", 5);
        story.leave(10, "billing");
        story.join(20, "billing");
        story.fetch(20, 5..6);
        story.connect(21);
        story.fetch(21, start..11);

        let expected = [(Committed, 5), (Fetched, 1), (Unknown, 5)];
        assert_eq!(story.states("billing"), expected);
        assert_eq!(story.deliveries("billing").events, []);

        story.leave(20, "billing");
        assert_eq!(story.states("billing"), expected);
        story.write(1);
        assert_eq!(story.states("billing")[..3], expected);
    }
}

#[test]
fn a_commit_shows_which_read_is_the_members() {
    let mut story = PartitionStory::with_records(10);
    story.join(10, "billing");
    story.fetch(10, 0..10);
    story.connect(11);
    story.fetch(11, 0..4);
    story.commit(Some(10), "billing", 4);
    assert_eq!(story.states("billing"), [(Committed, 4), (Unknown, 6)]);

    story.commit(Some(10), "billing", 7);
    assert_eq!(story.states("billing"), [(Committed, 7), (Fetched, 3)]);
}

#[test]
fn two_members_of_one_process_are_both_the_groups() {
    let mut story = PartitionStory::with_records(10);
    story.join(10, "billing");
    story.fetch(10, 0..4);
    story.assign(10, "billing", Vec::new());
    story.join(11, "billing");
    story.fetch(11, 4..10);

    assert_eq!(story.states("billing"), [(Fetched, 10)]);
}

#[test]
fn a_removed_member_reads_for_its_group_only_if_a_coordinator_lists_it_again() {
    for (is_listed_again, expected) in [(true, Fetched), (false, Unknown)] {
        let mut story = PartitionStory::with_records(10);
        story.join(10, "billing");
        story.fetch(10, 0..0);
        story.report(DeliveryFact::Closed(ConnectionId(10)));
        let members = std::mem::take(&mut story.members);
        story.refresh();

        if is_listed_again {
            story.members = members;
        }
        story.connect(11);
        story.fetch(11, 0..10);
        assert_eq!(story.states("billing"), [(expected, 10)]);
    }
}

#[test]
fn lost_facts_leave_no_doubt_about_later_records_or_later_groups() {
    let mut story = PartitionStory::default();
    story.ledger.on_broker_down(BROKER, story.now, true);
    story.log.end = 10;
    story.join(10, "billing");
    story.fetch(10, 0..0);
    story.write(2);
    assert_eq!(story.states("billing"), [(Unknown, 10), (Waiting, 2)]);

    story.write(8);
    story.connect(20);
    story.fetch(20, 0..20);
    story.join(30, "mailer");
    story.fetch(30, 0..0);
    assert_eq!(story.states("billing"), [(Unknown, 12), (Waiting, 8)]);
    assert_eq!(story.states("mailer"), [(Waiting, 20)]);
}

#[test]
fn what_an_outsider_was_sent_too_is_not_fetched_again() {
    let mut story = PartitionStory::with_records(10);
    story.join(10, "billing");
    story.fetch(10, 0..10);
    story.connect(11);
    story.fetch(11, 0..4);
    story.commit(Some(10), "billing", 10);
    story.states("billing");
    story.report(DeliveryFact::Closed(ConnectionId(11)));
    story.states("billing");
    story.write(1);

    assert_eq!(story.deliveries("billing").fetched_again, []);
}
