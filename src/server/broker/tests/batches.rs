//! Which batches a broker refuses, with the errors of Apache Kafka 4.4.

use bytes::Bytes;
use klar_protocol::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceResponse, TopicProduceData,
};
use klar_protocol::records::{BatchBuilder, BatchHeader, CompressionCodec};

use crate::rig::{TestBroker, ask, batch, idempotent, produce_request};

pub fn compressed(rig: &TestBroker, codec: CompressionCodec, values: &[&[u8]]) -> Bytes {
    let mut builder = BatchBuilder::new().codec(codec);
    for value in values {
        builder.push(rig.now.as_ms(), None, Some(value), &[]);
    }
    builder.build().unwrap().into()
}

/// A batch whose header says something else about its records.
fn with_claimed_counts(batch: &Bytes, record_count: i32, last_offset_delta: i32) -> Bytes {
    let mut header = BatchHeader::parse(batch).unwrap();
    (header.record_count, header.last_offset_delta) = (record_count, last_offset_delta);
    let mut claims = [&header.to_bytes()[..], &batch[BatchHeader::BYTES..]].concat();
    header.crc = crc32c::crc32c(&claims[BatchHeader::CRC_COVERS_FROM..]);
    claims[..BatchHeader::BYTES].copy_from_slice(&header.to_bytes());
    claims.into()
}

/// CORRUPT_MESSAGE would have producers send the same batch until they give up.
#[test]
fn a_batch_with_a_wrong_record_count_gets_a_non_retriable_error() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    let connection = rig.connect();
    let batch = compressed(&rig, CompressionCodec::None, &[b"a", b"b"]);
    for (count, delta) in [(3, 2), (1, 0), (2, 5), (0, -1), (-1, 1), (3, 1), (1, 1)] {
        let claims = with_claimed_counts(&batch, count, delta);
        assert_eq!(rig.produce_bytes(connection, "t", 0, claims).0, 87);
    }
    assert_eq!(rig.produce_bytes(connection, "t", 0, batch), (0, 0));
}

#[test]
fn a_batch_larger_than_a_segment_is_record_list_too_large() {
    let mut rig = TestBroker::new();
    let sizes = [
        ("segment.bytes", "1048576"),
        ("max.message.bytes", "2000000"),
    ];
    rig.create("t", 1, &sizes);
    let connection = rig.connect();
    for (bytes, want) in [
        (1_040_000, (0, 0)),
        (1_048_576, (18, -1)),
        (2_000_000, (10, -1)),
    ] {
        let batch = compressed(&rig, CompressionCodec::None, &[&vec![7; bytes]]);
        assert_eq!(rig.produce_bytes(connection, "t", 0, batch), want);
    }
}

#[test]
fn kip_110_zstd_is_for_clients_that_know_it() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    let connection = rig.connect();
    for (version, want) in [(3, 76), (6, 76), (7, 0), (12, 0)] {
        let batch = compressed(&rig, CompressionCodec::Zstd, &[b"a"]);
        let request = produce_request("t", 0, Some(batch), -1);
        let response = ask!(rig, connection, Produce, version, request, ProduceResponse);
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, want, "version {version}");
    }
}

/// A partition's response to these records.
fn produce_response(rig: &mut TestBroker, topic: &str, records: Bytes) -> PartitionProduceResponse {
    let connection = rig.connect();
    let request = produce_request(topic, 0, Some(records), -1);
    let mut response = ask!(rig, connection, Produce, 9, request, ProduceResponse);
    response.responses.remove(0).partition_responses.remove(0)
}

/// A batch with other bytes after its header.
fn with_body(batch: &Bytes, records: &[u8]) -> Bytes {
    let mut header = BatchHeader::parse(batch).unwrap();
    header.length = i32::try_from(BatchHeader::BYTES - 12 + records.len()).unwrap();
    let head = header.to_bytes();
    let covered = crc32c::crc32c(&head[BatchHeader::CRC_COVERS_FROM..]);
    header.crc = crc32c::crc32c_append(covered, records);
    [&header.to_bytes()[..], records].concat().into()
}

#[test]
fn trailing_bytes_in_a_record_or_a_batch_are_rejected() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    let good = compressed(&rig, CompressionCodec::None, &[b"a"]);
    let record = &good[BatchHeader::BYTES..];
    assert_eq!(record, [14, 0, 0, 0, 1, 2, b'a', 0]);
    for wrong in [
        &[16, 0, 0, 0, 1, 2, b'a', 0, 0][..],
        &[14, 0, 0, 0, 1, 2, b'a', 2],
        &[14, 0, 0, 0, 1, 2, b'a', 1],
        &[14, 0, 0, 0, 1, 2, b'a', 0, 0],
    ] {
        let refused = produce_response(&mut rig, "t", with_body(&good, wrong));
        assert_eq!(refused.error_code, 87, "{wrong:?}");
    }
    assert_eq!(
        produce_response(&mut rig, "t", with_body(&good, record)).error_code,
        0
    );
}

#[test]
fn an_error_has_the_log_start_unless_the_batch_was_corrupt_or_too_large() {
    let mut rig = TestBroker::new();
    let sizes = [
        ("segment.bytes", "1048576"),
        ("max.message.bytes", "2000000"),
        ("retention.ms", "1000"),
    ];
    rig.create("t", 1, &sizes);
    rig.produce("t", 0, &["a", "b"]);
    rig.pass_ms(60_000);
    let good = compressed(&rig, CompressionCodec::None, &[b"a", b"b"]);
    let mut damaged = good.to_vec();
    damaged[70] ^= 1;
    let now = rig.now;
    for (records, code, log_start) in [
        (good.clone(), 0, 2),
        (with_claimed_counts(&good, 3, 2), 87, 2),
        (idempotent(now, 7, 0, 0, &["a"]), 0, 2),
        (idempotent(now, 7, 0, 5, &["a"]), 45, 2),
        (batch(now.plus_ms(99_000_000), &["a"]), 32, 2),
        (damaged.into(), 2, -1),
        (
            compressed(&rig, CompressionCodec::None, &[&vec![7; 1_048_576]]),
            18,
            -1,
        ),
        (
            compressed(&rig, CompressionCodec::None, &[&vec![7; 2_000_000]]),
            10,
            -1,
        ),
        (Bytes::new(), 87, -1),
        ([good.clone(), good].concat().into(), 87, -1),
    ] {
        let answered = produce_response(&mut rig, "t", records);
        let found = (answered.error_code, answered.log_start_offset);
        assert_eq!(found, (code, log_start), "{answered:?}");
    }
}

#[test]
fn kip_467_records_that_a_topic_cannot_take_are_named_each_with_its_reason() {
    let mut rig = TestBroker::new();
    let settings = [
        ("cleanup.policy", "compact"),
        ("message.timestamp.before.max.ms", "1000"),
    ];
    rig.create("t", 1, &settings);
    let now = rig.now.as_ms();
    let keyless = (now, None);
    let old = (now - 2_000, Some(&b"k"[..]));
    let good = (now, Some(&b"k"[..]));
    for (records, code, named) in [
        (&[keyless, good, keyless][..], 87, &[0, 2][..]),
        (&[good, old, keyless], 32, &[1, 2]),
        (&[old], 32, &[0]),
        (&[(-1, Some(&b"k"[..])), good], 0, &[]),
    ] {
        let mut builder = BatchBuilder::new();
        for (ms, key) in records {
            builder.push(*ms, *key, Some(b"v"), &[]);
        }
        let refused = produce_response(&mut rig, "t", builder.build().unwrap().into());
        let errors = &refused.record_errors;
        let found: Vec<i32> = errors.iter().map(|error| error.batch_index).collect();
        assert_eq!((refused.error_code, &found[..]), (code, named));
        assert!(errors.iter().all(|e| e.batch_index_error_message.is_some()));
    }
}

#[test]
fn a_duplicate_batch_gets_its_base_offset_and_max_timestamp() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    let records = idempotent(rig.now, 7, 0, 0, &["a", "b"]);
    let first = produce_response(&mut rig, "t", records.clone());
    assert_eq!((first.base_offset, first.log_append_time_ms), (0, -1));
    let written = rig.now.as_ms();
    rig.pass_ms(5_000);
    let again = produce_response(&mut rig, "t", records);
    assert_eq!((again.base_offset, again.log_append_time_ms), (0, written));
    assert_eq!(rig.fetch("t", 0, 0).1.len(), 2);
}

/// Several partitions' records in one request; the error of each.
fn codes(rig: &mut TestBroker, acks: i16, parts: &[(&str, i32, &Bytes)]) -> Vec<i16> {
    let connection = rig.connect();
    let mut request = produce_request("", 0, None, acks);
    let topics = parts
        .iter()
        .map(|(topic, index, records)| TopicProduceData {
            name: (*topic).to_owned(),
            partition_data: vec![PartitionProduceData {
                index: *index,
                records: Some((*records).clone()),
            }],
            ..TopicProduceData::default()
        });
    request.topic_data = topics.collect();
    let response = ask!(rig, connection, Produce, 9, request, ProduceResponse);
    let topics = response.responses.iter();
    let partitions = topics.flat_map(|topic| &topic.partition_responses);
    partitions.map(|partition| partition.error_code).collect()
}

#[test]
fn a_transactional_batch_without_a_transactional_id_refuses_the_whole_request() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    rig.create("u", 1, &[]);
    let good = compressed(&rig, CompressionCodec::None, &[b"a"]);
    let mut builder = BatchBuilder::new().transactional();
    builder.push(rig.now.as_ms(), None, Some(b"a"), &[]);
    let transactional = Bytes::from(builder.build().unwrap());
    let parts = [
        ("t", 0, &good),
        ("u", 0, &transactional),
        ("nowhere", 0, &good),
    ];
    assert_eq!(codes(&mut rig, -1, &parts), [53, 53, 53]);
    assert_eq!(rig.fetch("t", 0, 0).1.len(), 0);
}

#[test]
fn unknown_partitions_and_missing_batches_come_before_wrong_acks() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    rig.create("u", 1, &[]);
    let (good, none) = (
        compressed(&rig, CompressionCodec::None, &[b"a"]),
        Bytes::new(),
    );
    let parts = [("t", 0, &good), ("nowhere", 0, &good), ("u", 0, &none)];
    assert_eq!(codes(&mut rig, 2, &parts), [21, 3, 87]);
}
