//! Tests `klar ctl resend`, and the job behind it as the window uses it.

use std::process::{Output, Stdio};

use klar_base::ids::{Offset, PartitionIndex};
use klar_connection::ClusterAccess;
use klar_model::*;
use klar_protocol::ApiKey;
use klar_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use klar_protocol::messages::fetch::FetchResponse;
use klar_protocol::records::batches;
use serde_json::{Value, json};

use crate::client::{Client, fetch_request, serving_leader};
use crate::program::{Klar, command, ctl, eventually};
use crate::remote::watcher::Watcher;

fn run(klar: &Klar, command: Command) {
    klar.ctl_ok(&["run", &json!(command).to_string()]);
}

fn assert_fails(output: Output, expected: &str) {
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(error.contains(expected), "{error}");
    assert_eq!(output.status.code(), Some(1));
}

fn start() -> Klar {
    let klar = Klar::with(&["--ephemeral", "--port", "0"]);
    ctl(&klar, "topics create dlt --partitions 1");
    ctl(&klar, "topics create orders --partitions 2");
    klar
}

fn record(value: &str, headers: &[(&str, &str)]) -> ProduceOne {
    let header = |&(name, value): &(&str, &str)| (name.into(), Some(value.into()));
    ProduceOne {
        topic: "dlt".into(),
        value: Some(value.into()),
        headers: headers.iter().map(header).collect(),
        ..ProduceOne::default()
    }
}

fn letter(value: &str, topic: &str, partition: &str) -> ProduceOne {
    let headers = [
        ("__dlq.errors.topic", topic),
        ("__dlq.errors.partition", partition),
        ("__dlq.errors.group", "billing"),
    ];
    record(value, &headers)
}

fn streams_letter() -> ProduceOne {
    let headers = [
        ("__streams.errors.topic", "orders"),
        ("__streams.errors.partition", "1"),
        ("__streams.errors.offset", "7"),
    ];
    record("v", &headers)
}

/// Writes the values 0 to 3, which come from the two partitions of `orders` in turn.
fn write_letters(klar: &Klar) {
    for (value, partition) in [("0", "0"), ("1", "1"), ("2", "0"), ("3", "1")] {
        run(klar, Command::write_raw(letter(value, "orders", partition)));
    }
}

fn values(klar: &Klar, topic: &str) -> [String; 2] {
    let read = |partition| format!("consume {topic} --format lines --partition {partition}");
    [0, 1].map(|partition| ctl(klar, &read(partition)).replace('\n', ""))
}

#[test]
fn a_dead_letter_returns_with_its_bytes_and_without_failure_headers() {
    let klar = start();
    let mut original = record("", &[("trace", "a"), ("trace", "")]);
    original.headers.push((b"null".into(), None));
    (original.key, original.value) = (Some(vec![0, 255]), None);
    original.timestamp_ms = Some(jiff::Timestamp::now().as_millisecond() - 3_600_000);
    let mut failed = original.clone();
    failed
        .headers
        .splice(1..1, letter("", "orders", "1").headers);
    original.topic = "orders".into();
    original.settings.partition = PartitionBy::Fixed(PartitionIndex(1));
    run(&klar, Command::write_raw(original));
    run(&klar, Command::write_raw(failed));

    let aborted = WriteRequest::in_transaction(
        "aborted",
        60_000,
        vec![letter("aborted", "orders", "1")],
        Some(EndTransaction::Abort),
    );
    run(&klar, Command::write_raw(aborted));
    let offsets = vec![("orders".into(), PartitionIndex(0), Offset(0))];
    let group = "audit".into();
    run(&klar, Command::CommitOffsets { group, offsets });

    let preview = eventually("the transaction has ended", || {
        Some(ctl(&klar, "resend dlt --to-origin --dry-run"))
            .filter(|text| !text.contains("is open"))
    });
    assert_eq!(
        preview,
        "1 record of dlt would be sent to orders. Left out 1 record of aborted transactions. \
         For 1 dead letter, there is no value, so the copy is a tombstone, which deletes \
         its key in a compacted topic; check that the original was one. Leave these records out, or send them anyway (--allow tombstones).\norders\t1 record\tpartitions 1\tfailed in billing\tread by audit\n"
    );
    ctl(&klar, "resend dlt --to-origin --allow tombstones");

    let printed = ctl(&klar, "consume orders");
    let records = printed.lines().map(|line| line.parse::<Value>().unwrap());
    let [mut first, mut again] = Vec::from_iter(records).try_into().unwrap();
    for field in ["offset", "timestamp"] {
        assert_ne!(first[field].take(), again[field].take());
    }
    assert_eq!(first, again);
}

#[test]
#[rustfmt::skip]
fn one_bad_record_or_target_stops_a_resend_before_it_writes() {
    let klar = start();
    ctl(&klar, "topics create _schemas");
    ctl(&klar, "topics create table --config cleanup.policy=compact");
    ctl(&klar, "topics create small --config max.message.bytes=100");
    let large = String::from_iter('!'..='~');
    let unread_value = record("", &[("kafka_dlt-original-topic", "orders"), ("springDeserializerExceptionValue", "x")]);
    let unread_value = ProduceOne { key: Some("k".into()), value: None, ..unread_value };

    for (bad, expected) in [
        (record("v", &[]), "dlt-0, offset 1: the record has no dead-letter headers"),
        (record("v", &[("__connect.errors.exception.class.name", "E")]), "Connect headers name no valid topic"),
        (letter("v", "../orders", "0"), "no valid topic"),
        (letter("v", "orders", "-1"), "no valid partition"),
        (letter("v", "orders", "2"), "orders-2 does not exist"),
        (letter("v", "dlt", "0"), "is already in dlt"),
        (letter("v", "missing", "0"), "missing does not exist"),
        (letter("v", "_schemas", "0"), "is an internal topic"),
        (letter("v", "__consumer_offsets", "0"), "is an internal topic"),
        (letter("v", "table", "0"), "no key, and table is compacted"),
        (letter(&large, "small", "0"), "max.message.bytes of small"),
        (ProduceOne { value: None, ..letter("", "orders", "0") }, "neither key nor value"),
        (ProduceOne { value: None, ..streams_letter() }, "neither key nor value; its original is at orders-1, offset 7"),
        (unread_value, "lacks the value that could not be deserialized"),
    ] {
        run(&klar, Command::write_raw(letter("good", "orders", "0")));
        run(&klar, Command::write_raw(bad));
        assert_fails(klar.ctl(&["resend", "dlt", "--to-origin", "--last", "2"]), expected);
    }

    assert_fails(klar.ctl(&["resend", "dlt", "--to", "missing"]), "Nothing was written");
    assert_eq!(values(&klar, "orders"), ["", ""]);
    assert!(!ctl(&klar, "topics list").contains("missing"));
}

#[test]
fn parked_dead_letters_return_and_ordinary_records_keep_every_header() {
    let klar = start();
    ctl(&klar, "topics create parked");
    write_letters(&klar);
    let parked = klar.ctl(&["resend", "dlt", "--to", "parked", "--keep-headers"]);
    assert_eq!(parked.stderr, b"");
    ctl(&klar, "resend parked --to-origin");
    assert_eq!(values(&klar, "orders"), ["02", "13"]);
    assert!(!ctl(&klar, "consume orders").contains("__dlq"));

    ctl(
        &klar,
        "produce dlt --value v --header x-original-timestamp=5",
    );
    ctl(&klar, "resend dlt --to parked --last 1");
    assert!(ctl(&klar, "consume parked --last 1").contains("x-original-timestamp"));
}

#[test]
#[rustfmt::skip]
fn an_ambiguous_resend_is_refused_and_a_final_one_warns() {
    let klar = start();
    ctl(&klar, "topics create other");
    // The warnings must be there although the write never succeeds.
    ctl(&klar, "inject --api Produce --topic orders --error TOPIC_AUTHORIZATION_FAILED");
    ctl(&klar, "inject --api Produce --topic other --error TOPIC_AUTHORIZATION_FAILED");
    let mut twice = streams_letter();
    twice.headers.extend(letter("", "other", "0").headers);
    let karafka = record("v", &[("original_topic", "orders"), ("original_partition", "1"), ("original_attempts", "2")]);

    for (letters, options, expected, risk) in [
        (vec![streams_letter()], "--to other", "For 1 dead letter, the copy in other loses its failure headers", ""),
        (vec![streams_letter()], "--to orders", "another partition of orders", "partition"),
        (vec![streams_letter()], "--to-origin --keep-headers", "returns with its failure headers", ""),
        (vec![streams_letter(); 3], "--to-origin", "For 2 dead letters, an earlier one has the same original", "duplicates"),
        (vec![twice], "--to-origin", "goes to other, which a share group names, and not to orders", "origin"),
        (vec![streams_letter(), letter("v", "other", "0")], "--to-origin", "go to 2 topics: orders and other.", ""),
        (vec![record("v", &[("topic_poisoned", "orders")])], "--to-origin", "the headers name no partition", ""),
        (vec![ProduceOne { key: Some("1".into()), ..karafka }], "--to-origin", "has replaced the key", "key"),
        (vec![ProduceOne { key: Some("k".into()), value: None, ..streams_letter() }], "--to-origin", "is a tombstone", "tombstones"),
    ] {
        for letter in letters {
            run(&klar, Command::write_raw(letter));
        }
        let mut line = format!("resend dlt {options} --json --yes");
        if !risk.is_empty() {
            assert_fails(klar.ctl(&Vec::from_iter(line.split(' '))), &format!("--allow {risk}"));
            line += &format!(" --allow {risk}");
        }
        let output = klar.ctl(&Vec::from_iter(line.split(' ')));
        assert!(output.stderr.starts_with(b"klar: warning: "), "{expected}");
        assert_fails(output, expected);

        let preview: Value = ctl(&klar, &format!("{line} --dry-run")).parse().unwrap();
        assert!(preview["warnings"].to_string().contains(expected), "{preview}");
        ctl(&klar, "topics empty dlt");
    }
}

#[test]
fn a_newer_value_in_a_compacted_topic_is_replaced_only_if_that_is_allowed() {
    let klar = start();
    ctl(
        &klar,
        "topics create prices --partitions 1 --config cleanup.policy=compact",
    );
    ctl(&klar, "produce dlt --key tea --value 3");
    ctl(&klar, "resend dlt --to prices");
    ctl(&klar, "produce prices --key tea --value 4");
    let latest = || ctl(&klar, "consume prices --latest-per-key --format lines");

    assert_fails(
        klar.ctl(&["resend", "dlt", "--to=prices", "--yes"]),
        "--allow older-values",
    );
    assert_eq!(latest(), "4\n");
    ctl(&klar, "resend dlt --to prices --allow older-values");
    assert_eq!(latest(), "3\n");
}

#[test]
fn only_a_record_that_would_not_fit_gets_the_codec_of_its_source() {
    let klar = Klar::with(&["--ephemeral", "--port", "0", "--brokers", "1"]);
    ctl(
        &klar,
        "topics create orders --partitions 2 --config max.message.bytes=2000",
    );
    run(&klar, Command::write_raw(letter("small", "orders", "0")));
    let mut large = letter(&"x".repeat(9_000), "orders", "1");
    large.settings.compression = klar_model::Compression::Gzip;
    run(&klar, Command::write_raw(large));
    ctl(&klar, "resend dlt --to-origin");

    let mut client = Client::connect(&klar.ready.bootstrap).unwrap();
    for (partition, codec) in [(0, "none"), (1, "gzip")] {
        let request = fetch_request("orders", partition, 0);
        let response = client.call(ApiKey::Fetch, 12, |writer| {
            request.encode(writer, 12).unwrap()
        });
        let response = FetchResponse::decode(&mut response.unwrap(), 12).unwrap();
        let bytes = response.responses[0].partitions[0]
            .records
            .clone()
            .unwrap()
            .joined();
        let batch = batches(&bytes).next().unwrap().unwrap();
        assert_eq!(batch.header().codec().unwrap().to_string(), codec);
    }
}

#[test]
fn ranges_filters_and_keys_decide_what_goes_where() {
    let klar = start();
    write_letters(&klar);
    // Java puts this key in the second of two partitions, and librdkafka in the first.
    ctl(&klar, "produce dlt --key abc --value 4");
    ctl(&klar, "produce dlt --key abc --value 5");

    for (options, expected) in [
        ("--to-origin --until-offset 4", ["02", "13"]),
        ("--to-origin --where offset!=1 --limit 3", ["02", "3"]),
        (
            "--to orders --from-offset 2 --allow partition",
            ["23", "45"],
        ),
        ("--to orders --find 4 --partition-by crc32", ["4", ""]),
        ("--to orders --latest-per-key", ["", "5"]),
    ] {
        ctl(&klar, &format!("resend dlt {options}"));
        assert_eq!(values(&klar, "orders"), expected, "{options}");
        ctl(&klar, "topics empty orders");
    }

    let warnings = klar
        .ctl(&["resend", "dlt", "--to=dlt", "--allow=duplicates"])
        .stderr;
    assert!(
        String::from_utf8(warnings)
            .unwrap()
            .contains("dlt is also the source")
    );
    assert_eq!(ctl(&klar, "consume dlt").lines().count(), 12);
}

#[test]
fn an_interrupted_resend_says_what_was_sent_and_can_be_continued() {
    let klar = start();
    write_letters(&klar);
    let inject = "inject --api Produce --topic orders --partition 1 --error";

    // Each batch holds one record, so the third is never sent.
    ctl(&klar, "topics alter orders --config max.message.bytes=150");
    ctl(&klar, &format!("{inject} TOPIC_AUTHORIZATION_FAILED"));
    assert_fails(
        klar.ctl(&["resend", "dlt", "--to-origin"]),
        "Wrote 1 record; 3 were not written. Send the rest (repeat the resend with --offsets 0:1-4).",
    );
    ctl(&klar, "heal");
    ctl(&klar, "resend dlt --to-origin --offsets 0:1-4");
    assert_eq!(values(&klar, "orders"), ["02", "13"]);

    ctl(&klar, "topics alter orders --config max.message.bytes=9000");
    ctl(&klar, &format!("{inject} REQUEST_TIMED_OUT"));
    let mut resend = command();
    resend.args(["ctl", "--data-dir", &klar.ready.data_dir]);
    resend.args(["resend", "dlt", "--to-origin"]);
    let resend = resend.stderr(Stdio::piped()).spawn().unwrap();
    let id = eventually("the first partition is written", || {
        let transfer = &klar.snapshot()["transfers"][2];
        transfer["id"].as_u64().filter(|_| transfer["records"] == 2)
    });

    ctl(&klar, "kill 1");
    run(&klar, Command::CancelTransfer { id });
    assert_fails(
        resend.wait_with_output().unwrap(),
        "Wrote 2 records; 2 more may have been written. Send the rest (repeat the resend with --offsets 0:1-4 \
         --already-sent 0:2-3), which writes up to 2 records a second time.",
    );
    let status = &klar.snapshot()["transfers"][2]["resend"];
    assert_eq!(status["rest"], json!([[0, [1, 4]]]));
    assert_eq!(status["already_sent"], "0:2-3");
}

#[test]
fn a_continued_resend_passes_over_what_another_partition_has_acknowledged() {
    let klar = start();
    write_letters(&klar);
    let inject = "inject --api Produce --topic orders --partition 1 --error";
    ctl(&klar, &format!("{inject} TOPIC_AUTHORIZATION_FAILED"));

    let rest = "--offsets 0:1-4 --already-sent 0:2-3";
    let advice = format!("{rest}).");
    assert_fails(klar.ctl(&["resend", "dlt", "--to-origin"]), &advice);

    // A continuation that is interrupted too still knows what was written before.
    let line = format!("resend dlt --to-origin {rest}");
    assert_fails(klar.ctl(&Vec::from_iter(line.split(' '))), &advice);

    ctl(&klar, "heal");
    ctl(&klar, &line);
    assert_eq!(values(&klar, "orders"), ["02", "13"]);
}

#[test]
fn a_continued_resend_of_the_last_records_passes_over_older_ones_between_them() {
    let klar = start();
    ctl(&klar, "topics create source --partitions 2");
    let now_ms = jiff::Timestamp::now().as_millisecond();
    for (value, partition, age_ms) in [("a", 0, 1), ("b", 1, 2), ("old", 1, 9), ("c", 1, 3)] {
        let mut written = letter(value, "orders", &partition.to_string());
        written.topic = "source".into();
        written.settings.partition = PartitionBy::Fixed(PartitionIndex(partition));
        written.timestamp_ms = Some(now_ms - age_ms);
        run(&klar, Command::write_raw(written));
    }

    let inject = "inject --api Produce --topic orders --partition 1 --error";
    ctl(&klar, &format!("{inject} TOPIC_AUTHORIZATION_FAILED"));
    let resend = "resend source --to-origin --last 3";
    let rest = "--offsets 1:0-3 --already-sent 1:1-2";
    assert_fails(klar.ctl(&Vec::from_iter(resend.split(' '))), rest);

    ctl(&klar, "heal");
    ctl(&klar, &format!("{resend} {rest}"));
    assert_eq!(values(&klar, "orders"), ["a", "bc"]);
}

/// Deletes the dead letters below an offset.
fn delete_letters(klar: &Klar, offset: i64) {
    let partition = DeleteRecordsPartition {
        partition_index: 0,
        offset,
    };
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: "dlt".into(),
            partitions: vec![partition],
        }],
        timeout_ms: 30_000,
    };
    let any_broker = klar.ready.bootstrap.split(',').next().unwrap();
    let mut client = Client::connect(&serving_leader(any_broker, "dlt")).unwrap();
    let response = client.call(ApiKey::DeleteRecords, 2, |writer| {
        request.encode(writer, 2).unwrap()
    });
    response.unwrap();

    let left = ctl(klar, "consume dlt").lines().count();
    assert_eq!(left, 4 - offset as usize);
}

#[test]
fn a_continued_resend_does_not_need_the_records_that_were_sent() {
    let klar = start();
    write_letters(&klar);

    // A resend asks for its producer id between its two passes.
    let rule = "--api InitProducerId --client klar-resend --error COORDINATOR_LOAD_IN_PROGRESS";
    ctl(&klar, &format!("inject {rule}"));
    let mut resend = command();
    resend.args(["ctl", "--data-dir", &klar.ready.data_dir]);
    resend.args(["resend", "dlt", "--to-origin", "--offsets", "0:0-4"]);
    resend.args(["--already-sent", "0:0-1,0:2-3"]);
    let resend = resend
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    eventually("the records are checked", || {
        let hits = klar.snapshot()["injections"][0]["hits"].as_u64();
        hits.filter(|hits| *hits > 0)
    });

    delete_letters(&klar, 1);
    ctl(&klar, "heal");
    let output = resend.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(values(&klar, "orders"), ["", "13"]);
}

#[test]
fn a_previewed_continuation_does_not_need_the_records_that_were_sent() {
    let klar = start();
    write_letters(&klar);
    let remote = Watcher::open(ClusterAccess::open(Some(&klar.ready.bootstrap), None).unwrap());
    remote.until("it connects", |snapshot| snapshot.topic("dlt").is_some());
    remote.run(Command::Unlock { minutes: 60 }).unwrap();
    let resend = |request: &ResendRequest| remote.run(Command::Resend(Box::new(request.clone())));

    let mut request = ResendRequest::preview(1, ExportPlan::default(), None);
    request.source.topic = "dlt".into();
    request.already_sent = "0:0-1,0:2-3".into();
    let preview = resend(&request).unwrap().resend.unwrap();

    delete_letters(&klar, 1);
    resend(&request.confirmed(&preview)).unwrap();
    assert_eq!(values(&klar, "orders"), ["", "13"]);
}

#[test]
fn an_unlocked_remote_cluster_gets_exactly_what_was_previewed() {
    let klar = start();
    write_letters(&klar);
    let remote = Watcher::open(ClusterAccess::open(Some(&klar.ready.bootstrap), None).unwrap());
    remote.until("it connects", |snapshot| snapshot.topic("dlt").is_some());
    let resend = |request: &ResendRequest| remote.run(Command::Resend(Box::new(request.clone())));

    let mut request = ResendRequest::preview(1, ExportPlan::default(), None);
    request.source.topic = "dlt".into();
    let listed = [3, 1, 4].map(|offset| RecordAddress {
        topic: "dlt".into(),
        partition: PartitionIndex(0),
        offset: Offset(offset),
    });
    request.selection = RecordSelection::Listed(listed.into());
    let preview = resend(&request).unwrap().resend.unwrap();
    assert!(preview.warnings[0].ends_with("1 selected record."));

    let confirmed = request.confirmed(&preview);
    write_letters(&klar);
    assert_eq!(resend(&confirmed).unwrap_err().name, "LOCKED");
    remote.run(Command::Unlock { minutes: 60 }).unwrap();
    resend(&confirmed).unwrap();

    ctl(&klar, "topics empty dlt");
    assert_eq!(resend(&confirmed).unwrap_err().name, "RECORDS_CHANGED");
    assert_eq!(values(&klar, "orders"), ["", "13"]);
}
