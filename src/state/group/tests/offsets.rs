//! Committing offsets, their expiry, and who may commit.

use std::collections::BTreeSet;

use klar_base::ids::{LeaderEpoch, Offset, TopicId};

use super::*;

pub(super) fn one(topic: &str, partition: i32, offset: i64) -> CommitOne {
    CommitOne {
        topic: topic.to_owned(),
        topic_id: TopicId::ZERO,
        partition,
        offset: Offset(offset),
        leader_epoch: LeaderEpoch(-1),
        metadata: String::new(),
        retention_ms: None,
    }
}

impl World {
    pub(super) fn commit_as(
        &mut self,
        by: CommitAs,
        offsets: Vec<CommitOne>,
    ) -> Vec<Result<(), Refusal>> {
        let connection = self.connection();
        let client = Client::new("x");
        let caller = self.caller(connection, &client);
        let turn = self.shard.commit(&caller, "g", by, offsets);
        self.take(turn);
        match self.reply(connection) {
            Some(Reply::OffsetsCommitted(results)) => results,
            other => panic!("a commit is answered at once: {other:?}"),
        }
    }

    fn commit(&mut self, client: &Client, offset: i64) -> Result<(), Refusal> {
        let by = CommitAs {
            member_id: &client.member_id,
            instance: None,
            epoch: client.generation,
            knows_epochs: true,
        };
        self.commit_as(by, vec![one("t", 0, offset)])[0]
    }

    pub(super) fn committed(&self) -> Option<i64> {
        let committed = self.shard.committed("g", "t", 0);
        committed.map(|committed| committed.offset.0)
    }
}

pub(super) const BY_HAND: CommitAs = CommitAs {
    member_id: "",
    instance: None,
    epoch: -1,
    knows_epochs: true,
};

#[test]
fn only_members_of_this_generation_commit_while_there_are_members() {
    let mut world = World::new();
    let mut clients = [Client::new("a")];
    world.stable(&mut clients);
    let [a] = clients;
    assert_eq!(world.commit(&a, 5), Ok(()));
    let late = Client {
        generation: a.generation - 1,
        ..a.clone()
    };
    assert_eq!(world.commit(&late, 4), Err(Refusal::IllegalGeneration));
    let other = Client {
        member_id: "other".to_owned(),
        ..a.clone()
    };
    assert_eq!(world.commit(&other, 3), Err(Refusal::UnknownMember));
    let by_hand = world.commit_as(BY_HAND, vec![one("t", 0, 2)]);
    assert_eq!(by_hand, [Err(Refusal::UnknownMember)]);
    assert_eq!(world.committed(), Some(5));
    world.leave(&a);
    assert_eq!(world.commit(&a, 6), Err(Refusal::UnknownMember));
    assert_eq!(world.commit_as(BY_HAND, vec![one("t", 0, 2)]), [Ok(())]);
    assert_eq!(world.committed(), Some(2));
}

#[test]
fn no_one_commits_between_joining_and_the_assignment() {
    let mut world = World::new();
    let mut a = Client::new("a");
    let asked = world.begin_join(&mut a);
    world.joined(&mut a, asked);
    assert_eq!(world.commit(&a, 1), Err(Refusal::RebalanceInProgress));
}

/// Ten characters, as Java counts them.
#[test]
fn metadata_that_is_too_long_is_refused_alone() {
    let mut world = World::new();
    let with = |metadata: &str| CommitOne {
        metadata: metadata.to_owned(),
        ..one("t", 0, 7)
    };
    let said = [
        "0123456789",
        "01234567890",
        "ääääääääää",
        "ääääääääääa",
        "😀😀😀😀😀",
        "😀😀😀😀😀a",
    ];
    let results = world.commit_as(BY_HAND, said.map(with).to_vec());
    let long = Err(Refusal::OffsetMetadataTooLarge);
    assert_eq!(results, [Ok(()), long, Ok(()), long, Ok(()), long]);
    assert_eq!(world.committed(), Some(7));
}

impl World {
    pub(super) fn delete(&mut self) -> Result<(), Refusal> {
        let connection = self.connection();
        let client = Client::new("tool");
        let caller = self.caller(connection, &client);
        let turn = self.shard.delete(&caller, "g");
        self.take(turn);
        match self.reply(connection) {
            Some(Reply::Deleted(deleted)) => deleted,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_group_outlives_its_last_offset_until_it_is_deleted_or_found_empty() {
    let by_hand: fn(&mut World) = |world| {
        let connection = world.connection();
        let client = Client::new("tool");
        let caller = world.caller(connection, &client);
        let named = [("t".to_owned(), 0)];
        let turn = world.shard.delete_offsets(&caller, "g", &named);
        world.take(turn);
    };
    let with_its_topic: fn(&mut World) = |world| {
        let gone = BTreeSet::from(["t".to_owned()]);
        let turn = world.shard.forget_topics(&gone);
        world.take(turn);
    };
    for forget in [by_hand, with_its_topic] {
        for deletes in [true, false] {
            let mut world = World::new();
            world.commit_as(BY_HAND, vec![one("t", 0, 1)]);
            forget(&mut world);
            assert_eq!(world.committed(), None);
            assert_eq!(world.state(), ClassicState::Empty);
            if deletes {
                assert_eq!(world.delete(), Ok(()))
            } else {
                world.pass(1_000)
            }
            assert_eq!(world.delete(), Err(Refusal::GroupNotFound));
        }
    }
}

/// Also one that was committed by hand since then.
#[test]
fn offsets_of_an_empty_group_grow_old_from_when_its_last_member_went() {
    let mut world = World::new();
    let mut clients = [Client::new("a")];
    world.stable(&mut clients);
    let [a] = clients;
    assert_eq!(world.commit(&a, 5), Ok(()));
    world.leave(&a);
    world.pass(50_000);
    world.commit_as(BY_HAND, vec![one("t", 0, 1)]);
    world.pass(9_000);
    assert_eq!(world.committed(), Some(1));
    world.pass(2_000);
    assert_eq!(world.committed(), None);
    // One that never had members has only the commit.
    world.commit_as(BY_HAND, vec![one("t", 0, 1)]);
    world.pass(58_000);
    assert_eq!(world.committed(), Some(1));
    world.pass(4_000);
    assert_eq!(world.committed(), None);
}

/// `retention_time_ms` of OffsetCommit 2 to 4.
#[test]
fn whoever_commits_may_say_how_long_an_offset_is_kept() {
    for (retention_ms, kept_ms) in [(5_000, 4_000), (200_000, 199_000)] {
        let mut world = World::new();
        let offset = CommitOne {
            retention_ms: Some(retention_ms),
            ..one("t", 0, 1)
        };
        world.commit_as(BY_HAND, vec![offset]);
        for record in &world.written {
            let (key, value) = record.encode().unwrap();
            let read = Record::decode(&key, value.as_deref()).unwrap();
            assert_eq!(read.as_ref(), Some(record));
        }
        world.pass(kept_ms);
        assert_eq!(world.committed(), Some(1), "{retention_ms}");
        world.pass(2_000);
        assert_eq!(world.committed(), None, "{retention_ms}");
    }
}

#[test]
fn offsets_are_forgotten_when_their_group_has_been_empty_for_long_enough() {
    let mut world = World::new();
    let mut clients = [Client::new("a")];
    world.stable(&mut clients);
    let [a] = clients;
    assert_eq!(world.commit(&a, 5), Ok(()));
    for _ in 0..20 {
        world.pass(5_000);
        assert_eq!(world.heartbeat(&a), Ok(()));
    }
    assert_eq!(world.committed(), Some(5), "it is read");
    world.leave(&a);
    world.pass(58_000);
    assert_eq!(world.committed(), Some(5));
    world.pass(4_000);
    assert_eq!(world.committed(), None);
    assert!(
        world.shard.groups().is_empty(),
        "nothing is left of the group"
    );
}

#[test]
fn what_members_read_is_not_deleted_and_what_is_gone_is() {
    let mut world = World::new();
    let mut clients = [Client::new("a")];
    world.stable(&mut clients);
    let [a] = clients;
    let by = CommitAs {
        member_id: &a.member_id,
        instance: None,
        epoch: a.generation,
        knows_epochs: true,
    };
    world.commit_as(by, vec![one("t", 0, 1), one("old", 0, 1)]);
    let connection = world.connection();
    let caller = world.caller(connection, &a);
    let named = [("t".to_owned(), 0), ("old".to_owned(), 0)];
    let turn = world.shard.delete_offsets(&caller, "g", &named);
    world.take(turn);
    let results = Ok(vec![Err(Refusal::SubscribedToTopic), Ok(())]);
    assert_eq!(
        world.reply(connection),
        Some(Reply::OffsetsDeleted(results))
    );
    assert!(world.shard.committed("g", "old", 0).is_none());
    let turn = world.shard.forget_topics(&BTreeSet::from(["t".to_owned()]));
    world.take(turn);
    assert_eq!(world.committed(), None);
}

#[test]
fn a_group_is_deleted_with_everything_it_committed_once_it_is_empty() {
    let mut world = World::new();
    let mut clients = [Client::new("a")];
    world.stable(&mut clients);
    let [a] = clients;
    world.commit(&a, 5).unwrap();
    assert_eq!(world.delete(), Err(Refusal::NonEmptyGroup));
    world.leave(&a);
    assert_eq!(world.delete(), Ok(()));
    assert_eq!(world.delete(), Err(Refusal::GroupNotFound));
    assert_eq!(world.committed(), None);
}

#[test]
fn a_commit_for_a_group_nobody_knows_says_so_as_the_version_can() {
    for (knows_epochs, refusal) in [
        (false, Refusal::IllegalGeneration),
        (true, Refusal::GroupNotFound),
    ] {
        let mut world = World::new();
        let connection = world.connection();
        let by = CommitAs {
            member_id: "m",
            instance: None,
            epoch: 3,
            knows_epochs,
        };
        let one = CommitOne {
            topic: "t".to_owned(),
            topic_id: TopicId::ZERO,
            partition: 0,
            offset: Offset(1),
            leader_epoch: LeaderEpoch(-1),
            metadata: String::new(),
            retention_ms: None,
        };
        let client = Client::new("a");
        let caller = world.caller(connection, &client);
        let turn = world.shard.commit(&caller, "g", by, vec![one]);
        assert!(turn.records.is_empty());
        world.take(turn);
        let told = Some(Reply::OffsetsCommitted(vec![Err(refusal)]));
        assert_eq!(world.reply(connection), told);
    }
}
