//! The stored records hold the whole state; and groups that change their type.

use klar_protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};

use super::*;

fn join_classic(fixture: &mut ConsumerFixture, id: &str) -> GroupReply {
    let request = JoinGroupRequest {
        group_id: "g".to_owned(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        member_id: id.to_owned(),
        protocol_type: "consumer".to_owned(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".to_owned(),
            ..JoinGroupRequestProtocol::default()
        }],
        ..JoinGroupRequest::default()
    };
    fixture.on_shard(|shard, caller| shard.join(caller, &request, 9))
}

fn delete(fixture: &mut ConsumerFixture) -> Result<(), GroupError> {
    match fixture.on_shard(|shard, caller| shard.delete(caller, "g")) {
        GroupReply::Deleted(deleted) => deleted,
        other => panic!("{other:?}"),
    }
}

#[test]
fn another_coordinator_goes_on_in_the_middle_of_a_rebalance() {
    let mut fixture = ConsumerFixture::new(4);
    fixture.grow("orders", 2);
    let mut all = [
        Consumer::new("a"),
        Consumer::matching("b", "t|orders"),
        Consumer::static_member("c", "one"),
    ];
    for consumer in &mut all {
        fixture.heartbeat(consumer).unwrap();
        consumer.adopt_assignment();
        fixture.heartbeat(consumer).unwrap();
    }
    let mut next = fixture.reload();
    assert_eq!(
        next.consumer_group("g").unwrap().stored,
        fixture.group().stored
    );
    next.activate(fixture.now);
    next.on_topics_changed();
    fixture.shard = next;
    fixture.settle(&mut all);
    assert_eq!(all.iter().map(Consumer::count).sum::<usize>(), 6);
    fixture.advance_ms(SESSION_MS);
    assert!(
        fixture.shard.groups().is_empty(),
        "nobody and nothing is left"
    );
}

#[test]
fn the_time_to_give_up_partitions_goes_on_after_a_coordinator_is_gone() {
    let mut fixture = ConsumerFixture::new(2);
    let (mut a, mut b) = (Consumer::new("a"), Consumer::new("b"));
    fixture.heartbeat(&mut a).unwrap();
    a.adopt_assignment();
    fixture.heartbeat(&mut b).unwrap();
    fixture.heartbeat(&mut a).unwrap();
    let mut next = fixture.reload();
    next.activate(fixture.now);
    fixture.shard = next;
    for _ in 0..12 {
        fixture.heartbeat(&mut a).unwrap();
        fixture.heartbeat(&mut b).unwrap();
        fixture.advance_ms(5_000);
    }
    assert_eq!(fixture.heartbeat(&mut a), Err(GroupError::UnknownMember));
}

#[test]
fn records_are_encoded_as_kafka_does() {
    let hex = |bytes: &[u8]| -> String { bytes.iter().map(|b| format!("{b:02x}")).collect() };
    let current = CurrentAssignment {
        epoch: 3,
        previous_epoch: 2,
        state: ReconciliationState::UnrevokedPartitions,
        assigned: some("t", &[1]),
        revoking: PartitionSet::default(),
        assignment_epochs: AssignmentEpochs::from([((topic_id("t"), 1), 3)]),
    };
    let record = GroupRecord::Consumer {
        group: "g".to_owned(),
        part: ConsumerPart::Current {
            id: "m".to_owned(),
            current: Some(current),
        },
    };
    let (key, value) = record.encode().unwrap();
    assert_eq!(hex(&key), "0008000167 00016d".replace(' ', ""));
    let topic = format!("74{}", "07".repeat(15));
    let since = "01 00 05 02 00000003";
    let wanted = format!("0000 00000003 00000002 01 02 {topic} 02 00000001 {since} 01 00");
    assert_eq!(hex(&value.unwrap()), wanted.replace(' ', ""));
}

#[test]
fn an_empty_group_becomes_of_the_other_kind_and_keeps_its_offsets() {
    let mut fixture = ConsumerFixture::new(1);
    let by_hand = CommitIdentity {
        member_id: "",
        instance_id: None,
        epoch: -1,
        supports_member_epochs: true,
    };
    fixture.commit_as(by_hand).unwrap();
    let mut a = Consumer::new("a");
    fixture.heartbeat(&mut a).unwrap();
    assert_eq!(fixture.committed(), Some(5));
    // A classic member that does not say what it reads is refused while there are others, and welcome afterwards.
    let GroupReply::JoinFailed(GroupError::MemberIdRequired, id) = join_classic(&mut fixture, "")
    else {
        panic!("it is to come back with its id");
    };
    assert_eq!(id.len(), 22, "as this kind of group gives them out");
    assert!(matches!(
        join_classic(&mut fixture, &id),
        GroupReply::JoinFailed(GroupError::InconsistentProtocol, _)
    ));
    fixture.leave(&mut a, -1).unwrap();
    let GroupReply::JoinFailed(GroupError::MemberIdRequired, id) = join_classic(&mut fixture, "")
    else {
        panic!("it is to come back with its id");
    };
    assert!(fixture.shard.consumer_group("g").is_none());
    match join_classic(&mut fixture, &id) {
        // Epoch 2, left in 3: no number is reused.
        GroupReply::Joined(joined) => assert_eq!(joined.generation, 4),
        other => panic!("{other:?}"),
    }
    assert_eq!(fixture.committed(), Some(5));
    // The other way round alike.
    assert_eq!(fixture.heartbeat(&mut a), Err(GroupError::GroupNotFound));
    let leaver = LeavingMember {
        member_id: id,
        instance_id: None,
        reason: None,
    };
    fixture.on_shard(|shard, caller| shard.leave(caller, "g", &[leaver]));
    fixture.heartbeat(&mut a).unwrap();
    assert_eq!((fixture.state(), fixture.committed()), ("Stable", Some(5)));
    assert_eq!(fixture.group().epoch(), 6);
    assert_eq!(
        fixture.reload().consumer_group("g").unwrap().stored,
        fixture.group().stored
    );
}

#[test]
fn a_group_is_deleted_with_everything_once_it_is_empty() {
    let mut fixture = ConsumerFixture::new(1);
    let mut a = Consumer::matching("a", "t");
    fixture.heartbeat(&mut a).unwrap();
    fixture.commit(&a, a.epoch).unwrap();
    assert_eq!(delete(&mut fixture), Err(GroupError::NonEmptyGroup));
    fixture.leave(&mut a, -1).unwrap();
    assert_eq!(delete(&mut fixture), Ok(()));
    assert_eq!(delete(&mut fixture), Err(GroupError::GroupNotFound));
    assert!(fixture.reload().groups().is_empty());
}

/// As released klar wrote them, whose groups began at epoch 0.
#[test]
fn a_group_whose_first_member_was_in_epoch_1_goes_on_from_there() {
    let mut fixture = ConsumerFixture::new(1);
    let mut a = Consumer::new("a");
    fixture.heartbeat(&mut a).unwrap();
    for record in &mut fixture.written {
        let GroupRecord::Consumer { part, .. } = record else {
            panic!("{record:?}");
        };
        match part {
            ConsumerPart::Group(Some(group)) => group.epoch = 1,
            ConsumerPart::TargetEpoch(epoch) => *epoch = Some(1),
            ConsumerPart::Current {
                current: Some(current),
                ..
            } => {
                (current.epoch, current.previous_epoch) = (1, 0);
                current
                    .assignment_epochs
                    .values_mut()
                    .for_each(|since| *since = 1);
            }
            _ => {}
        }
    }
    let mut next = fixture.reload();
    next.activate(fixture.now);
    fixture.shard = next;
    a.epoch = 1;
    fixture.heartbeat(&mut a).unwrap();
    assert_eq!((a.epoch, fixture.state()), (1, "Stable"));
    let mut all = [a, Consumer::new("b")];
    fixture.settle(&mut all);
    assert_eq!(fixture.group().epoch(), 2);
}

#[test]
fn an_empty_group_has_nothing_left_to_decide() {
    let mut fixture = ConsumerFixture::new(1);
    let mut a = Consumer::new("a");
    fixture.heartbeat(&mut a).unwrap();
    fixture.leave(&mut a, -1).unwrap();
    let epochs = |group: &ConsumerGroup| (group.epoch(), group.target_epoch());
    assert_eq!(epochs(fixture.group()), (3, 3));
    let read = fixture.reload();
    assert_eq!(epochs(read.consumer_group("g").unwrap()), (3, 3));
}

#[test]
fn a_group_that_never_committed_is_gone_some_time_after_its_last_member() {
    let mut fixture = ConsumerFixture::new(1);
    let mut a = Consumer::new("a");
    fixture.heartbeat(&mut a).unwrap();
    fixture.leave(&mut a, -1).unwrap();
    assert_eq!(fixture.state(), "Empty");
    fixture.advance_ms(1_000);
    assert!(fixture.shard.groups().is_empty());
    assert!(fixture.reload().groups().is_empty());
}
