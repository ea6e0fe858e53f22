//! The row that a request gets, and its texts.

use bytes::Bytes;
use klar_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use klar_model::{
    InjectedFault, InjectionHit, InjectionRule, MAX_TRACED_PARTITIONS, RequestEnding, TracedRequest,
};
use klar_protocol::messages::{
    api_versions, fetch, find_coordinator, heartbeat, join_group, metadata, offset_commit,
};
use klar_protocol::records::BatchBuilder;
use klar_protocol::{ApiKey, ErrorCode};
use klar_traffic::{CapturedRequest, TrafficLog, result_text, rule_like, subject_text};

use crate::captures::{
    ORDERS_ID, TestConnection, record_batch, request_frame, response_parts, topic_names,
};

pub fn row(captured: &CapturedRequest) -> TracedRequest {
    (*TrafficLog::default().push(captured, &topic_names)).clone()
}

pub fn line(captured: &CapturedRequest) -> String {
    let row = row(captured);
    format!(
        "{} | {} | {}",
        row.api,
        subject_text(&row),
        result_text(&row)
    )
}

pub fn with_fault(
    mut captured: CapturedRequest,
    fault: InjectedFault,
    is_work_done: bool,
) -> CapturedRequest {
    captured.ending = match fault {
        InjectedFault::Disconnect | InjectedFault::DropResponse => RequestEnding::ClosedByBroker {
            reason: "rule 3 closed the connection".into(),
        },
        InjectedFault::NoResponse => RequestEnding::ResponseWithheld,
        _ => RequestEnding::Responded,
    };
    if fault == InjectedFault::Disconnect {
        captured.response = None;
    }
    captured.injection = Some(InjectionHit {
        rule: 3,
        fault,
        is_work_done,
    });
    captured
}

pub fn classic_heartbeat(client: &mut TestConnection, error: ErrorCode) -> CapturedRequest {
    let request = heartbeat::HeartbeatRequest {
        group_id: "billing".into(),
        generation_id: 4,
        ..Default::default()
    };
    let response = heartbeat::HeartbeatResponse {
        error_code: error.code(),
        ..Default::default()
    };
    client.exchange(ApiKey::Heartbeat, 4, &request, &response)
}

pub fn join(client: &mut TestConnection, error: ErrorCode) -> CapturedRequest {
    let request = join_group::JoinGroupRequest {
        group_id: "billing".into(),
        ..Default::default()
    };
    let response = join_group::JoinGroupResponse {
        error_code: error.code(),
        ..Default::default()
    };
    client.exchange(ApiKey::JoinGroup, 9, &request, &response)
}

pub fn coordinator(client: &mut TestConnection, error: ErrorCode) -> CapturedRequest {
    let request = find_coordinator::FindCoordinatorRequest {
        key: "billing".into(),
        ..Default::default()
    };
    let response = find_coordinator::FindCoordinatorResponse {
        error_code: error.code(),
        node_id: 2,
        ..Default::default()
    };
    client.exchange(ApiKey::FindCoordinator, 3, &request, &response)
}

/// A Metadata request for all topics. Its response has `orders`, with these leaders; -1 is none.
pub fn all_metadata(
    client: &mut TestConnection,
    error: ErrorCode,
    leaders: &[i32],
) -> CapturedRequest {
    let partition = |(&leader_id, partition_index)| metadata::MetadataResponsePartition {
        error_code: ErrorCode::LeaderNotAvailable.code() * i16::from(leader_id < 0),
        partition_index,
        leader_id,
        replica_nodes: vec![1, 2, 3],
        ..Default::default()
    };
    let response = metadata::MetadataResponse {
        topics: vec![metadata::MetadataResponseTopic {
            error_code: error.code(),
            name: Some("orders".into()),
            partitions: leaders.iter().zip(0..).map(partition).collect(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let request = metadata::MetadataRequest {
        topics: None,
        ..Default::default()
    };
    client.exchange(ApiKey::Metadata, 12, &request, &response)
}

/// An OffsetCommit for as many partitions of `orders` as there are errors.
pub fn commit(client: &mut TestConnection, errors: &[ErrorCode]) -> CapturedRequest {
    let requested = |partition_index| offset_commit::OffsetCommitRequestPartition {
        partition_index,
        ..Default::default()
    };
    let request = offset_commit::OffsetCommitRequest {
        group_id: "billing".into(),
        generation_id_or_member_epoch: 4,
        topics: vec![offset_commit::OffsetCommitRequestTopic {
            topic_id: ORDERS_ID,
            partitions: (0..errors.len() as i32).map(requested).collect(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let result = |(&error, partition_index)| offset_commit::OffsetCommitResponsePartition {
        partition_index,
        error_code: ErrorCode::code(error),
    };
    let response = offset_commit::OffsetCommitResponse {
        topics: vec![offset_commit::OffsetCommitResponseTopic {
            topic_id: ORDERS_ID,
            partitions: errors.iter().zip(0..).map(result).collect(),
            ..Default::default()
        }],
        ..Default::default()
    };
    client.exchange(ApiKey::OffsetCommit, 10, &request, &response)
}

#[test]
fn rows_say_what_a_request_concerns_and_how_it_ended() {
    let client = &mut TestConnection::new("shop", 1);
    let batch = record_batch(0, 6, b"x", None);
    let ok = ErrorCode::None;
    let mut unacknowledged = client.produce(&batch, Ok(0));
    (unacknowledged.response, unacknowledged.ending) = (None, RequestEnding::NoResponseExpected);
    let mut abandoned = client.fetch(0, Ok(vec![]));
    (abandoned.response, abandoned.ending) = (None, RequestEnding::ClosedByClient);
    let produced = client.produce(&batch, Ok(7));
    let faulty = |fault| with_fault(produced.clone(), fault, true);
    #[rustfmt::skip]
    let table = [
        (produced.clone(), "Produce | orders-0 | ok · 6 records"),
        (unacknowledged, "Produce | orders-0 | acks=0 · 6 records"),
        (faulty(InjectedFault::DropResponse), "Produce | orders-0 | response lost"),
        (faulty(InjectedFault::NoResponse), "Produce | orders-0 | no response"),
        (faulty(InjectedFault::Disconnect), "Produce | orders-0 | disconnected"),
        (client.produce(&batch, Err(ErrorCode::MessageTooLarge)), "Produce | orders-0 | MESSAGE_TOO_LARGE"),
        (client.fetch(0, Ok(vec![batch.clone()])), "Fetch | orders-0 | ok · 6 records"),
        (client.fetch(0, Ok(vec![])), "Fetch | orders-0 | idle"),
        (abandoned, "Fetch | orders-0 | closed by the client"),
        (all_metadata(client, ok, &[1, 2]), "Metadata | all topics | ok"),
        (join(client, ok), "JoinGroup | billing | ok"),
        (coordinator(client, ok), "FindCoordinator | billing | ok"),
        (commit(client, &[ok; 4]), "OffsetCommit | billing · orders-0,1 +2 | ok"),
        (commit(client, &[ok, ok, ErrorCode::NotCoordinator]), "OffsetCommit | billing · orders-2,0 +1 | NOT_COORDINATOR"),
        (client.frames(Bytes::from_static(b"\0\x26\0\x01\0\0\0\x05\0\x01c.."), None), "Unknown(38) |  | ok"),
        (client.frames(Bytes::from_static(b"GET / HTTP/1.1"), None), "Unknown |  | ok"),
    ];
    for (captured, expected) in table {
        assert_eq!(line(&captured), expected);
    }
}

#[test]
fn errors_that_healthy_clients_meet_are_no_failures() {
    use ErrorCode::*;
    let client = &mut TestConnection::new("shop", 1);
    let mut too_new = request_frame(
        "shop",
        ApiKey::ApiVersions,
        3,
        &api_versions::ApiVersionsRequest::default(),
    )
    .to_vec();
    too_new[3] = 99;
    let refusal = klar_protocol::apis::api_versions(99, |_| true, 0);
    let refusal = response_parts(ApiKey::ApiVersions, 0, &refusal);
    let rebalance = classic_heartbeat(client, RebalanceInProgress);
    let injected = InjectedFault::Error("REBALANCE_IN_PROGRESS".into());
    #[rustfmt::skip]
    let table = [
        (client.frames(too_new.into(), Some(refusal)), UnsupportedVersion, false),
        (join(client, MemberIdRequired), MemberIdRequired, false),
        (join(client, UnknownMemberId), UnknownMemberId, true),
        (join(client, CoordinatorNotAvailable), CoordinatorNotAvailable, true),
        (coordinator(client, CoordinatorNotAvailable), CoordinatorNotAvailable, false),
        (rebalance.clone(), RebalanceInProgress, false),
        (join(client, RebalanceInProgress), RebalanceInProgress, false),
        (commit(client, &[RebalanceInProgress]), RebalanceInProgress, true),
        (with_fault(rebalance.clone(), InjectedFault::DelayMs(5), true), RebalanceInProgress, false),
        (with_fault(rebalance, injected, false), RebalanceInProgress, true),
        (all_metadata(client, LeaderNotAvailable, &[]), LeaderNotAvailable, false),
        (all_metadata(client, None, &[1, -1]), LeaderNotAvailable, true),
        (all_metadata(client, UnknownTopicOrPartition, &[]), UnknownTopicOrPartition, true),
        (client.fetch(9, Err(OffsetOutOfRange)), OffsetOutOfRange, true),
    ];
    for (captured, error, has_failed) in table {
        let row = row(&captured);
        let codes: Vec<i16> = row.errors.iter().map(|error| error.code).collect();
        assert_eq!(codes, [error.code()], "{row:?}");
        assert_eq!(row.has_failed(), has_failed, "{row:?}");
    }
}

#[test]
fn a_fetch_in_a_session_gets_its_partitions_from_the_response() {
    let client = &mut TestConnection::new("shop", 1);
    let batches = (0..20).map(|index| record_batch(10 + 3 * index, 3, &[b'v'; 900], None));
    let mut captured = client.fetch(10, Ok(batches.collect()));
    assert!(captured.response.as_ref().unwrap().len() > 20);
    captured.request = request_frame("shop", ApiKey::Fetch, 16, &fetch::FetchRequest::default());
    let row = row(&captured);
    assert_eq!((row.records, row.partition_count), (60, 1));
    assert_eq!(row.topics, ["orders"]);
    assert_eq!(row.partitions[0].offsets, Some(Offset(10)..Offset(70)));
}

#[test]
fn a_fetch_counts_neither_markers_nor_records_that_the_consumer_drops() {
    // One producer writes three transactions, each of one record and a marker.
    let batch = |offset: i64| {
        let builder = BatchBuilder::new().base(Offset(offset), LeaderEpoch(0));
        let mut builder = builder
            .transactional()
            .producer(ProducerId(7), ProducerEpoch(0), 0);
        if offset % 2 == 1 {
            builder = builder.control();
        }
        builder.push(0, Some(&[0; 4]), Some(&[0; 6]), &[]);
        Bytes::from(builder.build().unwrap())
    };

    for (aborted_from, expected) in [(&[][..], 3), (&[2], 2), (&[4, 0], 1)] {
        let aborted = aborted_from.iter().map(|first| fetch::AbortedTransaction {
            producer_id: 7,
            first_offset: *first,
        });
        let partition = fetch::PartitionData {
            aborted_transactions: Some(aborted.collect()),
            records: Some(Vec::from_iter((0..6).map(batch)).into()),
            ..Default::default()
        };
        let response = fetch::FetchResponse {
            responses: vec![fetch::FetchableTopicResponse {
                topic_id: ORDERS_ID,
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };

        let (mut client, request) = (
            TestConnection::new("shop", 1),
            fetch::FetchRequest::default(),
        );
        let captured = client.exchange(ApiKey::Fetch, 16, &request, &response);
        assert_eq!(row(&captured).records, expected, "{aborted_from:?}");
    }
}

#[test]
fn an_error_is_found_among_thousands_of_partitions() {
    let client = &mut TestConnection::new("shop", 1);
    let mut leaders = vec![1; 3_000];
    leaders[2_999] = -1;
    let metadata = line(&all_metadata(client, ErrorCode::None, &leaders));
    assert_eq!(
        metadata,
        "Metadata | orders-2999 +2999 | LEADER_NOT_AVAILABLE"
    );
    let row = row(&commit(client, &[ErrorCode::NotCoordinator; 6_000]));
    assert!(row.has_failed());
    assert_eq!(row.partitions.len(), MAX_TRACED_PARTITIONS);
}

#[test]
fn a_client_id_is_one_short_line() {
    let client = &mut TestConnection::new(&format!("a\n\u{1b}{}", "b".repeat(9_000)), 1);
    let row = row(&join(client, ErrorCode::None));
    assert!(row.client_id.starts_with("a\\n\\u{1b}bb"));
    assert!(row.client_id.ends_with('…') && row.client_id.len() < 300);
    assert_eq!(rule_like(&row).selector.client, None);
}

#[test]
fn a_rule_like_a_request_fails_the_next_one_in_the_same_way() {
    let client = &mut TestConnection::new("shop", 1);
    let batch = record_batch(0, 1, b"x", None);
    let produced = client.produce(&batch, Ok(0));
    let most_common = klar_inject::possible_errors(ApiKey::Produce)[0].error;
    #[rustfmt::skip]
    let table = [
        (client.produce(&batch, Err(ErrorCode::NotEnoughReplicas)), InjectionRule::error("NOT_ENOUGH_REPLICAS")),
        (client.produce(&batch, Err(ErrorCode::MemberIdRequired)), InjectionRule::error(most_common.name())),
        (produced.clone(), InjectionRule::error(most_common.name())),
        (with_fault(produced, InjectedFault::DropResponse, true), InjectionRule::drop_response()),
    ];
    for (captured, fault) in table {
        let expected = fault.api("Produce").client("shop").topic("orders").times(1);
        assert_eq!(rule_like(&row(&captured)), expected);
    }
}
