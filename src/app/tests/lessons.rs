//! Show me: the list of experiments and the panel that leads through one, on made-up pictures in every theme and size,
//! and on a real cluster with clicks alone.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::{Duration, Instant};

use egui::accesskit::Role;
use egui::{Key, Modifiers, Rect, Vec2, pos2};
use egui_kittest::kittest::Queryable;
use klar_app::query::scenes::nothing_is_in;
use klar_app::state::lessons::{ALL, Course};
use klar_app::state::{Selection, Traces, UiState, ViewKey};
use klar_app::theme::size as measure;
use klar_base::ids::{BrokerId, Offset};
use klar_cluster::ClusterConfig;
use klar_inspect::*;
use klar_source::Source as _;
use klar_source::lessons::Phase;

use crate::cluster::{healthy, orders};
use crate::fixture::{Fixture, NOW_MS, made};
use crate::groups::group;
use crate::legible::faults_within;
use crate::numbers::frame::Frame;
use crate::rig::{SIZES, Window, a_second_later, open, save, type_over};
use crate::story::Stage;

/// The longest anything may take on a real cluster.
const PATIENCE: Duration = Duration::from_secs(90);
/// More clicks than five lessons can take.
const CLICKS_MOST: usize = 60;
/// Two lessons by their names: one that harms nobody, and one that kills a broker.
const KEYS: &str = "Where does a record go?";
const KILLS: &str = "Who takes over?";

/// How far a made-up cluster goes along with the lesson [`KEYS`].
#[derive(Clone, Copy, PartialEq)]
enum Happened {
    /// Commands succeed, but nothing is there.
    Nothing,
    Made,
    /// The same, and a group is there that nobody is in.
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

/// A made-up cluster and the way to have something happen in it.
struct Play {
    fixture: Fixture,
    happened: Rc<Cell<Happened>>,
}

impl Play {
    fn new() -> Play {
        let base = healthy(vec![made("cars", 3, 0, 0.0)], 3, 3).latest();
        let fixture = Fixture::new(vec![made("cars", 3, 10, 0.0)]);
        let happened = Rc::new(Cell::new(Happened::Nothing));
        let shown = Rc::clone(&happened);
        fixture.edit(move |picture| {
            let lanes = std::mem::take(&mut picture.lanes);
            *picture = (*base).clone();
            let now = shown.get();
            if now == Happened::Stuck {
                // There is something to remove, and nothing removes it.
                picture.made = vec![Made {
                    name: ALL[0].made_as(),
                    ..Made::default()
                }];
            } else {
                picture.outcomes = (1..=20).map(|id| outcome(id, now)).collect();
            }
            if now == Happened::Nothing {
                picture.topics.clear();
            }
            if now == Happened::Joined {
                picture.groups = vec![std::sync::Arc::new(group("alerts", Vec::new()))];
            }
            if now == Happened::Killed {
                picture.brokers[1].state = BrokerState::Killed;
            }
            picture.pace.paused = now == Happened::Paused;
            if now == Happened::Written {
                let topic = std::sync::Arc::make_mut(&mut picture.topics[0]);
                write_ten(&mut topic.partitions[2]);
                let written = lanes.into_iter().filter(|lane| lane.partition.0 == 2);
                picture.lanes = written.collect();
            }
        });
        Play { fixture, happened }
    }

    fn go(&self, window: &mut Window, happened: Happened) {
        self.happened.set(happened);
        // The next picture is a new one.
        self.fixture.set_now_ms(NOW_MS);
        a_second_later(window);
    }

    /// Begins the lesson from the list.
    fn begin(&self, window: &mut Window) {
        self.go(window, Happened::Nothing);
        window.state_mut().state_mut().go_to(ViewKey::Start);
        window.run();
        click_lesson(window, KEYS);
    }
}

fn outcome(id: u64, happened: Happened) -> Outcome {
    let refused = Failure {
        name: "TIME_STANDS_STILL".into(),
        what: "nothing can be made while the cluster's time stands still".into(),
        what_to_do: "Let it go on: `klar ctl time resume`".into(),
    };
    Outcome {
        id: CommandId(id),
        result: match happened {
            Happened::Refused => Err(refused),
            _ => Ok(Done::default()),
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

fn shown(window: &mut Window) -> Option<Phase> {
    let course = state(window).lessons.course();
    course.map(|course| course.shown)
}

fn guess(window: &mut Window, nth: usize) {
    let course = state(window).lessons.course().unwrap();
    let text = course.run.text(&course.run.step().guesses[nth]);
    window.get_by_role_and_label(Role::Button, &text).click();
    window.run();
}

/// The ways to a phase that is to be looked at.
type Way = (&'static str, fn(&Play, &mut Window), Phase);

const WAYS: [Way; 5] = [
    (
        "question",
        |play, window| {
            play.begin(window);
            play.go(window, Happened::Made);
        },
        Phase::Asking,
    ),
    (
        "waiting",
        |play, window| {
            play.begin(window);
            play.go(window, Happened::Made);
            guess(window, 0);
            a_second_later(window);
        },
        Phase::Acting,
    ),
    (
        "answered",
        |play, window| {
            play.begin(window);
            play.go(window, Happened::Made);
            guess(window, 1);
            play.go(window, Happened::Written);
        },
        Phase::Answered,
    ),
    (
        "failed",
        |play, window| {
            play.begin(window);
            play.go(window, Happened::Stuck);
            guess(window, 2);
            play.go(window, Happened::Refused);
        },
        Phase::Acting,
    ),
    (
        "leaving",
        |play, window| {
            play.begin(window);
            play.go(window, Happened::Stuck);
            window.get_by_label("Leave").click();
            a_second_later(window);
        },
        Phase::Leaving,
    ),
];

/// A window at an experiment's first question.
pub fn at_a_question(size: Vec2, dark: bool) -> Window {
    let play = Play::new();
    let mut window = open(&play.fixture, size, dark, |_| {});
    let (_, ask, _) = WAYS[0];
    ask(&play, &mut window);
    window
}

/// What cannot be read in the middle, below the view's own head, and in the panel.
fn faults(window: &Window, size: Vec2) -> Vec<String> {
    let (top, bottom) = (measure::TOP_BAR, size.y - measure::TIMELINE);
    let edge = size.x - measure::INSPECTOR;
    let head = top + 2.0 * measure::CONTROL;
    let middle = Rect::from_min_max(pos2(measure::NAV, head), pos2(edge, bottom));
    let panel = Rect::from_min_max(pos2(edge, top), pos2(size.x, bottom));
    let mut faults = faults_within(window, middle);
    faults.extend(faults_within(window, panel));
    faults
}

#[test]
fn every_phase_in_every_theme_and_size() {
    for dark in [true, false] {
        for size in SIZES {
            for (name, go, phase) in WAYS {
                let play = Play::new();
                let mut window = open(&play.fixture, size, dark, |_| {});
                go(&play, &mut window);
                assert_eq!(shown(&mut window), Some(phase), "{name}, {size:?}");
                let place = format!("{name}, {size:?}");
                save(&mut window, &format!("lesson-{name}"), dark, size);
                assert_eq!(faults(&window, size), Vec::<String>::new(), "{place}");
            }
        }
    }
}

#[test]
fn an_answer_names_what_happened_and_marks_it() {
    let play = Play::new();
    let mut window = open(&play.fixture, SIZES[0], true, |_| {});
    let (_, answer, _) = WAYS[2];
    answer(&play, &mut window);
    assert_eq!(state(&mut window).view, ViewKey::Cluster);
    window.get_by_label("All ten are in cars-2.");
    window.get_by_label("10 records in cars-2");
    let course = state(&mut window).lessons.course().unwrap();
    let is_last = course.is_last_step();
    let seen = &state(&mut window).remembered.lessons_seen;
    assert_eq!(seen.contains(KEYS), is_last);
    // A lesson's commands raise no notices.
    assert!(window.state_mut().notices_mut().shown().is_empty());
}

#[test]
fn a_failure_is_shown_and_can_be_tried_again() {
    let play = Play::new();
    let mut window = open(&play.fixture, SIZES[0], true, |_| {});
    let (_, fail, _) = WAYS[3];
    fail(&play, &mut window);
    window.get_by_label("TIME_STANDS_STILL");
    let sent = play.fixture.commands().len();
    play.go(&mut window, Happened::Made);
    window.get_by_label("Try again").click();
    a_second_later(&mut window);
    assert!(play.fixture.commands().len() > sent);
    assert!(window.query_by_label("TIME_STANDS_STILL").is_none());
}

#[test]
fn what_somebody_holds_up_is_said() {
    let play = Play::new();
    let mut window = open(&play.fixture, SIZES[0], true, |_| {});
    let (_, ask, _) = WAYS[0];
    ask(&play, &mut window);
    let course = state(&mut window).lessons.course().unwrap();
    let answer = first_answer(course);
    play.go(&mut window, Happened::Killed);
    window.get_by_label("The experiment needs it. The question comes back with it.");
    assert!(window.query_by_label(&answer).is_none());
    assert_eq!(faults(&window, SIZES[0]), Vec::<String>::new());
    play.go(&mut window, Happened::Made);
    window.get_by_label(&answer).click();
    window.run();
    play.go(&mut window, Happened::Paused);
    window.get_by_label("The experiment waits until it goes on.");
    assert_eq!(faults(&window, SIZES[0]), Vec::<String>::new());
}

#[test]
fn a_lesson_stays_until_it_is_left() {
    let play = Play::new();
    let mut window = open(&play.fixture, SIZES[0], true, |_| {});
    let (_, ask, _) = WAYS[0];
    ask(&play, &mut window);
    state(&mut window).select(Selection::Broker(BrokerId(2)));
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
    window.get_by_label(&format!("Show me, 1 of {}", ALL.len()));
}

#[test]
fn a_lesson_is_found_and_taken_with_the_keyboard() {
    let play = Play::new();
    let mut window = open(&play.fixture, SIZES[0], true, |_| {});
    window.key_press_modifiers(Modifiers::COMMAND, Key::K);
    window.run();
    let field = "Search topics, groups, brokers and actions";
    type_over(&mut window, field, "show me where does");
    window.key_press(Key::Enter);
    window.run();
    play.go(&mut window, Happened::Made);
    assert_eq!(shown(&mut window), Some(Phase::Asking));
    window.key_press_modifiers(Modifiers::COMMAND, Key::Num2);
    window.run();
    let course = state(&mut window).lessons.course().unwrap();
    assert_eq!(course.run.guessed(), Some(1));
    play.go(&mut window, Happened::Written);
    assert_eq!(shown(&mut window), Some(Phase::Answered));
    window.key_press(Key::Enter);
    window.run();
    assert_ne!(shown(&mut window), Some(Phase::Answered));
}

#[test]
fn who_would_be_disturbed_is_said_before() {
    let fixture = healthy(orders(), 3, 3);
    let start = |state: &mut UiState| state.go_to(ViewKey::Start);
    for size in SIZES {
        let mut window = open(&fixture, size, true, start);
        click_lesson(&mut window, KILLS);
        window.get_by_label_contains("kcat, python app and 2 topics would feel it.");
        save(&mut window, "lesson-disturbs", true, size);
        assert_eq!(faults(&window, size), Vec::<String>::new(), "{size:?}");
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
fn what_is_somebodys_is_left_alone() {
    let fixture = healthy(vec![made("cars", 1, 7, 0.0)], 3, 3);
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.go_to(ViewKey::Start)
    });
    click_lesson(&mut window, KEYS);
    window.get_by_label_contains("cars is here already");
    assert!(window.query_by_label("Go on anyway").is_none());
    // The program that runs this test is no klar: it ends at once, and that is told.
    window.get_by_label("Open a cluster of its own").click();
    let begun = Instant::now();
    while window.query_by_label("The other klar ended").is_none() {
        assert!(begun.elapsed() < PATIENCE, "its end was never told");
        std::thread::sleep(Duration::from_millis(20));
        window.step();
    }
    a_second_later(&mut window);
    assert_eq!(fixture.commands(), []);
    assert_eq!(state(&mut window).lessons.nth(), None);
}

#[test]
fn what_a_lesson_left_is_removed_at_the_next_start() {
    let play = Play::new();
    play.happened.set(Happened::Joined);
    let picture = play.fixture.latest();
    let topics = picture.topics.iter();
    let topics = topics.map(|topic| (topic.name.clone(), topic.id.to_string()));
    let traces = Traces {
        cluster_id: picture.cluster_id.clone(),
        topics: topics.collect(),
        groups: BTreeSet::from(["alerts".to_owned()]),
    };
    let mut window = open(&play.fixture, SIZES[0], true, |state| {
        state.remembered.traces = vec![traces];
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
    assert_eq!(play.fixture.commands(), expected);
    assert!(state(&mut window).remembered.traces.is_empty());
}

/// Somebody who clicks through lessons and reads what the panel says.
#[derive(Default)]
struct Pupil {
    clicks: usize,
    read: BTreeSet<String>,
}

impl Pupil {
    fn click(&mut self, stage: &mut Stage, label: &str) {
        let button = stage.window.get_by_role_and_label(Role::Button, label);
        button.click();
        self.clicks += 1;
        self.look(stage);
    }

    /// Draws a frame and reads the panel.
    fn look(&mut self, stage: &mut Stage) {
        stage.window.step();
        let panel = SIZES[0].x - measure::INSPECTOR;
        let said = Frame::of(&stage.window).painted.into_iter();
        let bottom = SIZES[0].y - measure::TIMELINE;
        let in_panel = said.filter(|said| said.at.left() > panel && said.at.top() < bottom);
        self.read.extend(in_panel.map(|said| said.text));
    }

    fn words(&self) -> usize {
        let words = self.read.iter().map(|text| text.split_whitespace().count());
        words.sum()
    }

    /// Clicks once if there is something to click; true once this lesson is answered to its end.
    fn go_on(&mut self, stage: &mut Stage, last: &str) -> bool {
        let is_halted = state(&mut stage.window).lessons.halt().is_some();
        let Some(course) = state(&mut stage.window).lessons.course() else {
            return false;
        };
        if let Some(failure) = course.run.failure() {
            panic!("{}: {}", course.run.lesson().name, failure.sentence());
        }
        match course.shown {
            // On a busy machine a broker may be out of use for a moment.
            Phase::Asking if is_halted => {}
            Phase::Asking => {
                let answer = first_answer(course);
                self.click(stage, &answer);
            }
            Phase::Answered if course.is_last_step() && course.run.lesson().name == last => {
                return true;
            }
            Phase::Answered => self.click(stage, "Go on"),
            _ => {}
        }
        false
    }
}

fn first_answer(course: &Course) -> String {
    let step = course.run.step();
    let text = step.guesses.first().unwrap_or(&step.button);
    course.run.text(text).replace('`', "")
}

#[test]
fn lessons_are_taken_with_clicks_alone() {
    let mut stage = Stage::open(3);
    let mut pupil = Pupil::default();
    state(&mut stage.window).go_to(ViewKey::Start);
    stage.until("a controller", |picture| picture.controller.is_some());
    pupil.click(&mut stage, "Start with the first");
    let mut begun = Instant::now();
    let mut clicks = pupil.clicks;
    while !pupil.go_on(&mut stage, KILLS) {
        assert!(pupil.clicks < CLICKS_MOST, "{:?}", pupil.read);
        if pupil.clicks > clicks {
            (clicks, begun) = (pupil.clicks, Instant::now());
        }
        assert!(begun.elapsed() < PATIENCE, "{:?}", pupil.read);
        std::thread::sleep(Duration::from_millis(20));
        pupil.look(&mut stage);
    }
    println!(
        "{} clicks and {} words to the end of {KILLS:?}",
        pupil.clicks,
        pupil.words()
    );
    save(&mut stage.window, "lesson-live", true, SIZES[0]);
    stage.until_said("leads cars-1 now");
    let notices = stage.window.state_mut().notices_mut().shown().to_vec();
    assert_eq!(notices, []);
    assert_eq!(state(&mut stage.window).undo, None);
    pupil.click(&mut stage, "Leave");
    stage.until("an empty cluster", nothing_is_in);
    stage.until("all brokers", |picture| {
        let mut brokers = picture.brokers.iter();
        brokers.all(|broker| broker.state == BrokerState::Running)
    });
    stage.until_said("Three brokers are running. Nothing is in them yet.");
    stage.close();
}

#[test]
fn a_window_that_closes_takes_its_lesson_back() {
    let dir = tempfile::tempdir().unwrap();
    let mut stage = Stage::on(ClusterConfig {
        data_dir: Some(dir.path().to_owned()),
        ..ClusterConfig::default()
    });
    state(&mut stage.window).go_to(ViewKey::Start);
    stage.until("a controller", |picture| picture.controller.is_some());
    stage.click("Start with the first");
    stage.until("its topic", |picture| picture.topic("cars").is_some());
    stage.window.state_mut().close();
    let picture = stage.source.latest();
    assert!(picture.topic("cars").is_none());
    assert!(state(&mut stage.window).remembered.traces.is_empty());
    stage.close();
}
