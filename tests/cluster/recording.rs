//! `serve --exit-on-stdin-close`, `serve --record` and `ctl recording save`.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::Stdio;

use klar_base::ids::{Offset, PartitionIndex};
use klar_model::{RecordLookup, TopicEventKind};
use klar_source::recording::SnapshotRecording;

use crate::program::{Klar, ReadyLine, command, eventually, fresh_dir};

const SERVE: [&str; 3] = ["--ephemeral", "--port=0", "--brokers=1"];

fn save(klar: &Klar) -> (String, SnapshotRecording) {
    let dir = fresh_dir();
    let file = dir.path().join("saved.klar");
    let sentence = klar.ctl_ok(&["recording", "save", file.to_str().unwrap()]);
    let recording = SnapshotRecording::open(&file).unwrap();
    assert_eq!(recording.damage(), None);
    (sentence, recording)
}

fn value(recording: &SnapshotRecording, frame: usize, offset: i64) -> Option<Vec<u8>> {
    let shown = recording.snapshot(frame).unwrap();
    match recording.record(&shown, "orders", PartitionIndex(0), Offset(offset))? {
        RecordLookup::Found(record) => record.value.clone(),
        RecordLookup::Absent { .. } => None,
    }
}

#[test]
fn closing_stdin_stops_klar_cleanly_although_nobody_reads_its_output() {
    let mut serve = command();
    serve.arg("serve").args(SERVE).arg("--exit-on-stdin-close");
    serve.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = serve.stderr(Stdio::piped()).spawn().unwrap();
    drop(child.stderr.take());
    let line = BufReader::new(child.stdout.take().unwrap()).lines().next();
    let ready: ReadyLine = serde_json::from_str(&line.unwrap().unwrap()).unwrap();
    assert!(Path::new(&ready.data_dir).exists());
    drop(child.stdin.take());
    eventually("klar ends", || child.try_wait().unwrap());
    assert!(child.wait().unwrap().success());
    assert!(!Path::new(&ready.data_dir).exists());
}

#[test]
fn a_recording_reaches_from_the_last_reset_to_the_moment_of_saving() {
    let klar = Klar::with(&[&SERVE[..], &["--record"]].concat());
    klar.ctl_ok(&["topics", "create", "earlier-test"]);
    klar.ctl_ok(&["reset", "--empty", "--yes"]);
    klar.ctl_ok(&["topics", "create", "orders", "--partitions=1"]);
    for (offset, text) in [(0, "first"), (1, "second")] {
        klar.ctl_ok(&["produce", "orders", "--value", text]);
        let (sentence, saved) = save(&klar);
        assert!(!sentence.contains("--record"), "{sentence}");
        assert_eq!(value(&saved, saved.len() - 1, offset), Some(text.into()));
        assert_eq!(value(&saved, 0, offset), None);
        let first = saved.snapshot(0).unwrap();
        assert!(first.events.is_empty() && first.topic("earlier-test").is_none());
    }
}

#[test]
fn without_record_the_present_is_saved_with_a_bounded_number_of_records() {
    let (klar, dir) = (Klar::with(&SERVE), fresh_dir());
    let input = dir.path().join("lines.txt");
    std::fs::write(&input, "small\n".repeat(99) + &"x".repeat(50_000)).unwrap();
    klar.ctl_ok(&["topics", "create", "orders", "--partitions=1"]);
    klar.ctl_ok(&["produce", "orders", "--file", input.to_str().unwrap()]);
    klar.ctl_ok(&["inject", "--api=Fetch", "--disconnect"]);
    let (sentence, saved) = save(&klar);
    assert!(sentence.contains("only the present moment"), "{sentence}");
    assert!(sentence.contains("`klar serve` runs without"), "{sentence}");
    assert_eq!((saved.len(), saved.appendix().records.len()), (1, 64));
    assert_eq!(value(&saved, 0, 99).unwrap().len(), 16 * 1024);
    assert_eq!(saved.snapshot(0).unwrap().transfers, []);

    let below_a_file = input.join("saved.klar");
    let refused = klar.ctl(&["recording", "save", below_a_file.to_str().unwrap()]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("cannot write"));
    klar.ctl_ok(&["kill", "1"]);
    assert!(save(&klar).1.appendix().records.is_empty());
}

#[test]
fn a_released_recording_of_version_2_has_its_requests_and_records() {
    let file = include_bytes!("../released/recording-2/failed-produce.klar");
    let saved = SnapshotRecording::read(&file[..]).unwrap();
    assert_eq!((file[8], saved.len(), saved.damage()), (2, 7, None));
    let last = saved.snapshot(6).unwrap();
    let (_, page) = last.traffic.as_ref().unwrap().view.as_ref().unwrap();
    assert_eq!(page.requests.len(), 12);
    let failed = saved.request_detail(page.requests[4].id).unwrap();
    assert_eq!(failed.summary.errors[0].name, "NOT_ENOUGH_REPLICAS");
    let cells: Vec<_> = last.lanes.iter().map(|lane| lane.cells.len()).collect();
    assert_eq!(cells, [3, 3]);
    let expected = r#"{"order": 2, "item": "tea"}"#;
    assert_eq!(value(&saved, 6, 1), Some(expected.into()));
}

#[test]
fn a_released_recording_has_its_runs_and_their_hints() {
    let file = include_bytes!("../released/ed637005/runs.klar");
    let saved = SnapshotRecording::read(&file[..]).unwrap();
    assert_eq!(saved.damage(), None);

    let last = saved.snapshot(saved.len() - 1).unwrap();
    let runs = klar_diagnosis::runs::recent_runs(&last, last.time);
    assert_eq!(
        [&runs[0].name, &runs[1].name],
        ["checkout.py", "billing.py"]
    );
    assert_eq!(
        [runs[0].written["orders"], runs[1].fetched["orders"]],
        [5, 5]
    );
    assert_eq!(runs[1].hint.as_deref(), Some("stopped-at-record"));
}

#[test]
fn a_released_recording_has_its_topic_events_and_recent_records() {
    let file = include_bytes!("../released/857619c7/topic-events.klar");
    let saved = SnapshotRecording::read(&file[..]).unwrap();
    assert_eq!(saved.damage(), None);
    let shown = saved.snapshot(0).unwrap();

    let joined = &shown.topic_events[0];
    let TopicEventKind::Joined { member_id } = &joined.kind else {
        panic!("{joined:?}");
    };
    assert_eq!(
        (&*joined.topic, joined.group.as_deref()),
        ("orders", Some("billing"))
    );
    assert_eq!(joined.partitions, [PartitionIndex(0)]);

    let recent = &shown.recent_records[0];
    assert_eq!(recent.appends[0].offsets, Offset(0)..Offset(2));
    assert_eq!(recent.appends[0].client.client_id, "checkout");
    let reader = &recent.readers[0];
    assert_eq!(reader.member_id.as_ref(), Some(member_id));
    let sent = reader.records.iter().map(|record| record.offset);
    assert_eq!(Vec::from_iter(sent), [Offset(0), Offset(1)]);
}

#[test]
fn the_schemas_topic_is_internal_in_a_replay() {
    let klar = Klar::with(&SERVE);
    klar.ctl_ok(&["topics", "create", "_schemas"]);
    let shown = save(&klar).1.snapshot(0).unwrap();
    assert!(shown.topic("_schemas").unwrap().internal);
}

#[test]
fn only_an_empty_file_is_replaced_by_default() {
    let (klar, dir) = (Klar::with(&SERVE), fresh_dir());
    let file = dir.path().join("notes");
    let save = ["recording", "save", file.to_str().unwrap()];
    std::fs::write(&file, "notes").unwrap();
    assert!(String::from_utf8_lossy(&klar.ctl(&save).stderr).contains("--replace"));
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "notes");
    klar.ctl_ok(&[&save[..], &["--replace"]].concat());
    let recording = std::fs::read(&file).unwrap();
    assert!(!klar.ctl(&save).status.success());
    assert_eq!(std::fs::read(&file).unwrap(), recording);
    std::fs::write(&file, "").unwrap();
    klar.ctl_ok(&save);
}

#[test]
fn a_recording_opens_at_its_end_if_it_begins_empty_or_a_test_failed() {
    let (klar, dir) = (
        Klar::with(&[&SERVE[..], &["--record"]].concat()),
        fresh_dir(),
    );
    klar.ctl_ok(&["topics", "create", "orders"]);
    let (_, plain) = save(&klar);
    let opened = plain.index_at(plain.opening_time().unwrap()).unwrap();
    assert!(plain.snapshot(opened).unwrap().topic("orders").is_some());
    assert_eq!(plain.appendix().failed_test, None);

    klar.ctl_ok(&["kill", "1"]);
    let file = dir.path().join("failed.klar");
    let marks = ["--title=pays", "--message", "- 1\n+ 2", "--last=0ms"];
    klar.ctl_ok(&[&["recording", "save", file.to_str().unwrap()][..], &marks].concat());

    let marked = SnapshotRecording::open(&file).unwrap();
    let test = marked.appendix().failed_test.as_ref().unwrap();
    assert_eq!((&*test.title, &*test.message), ("pays", "- 1\n+ 2"));
    assert!(test.began_us.is_some());
    assert_eq!(marked.opening_time(), marked.span().map(|(_, end)| end));
}
