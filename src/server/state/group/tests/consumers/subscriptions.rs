//! What members subscribe to, and topics that come, grow and go.

use super::*;

#[test]
fn topics_that_come_grow_and_go_are_noticed_with_the_next_heartbeat() {
    let mut fixture = ConsumerFixture::new(2);
    let mut a = Consumer::subscribed_to("a", &["t", "later"]);
    fixture.heartbeat(&mut a).unwrap();
    a.adopt_assignment();
    assert_eq!(a.count(), 2);
    fixture.grow("later", 1);
    fixture.heartbeat(&mut a).unwrap();
    a.adopt_assignment();
    assert_eq!((a.epoch, a.count()), (3, 3));
    fixture.grow("t", 3);
    fixture.heartbeat(&mut a).unwrap();
    a.adopt_assignment();
    assert_eq!((a.epoch, a.count()), (4, 4));
    fixture.grow("other", 9);
    fixture.heartbeat(&mut a).unwrap();
    assert_eq!(a.epoch, 4, "that is not its topic");
    fixture.remove("t");
    let mut all = [a];
    fixture.settle(&mut all);
    assert_eq!(all[0].owned, some("later", &[0]));
}

#[test]
fn another_subscription_is_another_epoch_and_the_same_is_not() {
    let mut fixture = ConsumerFixture::new(2);
    fixture.grow("u", 2);
    let mut all = ["a", "b"].map(Consumer::new);
    fixture.settle(&mut all);
    let epoch = fixture.group().epoch();
    all[0].send_full_request = true;
    fixture.settle(&mut all);
    assert_eq!(fixture.group().epoch(), epoch);
    all[0].names = Some(vec!["u".to_owned()]);
    all[0].send_full_request = true;
    fixture.settle(&mut all);
    assert_eq!(fixture.group().epoch(), epoch + 1);
    assert_eq!(all[0].owned, some("u", &[0, 1]));
    assert_eq!(all[1].owned, some("t", &[0, 1]));
}

#[test]
fn a_regular_expression_matches_the_existing_topics() {
    let mut fixture = ConsumerFixture::new(1);
    fixture.grow("orders-eu", 2);
    fixture.grow("my-orders-eu", 2);
    let mut a = Consumer::matching("a", "orders-.*");
    fixture.heartbeat(&mut a).unwrap();
    a.adopt_assignment();
    assert_eq!(a.owned, some("orders-eu", &[0, 1]), "the whole name");
    fixture.grow("orders-us", 1);
    fixture.heartbeat(&mut a).unwrap();
    a.adopt_assignment();
    assert_eq!(a.count(), 3);
    fixture.remove("orders-eu");
    let mut all = [a];
    fixture.settle(&mut all);
    assert_eq!(all[0].owned, some("orders-us", &[0]));
    // By name and by expression at once, and then by name only.
    all[0].names = Some(vec!["t".to_owned()]);
    all[0].send_full_request = true;
    fixture.settle(&mut all);
    assert_eq!(all[0].count(), 2);
    all[0].pattern = Some(String::new());
    all[0].send_full_request = true;
    fixture.settle(&mut all);
    assert_eq!(all[0].owned, some("t", &[0]));
    assert!(fixture.group().stored.patterns.is_empty(), "nobody uses it");
}

/// Apache Kafka takes two steps (docs/reference/differences.md).
#[test]
fn a_name_and_a_pattern_are_assigned_by_the_first_heartbeat() {
    let mut fixture = ConsumerFixture::new(1);
    fixture.grow("orders-eu", 2);
    let mut a = Consumer::matching("a", "orders-.*");
    a.names = Some(vec!["t".to_owned()]);
    fixture.heartbeat(&mut a).unwrap();
    a.adopt_assignment();
    assert_eq!(a.count(), 3);
}

#[test]
fn an_invalid_regular_expression_is_rejected() {
    let mut fixture = ConsumerFixture::new(1);
    let mut a = Consumer::matching("a", "(");
    let refused = fixture.heartbeat(&mut a);
    assert_eq!(refused, Err(GroupError::InvalidRegularExpression));
    assert!(fixture.shard.groups().is_empty());
    fixture.heartbeat(&mut Consumer::new("b")).unwrap();
    assert_eq!(
        fixture.heartbeat(&mut a),
        Err(GroupError::InvalidRegularExpression)
    );
    assert_eq!(fixture.group().members().len(), 1);
}

#[test]
fn a_member_without_topics_is_in_the_group_and_reads_nothing() {
    let mut fixture = ConsumerFixture::new(2);
    let mut all = [Consumer::subscribed_to("a", &[]), Consumer::new("b")];
    fixture.settle(&mut all);
    assert_eq!((all[0].count(), all[1].count()), (0, 2));
}

#[test]
fn when_the_only_one_that_read_a_topic_left_the_epoch_grows_once() {
    let mut fixture = ConsumerFixture::new(2);
    fixture.grow("u", 1);
    let mut all = [Consumer::new("a"), Consumer::subscribed_to("b", &["u"])];
    fixture.settle(&mut all);
    let [a, mut b] = all;
    let epoch = fixture.group().epoch();
    fixture.leave(&mut b, -1).unwrap();
    let mut rest = [a];
    fixture.settle(&mut rest);
    fixture.settle(&mut rest);
    assert_eq!(fixture.group().epoch(), epoch + 1);
}

#[test]
fn offsets_of_topics_that_are_read_are_neither_deleted_nor_forgotten() {
    let mut fixture = ConsumerFixture::new(1);
    let mut a = Consumer::new("a");
    fixture.heartbeat(&mut a).unwrap();
    fixture.commit(&a, a.epoch).unwrap();
    let named = [("t".to_owned(), 0)];
    let delete = |fixture: &mut ConsumerFixture| {
        fixture.on_shard(|shard, caller| shard.delete_offsets(caller, "g", &named))
    };
    let refused = Ok(vec![Err(GroupError::SubscribedToTopic)]);
    assert_eq!(delete(&mut fixture), GroupReply::OffsetsDeleted(refused));
    for _ in 0..20 {
        fixture.advance_ms(5_000);
        fixture.heartbeat(&mut a).unwrap();
    }
    assert_eq!(fixture.committed(), Some(5), "it is read");
    a.names = Some(Vec::new());
    a.send_full_request = true;
    fixture.heartbeat(&mut a).unwrap();
    fixture.advance_ms(1_000);
    assert_eq!(fixture.committed(), None);
    fixture.advance_ms(SESSION_MS + 1_000);
    assert!(
        fixture.shard.groups().is_empty(),
        "nothing is left of the group"
    );
}
