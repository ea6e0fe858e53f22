//! Client quotas, with the exact throttle times of Kafka's formula: bytes / quota, less a window of at least 10 s.

use std::sync::Arc;

use bytes::Bytes;
use klar_base::ids::{BrokerId, ConnectionId};
use klar_broker::{ConnectionIdentity, supported_apis};
use klar_model::{Durability, EventKind, SecuritySnapshot, SnapshotFocus};
use klar_protocol::fields::{DecodedValue, FrameDirection, describe};
use klar_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, EntityData, EntryData, OpData,
};
use klar_protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use klar_protocol::messages::fetch::FetchResponse;
use klar_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use klar_protocol::messages::offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
use klar_protocol::messages::produce::ProduceResponse;
use klar_protocol::request::RequestHeader;
use klar_protocol::{ApiKey, WireWriter, apis};

use crate::cluster::TestCluster;
use crate::rig::{RequestOutcome, TestBroker, ask, batch, fetch_request, produce_request};

const PRODUCE: &str = "producer_byte_rate";
const FETCH: &str = "consumer_byte_rate";
const REQUEST: &str = "request_percentage";

type Entity<'a> = &'a [(&'a str, Option<&'a str>)];

const EVERY_USER: Entity<'_> = &[("user", None)];

fn quota_request(entity: Entity<'_>, key: &str, value: Option<f64>) -> AlterClientQuotasRequest {
    let parts = entity.iter().map(|(kind, name)| EntityData {
        entity_type: (*kind).to_owned(),
        entity_name: name.map(str::to_owned),
    });
    AlterClientQuotasRequest {
        entries: vec![EntryData {
            entity: parts.collect(),
            ops: vec![OpData {
                key: key.to_owned(),
                value: value.unwrap_or_default(),
                remove: value.is_none(),
            }],
        }],
        validate_only: false,
    }
}

pub fn set_quota(rig: &mut TestBroker, entity: Entity<'_>, key: &str, value: Option<f64>) {
    let own = connect_as(rig, None);
    let request = quota_request(entity, key, value);
    let response = ask!(
        rig,
        own,
        AlterClientQuotas,
        1,
        request,
        AlterClientQuotasResponse
    );
    assert_eq!(response.entries[0].error_code, 0, "{response:?}");
}

/// Connects as a user, or else as klar itself.
fn connect_as(rig: &mut TestBroker, user: Option<&str>) -> ConnectionId {
    let id = rig.connect();
    let user = user.map(str::to_owned);
    let identity = ConnectionIdentity::OwnClient { user };
    rig.broker.on_identified(rig.now, id, identity);
    id
}

fn with_quota(key: &str, value: f64) -> TestBroker {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    set_quota(&mut rig, EVERY_USER, key, Some(value));
    rig
}

/// Sends a Produce request of exactly `bytes` bytes.
fn send_produce(
    rig: &mut TestBroker,
    from: ConnectionId,
    client_id: &str,
    bytes: usize,
    acks: i16,
) {
    let frame = |value_bytes: usize| {
        let mut writer = WireWriter::new();
        let header = RequestHeader {
            api_key: ApiKey::Produce,
            api_version: 8,
            correlation_id: 1,
            client_id: Some(client_id.to_owned()),
        };
        header.encode(&mut writer).unwrap();
        let records = batch(rig.now, &[&"x".repeat(value_bytes)]);
        let request = produce_request("t", 0, Some(records), acks);
        request.encode(&mut writer, 8).unwrap();
        Bytes::from(writer.finish_frame().concat()).slice(4..)
    };
    let frame = frame(2 * bytes - frame(bytes).len());
    assert_eq!(frame.len(), bytes);
    rig.send_frame(from, frame);
}

fn produce_throttle_ms(rig: &mut TestBroker, from: ConnectionId) -> i32 {
    let response = ProduceResponse::decode(&mut rig.body(from, ApiKey::Produce, 8), 8).unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    response.throttle_time_ms
}

/// Produces on a new connection, and returns the throttle time.
fn produce_as(rig: &mut TestBroker, user: &str, client_id: &str, bytes: usize) -> i32 {
    let from = connect_as(rig, Some(user));
    send_produce(rig, from, client_id, bytes, 1);
    produce_throttle_ms(rig, from)
}

fn security(rig: &mut TestBroker) -> Arc<SecuritySnapshot> {
    let focus = SnapshotFocus::default();
    rig.broker.build_snapshot(rig.now, &focus).security
}

#[test]
fn a_throttled_produce_is_written_and_the_next_request_waits() {
    let mut rig = with_quota(PRODUCE, 100.0);
    let from = rig.connect();
    send_produce(&mut rig, from, "app", 1_000, 1);
    assert_eq!(produce_throttle_ms(&mut rig, from), 0);
    send_produce(&mut rig, from, "app", 250, -1);
    assert_eq!(produce_throttle_ms(&mut rig, from), 2_500);
    send_produce(&mut rig, from, "app", 250, 1);
    rig.pass_ms(2_499);
    assert!(rig.outcome(from).is_none());
    assert_eq!(rig.fetch("t", 0, 0).1.len(), 2);
    rig.pass_ms(1);
    // The window is 10 s plus the half of the current second.
    assert_eq!(produce_throttle_ms(&mut rig, from), 15_000 - 10_500);

    let throttled = security(&mut rig).throttled.clone();
    let [client] = &throttled[..] else {
        panic!("{throttled:?}");
    };
    assert_eq!(
        (&*client.principal, &*client.client_id),
        ("User:ANONYMOUS", "app")
    );
    assert_eq!((&*client.quota.key, client.quota.value), (PRODUCE, 100.0));
    assert_eq!((client.throttle_time_ms, client.total_ms), (4_500, 7_000));
}

#[test]
fn acks_0_mutes_the_connection_and_is_exempt_from_the_request_quota() {
    let mut rig = with_quota(PRODUCE, 100.0);
    set_quota(&mut rig, EVERY_USER, REQUEST, Some(1e-9));
    let from = rig.connect();
    for bytes in [500, 550] {
        send_produce(&mut rig, from, "app", bytes, 0);
        assert!(matches!(rig.outcome(from), Some(RequestOutcome::Silent)));
    }
    send_produce(&mut rig, from, "app", 500, 0);
    rig.pass_ms(499);
    assert!(rig.outcome(from).is_none());
    rig.pass_ms(1);
    assert!(matches!(rig.outcome(from), Some(RequestOutcome::Silent)));

    send_produce(&mut rig, from, "app", 500, 0);
    rig.broker.on_disconnected(rig.now, from);
    rig.pass_ms(20_000);
    assert!(rig.outcome(from).is_none());
}

#[test]
fn samples_leave_the_window_that_the_settings_give() {
    let settings = [
        ("quota.window.num", "3"),
        ("quota.window.size.seconds", "2"),
    ];
    let mut rig = TestBroker::with(Durability::Os, &settings);
    rig.create("t", 1, &[]);
    set_quota(&mut rig, EVERY_USER, PRODUCE, Some(100.0));
    assert_eq!(produce_as(&mut rig, "a", "app", 1_000), 10_000 - 4_000);
    rig.pass_ms(5_999);
    assert_eq!(produce_as(&mut rig, "a", "app", 300), 13_000 - 5_999);
    rig.pass_ms(1);
    assert_eq!(produce_as(&mut rig, "a", "app", 300), 6_000 - 4_001);
}

/// Each level of precedence, and whether another client id of the user and another user of the client id share its rate.
const LEVELS: [(Entity<'_>, bool, bool); 8] = [
    (
        &[("user", Some("a")), ("client-id", Some("x"))],
        false,
        false,
    ),
    (&[("user", Some("a")), ("client-id", None)], false, false),
    (&[("user", Some("a"))], true, false),
    (&[("user", None), ("client-id", Some("x"))], false, false),
    (&[("user", None), ("client-id", None)], false, false),
    (&[("user", None)], true, false),
    (&[("client-id", Some("x"))], false, true),
    (&[("client-id", None)], false, true),
];

#[test]
fn the_strongest_of_eight_levels_applies() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    for (level, (entity, ..)) in (1..).zip(LEVELS) {
        set_quota(&mut rig, entity, PRODUCE, Some(f64::from(level)));
    }
    for (level, (entity, ..)) in (1..).zip(LEVELS) {
        assert_eq!(
            produce_as(&mut rig, "a", "x", 840),
            840_000 / level - 10_000
        );
        set_quota(&mut rig, entity, PRODUCE, None);
        rig.pass_ms(11_000);
    }
    assert_eq!(produce_as(&mut rig, "a", "x", 840), 0);
}

#[test]
fn clients_share_a_rate_if_they_agree_in_the_parts_of_its_entity() {
    for (entity, shared_by_user, shared_by_client_id) in LEVELS {
        let mut rig = TestBroker::new();
        rig.create("t", 1, &[]);
        set_quota(&mut rig, entity, PRODUCE, Some(100.0));
        assert_eq!(produce_as(&mut rig, "a", "x", 1_000), 0);
        let shares = [("a", "y"), ("b", "x"), ("a", "x")]
            .map(|(user, client_id)| produce_as(&mut rig, user, client_id, 500) > 0);
        assert_eq!(
            shares,
            [shared_by_user, shared_by_client_id, true],
            "{entity:?}"
        );
        let is_of_user = produce_as(&mut rig, "a", "", 2_000) > 0;
        assert_eq!(is_of_user, shared_by_user, "{entity:?}");
    }
}

#[test]
fn an_open_connection_follows_a_changed_quota_and_klar_itself_has_none() {
    let mut rig = with_quota(PRODUCE, 1_000.0);
    let (from, own) = (rig.connect(), connect_as(&mut rig, None));
    send_produce(&mut rig, from, "app", 1_000, 1);
    assert_eq!(produce_throttle_ms(&mut rig, from), 0);
    set_quota(&mut rig, EVERY_USER, PRODUCE, Some(100.0));
    for (from, throttle_ms) in [(own, 0), (from, 20_000)] {
        send_produce(&mut rig, from, "app", 2_000, 1);
        assert_eq!(produce_throttle_ms(&mut rig, from), throttle_ms);
    }
}

fn fetch(
    rig: &mut TestBroker,
    from: ConnectionId,
    offset: i64,
    session: (i32, i32),
) -> FetchResponse {
    let mut request = fetch_request("t", 0, offset);
    (request.session_id, request.session_epoch) = session;
    ask!(rig, from, Fetch, 12, request, FetchResponse)
}

fn record_bytes(response: &FetchResponse) -> usize {
    let records = response.responses[0].partitions[0].records.as_ref();
    records.unwrap().len()
}

#[test]
fn a_throttled_fetch_is_empty_is_not_counted_and_keeps_its_session() {
    let mut rig = with_quota(FETCH, 100.0);
    for _ in 0..3 {
        rig.produce("t", 0, &[&"x".repeat(530)]);
    }
    let from = rig.connect();
    // A fetch is capped at the 1,000 bytes that a window allows.
    let first = fetch(&mut rig, from, 0, (0, 0));
    assert_eq!((first.throttle_time_ms, record_bytes(&first)), (0, 600));
    let session = first.session_id;
    let throttled = |session_id| FetchResponse {
        throttle_time_ms: 2_000,
        session_id,
        ..FetchResponse::default()
    };
    assert_eq!(fetch(&mut rig, from, 1, (session, 1)), throttled(session));
    let other = rig.connect();
    assert_eq!(fetch(&mut rig, other, 1, (0, 0)), throttled(0));
    let snapshot = rig
        .broker
        .build_snapshot(rig.now, &SnapshotFocus::default());
    assert_eq!(snapshot.totals.bytes_out, 600);

    rig.pass_ms(11_000);
    let next = fetch(&mut rig, from, 1, (session, 2));
    assert_eq!((next.throttle_time_ms, record_bytes(&next)), (0, 600));
}

#[test]
fn the_request_quota_counts_modelled_time_and_throttles_for_at_most_one_sample() {
    // A request takes 0.1 ms and 1 ns per byte, and this quota allows 0.1 ms per second.
    let mut rig = with_quota(REQUEST, 0.01);
    let mut throttle_ms = || {
        let (from, request) = (rig.connect(), ListGroupsRequest::default());
        ask!(rig, from, ListGroups, 1, request, ListGroupsResponse).throttle_time_ms
    };
    let throttles: Vec<i32> = (0..12).map(|_| throttle_ms()).collect();
    // Ten requests of 14 bytes with responses of 18 bytes are 0.32 µs too much.
    assert_eq!(throttles, [0, 0, 0, 0, 0, 0, 0, 0, 0, 3, 1_000, 1_000]);

    let (from, request) = (rig.connect(), ApiVersionsRequest::default());
    let response = ask!(rig, from, ApiVersions, 2, request, ApiVersionsResponse);
    assert_eq!(response.throttle_time_ms, 1_000);
    let (from, request) = (rig.connect(), OffsetDeleteRequest::default());
    rig.send(from, ApiKey::OffsetDelete, 0, |writer| {
        request.encode(writer, 0).unwrap()
    });
    rig.pass_ms(1_000);
    let response = OffsetDeleteResponse::decode(&mut rig.body(from, ApiKey::OffsetDelete, 0), 0);
    assert_eq!(response.unwrap().throttle_time_ms, 1_000);
}

#[test]
fn the_throttle_time_is_set_in_every_version_of_every_response_that_has_one() {
    for api in supported_apis() {
        for version in apis::api(api).versions() {
            // Zeros make empty lists and strings, and ones do in the flexible versions. Trailing bytes are ignored.
            let filler = u8::from(apis::api(api).is_flexible(version));
            let mut writer = WireWriter::new();
            klar_protocol::response::encode_header(&mut writer, api, version, 1);
            writer.raw_bytes(&vec![filler; 64].into());
            let set = klar_inject::with_throttle_time(api, version, &writer.finish_frame(), 777);
            let mut rows = apis::api(api).response.fields.iter();
            let has_field = rows.any(|row| row.name == "throttle_time_ms" && row.is_in(version));
            assert_eq!(set.is_some(), has_field, "{api:?} v{version}");
            if let Some(frame) = set {
                let tree = describe(api, version, FrameDirection::Response, &frame.slice(4..));
                let mut fields = tree.nodes[1].children.iter();
                let field = fields.find(|field| field.name == "throttle_time_ms");
                assert_eq!(
                    field.unwrap().value,
                    DecodedValue::Int(777),
                    "{api:?} v{version}"
                );
            }
        }
    }
}

#[test]
fn forwarded_requests_are_throttled_and_replication_is_not() {
    let mut cluster = TestCluster::new(3, Durability::Os);
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "t", 3);
    cluster.pass_ms(500);
    let leader = cluster.leader(BrokerId(1), "t").unwrap();
    let mut alter = |at: i32, key: &str, value: f64| {
        let client = cluster.connect(BrokerId(at));
        let request = quota_request(EVERY_USER, key, Some(value));
        let response = ask!(
            cluster,
            client,
            AlterClientQuotas,
            1,
            request,
            AlterClientQuotasResponse
        );
        cluster.pass_ms(500);
        response.throttle_time_ms
    };
    assert_eq!(alter(1, REQUEST, 1e-9), 0);
    assert_eq!([1, 2, 3].map(|at| alter(at, FETCH, 1.0)), [1_000; 3]);
    assert_eq!(cluster.produce(leader, "t", &["replicated"]), (0, 0));
}

#[test]
fn changes_are_events_and_snapshots_share_what_has_not_changed() {
    let mut rig = with_quota(PRODUCE, 100.0);
    let before = security(&mut rig);
    assert_eq!((before.quotas.len(), before.quotas[0].value), (1, 100.0));
    set_quota(&mut rig, EVERY_USER, PRODUCE, Some(100.0));
    assert_eq!(produce_as(&mut rig, "a", "app", 500), 0);
    let after = security(&mut rig);
    assert!(Arc::ptr_eq(&before.quotas, &after.quotas));
    assert!(Arc::ptr_eq(&before.throttled, &after.throttled));
    set_quota(&mut rig, EVERY_USER, PRODUCE, None);
    assert!(security(&mut rig).quotas.is_empty());
    let changes = rig.events.iter().filter_map(|event| match event {
        EventKind::SecurityChanged { change } => Some(change.as_str()),
        _ => None,
    });
    let expected = [
        "Set producer_byte_rate = 100 for default user.",
        "Removed producer_byte_rate for default user.",
    ];
    assert_eq!(changes.collect::<Vec<_>>(), expected);
}
