//! Members with a `group.instance.id` (KIP-345).

use super::*;

fn static_client(name: &'static str, instance: &'static str) -> Client {
    Client {
        instance: Some(instance),
        ..Client::new(name)
    }
}

#[test]
fn a_static_member_that_starts_again_takes_its_place_without_a_rebalance() {
    let mut fixture = ClassicFixture::new();
    let mut clients = [static_client("a", "one"), static_client("b", "two")];
    fixture.stable(&mut clients);
    let [a, b] = clients;
    let before = b.clone();
    let mut again = static_client("b", "two");
    let asked = fixture.ask_to_join(&again);
    let joined = fixture.joined(&mut again, asked);
    assert_eq!(joined.generation, a.generation, "nobody else notices");
    assert_ne!(again.member_id, before.member_id);
    let sync = fixture.ask_to_sync(&again, &[]);
    match fixture.reply(sync) {
        Some(GroupReply::Synced(Ok(synced))) => assert_eq!(&synced.assignment[..], b"b"),
        other => panic!("{other:?}"),
    }
    assert_eq!(fixture.heartbeat(&a), Ok(()));
    assert_eq!(fixture.heartbeat(&before), Err(GroupError::FencedInstance));
}

#[test]
fn a_static_leader_that_starts_again_is_told_not_to_assign() {
    let mut fixture = ClassicFixture::new();
    let mut clients = [static_client("a", "one"), static_client("b", "two")];
    fixture.stable(&mut clients);
    let mut again = static_client("a", "one");
    let asked = fixture.ask_to_join(&again);
    let joined = fixture.joined(&mut again, asked);
    assert_eq!(joined.leader, again.member_id);
    assert!(joined.skip_assignment && joined.members.len() == 2);
}

#[test]
fn another_subscription_after_a_restart_waits_for_the_next_rebalance() {
    let mut fixture = ClassicFixture::new();
    let mut clients = [static_client("a", "one"), static_client("b", "two")];
    fixture.stable(&mut clients);
    let [a, _] = clients;
    let mut again = Client {
        topics: &["t", "u"],
        ..static_client("b", "two")
    };
    let asked = fixture.ask_to_join(&again);
    assert_eq!(fixture.joined(&mut again, asked).generation, a.generation);
    assert_eq!(fixture.heartbeat(&a), Ok(()));
}

#[test]
fn a_tool_removes_a_static_member_by_its_instance() {
    let mut fixture = ClassicFixture::new();
    let mut clients = [static_client("a", "one"), static_client("b", "two")];
    fixture.stable(&mut clients);
    let connection = fixture.connection();
    let tool = Client::new("tool");
    let leaver = |id: &str, instance: &str| LeavingMember {
        member_id: id.to_owned(),
        instance_id: Some(instance.to_owned()),
        reason: None,
    };
    let leavers = [
        leaver("", "two"),
        leaver("", "three"),
        leaver("other", "one"),
    ];
    let caller = fixture.caller(connection, &tool);
    let turn = fixture.shard.leave(&caller, "g", &leavers);
    fixture.record_output(turn);
    let results = vec![
        Ok(()),
        Err(GroupError::UnknownMember),
        Err(GroupError::FencedInstance),
    ];
    assert_eq!(fixture.reply(connection), Some(GroupReply::Left(results)));
}
