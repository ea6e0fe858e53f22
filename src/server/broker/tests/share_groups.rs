//! Share groups at their group coordinator: membership, the initialization of partitions, and the admin APIs.

use std::sync::Arc;

use klar_base::ids::{BrokerId, ConnectionId, TopicId};
use klar_inject::MessageStruct;
use klar_model::AclOperation::Read;
use klar_model::AclResourceType::Group;
use klar_model::{Durability, EventKind, SHARE_STATE_TOPIC, SnapshotFocus};
use klar_protocol::ErrorCode;
use klar_protocol::apis::{APIS, ApiSpec};
use klar_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic, AlterShareGroupOffsetsResponse,
};
use klar_protocol::messages::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use klar_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
    DeleteShareGroupOffsetsResponse,
};
use klar_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse,
};
use klar_protocol::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use klar_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use klar_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use klar_protocol::messages::offset_commit::OffsetCommitResponse;
use klar_protocol::messages::share_group_describe::{
    DescribedGroup, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use klar_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};

use crate::acls::allow;
use crate::cluster::TestCluster;
use crate::rig::{TestBroker, ask};
use crate::samples::SHAPES;

pub const FEW_PARTITIONS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "2"),
    ("share.coordinator.state.topic.num.partitions", "3"),
];

/// Sends a request to a single broker on a new connection.
macro_rules! request {
    ($rig:expr, $api:ident, $version:expr, $request:expr, $response:ty) => {{
        let connection = $rig.connect();
        ask!($rig, connection, $api, $version, $request, $response)
    }};
}
pub(crate) use request;

pub fn find_request(key_type: i8, key: &str) -> FindCoordinatorRequest {
    FindCoordinatorRequest {
        key_type,
        coordinator_keys: vec![key.to_owned()],
        ..FindCoordinatorRequest::default()
    }
}

/// A broker with a group coordinator and the topic `jobs`, which has two partitions.
pub fn share_broker(durability: Durability, settings: &[(&str, &str)]) -> (TestBroker, TopicId) {
    let mut rig = TestBroker::with(durability, &[FEW_PARTITIONS, settings].concat());
    let topic = rig.create("jobs", 2, &[]);
    let find = find_request(0, "g");
    let found = request!(rig, FindCoordinator, 6, find, FindCoordinatorResponse);
    assert_eq!(found.coordinators[0].error_code, 0);
    (rig, topic)
}

pub fn heartbeat_request(member: &str, epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: member.to_owned(),
        member_epoch: epoch,
        rack_id: None,
        subscribed_topic_names: (epoch == 0).then(|| vec!["jobs".to_owned()]),
    }
}

/// The error code, the member epoch and the assigned partitions.
type HeartbeatOutcome = (i16, i32, Option<Vec<i32>>);

fn heartbeat_outcome(response: ShareGroupHeartbeatResponse) -> HeartbeatOutcome {
    let partitions = response.assignment.map(|assignment| {
        let topics = assignment.topic_partitions.into_iter();
        topics.flat_map(|topic| topic.partitions).collect()
    });
    (response.error_code, response.member_epoch, partitions)
}

pub fn heartbeat(rig: &mut TestBroker, member: &str, epoch: i32) -> HeartbeatOutcome {
    let request = heartbeat_request(member, epoch);
    let response = request!(
        rig,
        ShareGroupHeartbeat,
        1,
        request,
        ShareGroupHeartbeatResponse
    );
    heartbeat_outcome(response)
}

fn alter_request(offsets: &[(i32, i64)]) -> AlterShareGroupOffsetsRequest {
    let partition = |&(partition_index, start_offset)| AlterShareGroupOffsetsRequestPartition {
        partition_index,
        start_offset,
    };
    AlterShareGroupOffsetsRequest {
        group_id: "g".to_owned(),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: "jobs".to_owned(),
            partitions: offsets.iter().map(partition).collect(),
        }],
    }
}

/// The top-level error code, followed by those of the partitions.
fn alter_codes(response: &AlterShareGroupOffsetsResponse) -> Vec<i16> {
    let partitions = response.responses.iter().flat_map(|t| &t.partitions);
    let codes = partitions.map(|partition| partition.error_code);
    [response.error_code].into_iter().chain(codes).collect()
}

fn alter(rig: &mut TestBroker, offsets: &[(i32, i64)]) -> Vec<i16> {
    let request = alter_request(offsets);
    let response = request!(
        rig,
        AlterShareGroupOffsets,
        0,
        request,
        AlterShareGroupOffsetsResponse
    );
    alter_codes(&response)
}

fn describe_offsets_request() -> DescribeShareGroupOffsetsRequest {
    DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: "g".to_owned(),
            topics: None,
        }],
    }
}

/// The start offset and the lag of each partition.
fn offsets_and_lags(response: &DescribeShareGroupOffsetsResponse) -> Vec<(i64, i64)> {
    assert_eq!(response.groups[0].error_code, 0, "{response:?}");
    let partitions = response.groups[0].topics.iter().flat_map(|t| &t.partitions);
    let partitions = partitions.inspect(|one| assert_eq!(one.error_code, 0, "{response:?}"));
    partitions.map(|one| (one.start_offset, one.lag)).collect()
}

fn offsets(rig: &mut TestBroker) -> Vec<(i64, i64)> {
    let request = describe_offsets_request();
    let response = request!(
        rig,
        DescribeShareGroupOffsets,
        1,
        request,
        DescribeShareGroupOffsetsResponse
    );
    offsets_and_lags(&response)
}

/// The top-level error code, followed by those of the topics.
fn delete_offsets(rig: &mut TestBroker, topics: &[&str]) -> Vec<i16> {
    let topic = |name: &&str| DeleteShareGroupOffsetsRequestTopic {
        topic_name: (*name).to_owned(),
    };
    let request = DeleteShareGroupOffsetsRequest {
        group_id: "g".to_owned(),
        topics: topics.iter().map(topic).collect(),
    };
    let response = request!(
        rig,
        DeleteShareGroupOffsets,
        0,
        request,
        DeleteShareGroupOffsetsResponse
    );
    let codes = response.responses.iter().map(|topic| topic.error_code);
    [response.error_code].into_iter().chain(codes).collect()
}

fn delete_group(rig: &mut TestBroker) -> i16 {
    let request = DeleteGroupsRequest {
        groups_names: vec!["g".to_owned()],
    };
    request!(rig, DeleteGroups, 2, request, DeleteGroupsResponse).results[0].error_code
}

pub fn snapshot(rig: &mut TestBroker) -> klar_broker::BrokerStateSnapshot {
    rig.broker
        .build_snapshot(rig.now, &SnapshotFocus::default())
}

/// The state epoch of each stored partition.
fn stored_epochs(rig: &mut TestBroker) -> Vec<i32> {
    let stored = snapshot(rig).stored_share_partitions;
    stored.iter().map(|one| one.state_epoch).collect()
}

#[test]
fn members_get_partitions_once_they_are_initialized_and_keep_them_over_a_restart() {
    for durability in [Durability::Os, Durability::Batch] {
        let (mut rig, _) = share_broker(durability, &[]);
        assert_eq!(heartbeat(&mut rig, "a", 0), (0, 2, Some(vec![])));
        assert_eq!(heartbeat(&mut rig, "a", 2), (0, 3, Some(vec![0, 1])));
        assert_eq!(heartbeat(&mut rig, "a", 3), (0, 3, None));
        assert_eq!(heartbeat(&mut rig, "b", 0), (0, 4, Some(vec![1])));
        let before = snapshot(&mut rig);
        assert!(before.groups.is_empty());
        assert!(before.topics.iter().any(|t| t.name == SHARE_STATE_TOPIC));
        let group = &before.share_groups[0];
        assert_eq!((&*group.state, group.members.len()), ("Stable", 2));
        assert_eq!(group.settings.as_ref().unwrap().lock_duration_ms, 30_000);

        let mut rig = rig.restart(false);
        rig.pass_ms(1);
        let after = snapshot(&mut rig);
        assert_eq!(after.share_groups, before.share_groups);
        assert_eq!(
            after.stored_share_partitions,
            before.stored_share_partitions
        );
        assert_eq!(after.stored_share_partitions.len(), 2);
        assert_eq!(heartbeat(&mut rig, "a", 3), (0, 4, Some(vec![0])));
    }
}

#[test]
fn a_silent_member_is_removed_and_the_empty_group_stays() {
    let (mut rig, _) = share_broker(Durability::Os, &[("group.share.max.size", "2")]);
    heartbeat(&mut rig, "a", 0);
    assert_eq!(heartbeat(&mut rig, "b", 0).1, 3);
    let full = ErrorCode::GroupMaxSizeReached.code();
    assert_eq!(heartbeat(&mut rig, "c", 0).0, full);
    assert_eq!(
        heartbeat(&mut rig, "b", 9).0,
        ErrorCode::FencedMemberEpoch.code()
    );
    rig.pass_ms(44_000);
    assert_eq!(heartbeat(&mut rig, "b", 3), (0, 3, None));
    rig.pass_ms(1_000);
    assert_eq!(
        heartbeat(&mut rig, "a", 2).0,
        ErrorCode::UnknownMemberId.code()
    );
    assert_eq!(heartbeat(&mut rig, "b", 3), (0, 4, Some(vec![0, 1])));
    assert_eq!(heartbeat(&mut rig, "b", -1), (0, -1, None));
    let changes = rig.events.iter().filter_map(|event| match event {
        EventKind::GroupChanged { to, members, .. } => Some((to.as_str(), *members)),
        _ => None,
    });
    let expected = [("Stable", 1), ("Stable", 2), ("Stable", 1), ("Empty", 0)];
    assert_eq!(changes.collect::<Vec<_>>(), expected);
    // Other groups without members or offsets expire after ten minutes.
    rig.pass_ms(601_000);
    assert_eq!(snapshot(&mut rig).share_groups[0].state, "Empty");
}

#[test]
fn offsets_are_reset_described_and_deleted_only_while_the_group_is_empty() {
    let (mut rig, _) = share_broker(Durability::Batch, &[]);
    rig.produce("jobs", 0, &["a", "b", "c"]);
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    let (not_found, non_empty) = (ErrorCode::GroupIdNotFound, ErrorCode::NonEmptyGroup);
    assert_eq!(delete_offsets(&mut rig, &["jobs"]), [not_found.code()]);
    assert_eq!(
        alter(&mut rig, &[(0, 2), (1, 0), (2, 0)]),
        [0, 0, 0, unknown]
    );
    assert_eq!(offsets(&mut rig), [(2, 1), (0, 0)]);
    assert_eq!(alter(&mut rig, &[(0, 1)]), [0, 0]);
    assert_eq!(stored_epochs(&mut rig), [2, 1]);

    assert_eq!(heartbeat(&mut rig, "a", 0), (0, 2, Some(vec![0, 1])));
    assert_eq!(offsets(&mut rig), [(1, 2), (0, 0)]);
    assert_eq!(alter(&mut rig, &[(0, 0)]), [non_empty.code()]);
    assert_eq!(delete_offsets(&mut rig, &["jobs"]), [non_empty.code()]);
    assert_eq!(delete_group(&mut rig), non_empty.code());
    heartbeat(&mut rig, "a", -1);

    assert_eq!(delete_offsets(&mut rig, &["jobs", "no"]), [0, 0, unknown]);
    assert_eq!(delete_offsets(&mut rig, &["jobs"]), [0, unknown]);
    assert_eq!(
        (offsets(&mut rig), stored_epochs(&mut rig)),
        (vec![], vec![])
    );
    heartbeat(&mut rig, "a", 0);
    assert_eq!(offsets(&mut rig), [(-1, -1), (-1, -1)]);
    let epochs = stored_epochs(&mut rig);
    assert!(epochs[0] > 2 && epochs[1] > 1, "old leaders are fenced");

    heartbeat(&mut rig, "a", -1);
    assert_eq!(delete_group(&mut rig), 0);
    let mut rig = rig.restart(false);
    rig.pass_ms(1);
    let after = snapshot(&mut rig);
    assert!(after.share_groups.is_empty() && after.groups.is_empty());
    assert!(after.stored_share_partitions.is_empty());
    assert_eq!(delete_group(&mut rig), not_found.code());
}

/// Asks a running broker for a coordinator, until it names one that runs.
pub fn coordinator(cluster: &mut TestCluster, key_type: i8, key: &str) -> BrokerId {
    let mut found = BrokerId(-1);
    cluster.wait_for("a coordinator", |cluster| {
        let at = (1..=3).map(BrokerId).find(|id| cluster.is_up(*id)).unwrap();
        let (client, request) = (cluster.connect(at), find_request(key_type, key));
        let response = ask!(
            cluster,
            client,
            FindCoordinator,
            6,
            request,
            FindCoordinatorResponse
        );
        found = BrokerId(response.coordinators[0].node_id);
        cluster.is_up(found)
    });
    found
}

pub fn cluster_heartbeat(cluster: &mut TestCluster, epoch: i32) -> HeartbeatOutcome {
    let mut outcome = (0, 0, None);
    cluster.wait_for("a heartbeat", |cluster| {
        let at = coordinator(cluster, 0, "g");
        let (client, request) = (cluster.connect(at), heartbeat_request("a", epoch));
        let response = ask!(
            cluster,
            client,
            ShareGroupHeartbeat,
            1,
            request,
            ShareGroupHeartbeatResponse
        );
        outcome = heartbeat_outcome(response);
        outcome.0 == 0
    });
    outcome
}

#[test]
fn a_group_and_its_offsets_survive_the_death_of_any_broker() {
    for victim in (1..=3).map(BrokerId) {
        let mut cluster = TestCluster::with_settings(FEW_PARTITIONS);
        cluster.wait_until_all_live();
        cluster.create(BrokerId(1), "jobs", 3);
        cluster.pass_ms(500);
        let leader = cluster.leader(BrokerId(1), "jobs").unwrap();
        assert_eq!(cluster.produce(leader, "jobs", &["a", "b", "c"]), (0, 0));
        let at = coordinator(&mut cluster, 0, "g");
        let (client, request) = (cluster.connect(at), alter_request(&[(0, 1)]));
        let altered = ask!(
            cluster,
            client,
            AlterShareGroupOffsets,
            0,
            request,
            AlterShareGroupOffsetsResponse
        );
        assert_eq!(alter_codes(&altered), [0, 0]);
        assert_eq!(cluster_heartbeat(&mut cluster, 0), (0, 2, Some(vec![0])));

        cluster.kill(victim);
        cluster.pass_ms(5_000);
        assert_eq!(cluster_heartbeat(&mut cluster, 2), (0, 2, None));
        let at = coordinator(&mut cluster, 0, "g");
        let (client, request) = (cluster.connect(at), describe_offsets_request());
        let described = ask!(
            cluster,
            client,
            DescribeShareGroupOffsets,
            1,
            request,
            DescribeShareGroupOffsetsResponse
        );
        assert_eq!(offsets_and_lags(&described), [(1, 2)], "{victim}");
    }
}

#[test]
fn a_reset_waits_for_a_share_coordinator_that_is_being_replaced() {
    let mut cluster = TestCluster::with_settings(FEW_PARTITIONS);
    cluster.wait_until_all_live();
    let at = coordinator(&mut cluster, 0, "g");
    // The id of a topic decides its share coordinator, which must be another broker than the group's.
    let victim = loop {
        cluster.create(at, "jobs", 3);
        cluster.pass_ms(500);
        let topic = cluster.metadata(at, "jobs").topics[0].topic_id;
        match coordinator(&mut cluster, 2, &format!("g:{topic}:0")) {
            same if same == at => cluster.delete(at, "jobs"),
            other => break other,
        }
    };
    cluster.pass_ms(500);
    cluster.kill(victim);
    let (client, request) = (cluster.connect(at), alter_request(&[(0, 7)]));
    let altered = ask!(
        cluster,
        client,
        AlterShareGroupOffsets,
        0,
        request,
        AlterShareGroupOffsetsResponse
    );
    assert_eq!(alter_codes(&altered), [0, 0]);
}

fn describe(rig: &mut TestBroker, connection: ConnectionId) -> DescribedGroup {
    let request = ShareGroupDescribeRequest {
        group_ids: vec!["g".to_owned()],
        include_authorized_operations: false,
    };
    let mut response = ask!(
        rig,
        connection,
        ShareGroupDescribe,
        1,
        request,
        ShareGroupDescribeResponse
    );
    response.groups.remove(0)
}

#[test]
fn a_group_id_belongs_to_one_type_of_group_at_a_time() {
    let (mut rig, _) = share_broker(Durability::Os, &[]);
    rig.create("orders", 1, &[]);
    let (connection, not_found) = (rig.connect(), ErrorCode::GroupIdNotFound.code());
    let commit = |rig: &mut TestBroker| {
        let request = crate::groups::commit_request(1, "", -1);
        let response = request!(rig, OffsetCommit, 8, request, OffsetCommitResponse);
        response.topics[0].partitions[0].error_code
    };
    assert_eq!(commit(&mut rig), 0);
    assert_eq!(heartbeat(&mut rig, "a", 0).0, not_found);
    assert_eq!(alter(&mut rig, &[(0, 0)]), [not_found]);
    let message = describe(&mut rig, connection).error_message;
    assert_eq!(message.unwrap(), "Group g is not a share group.");
    assert_eq!(delete_group(&mut rig), 0);

    heartbeat(&mut rig, "a", 0);
    let mut rig = rig.restart(false);
    rig.pass_ms(1);
    heartbeat(&mut rig, "a", 2);
    assert_eq!(commit(&mut rig), not_found);
    let join = JoinGroupRequest {
        group_id: "g".to_owned(),
        session_timeout_ms: 10_000,
        ..JoinGroupRequest::default()
    };
    let joined = request!(rig, JoinGroup, 9, join, JoinGroupResponse);
    assert_eq!(
        joined.error_code,
        ErrorCode::InconsistentGroupProtocol.code()
    );
    let listed = request!(
        rig,
        ListGroups,
        5,
        ListGroupsRequest::default(),
        ListGroupsResponse
    );
    let listed = &listed.groups[0];
    assert_eq!(
        [
            &listed.protocol_type,
            &listed.group_type,
            &listed.group_state
        ],
        ["share", "share", "Stable"]
    );
    let connection = rig.connect();
    let described = describe(&mut rig, connection);
    assert_eq!(
        (described.group_epoch, &*described.assignor_name),
        (3, "simple")
    );
    let assigned = &described.members[0].assignment.topic_partitions[0];
    assert_eq!(
        (&*assigned.topic_name, &*assigned.partitions),
        ("jobs", &[0, 1][..])
    );
}

#[test]
fn a_groups_own_settings_are_checked_and_obeyed() {
    const GROUP: i8 = 32;
    let (mut rig, _) = share_broker(Durability::Os, &[]);
    heartbeat(&mut rig, "a", 0);
    heartbeat(&mut rig, "a", 2);
    let before = snapshot(&mut rig);
    heartbeat(&mut rig, "a", 3);
    assert!(Arc::ptr_eq(
        &before.share_groups,
        &snapshot(&mut rig).share_groups
    ));
    let invalid = ErrorCode::InvalidConfig.code();
    for (name, value, code) in [
        ("share.record.lock.duration.ms", "14999", invalid),
        ("share.auto.offset.reset", "by_duration:P1H", invalid),
        ("errors.deadletterqueue.topic.name", "__dlq", invalid),
        ("errors.deadletterqueue.topic.name", "dlq.jobs", 0),
        ("share.session.timeout.ms", "60000", 0),
    ] {
        let result = crate::settings::set(&mut rig, GROUP, "g", name, value);
        assert_eq!(result, code, "{name}={value}");
    }
    let settings = snapshot(&mut rig).share_groups[0].settings.clone().unwrap();
    assert_eq!(settings.dead_letter_topic.as_deref(), Some("dlq.jobs"));
    assert_eq!(settings.overrides.len(), 2);
    rig.pass_ms(1);
    heartbeat(&mut rig, "a", 3);
    rig.pass_ms(59_000);
    assert_eq!(heartbeat(&mut rig, "a", 3), (0, 3, None));
}

#[test]
fn a1_a_principal_sees_and_changes_only_the_topics_that_it_may() {
    let (mut rig, _) = share_broker(Durability::Os, &[]);
    heartbeat(&mut rig, "a", 0);
    heartbeat(&mut rig, "a", 2);
    rig.create_acls(&[allow(Read, Group, "g")]);
    rig.enable_authorizer();
    let (alice, root) = (rig.connect_as(Some("alice")), rig.connect_as(Some("root")));
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    let join = heartbeat_request("b", 0);
    let joined = ask!(
        rig,
        alice,
        ShareGroupHeartbeat,
        1,
        join,
        ShareGroupHeartbeatResponse
    );
    assert_eq!(
        [joined.error_code, describe(&mut rig, alice).error_code],
        [denied; 2]
    );
    let leave = heartbeat_request("a", -1);
    ask!(
        rig,
        root,
        ShareGroupHeartbeat,
        1,
        leave,
        ShareGroupHeartbeatResponse
    );
    let request = alter_request(&[(0, 5)]);
    let altered = ask!(
        rig,
        alice,
        AlterShareGroupOffsets,
        0,
        request,
        AlterShareGroupOffsetsResponse
    );
    assert_eq!(alter_codes(&altered), [0, denied]);
    for (connection, expected) in [(alice, vec![]), (root, vec![(-1, -1); 2])] {
        let request = describe_offsets_request();
        let described = ask!(
            rig,
            connection,
            DescribeShareGroupOffsets,
            1,
            request,
            DescribeShareGroupOffsetsResponse
        );
        assert_eq!(offsets_and_lags(&described), expected);
    }
}

#[test]
fn every_version_and_shape_of_the_coordinators_apis_gets_a_response() {
    let (mut rig, _) = share_broker(Durability::Memory, &[]);
    rig.create("t0", 2, &[]);
    heartbeat(&mut rig, "a", 0);
    let is_tested = |api: &&ApiSpec| matches!(api.key as i16, 76 | 77 | 83..=87 | 90..=92);
    for api in APIS.iter().filter(is_tested) {
        for (version, shape) in api
            .versions()
            .flat_map(|v| SHAPES.iter().map(move |s| (v, s)))
        {
            let connection = rig.connect();
            rig.send_frame(connection, shape.request(api.key, version));
            let body = rig.body(connection, api.key, version);
            let response = MessageStruct::decode(body, api.response, version);
            assert!(response.is_some(), "{} v{version}", api.name);
        }
    }
}
