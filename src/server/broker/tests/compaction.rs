//! Compacted topics on whole brokers: what is cleaned when, what a client finds afterwards, and what stops a run.

use bytes::Bytes;
use klar_base::ids::{BrokerId, Offset, PartitionIndex, ProducerEpoch, ProducerId};
use klar_model::{
    CleaningSnapshot, Durability, EventKind, RecordAddress, RecordLookup, SnapshotFocus,
};
use klar_protocol::messages::fetch::FetchResponse;
use klar_protocol::messages::offset_commit::OffsetCommitResponse;
use klar_protocol::messages::offset_fetch::OffsetFetchResponse;
use klar_protocol::messages::produce::ProduceResponse;
use klar_protocol::records::{BatchBuilder, CompressionCodec, batches};

use super::ask;
use super::cluster::TestCluster;
use super::groups::{commit_request, fetch_offsets, find};
use super::rig::{TestBroker, fetch_request, produce_request};
use super::settings::{BROKER, set};

/// Segments of a few records, and no reason to wait.
const COMPACTED: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("internal.segment.bytes", "1000"),
];

fn keyed(at_ms: i64, key: u8, value: &str) -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.push(at_ms, Some(&[b'k', key]), Some(value.as_bytes()), &[]);
    builder.build().unwrap().into()
}

/// Writes to each of five keys in turn.
fn write(rig: &mut TestBroker, topic: &str, count: usize) {
    let connection = rig.connect();
    for n in 0..count {
        let batch = keyed(rig.now.as_ms(), (n % 5) as u8, &format!("value {n}"));
        assert_eq!(rig.produce_bytes(connection, topic, 0, batch).0, 0);
    }
}

/// Every record from an offset on, as read by a client that continues where each response ends.
fn read(rig: &mut TestBroker, topic: &str, from: i64) -> Vec<(i64, Vec<u8>, Vec<u8>)> {
    let connection = rig.connect();
    let (mut at, mut found) = (from, Vec::new());
    loop {
        let request = fetch_request(topic, 0, at);
        let answer = ask!(rig, connection, Fetch, 12, request, FetchResponse);
        let partition = &answer.responses[0].partitions[0];
        assert_eq!(partition.error_code, 0);
        let bytes = partition.records.clone().unwrap_or_default().joined();
        if bytes.is_empty() {
            return found;
        }
        for batch in batches(&bytes) {
            let batch = batch.unwrap();
            let mut records = batch.records(1 << 20).unwrap();
            while let Some(record) = records.next_record().unwrap() {
                let (key, value) = (record.key.unwrap(), record.value.unwrap());
                found.push((record.offset.0, key.to_vec(), value.to_vec()));
            }
            at = batch.header().next_offset().0;
        }
    }
}

fn runs(rig: &TestBroker, of: &str) -> usize {
    let of_topic =
        |event: &&EventKind| matches!(event, EventKind::LogCompacted { topic, .. } if topic == of);
    rig.events.iter().filter(of_topic).count()
}

fn cleaning(rig: &mut TestBroker, name: &str) -> CleaningSnapshot {
    let snapshot = rig
        .broker
        .build_snapshot(rig.now, &SnapshotFocus::default());
    let topic = snapshot.topics.iter().find(|t| t.name == name).unwrap();
    topic.partitions[0].cleaning.clone().unwrap()
}

#[test]
fn a_dirty_log_is_compacted_by_itself_and_a_clean_one_is_left_alone() {
    for durability in [Durability::Os, Durability::Batch, Durability::Memory] {
        let mut rig = TestBroker::with(durability, &[]);
        rig.create("t", 1, COMPACTED);
        rig.create("u", 1, &COMPACTED[1..]);
        write(&mut rig, "t", 100);
        write(&mut rig, "u", 100);
        assert!(cleaning(&mut rig, "t").dirty_bytes > 0);
        rig.pass_ms(20_000);
        assert_eq!((runs(&rig, "t"), runs(&rig, "u")), (1, 0));
        let shown = cleaning(&mut rig, "t");
        assert_eq!((shown.dirty_bytes, shown.progress), (0, None));
        let run = shown.last_run.unwrap();
        assert!(shown.saved_bytes > 0 && run.records_after < run.records_before);
        rig.pass_ms(60_000);
        assert_eq!(runs(&rig, "t"), 1, "nothing is dirty");
        let found = read(&mut rig, "t", 0);
        assert!(found.len() < 20);
        let last: Vec<i64> = found.iter().rev().take(5).map(|record| record.0).collect();
        assert_eq!(last, [99, 98, 97, 96, 95]);
        let value = format!("value {}", found[0].0);
        assert_eq!(found[0].2, value.into_bytes(), "offsets are what they were");
        assert_eq!(read(&mut rig, "u", 0).len(), 100);
        if durability != Durability::Memory {
            for clean in [true, false] {
                rig = rig.restart(clean);
                assert_eq!(read(&mut rig, "t", 0), found);
                assert_eq!(cleaning(&mut rig, "t").dirty_bytes, 0);
            }
        }
    }
}

#[test]
fn a_lane_and_a_record_that_are_watched_follow_the_cleaner() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, COMPACTED);
    write(&mut rig, "t", 100);
    let mut focus = super::state_snapshots::lanes("t", &[(0, 0, 100)]);
    focus.record = Some(RecordAddress {
        topic: "t".into(),
        partition: PartitionIndex(0),
        offset: Offset(0),
    });
    let snapshot = rig.broker.build_snapshot(rig.now, &focus);
    assert_eq!(snapshot.lanes[0].cells.len(), 100);
    assert!(matches!(
        snapshot.record.as_deref(),
        Some(RecordLookup::Found(_))
    ));
    rig.pass_ms(20_000);
    let snapshot = rig.broker.build_snapshot(rig.now, &focus);
    let cells: Vec<i64> = snapshot.lanes[0]
        .cells
        .iter()
        .map(|cell| cell.offset.0)
        .collect();
    let left: Vec<i64> = read(&mut rig, "t", 0)
        .iter()
        .map(|record| record.0)
        .collect();
    assert!(left.len() < 20);
    assert_eq!(cells, left);
    assert!(matches!(
        snapshot.record.as_deref(),
        Some(RecordLookup::Absent { .. })
    ));
}

#[test]
fn a_large_record_stays_in_its_batch_and_is_shown_in_the_window() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &COMPACTED[..1]);
    let value = b"0123456789".repeat(2_000_000);
    let mut builder = BatchBuilder::new().codec(CompressionCodec::Zstd);
    for key in [b"a", b"a", b"b"] {
        builder.push(rig.now.as_ms(), Some(key), Some(&value), &[]);
    }
    let (connection, batch) = (rig.connect(), builder.build().unwrap());
    assert_eq!(rig.produce_bytes(connection, "t", 0, batch.into()).0, 0);
    rig.broker.request_compaction(rig.now, Some("t")).unwrap();
    rig.execute_effects();
    rig.pass_ms(1_000);
    let mut focus = super::state_snapshots::lanes("t", &[(0, 0, 100)]);
    focus.record = Some(RecordAddress {
        topic: "t".into(),
        partition: PartitionIndex(0),
        offset: Offset(2),
    });
    let snapshot = rig.broker.build_snapshot(rig.now, &focus);
    let cells = snapshot.lanes[0].cells.iter();
    let cells: Vec<_> = cells.map(|cell| (cell.offset.0, cell.bytes)).collect();
    assert_eq!(cells, [(1, 20_000_001), (2, 20_000_001)]);
    let Some(RecordLookup::Found(record)) = snapshot.record.as_deref() else {
        panic!("{:?}", snapshot.record);
    };
    assert_eq!(record.value_len, 20_000_000);
    assert!(value.starts_with(record.value.as_ref().unwrap()));
}

#[test]
fn a_consumer_gets_no_batch_that_compaction_has_emptied() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &COMPACTED[..1]);
    let connection = rig.connect();
    for sequence in 0..4 {
        let mut builder = BatchBuilder::new().producer(ProducerId(1), ProducerEpoch(0), sequence);
        builder.push(rig.now.as_ms(), Some(b"k"), Some(b"v"), &[]);
        let batch = builder.build().unwrap().into();
        assert_eq!(rig.produce_bytes(connection, "t", 0, batch).0, 0);
    }
    rig.broker.request_compaction(rig.now, Some("t")).unwrap();
    rig.execute_effects();
    rig.pass_ms(1_000);
    for (from, max_bytes) in [(0, 1), (0, 1 << 20), (2, 0), (3, 1)] {
        let mut request = fetch_request("t", 0, from);
        request.topics[0].partitions[0].partition_max_bytes = max_bytes;
        let response = ask!(rig, connection, Fetch, 10, request, FetchResponse);
        let records = response.responses[0].partitions[0].records.clone();
        let records = records.unwrap().joined();
        let bases = batches(&records).map(|batch| batch.unwrap().header().base_offset);
        assert_eq!(bases.collect::<Vec<_>>(), [Offset(3)]);
    }
}

#[test]
fn what_a_crash_left_is_compacted_without_another_record() {
    let mut rig = TestBroker::with(Durability::Os, &[("log.cleaner.backoff.ms", "3600000")]);
    rig.create("t", 1, COMPACTED);
    rig.auto_flush = false;
    write(&mut rig, "t", 100);
    let mut rig = rig.restart(false);
    rig.create("u", 1, &[]);
    assert_eq!(runs(&rig, "t"), 0);
    rig.pass_ms(7_300_000);
    assert_eq!(runs(&rig, "t"), 1);
}

#[test]
fn a_topic_is_compacted_at_once_on_request() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &COMPACTED[..1]);
    rig.create("u", 1, &[]);
    write(&mut rig, "t", 50);
    let token = rig.broker.request_compaction(rig.now, Some("t")).unwrap();
    rig.execute_effects();
    rig.pass_ms(1_000);
    assert_eq!(rig.compacted.len(), 1);
    assert_eq!(rig.compacted[0].0, token);
    assert!(rig.compacted[0].1 > 0);
    assert_eq!(
        read(&mut rig, "t", 0).len(),
        5,
        "the active segment was sealed"
    );
    assert_eq!(read(&mut rig, "t", 20)[0].0, 45);
    write(&mut rig, "t", 1);
    assert_eq!(read(&mut rig, "t", 49)[1].0, 50);
    for topic in ["u", "none"] {
        let refused = rig
            .broker
            .request_compaction(rig.now, Some(topic))
            .unwrap_err();
        assert!(refused.contains(topic), "{refused}");
    }
}

#[test]
fn a_run_in_progress_does_not_satisfy_a_later_request() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, COMPACTED);
    write(&mut rig, "t", 100);
    rig.auto_clean = false;
    rig.pass_ms(20_000);
    assert_eq!(rig.cleanings.len(), 1);
    write(&mut rig, "t", 100);
    rig.broker.request_compaction(rig.now, Some("t")).unwrap();
    rig.auto_clean = true;
    rig.execute_effects();
    rig.pass_ms(1_000);
    assert_eq!((runs(&rig, "t"), rig.compacted.len()), (2, 1));
    assert_eq!(read(&mut rig, "t", 0).len(), 5);
}

#[test]
fn a_log_whose_sync_failed_keeps_no_other_from_being_compacted() {
    let mut rig = TestBroker::new();
    for topic in ["t", "u"] {
        rig.create(topic, 1, COMPACTED);
        write(&mut rig, topic, 100);
    }
    rig.pass_ms(2_000);
    rig.auto_flush = false;
    write(&mut rig, "t", 1);
    rig.pass_ms(1_000);
    rig.flush(Err("EIO".to_owned()));
    rig.auto_flush = true;
    // With a clean part it is less dirty than the other one.
    rig.broker.request_compaction(rig.now, Some("u")).unwrap();
    rig.execute_effects();
    rig.pass_ms(1_000);
    write(&mut rig, "u", 100);
    rig.pass_ms(60_000);
    assert_eq!(runs(&rig, "u"), 2);
}

#[test]
fn a_cleaner_that_is_switched_off_does_nothing() {
    for setting in [
        ("log.cleaner.enable", "false"),
        ("log.cleaner.threads", "0"),
    ] {
        let mut rig = TestBroker::with(Durability::Os, &[setting]);
        rig.create("t", 1, COMPACTED);
        write(&mut rig, "t", 100);
        rig.pass_ms(60_000);
        assert_eq!(runs(&rig, "t"), 0);
        let refused = rig.broker.request_compaction(rig.now, None).unwrap_err();
        assert!(refused.contains(setting.0), "{refused}");
    }
}

#[test]
fn a_deletion_or_a_stop_during_a_run_discards_the_run() {
    for (delete, clean) in [(true, true), (false, true), (false, false)] {
        let mut rig = TestBroker::new();
        rig.create("t", 1, COMPACTED);
        write(&mut rig, "t", 100);
        rig.auto_clean = false;
        rig.pass_ms(20_000);
        for _ in 0..4 {
            rig.clean();
            rig.execute_effects();
        }
        assert_eq!(rig.cleanings.len(), 1, "it is under way");
        assert!(cleaning(&mut rig, "t").progress > Some(0));
        if delete {
            rig.delete("t");
            rig.create("t", 1, COMPACTED);
            write(&mut rig, "t", 3);
        } else if clean {
            rig.broker.stop_background_io();
        }
        rig.clean();
        rig.execute_effects();
        assert!(rig.cleanings.is_empty() || !clean);
        rig.auto_clean = true;
        let count = if delete { 3 } else { 5 };
        let mut rig = rig.restart(clean);
        let found = read(&mut rig, "t", 0);
        assert!(found.len() >= count);
        assert_eq!(found.last().unwrap().0, if delete { 2 } else { 99 });
        let left = rig.disk.paths();
        let left = left
            .iter()
            .filter(|path| path.to_string_lossy().contains(".tmp"));
        assert_eq!(left.count(), 0);
    }
}

#[test]
fn committed_offsets_take_no_more_room_than_they_need() {
    let mut rig = TestBroker::new();
    rig.create("orders", 1, &[]);
    let connection = rig.connect();
    let found = ask!(
        rig,
        connection,
        FindCoordinator,
        6,
        find(),
        klar_protocol::messages::find_coordinator::FindCoordinatorResponse
    );
    assert_eq!(found.coordinators[0].error_code, 0);
    for offset in 0..200 {
        let request = commit_request(offset, "", -1);
        let answer = ask!(
            rig,
            connection,
            OffsetCommit,
            9,
            request,
            OffsetCommitResponse
        );
        assert_eq!(answer.topics[0].partitions[0].error_code, 0);
    }
    let bytes = |rig: &mut TestBroker| -> u64 {
        let snapshot = rig
            .broker
            .build_snapshot(rig.now, &SnapshotFocus::default());
        let topic = snapshot
            .topics
            .iter()
            .find(|t| t.name == "__consumer_offsets");
        topic.unwrap().partitions.iter().map(|p| p.bytes).sum()
    };
    let before = bytes(&mut rig);
    rig.broker
        .request_compaction(rig.now, Some("__consumer_offsets"))
        .unwrap();
    rig.execute_effects();
    rig.pass_ms(1_000);
    let after = bytes(&mut rig);
    assert!(after * 20 < before, "{before} bytes became {after}");
    for clean in [true, false] {
        rig = rig.restart(clean);
        let connection = rig.connect();
        let answer = ask!(
            rig,
            connection,
            OffsetFetch,
            9,
            fetch_offsets(),
            OffsetFetchResponse
        );
        let offset = &answer.groups[0].topics[0].partitions[0];
        assert_eq!(offset.committed_offset, 199);
    }
}

#[test]
fn a_replica_that_was_away_fetches_what_the_others_have_compacted() {
    let mut cluster = TestCluster::with_settings(&[("log.cleanup.policy", "compact")]);
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "t", 3);
    let leader = cluster.leader(BrokerId(1), "t").unwrap();
    let away = *[1, 2, 3]
        .map(BrokerId)
        .iter()
        .find(|id| **id != leader)
        .unwrap();
    let write = |cluster: &mut TestCluster, from: usize, to: usize| {
        let client = cluster.connect(leader);
        for n in from..to {
            let batch = keyed(cluster.now().as_ms(), (n % 3) as u8, &format!("value {n}"));
            let request = produce_request("t", 0, Some(batch), -1);
            let answer = ask!(cluster, client, Produce, 9, request, ProduceResponse);
            assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
        }
    };
    write(&mut cluster, 0, 20);
    cluster.pass_ms(1_000);
    cluster.kill(away);
    cluster.pass_ms(2_000);
    write(&mut cluster, 20, 60);
    cluster.pass_ms(1_500);
    cluster.with(leader, |broker, now| {
        broker.request_compaction(now, Some("t")).unwrap();
    });
    cluster.pass_ms(7_000);
    let compacted = |(at, event): &(BrokerId, EventKind)| {
        *at == leader
            && matches!(
                event,
                EventKind::LogCompacted {
                    records_after: 3,
                    ..
                }
            )
    };
    assert!(cluster.emitted.iter().any(compacted));
    cluster.start(away);
    cluster.wait_for("the replica that was away", |cluster| {
        let topic = cluster.topic(leader);
        topic.partitions[0].isr.contains(&away)
    });
    assert_eq!(cluster.topic(away).partitions[0].log_end.0, 60);
}

#[test]
fn a_lowered_backoff_counts_at_once_and_after_a_restart() {
    for restarts in [false, true] {
        let mut rig = TestBroker::with(Durability::Os, &[]);
        rig.create("t", 1, COMPACTED);
        assert_eq!(set(&mut rig, BROKER, "", "log.cleaner.backoff.ms", "50"), 0);
        if restarts {
            rig = rig.restart(true);
        }
        write(&mut rig, "t", 100);
        rig.pass_ms(3_000);
        assert!(runs(&rig, "t") > 0, "restarts: {restarts}");
    }
}
