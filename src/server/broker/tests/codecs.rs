//! Topics with a `compression.type`: what is stored, as Apache Kafka 4.4 stores it.

use klar_protocol::messages::fetch::FetchResponse;
use klar_protocol::records::{CompressionCodec, batches};

use crate::batches::compressed;
use crate::rig::{TestBroker, ask, fetch_request};

/// The codecs a topic's batches are stored in.
fn codecs(rig: &mut TestBroker, topic: &str) -> Vec<CompressionCodec> {
    let connection = rig.connect();
    let request = fetch_request(topic, 0, 0);
    let response = ask!(rig, connection, Fetch, 12, request, FetchResponse);
    let records = response.responses[0].partitions[0].records.clone();
    let records = records.unwrap().joined();
    let stored = batches(&records).map(|batch| batch.unwrap().header().codec().unwrap());
    stored.collect()
}

#[test]
fn a_topics_compression_type_is_the_codec_of_all_its_batches() {
    let mut rig = TestBroker::new();
    let connection = rig.connect();
    for (kind, codec) in [
        ("producer", None),
        ("uncompressed", Some(CompressionCodec::None)),
        ("gzip", Some(CompressionCodec::Gzip)),
        ("snappy", Some(CompressionCodec::Snappy)),
        ("lz4", Some(CompressionCodec::Lz4)),
        ("zstd", Some(CompressionCodec::Zstd)),
    ] {
        rig.create(kind, 1, &[("compression.type", kind)]);
        for produced in CompressionCodec::ALL {
            let batch = compressed(&rig, produced, &[b"a", b"b"]);
            assert_eq!(rig.produce_bytes(connection, kind, 0, batch).0, 0);
        }
        let want = CompressionCodec::ALL.map(|produced| codec.unwrap_or(produced));
        assert_eq!(codecs(&mut rig, kind), want);
        let (error, found) = rig.fetch(kind, 0, 0);
        let value = |offset: i64| if offset % 2 == 0 { "a" } else { "b" };
        let want: Vec<(i64, String)> = (0..10).map(|n| (n, value(n).to_owned())).collect();
        assert_eq!((error, found), (0, want));
    }
}

#[test]
fn what_counts_for_max_message_bytes_is_what_arrives_and_what_is_stored() {
    let mut rig = TestBroker::new();
    let connection = rig.connect();
    for (topic, kind, produced) in [
        ("grows", "uncompressed", CompressionCodec::Gzip),
        ("shrinks", "gzip", CompressionCodec::None),
    ] {
        let settings = [("compression.type", kind), ("max.message.bytes", "1000")];
        rig.create(topic, 1, &settings);
        let batch = compressed(&rig, produced, &[&[7; 5_000]]);
        assert_eq!(rig.produce_bytes(connection, topic, 0, batch).0, 10);
    }
}

#[test]
fn log_append_time_and_a_codec_go_together() {
    let mut rig = TestBroker::new();
    let settings = [
        ("compression.type", "zstd"),
        ("message.timestamp.type", "LogAppendTime"),
    ];
    rig.create("t", 1, &settings);
    rig.produce("t", 0, &["a", "b"]);
    assert_eq!(codecs(&mut rig, "t"), [CompressionCodec::Zstd]);
    let want = vec![(0, "a".to_owned()), (1, "b".to_owned())];
    assert_eq!(rig.fetch("t", 0, 0), (0, want));
}
