//! Share sessions: their epochs, their limit, their partitions, and how they end.

use klar_base::ids::TopicId;
use klar_broker::ConnectionIdentity;
use klar_model::AclOperation::Read;
use klar_model::AclResourceType::{Group, Topic};
use klar_protocol::ErrorCode;
use klar_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, EntityData, EntryData, OpData,
};
use klar_protocol::messages::create_acls::CreateAclsResponse;
use klar_protocol::messages::share_fetch::{
    FetchPartition, ForgottenTopic, ShareFetchRequest, ShareFetchResponse,
};

use super::{ACCEPT, ONE, RENEW, ShareCluster, delivered, error, partitions};
use crate::acls::{STANDARD_AUTHORIZER, allow, create_request, deny};
use crate::rig::ask;

#[test]
fn a_request_that_breaks_the_rules_of_sessions_is_refused_as_a_whole() {
    use ErrorCode::{InvalidRequest, InvalidShareSessionEpoch, ShareSessionNotFound};
    type RequestEdit = fn(&mut ShareFetchRequest);
    let table: [(RequestEdit, ErrorCode); 10] = [
        (
            |request| request.group_id = Some("g".repeat(32_768)),
            InvalidRequest,
        ),
        (|request| request.group_id = None, InvalidRequest),
        (
            |request| request.member_id = Some(String::new()),
            InvalidRequest,
        ),
        (
            |request| request.member_id = Some("m".repeat(37)),
            InvalidRequest,
        ),
        (
            |request| request.member_id = Some("b".to_owned()),
            ShareSessionNotFound,
        ),
        (|request| request.share_session_epoch = 0, InvalidRequest),
        (
            |request| request.share_session_epoch = 2,
            InvalidShareSessionEpoch,
        ),
        (
            |request| request.share_session_epoch = -2,
            InvalidShareSessionEpoch,
        ),
        (|request| request.is_renew_ack = true, InvalidRequest),
        (|request| request.share_acquire_mode = 2, InvalidRequest),
    ];
    let mut shares = ShareCluster::standalone();
    shares.produce(0, 3);
    let mut a = shares.member("a");
    assert_eq!(shares.acknowledge(&mut a, &[]), InvalidShareSessionEpoch);
    assert_eq!(shares.acknowledge(&mut a, &[]), ShareSessionNotFound);
    a.epoch = 0;
    assert_eq!(shares.fetch(&mut a, &[]), [(0, 2, 1)]);
    let valid = shares.request(&mut a, &[(0, 2, ACCEPT)]);
    for (edit, expected) in table {
        let mut request = valid.clone();
        edit(&mut request);
        assert_eq!(
            error(shares.send(&a, &request).error_code),
            expected,
            "{request:?}"
        );
    }
    assert_eq!(shares.snapshot(&a).locked_count, 3);
    assert_eq!(delivered(&shares.send(&a, &valid)), []);
}

#[test]
fn version_1_fetches_and_acknowledges_but_cannot_renew() {
    let mut shares = ShareCluster::standalone();
    shares.produce(0, 3);
    let mut a = shares.member("a");
    let request = ShareFetchRequest {
        max_wait_ms: 0,
        ..shares.request(&mut a, &[])
    };
    let response = ask!(
        shares.cluster,
        a.client,
        ShareFetch,
        1,
        request,
        ShareFetchResponse
    );
    assert_eq!(delivered(&response), [(0, 2, 1)]);
    assert_eq!(response.acquisition_lock_timeout_ms, 30_000);
    for (kind, expected) in [
        (RENEW, ErrorCode::InvalidRequest),
        (ACCEPT, ErrorCode::None),
    ] {
        let response = shares.acknowledge_with(&mut a, 1, &[(0, 2, kind)]);
        assert_eq!(
            error(response.responses[0].partitions[0].error_code),
            expected
        );
    }
}

#[test]
fn the_end_of_a_session_releases_what_its_last_request_did_not_acknowledge() {
    for ending in ["fetch", "acknowledge", "disconnect"] {
        let mut shares = ShareCluster::standalone();
        shares.produce(0, 3);
        let (mut a, mut b) = (shares.member("a"), shares.member("b"));
        shares.fetch(&mut a, &[]);
        shares.long_poll(&mut b, &[]);
        if ending == "disconnect" {
            shares.long_poll(&mut a, &[(0, 0, ACCEPT)]);
            shares.disconnect(&a);
            a.client = shares.cluster.connect(ONE);
        } else if ending == "fetch" {
            a.epoch = -1;
            assert_eq!(shares.fetch(&mut a, &[(0, 0, ACCEPT)]), []);
        } else {
            a.epoch = -1;
            assert_eq!(
                shares.acknowledge(&mut a, &[(0, 0, ACCEPT)]),
                ErrorCode::None
            );
        }
        assert_eq!(delivered(&shares.receive(&b)), [(1, 2, 2)], "{ending}");
        a.epoch = 2;
        assert_eq!(
            shares.acknowledge(&mut a, &[]),
            ErrorCode::ShareSessionNotFound
        );
        assert_eq!(shares.snapshot(&b).members.len(), 1);
    }
}

#[test]
fn a_session_that_is_opened_again_keeps_its_locks_and_moves_to_the_new_connection() {
    let mut shares = ShareCluster::standalone();
    shares.produce(0, 3);
    let (mut old, mut new) = (shares.member("a"), shares.member("a"));
    shares.fetch(&mut old, &[]);
    assert_eq!(shares.fetch(&mut new, &[]), []);
    shares.disconnect(&old);
    assert_eq!(
        shares.acknowledge(&mut new, &[(0, 2, ACCEPT)]),
        ErrorCode::None
    );
}

#[test]
fn a_session_beyond_the_limit_is_refused_after_its_wait() {
    let settings = [
        ("group.share.max.share.sessions", "1"),
        ("group.share.max.size", "1"),
    ];
    let mut shares = ShareCluster::new(1, &settings, &[]);
    let (mut a, mut b) = (shares.member("a"), shares.member("b"));
    shares.fetch(&mut a, &[]);
    let (request, sent_at) = (shares.request(&mut b, &[]), shares.cluster.now);
    assert_eq!(
        error(shares.send(&b, &request).error_code),
        ErrorCode::ShareSessionLimitReached
    );
    assert_eq!(shares.cluster.now, sent_at.plus_ms(500));
    shares.disconnect(&a);
    assert_eq!(shares.send(&b, &request).error_code, 0);
}

#[test]
fn partitions_take_turns_until_one_is_forgotten() {
    let mut shares = ShareCluster::standalone();
    for partition in [0, 1].repeat(5) {
        shares.produce(partition, 1);
    }
    let mut a = shares.member("a");
    let mut served = Vec::new();
    for turn in 0..6 {
        let acknowledged = if turn == 4 {
            &[(0, 1, ACCEPT)][..]
        } else {
            &[]
        };
        let mut request = ShareFetchRequest {
            max_records: 1,
            ..shares.request(&mut a, acknowledged)
        };
        match turn {
            0 => request.topics[0].partitions.push(FetchPartition {
                partition_index: 1,
                ..Default::default()
            }),
            4 => request.forgotten_topics_data.push(ForgottenTopic {
                topic_id: shares.topic,
                partitions: vec![0],
            }),
            _ => request.topics.clear(),
        }
        let response = shares.send(&a, &request);
        assert_eq!(delivered(&response).len(), 1);
        let with_records = partitions(&response)
            .into_iter()
            .filter(|one| !one.records.is_empty());
        served.extend(with_records.map(|one| one.partition_index));
    }
    assert_eq!(served, [0, 1, 0, 1, 1, 1]);
    assert_eq!(shares.snapshot(&a).counts.accepted, 2);
}

#[test]
fn unknown_partitions_and_groups_fail_at_once() {
    let mut shares = ShareCluster::standalone();
    for (group, topic_id, partition_index, expected) in [
        ("g", TopicId([9; 16]), 0, ErrorCode::UnknownTopicId),
        ("g", shares.topic, 2, ErrorCode::UnknownTopicOrPartition),
        (
            "uninitialized",
            shares.topic,
            0,
            ErrorCode::UnknownServerError,
        ),
        ("", shares.topic, 0, ErrorCode::UnknownServerError),
        (
            &"g".repeat(32_767),
            shares.topic,
            0,
            ErrorCode::UnknownServerError,
        ),
    ] {
        let mut a = shares.member("a");
        let (mut request, sent_at) = (shares.request(&mut a, &[]), shares.cluster.now);
        request.group_id = Some(group.to_owned());
        request.topics[0].topic_id = topic_id;
        request.topics[0].partitions[0].partition_index = partition_index;
        assert_eq!(
            error(partitions(&shares.send(&a, &request))[0].error_code),
            expected
        );
        assert_eq!(shares.cluster.now, sent_at);
    }
}

#[test]
fn a1_a_member_needs_read_on_the_group_and_on_the_topic_even_while_it_waits() {
    let mut shares = ShareCluster::new(
        1,
        &[STANDARD_AUTHORIZER, ("super.users", "User:ANONYMOUS")],
        &[],
    );
    shares.produce(0, 2);
    let (admin, mut alice) = (shares.cluster.connect(ONE), shares.member("a"));
    let user = Some("alice".to_owned());
    shares
        .cluster
        .identify(alice.client, ConnectionIdentity::OwnClient { user });
    let add = |shares: &mut ShareCluster, acl| {
        ask!(
            shares.cluster,
            admin,
            CreateAcls,
            3,
            create_request(&[acl]),
            CreateAclsResponse
        );
    };
    let request = shares.request(&mut alice, &[]);
    assert_eq!(
        error(shares.send(&alice, &request).error_code),
        ErrorCode::GroupAuthorizationFailed
    );
    add(&mut shares, allow(Read, Group, "g"));
    let denied = ErrorCode::TopicAuthorizationFailed;
    assert_eq!(
        error(partitions(&shares.send(&alice, &request))[0].error_code),
        denied
    );
    add(&mut shares, allow(Read, Topic, "t"));
    assert_eq!(shares.fetch(&mut alice, &[]), [(0, 1, 1)]);
    shares.long_poll(&mut alice, &[]);
    add(&mut shares, deny(allow(Read, Topic, "t")));
    shares.produce(0, 1);
    assert_eq!(
        error(partitions(&shares.receive(&alice))[0].error_code),
        denied
    );
    assert_eq!(shares.acknowledge(&mut alice, &[(0, 1, ACCEPT)]), denied);
    assert_eq!(shares.snapshot(&alice).locked_count, 2);
}

#[test]
fn a_throttled_fetch_keeps_its_records_and_delays_the_next_request() {
    let mut shares = ShareCluster::standalone();
    shares.produce(0, 200);
    let quota = AlterClientQuotasRequest {
        entries: vec![EntryData {
            entity: vec![EntityData {
                entity_type: "client-id".to_owned(),
                entity_name: None,
            }],
            ops: vec![OpData {
                key: "consumer_byte_rate".to_owned(),
                value: 100.0,
                remove: false,
            }],
        }],
        validate_only: false,
    };
    let mut a = shares.member("a");
    ask!(
        shares.cluster,
        a.client,
        AlterClientQuotas,
        1,
        quota,
        AlterClientQuotasResponse
    );
    let (request, sent_at) = (shares.request(&mut a, &[]), shares.cluster.now);
    let response = shares.send(&a, &request);
    assert_eq!(delivered(&response), [(0, 199, 1)]);
    assert!(response.throttle_time_ms > 0);
    assert_eq!(
        shares.acknowledge(&mut a, &[(0, 199, ACCEPT)]),
        ErrorCode::None
    );
    assert_eq!(
        shares.cluster.now,
        sent_at.plus_ms(response.throttle_time_ms.into())
    );
}

#[test]
fn one_session_has_a_limited_number_of_partitions() {
    let mut shares = ShareCluster::standalone();
    let mut a = shares.member("a");
    let mut request = shares.request(&mut a, &[]);
    let more = (1..=10_000).map(|partition_index| FetchPartition {
        partition_index,
        ..Default::default()
    });
    request.topics[0].partitions.extend(more);
    assert_eq!(
        error(shares.send(&a, &request).error_code),
        ErrorCode::ShareSessionLimitReached
    );
}

#[test]
fn a_waiting_fetch_leaves_a_partition_that_another_connection_has_forgotten() {
    let mut shares = ShareCluster::standalone();
    let (mut first, mut second) = (shares.member("a"), shares.member("a"));
    shares.long_poll(&mut first, &[]);
    second.epoch = first.epoch;
    let mut request = shares.request(&mut second, &[]);
    request.forgotten_topics_data.push(ForgottenTopic {
        topic_id: shares.topic,
        partitions: vec![0],
    });
    shares.send(&second, &request);
    shares.produce(0, 1);
    assert_eq!(delivered(&shares.receive(&first)), []);
    assert_eq!(shares.snapshot(&first).members, []);
}
