//! Offsets that transactions commit (KIP-98, KIP-447): pending until the marker, and the same for the next coordinator.

use std::collections::BTreeSet;

use klar_base::ids::ProducerEpoch;

use super::offsets::{NON_MEMBER, one};
use super::*;

const FIRST: ProducerId = ProducerId(7);
const SECOND: ProducerId = ProducerId(8);

/// A group's committed offsets, and its pending ones with their producer.
type OffsetsSummary = (Vec<(String, i32, i64)>, Vec<(i64, String, i32, i64)>);

fn summarize(shard: &GroupShard) -> OffsetsSummary {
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

impl ClassicFixture {
    /// Another coordinator that has read what lies in the log.
    pub(super) fn successor(&self) -> GroupShard {
        let mut shard = GroupShard::new(config().into());
        for logged in &self.log {
            match logged {
                LoggedEntry::Record(Some(producer), record) => {
                    shard.apply_pending(*producer, record)
                }
                LoggedEntry::Record(None, record) => shard.apply(record),
                LoggedEntry::Marker(producer, committed) => {
                    shard.end_transaction(*producer, *committed)
                }
            }
        }
        shard.activate(self.now);
        shard.check_invariants();
        shard
    }

    fn commit_in_txn(
        &mut self,
        producer: ProducerId,
        by: CommitIdentity,
        offsets: Vec<PartitionCommit>,
    ) -> Vec<Result<(), GroupError>> {
        let connection = self.connection();
        let client = Client::new("x");
        let caller = self.caller(connection, &client);
        let producer = (producer, ProducerEpoch(0));
        let turn = self
            .shard
            .commit_in_transaction(producer, &caller, "g", by, offsets);
        self.record_output(turn);
        assert_eq!(summarize(&self.successor()), summarize(&self.shard));
        match self.reply(connection) {
            Some(GroupReply::OffsetsCommitted(results)) => results,
            other => panic!("a commit is answered at once: {other:?}"),
        }
    }

    fn end(&mut self, producer: ProducerId, committed: bool) {
        self.log.push(LoggedEntry::Marker(producer, committed));
        self.shard.end_transaction(producer, committed);
        self.shard.check_invariants();
        assert_eq!(summarize(&self.successor()), summarize(&self.shard));
    }

    fn pending(&self) -> usize {
        summarize(&self.shard).1.len()
    }
}

#[test]
fn offsets_are_in_force_when_their_transaction_commits_and_never_if_it_aborts() {
    let mut fixture = ClassicFixture::new();
    fixture.commit_as(NON_MEMBER, vec![one("t", 0, 1)]);
    for (committed, expected) in [(false, 1), (true, 5)] {
        let results =
            fixture.commit_in_txn(FIRST, NON_MEMBER, vec![one("t", 0, 5), one("t", 1, 6)]);
        assert_eq!(results, [Ok(()), Ok(())]);
        assert_eq!((fixture.committed(), fixture.pending()), (Some(1), 2));
        assert!(fixture.shard.is_unstable("g", "t", 0) && !fixture.shard.is_unstable("g", "t", 2));
        // Another producer's marker has no effect.
        fixture.end(SECOND, true);
        assert_eq!((fixture.committed(), fixture.pending()), (Some(1), 2));
        fixture.end(FIRST, committed);
        assert_eq!(
            (fixture.committed(), fixture.pending()),
            (Some(expected), 0)
        );
        assert!(!fixture.shard.is_unstable("g", "t", 0));
    }
}

/// Compaction keeps the last record of each partition, so what was written last has to win.
#[test]
fn whichever_offset_was_written_last_stays() {
    let mut fixture = ClassicFixture::new();
    fixture.commit_in_txn(FIRST, NON_MEMBER, vec![one("t", 0, 5)]);
    fixture.commit_in_txn(SECOND, NON_MEMBER, vec![one("t", 0, 6)]);
    fixture.end(SECOND, true);
    fixture.end(FIRST, true);
    assert_eq!(fixture.committed(), Some(6));
    fixture.commit_in_txn(FIRST, NON_MEMBER, vec![one("t", 0, 7)]);
    fixture.commit_as(NON_MEMBER, vec![one("t", 0, 2)]);
    fixture.end(FIRST, true);
    assert_eq!(fixture.committed(), Some(2));
}

#[test]
fn a_group_stays_while_a_transaction_is_open_and_its_old_offsets_with_it() {
    let mut fixture = ClassicFixture::new();
    fixture.commit_as(NON_MEMBER, vec![one("t", 0, 1)]);
    fixture.commit_in_txn(FIRST, NON_MEMBER, vec![one("t", 0, 5)]);
    fixture.advance_ms(200_000);
    assert_eq!((fixture.committed(), fixture.pending()), (Some(1), 1));
    fixture.end(FIRST, false);
    fixture.advance_ms(2_000);
    assert!(fixture.shard.groups().is_empty());
    // One that only an open transaction knows of.
    fixture.commit_in_txn(FIRST, NON_MEMBER, vec![one("t", 0, 5)]);
    fixture.advance_ms(200_000);
    assert_eq!(fixture.pending(), 1);
    fixture.end(FIRST, false);
    fixture.advance_ms(2_000);
    assert!(fixture.shard.groups().is_empty());
}

#[test]
fn what_is_deleted_does_not_come_back_when_the_transaction_commits() {
    let by_hand: fn(&mut ClassicFixture) = |fixture| {
        let connection = fixture.connection();
        let client = Client::new("tool");
        let caller = fixture.caller(connection, &client);
        let named = [("t".to_owned(), 0)];
        let turn = fixture.shard.delete_offsets(&caller, "g", &named);
        fixture.record_output(turn);
    };
    let with_its_topic: fn(&mut ClassicFixture) = |fixture| {
        assert!(fixture.shard.topics_committed().any(|topic| topic == "t"));
        let gone = BTreeSet::from(["t".to_owned()]);
        let turn = fixture.shard.on_topics_deleted(&gone);
        fixture.record_output(turn);
    };
    let with_its_group: fn(&mut ClassicFixture) = |fixture| assert_eq!(fixture.delete(), Ok(()));
    for forget in [by_hand, with_its_topic, with_its_group] {
        for committed_before in [true, false] {
            let mut fixture = ClassicFixture::new();
            if committed_before {
                fixture.commit_as(NON_MEMBER, vec![one("t", 0, 1)]);
            }
            fixture.commit_in_txn(FIRST, NON_MEMBER, vec![one("t", 0, 5)]);
            forget(&mut fixture);
            assert_eq!((fixture.committed(), fixture.pending()), (None, 0));
            fixture.end(FIRST, true);
            assert_eq!(fixture.committed(), None);
        }
    }
}

#[test]
fn members_of_another_generation_are_refused_and_a_rebalance_is_no_hindrance() {
    let mut fixture = ClassicFixture::new();
    let mut clients = [Client::new("a")];
    fixture.stable(&mut clients);
    let [a] = clients;
    let member = CommitIdentity {
        member_id: &a.member_id,
        instance_id: None,
        epoch: a.generation,
        supports_member_epochs: true,
    };
    let mut commit = |by| fixture.commit_in_txn(FIRST, by, vec![one("t", 0, 5)])[0];
    assert_eq!(commit(member), Ok(()));
    let late = CommitIdentity {
        epoch: a.generation - 1,
        ..member
    };
    assert_eq!(commit(late), Err(GroupError::IllegalGeneration));
    let other = CommitIdentity {
        member_id: "other",
        ..member
    };
    assert_eq!(commit(other), Err(GroupError::UnknownMember));
    // Versions before KIP-447 say nothing of a member.
    assert_eq!(commit(NON_MEMBER), Ok(()));
    let mut b = Client::new("b");
    let asked = fixture.begin_join(&mut b);
    let again = fixture.ask_to_join(&a);
    let mut a = a.clone();
    fixture.joined(&mut a, again);
    fixture.joined(&mut b, asked);
    assert_eq!(fixture.state(), ClassicState::CompletingRebalance);
    let member = CommitIdentity {
        member_id: &a.member_id,
        instance_id: None,
        epoch: a.generation,
        supports_member_epochs: true,
    };
    let results = fixture.commit_in_txn(FIRST, member, vec![one("t", 0, 6)]);
    assert_eq!(results, [Ok(())]);
}

#[test]
fn a_member_of_an_unknown_group_cannot_commit() {
    for (supports_member_epochs, refusal) in [
        (false, GroupError::IllegalGeneration),
        (true, GroupError::GroupNotFound),
    ] {
        let by = CommitIdentity {
            member_id: "m",
            instance_id: None,
            epoch: 3,
            supports_member_epochs,
        };
        let results = ClassicFixture::new().commit_in_txn(FIRST, by, vec![one("t", 0, 5)]);
        assert_eq!(results, [Err(refusal)]);
    }
}
