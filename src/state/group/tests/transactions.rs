//! Offsets that transactions commit (KIP-98, KIP-447): pending until the marker, and the same for the next coordinator.

use std::collections::BTreeSet;

use klar_base::ids::ProducerEpoch;

use super::offsets::{BY_HAND, one};
use super::*;

const FIRST: ProducerId = ProducerId(7);
const SECOND: ProducerId = ProducerId(8);

/// What a group has committed, what transactions will commit for it: producer, topic, partition, offset.
type Seen = (Vec<(String, i32, i64)>, Vec<(i64, String, i32, i64)>);

fn seen(shard: &Shard) -> Seen {
    let group = shard.groups().get("g");
    let committed = group.into_iter().flat_map(|group| group.offsets().iter());
    let pending = group.into_iter().flat_map(|group| group.pending().iter());
    (
        committed
            .map(|(topic, partition, at)| (topic.to_owned(), partition, at.offset.0))
            .collect(),
        pending
            .map(|(id, topic, partition, at)| (id.0, topic.to_owned(), partition, at.offset.0))
            .collect(),
    )
}

impl World {
    /// Another coordinator that has read what lies in the log.
    fn successor(&self) -> Shard {
        let mut shard = Shard::new(config().into());
        for logged in &self.log {
            match logged {
                Logged::Record(Some(producer), record) => shard.apply_pending(*producer, record),
                Logged::Record(None, record) => shard.apply(record),
                Logged::Marker(producer, committed) => shard.end_transaction(*producer, *committed),
            }
        }
        shard.begin(self.now);
        shard.check();
        shard
    }

    fn commit_later(
        &mut self,
        producer: ProducerId,
        by: CommitAs,
        offsets: Vec<CommitOne>,
    ) -> Vec<Result<(), Refusal>> {
        let connection = self.connection();
        let client = Client::new("x");
        let caller = self.caller(connection, &client);
        let producer = (producer, ProducerEpoch(0));
        let turn = self
            .shard
            .commit_in_transaction(producer, &caller, "g", by, offsets);
        self.take(turn);
        assert_eq!(seen(&self.successor()), seen(&self.shard));
        match self.reply(connection) {
            Some(Reply::OffsetsCommitted(results)) => results,
            other => panic!("a commit is answered at once: {other:?}"),
        }
    }

    fn end(&mut self, producer: ProducerId, committed: bool) {
        self.log.push(Logged::Marker(producer, committed));
        self.shard.end_transaction(producer, committed);
        self.shard.check();
        assert_eq!(seen(&self.successor()), seen(&self.shard));
    }

    fn pending(&self) -> usize {
        seen(&self.shard).1.len()
    }
}

#[test]
fn offsets_are_in_force_when_their_transaction_commits_and_never_if_it_aborts() {
    let mut world = World::new();
    world.commit_as(BY_HAND, vec![one("t", 0, 1)]);
    for (committed, expected) in [(false, 1), (true, 5)] {
        let results = world.commit_later(FIRST, BY_HAND, vec![one("t", 0, 5), one("t", 1, 6)]);
        assert_eq!(results, [Ok(()), Ok(())]);
        assert_eq!((world.committed(), world.pending()), (Some(1), 2));
        assert!(world.shard.is_unstable("g", "t", 0) && !world.shard.is_unstable("g", "t", 2));
        // Another producer's marker is none of its business.
        world.end(SECOND, true);
        assert_eq!((world.committed(), world.pending()), (Some(1), 2));
        world.end(FIRST, committed);
        assert_eq!((world.committed(), world.pending()), (Some(expected), 0));
        assert!(!world.shard.is_unstable("g", "t", 0));
    }
}

/// Compaction keeps the last record of each partition, so what was written last has to win.
#[test]
fn whichever_offset_was_written_last_stays() {
    let mut world = World::new();
    world.commit_later(FIRST, BY_HAND, vec![one("t", 0, 5)]);
    world.commit_later(SECOND, BY_HAND, vec![one("t", 0, 6)]);
    world.end(SECOND, true);
    world.end(FIRST, true);
    assert_eq!(world.committed(), Some(6));
    world.commit_later(FIRST, BY_HAND, vec![one("t", 0, 7)]);
    world.commit_as(BY_HAND, vec![one("t", 0, 2)]);
    world.end(FIRST, true);
    assert_eq!(world.committed(), Some(2));
}

#[test]
fn a_group_stays_while_a_transaction_is_open_and_its_old_offsets_with_it() {
    let mut world = World::new();
    world.commit_as(BY_HAND, vec![one("t", 0, 1)]);
    world.commit_later(FIRST, BY_HAND, vec![one("t", 0, 5)]);
    world.pass(200_000);
    assert_eq!((world.committed(), world.pending()), (Some(1), 1));
    world.end(FIRST, false);
    world.pass(2_000);
    assert!(world.shard.groups().is_empty());
    // One that only an open transaction knows of.
    world.commit_later(FIRST, BY_HAND, vec![one("t", 0, 5)]);
    world.pass(200_000);
    assert_eq!(world.pending(), 1);
    world.end(FIRST, false);
    world.pass(2_000);
    assert!(world.shard.groups().is_empty());
}

#[test]
fn what_is_deleted_does_not_come_back_when_the_transaction_commits() {
    let by_hand: fn(&mut World) = |world| {
        let connection = world.connection();
        let client = Client::new("tool");
        let caller = world.caller(connection, &client);
        let named = [("t".to_owned(), 0)];
        let turn = world.shard.delete_offsets(&caller, "g", &named);
        world.take(turn);
    };
    let with_its_topic: fn(&mut World) = |world| {
        assert!(world.shard.topics_committed().any(|topic| topic == "t"));
        let gone = BTreeSet::from(["t".to_owned()]);
        let turn = world.shard.forget_topics(&gone);
        world.take(turn);
    };
    let with_its_group: fn(&mut World) = |world| assert_eq!(world.delete(), Ok(()));
    for forget in [by_hand, with_its_topic, with_its_group] {
        for committed_before in [true, false] {
            let mut world = World::new();
            if committed_before {
                world.commit_as(BY_HAND, vec![one("t", 0, 1)]);
            }
            world.commit_later(FIRST, BY_HAND, vec![one("t", 0, 5)]);
            forget(&mut world);
            assert_eq!((world.committed(), world.pending()), (None, 0));
            world.end(FIRST, true);
            assert_eq!(world.committed(), None);
        }
    }
}

#[test]
fn members_of_another_generation_are_refused_and_a_rebalance_is_no_hindrance() {
    let mut world = World::new();
    let mut clients = [Client::new("a")];
    world.stable(&mut clients);
    let [a] = clients;
    let member = CommitAs {
        member_id: &a.member_id,
        instance: None,
        epoch: a.generation,
        knows_epochs: true,
    };
    let mut commit = |by| world.commit_later(FIRST, by, vec![one("t", 0, 5)])[0];
    assert_eq!(commit(member), Ok(()));
    let late = CommitAs {
        epoch: a.generation - 1,
        ..member
    };
    assert_eq!(commit(late), Err(Refusal::IllegalGeneration));
    let other = CommitAs {
        member_id: "other",
        ..member
    };
    assert_eq!(commit(other), Err(Refusal::UnknownMember));
    // Versions before KIP-447 say nothing of a member.
    assert_eq!(commit(BY_HAND), Ok(()));
    let mut b = Client::new("b");
    let asked = world.begin_join(&mut b);
    let again = world.ask_to_join(&a);
    let mut a = a.clone();
    world.joined(&mut a, again);
    world.joined(&mut b, asked);
    assert_eq!(world.state(), ClassicState::CompletingRebalance);
    let member = CommitAs {
        member_id: &a.member_id,
        instance: None,
        epoch: a.generation,
        knows_epochs: true,
    };
    let results = world.commit_later(FIRST, member, vec![one("t", 0, 6)]);
    assert_eq!(results, [Ok(())]);
}

#[test]
fn nobody_is_a_member_of_a_group_that_is_not_there() {
    for (knows_epochs, refusal) in [
        (false, Refusal::IllegalGeneration),
        (true, Refusal::GroupNotFound),
    ] {
        let by = CommitAs {
            member_id: "m",
            instance: None,
            epoch: 3,
            knows_epochs,
        };
        let results = World::new().commit_later(FIRST, by, vec![one("t", 0, 5)]);
        assert_eq!(results, [Err(refusal)]);
    }
}
