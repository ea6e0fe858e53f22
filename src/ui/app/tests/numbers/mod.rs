//! V1: each frame shows one immutable snapshot, and every number in it is the one that `klar ctl snapshot` prints for
//! that snapshot.
//!
//! Rates, curves and step durations are not compared, because they are derived from several
//! snapshots. Neither are event sentences, which `klar ctl events` prints word for word. Any other standalone number in
//! a view drawn here or in the inspector fails the test until it is compared.
//!
//! A frame is read as a user would read it: what is painted, where it is, and its accessibility text. It is compared
//! with the printed JSON of the snapshot it was drawn from, under every kind of fault.
//!
//! Faults come from a recording or from fake snapshots. A running cluster is compared only at rest, because timing decides
//! which states it passes through.

pub(crate) mod frame;
mod inspector;
pub(crate) mod printed_snapshot;
mod recorded;
mod rules;
mod tables;

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::sync::Arc;

use frame::FrameContent;
use klar_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex};
use klar_cluster::ClusterConfig;
use klar_cluster::control::{ControlRequest, socket_path};
use klar_diagnosis::problems::find_problems;
use klar_model::*;
use klar_source::SnapshotSource;
use klar_widgets::topic_diagram::ZoomRequest;
use printed_snapshot::PrintedSnapshot;
use rules::{ComparisonReport, compare_frame, legend};

use crate::App;
use crate::context::state::{SelectedItem, TopicTab, UiState, ViewKey};
use crate::features::overview::request_zoom;
use crate::tests::cluster_window::FixedSnapshotSource;
use crate::tests::fixture::fake_topic;
use crate::tests::harness::{SIZES, Window, step_until, window_on};
use crate::tests::pinned_source::PinnedSource;
use crate::tests::test_cluster::{ClusterSource, TestCluster};
pub use rules::{TOPIC, TestScreen};

/// Makes the window show a screen.
fn show(state: &mut UiState, screen: TestScreen) {
    state.location.open_broker = None;
    state.location.open_topic = None;
    let partition = |index| SelectedItem::Partition(TOPIC.into(), PartitionIndex(index));
    let id = |number: i64| i32::try_from(number).unwrap();
    let broker = |number| SelectedItem::Broker(BrokerId(id(number)));
    match screen {
        TestScreen::Cluster(index) => {
            state.go_to(ViewKey::Cluster);
            state.select(partition(id(index)));
        }
        TestScreen::Broker(number) => {
            state.go_to(ViewKey::Cluster);
            state.select(broker(number));
        }
        TestScreen::Page(number) => {
            state.open_broker(BrokerId(id(number)));
            state.open_inspector();
        }
        TestScreen::Topics(number) => {
            state.go_to(ViewKey::Topics);
            state.select(broker(number));
        }
        TestScreen::Log(index) => {
            state.open_topic(TOPIC);
            state.choose_tab(TopicTab::WholeLog);
            request_zoom(state, ZoomRequest::WholeLog);
            state.select(partition(id(index)));
        }
        TestScreen::Cells(index) => {
            state.open_topic(TOPIC);
            state.choose_tab(TopicTab::WholeLog);
            request_zoom(state, ZoomRequest::Cells);
            state.select(partition(id(index)));
        }
    }
}

/// The screens that are shown in turn.
const SCREENS: [TestScreen; 12] = [
    TestScreen::Cluster(0),
    TestScreen::Page(1),
    TestScreen::Log(1),
    TestScreen::Broker(2),
    TestScreen::Topics(2),
    TestScreen::Cluster(1),
    TestScreen::Page(2),
    TestScreen::Cluster(0),
    TestScreen::Broker(3),
    TestScreen::Cells(2),
    TestScreen::Page(3),
    TestScreen::Cluster(2),
];

fn draw_screen(window: &mut Window, screen: TestScreen) -> FrameContent {
    show(window.state_mut().state_mut(), screen);
    klar_widgets::set_fold_open(&window.ctx, klar_widgets::INTERNAL_IDS, true);
    // A view knows its available space only from its second frame on.
    window.step();
    window.step();
    FrameContent::read(window)
}

/// Compares a frame with the JSON of the snapshot that it was drawn from.
fn assert_frame_matches(
    frame: &FrameContent,
    snapshot: &ClusterSnapshot,
    screen: TestScreen,
) -> ComparisonReport {
    let json = PrintedSnapshot::from_snapshot(snapshot);
    let mut report = compare_frame(frame, &json, screen);
    legend(&mut report, frame, &json);
    assert!(
        report.mismatches.is_empty(),
        "{screen:?} at event {}:\n{}",
        snapshot.event_number,
        report.mismatches.join("\n")
    );
    report
}

/// A window on a running cluster, which shows the screens in turn.
pub struct CheckedWindow {
    pub cluster: TestCluster,
    pub source: ClusterSource,
    pub window: Window,
    pinned: PinnedSource,
    frames: usize,
}

impl CheckedWindow {
    pub fn open(dir: &Path) -> CheckedWindow {
        CheckedWindow::with_settings(dir, Vec::new())
    }

    pub fn with_settings(dir: &Path, settings: Vec<(String, String)>) -> CheckedWindow {
        let cluster = TestCluster::running(ClusterConfig {
            data_dir: Some(dir.to_path_buf()),
            brokers: Some(3),
            durability: Durability::Os,
            settings,
            ..ClusterConfig::temporary()
        });
        let source = cluster.source.clone();
        let pinned = PinnedSource::on_cluster(&cluster);
        // Values that depend only on the time use the snapshot's time, so that they can be compared too.
        let app = pinned.app().with_frozen_clock();
        CheckedWindow {
            cluster,
            source,
            window: pinned.open_window(app, SIZES[0]),
            pinned,
            frames: 0,
        }
    }

    pub fn send(&self, command: Command) {
        self.source.send(command).unwrap();
    }

    /// Draws the next screen and reads the frame.
    pub fn draw(&mut self) -> (TestScreen, FrameContent) {
        let screen = SCREENS[self.frames % SCREENS.len()];
        self.frames += 1;
        (screen, draw_screen(&mut self.window, screen))
    }

    /// Draws the first screen and compares it with the JSON of its snapshot. The cluster must be at rest.
    pub fn check_frame_at_rest(&mut self) -> Arc<ClusterSnapshot> {
        let frame = draw_screen(&mut self.window, SCREENS[0]);
        let snapshot = self.pinned.drawn();
        assert_frame_matches(&frame, &snapshot, SCREENS[0]);
        snapshot
    }

    /// Draws frame after frame until a snapshot passes the test.
    pub fn draw_until(&mut self, what: &str, test: impl Fn(&ClusterSnapshot) -> bool) {
        klar_testing::wait_until(what, || {
            self.draw();
            test(&self.pinned.drawn())
        });
    }

    /// Compares each screen with what the `klar ctl` socket returns. A screen stays until it matches, because its details
    /// come with a later snapshot, and the next screen would withdraw the request for them.
    fn check_against_ctl(&mut self) {
        for screen in SCREENS {
            klar_testing::eventually_ok(&format!("{screen:?} to match klar ctl"), || {
                let json = self.ctl_snapshot();
                let frame = draw_screen(&mut self.window, screen);
                let mut report = compare_frame(&frame, &json, screen);
                let drawn = self.pinned.drawn().event_number as i64;
                report.expect_eq("event number", drawn, json.number("event_number"));
                if report.mismatches.is_empty() {
                    return Ok(());
                }
                Err(report.mismatches.join("\n"))
            });
        }
    }

    /// Draws the current screen until it shows this text.
    #[track_caller]
    pub fn wait_for_text(&mut self, words: &str) {
        self.window.step();
        step_until(&mut self.window, words, |window| {
            let frame = FrameContent::read(window);
            frame.names.iter().any(|said| said.text.contains(words))
        });
    }

    /// The response to `klar ctl snapshot`.
    pub fn ctl_snapshot(&self) -> PrintedSnapshot {
        PrintedSnapshot(ctl_request(&self.cluster, &ControlRequest::Snapshot)["snapshot"].take())
    }

    /// Runs a command as `klar ctl` does, and waits for it to finish.
    pub fn run(&self, command: Command) {
        let answer = ctl_request(&self.cluster, &ControlRequest::Run { command });
        assert!(answer["done"].is_object(), "{answer}");
    }

    pub fn close(self) {
        drop(self.cluster);
    }
}

/// Sends a request to a running cluster over the `klar ctl` socket, and returns the response.
pub fn ctl_request(cluster: &TestCluster, ask: &ControlRequest) -> serde_json::Value {
    let socket = cluster.call("find the socket", |real| socket_path(&real.facts.dir));
    let mut stream = klar_os::connect(&socket).unwrap();
    let line = serde_json::to_string(ask).unwrap();
    stream.write_all(format!("{line}\n").as_bytes()).unwrap();
    let mut answer = String::new();
    BufReader::new(stream).read_line(&mut answer).unwrap();
    serde_json::from_str(&answer).unwrap()
}

pub fn topic(name: &str, partitions: i32, replication_factor: i16) -> Command {
    let least = ("min.insync.replicas".into(), "2".into());
    Command::CreateTopic {
        name: name.into(),
        partitions,
        replication_factor,
        configs: vec![least],
    }
}

pub fn producer(name: &str, topic: &str, rate: f64) -> Command {
    Command::write_raw(ProducerPlan {
        name: name.into(),
        topic: topic.into(),
        key: Some("k{int 1 40}".into()),
        value: Some("{uuid}".into()),
        headers: Vec::new(),
        settings: ProducerSettings {
            idempotence: true,
            ..ProducerSettings::default()
        },
        rate,
        count: None,
    })
}

pub fn partitions(snapshot: &ClusterSnapshot) -> impl Iterator<Item = &PartitionSnapshot> {
    let topics = snapshot.topics.iter();
    topics.flat_map(|topic| &topic.partitions)
}

pub fn all_in_sync(snapshot: &ClusterSnapshot) -> bool {
    let whole = |p: &PartitionSnapshot| p.leader.is_some() && p.isr.len() == p.replicas.len();
    snapshot.topics.len() == 2 && partitions(snapshot).all(whole)
}

/// The cluster comes to rest, so timing decides only how soon the frames match.
#[test]
fn an_idle_cluster_is_drawn_as_klar_ctl_prints_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut checked = CheckedWindow::with_settings(dir.path(), klar_testing::steady_settings());
    checked.run(topic(TOPIC, 3, 3));
    checked.run(topic("payments", 2, 2));
    checked.draw_until("the topics", all_in_sync);

    checked.run(producer("orders-gen", TOPIC, 900.0));
    checked.draw_until("records", |now| {
        now.producers.iter().any(|producer| producer.acked > 100)
    });
    let id = checked.pinned.drawn().producers[0].id;
    checked.run(Command::StopProducer { id });

    checked.check_against_ctl();
    checked.close();
}

/// The first mismatches found when the window draws one snapshot and another one is printed.
fn first_mismatches(drawn: &ClusterSnapshot, printed: &ClusterSnapshot) -> Vec<String> {
    let still = FixedSnapshotSource(Arc::new(drawn.clone()));
    let app = App::new(Box::new(still), None).with_frozen_clock();
    let mut window = window_on(app, SIZES[0], true);
    let json = PrintedSnapshot::from_snapshot(printed);
    for screen in SCREENS {
        let faults = compare_frame(&draw_screen(&mut window, screen), &json, screen).mismatches;
        if !faults.is_empty() {
            return faults;
        }
    }
    Vec::new()
}

/// The topic's first partition, for modification.
fn first(snapshot: &mut ClusterSnapshot) -> &mut PartitionSnapshot {
    let mut topics = snapshot.topics.iter_mut();
    let topic = topics.find(|topic| topic.name == TOPIC).unwrap();
    &mut Arc::make_mut(topic).partitions[0]
}

type Tamper = fn(&mut ClusterSnapshot);

/// Each entry changes one number.
const TAMPERINGS: &[(&str, Tamper)] = &[
    ("log end", |p| first(p).log_end += 1),
    ("log start", |p| first(p).log_start += 1),
    ("high watermark", |p| first(p).high_watermark += -1),
    ("a follower's end", |p| first(p).replicas[1].log_end += -1),
    ("a follower's high watermark", |p| {
        first(p).replicas[1].high_watermark += -1;
    }),
    ("leader", |p| first(p).leader = Some(BrokerId(3))),
    ("no leader", |p| first(p).leader = None),
    ("leader epoch", |p| first(p).leader_epoch = LeaderEpoch(77)),
    ("ISR", |p| first(p).isr.truncate(2)),
    ("size", |p| first(p).bytes += 1 << 20),
    ("a segment", |p| first(p).segments.clear()),
    ("when it leaves the ISR", |p| {
        first(p).replicas[1].leaves_isr_ms = Some(300);
    }),
    ("controller", |p| p.controller = Some(BrokerId(2))),
    ("controller epoch", |p| {
        p.quorum.as_mut().unwrap().epoch = LeaderEpoch(99);
    }),
    ("metadata lag", |p| {
        p.quorum.as_mut().unwrap().replicas[1].lag = Some(5);
    }),
    ("broker state", |p| p.brokers[1].state = BrokerState::Killed),
    ("fenced", |p| {
        p.brokers[1].registration.as_mut().unwrap().fenced = true;
    }),
    ("broker epoch", |p| {
        let registration = p.brokers[2].registration.as_mut().unwrap();
        registration.epoch.0 += 1;
    }),
    ("port", |p| p.brokers[2].port += 1),
    ("log size", |p| p.brokers[2].log_bytes += 1 << 22),
    ("link", |p| {
        p.links.push(LinkSnapshot {
            from: BrokerId(1),
            to: BrokerId(2),
            cut: false,
            delay_ms: 7,
        });
    }),
    ("a topic", |p| drop(p.topics.pop())),
];

/// On a real cluster, only a slow machine makes an outage last long enough to count as a problem.
#[test]
fn the_count_of_problems_is_compared() {
    let topics = vec![fake_topic(TOPIC, 3, 4_711, 10.0)];
    let healthy = crate::tests::cluster::healthy(topics, 3, 3).latest();
    let mut offline = healthy.as_ref().clone();
    first(&mut offline).leader = None;
    offline.time = offline.time.plus_ms(60_000);
    assert_eq!(find_problems(&offline, offline.time).len(), 1);
    assert_eq!(first_mismatches(&offline, &offline), [""; 0]);
    let mismatches = first_mismatches(&offline, &healthy);
    assert!(mismatches.iter().any(|one| one.starts_with("problems:")));
}

/// A partition has eligible leader replicas only while its ISR is below the minimum, which the recording may lack.
#[test]
fn eligible_leader_replicas_are_compared() {
    let topics = vec![fake_topic(TOPIC, 3, 4_711, 10.0)];
    let healthy = crate::tests::cluster::healthy(topics, 3, 3).latest();
    let mut drawn = healthy.as_ref().clone();
    let partition = first(&mut drawn);
    partition.isr = vec![partition.replicas[0].broker];
    partition.elr = vec![partition.replicas[1].broker];
    for follower in &mut partition.replicas[1..] {
        follower.in_sync = false;
    }
    assert_eq!(first_mismatches(&drawn, &drawn), [""; 0]);

    let mut printed = drawn.clone();
    let partition = first(&mut printed);
    partition.elr = vec![partition.replicas[2].broker];
    let mismatches = first_mismatches(&drawn, &printed);
    assert!(
        mismatches
            .iter()
            .any(|mismatch| mismatch.starts_with("ELR:"))
    );
}

#[test]
fn a_wrong_number_in_a_frame_is_noticed() {
    let topics = vec![
        fake_topic(TOPIC, 3, 4_711, 10.0),
        fake_topic("payments", 2, 900, 1.0),
    ];
    let fixture = crate::tests::cluster::healthy(topics, 3, 3);
    let printed = fixture.latest();
    let faults = first_mismatches(&printed, &printed);
    assert!(faults.is_empty(), "nothing is wrong: {faults:#?}");
    assert!(first(&mut printed.as_ref().clone()).log_end > Offset(10));
    for (what, tamper) in TAMPERINGS {
        let mut drawn = printed.as_ref().clone();
        tamper(&mut drawn);
        assert!(drawn != *printed, "{what} was changed");
        let faults = first_mismatches(&drawn, &printed);
        assert!(!faults.is_empty(), "{what} was wrong and nobody noticed");
    }
}
