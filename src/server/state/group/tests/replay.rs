//! Another coordinator replays this one's records and continues.

use super::*;

fn replay(written: &[GroupRecord]) -> ClassicFixture {
    let mut fixture = ClassicFixture::new();
    fixture.shard = GroupShard::new(config().into());
    for record in written {
        let (key, value) = record.encode().unwrap();
        let read = GroupRecord::decode(&key, value.as_deref())
            .unwrap()
            .unwrap();
        assert_eq!(&read, record);
        fixture.shard.apply(&read);
    }
    fixture.shard.activate(fixture.now);
    fixture.shard.check_invariants();
    fixture
}

#[test]
fn members_stay_in_their_generation_and_keep_their_assignments() {
    let mut fixture = ClassicFixture::new();
    let mut clients = [Client::new("a"), Client::new("b")];
    fixture.stable(&mut clients);
    let mut next = replay(&fixture.written);
    assert_eq!(next.shard.describe("g"), fixture.shard.describe("g"));
    for client in &clients {
        assert_eq!(next.heartbeat(client), Ok(()));
    }
    next.advance_ms(i64::from(SESSION_MS));
    let [a, b] = clients;
    assert_eq!(next.heartbeat(&a), Err(GroupError::UnknownMember));
    assert_eq!(next.heartbeat(&b), Err(GroupError::UnknownMember));
    assert_eq!(
        next.state(),
        ClassicState::Dead,
        "nobody and nothing is left"
    );
}

#[test]
fn a_rebalance_under_way_is_not_kept_but_the_generation_before_it_is() {
    let mut fixture = ClassicFixture::new();
    let mut clients = [Client::new("a")];
    fixture.stable(&mut clients);
    let [a] = clients;
    fixture.begin_join(&mut Client::new("b"));
    let mut next = replay(&fixture.written);
    assert_eq!(next.heartbeat(&a), Ok(()));
    assert_eq!(next.state(), ClassicState::Stable);
}

#[test]
fn generations_go_on_after_a_group_was_empty() {
    let mut fixture = ClassicFixture::new();
    let mut clients = [Client::new("a")];
    fixture.stable(&mut clients);
    let [a] = clients;
    fixture.leave(&a);
    let mut next = replay(&fixture.written);
    assert_eq!(next.state(), ClassicState::Empty);
    let mut b = Client::new("b");
    let asked = next.begin_join(&mut b);
    assert!(next.joined(&mut b, asked).generation > a.generation);
}
