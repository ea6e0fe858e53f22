//! Invariant A1 for every API and version, on requests that are written from the field tables.

use bytes::Bytes;
use klar_base::ids::TopicId;
use klar_broker::{acl_rules, supported_apis};
use klar_inject::{MessageStruct, MessageValue};
use klar_model::AclOperation::Write;
use klar_model::AclResourceType::Topic;
use klar_model::{AclBinding, Durability};
use klar_protocol::apis::api;
use klar_protocol::{ApiKey, ErrorCode, WireReader, response};

use crate::acls::allow;
use crate::rig::{RequestOutcome, TestBroker};
use crate::samples::{PLAIN, SHAPES, topic_id};

const DENIALS: [ErrorCode; 4] = [
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
];

pub fn small_broker() -> TestBroker {
    let settings = [
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
    ];
    TestBroker::with(Durability::Memory, &settings)
}

/// A broker with the topics, a group and a transactional id that the samples name, and the ids of the topics.
fn populated_broker() -> (TestBroker, [TopicId; 2]) {
    let mut rig = small_broker();
    let ids = ["t0", "t1"].map(|name| rig.create(name, 2, &[]));
    assert_eq!(rig.produce("t0", 0, &["secret"]), (0, 0));
    for (key, version) in [
        (ApiKey::FindCoordinator, 1),
        (ApiKey::InitProducerId, 1),
        (ApiKey::JoinGroup, 1),
    ] {
        for shape in SHAPES {
            outcome(&mut rig, "setup", shape.request(key, version));
        }
    }
    rig.enable_authorizer();
    (rig, ids)
}

/// Every version and shape of an API's request, with whether it names topics by id.
fn sample_requests(key: ApiKey, ids: [TopicId; 2]) -> Vec<(i16, Bytes, bool)> {
    let mut samples = Vec::new();
    for version in api(key).request.min..=api(key).advertised_max {
        for shape in SHAPES {
            let original = shape.request(key, version);
            let mut frame = original.to_vec();
            for (index, id) in (0..).zip(ids) {
                // The last of overlapping matches is the id itself, because a length may precede it.
                while let Some(at) = frame
                    .windows(16)
                    .rposition(|bytes| bytes == topic_id(index).0)
                {
                    frame[at..at + 16].copy_from_slice(&id.0);
                }
            }
            let has_ids = frame != original;
            samples.push((version, frame.into(), has_ids));
        }
    }
    samples
}

fn outcome(rig: &mut TestBroker, user: &str, frame: Bytes) -> Option<RequestOutcome> {
    let connection = rig.connect_as(Some(user));
    rig.send_frame(connection, frame);
    let outcome = rig.outcome(connection);
    rig.broker.on_disconnected(rig.now, connection);
    outcome
}

fn reply(rig: &mut TestBroker, frame: Bytes, what: &str) -> Bytes {
    match outcome(rig, "alice", frame) {
        Some(RequestOutcome::Reply(frame)) => frame,
        other => panic!("{what}: {other:?}"),
    }
}

/// The error codes of the innermost structs that have one.
fn error_codes(message: &MessageStruct) -> Vec<i64> {
    let arrays = message.fields.iter().filter_map(|(_, value)| match value {
        MessageValue::Array(elements) => Some(elements),
        _ => None,
    });
    let inner = arrays.flatten().flat_map(|element| match element {
        MessageValue::Struct(inner) => error_codes(inner),
        _ => Vec::new(),
    });
    let inner: Vec<i64> = inner.collect();
    let own = message
        .int("error_code")
        .or(message.int("partition_error_code"));
    if inner.is_empty() {
        own.into_iter().collect()
    } else {
        inner
    }
}

#[test]
fn a1_a_principal_without_acls_gets_nothing_from_any_api() {
    let (mut rig, ids) = populated_broker();
    let mut empty = small_broker();
    empty.enable_authorizer();
    let applied = rig.broker.applied_metadata();
    for (key, _) in acl_rules() {
        for (version, frame, has_ids) in sample_requests(key, ids) {
            let what = format!("{key:?} v{version}");
            let has_no_denial = match key {
                // These depend on the state of the connection, not on ACLs.
                ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => continue,
                ApiKey::ApiVersions
                | ApiKey::DescribeCluster
                | ApiKey::ListGroups
                | ApiKey::ListTransactions => true,
                ApiKey::DescribeLogDirs => version < 3,
                // The sample names a session that does not exist.
                ApiKey::Fetch => version >= 7,
                _ => false,
            };
            let answer = reply(&mut rig, frame.clone(), &what);
            if !has_ids && key != ApiKey::ApiVersions {
                assert_eq!(
                    answer,
                    reply(&mut empty, frame, &what),
                    "{what} reveals what exists"
                );
            }
            let mut reader = WireReader::new(answer);
            response::decode_header(&mut reader, key, version).unwrap();
            let codes =
                error_codes(&MessageStruct::decode(reader, api(key).response, version).unwrap());
            let is_denial =
                |code: &i64| DENIALS.iter().any(|error| i64::from(error.code()) == *code);
            assert!(
                has_no_denial || !codes.is_empty() && codes.iter().all(is_denial),
                "{what}: {codes:?}"
            );
        }
    }
    assert_eq!(rig.broker.applied_metadata(), applied);
    assert!(rig.security().usage.is_empty());
}

#[test]
fn the_recorded_usage_is_enough_for_every_api() {
    for key in supported_apis().filter(|key| *key != ApiKey::UnregisterBroker) {
        let (mut rig, ids) = populated_broker();
        let samples = sample_requests(key, ids);
        for (_, frame, _) in &samples {
            outcome(&mut rig, "root", frame.clone());
        }
        let usage = rig
            .security()
            .usage
            .get("User:root")
            .cloned()
            .unwrap_or_default();
        let acls = usage
            .actions
            .iter()
            .map(|action| AclBinding::allowing("User:alice", action));
        // An idempotent producer writes to some topic.
        rig.create_acls(
            &acls
                .chain([allow(Write, Topic, "other")])
                .collect::<Vec<_>>(),
        );
        for (_, frame, _) in samples {
            outcome(&mut rig, "alice", frame);
        }
        assert_eq!(*rig.security().denials, [], "{key:?}");
    }
}

#[test]
fn a1_a_truncated_request_closes_the_connection() {
    let (mut rig, _) = populated_broker();
    let is_guarded = |(_, rule): &(ApiKey, String)| rule != "nothing";
    for (key, _) in acl_rules().filter(is_guarded) {
        let frame = PLAIN.request(key, api(key).advertised_max);
        let outcome = outcome(&mut rig, "alice", frame.slice(..frame.len() - 1));
        assert!(
            matches!(outcome, Some(RequestOutcome::Closed(_))),
            "{key:?}: {outcome:?}"
        );
    }
}
