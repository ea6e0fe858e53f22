//! Tests of the lessons: their list and the panel that guides through one, on fake snapshots in every theme and size,
//! and on a real cluster with clicks alone.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::{Duration, Instant};

use egui::accesskit::Role;
use egui::{Key, Modifiers, Rect, Vec2, pos2};
use egui_kittest::kittest::Queryable;
use klar_app::query::scenes::is_cluster_empty;
use klar_app::state::lessons::{ALL_LESSONS, ActiveLesson};
use klar_app::state::{LessonLeftovers, SelectedItem, UiState, ViewKey};
use klar_app::theme::size as measure;
use klar_base::ids::{BrokerId, Offset};
use klar_cluster::ClusterConfig;
use klar_inspect::*;
use klar_source::SnapshotSource as _;
use klar_source::lessons::LessonPhase;

use crate::cluster::{healthy, orders};
use crate::failover_story::LiveWindow;
use crate::fixture::{Fixture, NOW_MS, fake_topic};
use crate::groups::group;
use crate::harness::{SIZES, Window, a_second_later, open, save_screenshot, type_over};
use crate::legibility::problems_within;
use crate::numbers::frame::FrameContent;

/// The timeout of every wait on a real cluster.
const TIMEOUT: Duration = Duration::from_secs(90);
/// More clicks than five lessons can take.
const MAX_CLICKS: usize = 60;
/// The names of two lessons: a harmless one, and one that kills a broker.
const KEYS: &str = "Where does a record go?";
const KILLS: &str = "Who takes over?";

/// How far a fake cluster follows the lesson [`KEYS`].
#[derive(Clone, Copy, PartialEq)]
enum FakeClusterStage {
    /// Commands succeed, but create nothing.
    Nothing,
    Created,
    /// Like `Created`, with an empty group.
    Joined,
    Written,
    /// Somebody has killed broker 2.
    Killed,
    /// Somebody has paused time.
    Paused,
    /// Every command fails.
    Refused,
    /// No command ends.
    Stuck,
}

/// A fake cluster whose stage the test controls.
struct ScriptedCluster {
    fixture: Fixture,
    stage: Rc<Cell<FakeClusterStage>>,
}

impl ScriptedCluster {
    fn new() -> ScriptedCluster {
        let base = healthy(vec![fake_topic("cars", 3, 0, 0.0)], 3, 3).latest();
        let fixture = Fixture::new(vec![fake_topic("cars", 3, 10, 0.0)]);
        let stage = Rc::new(Cell::new(FakeClusterStage::Nothing));
        let shown = Rc::clone(&stage);
        fixture.edit(move |snapshot| {
            let lanes = std::mem::take(&mut snapshot.lanes);
            *snapshot = (*base).clone();
            let now = shown.get();
            if now == FakeClusterStage::Stuck {
                // There is something to clean up, and it is never removed.
                snapshot.made = vec![CreatedResources {
                    name: ALL_LESSONS[0].start_file_name(),
                    ..CreatedResources::default()
                }];
            } else {
                snapshot.outcomes = (1..=20).map(|id| outcome(id, now)).collect();
            }
            if now == FakeClusterStage::Nothing {
                snapshot.topics.clear();
            }
            if now == FakeClusterStage::Joined {
                snapshot.groups = vec![std::sync::Arc::new(group("alerts", Vec::new()))];
            }
            if now == FakeClusterStage::Killed {
                snapshot.brokers[1].state = BrokerState::Killed;
            }
            snapshot.pace.paused = now == FakeClusterStage::Paused;
            if now == FakeClusterStage::Written {
                let topic = std::sync::Arc::make_mut(&mut snapshot.topics[0]);
                write_ten(&mut topic.partitions[2]);
                let written = lanes.into_iter().filter(|lane| lane.partition.0 == 2);
                snapshot.lanes = written.collect();
            }
        });
        ScriptedCluster { fixture, stage }
    }

    fn advance(&self, window: &mut Window, happened: FakeClusterStage) {
        self.stage.set(happened);
        // Force a new snapshot.
        self.fixture.set_now_ms(NOW_MS);
        a_second_later(window);
    }

    /// Begins the lesson from the list.
    fn begin(&self, window: &mut Window) {
        self.advance(window, FakeClusterStage::Nothing);
        window.state_mut().state_mut().go_to(ViewKey::Start);
        window.run();
        click_lesson(window, KEYS);
    }
}

fn outcome(id: u64, happened: FakeClusterStage) -> CommandOutcome {
    let refused = Failure {
        name: "TIME_STANDS_STILL".into(),
        what: "nothing can be created while time is paused".into(),
        what_to_do: "Resume time: `klar ctl time resume`".into(),
    };
    CommandOutcome {
        id: CommandId(id),
        result: match happened {
            FakeClusterStage::Refused => Err(refused),
            _ => Ok(CommandSuccess::default()),
        },
    }
}

fn write_ten(partition: &mut PartitionSnapshot) {
    let end = Offset(10);
    (partition.high_watermark, partition.log_end) = (end, end);
    for replica in &mut partition.replicas {
        (replica.high_watermark, replica.log_end) = (end, end);
    }
}

fn click_lesson(window: &mut Window, name: &str) {
    let begins = format!("{name}, ");
    let row = window.get_by_label_contains(&begins);
    row.scroll_to_me();
    window.run();
    window.get_by_label_contains(&begins).click();
    window.run();
}

fn state(window: &mut Window) -> &mut UiState {
    window.state_mut().state_mut()
}

fn shown(window: &mut Window) -> Option<LessonPhase> {
    let course = state(window).lessons.active();
    course.map(|course| course.shown_phase)
}

fn guess(window: &mut Window, nth: usize) {
    let course = state(window).lessons.active().unwrap();
    let text = course.run.text(&course.run.step().guesses[nth]);
    window.get_by_role_and_label(Role::Button, &text).click();
    window.run();
}

/// A name, the steps that lead to a phase, and that phase.
type PhaseSetup = (&'static str, fn(&ScriptedCluster, &mut Window), LessonPhase);

const PHASE_SETUPS: [PhaseSetup; 5] = [
    (
        "question",
        |scripted, window| {
            scripted.begin(window);
            scripted.advance(window, FakeClusterStage::Created);
        },
        LessonPhase::Asking,
    ),
    (
        "waiting",
        |scripted, window| {
            scripted.begin(window);
            scripted.advance(window, FakeClusterStage::Created);
            guess(window, 0);
            a_second_later(window);
        },
        LessonPhase::Acting,
    ),
    (
        "answered",
        |scripted, window| {
            scripted.begin(window);
            scripted.advance(window, FakeClusterStage::Created);
            guess(window, 1);
            scripted.advance(window, FakeClusterStage::Written);
        },
        LessonPhase::Answered,
    ),
    (
        "failed",
        |scripted, window| {
            scripted.begin(window);
            scripted.advance(window, FakeClusterStage::Stuck);
            guess(window, 2);
            scripted.advance(window, FakeClusterStage::Refused);
        },
        LessonPhase::Acting,
    ),
    (
        "leaving",
        |scripted, window| {
            scripted.begin(window);
            scripted.advance(window, FakeClusterStage::Stuck);
            window.get_by_label("Leave").click();
            a_second_later(window);
        },
        LessonPhase::Leaving,
    ),
];

/// A window at a lesson's first question.
pub fn at_a_question(size: Vec2, dark: bool) -> Window {
    let scripted = ScriptedCluster::new();
    let mut window = open(&scripted.fixture, size, dark, |_| {});
    let (_, ask, _) = PHASE_SETUPS[0];
    ask(&scripted, &mut window);
    window
}

/// What is illegible in the central area below the view's header, and in the panel.
fn legibility_problems(window: &Window, size: Vec2) -> Vec<String> {
    let (top, bottom) = (measure::TOP_BAR, size.y - measure::TIMELINE);
    let edge = size.x - measure::INSPECTOR;
    let head = top + 2.0 * measure::CONTROL;
    let middle = Rect::from_min_max(pos2(measure::NAV, head), pos2(edge, bottom));
    let panel = Rect::from_min_max(pos2(edge, top), pos2(size.x, bottom));
    let mut faults = problems_within(window, middle);
    faults.extend(problems_within(window, panel));
    faults
}

#[test]
fn every_phase_in_every_theme_and_size() {
    for dark in [true, false] {
        for size in SIZES {
            for (name, go, phase) in PHASE_SETUPS {
                let scripted = ScriptedCluster::new();
                let mut window = open(&scripted.fixture, size, dark, |_| {});
                go(&scripted, &mut window);
                assert_eq!(shown(&mut window), Some(phase), "{name}, {size:?}");
                let place = format!("{name}, {size:?}");
                save_screenshot(&mut window, &format!("lesson-{name}"), dark, size);
                assert_eq!(
                    legibility_problems(&window, size),
                    Vec::<String>::new(),
                    "{place}"
                );
            }
        }
    }
}

#[test]
fn an_answer_names_what_happened_and_marks_it() {
    let scripted = ScriptedCluster::new();
    let mut window = open(&scripted.fixture, SIZES[0], true, |_| {});
    let (_, answer, _) = PHASE_SETUPS[2];
    answer(&scripted, &mut window);
    assert_eq!(state(&mut window).view, ViewKey::Cluster);
    window.get_by_label("All ten are in cars-2.");
    let course = state(&mut window).lessons.active().unwrap();
    let is_last = course.is_last_step();
    let seen = &state(&mut window).preferences.lessons_seen;
    assert_eq!(seen.contains(KEYS), is_last);
    // A lesson's commands raise no notices.
    assert!(window.state_mut().notices_mut().shown().is_empty());
}

#[test]
fn a_failure_is_shown_and_can_be_tried_again() {
    let scripted = ScriptedCluster::new();
    let mut window = open(&scripted.fixture, SIZES[0], true, |_| {});
    let (_, fail, _) = PHASE_SETUPS[3];
    fail(&scripted, &mut window);
    window.get_by_label("TIME_STANDS_STILL");
    let sent = scripted.fixture.commands().len();
    scripted.advance(&mut window, FakeClusterStage::Created);
    window.get_by_label("Try again").click();
    a_second_later(&mut window);
    assert!(scripted.fixture.commands().len() > sent);
    assert!(window.query_by_label("TIME_STANDS_STILL").is_none());
}

#[test]
fn a_stalled_lesson_says_what_blocks_it() {
    let scripted = ScriptedCluster::new();
    let mut window = open(&scripted.fixture, SIZES[0], true, |_| {});
    let (_, ask, _) = PHASE_SETUPS[0];
    ask(&scripted, &mut window);
    let course = state(&mut window).lessons.active().unwrap();
    let answer = first_answer(course);
    scripted.advance(&mut window, FakeClusterStage::Killed);
    window.get_by_label("The experiment needs it. The question comes back with it.");
    assert!(window.query_by_label(&answer).is_none());
    assert_eq!(legibility_problems(&window, SIZES[0]), Vec::<String>::new());
    scripted.advance(&mut window, FakeClusterStage::Created);
    window.get_by_label(&answer).click();
    window.run();
    scripted.advance(&mut window, FakeClusterStage::Paused);
    window.get_by_label("The experiment waits until it goes on.");
    assert_eq!(legibility_problems(&window, SIZES[0]), Vec::<String>::new());
}

#[test]
fn a_lesson_stays_until_it_is_left() {
    let scripted = ScriptedCluster::new();
    let mut window = open(&scripted.fixture, SIZES[0], true, |_| {});
    let (_, ask, _) = PHASE_SETUPS[0];
    ask(&scripted, &mut window);
    state(&mut window).select(SelectedItem::Broker(BrokerId(2)));
    for _ in 0..4 {
        window.key_press(Key::Escape);
        window.run();
    }
    window.get_by_label_contains("step 1 of ");
    // A panel, or a closed inspector, hides it; one click brings it back.
    for hide in [Key::P, Key::I] {
        window.key_press(hide);
        a_second_later(&mut window);
        let hidden = window.query_by_label_contains("step 1 of ");
        assert!(hidden.is_none(), "{hide:?}");
        window.get_by_label(&format!("Show {KEYS}")).click();
        a_second_later(&mut window);
        window.get_by_label_contains("step 1 of ");
    }
    window.get_by_label(&format!("Show me, 1 of {}", ALL_LESSONS.len()));
}

#[test]
fn a_lesson_is_found_and_taken_with_the_keyboard() {
    let scripted = ScriptedCluster::new();
    let mut window = open(&scripted.fixture, SIZES[0], true, |_| {});
    window.key_press_modifiers(Modifiers::COMMAND, Key::K);
    window.run();
    let field = "Search topics, groups, brokers and actions";
    type_over(&mut window, field, "show me where does");
    window.key_press(Key::Enter);
    window.run();
    scripted.advance(&mut window, FakeClusterStage::Created);
    assert_eq!(shown(&mut window), Some(LessonPhase::Asking));
    window.key_press_modifiers(Modifiers::COMMAND, Key::Num2);
    window.run();
    let course = state(&mut window).lessons.active().unwrap();
    assert_eq!(course.run.guessed(), Some(1));
    scripted.advance(&mut window, FakeClusterStage::Written);
    assert_eq!(shown(&mut window), Some(LessonPhase::Answered));
    window.key_press(Key::Enter);
    window.run();
    assert_ne!(shown(&mut window), Some(LessonPhase::Answered));
}

#[test]
fn a_lesson_warns_about_clients_it_would_disturb() {
    let fixture = healthy(orders(), 3, 3);
    let start = |state: &mut UiState| state.go_to(ViewKey::Start);
    for size in SIZES {
        let mut window = open(&fixture, size, true, start);
        click_lesson(&mut window, KILLS);
        window.get_by_label_contains("kcat, python app and 2 topics would feel it.");
        save_screenshot(&mut window, "lesson-disturbs", true, size);
        assert_eq!(
            legibility_problems(&window, size),
            Vec::<String>::new(),
            "{size:?}"
        );
    }
    assert_eq!(fixture.commands(), []);
    let mut window = open(&fixture, SIZES[0], true, start);
    click_lesson(&mut window, KILLS);
    window.get_by_label("Go on anyway").click();
    a_second_later(&mut window);
    let sent = fixture.commands();
    assert!(matches!(sent[..], [Command::ApplyStart { .. }]), "{sent:?}");
}

#[test]
fn a_lesson_leaves_user_data_alone() {
    let fixture = healthy(vec![fake_topic("cars", 1, 7, 0.0)], 3, 3);
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.go_to(ViewKey::Start)
    });
    click_lesson(&mut window, KEYS);
    window.get_by_label_contains("cars is here already");
    assert!(window.query_by_label("Go on anyway").is_none());
    // The test binary is not klar, so the child exits at once, which is reported.
    window.get_by_label("Open a cluster of its own").click();
    let begun = Instant::now();
    while window.query_by_label("The other klar ended").is_none() {
        assert!(begun.elapsed() < TIMEOUT, "its end was never told");
        std::thread::sleep(Duration::from_millis(20));
        window.step();
    }
    a_second_later(&mut window);
    assert_eq!(fixture.commands(), []);
    assert_eq!(state(&mut window).lessons.visible_index(), None);
}

#[test]
fn what_a_lesson_left_is_removed_at_the_next_start() {
    let scripted = ScriptedCluster::new();
    scripted.stage.set(FakeClusterStage::Joined);
    let snapshot = scripted.fixture.latest();
    let topics = snapshot.topics.iter();
    let topics = topics.map(|topic| (topic.name.clone(), topic.id.to_string()));
    let traces = LessonLeftovers {
        cluster_id: snapshot.cluster_id.clone(),
        topics: topics.collect(),
        groups: BTreeSet::from(["alerts".to_owned()]),
    };
    let mut window = open(&scripted.fixture, SIZES[0], true, |state| {
        state.preferences.traces = vec![traces];
    });
    a_second_later(&mut window);
    let expected = [
        Command::DeleteGroup {
            group: "alerts".into(),
        },
        Command::DeleteTopic {
            name: "cars".into(),
            now: true,
        },
    ];
    assert_eq!(scripted.fixture.commands(), expected);
    assert!(state(&mut window).preferences.traces.is_empty());
}

/// A simulated user who clicks through lessons and reads the panel.
#[derive(Default)]
struct LessonTaker {
    clicks: usize,
    read: BTreeSet<String>,
}

impl LessonTaker {
    fn click(&mut self, stage: &mut LiveWindow, label: &str) {
        let button = stage.window.get_by_role_and_label(Role::Button, label);
        button.click();
        self.clicks += 1;
        self.read_panel(stage);
    }

    /// Draws a frame and reads the panel.
    fn read_panel(&mut self, stage: &mut LiveWindow) {
        stage.window.step();
        let panel = SIZES[0].x - measure::INSPECTOR;
        let said = FrameContent::read(&stage.window).painted.into_iter();
        let bottom = SIZES[0].y - measure::TIMELINE;
        let in_panel = said.filter(|said| said.at.left() > panel && said.at.top() < bottom);
        self.read.extend(in_panel.map(|said| said.text));
    }

    fn word_count(&self) -> usize {
        let words = self.read.iter().map(|text| text.split_whitespace().count());
        words.sum()
    }

    /// Clicks once if there is something to click. Returns true once this lesson's last step is answered.
    fn advance(&mut self, stage: &mut LiveWindow, last: &str) -> bool {
        let is_halted = state(&mut stage.window).lessons.stall().is_some();
        let Some(course) = state(&mut stage.window).lessons.active() else {
            return false;
        };
        if let Some(failure) = course.run.failure() {
            panic!("{}: {}", course.run.lesson().name, failure.sentence());
        }
        match course.shown_phase {
            // On a busy machine a broker may be fenced for a moment.
            LessonPhase::Asking if is_halted => {}
            LessonPhase::Asking => {
                let answer = first_answer(course);
                self.click(stage, &answer);
            }
            LessonPhase::Answered if course.is_last_step() && course.run.lesson().name == last => {
                return true;
            }
            LessonPhase::Answered => self.click(stage, "Go on"),
            _ => {}
        }
        false
    }
}

fn first_answer(course: &ActiveLesson) -> String {
    let step = course.run.step();
    let text = step.guesses.first().unwrap_or(&step.button);
    course.run.text(text).replace('`', "")
}

#[test]
fn lessons_are_taken_with_clicks_alone() {
    let mut stage = LiveWindow::open(3);
    let mut user = LessonTaker::default();
    state(&mut stage.window).go_to(ViewKey::Start);
    stage.wait_until("a controller", |snapshot| snapshot.controller.is_some());
    user.click(&mut stage, "Start with the first");
    let mut begun = Instant::now();
    let mut clicks = user.clicks;
    while !user.advance(&mut stage, KILLS) {
        assert!(user.clicks < MAX_CLICKS, "{:?}", user.read);
        if user.clicks > clicks {
            (clicks, begun) = (user.clicks, Instant::now());
        }
        assert!(begun.elapsed() < TIMEOUT, "{:?}", user.read);
        std::thread::sleep(Duration::from_millis(20));
        user.read_panel(&mut stage);
    }
    println!(
        "{} clicks and {} words to the end of {KILLS:?}",
        user.clicks,
        user.word_count()
    );
    save_screenshot(&mut stage.window, "lesson-live", true, SIZES[0]);
    let notices = stage.window.state_mut().notices_mut().shown().to_vec();
    assert_eq!(notices, []);
    assert_eq!(state(&mut stage.window).undo, None);
    user.click(&mut stage, "Leave");
    stage.wait_until("an empty cluster", is_cluster_empty);
    stage.wait_until("all brokers", |snapshot| {
        let mut brokers = snapshot.brokers.iter();
        brokers.all(|broker| broker.state == BrokerState::Running)
    });
    stage.wait_for_text("Three brokers are running. Nothing is in them yet.");
    stage.close();
}

#[test]
fn closing_the_window_cleans_up_its_lesson() {
    let dir = tempfile::tempdir().unwrap();
    let mut stage = LiveWindow::on(ClusterConfig {
        data_dir: Some(dir.path().to_owned()),
        ..ClusterConfig::default()
    });
    state(&mut stage.window).go_to(ViewKey::Start);
    stage.wait_until("a controller", |snapshot| snapshot.controller.is_some());
    stage.click("Start with the first");
    stage.wait_until("its topic", |snapshot| snapshot.topic("cars").is_some());
    stage.window.state_mut().close();
    let snapshot = stage.source.latest();
    assert!(snapshot.topic("cars").is_none());
    assert!(state(&mut stage.window).preferences.traces.is_empty());
    stage.close();
}
