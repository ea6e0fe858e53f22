//! Errors in ShareFetch and ShareAcknowledge, which must leave the share session intact.

use bytes::Bytes;
use klar_model::InjectionRule;
use klar_protocol::messages::share_acknowledge::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse,
};
use klar_protocol::messages::share_fetch::*;
use klar_protocol::{ApiKey, ErrorCode};

use crate::samples::{PLAIN, batch, topic_id};
use crate::{fail, hits, request_body, response_body, response_frame};

/// Acknowledges a record of t0-0, and adds t0-1 to the session.
fn share_fetch() -> ShareFetchRequest {
    let accept = AcknowledgementBatch {
        first_offset: 4,
        last_offset: 4,
        acknowledge_types: vec![1],
    };
    let partition = |partition_index, acknowledgement_batches| FetchPartition {
        partition_index,
        acknowledgement_batches,
    };
    ShareFetchRequest {
        group_id: Some("g0".into()),
        share_session_epoch: 5,
        max_wait_ms: 500,
        min_bytes: 1,
        max_records: 100,
        topics: vec![FetchTopic {
            topic_id: topic_id(0),
            partitions: vec![partition(0, vec![accept]), partition(1, Vec::new())],
        }],
        ..Default::default()
    }
}

/// What the broker gets, and the client's partitions if the broker responds with this result for t0-0.
fn inject(rule: InjectionRule, handled: PartitionData) -> (ShareFetchRequest, Vec<PartitionData>) {
    let (_, remaining, response) =
        fail(rule, &request_frame!(ShareFetch, 2, share_fetch())).unwrap();
    let remaining = ShareFetchRequest::decode(&mut request_body(remaining.unwrap()), 2);
    let handled = ShareFetchResponse {
        responses: vec![ShareFetchableTopicResponse {
            topic_id: topic_id(0),
            partitions: vec![handled],
        }],
        ..Default::default()
    };
    let frame = response_frame(response.build(response_parts!(ShareFetch, 2, handled)));
    let merged = ShareFetchResponse::decode(&mut response_body(ApiKey::ShareFetch, 2, frame), 2);
    let mut topics = merged.unwrap().responses;
    assert_eq!(topics.len(), 1);
    (remaining.unwrap(), topics.remove(0).partitions)
}

/// Each partition with its fetch error and its acknowledge error.
fn errors(partitions: &[PartitionData]) -> Vec<(i32, i16, i16)> {
    let codes = |one: &PartitionData| {
        (
            one.partition_index,
            one.error_code,
            one.acknowledge_error_code,
        )
    };
    partitions.iter().map(codes).collect()
}

fn without_acquisition() -> ShareFetchRequest {
    ShareFetchRequest {
        max_wait_ms: 0,
        min_bytes: 0,
        max_records: 0,
        ..share_fetch()
    }
}

#[test]
fn a_failed_partition_stays_in_the_session_and_loses_its_acknowledgements() {
    let rule = InjectionRule::error("NOT_LEADER_OR_FOLLOWER").group("g0");
    let (remaining, partitions) = inject(rule, PartitionData::default());
    let mut expected = without_acquisition();
    expected.topics[0].partitions[0].acknowledgement_batches = Vec::new();
    assert_eq!(remaining, expected);
    assert_eq!(errors(&partitions), [(0, 6, 6), (1, 6, 0)]);
    for partition in partitions {
        let leader = partition.current_leader;
        assert_eq!((leader.leader_id, leader.leader_epoch), (-1, -1));
    }
}

#[test]
fn a_read_error_keeps_the_acknowledgements_and_their_result() {
    let handled = PartitionData {
        acknowledge_error_code: ErrorCode::InvalidRecordState.code(),
        ..Default::default()
    };
    let rule = InjectionRule::error("CORRUPT_MESSAGE").partition(0);
    let (remaining, partitions) = inject(rule, handled);
    assert_eq!(remaining, without_acquisition());
    assert_eq!(errors(&partitions), [(0, 2, 121)]);
}

#[test]
fn a_failed_acknowledgement_lets_the_fetch_acquire_records() {
    let mut handled = PartitionData {
        records: batch(-1).into(),
        acquired_records: vec![AcquiredRecords::default()],
        ..Default::default()
    };
    let rule = InjectionRule::error("INVALID_RECORD_STATE");
    let (remaining, partitions) = inject(rule.clone(), handled.clone());
    let mut expected = share_fetch();
    expected.topics[0].partitions[0].acknowledgement_batches = Vec::new();
    assert_eq!(remaining, expected);
    handled.acknowledge_error_code = ErrorCode::InvalidRecordState.code();
    assert_eq!(partitions, [handled]);
    assert!(!hits(rule, &request_frame!(ShareFetch, 2, expected)));
}

#[test]
fn the_broker_counts_a_share_acknowledge_whose_partitions_all_fail() {
    let frame = PLAIN.request(ApiKey::ShareAcknowledge, 2);
    let decode = |frame: Bytes| ShareAcknowledgeRequest::decode(&mut request_body(frame), 2);
    let (_, remaining, response) = fail(InjectionRule::error("121"), &frame).unwrap();
    let expected = ShareAcknowledgeRequest {
        topics: Vec::new(),
        ..decode(frame).unwrap()
    };
    assert_eq!(decode(remaining.unwrap()), Ok(expected));

    // An error of the session is the broker's to report.
    let handled = ShareAcknowledgeResponse {
        error_code: ErrorCode::ShareSessionNotFound.code(),
        ..Default::default()
    };
    let frame = response_frame(response.build(response_parts!(ShareAcknowledge, 2, handled)));
    let mut body = response_body(ApiKey::ShareAcknowledge, 2, frame);
    assert_eq!(ShareAcknowledgeResponse::decode(&mut body, 2), Ok(handled));
}
