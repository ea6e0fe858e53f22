//! The share coordinator as brokers use it: what it stores, when it responds, and what survives.

use klar_base::ids::{BrokerId, TopicId};
use klar_model::{Durability, SHARE_STATE_TOPIC};
use klar_protocol::messages::delete_share_group_state::{
    self as delete, DeleteShareGroupStateRequest,
};
use klar_protocol::messages::find_coordinator::FindCoordinatorResponse;
use klar_protocol::messages::read_share_group_state::{
    self as read, ReadShareGroupStateRequest, ReadShareGroupStateResponse,
};
use klar_protocol::messages::write_share_group_state::{
    self as write, WriteShareGroupStateRequest, WriteShareGroupStateResponse,
};
use klar_protocol::{ApiKey, ErrorCode};

use crate::cluster::TestCluster;
use crate::rig::{TestBroker, ask};
use crate::share_groups::{
    FEW_PARTITIONS, cluster_heartbeat, coordinator, find_request, heartbeat, request, share_broker,
    snapshot,
};

const ACKNOWLEDGED: i8 = 2;

/// A write for partition 0 that accepts one offset.
fn write_request(topic_id: TopicId, leader_epoch: i32, offset: i64) -> WriteShareGroupStateRequest {
    let partition = write::PartitionData {
        leader_epoch,
        start_offset: 1,
        state_batches: vec![write::StateBatch {
            first_offset: offset,
            last_offset: offset,
            delivery_state: ACKNOWLEDGED,
            delivery_count: 1,
        }],
        ..write::PartitionData::default()
    };
    WriteShareGroupStateRequest {
        group_id: "g".to_owned(),
        topics: vec![write::WriteStateData {
            topic_id,
            partitions: vec![partition],
        }],
    }
}

fn read_request(topic_id: TopicId, leader_epoch: i32) -> ReadShareGroupStateRequest {
    let partition = read::PartitionData {
        partition: 0,
        leader_epoch,
    };
    ReadShareGroupStateRequest {
        group_id: "g".to_owned(),
        topics: vec![read::ReadStateData {
            topic_id,
            partitions: vec![partition],
        }],
    }
}

/// The error code, the start offset and the ranges of the batches.
fn read_outcome(response: &ReadShareGroupStateResponse) -> (i16, i64, Vec<(i64, i64)>) {
    let result = &response.results[0].partitions[0];
    let batches = result.state_batches.iter();
    let ranges = batches.map(|batch| (batch.first_offset, batch.last_offset));
    (result.error_code, result.start_offset, ranges.collect())
}

fn accept(rig: &mut TestBroker, topic: TopicId, leader_epoch: i32, offset: i64) -> i16 {
    let request = write_request(topic, leader_epoch, offset);
    let response = request!(
        rig,
        WriteShareGroupState,
        1,
        request,
        WriteShareGroupStateResponse
    );
    response.results[0].partitions[0].error_code
}

fn read_state(rig: &mut TestBroker, topic: TopicId, epoch: i32) -> (i16, i64, Vec<(i64, i64)>) {
    let request = read_request(topic, epoch);
    read_outcome(&request!(
        rig,
        ReadShareGroupState,
        0,
        request,
        ReadShareGroupStateResponse
    ))
}

#[test]
fn s2_writes_survive_compaction_and_a_restart_and_earlier_leaders_stay_fenced() {
    let (mut rig, topic) = share_broker(Durability::Os, &[]);
    heartbeat(&mut rig, "a", 0);
    assert_eq!(read_state(&mut rig, topic, 3), (0, -1, vec![]));
    for offset in [2, 5, 3] {
        assert_eq!(accept(&mut rig, topic, 3, offset), 0);
    }
    assert_eq!(
        accept(&mut rig, topic, 3, i64::MAX),
        ErrorCode::InvalidRequest.code()
    );
    rig.broker
        .request_compaction(rig.now, Some(SHARE_STATE_TOPIC))
        .unwrap();
    rig.execute_effects();
    rig.pass_ms(2_000);
    assert!(rig.compacted[0].1 > 0, "{:?}", rig.compacted);

    let mut rig = rig.restart(false);
    rig.pass_ms(1);
    assert_eq!(
        accept(&mut rig, topic, 2, 9),
        ErrorCode::FencedLeaderEpoch.code()
    );
    // The new group coordinator confirms the state, and must not reset it.
    heartbeat(&mut rig, "a", 2);
    assert_eq!(read_state(&mut rig, topic, 3), (0, 1, vec![(2, 3), (5, 5)]));
    assert_eq!(
        snapshot(&mut rig).stored_share_partitions[0].ranges.len(),
        2
    );

    rig.delete("jobs");
    rig.pass_ms(1);
    assert!(snapshot(&mut rig).stored_share_partitions.is_empty());
    assert_eq!(
        read_state(&mut rig, topic, 3).0,
        ErrorCode::InvalidRequest.code()
    );
    assert_eq!(heartbeat(&mut rig, "a", 3), (0, 4, Some(vec![])));
}

#[test]
fn s2_a_write_is_confirmed_only_once_it_is_committed() {
    let (mut rig, topic) = share_broker(Durability::Batch, &[]);
    heartbeat(&mut rig, "a", 0);
    rig.auto_flush = false;
    let (connection, api) = (rig.connect(), ApiKey::WriteShareGroupState);
    let request = write_request(topic, 0, 2);
    rig.send(connection, api, 1, |w| request.encode(w, 1).unwrap());
    assert!(rig.outcome(connection).is_none());
    rig.pass_ms(5_000);
    let response = WriteShareGroupStateResponse::decode(&mut rig.body(connection, api, 1), 1);
    let code = response.unwrap().results[0].partitions[0].error_code;
    assert_eq!(code, ErrorCode::CoordinatorNotAvailable.code());
}

#[test]
fn state_that_is_lost_while_the_group_coordinator_runs_is_created_again() {
    let (mut rig, topic_id) = share_broker(Durability::Os, &[]);
    heartbeat(&mut rig, "a", 0);
    assert_eq!(heartbeat(&mut rig, "a", 2).2, Some(vec![0, 1]));
    let deletion = DeleteShareGroupStateRequest {
        group_id: "g".to_owned(),
        topics: vec![delete::DeleteStateData {
            topic_id,
            partitions: vec![delete::PartitionData { partition: 0 }],
        }],
    };
    request!(
        rig,
        DeleteShareGroupState,
        0,
        deletion,
        delete::DeleteShareGroupStateResponse
    );
    assert_eq!(
        read_state(&mut rig, topic_id, 0).0,
        ErrorCode::InvalidRequest.code()
    );
    rig.pass_ms(15_000);
    heartbeat(&mut rig, "a", 3);
    assert_eq!(read_state(&mut rig, topic_id, 0), (0, 0, Vec::new()));
}

#[test]
fn after_a_power_loss_every_assigned_partition_has_state_again() {
    let mut lost_states = 0;
    for seed in 0..30 {
        let (mut rig, topic) = share_broker(Durability::Os, &[]);
        rig.pass_ms(2_000);
        heartbeat(&mut rig, "a", 0);
        assert_eq!(heartbeat(&mut rig, "a", 2).2, Some(vec![0, 1]));
        rig.disk.lose_power(seed);
        let mut rig = rig.restart(false);
        rig.pass_ms(1);
        let before = snapshot(&mut rig);
        let mut members = before.share_groups.iter().flat_map(|group| &group.members);
        let is_assigned = members.any(|member| !member.assigned.is_empty());
        lost_states += u32::from(is_assigned && before.stored_share_partitions.len() < 2);
        heartbeat(&mut rig, "a", 0);
        rig.pass_ms(100);
        assert_eq!(
            heartbeat(&mut rig, "a", 0).2,
            Some(vec![0, 1]),
            "seed {seed}"
        );
        assert_eq!(read_state(&mut rig, topic, 0).0, 0, "seed {seed}");
    }
    assert!(lost_states > 0, "no seed lost only the state");
}

#[test]
fn a_share_key_needs_version_6_and_all_its_parts() {
    let (mut rig, topic) = share_broker(Durability::Os, &[]);
    let key = format!("g:{topic}:0");
    for (key, version, code) in [(&*key, 6, 0), (&*key, 5, 42), ("g", 6, 42)] {
        let find = find_request(2, key);
        let found = request!(rig, FindCoordinator, version, find, FindCoordinatorResponse);
        assert_eq!(found.coordinators[0].error_code, code, "{key} v{version}");
    }
}

#[test]
fn s2_a_confirmed_write_survives_the_death_of_its_coordinator() {
    let mut cluster = TestCluster::with_settings(FEW_PARTITIONS);
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "jobs", 3);
    let mut epoch = 0;
    cluster.wait_for("an assignment", |cluster| {
        let (_, next, assigned) = cluster_heartbeat(cluster, epoch);
        epoch = next;
        assigned == Some(vec![0])
    });
    let topic = cluster.metadata(BrokerId(1), "jobs").topics[0].topic_id;
    let key = format!("g:{topic}:0");
    let first = coordinator(&mut cluster, 2, &key);
    for (at, code) in [
        (BrokerId(first.0 % 3 + 1), ErrorCode::NotCoordinator),
        (first, ErrorCode::None),
    ] {
        let (client, request) = (cluster.connect(at), write_request(topic, 0, 4));
        let written = ask!(
            cluster,
            client,
            WriteShareGroupState,
            1,
            request,
            WriteShareGroupStateResponse
        );
        assert_eq!(written.results[0].partitions[0].error_code, code.code());
    }
    cluster.kill(first);
    let second = coordinator(&mut cluster, 2, &key);
    let (client, request) = (cluster.connect(second), read_request(topic, 1));
    let response = ask!(
        cluster,
        client,
        ReadShareGroupState,
        0,
        request,
        ReadShareGroupStateResponse
    );
    assert_eq!(read_outcome(&response), (0, 1, vec![(4, 4)]));
}
