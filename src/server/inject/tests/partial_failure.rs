//! What the broker gets and what the client gets when only a part of a request fails.

use bytes::Bytes;
use klar_model::InjectionRule;
use klar_protocol::messages::add_partitions_to_txn::AddPartitionsToTxnResponse;
use klar_protocol::messages::fetch::*;
use klar_protocol::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use klar_protocol::messages::init_producer_id::InitProducerIdResponse;
use klar_protocol::messages::join_group::JoinGroupResponse;
use klar_protocol::messages::metadata::MetadataResponse;
use klar_protocol::messages::offset_commit::OffsetCommitResponse;
use klar_protocol::messages::offset_fetch::*;
use klar_protocol::messages::produce::*;
use klar_protocol::{ApiKey, ErrorCode, WireReader};

use crate::samples::{PLAIN, SampleShape, batch, topic_id};
use crate::{arm, fail, incoming, request_body, response_body, response_frame};

fn client_gets(key: ApiKey, version: i16, parts: Option<Vec<Bytes>>) -> WireReader {
    response_body(key, version, response_frame(parts))
}

/// The response to a sample that fails as a whole, so that the broker never sees it.
fn rejected(rule: InjectionRule, key: ApiKey, version: i16) -> WireReader {
    let (hit, remaining, response) = fail(rule, &PLAIN.request(key, version)).unwrap();
    assert!(remaining.is_none() && !hit.is_work_done);
    client_gets(key, version, response.build(None))
}

/// A partition, its error and its base offset.
type ProduceResult = (i32, i16, i64);

/// A Produce response of version 13, from the numbers of its topics and their results.
fn produce_response(topics: &[(u8, &[ProduceResult])]) -> ProduceResponse {
    let partition = |&(index, error_code, base_offset)| PartitionProduceResponse {
        index,
        error_code,
        base_offset,
        ..Default::default()
    };
    let responses = topics.iter().map(|(topic, results)| TopicProduceResponse {
        topic_id: topic_id(*topic),
        partition_responses: results.iter().map(partition).collect(),
        ..Default::default()
    });
    ProduceResponse {
        responses: responses.collect(),
        ..Default::default()
    }
}

#[test]
fn only_the_selected_partition_of_a_produce_fails() {
    let frame = PLAIN.request(ApiKey::Produce, 13);
    let rule = InjectionRule::error("NOT_LEADER_OR_FOLLOWER");
    let (hit, remaining, response) = fail(rule.topic("t1").partition(0), &frame).unwrap();
    assert!(!hit.is_work_done);
    let mut expected = ProduceRequest::decode(&mut request_body(frame), 13).unwrap();
    expected.topic_data[1].partition_data.remove(0);
    let remaining = ProduceRequest::decode(&mut request_body(remaining.unwrap()), 13);
    assert_eq!(remaining.unwrap(), expected);

    let mut handled = produce_response(&[(0, &[(0, 0, 10), (1, 6, -1)]), (1, &[(1, 0, 30)])]);
    // The broker's tagged fields reach the client.
    handled.responses[0].partition_responses[1]
        .current_leader
        .leader_id = 2;
    let merged = response.build(response_parts!(Produce, 13, handled));
    let merged = ProduceResponse::decode(&mut client_gets(ApiKey::Produce, 13, merged), 13);
    let failed = produce_response(&[(1, &[(0, 6, -1)])]).responses.remove(0);
    let results = &mut handled.responses[1].partition_responses;
    results.extend(failed.partition_responses);
    assert_eq!(merged.unwrap(), handled);
}

#[test]
fn an_error_after_the_append_keeps_the_offset_and_spares_a_real_error() {
    let frame = PLAIN.request(ApiKey::Produce, 13);
    let rule = InjectionRule::error("REQUEST_TIMED_OUT").topic("t1");
    let (hit, remaining, response) = fail(rule, &frame).unwrap();
    assert!(hit.is_work_done);
    assert_eq!(remaining, Some(frame));
    let handled = produce_response(&[(0, &[(0, 0, 10)]), (1, &[(0, 0, 20), (1, 10, -1)])]);
    let parts = response.build(response_parts!(Produce, 13, handled));
    let found = ProduceResponse::decode(&mut client_gets(ApiKey::Produce, 13, parts), 13);
    let expected = produce_response(&[(0, &[(0, 0, 10)]), (1, &[(0, 7, 20), (1, 10, -1)])]);
    assert_eq!(found.unwrap(), expected);
}

#[test]
fn an_error_closes_the_connection_of_a_producer_without_acks() {
    let frame = SampleShape { acks: 0, ..PLAIN }.request(ApiKey::Produce, 9);
    let rule = InjectionRule::error("KAFKA_STORAGE_ERROR");
    let (_, remaining, response) = fail(rule.clone(), &frame).unwrap();
    assert_eq!((remaining, response.build(None)), (None, None));
    let (_, remaining, response) = fail(rule.topic("t0"), &frame).unwrap();
    assert!(remaining.is_some());
    assert_eq!(response.build(Some(Vec::new())), None);
}

#[test]
fn a_producer_id_error_spares_the_batches_without_one() {
    let mut body = request_body(PLAIN.request(ApiKey::Produce, 9));
    let mut request = ProduceRequest::decode(&mut body, 9).unwrap();
    request.topic_data[0].partition_data[1].records = Some(batch(-1));
    let frame = request_frame!(Produce, 9, request);
    let (_, remaining, _) = fail(InjectionRule::preset("producer-id-expired"), &frame).unwrap();
    request.topic_data.truncate(1);
    request.topic_data[0].partition_data.remove(0);
    assert_eq!(remaining, Some(request_frame!(Produce, 9, request)));
}

fn fetch_request(session_epoch: i32, partitions: impl Iterator<Item = i32>) -> FetchRequest {
    let partitions = partitions.map(|partition| FetchPartition {
        partition,
        ..Default::default()
    });
    FetchRequest {
        max_wait_ms: 500,
        session_id: 99,
        session_epoch,
        topics: vec![FetchTopic {
            topic_id: topic_id(0),
            partitions: partitions.collect(),
            ..Default::default()
        }],
        ..Default::default()
    }
}

#[test]
fn a_failed_partition_ends_the_long_poll_and_the_session_of_a_fetch() {
    let mut request = fetch_request(5, 0..2);
    request.replica_state.replica_id = 2;
    let rule = InjectionRule::error("OFFSET_OUT_OF_RANGE").partition(1);
    let (_, remaining, response) = fail(rule, &request_frame!(Fetch, 17, request)).unwrap();
    request.topics[0].partitions.truncate(1);
    (request.max_wait_ms, request.session_epoch) = (0, -1);
    assert_eq!(remaining, Some(request_frame!(Fetch, 17, request)));

    let mut handled = FetchResponse {
        responses: vec![FetchableTopicResponse {
            topic_id: topic_id(0),
            partitions: vec![PartitionData {
                records: Some(batch(-1).into()),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let merged = response.build(response_parts!(Fetch, 17, handled));
    let merged = FetchResponse::decode(&mut client_gets(ApiKey::Fetch, 17, merged), 17);
    handled.responses[0].partitions.push(PartitionData {
        partition_index: 1,
        error_code: ErrorCode::OffsetOutOfRange.code(),
        high_watermark: -1,
        aborted_transactions: None,
        records: Some(Bytes::new().into()),
        ..Default::default()
    });
    assert_eq!(merged.unwrap(), handled);
}

#[test]
fn a_fetch_has_no_session_while_a_rule_needs_its_partitions() {
    let rewritten = |rule: &InjectionRule, epoch| {
        let frame = request_frame!(Fetch, 17, fetch_request(epoch, 0..0));
        let frame = arm(std::slice::from_ref(rule)).without_fetch_session(&incoming(&frame))?;
        let request = FetchRequest::decode(&mut request_body(frame), 17).unwrap();
        Some((
            request.session_id,
            request.session_epoch,
            request.max_wait_ms,
        ))
    };
    let error = InjectionRule::error("NOT_LEADER_OR_FOLLOWER");
    for rule in [error.clone(), InjectionRule::disconnect().topic("t0")] {
        assert_eq!(rewritten(&rule, 5), Some((99, -1, 0)));
        assert_eq!(rewritten(&rule, 0), Some((99, -1, 500)));
        assert_eq!(rewritten(&rule, -1), None);
    }
    let others = [
        InjectionRule::disconnect(),
        InjectionRule::error("FETCH_SESSION_ID_NOT_FOUND"),
        error.clone().api("Produce"),
        error.client("till"),
    ];
    for rule in others {
        assert_eq!(rewritten(&rule, 5), None, "{}", rule.description());
    }
}

#[test]
fn the_last_partition_of_a_large_request_is_found() {
    let frame = request_frame!(Fetch, 13, fetch_request(0, 0..20_000));
    let rule = InjectionRule::error("NOT_LEADER_OR_FOLLOWER").partition(19_999);
    let (_, remaining, _) = fail(rule, &frame).unwrap();
    let remaining = FetchRequest::decode(&mut request_body(remaining.unwrap()), 13).unwrap();
    assert_eq!(remaining.topics, fetch_request(0, 0..19_999).topics);
}

#[test]
fn a_coordinator_error_fails_the_whole_commit_that_names_the_topic() {
    let rule = InjectionRule::error("NOT_COORDINATOR").topic("t1");
    let response = OffsetCommitResponse::decode(&mut rejected(rule, ApiKey::OffsetCommit, 9), 9);
    let topics = response.unwrap().topics;
    let results = topics.iter().flat_map(|topic| &topic.partitions);
    let errors: Vec<i16> = results.map(|result| result.error_code).collect();
    assert_eq!(errors, [16; 4]);
}

#[test]
fn only_the_selected_group_of_a_batch_fails() {
    let rule = InjectionRule::error("COORDINATOR_NOT_AVAILABLE").group("g0");
    let frame = PLAIN.request(ApiKey::OffsetFetch, 9);
    let (_, remaining, response) = fail(rule.clone(), &frame).unwrap();
    let remaining = OffsetFetchRequest::decode(&mut request_body(remaining.unwrap()), 9).unwrap();
    let groups: Vec<_> = remaining.groups.iter().map(|g| &g.group_id).collect();
    assert_eq!(groups, ["g1"]);
    let group = |id: &str, error_code| OffsetFetchResponseGroup {
        group_id: id.to_owned(),
        error_code,
        topics: Vec::new(),
    };
    let mut handled = OffsetFetchResponse::default();
    handled.groups.push(group("g1", 0));
    let merged = response.build(response_parts!(OffsetFetch, 9, handled));
    handled.groups.push(group("g0", 15));
    let merged = OffsetFetchResponse::decode(&mut client_gets(ApiKey::OffsetFetch, 9, merged), 9);
    assert_eq!(merged.unwrap(), handled);

    let (_, remaining, _) = fail(rule, &PLAIN.request(ApiKey::FindCoordinator, 4)).unwrap();
    let remaining = FindCoordinatorRequest::decode(&mut request_body(remaining.unwrap()), 4);
    assert_eq!(remaining.unwrap().coordinator_keys, ["g1"]);
}

#[test]
fn a_transaction_gets_all_its_partitions_or_none() {
    let rule = InjectionRule::error("TOPIC_AUTHORIZATION_FAILED").topic("t1");
    let mut body = rejected(rule, ApiKey::AddPartitionsToTxn, 3);
    let response = AddPartitionsToTxnResponse::decode(&mut body, 3).unwrap();
    let topics = response.results_by_topic_v3_and_below.iter();
    let results = topics.flat_map(|topic| &topic.results_by_partition);
    let errors: Vec<i16> = results.map(|result| result.partition_error_code).collect();
    assert_eq!(errors, [55, 55, 29, 29]);
}

#[test]
fn metadata_keeps_its_brokers_and_loses_only_the_selected_leaders() {
    let respond = |rule: InjectionRule, version| {
        let (_, _, response) = fail(rule, &PLAIN.request(ApiKey::Metadata, version)).unwrap();
        let parts = response.build(Some(PLAIN.response(ApiKey::Metadata, version)));
        MetadataResponse::decode(&mut client_gets(ApiKey::Metadata, version, parts), version)
    };
    // Without topics, the remaining request of version 0 gets all of them from the broker.
    let unknown = respond(InjectionRule::error("UNKNOWN_TOPIC_OR_PARTITION"), 0).unwrap();
    assert_eq!(unknown.brokers.len(), 2);
    let topics = unknown.topics.iter();
    let topics: Vec<_> = topics.map(|t| (t.error_code, t.partitions.len())).collect();
    assert_eq!(topics, [(3, 0); 2]);

    let leaderless = respond(InjectionRule::error("LEADER_NOT_AVAILABLE").topic("t1"), 12).unwrap();
    let partitions = leaderless.topics.iter().flat_map(|topic| &topic.partitions);
    let leaders: Vec<_> = partitions.map(|p| (p.error_code, p.leader_id)).collect();
    assert_eq!(leaders, [(0, 1), (0, 1), (5, -1), (5, -1)]);
}

#[test]
fn the_other_fields_of_a_failure_have_the_values_that_kafka_gives_them() {
    let rule = || InjectionRule::error("UNKNOWN_SERVER_ERROR");
    for (version, protocol_name) in [(6, Some(String::new())), (7, None)] {
        let mut body = rejected(rule(), ApiKey::JoinGroup, version);
        let expected = JoinGroupResponse {
            error_code: -1,
            protocol_name,
            ..Default::default()
        };
        assert_eq!(JoinGroupResponse::decode(&mut body, version), Ok(expected));
    }
    let mut body = rejected(rule(), ApiKey::InitProducerId, 5);
    let response = InitProducerIdResponse::decode(&mut body, 5).unwrap();
    assert_eq!((response.producer_id, response.producer_epoch), (-1, -1));

    let mut body = rejected(rule(), ApiKey::FindCoordinator, 4);
    let response = FindCoordinatorResponse::decode(&mut body, 4).unwrap();
    let node = &response.coordinators[1];
    assert_eq!((&*node.key, node.node_id, node.port), ("g1", -1, -1));

    let rule = InjectionRule::error("UNSTABLE_OFFSET_COMMIT");
    let response = OffsetFetchResponse::decode(&mut rejected(rule, ApiKey::OffsetFetch, 7), 7);
    let expected = OffsetFetchResponsePartition {
        partition_index: 1,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(String::new()),
        error_code: 88,
    };
    assert_eq!(response.unwrap().topics[1].partitions[1], expected);
}
