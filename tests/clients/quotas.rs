//! librdkafka under a quota, and with a `client.rack` that makes it fetch from a follower.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use klar_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use klar_protocol::request::RequestHeader;
use klar_protocol::{ApiKey, WireWriter};

use crate::broker::ClusterUnderTest;
use crate::install;

const RECORDS: usize = 120;

/// librdkafka has no call for AlterClientQuotas.
fn set_producer_byte_rate(klar: &ClusterUnderTest, client_id: &str, value: f64) {
    let header = RequestHeader {
        api_key: ApiKey::AlterClientQuotas,
        api_version: 1,
        correlation_id: 1,
        client_id: None,
    };
    let entry = EntryData {
        entity: vec![EntityData {
            entity_type: "client-id".to_owned(),
            entity_name: Some(client_id.to_owned()),
        }],
        ops: vec![OpData {
            key: "producer_byte_rate".to_owned(),
            value,
            remove: false,
        }],
    };
    let request = AlterClientQuotasRequest {
        entries: vec![entry],
        validate_only: false,
    };
    let mut writer = WireWriter::new();
    header.encode(&mut writer).unwrap();
    request.encode(&mut writer, 1).unwrap();
    let mut stream = TcpStream::connect(klar.bootstrap.split(',').next().unwrap()).unwrap();
    stream.write_all(&writer.finish_frame().concat()).unwrap();
    stream.read_exact(&mut [0; 4]).unwrap();
}

/// Runs kcat, and returns its output and its log.
fn kcat(klar: &ClusterUnderTest, arguments: &str, input: &str) -> (String, String) {
    let mut child = Command::new("timeout")
        .args(["120", "kcat", "-b", &klar.bootstrap, "-t", "orders"])
        .args(arguments.split(' '))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child
        .stdin
        .take()
        .unwrap()
        .write_all(input.as_bytes())
        .unwrap();
    let output = child.wait_with_output().unwrap();
    let log = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{log}");
    (String::from_utf8(output.stdout).unwrap(), log)
}

#[test]
fn librdkafka_is_throttled_and_reads_from_the_replica_in_its_rack() {
    install::home("kcat");
    let klar = ClusterUnderTest::start_with_options("quotas", 3, &[], &["--racks", "a,b,c"]);
    set_producer_byte_rate(&klar, "limited", 10_000.0);
    // Creating a topic waits until every broker has applied it, and with it the quota.
    klar.ctl_ok(&["topics", "create", "orders", "--partitions", "1"]);

    let lines = format!("{}\n", "x".repeat(1_000)).repeat(RECORDS);
    let (_, log) = kcat(&klar, "-P -X client.id=limited -X linger.ms=1000", &lines);
    assert!(log.contains("throttled request for"), "{log}");

    for (broker, rack) in [(1, "a"), (2, "b"), (3, "c")] {
        let arguments = format!("-C -J -o beginning -c {RECORDS} -X client.rack={rack}");
        let (records, _) = kcat(&klar, &arguments, "");
        let served_by = records.lines().map(|line| {
            let record: serde_json::Value = serde_json::from_str(line).unwrap();
            record["broker"].as_i64().unwrap()
        });
        assert_eq!(served_by.collect::<Vec<_>>(), [broker; RECORDS]);
    }
}
