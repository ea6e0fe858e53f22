//! Every API, version and possible error: the response is well-formed and has the error where Kafka puts it.

use std::collections::BTreeSet;

use bytes::Bytes;
use klar_inject::{
    API_ERRORS, ApiErrors, ErrorGroup, ErrorLevel, RequestResources, possible_errors,
};
use klar_model::{InjectedFault, InjectionRule};
use klar_protocol::apis::{APIS, api};
use klar_protocol::fields::{DecodedField, DecodedValue, FrameDirection, describe};
use klar_protocol::{ApiKey, ErrorCode, WireReader};

use crate::samples::{PLAIN, SHAPES, SampleShape, topic_name};
use crate::{fail, request_body, response_body, response_frame};

macro_rules! typed_decoders {
    ($(($module:ident, $name:ident, $key:literal, $side:ident))*) => {
        /// Decodes a body to its last byte with the typed message.
        fn decode_typed(key: ApiKey, side: &str, version: i16, mut reader: WireReader) {
            $(if key as i16 == $key && side == stringify!($side) {
                klar_protocol::messages::$module::$name::decode(&mut reader, version).unwrap();
            })*
            assert_eq!(reader.remaining(), 0, "{key:?} v{version} {side}");
        }
    };
}
klar_protocol::every_message!(typed_decoders);

/// Each error of a response, with the arrays around it joined by dots.
fn errors_in(key: ApiKey, version: i16, frame: &Bytes) -> Vec<(String, ErrorCode)> {
    fn collect(node: &DecodedField, path: &[&str], found: &mut Vec<(String, ErrorCode)>) {
        let mut path = path.to_vec();
        match node.value {
            DecodedValue::Array(_) => path.push(node.name),
            DecodedValue::Int(code) if code != 0 && node.name.ends_with("error_code") => {
                found.push((path.join("."), ErrorCode::from_code(code as i16).unwrap()));
            }
            _ => {}
        }
        for child in &node.children {
            collect(child, &path, found);
        }
    }
    let mut found = Vec::new();
    let tree = describe(key, version, FrameDirection::Response, frame);
    collect(&tree.nodes[1], &[], &mut found);
    found
}

/// The errors that the client gets if the rule hits the sample, and the broker handles the rest without any.
fn inject(
    rule: InjectionRule,
    key: ApiKey,
    version: i16,
    shape: SampleShape,
) -> Option<Vec<(String, ErrorCode)>> {
    let request = shape.request(key, version);
    let (hit, remaining, response) = fail(rule, &request)?;
    if hit.is_work_done {
        assert_eq!(remaining.as_ref(), Some(&request));
    }
    let broker_response = remaining.map(|remaining| {
        decode_typed(key, "request", version, request_body(remaining));
        shape.response(key, version)
    });
    let frame = response_frame(response.build(broker_response));
    let body = response_body(key, version, frame.clone());
    decode_typed(key, "response", version, body);
    let errors = errors_in(key, version, &frame);
    let is_reported = |error: ErrorCode| hit.fault == InjectedFault::Error(error.name().to_owned());
    assert!(
        errors.iter().any(|(_, error)| is_reported(*error)),
        "{key:?} v{version} {hit:?}"
    );
    Some(errors)
}

fn every_case() -> Vec<(&'static ApiErrors, &'static ErrorGroup, ErrorCode, i16)> {
    let mut cases = Vec::new();
    for row in API_ERRORS {
        for group in row.groups {
            for &error in group.errors {
                let versions = api(row.api).versions();
                cases.extend(versions.map(|version| (row, group, error, version)));
            }
        }
    }
    cases
}

#[test]
fn every_error_is_injected_in_the_versions_that_have_it() {
    for (row, group, error, version) in every_case() {
        let case = format!("{:?} v{version} {error:?}", row.api);
        let rule = InjectionRule::error(error.name()).api(row.api.name());
        let mut shapes = SHAPES.into_iter();
        let errors = shapes.find_map(|shape| inject(rule.clone(), row.api, version, shape));
        let is_in_range = (group.first_version..=group.last_version).contains(&version);
        let Some(errors) = errors else {
            assert!(!is_in_range, "{case} was not injected");
            continue;
        };
        let expected = if is_in_range {
            error
        } else {
            group.legacy_error.expect(&case)
        };
        let location = row.error_location(group.level, version);
        // Every array of a sample has two elements, and the response to this API lacks the level of the directories.
        let has_more_entries = matches!(
            row.api,
            ApiKey::AlterReplicaLogDirs | ApiKey::AlterUserScramCredentials
        );
        let has_two_fields = row.api == ApiKey::ShareFetch && group.level == ErrorLevel::Entry;
        let count = 1 << (location.len() + usize::from(has_more_entries || has_two_fields));
        assert_eq!(
            errors,
            vec![(location.join("."), expected); count],
            "{case}"
        );
    }
}

#[test]
fn every_kind_of_error_can_be_narrowed_to_a_topic() {
    let mut narrowed = 0;
    let cases = every_case().into_iter();
    for (row, _, error, version) in cases.filter(|(_, group, error, _)| *error == group.errors[0]) {
        let rule = InjectionRule::error(error.name()).api(row.api.name());
        let rule = rule.topic("t1");
        if klar_inject::resolve_rule(&rule).is_err() {
            continue;
        }
        let Some((_, remaining, _)) = fail(rule.clone(), &PLAIN.request(row.api, version)) else {
            continue;
        };
        let case = format!("{:?} v{version} {error:?}", row.api);
        inject(rule, row.api, version, PLAIN).expect(&case);
        if let Some(rest) = remaining.filter(|rest| *rest != PLAIN.request(row.api, version)) {
            let rest = RequestResources::of_request(&rest, &topic_name);
            let expected: &[&str] = match row.api {
                ApiKey::ShareFetch => &["t0", "t1"],
                _ => &["t0"],
            };
            assert_eq!(rest.topics, expected, "{case}");
            narrowed += 1;
        }
    }
    assert!(narrowed > 200, "{narrowed}");
}

#[test]
fn the_level_and_the_error_change_with_the_version_as_in_kafka() {
    use ApiKey::*;
    use ErrorCode::*;
    let transactions = "results_by_transaction.topic_results.results_by_partition";
    let old_transaction = "results_by_topic_v3_and_below.results_by_partition";
    #[rustfmt::skip]
    let cases = [
        (OffsetFetch, 1, NotCoordinator, "topics.partitions", NotCoordinator),
        (OffsetFetch, 2, NotCoordinator, "", NotCoordinator),
        (OffsetFetch, 7, UnstableOffsetCommit, "topics.partitions", UnstableOffsetCommit),
        (OffsetFetch, 8, NotCoordinator, "groups", NotCoordinator),
        (OffsetFetch, 10, UnknownTopicId, "groups.topics.partitions", UnknownTopicId),
        (FindCoordinator, 3, CoordinatorNotAvailable, "", CoordinatorNotAvailable),
        (FindCoordinator, 4, CoordinatorNotAvailable, "coordinators", CoordinatorNotAvailable),
        (LeaveGroup, 2, UnknownMemberId, "", UnknownMemberId),
        (LeaveGroup, 3, UnknownMemberId, "members", UnknownMemberId),
        (LeaveGroup, 3, NotCoordinator, "", NotCoordinator),
        (AddPartitionsToTxn, 1, ProducerFenced, old_transaction, InvalidProducerEpoch),
        (AddPartitionsToTxn, 3, ProducerFenced, old_transaction, ProducerFenced),
        (AddPartitionsToTxn, 4, ProducerFenced, transactions, ProducerFenced),
        (AddPartitionsToTxn, 4, ClusterAuthorizationFailed, "", ClusterAuthorizationFailed),
        (Fetch, 5, KafkaStorageError, "responses.partitions", NotLeaderOrFollower),
        (Fetch, 6, KafkaStorageError, "responses.partitions", KafkaStorageError),
        (Fetch, 7, FetchSessionIdNotFound, "", FetchSessionIdNotFound),
        (ListOffsets, 4, OffsetNotAvailable, "topics.partitions", LeaderNotAvailable),
        (Metadata, 13, UnknownTopicOrPartition, "topics", UnknownTopicOrPartition),
        (Metadata, 13, LeaderNotAvailable, "topics.partitions", LeaderNotAvailable),
        (OffsetCommit, 9, NotCoordinator, "topics.partitions", NotCoordinator),
        (ShareFetch, 2, ShareSessionNotFound, "", ShareSessionNotFound),
        (ShareAcknowledge, 1, InvalidRecordState, "responses.partitions", InvalidRecordState),
        (DescribeShareGroupOffsets, 1, NotCoordinator, "groups", NotCoordinator),
        (WriteShareGroupState, 1, FencedStateEpoch, "results.partitions", FencedStateEpoch),
        (ElectLeaders, 0, RequestTimedOut, "replica_election_results.partition_result", RequestTimedOut),
        (ElectLeaders, 1, RequestTimedOut, "", RequestTimedOut),
    ];
    for (key, version, error, location, expected) in cases {
        let errors = inject(InjectionRule::error(error.name()), key, version, PLAIN);
        let first = errors.and_then(|errors| errors.into_iter().next());
        let expected = Some((location.to_owned(), expected));
        assert_eq!(first, expected, "{key:?} v{version} {error:?}");
    }
}

#[test]
fn the_table_has_each_api_of_the_broker_and_each_of_its_errors_once() {
    let handled: BTreeSet<ApiKey> = klar_broker::supported_apis().collect();
    let keys: BTreeSet<ApiKey> = API_ERRORS.iter().map(|row| row.api).collect();
    assert_eq!(keys.len(), API_ERRORS.len());
    for spec in APIS {
        let errors = possible_errors(spec.key);
        let distinct: BTreeSet<ErrorCode> = errors.iter().map(|found| found.error).collect();
        assert_eq!(distinct.len(), errors.len(), "{}", spec.name);
        let has_errors = handled.contains(&spec.key);
        assert_eq!(!errors.is_empty(), has_errors, "{}", spec.name);
    }
}
