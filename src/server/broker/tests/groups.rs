//! Groups on whole brokers: who coordinates, what waits for replicas, and what another coordinator knows.

use klar_base::ids::BrokerId;
use klar_model::{Durability, EventKind, SnapshotFocus};
use klar_protocol::messages::delete_groups::DeleteGroupsRequest;
use klar_protocol::messages::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use klar_protocol::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use klar_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use klar_protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use klar_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use klar_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse,
};
use klar_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use klar_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponse,
};
use klar_protocol::messages::sync_group::{
    SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse,
};
use klar_protocol::{ApiKey, ErrorCode};
use klar_storage::Disk as _;

use super::ask;
use super::cluster::{Client, TestCluster};
use super::rig::TestBroker;
use super::wall_clock::OFFSETS_MS;

const INVALID_GROUP_ID: i16 = 24;
const INVALID_REQUEST: i16 = 42;
const NOT_COORDINATOR: i16 = 16;

pub fn commit_request(offset: i64, member: &str, generation: i32) -> OffsetCommitRequest {
    OffsetCommitRequest {
        group_id: "g".to_owned(),
        generation_id_or_member_epoch: generation,
        member_id: member.to_owned(),
        topics: vec![OffsetCommitRequestTopic {
            name: "orders".to_owned(),
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: 0,
                committed_offset: offset,
                committed_metadata: Some("m".to_owned()),
                ..OffsetCommitRequestPartition::default()
            }],
            ..OffsetCommitRequestTopic::default()
        }],
        ..OffsetCommitRequest::default()
    }
}

pub fn fetch_offsets() -> OffsetFetchRequest {
    OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: "g".to_owned(),
            topics: Some(vec![OffsetFetchRequestTopics {
                name: "orders".to_owned(),
                partition_indexes: vec![0],
                ..OffsetFetchRequestTopics::default()
            }]),
            ..OffsetFetchRequestGroup::default()
        }],
        ..OffsetFetchRequest::default()
    }
}

pub fn join_request(member: &str) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: "g".to_owned(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 30_000,
        member_id: member.to_owned(),
        protocol_type: "consumer".to_owned(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".to_owned(),
            ..JoinGroupRequestProtocol::default()
        }],
        ..JoinGroupRequest::default()
    }
}

pub fn find() -> FindCoordinatorRequest {
    FindCoordinatorRequest {
        coordinator_keys: vec!["g".to_owned()],
        ..FindCoordinatorRequest::default()
    }
}

impl TestCluster {
    /// Three brokers with a topic, and the broker that coordinates the group.
    pub fn with_group() -> (TestCluster, BrokerId) {
        let mut cluster = TestCluster::new(3, Durability::Os);
        cluster.wait_until_all_live();
        cluster.create(BrokerId(1), "orders", 3);
        let coordinator = cluster.coordinator(BrokerId(2));
        (cluster, coordinator)
    }

    pub fn coordinator(&mut self, at: BrokerId) -> BrokerId {
        let client = self.connect(at);
        let answer: FindCoordinatorResponse = ask!(
            self,
            client,
            FindCoordinator,
            6,
            find(),
            FindCoordinatorResponse
        );
        let found = &answer.coordinators[0];
        assert_eq!(found.error_code, 0, "{found:?}");
        BrokerId(found.node_id)
    }

    pub fn commit(&mut self, client: Client, request: &OffsetCommitRequest) -> i16 {
        let request = request.clone();
        let answer: OffsetCommitResponse =
            ask!(self, client, OffsetCommit, 9, request, OffsetCommitResponse);
        answer.topics[0].partitions[0].error_code
    }

    /// Error of the group, and what is committed.
    pub fn committed(&mut self, client: Client) -> (i16, i64) {
        let answer: OffsetFetchResponse = ask!(
            self,
            client,
            OffsetFetch,
            9,
            fetch_offsets(),
            OffsetFetchResponse
        );
        let group = &answer.groups[0];
        let topic = group.topics.first();
        let committed = topic.map_or(-9, |topic| topic.partitions[0].committed_offset);
        (group.error_code, committed)
    }

    /// The committed and the pending offsets in a broker's snapshot of its only group.
    pub fn shown_offsets(&mut self, at: BrokerId) -> Option<(Vec<i64>, Vec<i64>)> {
        let snapshot = self.snapshot(at);
        let group = snapshot.groups.first()?;
        let committed = group.offsets.iter().map(|offset| offset.committed.0);
        let pending = group.pending.iter().map(|pending| pending.offset.0);
        Some((committed.collect(), pending.collect()))
    }

    /// Whether the high watermark has passed every record of the groups that a broker coordinates.
    pub fn are_groups_replicated(&mut self, at: BrokerId) -> bool {
        let snapshot = self.snapshot(at);
        let topics = snapshot.topics.iter();
        let offsets = topics.filter(|topic| topic.name == "__consumer_offsets");
        let partitions = offsets.flat_map(|topic| &topic.partitions);
        let mut led = partitions.filter(|partition| partition.leader == Some(at));
        led.all(|partition| partition.high_watermark == partition.log_end)
    }

    /// A member of generation 1 that is assigned everything.
    pub fn member(&mut self, at: BrokerId) -> String {
        self.member_of_generation(at, 1)
    }

    pub fn member_of_generation(&mut self, at: BrokerId, generation: i32) -> String {
        let client = self.connect(at);
        let answer: JoinGroupResponse = ask!(
            self,
            client,
            JoinGroup,
            9,
            join_request(""),
            JoinGroupResponse
        );
        assert_eq!(answer.error_code, ErrorCode::MemberIdRequired.code());
        let id = answer.member_id;
        let answer: JoinGroupResponse = ask!(
            self,
            client,
            JoinGroup,
            9,
            join_request(&id),
            JoinGroupResponse
        );
        assert_eq!((answer.error_code, answer.generation_id), (0, generation));
        let request = SyncGroupRequest {
            group_id: "g".to_owned(),
            protocol_type: Some("consumer".to_owned()),
            protocol_name: Some("range".to_owned()),
            generation_id: generation,
            member_id: id.clone(),
            assignments: vec![SyncGroupRequestAssignment {
                member_id: id.clone(),
                assignment: bytes::Bytes::from_static(b"everything"),
            }],
            ..SyncGroupRequest::default()
        };
        let answer: SyncGroupResponse =
            ask!(self, client, SyncGroup, 5, request, SyncGroupResponse);
        assert_eq!(
            (answer.error_code, &answer.assignment[..]),
            (0, &b"everything"[..])
        );
        id
    }

    fn heartbeat(&mut self, client: Client, member: &str) -> i16 {
        let request = HeartbeatRequest {
            group_id: "g".to_owned(),
            generation_id: 1,
            member_id: member.to_owned(),
            ..HeartbeatRequest::default()
        };
        let answer: HeartbeatResponse =
            ask!(self, client, Heartbeat, 4, request, HeartbeatResponse);
        answer.error_code
    }
}

#[test]
fn the_first_find_coordinator_creates_the_topic_and_waits_for_its_leader() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    for at in 1..=3 {
        assert_eq!(cluster.coordinator(BrokerId(at)), coordinator);
    }
    let topic = cluster
        .partition(BrokerId(1), "__consumer_offsets")
        .unwrap();
    assert_eq!(topic.replica_nodes.len(), 3);
}

#[test]
fn only_the_coordinator_answers() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let other = (1..=3).map(BrokerId).find(|id| *id != coordinator).unwrap();
    let client = cluster.connect(other);
    let code = cluster.commit(client, &commit_request(5, "", -1));
    assert_eq!(code, NOT_COORDINATOR);
    assert_eq!(cluster.committed(client).0, NOT_COORDINATOR);
}

#[test]
fn c2_a_commit_and_a_member_survive_the_coordinator() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let member = cluster.member(coordinator);
    let client = cluster.connect(coordinator);
    assert_eq!(cluster.commit(client, &commit_request(5, &member, 1)), 0);
    cluster.kill(coordinator);
    let other = (1..=3).map(BrokerId).find(|id| *id != coordinator).unwrap();
    cluster.wait_for("another coordinates", |cluster| {
        cluster.coordinator(other) != coordinator
    });
    let next = cluster.coordinator(other);
    let client = cluster.connect(next);
    cluster.wait_for("it has read its groups", |cluster| {
        cluster.committed(client).0 == 0
    });
    assert_eq!(cluster.committed(client), (0, 5));
    assert_eq!(
        cluster.heartbeat(client, &member),
        0,
        "it stays in its generation"
    );
    let stale = ErrorCode::IllegalGeneration.code();
    assert_eq!(
        cluster.commit(client, &commit_request(3, &member, 0)),
        stale
    );
    assert_eq!(cluster.commit(client, &commit_request(6, &member, 1)), 0);
    assert_eq!(cluster.committed(client), (0, 6));
}

#[test]
fn c2_no_offset_is_reported_as_committed_before_it_is_replicated() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let client = cluster.connect(coordinator);
    assert_eq!(cluster.commit(client, &commit_request(5, "", -1)), 0);
    let others: Vec<BrokerId> = (1..=3)
        .map(BrokerId)
        .filter(|id| *id != coordinator)
        .collect();
    for other in &others {
        cluster.kill(*other);
    }
    // Until the followers leave the ISR the outcome is unknown, so neither the commit nor the offset is reported.
    let unknown = ErrorCode::CoordinatorNotAvailable.code();
    let refused = cluster.commit(client, &commit_request(9, "", -1));
    assert!([unknown, NOT_COORDINATOR].contains(&refused), "{refused}");
    let asked = cluster.committed(client);
    assert_ne!(
        asked,
        (0, 9),
        "it was never acknowledged, and is not replicated"
    );

    let shown = |c: &mut TestCluster| {
        let snapshot = c.snapshot(coordinator);
        Some(snapshot.groups.first()?.offsets[0].committed.0)
    };
    assert_ne!(cluster.commit(client, &commit_request(12, "", -1)), 0);
    assert_eq!(shown(&mut cluster), Some(5));

    for other in others {
        cluster.start(other);
    }
    cluster.wait_for("the replicated commit is shown", |c| shown(c) == Some(12));
}

#[test]
fn deleted_offsets_and_groups_are_shown_until_the_deletion_is_replicated() {
    let delete_offsets = OffsetDeleteRequest {
        group_id: "g".to_owned(),
        topics: vec![OffsetDeleteRequestTopic {
            name: "orders".to_owned(),
            partitions: vec![OffsetDeleteRequestPartition { partition_index: 0 }],
        }],
    };
    let delete_group = DeleteGroupsRequest {
        groups_names: vec!["g".to_owned()],
    };
    for (api, after) in [
        (ApiKey::OffsetDelete, Some((vec![], vec![]))),
        (ApiKey::DeleteGroups, None),
    ] {
        let (mut cluster, coordinator) = TestCluster::with_group();
        let client = cluster.connect(coordinator);
        assert_eq!(cluster.commit(client, &commit_request(5, "", -1)), 0);

        cluster.post(client, api, 0, |writer| match api {
            ApiKey::OffsetDelete => delete_offsets.encode(writer, 0).unwrap(),
            _ => delete_group.encode(writer, 0).unwrap(),
        });
        assert!(!cluster.are_groups_replicated(coordinator));
        assert_eq!(cluster.shown_offsets(coordinator), Some((vec![5], vec![])));

        cluster.wait_for("the response", |cluster| cluster.has_response(client));
        assert_eq!(cluster.shown_offsets(coordinator), after);
    }
}

#[test]
fn a_new_coordinator_is_shown_as_loading_until_what_it_has_read_is_replicated() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let client = cluster.connect(coordinator);
    for offset in [5, 9] {
        assert_eq!(cluster.commit(client, &commit_request(offset, "", -1)), 0);
    }
    cluster.kill(coordinator);

    let mut seen = Vec::new();
    for _ in 0..2_000 {
        cluster.pass_ms(1);
        for id in (1..=3).map(BrokerId).filter(|id| *id != coordinator) {
            let is_loading = !cluster.snapshot(id).loading.is_empty();
            let shown = cluster.shown_offsets(id);
            if is_loading || shown.is_some() {
                seen.push((is_loading, cluster.are_groups_replicated(id), shown));
            }
        }
    }

    seen.dedup();
    assert_eq!(
        seen,
        [(true, false, None), (false, true, Some((vec![9], vec![])))]
    );
}

#[test]
fn groups_with_too_many_unreplicated_changes_are_shown_as_loading() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let mut request = commit_request(5, "", -1);
    request.topics[0].partitions = vec![request.topics[0].partitions[0].clone(); 1_000];
    let client = cluster.connect(coordinator);
    assert_eq!(cluster.commit(client, &commit_request(1, "", -1)), 0);
    for _ in 0..70 {
        let client = cluster.connect(coordinator);
        cluster.post(client, ApiKey::OffsetCommit, 9, |writer| {
            request.encode(writer, 9).unwrap();
        });
    }
    assert_eq!(cluster.shown_offsets(coordinator), None);
    assert_eq!(cluster.snapshot(coordinator).loading.len(), 1);

    cluster.wait_for("they are replicated", |cluster| {
        cluster.are_groups_replicated(coordinator)
    });
    assert_eq!(cluster.shown_offsets(coordinator), Some((vec![5], vec![])));
    assert_eq!(cluster.snapshot(coordinator).loading, []);
}

#[test]
fn nobody_but_coordinators_writes_their_topic() {
    let (mut cluster, _) = TestCluster::with_group();
    let leader = cluster.leader(BrokerId(1), "__consumer_offsets").unwrap();
    let (code, _) = cluster.produce(leader, "__consumer_offsets", &["no"]);
    assert_eq!(code, ErrorCode::InvalidTopicException.code());
}

#[test]
fn a_deleted_topic_takes_its_offsets_with_it() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let client = cluster.connect(coordinator);
    assert_eq!(cluster.commit(client, &commit_request(5, "", -1)), 0);
    cluster.delete(BrokerId(1), "orders");
    cluster.create(BrokerId(1), "orders", 3);
    assert_eq!(cluster.committed(client), (0, -1));
}

#[test]
fn a_standalone_broker_keeps_its_groups_across_restarts() {
    let mut rig = TestBroker::new();
    rig.create("orders", 1, &[]);
    let client = rig.connect();
    let answer: FindCoordinatorResponse = ask!(
        rig,
        client,
        FindCoordinator,
        6,
        find(),
        FindCoordinatorResponse
    );
    assert_eq!(answer.coordinators[0].node_id, 1);
    let request = commit_request(5, "", -1);
    let answer: OffsetCommitResponse =
        ask!(rig, client, OffsetCommit, 9, request, OffsetCommitResponse);
    assert_eq!(answer.topics[0].partitions[0].error_code, 0);
    for clean in [true, false] {
        rig = rig.restart(clean);
        // They appear in snapshots without any request for them.
        rig.pass_ms(1_000);
        let snapshot = rig
            .broker
            .build_snapshot(rig.now, &SnapshotFocus::default());
        assert_eq!(snapshot.groups.len(), 1);
        let client = rig.connect();
        let answer: OffsetFetchResponse = ask!(
            rig,
            client,
            OffsetFetch,
            9,
            fetch_offsets(),
            OffsetFetchResponse
        );
        let told = &answer.groups[0].topics[0].partitions[0];
        assert_eq!(
            (told.committed_offset, told.metadata.as_deref()),
            (5, Some("m"))
        );
    }
}

#[test]
fn groups_are_shown_with_their_members_and_offsets() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let member = cluster.member(coordinator);
    let client = cluster.connect(coordinator);
    assert_eq!(cluster.commit(client, &commit_request(5, &member, 1)), 0);
    let snapshot = cluster.snapshot(coordinator);
    let group = &snapshot.groups[0];
    assert_eq!(
        (group.group.as_str(), group.state.as_str()),
        ("g", "Stable")
    );
    assert_eq!((group.generation, group.coordinator), (1, coordinator));
    assert_eq!(group.members[0].id, member);
    assert_eq!(group.offsets[0].committed.0, 5);
    for other in (1..=3).map(BrokerId).filter(|id| *id != coordinator) {
        assert!(cluster.snapshot(other).groups.is_empty());
    }
}

#[test]
fn versions_without_a_top_level_error_repeat_it_for_each_partition() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let other = (1..=3).map(BrokerId).find(|id| *id != coordinator).unwrap();
    let client = cluster.connect(other);
    let request = OffsetFetchRequest {
        group_id: "g".to_owned(),
        topics: Some(vec![OffsetFetchRequestTopic {
            name: "orders".to_owned(),
            partition_indexes: vec![0, 2],
        }]),
        ..OffsetFetchRequest::default()
    };
    let answer: OffsetFetchResponse = ask!(
        cluster,
        client,
        OffsetFetch,
        1,
        request,
        OffsetFetchResponse
    );
    let told = answer.topics[0].partitions.iter();
    let told: Vec<_> = told
        .map(|p| (p.partition_index, p.committed_offset, p.error_code))
        .collect();
    assert_eq!(told, [(0, -1, NOT_COORDINATOR), (2, -1, NOT_COORDINATOR)]);
}

#[test]
fn a_request_may_have_ten_duplicates() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let client = cluster.connect(coordinator);
    assert_eq!(cluster.commit(client, &commit_request(5, "", -1)), 0);
    let mut request = fetch_offsets();
    let topics = request.groups[0].topics.as_mut().unwrap();
    topics[0].partition_indexes = vec![0; 12];
    request.groups = vec![request.groups[0].clone(); 12];
    let answer: OffsetFetchResponse = ask!(
        cluster,
        client,
        OffsetFetch,
        9,
        request,
        OffsetFetchResponse
    );
    let codes: Vec<i16> = answer.groups.iter().map(|g| g.error_code).collect();
    let mut expected = [0; 12];
    expected[11] = INVALID_REQUEST;
    assert_eq!(codes, expected);
    let told = answer.groups[0].topics[0].partitions.iter();
    let told: Vec<_> = told.map(|p| (p.committed_offset, p.error_code)).collect();
    assert_eq!(
        told,
        expected.map(|code| (if code == 0 { 5 } else { -1 }, code))
    );
    let request = DescribeGroupsRequest {
        groups: vec!["g".to_owned(); 12],
        ..DescribeGroupsRequest::default()
    };
    let answer: DescribeGroupsResponse = ask!(
        cluster,
        client,
        DescribeGroups,
        5,
        request,
        DescribeGroupsResponse
    );
    let codes: Vec<i16> = answer.groups.iter().map(|g| g.error_code).collect();
    assert_eq!(codes, expected);
}

#[test]
fn a_group_whose_name_no_record_can_hold_is_refused() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let client = cluster.connect(coordinator);
    let request = OffsetCommitRequest {
        group_id: "g".repeat(40_000),
        ..commit_request(5, "", -1)
    };
    for at in (1..=3).map(BrokerId) {
        let client = cluster.connect(at);
        assert_eq!(cluster.commit(client, &request), INVALID_GROUP_ID);
    }
    assert_eq!(cluster.commit(client, &commit_request(6, "", -1)), 0);
    let failed =
        |(_, note): &&(BrokerId, EventKind)| matches!(note, EventKind::StorageFailed { .. });
    assert_eq!(
        cluster.emitted.iter().find(failed),
        None,
        "nothing was tried"
    );
}

#[test]
fn a_static_member_gets_its_new_id_only_once_it_is_replicated() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let client = cluster.connect(coordinator);
    let request = JoinGroupRequest {
        group_instance_id: Some("one".to_owned()),
        ..join_request("")
    };
    let joined: JoinGroupResponse = ask!(
        cluster,
        client,
        JoinGroup,
        9,
        request.clone(),
        JoinGroupResponse
    );
    let sync = SyncGroupRequest {
        group_id: "g".to_owned(),
        protocol_type: Some("consumer".to_owned()),
        protocol_name: Some("range".to_owned()),
        generation_id: 1,
        member_id: joined.member_id,
        group_instance_id: Some("one".to_owned()),
        ..SyncGroupRequest::default()
    };
    let synced: SyncGroupResponse = ask!(cluster, client, SyncGroup, 5, sync, SyncGroupResponse);
    assert_eq!((joined.error_code, synced.error_code), (0, 0));
    for other in (1..=3).map(BrokerId).filter(|id| *id != coordinator) {
        cluster.kill(other);
    }
    // The next coordinator would know only the old id, and would fence this one permanently.
    let joined: JoinGroupResponse = ask!(cluster, client, JoinGroup, 9, request, JoinGroupResponse);
    assert_ne!(joined.error_code, 0);
}

#[test]
fn a_long_wait_for_an_assignment_does_not_shorten_its_commit_timeout() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let (leader, follower) = (cluster.connect(coordinator), cluster.connect(coordinator));
    let mut ids = Vec::new();
    for client in [leader, follower] {
        let given: JoinGroupResponse = ask!(
            cluster,
            client,
            JoinGroup,
            9,
            join_request(""),
            JoinGroupResponse
        );
        ids.push(given.member_id);
    }
    let join = |cluster: &mut TestCluster, client, id: &str| {
        let request = join_request(id);
        cluster.post(client, ApiKey::JoinGroup, 9, |writer| {
            request.encode(writer, 9).unwrap();
        });
    };
    let joined = |cluster: &mut TestCluster, client| {
        let mut reader = cluster.body(client, ApiKey::JoinGroup, 9);
        JoinGroupResponse::decode(&mut reader, 9).unwrap()
    };
    join(&mut cluster, leader, &ids[0]);
    let alone = joined(&mut cluster, leader);
    assert_eq!(alone.members.len(), 1);
    join(&mut cluster, follower, &ids[1]);
    join(&mut cluster, leader, &ids[0]);
    let first = joined(&mut cluster, leader);
    let second = joined(&mut cluster, follower);
    assert_eq!((first.error_code, second.error_code), (0, 0));
    assert_eq!(first.leader, ids[0]);
    let sync = |id: &str| SyncGroupRequest {
        group_id: "g".to_owned(),
        protocol_type: Some("consumer".to_owned()),
        protocol_name: Some("range".to_owned()),
        generation_id: first.generation_id,
        member_id: id.to_owned(),
        ..SyncGroupRequest::default()
    };
    cluster.post(follower, ApiKey::SyncGroup, 5, |writer| {
        sync(&ids[1]).encode(writer, 5).unwrap();
    });
    // Longer than offsets.commit.timeout.ms.
    cluster.pass_ms(8_000);
    let synced: SyncGroupResponse = ask!(
        cluster,
        leader,
        SyncGroup,
        5,
        sync(&ids[0]),
        SyncGroupResponse
    );
    assert_eq!(synced.error_code, 0);
    cluster.pass_ms(100);
    let mut reader = cluster.body(follower, ApiKey::SyncGroup, 5);
    let synced = SyncGroupResponse::decode(&mut reader, 5).unwrap();
    assert_eq!(synced.error_code, 0);
}

impl TestBroker {
    /// The groups there are, or an error.
    fn list(&mut self, client: klar_base::ids::ConnectionId) -> Result<Vec<String>, i16> {
        let request = ListGroupsRequest::default();
        let answer: ListGroupsResponse =
            ask!(self, client, ListGroups, 5, request, ListGroupsResponse);
        let names = answer.groups.into_iter().map(|group| group.group_id);
        match answer.error_code {
            0 => Ok(names.collect()),
            code => Err(code),
        }
    }
}

#[test]
fn list_groups_omits_no_group_that_is_still_loading() {
    let mut rig = TestBroker::new();
    rig.create("orders", 1, &[]);
    let client = rig.connect();
    let _found: FindCoordinatorResponse = ask!(
        rig,
        client,
        FindCoordinator,
        6,
        find(),
        FindCoordinatorResponse
    );
    let mut request = commit_request(5, "", -1);
    let one = &mut request.topics[0].partitions[0];
    one.committed_metadata = Some("m".repeat(4096));
    request.topics[0].partitions = vec![one.clone(); 1000];
    for _ in 0..10 {
        let answer: OffsetCommitResponse =
            ask!(rig, client, OffsetCommit, 9, request, OffsetCommitResponse);
        assert_eq!(answer.topics[0].partitions[0].error_code, 0);
    }
    let mut rig = rig.restart(true);
    let client = rig.connect();
    let list = ListGroupsRequest::default();
    rig.send(client, ApiKey::ListGroups, 5, |writer| {
        list.encode(writer, 5).unwrap();
    });
    // Simulate a slow load.
    rig.now = rig.now.plus_ms(5_000);
    rig.broker.on_tick(rig.now);
    rig.execute_effects();
    let mut reader = rig.body(client, ApiKey::ListGroups, 5);
    let answer = ListGroupsResponse::decode(&mut reader, 5).unwrap();
    let loading = ErrorCode::CoordinatorLoadInProgress.code();
    assert_eq!((answer.error_code, answer.groups.len()), (loading, 0));
    let loads = |rig: &mut TestBroker| {
        rig.broker
            .build_snapshot(rig.now, &Default::default())
            .loading
    };
    let shown = loads(&mut rig);
    let begun = shown.iter().find(|load| load.read > 0).unwrap();
    assert_eq!(begun.topic, "__consumer_offsets");
    assert!(begun.read < begun.of, "{begun:?}");
    rig.pass_ms(1_000);
    assert_eq!(rig.list(client), Ok(vec!["g".to_owned()]));
    assert_eq!(loads(&mut rig), []);
}

#[test]
fn a_coordinator_is_found_for_a_group_without_a_name_and_for_a_transaction() {
    let mut rig = TestBroker::new();
    let client = rig.connect();
    for (key_type, key) in [(0, ""), (1, "t")] {
        for version in [3, 6] {
            let key = key.to_owned();
            let mut request = FindCoordinatorRequest {
                key_type,
                ..FindCoordinatorRequest::default()
            };
            match version {
                3 => request.key = key,
                _ => request.coordinator_keys = vec![key],
            }
            let answer: FindCoordinatorResponse = ask!(
                rig,
                client,
                FindCoordinator,
                version,
                request,
                FindCoordinatorResponse
            );
            let told = match answer.coordinators.first() {
                Some(one) => (one.error_code, one.node_id),
                None => (answer.error_code, answer.node_id),
            };
            assert_eq!(told, (0, 1), "version {version}");
        }
    }
}

#[test]
fn a_damaged_partition_holds_up_its_own_groups_only() {
    let mut rig = TestBroker::new();
    rig.create("orders", 1, &[]);
    // "a" lies in front of "test", and "g" between them.
    let groups =
        ["a", "g", "test"].map(|name| (name, klar_state::group::partition_for_group(name, 50)));
    let commit = |name: &str| OffsetCommitRequest {
        group_id: name.to_owned(),
        ..commit_request(5, "", -1)
    };
    let client = rig.connect();
    let _found: FindCoordinatorResponse = ask!(
        rig,
        client,
        FindCoordinator,
        6,
        find(),
        FindCoordinatorResponse
    );
    for (name, _) in groups {
        let answer: OffsetCommitResponse = ask!(
            rig,
            client,
            OffsetCommit,
            9,
            commit(name),
            OffsetCommitResponse
        );
        assert_eq!(answer.topics[0].partitions[0].error_code, 0);
    }
    let (first, index) = *groups.iter().min_by_key(|(_, index)| *index).unwrap();
    let path = format!("/d/broker-1/__consumer_offsets-{index}/00000000000000000000.log");
    let path = std::path::Path::new(&path);
    let mut disk = rig.disk.clone();
    let mut rig = rig.restart(true);
    let byte = disk.read_at(path, 70, 1).unwrap()[0];
    disk.write_at(path, 70, &[byte ^ 4]).unwrap();
    rig = rig.restart(true);
    let client = rig.connect();
    for (name, _) in groups {
        let mut request = fetch_offsets();
        request.groups[0].group_id = name.to_owned();
        rig.send(client, ApiKey::OffsetFetch, 9, |writer| {
            request.encode(writer, 9).unwrap();
        });
        rig.pass_ms(2_000);
        let mut reader = rig.body(client, ApiKey::OffsetFetch, 9);
        let answer = OffsetFetchResponse::decode(&mut reader, 9).unwrap();
        let loading = ErrorCode::CoordinatorLoadInProgress.code();
        let expected = if name == first { loading } else { 0 };
        assert_eq!(answer.groups[0].error_code, expected, "{name}");
    }
    let listed = rig.list(client).unwrap();
    assert_eq!(listed.len(), 2, "{listed:?}");
}

#[test]
fn commits_and_replication_count_neither_as_produced_nor_as_consumed() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let client = cluster.connect(coordinator);
    assert_eq!(cluster.commit(client, &commit_request(1, "", -1)), 0);
    let leader = cluster.leader(coordinator, "orders").unwrap();
    assert_eq!(cluster.produce(leader, "orders", &["a", "b"]), (0, 0));
    assert_eq!(cluster.fetch(leader, "orders").1, 2);
    let mut totals = klar_model::ClusterTotals::default();
    for id in 1..=3 {
        totals.add(cluster.snapshot(BrokerId(id)).totals);
    }
    assert_eq!((totals.records_in, totals.records_out), (2, 2));
}

#[test]
fn a_commit_is_stored_with_the_wall_clock_and_shown_with_its_age() {
    for offset_ms in OFFSETS_MS {
        let (mut cluster, id) = (TestCluster::standalone(), BrokerId(1));
        cluster.wait_until_all_live();
        cluster.create(id, "orders", 1);
        cluster.coordinator(id);
        cluster.set_wall_offset_ms(offset_ms);
        let client = cluster.connect(id);
        assert_eq!(cluster.commit(client, &commit_request(5, "", -1)), 0);
        let at = cluster.snapshot(id).groups[0].offsets[0].at;
        assert!(at <= cluster.now && cluster.now < at.plus_ms(1_000));

        // As when klar starts again, cluster time begins at the wall clock.
        cluster.kill(id);
        cluster.now = cluster.wall_time();
        cluster.set_wall_offset_ms(0);
        cluster.start(id);
        cluster.pass_ms(1_000);
        assert_eq!(
            cluster.snapshot(id).groups[0].offsets[0].at,
            at.plus_ms(offset_ms)
        );
    }
}

#[test]
fn only_a_long_stall_extends_a_session() {
    for (is_long, error) in [(false, ErrorCode::UnknownMemberId), (true, ErrorCode::None)] {
        let (mut cluster, coordinator) = TestCluster::with_group();
        let member = cluster.member(coordinator);
        cluster.pass_ms(8_000);
        if is_long {
            cluster.with(coordinator, |broker, _| broker.on_long_stall(3_000_000));
        }
        cluster.stall_ms(3_000);
        let client = cluster.connect(coordinator);
        assert_eq!(cluster.heartbeat(client, &member), error.code());
    }
}

#[test]
fn a_member_that_joins_anew_loses_only_the_time_that_a_stall_added() {
    for (stall_ms, is_same_connection, is_removed) in [
        (0, true, false),
        (25_000, false, false),
        (25_000, true, true),
    ] {
        let (mut cluster, coordinator) = TestCluster::with_group();
        let member = cluster.member(coordinator);
        let (own, other) = (cluster.connect(coordinator), cluster.connect(coordinator));
        assert_eq!(cluster.heartbeat(own, &member), 0);
        if stall_ms > 0 {
            cluster.with(coordinator, |broker, _| broker.on_long_stall(25_000_000));
            cluster.stall_ms(stall_ms);
            // This heartbeat may have waited in the socket.
            assert_eq!(cluster.heartbeat(own, &member), 0);
        }

        let client = if is_same_connection { own } else { other };
        let joined: JoinGroupResponse = ask!(
            cluster,
            client,
            JoinGroup,
            9,
            join_request(""),
            JoinGroupResponse
        );
        assert_eq!(joined.error_code, ErrorCode::MemberIdRequired.code());
        let members = cluster.snapshot(coordinator).groups[0].members.len();
        assert_eq!(members, usize::from(!is_removed));
    }
}

#[test]
fn a_consumer_that_reconnects_after_a_long_stall_does_not_wait_for_its_former_member() {
    // The session timeout is 10 s. A connection is only half closed while the requests in it are handled.
    for (stall_ms, is_half_closed, is_removed) in [
        (25_000, false, true),
        (25_000, true, true),
        (3_000, false, false),
    ] {
        let (mut cluster, coordinator) = TestCluster::with_group();
        let member = cluster.member(coordinator);
        let connections = cluster.snapshot(coordinator).connections;
        let synced = connections
            .iter()
            .find(|connection| connection.successes("SyncGroup") > 0);
        let old = synced.unwrap().id;

        cluster.with(coordinator, |broker, _| {
            broker.on_long_stall(i64::unsigned_abs(stall_ms) * 1_000);
        });
        cluster.stall_ms(stall_ms);
        // This heartbeat has waited in the socket, and the client has closed the connection behind it.
        assert_eq!(cluster.heartbeat((coordinator, old), &member), 0);
        cluster.with(coordinator, |broker, now| {
            if is_half_closed {
                broker.on_client_closed(now, old);
            } else {
                broker.on_disconnected(now, old);
            }
        });

        let client = cluster.connect(coordinator);
        let joined: JoinGroupResponse = ask!(
            cluster,
            client,
            JoinGroup,
            9,
            join_request(""),
            JoinGroupResponse
        );
        assert_eq!(joined.error_code, ErrorCode::MemberIdRequired.code());
        let members = cluster.snapshot(coordinator).groups[0].members.len();
        assert_eq!(members, usize::from(!is_removed), "{stall_ms}");
    }
}

#[test]
fn a_member_is_reported_when_its_last_connection_closes_and_stays_in_its_group() {
    let (mut cluster, coordinator) = TestCluster::with_group();
    let member = cluster.member(coordinator);
    let (second, stranger) = (cluster.connect(coordinator), cluster.connect(coordinator));
    assert_eq!(cluster.heartbeat(second, &member), 0);
    assert_ne!(cluster.heartbeat(stranger, "unknown"), 0);

    let connections = cluster.snapshot(coordinator).connections;
    let first = connections
        .iter()
        .find(|connection| connection.successes("SyncGroup") > 0);
    for id in [first.unwrap().id, stranger.1, second.1] {
        assert!(cluster.disconnected_members.is_empty());
        cluster.with(coordinator, |broker, now| broker.on_disconnected(now, id));
    }

    assert_eq!(cluster.disconnected_members, [member]);
    assert_eq!(cluster.snapshot(coordinator).groups[0].members.len(), 1);
}
