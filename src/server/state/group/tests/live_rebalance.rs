//! Live resets that move a classic group through two rebalances. The group has `t-0` and `t-1`, and `t-0` is moved.

use klar_base::ids::{Offset, ProducerEpoch};
use klar_protocol::consumer_protocol::assigned_partitions;
use klar_protocol::encode_versioned;
use klar_protocol::messages::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, TopicPartition,
};

use super::consumers::image_with_topic;
use super::live_reset::{request, target};
use super::offsets::one;
use super::*;

const REBALANCING: Result<(), GroupError> = Err(GroupError::RebalanceInProgress);

impl ClassicFixture {
    /// A stable group of these members, which has committed offset 50 and is reset to 20.
    fn moved(clients: &mut [Client]) -> (ClassicFixture, i64) {
        let mut fixture = ClassicFixture::new();
        fixture.stable(clients);
        fixture.commit(&clients[0], 50).unwrap();
        let id = fixture.move_partition(0);
        (fixture, id)
    }

    fn move_partition(&mut self, partition: i32) -> i64 {
        let request = request(&target(partition, Some(20)), ResetMethod::Rebalance);
        let reset = (self.shard).reset_live(self.now, &image_with_topic(2), &request);
        let (applied, output) = reset.unwrap();
        self.record_output(output);
        applied.id
    }

    /// The only member rejoins and assigns itself both partitions. Returns those that it gets.
    fn rebalance_alone(&mut self, client: &mut Client) -> Vec<i32> {
        let joining = self.begin_join(client);
        self.joined(client, joining);
        self.assign_both(client)
    }

    fn assign_both(&mut self, client: &Client) -> Vec<i32> {
        let both = ConsumerProtocolAssignment {
            assigned_partitions: vec![TopicPartition {
                topic: "t".to_owned(),
                partitions: vec![0, 1],
            }],
            user_data: Some(Bytes::from_static(b"kept")),
        };
        let request = SyncGroupRequest {
            group_id: "g".to_owned(),
            generation_id: client.generation,
            member_id: client.member_id.clone(),
            assignments: vec![SyncGroupRequestAssignment {
                member_id: client.member_id.clone(),
                assignment: encode_versioned(1, |writer| both.encode(writer, 1)).unwrap(),
            }],
            ..SyncGroupRequest::default()
        };

        let connection = self.connection();
        let output = self.shard.sync(&self.caller(connection, client), &request);
        self.record_output(output);
        let Some(GroupReply::Synced(Ok(synced))) = self.reply(connection) else {
            panic!("no assignment");
        };
        assert!(synced.assignment.starts_with(&[0, 1]) && synced.assignment.ends_with(b"kept"));
        assigned_partitions(&synced.assignment).remove(0).1
    }

    fn stop_reporting(&mut self, id: i64) {
        let output = self.shard.guard_reset(self.now, ("g", id), &[]);
        self.record_output(output);
    }

    fn report_position(&mut self, id: i64, since: Time, position: i64) {
        let guarded = [GuardedPartition {
            topic: "t".to_owned(),
            partition: 0,
            sent: Some(SentSinceReset {
                since,
                position: Offset(position),
            }),
        }];
        let output = self.shard.guard_reset(self.now, ("g", id), &guarded);
        self.record_output(output);
    }
}

#[test]
fn the_first_assignment_withholds_the_partition_and_no_commit_fails_meanwhile() {
    let mut clients = [Client::new("a")];
    let (mut fixture, _) = ClassicFixture::moved(&mut clients);
    let ([mut client], [old]) = (clients.clone(), clients);
    assert_eq!(fixture.heartbeat(&client), REBALANCING);
    assert_eq!(fixture.commit(&client, 51), Ok(()));

    assert_eq!(fixture.rebalance_alone(&mut client), [1]);
    assert_eq!(fixture.heartbeat(&client), REBALANCING);
    let joining = fixture.ask_to_join(&client);
    fixture.joined(&mut client, joining);
    assert_eq!(fixture.commit(&client, 52), Ok(()));
    assert_eq!(fixture.assign_both(&client), [0, 1]);
    assert_eq!(fixture.heartbeat(&client), Ok(()));

    assert_eq!(fixture.commit(&old, 53), Ok(()));
    assert_eq!(fixture.committed(), Some(20));

    // Afterwards, Kafka's rules apply again.
    for _ in 0..4 {
        fixture.advance_ms(5_000);
        assert_eq!(fixture.heartbeat(&client), Ok(()));
    }
    assert_eq!(fixture.commit(&old, 53), Err(GroupError::IllegalGeneration));
    assert_eq!(fixture.commit(&client, 7), Ok(()));
    assert_eq!(fixture.committed(), Some(7));
    assert!(fixture.successor().groups()["g"].reset.is_none());
}

#[test]
fn an_eager_member_gets_the_partition_back_in_the_first_rebalance_unless_it_claims_it() {
    for (owned, expected) in [(&[][..], &[0, 1][..]), (&[0, 1], &[1])] {
        let (mut fixture, mut clients) = (ClassicFixture::new(), [Client::new("a")]);
        fixture.stable(&mut clients);
        let request = request(&target(0, Some(20)), ResetMethod::EagerRebalance);
        let reset = (fixture.shard).reset_live(fixture.now, &image_with_topic(2), &request);
        fixture.record_output(reset.unwrap().1);

        let [client] = &mut clients;
        client.owned = owned;
        assert_eq!(fixture.rebalance_alone(client), expected);
        assert_eq!(fixture.commit(client, 51), Ok(()));
        assert_eq!(fixture.committed(), Some(20));
    }
}

#[test]
fn a_stale_commit_of_another_partition_only_moves_it_forward() {
    let mut clients = [Client::new("a")];
    let (mut fixture, _) = ClassicFixture::moved(&mut clients);
    let [old] = clients.clone();
    fixture.rebalance_alone(&mut clients[0]);

    let identity = CommitIdentity {
        member_id: &old.member_id,
        instance_id: None,
        epoch: old.generation,
        supports_member_epochs: true,
    };
    for offset in [9, 4] {
        assert_eq!(
            fixture.commit_as(identity, vec![one("t", 1, offset)]),
            [Ok(())]
        );
        assert_eq!(
            fixture.shard.committed("g", "t", 1).unwrap().offset,
            Offset(9)
        );
    }
}

#[test]
fn a_commit_in_the_new_generation_is_held_until_it_lies_within_what_was_sent() {
    let mut clients = [Client::new("a")];
    let (mut fixture, id) = ClassicFixture::moved(&mut clients);
    let [client] = &mut clients;
    fixture.rebalance_alone(client);
    fixture.rebalance_alone(client);

    // The first commit precedes the fetch at the new offset, and the others lie outside what was sent.
    assert_eq!(fixture.commit(client, 25), Ok(()));
    fixture.advance_ms(10);
    let fetched = fixture.now;
    for late in [3, 51] {
        assert_eq!(fixture.commit(client, late), Ok(()));
    }
    fixture.report_position(id, fetched, 30);
    assert_eq!(fixture.committed(), Some(20));

    // A busy consumer is ahead of every report.
    for offset in 31..45 {
        assert_eq!(fixture.commit(client, offset), Ok(()));
    }
    fixture.report_position(id + 1, fetched, 33);
    assert_eq!(fixture.committed(), Some(20), "that is another reset");
    fixture.report_position(id, fetched, 33);
    assert_eq!(fixture.committed(), Some(44));

    assert_eq!(fixture.commit(client, 60), Ok(()));
    assert_eq!(fixture.committed(), Some(60));
}

#[test]
fn the_last_held_commit_is_written_at_the_end_unless_it_is_known_to_be_an_old_position() {
    for (offset, is_compared, expected) in [(45, false, 45), (45, true, 20), (3, false, 20)] {
        let mut clients = [Client::new("a")];
        let (mut fixture, id) = ClassicFixture::moved(&mut clients);
        let [client] = &mut clients;
        fixture.rebalance_alone(client);
        fixture.rebalance_alone(client);

        assert_eq!(fixture.commit(client, offset), Ok(()));
        if is_compared {
            fixture.report_position(id, fixture.now, 30);
        }
        fixture.advance_ms(16_000);
        assert_eq!(fixture.committed(), Some(expected), "{offset}");
    }
}

#[test]
fn a_reset_of_another_partition_neither_lifts_the_guard_nor_withholds_its_partition_again() {
    let mut clients = [Client::new("a")];
    let (mut fixture, _) = ClassicFixture::moved(&mut clients);
    let [client] = &mut clients;
    fixture.rebalance_alone(client);
    fixture.rebalance_alone(client);

    fixture.move_partition(1);
    assert_eq!(fixture.rebalance_alone(client), [0]);
    assert_eq!(fixture.rebalance_alone(client), [0, 1]);
    assert_eq!(fixture.commit(client, 51), Ok(()));
    assert_eq!(fixture.committed(), Some(20));
}

#[test]
fn a_transaction_cannot_commit_its_output_for_a_position_from_before_the_reset() {
    let mut clients = [Client::new("a")];
    let (mut fixture, _) = ClassicFixture::moved(&mut clients);
    let identity = CommitIdentity {
        member_id: &clients[0].member_id,
        instance_id: None,
        epoch: clients[0].generation,
        supports_member_epochs: true,
    };

    for (partition, expected) in [(0, Err(GroupError::IllegalGeneration)), (1, Ok(()))] {
        let caller = fixture.caller(ConnectionId(0), &clients[0]);
        let (producer, offsets) = (
            (ProducerId(7), ProducerEpoch(0)),
            vec![one("t", partition, 51)],
        );
        let output =
            (fixture.shard).commit_in_transaction(producer, &caller, "g", identity, offsets);
        assert_eq!(
            output.replies[0].1,
            GroupReply::OffsetsCommitted(vec![expected])
        );
    }
}

#[test]
fn a_member_that_still_claims_the_partition_gets_further_rebalances_but_not_for_ever() {
    let mut clients = [Client::new("a")];
    let (mut fixture, _) = ClassicFixture::moved(&mut clients);
    clients[0].owned = &[0, 1];

    let assigned = [(); 4].map(|()| fixture.rebalance_alone(&mut clients[0]).len());
    assert_eq!(assigned, [1, 1, 1, 2]);
}

#[test]
fn a_new_coordinator_finishes_the_reset() {
    for rebalances_before in 0..2 {
        let mut clients = [Client::new("a")];
        let (mut fixture, _) = ClassicFixture::moved(&mut clients);
        let [client] = &mut clients;
        for _ in 0..rebalances_before {
            fixture.rebalance_alone(client);
        }

        fixture.shard = fixture.successor();
        assert_eq!(fixture.commit(client, 51), Ok(()));
        assert_eq!(fixture.committed(), Some(20));
        fixture.advance_ms(0);
        assert_eq!(fixture.heartbeat(client), REBALANCING);
        assert_eq!(fixture.rebalance_alone(client), [1]);
        assert_eq!(fixture.rebalance_alone(client), [0, 1]);
    }
}

#[test]
fn the_others_go_on_without_a_busy_member_whose_commit_still_succeeds() {
    let mut clients = [Client::new("a"), Client::new("busy")];
    let (mut fixture, id) = ClassicFixture::moved(&mut clients);
    let [client, busy] = &mut clients;

    let joining = fixture.ask_to_join(client);
    for _ in 0..5 {
        assert_eq!(fixture.reply(joining), None);
        fixture.advance_ms(3_000);
        assert_eq!(fixture.heartbeat(busy), REBALANCING);
    }
    fixture.joined(client, joining);
    assert_eq!(fixture.assign_both(client), [1]);
    assert_eq!(fixture.rebalance_alone(client), [0, 1]);

    // Its position stays out even after the guard is lifted and the coordinator has changed.
    fixture.stop_reporting(id);
    assert_eq!(fixture.commit(client, 30), Ok(()));
    fixture.shard = fixture.successor();
    assert_eq!(fixture.heartbeat(busy), REBALANCING);
    assert_eq!(fixture.commit(busy, 51), Ok(()));
    assert_eq!(fixture.committed(), Some(30));
    let joining = fixture.ask_to_join(busy);
    let refusal = GroupReply::JoinFailed(GroupError::UnknownMember, busy.member_id.clone());
    assert_eq!(fixture.reply(joining), Some(refusal));
}

#[test]
fn the_stored_reset_keeps_its_format() {
    let frozen = include_bytes!("../../../../../tests/released/live-reset-0/record.bin");
    let (key, value) = frozen.split_at(5);
    let state = ResetRecord {
        id: 7,
        written_ms: 1_000,
        is_revoking: true,
        generation: 3,
        targets: vec![StoredTarget {
            topic_id: klar_base::ids::TopicId([1; 16]),
            target: target(0, Some(20))[0].clone(),
            stage: GuardStage::Holding,
        }],
        late_members: ["m".to_owned()].into(),
        fence_generation: 2,
        removed_members: 1,
        fence_deadlines_ms: [("app".to_owned(), 9_000)].into(),
    };
    let expected = GroupRecord::Reset {
        group: "g".to_owned(),
        state: Some(state),
    };
    assert_eq!(
        GroupRecord::decode(key, Some(value)).unwrap(),
        Some(expected)
    );
}
