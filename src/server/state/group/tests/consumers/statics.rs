//! Members with a `group.instance.id` (KIP-345).

use super::*;

#[test]
fn a_static_member_that_comes_back_gets_what_it_had_and_nobody_else_notices() {
    let mut fixture = ConsumerFixture::new(4);
    let mut all = [
        Consumer::static_member("a", "one"),
        Consumer::static_member("b", "two"),
    ];
    fixture.settle(&mut all);
    let [mut a, b] = all;
    let (epoch, had) = (fixture.group().epoch(), a.owned.clone());
    fixture.leave(&mut a, -2).unwrap();
    assert_eq!(fixture.group().members()["a"].current.epoch, -2);
    let mut again = Consumer::static_member("c", "one");
    fixture.heartbeat(&mut again).unwrap();
    assert_eq!((again.epoch, &again.assigned), (epoch, &had));
    assert_eq!(fixture.group().epoch(), epoch);
    assert_eq!(fixture.group().members().len(), 2);
    let mut rest = [again, b];
    fixture.settle(&mut rest);
    let old = Consumer {
        epoch,
        ..Consumer::static_member("a", "one")
    };
    assert_eq!(fixture.ask(&old.request()), Err(GroupError::FencedInstance));
}

#[test]
fn a_static_member_may_come_back_under_the_same_id() {
    let mut fixture = ConsumerFixture::new(4);
    let mut all = [
        Consumer::static_member("a", "one"),
        Consumer::static_member("b", "two"),
    ];
    fixture.settle(&mut all);
    let had = all[0].owned.clone();
    fixture.leave(&mut all[0], -2).unwrap();
    fixture.heartbeat(&mut all[0]).unwrap();
    assert_eq!(all[0].assigned, had);
    fixture.settle(&mut all);
    fixture.advance_ms(SESSION_MS - 1);
    assert_eq!(fixture.group().members().len(), 2, "its session began anew");
}

#[test]
fn an_instance_that_is_in_use_is_refused_to_others() {
    let mut fixture = ConsumerFixture::new(2);
    let mut a = Consumer::static_member("a", "one");
    fixture.heartbeat(&mut a).unwrap();
    let mut other = Consumer::static_member("b", "one");
    assert_eq!(
        fixture.heartbeat(&mut other),
        Err(GroupError::UnreleasedInstance)
    );
    other.epoch = a.epoch;
    assert_eq!(
        fixture.heartbeat(&mut other),
        Err(GroupError::FencedInstance)
    );
    let unknown = Consumer {
        epoch: 1,
        ..Consumer::static_member("a", "two")
    };
    assert_eq!(
        fixture.ask(&unknown.request()),
        Err(GroupError::UnknownMember)
    );
    assert_eq!(
        fixture.leave(&mut other, -1),
        Err(GroupError::FencedInstance)
    );
    assert_eq!(
        fixture.leave(&mut unknown.clone(), -2),
        Err(GroupError::UnknownMember)
    );
}

#[test]
fn a_static_member_that_stays_away_is_out_when_its_session_is_over() {
    let mut fixture = ConsumerFixture::new(4);
    let mut all = [
        Consumer::static_member("a", "one"),
        Consumer::static_member("b", "two"),
    ];
    fixture.settle(&mut all);
    let [mut a, mut b] = all;
    fixture.leave(&mut a, -2).unwrap();
    for _ in 0..9 {
        fixture.heartbeat(&mut b).unwrap();
        assert_eq!(b.assigned.len(), 2, "its place is kept");
        fixture.advance_ms(5_000);
    }
    fixture.heartbeat(&mut b).unwrap();
    assert_eq!(b.assigned.len(), 4);
}

#[test]
fn a_static_member_that_leaves_for_good_is_out_at_once() {
    let mut fixture = ConsumerFixture::new(4);
    let mut all = [
        Consumer::static_member("a", "one"),
        Consumer::static_member("b", "two"),
    ];
    fixture.settle(&mut all);
    let [mut a, b] = all;
    fixture.leave(&mut a, -1).unwrap();
    let mut rest = [b];
    fixture.settle(&mut rest);
    assert_eq!(rest[0].count(), 4);
}

#[test]
fn a_member_that_goes_away_while_it_gives_up_partitions_has_given_them_up() {
    let mut fixture = ConsumerFixture::new(4);
    let mut a = Consumer::static_member("a", "one");
    fixture.heartbeat(&mut a).unwrap();
    a.adopt_assignment();
    let mut b = Consumer::new("b");
    fixture.heartbeat(&mut b).unwrap();
    fixture.heartbeat(&mut a).unwrap();
    fixture.leave(&mut a, -2).unwrap();
    fixture.heartbeat(&mut b).unwrap();
    assert_eq!(b.assigned.len(), 2, "it reads nothing any more");
    let mut again = Consumer::static_member("c", "one");
    fixture.heartbeat(&mut again).unwrap();
    again.adopt_assignment();
    b.adopt_assignment();
    assert_eq!(again.count() + b.count(), 4);
    let mut all = [again, b];
    fixture.settle(&mut all);
}

#[test]
fn removed_members_leave_no_timers() {
    let mut fixture = ConsumerFixture::new(3);
    for round in 0..50 {
        let mut consumers = [
            Consumer::new(&format!("a{round}")),
            Consumer::static_member(&format!("b{round}"), "one"),
        ];
        for consumer in &mut consumers {
            fixture.heartbeat(consumer).unwrap();
            consumer.adopt_assignment();
        }
        fixture.settle(&mut consumers);
        for consumer in &mut consumers {
            fixture.leave(consumer, -1).unwrap();
        }
    }
    assert_eq!(fixture.shard.timers.len(), 0);
}

#[test]
fn leave_group_takes_out_members_of_the_new_protocol_by_their_id_too() {
    let mut fixture = ConsumerFixture::new(2);
    let mut all = [Consumer::new("a"), Consumer::static_member("b", "one")];
    fixture.settle(&mut all);
    let leaver = |id: &str, instance: Option<&str>| LeavingMember {
        member_id: id.to_owned(),
        instance_id: instance.map(str::to_owned),
        reason: None,
    };
    let leavers = [
        leaver("a", None),
        leaver("a", None),
        leaver("x", Some("one")),
        leaver("b", Some("one")),
    ];
    let left = fixture.on_shard(|shard, caller| shard.leave(caller, "g", &leavers));
    let results = vec![Ok(()), Ok(()), Err(GroupError::FencedInstance), Ok(())];
    assert_eq!(left, GroupReply::Left(results));
    assert_eq!(fixture.state(), "Empty");
}
