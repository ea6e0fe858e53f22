//! Which made-up pictures are kept, and that each comes back unchanged.

use klar_base::ids::{BrokerId, PartitionIndex, TopicId};
use klar_inspect::{BrokerSnapshot, EventKind, PartitionSnapshot, TopicSnapshot};

use super::*;

/// More lanes than a picture may have.
const LANES_TOO_MANY: usize = 5_000;
/// Milliseconds from picture to picture.
const EVERY_MS: i64 = 33;

/// A cluster whose first topic is written to all the time.
struct Cluster {
    picture: ClusterSnapshot,
    recorder: Recorder,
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

impl Cluster {
    fn new(recorder: Recorder) -> Cluster {
        let mut broker = BrokerSnapshot::running(BrokerId(1));
        broker.settings = vec![("num.partitions".into(), "3".into(), true)];
        let picture = ClusterSnapshot {
            brokers: vec![broker],
            topics: vec![topic("busy", 0), topic("resting", 7)],
            ..ClusterSnapshot::default()
        };
        Cluster { picture, recorder }
    }

    /// So many milliseconds later another record is there, and the window sees it.
    fn pass(&mut self, ms: i64) -> Arc<ClusterSnapshot> {
        self.picture.time = self.picture.time.plus_ms(ms);
        let written = self.picture.topics[0].partitions[0].records_in + 1;
        self.picture.topics[0] = topic("busy", written);
        self.see(0, false)
    }

    fn see(&mut self, late_us: u64, held: bool) -> Arc<ClusterSnapshot> {
        let picture = Arc::new(self.picture.clone());
        let wall = picture.time.plus_us(late_us);
        self.recorder.see(wall, late_us, &picture, held);
        picture
    }

    fn pass_all(&mut self, ms: i64) {
        for _ in 0..ms / EVERY_MS {
            self.pass(EVERY_MS);
        }
    }

    fn kill(&mut self) {
        self.picture.event_number += 1;
        self.picture.events.push(Arc::new(Event {
            number: self.picture.event_number,
            time: self.picture.time,
            broker: Some(BrokerId(1)),
            kind: EventKind::BrokerKilled {
                cause: "somebody asked for it".into(),
            },
        }));
    }

    /// Pictures kept of a stretch of time, milliseconds.
    fn kept(&self, from: i64, to: i64) -> usize {
        let within = |moment: &&Moment| (from..to).contains(&moment.at.as_ms());
        self.recorder.kept().moments().filter(within).count()
    }
}

/// What the parts of all pictures take, counted anew.
fn weighed(recording: &Recording) -> usize {
    let events = recording.events.iter().map(|event| weight::of(&**event));
    let mut last = None;
    let moments = recording.moments().map(|moment| {
        let before = last.replace(moment);
        moment.apart_from(before)
    });
    events.chain(moments).sum()
}

#[test]
fn few_pictures_are_kept_while_little_happens_and_all_around_a_fault() {
    let mut cluster = Cluster::new(Recorder::default());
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
        cluster.recorder.kept().bytes(),
        weighed(cluster.recorder.kept())
    );
}

#[test]
fn a_picture_comes_back_as_it_was_and_shares_what_did_not_change() {
    let mut cluster = Cluster::new(Recorder::default());
    let first = cluster.pass(1_000);
    cluster.kill();
    let second = cluster.pass(1_000);
    cluster.pass(5_000);
    let kept = cluster.recorder.kept();
    assert_eq!(kept.picture(0).unwrap(), first);
    assert_eq!(kept.picture(1).unwrap(), second);
    let resting = |nth| kept.moment(nth).unwrap().picture.topics[1].clone();
    assert!(Arc::ptr_eq(&resting(0), &resting(1)));
    assert!(
        kept.moment(1).unwrap().apart_from(kept.moment(0))
            < weight::of_shared(&second, &ClusterSnapshot::default())
    );
    // The place of a moment, between pictures and before all of them.
    assert_eq!(kept.nth_at(first.time.plus_ms(999)), Some(0));
    assert_eq!(kept.nth_at(second.time), Some(1));
    assert_eq!(kept.nth_at(Time(0)), None);
}

/// A recording of a minute with a death in it, as a file.
fn written() -> (Recording, Vec<u8>) {
    let mut cluster = Cluster::new(Recorder::default());
    cluster.pass_all(2_000);
    cluster.kill();
    cluster.pass_all(3_000);
    let kept = cluster.recorder.kept().clone();
    let mut file = Vec::new();
    kept.write(&mut file).unwrap();
    (kept, file)
}

#[test]
fn a_file_brings_back_every_picture_and_shares_what_they_share() {
    let (kept, file) = written();
    let read = Recording::read(&*file).unwrap();
    assert_eq!(read.len(), kept.len());
    for (nth, (moment, was)) in read.moments().zip(kept.moments()).enumerate() {
        assert_eq!((moment.at, moment.seen), (was.at, was.seen));
        assert_eq!(read.picture(nth), kept.picture(nth));
    }
    assert_eq!(read.stretches(), kept.stretches());
    assert_eq!(read.bytes(), kept.bytes());
    assert_eq!(read.bytes(), weighed(&read));
}

#[test]
fn a_foreign_or_newer_file_is_refused_and_a_damaged_one_shown_up_to_there() {
    let (kept, file) = written();
    let refused = |bytes: &[u8]| Recording::read(bytes).unwrap_err().to_string();
    for length in [0, 5, 11] {
        assert_eq!(refused(&file[..length]), "it is not a recording of klar");
    }
    assert_eq!(
        refused(b"PK\x03\x04 something else"),
        "it is not a recording of klar"
    );
    for share in [3, 10, 50, 90, 99] {
        let cut = &file[..(file.len() * share / 100).max(12)];
        let why = match Recording::read(cut) {
            Ok(read) => {
                assert!(read.len() <= kept.len());
                for nth in 0..read.len() {
                    assert_eq!(read.picture(nth), kept.picture(nth));
                }
                read.damage().unwrap_or_default().to_owned()
            }
            Err(error) => error.to_string(),
        };
        assert!(why.contains("ends too early"), "{why}");
    }
    assert!(!Recording::read(&file[..file.len() - 1]).unwrap().is_empty());
    let mut newer = file.clone();
    newer[8] = 9;
    assert!(
        refused(&newer).contains("format has number 9"),
        "{}",
        refused(&newer)
    );
    // One wrong bit anywhere: it is noticed, if only by the checksum at the end.
    for at in (12..file.len()).step_by(file.len() / 60 + 1) {
        let mut damaged = file.clone();
        damaged[at] ^= 0x10;
        if let Ok(read) = Recording::read(&*damaged) {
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
fn what_is_written_well_and_makes_no_sense_is_refused_in_its_line() {
    for (lines, expected) in [
        ("", "there is no picture in it"),
        (
            "{\"lane\": 7}\n",
            "damaged in line 1, after 0 pictures: invalid type",
        ),
        ("{\"from_the_future\": 7}\n", "unknown variant"),
        ("{\"settings\": []}\n{\"settings\": [", "ends too early"),
    ] {
        let refused = Recording::read(&*file_of(lines.as_bytes())).unwrap_err();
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
fn a_picture_with_parts_or_numbers_that_cannot_be_is_refused() {
    let text = text();
    let many = format!("\"lanes\":{:?}", vec![0; LANES_TOO_MANY]);
    for (was, becomes, expected) in [
        (
            "\"topics\":[0,1]",
            "\"topics\":[0,99]",
            "a picture has topic 99, which is not there",
        ),
        (
            "\"topics\":[0,1]",
            "\"topics\":[0,1,1]",
            "a picture has topic 1 twice",
        ),
        (
            "\"lanes\":[]",
            many.as_str(),
            "a picture has 5000 lanes, more than",
        ),
        (
            "\"log_end\":0",
            "\"log_end\":9223372036854775807",
            "an offset or a time that cannot be",
        ),
        (
            "\"time\":",
            "\"time\":-",
            "event 1 has a time that cannot be",
        ),
    ] {
        let wrong = text.replacen(was, becomes, 1);
        assert_ne!(text, wrong);
        let refused = Recording::read(&*file_of(wrong.as_bytes())).unwrap_err();
        let refused = refused.to_string();
        assert!(refused.contains(expected), "{refused}");
    }
}

#[test]
fn pictures_before_the_damage_are_shown_and_it_is_said_where_that_is() {
    let text = text();
    let whole = Recording::read(&*file_of(text.as_bytes())).unwrap();
    assert_eq!(whole.damage(), None);
    let lines = text.lines().count();
    let wrong = format!("{text}{{\"lane\": 7}}\n{text}");
    let read = Recording::read(&*file_of(wrong.as_bytes())).unwrap();
    assert_eq!(read.len(), whole.len());
    let place = format!(
        "damaged in line {}, after {} pictures",
        lines + 1,
        whole.len()
    );
    let damage = read.damage().unwrap();
    assert!(damage.contains(&place), "{damage}");
}

#[test]
fn a_small_file_that_grows_without_end_is_refused() {
    let endless = vec![b' '; 65 * 1024 * 1024];
    let refused = Recording::read(&*file_of(&endless)).unwrap_err();
    assert!(
        matches!(refused, RecordingError::TooLarge { pictures: 0 }),
        "{refused}"
    );
}

#[test]
fn what_is_too_old_is_forgotten_but_not_how_the_rest_began() {
    let mut cluster = Cluster::new(Recorder::within(10_000_000, KEPT_BYTES));
    cluster.pass_all(60_000);
    let (first, last) = cluster.recorder.kept().span().unwrap();
    let kept_ms = last.since_us(first) / 1_000;
    assert!((8_500..=10_500).contains(&kept_ms), "{kept_ms}");
    // Nothing happens for a long time: that is what the last picture shows.
    cluster.pass(3_600_000);
    cluster.pass(2_000);
    let (first, _) = cluster.recorder.kept().span().unwrap();
    assert!(cluster.picture.time.since_us(first) > 3_600_000_000);
    assert_eq!(
        cluster.recorder.kept().bytes(),
        weighed(cluster.recorder.kept())
    );
}

#[test]
fn what_is_too_much_is_forgotten_and_while_somebody_looks_back_nothing_is_added() {
    let most = 200_000;
    let mut cluster = Cluster::new(Recorder::within(KEPT_US, most));
    cluster.pass_all(60_000);
    let kept = cluster.recorder.kept();
    assert!(
        kept.bytes() <= most && kept.bytes() > most / 2,
        "{}",
        kept.bytes()
    );
    assert_eq!(kept.bytes(), weighed(kept));
    let (first, _) = kept.span().unwrap();
    for _ in 0..1_000 {
        cluster.picture.time = cluster.picture.time.plus_ms(EVERY_MS);
        cluster.picture.topics[0] = topic("busy", 0);
        cluster.see(0, true);
    }
    let kept = cluster.recorder.kept();
    assert_eq!(kept.span().unwrap().0, first, "it is looked at");
    assert!(kept.bytes() <= most + 20_000, "{}", kept.bytes());
    cluster.pass_all(1_500);
    let kept = cluster.recorder.kept();
    assert!(kept.bytes() <= most && kept.span().unwrap().0 > first);
    assert!(
        kept.moments().any(|moment| moment.unseen_before),
        "it says that something is missing"
    );
}

#[test]
fn time_in_which_nobody_looked_is_no_stretch_of_it() {
    let mut cluster = Cluster::new(Recorder::default());
    cluster.pass_all(3_000);
    let left = cluster.picture.time;
    // Made while the window was still there, seen when it came back.
    cluster.picture.time = cluster.picture.time.plus_ms(EVERY_MS);
    cluster.see(60_000_000, false);
    let last_seen = cluster.picture.time;
    cluster.picture.time = cluster.picture.time.plus_ms(60_000);
    let back = cluster.picture.time;
    cluster.pass_all(3_000);
    let stretches = cluster.recorder.kept().stretches();
    assert_eq!(stretches.len(), 2, "{stretches:?}");
    assert!(stretches[0].1 >= left && stretches[0].1 <= last_seen);
    assert!(stretches[1].0 > back);
}

#[test]
fn steps_while_time_stands_still_are_moments_of_their_own() {
    let mut cluster = Cluster::new(Recorder::default());
    cluster.pass(1_000);
    for _ in 0..3 {
        cluster.kill();
        cluster.see(0, false);
    }
    cluster.see(0, true);
    let kept = cluster.recorder.kept();
    assert!(kept.len() >= 4);
    let times: Vec<Time> = kept.moments().map(|moment| moment.at).collect();
    assert!(times.is_sorted_by(|a, b| a < b), "{times:?}");
}
