//! The field trees of a selected request.

use std::sync::Arc;

use klar_model::{FrameDetail, RequestDetail, RequestSelection};
use klar_protocol::messages::{join_group, list_offsets};
use klar_protocol::{ApiKey, ErrorCode};
use klar_traffic::{CapturedRequest, TrafficLog};

use crate::captures::{TestConnection, record_batch};
use crate::pages::{push, select};
use crate::summaries::all_metadata;

pub fn detail_of(captured: &CapturedRequest) -> Arc<RequestDetail> {
    let log = &mut TrafficLog::default();
    let id = push(log, captured);
    select(log, &RequestSelection::Id(id)).unwrap()
}

pub fn outline(frame: &FrameDetail) -> String {
    let lines = frame.fields.iter().map(|field| {
        let indent = " ".repeat(field.depth.into());
        let meaning = field.meaning.as_ref().map(|text| format!(" ({text})"));
        let line = format!("{indent}{} {}", field.name, field.value);
        format!("{}{}\n", line.trim_end(), meaning.unwrap_or_default())
    });
    lines.collect()
}

#[track_caller]
fn assert_has(frame: &FrameDetail, lines: &[&str]) {
    let outline = outline(frame);
    for line in lines {
        assert!(outline.contains(line), "no {line:?} in\n{outline}");
    }
}

#[test]
fn a_produce_request_shows_its_meanings_and_its_batch() {
    let batch = record_batch(0, 6, b"value", Some(211));
    let client = &mut TestConnection::new("shop", 1);
    let captured = client.produce(&batch, Err(ErrorCode::NotLeaderOrFollower));
    let detail = detail_of(&captured);
    let expected = "\
header
 request_api_key 0 (Produce)
 request_api_version 11
 correlation_id 41
 client_id \"shop\"
body
 transactional_id null
 acks -1 (all in-sync replicas)
 timeout_ms 0
 topic_data 1 element
  [0] (orders)
   name \"orders\"
   partition_data 1 element
    [0] (partition 0)
     index 0
     records 1 batch · 6 records · 133 B
      [0] 6 records · 133 B
       base_offset 0
";
    let request = &detail.request;
    assert_has(request, &[expected, "compression none", "producer_id 1000"]);
    assert_has(
        request,
        &["max_timestamp 1700000000000 (2023-11-14T22:13:20.000Z)"],
    );
    assert_eq!(
        (&request.bytes[..], &request.omission),
        (&captured.request[..], &None)
    );
    let sequence = request
        .fields
        .iter()
        .find(|field| field.name == "base_sequence");
    assert_eq!(
        request.bytes[sequence.unwrap().range.clone()],
        211_i32.to_be_bytes()
    );
    let fields = &detail.response.as_ref().unwrap().fields;
    let errors: Vec<_> = fields.iter().filter(|field| field.is_error).collect();
    assert_eq!(errors.len(), 1);
    assert_eq!(errors[0].meaning.as_deref(), Some("NOT_LEADER_OR_FOLLOWER"));
}

#[test]
fn a_large_fetch_keeps_its_fields_but_only_its_first_bytes() {
    let batches = (0..30).map(|index| record_batch(2 * index, 2, &[b'v'; 5_000], None));
    let captured = TestConnection::new("shop", 1).fetch(0, Ok(batches.collect()));
    let whole = captured.response.as_ref().unwrap().concat();
    let detail = detail_of(&captured);
    assert_has(&detail.request, &["(orders)", "(read_uncommitted)"]);
    let response = detail.response.as_ref().unwrap();
    let lines = [
        "30 batches · 60 records · 295 KiB",
        "base_offset 14",
        "[8…] 22 more",
    ];
    assert_has(response, &lines);
    assert_eq!(response.bytes, whole[4..4 + 4096]);
    assert_eq!(response.length as usize, whole.len() - 4);
    let omission = "The bytes show the first 4.0 KiB of 295 KiB.";
    assert_eq!(response.omission.as_deref(), Some(omission));
}

#[test]
fn a_frame_with_too_many_fields_shows_its_first_ones() {
    let client = &mut TestConnection::new("shop", 1);
    let detail = detail_of(&all_metadata(client, ErrorCode::None, &[2; 5_000]));
    assert_has(&detail.request, &["topics null (all topics)"]);
    let response = detail.response.as_ref().unwrap();
    assert_has(response, &["(partition 100)", "replica_nodes [1, 2, 3]"]);
    let omission = response.omission.as_deref().unwrap();
    assert!(
        omission.starts_with("Only the first 2,000 fields"),
        "{omission}"
    );
}

#[test]
fn a_consumer_s_subscription_is_decoded() {
    let subscription = b"\0\0\0\0\0\x01\0\x06orders\xff\xff\xff\xff";
    for (protocol_type, version, is_decoded) in [
        ("consumer", 5, true),
        ("consumer", 9, true),
        ("connect", 9, false),
    ] {
        let request = join_group::JoinGroupRequest {
            protocol_type: protocol_type.into(),
            protocols: vec![join_group::JoinGroupRequestProtocol {
                name: "range".into(),
                metadata: subscription.to_vec().into(),
            }],
            ..Default::default()
        };
        let response = join_group::JoinGroupResponse::default();
        let client = &mut TestConnection::new("shop", 1);
        let detail = detail_of(&client.exchange(ApiKey::JoinGroup, version, &request, &response));
        let request = &detail.request;
        let topic = request
            .fields
            .iter()
            .find(|field| field.value == "\"orders\"");
        let bytes = topic.map(|field| &request.bytes[field.range.clone()]);
        assert_eq!(bytes, is_decoded.then_some(&b"\0\x06orders"[..]));
    }
}

#[test]
fn special_timestamps_are_named_only_in_requests() {
    let request = list_offsets::ListOffsetsRequest {
        topics: vec![list_offsets::ListOffsetsTopic {
            name: "orders".into(),
            partitions: vec![list_offsets::ListOffsetsPartition {
                timestamp: -2,
                ..Default::default()
            }],
        }],
        ..Default::default()
    };
    let response = list_offsets::ListOffsetsResponse {
        topics: vec![list_offsets::ListOffsetsTopicResponse {
            name: "orders".into(),
            partitions: vec![Default::default()],
        }],
        ..Default::default()
    };
    let client = &mut TestConnection::new("shop", 1);
    let detail = detail_of(&client.exchange(ApiKey::ListOffsets, 7, &request, &response));
    assert_has(&detail.request, &["timestamp -2 (earliest)"]);
    assert_has(detail.response.as_ref().unwrap(), &["timestamp -1\n"]);
}

#[test]
fn a_malformed_frame_shows_what_could_be_read() {
    let client = &mut TestConnection::new("shop", 1);
    let whole = client.fetch(0, Ok(vec![])).request;
    let detail = detail_of(&client.frames(whole.slice(..21), None));
    assert_has(&detail.request, &["max_wait_ms 500"]);
    let omission = "The frame is malformed: the frame ends at byte 21, 2 more were expected.";
    assert_eq!(detail.request.omission.as_deref(), Some(omission));
}
