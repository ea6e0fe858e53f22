//! Runs every lesson from its first step to its last on three real brokers: each answer appears and describes what
//! happened, and nothing is left behind, even if the user leaves in the middle.
//!
//! Lessons are read when the test runs, so their texts and actions can be tried without a build: `KLAR_LESSON=crash
//! cargo test -p klar-cluster --test embedded -- --ignored --nocapture lessons` runs the files with that in their
//! names.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use klar_base::ids::{BrokerId, Offset, PartitionIndex, partition_for_key};
use klar_cluster::sources::LiveSource;
use klar_cluster::{Cluster, ClusterConfig};
use klar_inspect::{
    BrokerState, ClusterSnapshot, Command, ConsumerSnapshot, ConsumerState, EventKind, GroupMember,
    PaceSnapshot,
};
use klar_source::SnapshotSource;
use klar_source::lessons::{Lesson, LessonPhase, LessonRun};

/// How long a step may take before the lesson counts as broken. It is not a performance check.
const STEP_TIMEOUT: Duration = Duration::from_secs(90);
/// Brokers build snapshots only as often as they are read.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Checks the values that a completed step's texts were filled with.
type Check = fn(&CompletedStep<'_>);

struct CompletedStep<'a> {
    run: &'a LessonRun,
    now: &'a ClusterSnapshot,
}

/// One test for each lesson, and what is checked of its answers.
macro_rules! lessons {
    ($($name:ident: $file:literal, $check:expr;)*) => {
        $(#[test]
        fn $name() {
            run_lesson($file, $check);
        })*

        const TESTED: &[&str] = &[$($file),*];
    };
}

lessons! {
    where_does_a_record_go: "01-where-does-a-record-go", records_go_by_key;
    who_gets_which_record: "02-who-gets-which-record", groups_share_or_repeat;
    does_a_fourth_reader_help: "03-does-a-fourth-reader-help", one_of_four_is_idle;
    are_read_records_gone: "04-are-read-records-gone", everything_is_read_again;
    who_takes_over: "05-who-takes-over", another_broker_leads;
    is_acknowledged_safe: "06-is-acknowledged-safe", acks_decide_what_is_lost;
    can_you_still_write: "07-can-you-still-write", writes_are_refused_while_too_few_are_in_sync;
    all_lose_power: "08-all-lose-power", only_what_was_synced_is_left;
    what_if_a_reader_crashes: "09-what-if-a-reader-crashes", records_are_repeated_or_missed;
    does_reading_stop: "10-does-reading-stop", one_partition_changes_hands;
    one_second_to_live: "11-one-second-to-live", whole_files_are_deleted;
    does_a_car_stay: "12-does-a-car-stay", the_car_moves;
    growing_while_it_runs: "13-growing-while-it-runs", a_broker_comes_and_goes;
    one_stream_two_speeds: "14-one-stream-two-speeds", one_group_falls_behind;
    does_the_money_arrive: "15-does-the-money-arrive", transfers_are_whole;
    must_it_grow_for_ever: "16-must-it-grow-for-ever", the_newest_of_each_car_is_left;
}

#[test]
fn no_lesson_is_without_a_test() {
    let files = std::fs::read_dir(dir()).unwrap();
    let stem = |path: std::path::PathBuf| path.file_stem().unwrap().to_str().unwrap().to_owned();
    let mut files: Vec<String> = files.map(|file| stem(file.unwrap().path())).collect();
    files.sort();
    assert_eq!(files, TESTED);
    assert_eq!(klar_source::lessons::all().len(), TESTED.len());
}

#[test]
#[ignore = "for trying texts and acts without a build"]
fn those_in_klar_lesson() {
    let part = std::env::var("KLAR_LESSON").expect("KLAR_LESSON is a part of a file's name");
    for file in std::fs::read_dir(dir()).unwrap() {
        let path = file.unwrap().path();
        let stem = path.file_stem().unwrap().to_str().unwrap();
        if stem.contains(&part) {
            run_lesson(stem, |_| {});
        }
    }
}

/// The user leaves just after a consumer crashed, while its group still counts it as a member until its session
/// expires.
#[test]
fn group_of_a_crashed_consumer_is_removed_on_leaving() {
    let lesson = Arc::new(read("09-what-if-a-reader-crashes"));
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let source = LiveSource::new(cluster.link.clone());
    let first = source.latest();
    let mut run = LessonRun::begin(lesson, &first);
    until(&source, &mut run, |run, _| {
        run.phase() == LessonPhase::Asking
    });
    run.guess(0);
    until(&source, &mut run, |_, now| {
        let mut crashed = now.consumers.iter();
        crashed.any(|consumer| consumer.state == ConsumerState::Crashed)
    });
    leave(&source, &mut run, &first);
    source.send(Command::Stop);
    cluster.wait();
}

fn records_go_by_key(answer: &CompletedStep<'_>) {
    let written = answer.written("cars");
    if answer.run.step_index() == 0 {
        let home = partition_for_key(b"car-17", 3);
        assert_eq!(answer.number("p"), i64::from(home.0));
        let all_there = written.iter().zip(0..).all(|(records, partition)| {
            let expected = if partition == home.0 { 10 } else { 0 };
            *records == expected
        });
        assert!(all_there, "{written:?}");
    } else {
        assert!(written.iter().all(|records| *records > 0), "{written:?}");
    }
}

fn groups_share_or_repeat(answer: &CompletedStep<'_>) {
    let records = |group| -> Vec<u64> { answer.members(group).map(|one| one.records).collect() };
    if answer.run.step_index() == 0 {
        let shares = records("alerts");
        assert_eq!(
            answer.run.text("{a}"),
            format!("{} and {}", shares[0], shares[1])
        );
        assert_eq!(shares.iter().sum::<u64>(), 60);
        assert_eq!(records("archive"), [60]);
    } else {
        assert_eq!(records("report"), [60]);
    }
}

fn one_of_four_is_idle(answer: &CompletedStep<'_>) {
    let group = answer.now.group("alerts").unwrap();
    let idle = answer.run.text("{i}");
    let partitions = |one: &GroupMember| -> usize {
        one.assigned
            .iter()
            .map(|topic| topic.partitions.len())
            .sum()
    };
    let mut counts: Vec<usize> = group.members.iter().map(partitions).collect();
    counts.sort_unstable();
    if answer.run.step_index() == 0 {
        assert_eq!(counts, [0, 1, 1, 1]);
        let idle = group.members.iter().find(|one| one.client_id == idle);
        assert_eq!(partitions(idle.unwrap()), 0);
    } else {
        assert_eq!(counts, [1, 1, 1]);
        let reader = group.owner("cars", PartitionIndex(1)).unwrap();
        assert_eq!(answer.run.text("klar-consumer-{t}"), reader.client_id);
        assert_ne!(answer.number("t"), answer.number("r"));
    }
}

fn everything_is_read_again(answer: &CompletedStep<'_>) {
    let written = answer.written("cars");
    assert_eq!(written.iter().sum::<i64>(), 60);
    if answer.run.step_index() == 0 {
        assert_eq!(answer.number("again"), 60);
    } else {
        assert_eq!(answer.number("k"), written[1] - 9);
    }
}

fn another_broker_leads(answer: &CompletedStep<'_>) {
    let partition = &answer.now.topic("cars").unwrap().partitions[1];
    let leader = i64::from(partition.leader.unwrap().0);
    let ms = answer.number("ms");
    if answer.run.step_index() == 0 {
        assert_eq!(answer.number("t"), leader);
        assert_ne!(answer.number("b"), leader);
        assert!(ms > 0);
    } else {
        let given_up = answer.number("g");
        assert!(0 < given_up && given_up <= ms, "{given_up} of {ms} ms");
        assert!(answer.now.pace.is_real());
    }
}

fn records_are_repeated_or_missed(answer: &CompletedStep<'_>) {
    let group = ["archive", "alerts"][answer.run.step_index()];
    let all = answer.now.consumers.iter();
    let own = all.filter(|one| one.plan.group() == Some(group));
    let read: Vec<i64> = own.map(|one| i64::try_from(one.records).unwrap()).collect();
    let [.., crashed, next] = read[..] else {
        panic!("{read:?}");
    };
    if answer.run.step_index() == 0 {
        assert_eq!((answer.number("k"), next), (crashed, 600));
    } else {
        assert_eq!(answer.number("m"), 600 - crashed - next);
    }
}

fn one_partition_changes_hands(answer: &CompletedStep<'_>) {
    if answer.run.step_index() == 0 {
        let moved = answer.run.text("{p}");
        assert!(
            ["cars-0", "cars-1", "cars-2"].contains(&moved.as_str()),
            "{moved}"
        );
    } else {
        let next = answer.number("t");
        assert_ne!(next, answer.number("r"));
        let mut left = answer.members("alerts");
        assert!(left.any(|one| i64::try_from(one.id) == Ok(next)));
        assert!(answer.number("ms") > 0);
    }
}

fn the_car_moves(answer: &CompletedStep<'_>) {
    let written = answer.written("cars");
    assert_eq!(written.len(), 5);
    if answer.run.step_index() == 0 {
        let [was, is] = [3, 5].map(|count| partition_for_key(b"car-17", count));
        assert_eq!(answer.number("p"), i64::from(was.0));
        assert_eq!(answer.number("q"), i64::from(is.0));
        assert_eq!(written.iter().sum::<i64>(), 20);
    } else {
        let moves = |n: &i32| {
            let key = format!("car-{n}");
            partition_for_key(key.as_bytes(), 3) != partition_for_key(key.as_bytes(), 5)
        };
        let moved = (0..20).filter(moves).count();
        assert_eq!(answer.number("k"), i64::try_from(moved).unwrap());
        assert_eq!(written.iter().sum::<i64>(), 40);
    }
}

fn acks_decide_what_is_lost(answer: &CompletedStep<'_>) {
    if answer.run.step_index() == 0 {
        assert_eq!(answer.number("k"), 50);
    } else {
        let mut producers = answer.now.producers.iter().rev();
        let producer = producers.find(|one| one.plan.name == "car-18").unwrap();
        assert_eq!((producer.acked, producer.failed), (50, 0));
    }
}

fn writes_are_refused_while_too_few_are_in_sync(answer: &CompletedStep<'_>) {
    let partition = &answer.now.topic("payments").unwrap().partitions[0];
    assert_eq!((partition.replicas.len(), partition.isr.len()), (2, 1));
    if answer.run.step_index() == 0 {
        assert_eq!(answer.run.text("{error}"), "NOT_ENOUGH_REPLICAS");
        assert_eq!(answer.number("r"), 5);
    }
}

fn only_what_was_synced_is_left(answer: &CompletedStep<'_>) {
    let lost = answer.now.events.iter().map(|event| match &event.kind {
        EventKind::RecordsLost { committed, .. } => i64::try_from(*committed).unwrap(),
        _ => 0,
    });
    // There may be events of an earlier run.
    let (k, all) = (answer.number("k"), lost.sum::<i64>());
    assert!((0..=all).contains(&k), "{k} of {all}");
    let mut brokers = answer.now.brokers.iter();
    assert!(brokers.all(|broker| broker.is_in_use()));
}

fn whole_files_are_deleted(answer: &CompletedStep<'_>) {
    let partition = &answer.now.topic("cars").unwrap().partitions[0];
    let oldest = partition.segments[0].base_offset;
    assert_eq!(partition.log_start, oldest, "it begins with a file");
    if answer.run.step_index() == 0 {
        assert_eq!(answer.number("k"), oldest.0);
    } else {
        assert!(answer.number("k") < oldest.0);
    }
}

fn a_broker_comes_and_goes(answer: &CompletedStep<'_>) {
    let there = answer.now.broker(BrokerId(4)).is_some();
    assert_eq!(there, answer.run.step_index() == 0);
    for partition in &answer.now.topic("cars").unwrap().partitions {
        assert_eq!(partition.isr.len(), 3);
        assert_eq!(partition.replica(BrokerId(4)).is_some(), there);
    }
}

fn one_group_falls_behind(answer: &CompletedStep<'_>) {
    if answer.run.step_index() == 0 {
        let (archive, alerts) = (answer.number("k"), answer.number("a"));
        assert!(archive >= 200 && alerts <= 50, "{archive}, {alerts}");
    } else {
        let newest = answer.members("archive").last().unwrap();
        assert!(newest.records > 0 && newest.plan.rate < 1.0);
    }
}

fn transfers_are_whole(answer: &CompletedStep<'_>) {
    let read = |group| -> u64 { answer.members(group).map(|one| one.records).sum() };
    let accounts = &answer.now.topic("accounts").unwrap().partitions[0];
    let transactional = answer
        .now
        .producers
        .iter()
        .filter_map(|p| p.transactional.as_ref());
    if answer.run.step_index() == 0 {
        assert_eq!((read("audit"), read("bank")), (1, 0));
        assert_eq!(accounts.last_stable, Offset(0));
    } else {
        assert_eq!((read("audit"), read("bank")), (3, 2));
        assert_eq!(accounts.last_stable, accounts.high_watermark);
        assert_eq!(transactional.map(|one| one.committed).sum::<u64>(), 1);
    }
}

fn the_newest_of_each_car_is_left(answer: &CompletedStep<'_>) {
    let cars = &answer.now.topic("cars").unwrap().partitions[0];
    // The second time, one of them is a tombstone.
    assert_eq!(answer.number("c"), 20);
    if answer.run.step_index() == 0 {
        assert!(answer.number("k") >= 500);
    }
    assert_eq!(cars.log_start, Offset(0), "offsets stay as they are");
}

impl CompletedStep<'_> {
    /// The lesson's value of this name, without thousands separators.
    fn number(&self, name: &str) -> i64 {
        let text = self.run.text(&format!("{{{name}}}")).replace(',', "");
        text.parse().unwrap_or_else(|_| panic!("{name}: {text}"))
    }

    /// The number of records ever written to each partition.
    fn written(&self, topic: &str) -> Vec<i64> {
        let partitions = &self.now.topic(topic).unwrap().partitions;
        partitions.iter().map(|one| one.high_watermark.0).collect()
    }

    /// klar's own running members of a group, ordered by id.
    fn members(&self, group: &str) -> impl Iterator<Item = &ConsumerSnapshot> {
        let all = self.now.consumers.iter();
        all.filter(move |one| one.plan.group() == Some(group) && one.state.is_alive())
    }
}

fn dir() -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../source/lessons/files")
}

pub(crate) fn read(file: &str) -> Lesson {
    let text = std::fs::read_to_string(dir().join(file).with_extension("toml")).unwrap();
    Lesson::parse(&text).unwrap_or_else(|why| panic!("{file}: {why}"))
}

/// Feeds snapshots to a lesson run until it reaches the wanted state.
pub(crate) fn until(
    source: &LiveSource,
    run: &mut LessonRun,
    wanted: impl Fn(&LessonRun, &ClusterSnapshot) -> bool,
) -> Arc<ClusterSnapshot> {
    let begun = Instant::now();
    loop {
        let snapshot = source.latest();
        run.advance(&snapshot, &mut |command| source.send(command));
        if wanted(run, &snapshot) {
            return snapshot;
        }
        let at = run.step_index() + 1;
        if let Some(failure) = run.failure() {
            panic!("step {at}: {} {}", failure.name, failure.sentence());
        }
        let step = run.step();
        assert!(
            begun.elapsed() < STEP_TIMEOUT,
            "step {at}: still {:?}, waiting for {}\n{:#?}\n{:#?}",
            run.phase(),
            run.text(&step.waits_for),
            snapshot.groups,
            snapshot.consumers,
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// The state of a cluster that a lesson must restore.
#[derive(Debug, PartialEq)]
struct BaselineState {
    brokers: Vec<(i32, BrokerState)>,
    topics: Vec<String>,
    groups: Vec<String>,
    own_clients: usize,
    links: usize,
    pace: PaceSnapshot,
}

fn baseline(snapshot: &ClusterSnapshot) -> BaselineState {
    let brokers = snapshot.brokers.iter();
    let topics = snapshot.topics.iter().filter(|topic| !topic.internal);
    let producers = snapshot.producers.iter().filter(|one| one.running);
    let consumers = snapshot.consumers.iter().filter(|one| one.state.is_alive());
    BaselineState {
        brokers: brokers.map(|one| (one.id.0, one.state.clone())).collect(),
        topics: topics.map(|topic| topic.name.clone()).collect(),
        groups: snapshot
            .groups
            .iter()
            .map(|one| one.group.clone())
            .collect(),
        own_clients: producers.count() + consumers.count(),
        links: snapshot.links.len(),
        pace: PaceSnapshot {
            behind_ms: 0,
            held: Vec::new(),
            ..snapshot.pace.clone()
        },
    }
}

/// Leaves the lesson, and checks that the cluster is as it was before.
pub(crate) fn leave(source: &LiveSource, run: &mut LessonRun, first: &ClusterSnapshot) {
    run.leave();
    until(source, run, |run, _| run.phase() == LessonPhase::Left);
    let begun = Instant::now();
    while baseline(&source.latest()) != baseline(first) {
        let (is, was) = (baseline(&source.latest()), baseline(first));
        assert!(begun.elapsed() < STEP_TIMEOUT, "{is:#?}, not {was:#?}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn run_lesson(file: &str, check: Check) {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let source = LiveSource::new(cluster.link.clone());
    let lesson = Arc::new(read(file));
    let first = source.latest();
    println!("\n# {}", lesson.name);
    let is_ready =
        |run: &LessonRun| matches!(run.phase(), LessonPhase::Asking | LessonPhase::Answered);

    // Leaves while the first action is in progress.
    let mut run = LessonRun::begin(Arc::clone(&lesson), &first);
    until(&source, &mut run, |run, _| is_ready(run));
    run.guess(0);
    run.advance(&source.latest(), &mut |command| source.send(command));
    leave(&source, &mut run, &first);

    let mut run = LessonRun::begin(Arc::clone(&lesson), &source.latest());
    for number in 0..lesson.steps.len() {
        until(&source, &mut run, |run, _| {
            run.step_index() == number && is_ready(run)
        });
        let step = run.step().clone();
        println!("{} {}", run.text(&step.say), run.text(&step.ask));
        run.guess(0);
        let begun = Instant::now();
        let now = until(&source, &mut run, |run, _| {
            run.phase() == LessonPhase::Answered
        });
        println!(
            "after {} ms: {} {}",
            begun.elapsed().as_millis(),
            run.text(&step.answer),
            run.text(&step.why)
        );
        check(&CompletedStep {
            run: &run,
            now: &now,
        });
        run.next_step();
    }
    leave(&source, &mut run, &first);
    source.send(Command::Stop);
    cluster.wait();
}
