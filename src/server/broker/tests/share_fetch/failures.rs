//! Share partitions whose leader or coordinator dies, whose offsets are reset, or whose topic is deleted.

use klar_base::ids::{BrokerId, Offset};
use klar_protocol::ErrorCode;
use klar_protocol::messages::delete_share_group_state::{
    DeleteShareGroupStateRequest, DeleteShareGroupStateResponse, DeleteStateData, PartitionData,
};
use klar_protocol::messages::share_fetch::ShareFetchRequest;

use super::{
    ACCEPT, FetchingTestMember, ONE, REJECT, RELEASE, ShareCluster, delivered, error, partitions,
};
use crate::rig::ask;

impl ShareCluster {
    fn delete_state(&mut self) {
        let request = DeleteShareGroupStateRequest {
            group_id: "g".to_owned(),
            topics: vec![DeleteStateData {
                topic_id: self.topic,
                partitions: vec![PartitionData { partition: 0 }],
            }],
        };
        let client = self.cluster.connect(ONE);
        let response = ask!(
            self.cluster,
            client,
            DeleteShareGroupState,
            0,
            request,
            DeleteShareGroupStateResponse
        );
        assert_eq!(response.results[0].partitions[0].error_code, 0);
    }
}

#[test]
fn s2_confirmed_acknowledgements_and_delivery_counts_outlive_the_leader() {
    for brokers in [1, 3] {
        let mut shares = ShareCluster::new(brokers, &[], &[]);
        shares.produce(0, 5);
        let mut a = shares.member("a");
        assert_eq!(shares.fetch(&mut a, &[]), [(0, 4, 1)]);
        let acknowledged = [
            (0, 0, ACCEPT),
            (1, 1, RELEASE),
            (2, 2, REJECT),
            (4, 4, ACCEPT),
        ];
        assert_eq!(shares.acknowledge(&mut a, &acknowledged), ErrorCode::None);
        shares.cluster.kill(a.client.0);
        if brokers == 1 {
            shares.cluster.start(ONE);
        }
        let mut b = shares.member("b");
        shares.long_poll(&mut b, &[]);
        assert_eq!(delivered(&shares.receive(&b)), [(1, 1, 2), (3, 3, 1)]);
    }
}

#[test]
fn s2_an_acknowledgement_waits_for_the_next_coordinator() {
    let mut shares = ShareCluster::new(3, &[], &[]);
    shares.produce(0, 2);
    let mut a = shares.member("a");
    shares.fetch(&mut a, &[]);
    let coordinator = shares.coordinator(ONE);
    shares.cluster.kill(coordinator);
    assert_eq!(
        shares.acknowledge(&mut a, &[(0, 0, ACCEPT)]),
        ErrorCode::None
    );
    shares.cluster.start(coordinator);
    shares.cluster.pass_ms(5_000);
    shares.cluster.kill(a.client.0);
    let mut b = shares.member("b");
    shares.long_poll(&mut b, &[]);
    assert_eq!(delivered(&shares.receive(&b)), [(1, 1, 1)]);
}

#[test]
fn an_acknowledgement_without_a_coordinator_fails_and_is_stored_when_one_returns() {
    let mut shares = ShareCluster::new(3, &[], &[]);
    shares.produce(0, 2);
    let mut a = shares.member("a");
    shares.fetch(&mut a, &[]);
    let others: Vec<_> = (1..=3)
        .map(BrokerId)
        .filter(|id| *id != a.client.0)
        .collect();
    others.iter().for_each(|id| shares.cluster.kill(*id));
    // The second attempt names an offset below the leader's start offset, and must not be confirmed either.
    for _ in 0..2 {
        assert_eq!(
            shares.acknowledge(&mut a, &[(0, 0, ACCEPT)]),
            ErrorCode::CoordinatorNotAvailable
        );
    }
    others.iter().for_each(|id| shares.cluster.start(*id));
    shares
        .cluster
        .wait_for("the start offset is stored", |cluster| {
            let stored = (1..=3).map(|id| cluster.snapshot(BrokerId(id)).stored_share_partitions);
            let stored: Vec<_> = stored.collect();
            stored
                .iter()
                .flat_map(|list| list.iter())
                .any(|one| one.start_offset == Some(Offset(1)))
        });
}

#[test]
fn a_broker_that_no_longer_leads_names_the_new_leader() {
    let mut shares = ShareCluster::new(3, &[], &[]);
    shares.produce(0, 1);
    let mut a = shares.member("a");
    shares.fetch(&mut a, &[]);
    shares.long_poll(&mut a, &[]);
    shares.cluster.with(a.client.0, |broker, now| {
        broker.begin_controlled_shutdown(now)
    });
    let response = shares.receive(&a);
    let partition = partitions(&response)[0];
    let leader = shares.leader(other_broker(&a));
    assert_eq!(error(partition.error_code), ErrorCode::NotLeaderOrFollower);
    assert_eq!(
        (
            partition.current_leader.leader_id,
            response.node_endpoints[0].node_id
        ),
        (leader.0, leader.0)
    );
    let response = shares.acknowledge_with(&mut a, 2, &[(0, 0, ACCEPT)]);
    let partition = &response.responses[0].partitions[0];
    assert_eq!(error(partition.error_code), ErrorCode::NotLeaderOrFollower);
    assert_eq!(
        (
            partition.current_leader.leader_id,
            response.node_endpoints[0].node_id
        ),
        (leader.0, leader.0)
    );
    assert!(
        shares
            .cluster
            .snapshot(a.client.0)
            .share_partitions
            .is_empty()
    );
}

fn other_broker(member: &FetchingTestMember) -> BrokerId {
    BrokerId(member.client.0.0 % 3 + 1)
}

#[test]
fn the_next_member_sees_a_reset_although_an_old_session_is_still_open() {
    // A group that was deleted and created again may have its old state epoch.
    for (brokers, state_epoch) in [(1, 2), (3, 2), (1, 1)] {
        let mut shares = ShareCluster::new(brokers, &[], &[]);
        shares.produce(0, 5);
        let (mut a, mut b) = (shares.member("a"), shares.member("b"));
        shares.fetch(&mut a, &[]);
        assert_eq!(
            shares.acknowledge(&mut a, &[(0, 3, ACCEPT)]),
            ErrorCode::None
        );
        if state_epoch == 1 {
            shares.delete_state();
        }
        shares.initialize(state_epoch, 2);
        assert_eq!(shares.fetch(&mut b, &[]), [(2, 4, 1)]);
        assert_eq!(
            shares.acknowledge(&mut a, &[(4, 4, ACCEPT)]),
            ErrorCode::InvalidRecordState
        );
    }
}

#[test]
fn an_acknowledgement_from_before_a_reset_is_fenced() {
    let mut shares = ShareCluster::standalone();
    shares.produce(0, 5);
    let mut a = shares.member("a");
    shares.fetch(&mut a, &[]);
    shares.initialize(2, 1);
    assert_eq!(
        shares.acknowledge(&mut a, &[(0, 4, ACCEPT)]),
        ErrorCode::NotLeaderOrFollower
    );
    assert_eq!(shares.fetch(&mut a, &[]), [(1, 4, 1)]);
}

#[test]
fn a_start_offset_beyond_the_log_moves_back_to_its_end_for_good() {
    let mut shares = ShareCluster::standalone();
    shares.produce(0, 2);
    shares.initialize(2, 50);
    let mut a = shares.member("a");
    assert_eq!(shares.fetch(&mut a, &[]), []);
    shares.produce(0, 2);
    shares.cluster.kill(ONE);
    shares.cluster.start(ONE);
    let mut b = shares.member("b");
    assert_eq!(shares.fetch(&mut b, &[]), [(2, 3, 1)]);
}

#[test]
fn deleting_the_topic_ends_a_waiting_fetch_and_drops_the_locks() {
    let mut shares = ShareCluster::standalone();
    shares.produce(0, 1);
    let mut a = shares.member("a");
    shares.fetch(&mut a, &[]);
    shares.long_poll(&mut a, &[]);
    shares.cluster.delete(ONE, "t");
    assert_eq!(
        error(partitions(&shares.receive(&a))[0].error_code),
        ErrorCode::UnknownTopicOrPartition
    );
    assert_eq!(
        shares.acknowledge(&mut a, &[(0, 0, ACCEPT)]),
        ErrorCode::UnknownTopicId
    );
    assert!(shares.cluster.snapshot(ONE).share_partitions.is_empty());
}

#[test]
fn s1_a_response_leaves_out_the_records_whose_locks_ended_while_it_waited() {
    let mut shares = ShareCluster::standalone();
    shares.produce(0, 1);
    let mut a = shares.member("a");
    shares.fetch(&mut a, &[]);
    shares.produce(0, 1);
    shares.initialize(2, 0);
    let request = shares.request(&mut a, &[(0, 0, ACCEPT)]);
    let response = shares.send(&a, &request);
    let partition = partitions(&response)[0];
    assert_eq!(
        error(partition.acknowledge_error_code),
        ErrorCode::NotLeaderOrFollower
    );
    assert!(partition.acquired_records.is_empty() && partition.records.is_empty());
}

#[test]
fn a_member_that_keeps_opening_sessions_does_not_hold_up_the_others() {
    let mut shares = ShareCluster::new(3, &[], &[]);
    shares.produce(0, 1);
    let (mut a, mut restless) = (shares.member("a"), shares.member("b"));
    shares.fetch(&mut a, &[]);
    shares.produce(0, 1);
    let opening = ShareFetchRequest {
        max_wait_ms: 0,
        ..shares.request(&mut restless, &[])
    };
    shares.send(&restless, &opening);
    shares.long_poll(&mut a, &[(0, 0, ACCEPT)]);
    for _ in 0..100 {
        shares.send(&restless, &opening);
        shares.cluster.pass_ms(1);
    }
    assert!(shares.cluster.has_response(a.client));
    assert_eq!(delivered(&shares.receive(&a)), [(1, 1, 1)]);
}
