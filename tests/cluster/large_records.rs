//! Records that compress well and are far larger than a batch, through everything that reads a topic.

use std::path::Path;

use klar_model::{BrowseFrom, BrowseQuery, BrowseState, SearchRequest};
use klar_protocol::ApiKey;
use klar_protocol::messages::produce::ProduceResponse;
use klar_protocol::records::{BatchBuilder, CompressionCodec, MAX_DECOMPRESSED_BYTES};
use serde_json::Value;

use crate::client::{Client, produce_request};
use crate::live::LiveCluster;
use crate::program::{Klar, command, fresh_dir, words};

/// 5 MB of text that ends in a word.
fn document(last_word: &str) -> String {
    "Standard delivery to the customer's address. ".repeat(112_000) + last_word
}

/// Writes one batch with one record to the topic `t`.
fn produce(bootstrap: &str, value: &[u8]) {
    let mut batch = BatchBuilder::new().codec(CompressionCodec::Zstd);
    batch.push(-1, Some(b"k"), Some(value), &[]);
    let mut request = produce_request("t", b"");
    request.topic_data[0].partition_data[0].records = Some(batch.build().unwrap().into());
    let mut client = Client::connect(bootstrap).unwrap();
    let response = client.call(ApiKey::Produce, 9, |w| request.encode(w, 9).unwrap());
    let response = ProduceResponse::decode(&mut response.unwrap(), 9).unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

/// The offsets of exported records, each of which must be the document that ends in its name.
fn offsets(exported: &str, names: &[&str]) -> Vec<i64> {
    assert_eq!(exported.lines().count(), names.len());
    let records = exported.lines().zip(names).map(|(line, name)| {
        let record: Value = serde_json::from_str(line).unwrap();
        assert!(record["value"] == document(name), "{name}");
        record["offset"].as_i64().unwrap()
    });
    records.collect()
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[test]
fn a_large_record_is_imported_exported_searched_copied_and_compacted() {
    let (dir, other_dir, files) = (fresh_dir(), fresh_dir(), fresh_dir());
    let (klar, target) = (Klar::on(dir.path()), Klar::on(other_dir.path()));
    klar.ctl_ok(&words("topics create t --config cleanup.policy=compact"));
    let (input, output) = (
        files.path().join("in.jsonl"),
        files.path().join("out.jsonl"),
    );
    let codecs = ["gzip", "lz4", "snappy", "zstd"];
    for codec in codecs {
        let record = serde_json::json!({"key": "k", "value": document(codec)});
        std::fs::write(&input, record.to_string()).unwrap();
        klar.ctl_ok(&[
            "produce",
            "t",
            "--file",
            text(&input),
            "--compression",
            codec,
        ]);
    }
    klar.ctl_ok(&["consume", "t", "--file", text(&output)]);
    let exported = std::fs::read_to_string(&output).unwrap();
    assert_eq!(offsets(&exported, &codecs), [0, 1, 2, 3]);
    let found = klar.ctl_ok(&["consume", "t", "--find", "snappy"]);
    assert_eq!(offsets(&found, &["snappy"]), [2]);

    klar.ctl_ok(&["topics", "compact", "t"]);
    assert_eq!(offsets(&klar.ctl_ok(&["consume", "t"]), &["zstd"]), [3]);

    let mut copy = command();
    copy.args(["copy", "t", "--yes", "--data-dir", text(dir.path())]);
    let copied = copy
        .args(["--to", &target.ready.bootstrap])
        .output()
        .unwrap();
    assert!(copied.status.success(), "{copied:?}");
    assert_eq!(offsets(&target.ctl_ok(&["consume", "t"]), &["zstd"]), [0]);
}

/// One fetch response holds all of these batches, which an export decompresses a few at a time.
#[test]
fn an_export_reads_every_large_record_of_a_response_and_names_the_limit() {
    let dir = fresh_dir();
    let klar = Klar::on(dir.path());
    klar.ctl_ok(&["topics", "create", "t"]);
    let names = ["a", "b", "c", "d", "e"];
    for name in names {
        produce(&klar.ready.bootstrap, document(name).as_bytes());
    }
    produce(&klar.ready.bootstrap, &vec![0; MAX_DECOMPRESSED_BYTES]);
    let before = klar.ctl_ok(&["consume", "t", "--until-offset", "5"]);
    assert_eq!(offsets(&before, &names), [0, 1, 2, 3, 4]);
    let failed = klar.ctl(&["consume", "t", "--from-offset", "4"]);
    let error = String::from_utf8(failed.stderr).unwrap();
    let named = error.contains("TOO_LARGE") && error.contains("the limit of 134217728 bytes");
    assert!(error.contains("t-0 from offset 5:"), "{error}");
    assert!(!failed.status.success() && named, "{error}");
}

#[test]
fn the_window_finds_a_word_at_the_end_of_a_large_record() {
    let live = LiveCluster::start();
    live.create("t", 1);
    live.cluster.wait_until_led().unwrap();
    for name in ["hay", "needle"] {
        produce(live.cluster.bootstrap(), document(name).as_bytes());
    }
    let query = BrowseQuery {
        topic: "t".into(),
        from: BrowseFrom::Earliest,
        filter: "needle".into(),
        in_value: true,
        limit: 10,
        ..BrowseQuery::default()
    };
    live.run(SearchRequest::new(query).into_command()).unwrap();
    let snapshot = live.wait_until("the search ends", |snapshot| {
        let browse = snapshot.browse.as_ref();
        browse.is_some_and(|browse| browse.state != BrowseState::Running)
    });
    let browse = snapshot.browse.as_ref().unwrap();
    assert_eq!(browse.state, BrowseState::Complete);
    let rows: Vec<_> = browse
        .rows
        .iter()
        .map(|row| (row.offset.0, row.value_len))
        .collect();
    assert_eq!(rows, [(1, document("needle").len() as u64)]);
    live.stop();
}
