//! Tests which synthetic snapshots are kept, and that each comes back unchanged.

use klar_base::ids::{BrokerId, PartitionIndex, TopicId};
use klar_model::{BrokerSnapshot, EventKind, PartitionSnapshot, TopicSnapshot};

use super::*;

/// More lanes than a snapshot may have.
const LANES_TOO_MANY: usize = 5_000;
/// Milliseconds between snapshots.
const EVERY_MS: i64 = 33;

/// A cluster whose first topic is written to all the time.
struct RecorderFixture {
    snapshot: ClusterSnapshot,
    recorder: SnapshotRecorder,
}

fn topic(name: &str, records: u64) -> Arc<TopicSnapshot> {
    let partition = |index| PartitionSnapshot {
        index: PartitionIndex(index),
        records_in: records,
        ..PartitionSnapshot::default()
    };
    Arc::new(TopicSnapshot {
        name: name.into(),
        id: TopicId([name.len() as u8; 16]),
        partitions: (0..50).map(partition).collect(),
        ..TopicSnapshot::default()
    })
}

impl RecorderFixture {
    fn new(recorder: SnapshotRecorder) -> RecorderFixture {
        let mut broker = BrokerSnapshot::running(BrokerId(1));
        broker.settings = vec![("num.partitions".into(), "3".into(), true)];
        let snapshot = ClusterSnapshot {
            brokers: vec![broker],
            topics: vec![topic("busy", 0), topic("resting", 7)],
            ..ClusterSnapshot::default()
        };
        RecorderFixture { snapshot, recorder }
    }

    /// Advances by `ms`, adds a record and shows the snapshot to the recorder.
    fn advance(&mut self, ms: i64) -> Arc<ClusterSnapshot> {
        self.snapshot.time = self.snapshot.time.plus_ms(ms);
        let written = self.snapshot.topics[0].partitions[0].records_in + 1;
        self.snapshot.topics[0] = topic("busy", written);
        self.observe(0, false)
    }

    fn observe(&mut self, late_us: u64, held: bool) -> Arc<ClusterSnapshot> {
        let snapshot = Arc::new(self.snapshot.clone());
        let wall = snapshot.wall_time().plus_us(late_us);
        self.recorder.observe(wall, late_us, &snapshot, held);
        snapshot
    }

    fn pass_all(&mut self, ms: i64) {
        for _ in 0..ms / EVERY_MS {
            self.advance(EVERY_MS);
        }
    }

    fn kill(&mut self) {
        self.snapshot.event_number += 1;
        self.snapshot.events.push(Arc::new(ClusterEvent {
            number: self.snapshot.event_number,
            time: self.snapshot.time,
            broker: Some(BrokerId(1)),
            kind: EventKind::BrokerKilled {
                cause: "requested by the user".into(),
            },
        }));
    }

    /// The number of snapshots kept in a time range, given in milliseconds.
    fn kept(&self, from: i64, to: i64) -> usize {
        let within = |moment: &&RecordedFrame| (from..to).contains(&moment.at.as_ms());
        self.recorder.recording().frames().filter(within).count()
    }
}

/// The size of all snapshots' parts, measured from scratch.
fn weighed(recording: &SnapshotRecording) -> usize {
    let events = recording
        .events
        .iter()
        .map(|event| memory_size::of(&**event));
    let mut last = None;
    let moments = recording.frames().map(|moment| {
        let before = last.replace(moment);
        moment.unshared_bytes(before)
    });
    events.chain(moments).sum()
}

#[test]
fn few_snapshots_are_kept_while_idle_and_all_around_a_fault() {
    let mut cluster = RecorderFixture::new(SnapshotRecorder::default());
    cluster.pass_all(20_000);
    cluster.kill();
    cluster.pass_all(20_000);
    let (before, around, after) = (
        cluster.kept(5_000, 15_000),
        cluster.kept(19_200, 22_500),
        cluster.kept(25_000, 35_000),
    );
    assert!((35..=42).contains(&before), "{before}");
    assert!((35..=42).contains(&after), "{after}");
    assert!(around >= 3_300 / EVERY_MS as usize - 2, "{around}");
    assert_eq!(
        cluster.recorder.recording().bytes(),
        weighed(cluster.recorder.recording())
    );
}

#[test]
fn snapshot_is_restored_and_shares_unchanged_parts() {
    let mut cluster = RecorderFixture::new(SnapshotRecorder::default());
    let first = cluster.advance(1_000);
    cluster.kill();
    let second = cluster.advance(1_000);
    cluster.advance(5_000);
    let kept = cluster.recorder.recording();
    assert_eq!(kept.snapshot(0).unwrap(), first);
    assert_eq!(kept.snapshot(1).unwrap(), second);
    let resting = |nth| kept.frame(nth).unwrap().snapshot.topics[1].clone();
    assert!(Arc::ptr_eq(&resting(0), &resting(1)));
    assert!(
        kept.frame(1).unwrap().unshared_bytes(kept.frame(0))
            < memory_size::of_shared(&second, &TopicSizes::default(), &ClusterSnapshot::default())
    );
    // The index for a time between snapshots, and for one before all of them.
    assert_eq!(kept.index_at(first.time.plus_ms(999)), Some(0));
    assert_eq!(kept.index_at(second.time), Some(1));
    assert_eq!(kept.index_at(Time(0)), None);
}

#[test]
fn a_file_has_each_part_of_the_health_memory_once() {
    let mut cluster = RecorderFixture::new(SnapshotRecorder::default());
    let mut shown = Vec::new();
    for _ in 0..3 {
        let memory = Arc::make_mut(&mut cluster.snapshot.health_memory);
        memory.groups.insert(0, Arc::default());
        shown.extend([cluster.advance(1_000), cluster.advance(1_000)]);
    }
    let mut file = Vec::new();
    cluster.recorder.recording().write(&mut file).unwrap();

    let read = SnapshotRecording::read(&file[..]).unwrap();
    let memory = |nth| Arc::clone(&read.snapshot(nth).unwrap().health_memory);
    assert_eq!(memory(4), shown[4].health_memory);
    assert!(Arc::ptr_eq(&memory(2), &memory(3)));
    assert!(Arc::ptr_eq(&memory(0).groups[0], &memory(4).groups[2]));
}

#[test]
fn unchanged_deliveries_are_stored_and_counted_once() {
    let mut cluster = RecorderFixture::new(SnapshotRecorder::default());
    let group = |name: &str| {
        let (group, partitions) = (name.into(), vec![Arc::default(), Arc::default()]);
        Arc::new(klar_model::GroupDeliveries { group, partitions })
    };
    Arc::make_mut(&mut cluster.snapshot.deliveries).groups = vec![group("a"), group("b")];
    let shown = [1, 2, 3].map(|deleted| {
        let busy = Arc::make_mut(&mut Arc::make_mut(&mut cluster.snapshot.deliveries).groups[1]);
        Arc::make_mut(&mut busy.partitions[1]).deleted_unfetched = deleted;
        cluster.advance(1_000)
    });
    let mut file = Vec::new();
    cluster.recorder.recording().write(&mut file).unwrap();

    let read = SnapshotRecording::read(&file[..]).unwrap();
    let [first, second] = [0, 1].map(|nth| Arc::clone(&read.snapshot(nth).unwrap().deliveries));
    assert_eq!(second, shown[1].deliveries);
    assert!(Arc::ptr_eq(&first.groups[0], &second.groups[0]));
    let resting = [&first, &second].map(|all| &all.groups[1].partitions[0]);
    assert!(Arc::ptr_eq(resting[0], resting[1]));
    assert_eq!(read.bytes(), cluster.recorder.recording().bytes());
}

/// A one-minute recording with a broker kill, as a file.
fn written() -> (SnapshotRecording, Vec<u8>) {
    let mut cluster = RecorderFixture::new(SnapshotRecorder::default());
    cluster.pass_all(2_000);
    cluster.kill();
    cluster.pass_all(3_000);
    let kept = cluster.recorder.recording().clone();
    let mut file = Vec::new();
    kept.write(&mut file).unwrap();
    (kept, file)
}

#[test]
fn file_round_trip_keeps_every_snapshot_and_its_sharing() {
    let (kept, file) = written();
    let read = SnapshotRecording::read(&*file).unwrap();
    assert_eq!(read.len(), kept.len());
    for (nth, (moment, was)) in read.frames().zip(kept.frames()).enumerate() {
        assert_eq!((moment.at, moment.seen), (was.at, was.seen));
        assert_eq!(read.snapshot(nth), kept.snapshot(nth));
    }
    assert_eq!(read.covered_ranges(), kept.covered_ranges());
    assert_eq!(read.bytes(), kept.bytes());
    assert_eq!(read.bytes(), weighed(&read));
}

#[test]
fn a_foreign_or_newer_file_is_refused_and_a_damaged_one_shown_up_to_there() {
    let (kept, file) = written();
    let refused = |bytes: &[u8]| SnapshotRecording::read(bytes).unwrap_err().to_string();
    for length in [0, 5, 11] {
        assert_eq!(refused(&file[..length]), "it is not a klar recording");
    }
    assert_eq!(
        refused(b"PK\x03\x04 something else"),
        "it is not a klar recording"
    );
    for share in [3, 10, 50, 90, 99] {
        let cut = &file[..(file.len() * share / 100).max(12)];
        let why = match SnapshotRecording::read(cut) {
            Ok(read) => {
                assert!(read.len() <= kept.len());
                for nth in 0..read.len() {
                    assert_eq!(read.snapshot(nth), kept.snapshot(nth));
                }
                read.damage().unwrap_or_default().to_owned()
            }
            Err(error) => error.to_string(),
        };
        assert!(why.contains("is truncated"), "{why}");
    }
    assert!(
        !SnapshotRecording::read(&file[..file.len() - 1])
            .unwrap()
            .is_empty()
    );
    let mut newer = file.clone();
    newer[8] = 9;
    assert!(refused(&newer).contains("format 9;"), "{}", refused(&newer));
    // One wrong bit anywhere: it is noticed, if only by the checksum at the end.
    for at in (12..file.len()).step_by(file.len() / 60 + 1) {
        let mut damaged = file.clone();
        damaged[at] ^= 0x10;
        if let Ok(read) = SnapshotRecording::read(&*damaged) {
            // zstd passes over some bits of its header.
            let is_whole = read.len() == kept.len();
            assert!(is_whole || read.damage().is_some(), "byte {at}");
        }
    }
}

/// A file with these lines.
fn file_of(lines: &[u8]) -> Vec<u8> {
    let mut file = b"klar rec\x01\0\0\0".to_vec();
    file.extend(zstd::encode_all(lines, 1).unwrap());
    file
}

#[test]
fn well_formed_but_invalid_line_is_rejected_with_its_number() {
    for (lines, expected) in [
        ("", "it contains no snapshot"),
        (
            "{\"lane\": 7}\n",
            "damaged in line 1, after 0 snapshots: invalid type",
        ),
        ("{\"from_the_future\": 7}\n", "unknown variant"),
        ("{\"settings\": []}\n{\"settings\": [", "is truncated"),
    ] {
        let refused = SnapshotRecording::read(&*file_of(lines.as_bytes())).unwrap_err();
        let refused = refused.to_string();
        assert!(refused.contains(expected), "{refused}");
    }
}

/// The lines of a recording.
fn text() -> String {
    let (_, file) = written();
    let text = zstd::decode_all(&file[12..]).unwrap();
    String::from_utf8(text).unwrap()
}

#[test]
fn snapshot_with_invalid_parts_or_numbers_is_rejected() {
    let text = text();
    let many = format!("\"lanes\":{:?}", vec![0; LANES_TOO_MANY]);
    for (was, becomes, expected) in [
        (
            "\"topics\":[0,1]",
            "\"topics\":[0,99]",
            "a snapshot has topic 99, which does not exist",
        ),
        (
            "\"topics\":[0,1]",
            "\"topics\":[0,1,1]",
            "a snapshot has topic 1 twice",
        ),
        (
            "\"lanes\":[]",
            many.as_str(),
            "a snapshot has 5000 lanes, more than",
        ),
        (
            "\"log_end\":0",
            "\"log_end\":9223372036854775807",
            "an invalid offset or time",
        ),
        ("\"time\":", "\"time\":-", "event 1 has an invalid time"),
    ] {
        let wrong = text.replacen(was, becomes, 1);
        assert_ne!(text, wrong);
        let refused = SnapshotRecording::read(&*file_of(wrong.as_bytes())).unwrap_err();
        let refused = refused.to_string();
        assert!(refused.contains(expected), "{refused}");
    }
}

#[test]
fn an_invalid_appendix_is_reported_and_leaves_the_snapshots() {
    let lane = r#"{"lane":{"topic":"a","partition":0,"from":5,"to":4,"cells":[],"batches":[]}}"#;
    let slow = r#"{"detail":{"request":{"stages":{"read_us":18446744073709551615}}}}"#;
    let valid = text();
    for (lines, why) in [
        (
            &[lane, r#"{"appendix":{"lanes":[0]}}"#][..],
            "invalid offsets",
        ),
        (&[r#"{"appendix":{"request_details":[3]}}"#], "request 3"),
        (&[r#"{"appendix":{"records":[0]}}"#], "more than 0"),
        (&[slow], "request 0 has an invalid"),
    ] {
        let text = format!("{valid}{}\n", lines.join("\n"));
        let read = SnapshotRecording::read(&*file_of(text.as_bytes())).unwrap();
        assert!(read.damage().unwrap().contains(why), "{:?}", read.damage());
        assert_eq!(*read.appendix(), RecordingAppendix::default());
    }
}

#[test]
fn damaged_file_loads_up_to_the_damage_and_reports_it() {
    let text = text();
    let whole = SnapshotRecording::read(&*file_of(text.as_bytes())).unwrap();
    assert_eq!(whole.damage(), None);
    let lines = text.lines().count();
    let wrong = format!("{text}{{\"lane\": 7}}\n{text}");
    let read = SnapshotRecording::read(&*file_of(wrong.as_bytes())).unwrap();
    assert_eq!(read.len(), whole.len());
    let place = format!(
        "damaged in line {}, after {} snapshots",
        lines + 1,
        whole.len()
    );
    let damage = read.damage().unwrap();
    assert!(damage.contains(&place), "{damage}");
}

#[test]
fn a_small_file_that_grows_without_end_is_refused() {
    let endless = vec![b' '; 65 * 1024 * 1024];
    let refused = SnapshotRecording::read(&*file_of(&endless)).unwrap_err();
    assert!(
        matches!(refused, RecordingError::TooLarge { pictures: 0 }),
        "{refused}"
    );
}

#[test]
fn old_snapshots_are_evicted_except_the_starting_state() {
    let mut cluster = RecorderFixture::new(SnapshotRecorder::with_limits(10_000_000, KEPT_BYTES));
    cluster.pass_all(60_000);
    let (first, last) = cluster.recorder.recording().span().unwrap();
    let kept_ms = last.since_us(first) / 1_000;
    assert!((8_500..=10_500).contains(&kept_ms), "{kept_ms}");
    // Nothing happens for a long time, and the last snapshot stands for all of it.
    cluster.advance(3_600_000);
    cluster.advance(2_000);
    let (first, _) = cluster.recorder.recording().span().unwrap();
    assert!(cluster.snapshot.time.since_us(first) > 3_600_000_000);
    assert_eq!(
        cluster.recorder.recording().bytes(),
        weighed(cluster.recorder.recording())
    );
}

#[test]
fn memory_limit_evicts_or_drops_new_snapshots_while_held() {
    let most = 200_000;
    let mut cluster = RecorderFixture::new(SnapshotRecorder::with_limits(KEPT_US, most));
    cluster.pass_all(60_000);
    let kept = cluster.recorder.recording();
    assert!(
        kept.bytes() <= most && kept.bytes() > most / 2,
        "{}",
        kept.bytes()
    );
    assert_eq!(kept.bytes(), weighed(kept));
    let (first, _) = kept.span().unwrap();
    for _ in 0..1_000 {
        cluster.snapshot.time = cluster.snapshot.time.plus_ms(EVERY_MS);
        cluster.snapshot.topics[0] = topic("busy", 0);
        cluster.observe(0, true);
    }
    let kept = cluster.recorder.recording();
    assert_eq!(kept.span().unwrap().0, first, "it is looked at");
    // The frame that crosses the limit is still kept.
    let frame_bytes =
        crate::recording::memory_size::of_topic(&cluster.snapshot.topics[0], None) + 2_000;
    assert!(kept.bytes() <= most + frame_bytes, "{}", kept.bytes());
    cluster.pass_all(1_500);
    let kept = cluster.recorder.recording();
    assert!(kept.bytes() <= most && kept.span().unwrap().0 > first);
    assert!(
        kept.frames().any(|moment| moment.unseen_before),
        "it says that something is missing"
    );
}

#[test]
fn unobserved_time_is_a_gap() {
    let mut cluster = RecorderFixture::new(SnapshotRecorder::default());
    cluster.pass_all(3_000);
    let left = cluster.snapshot.time;
    // Made while the window was still there, seen when it came back.
    cluster.snapshot.time = cluster.snapshot.time.plus_ms(EVERY_MS);
    cluster.observe(60_000_000, false);
    let last_seen = cluster.snapshot.time;
    cluster.snapshot.time = cluster.snapshot.time.plus_ms(60_000);
    let back = cluster.snapshot.time;
    cluster.pass_all(3_000);
    let stretches = cluster.recorder.recording().covered_ranges();
    assert_eq!(stretches.len(), 2, "{stretches:?}");
    assert!(stretches[0].1 >= left && stretches[0].1 <= last_seen);
    assert!(stretches[1].0 > back);
}

#[test]
fn steps_while_time_is_paused_are_separate_frames() {
    let mut cluster = RecorderFixture::new(SnapshotRecorder::default());
    cluster.advance(1_000);
    for _ in 0..3 {
        cluster.kill();
        cluster.observe(0, false);
    }
    cluster.observe(0, true);
    let kept = cluster.recorder.recording();
    assert!(kept.len() >= 4);
    let times: Vec<Time> = kept.frames().map(|moment| moment.at).collect();
    assert!(times.is_sorted_by(|a, b| a < b), "{times:?}");
}

#[test]
fn the_texts_of_a_failed_test_are_escaped_and_bounded_when_read() {
    let read = |text_of_both: &str| {
        let test =
            serde_json::json!({"title": text_of_both, "message": text_of_both, "began_us": -1});
        let lines = format!("{}{{\"appendix\":{{\"failed_test\":{test}}}}}\n", text());
        let recording = SnapshotRecording::read(&*file_of(lines.as_bytes())).unwrap();
        let test = recording.appendix().failed_test.clone().unwrap();
        assert_eq!((test.began_us, &test), (None, &test.sanitized()));
        (test.title, test.message)
    };

    let (title, message) = read("\x1b[1;31ma\x1b[m\r\nb\u{202e}\x1b[2J\n");
    assert_eq!(title, r"a\r\nb\u{202e}\u{1b}[2J");
    assert_eq!(message, "a\nb\\u{202e}\\u{1b}[2J");

    let (title, message) = read(&"é\0".repeat(5_000));
    assert_eq!(
        (title.chars().count(), message.chars().count()),
        (301, 4_001)
    );
    assert!(title.ends_with('…') && message.ends_with('…'));
}
