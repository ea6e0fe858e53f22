//! Tests of the lessons' list and of the panel that guides through one, on fake snapshots in every theme and size.
//! `stage` takes them on a real cluster.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

use egui::accesskit::Role;
use egui::{Key, Modifiers, Vec2};
use egui_kittest::kittest::Queryable;
use klar_app::context::state::saved_lessons::LessonLeftovers;
use klar_app::context::state::{SelectedItem, UiState, ViewKey};
use klar_app::features::lessons;
use klar_app::features::lessons::active_lesson::ActiveLesson;
use klar_app::features::lessons::state::{LessonController, begin_lesson};
use klar_base::ids::{BrokerId, Offset};
use klar_cluster::ClusterConfig;
use klar_lessons::LessonPhase;
use klar_model::*;
use klar_source::SnapshotSource as _;

use crate::cluster::{healthy, orders};
use crate::course::{check_view, click};
use crate::failover_story::LiveWindow;
use crate::fixture::{Fixture, NOW_MS, fake_topic};
use crate::groups::group;
use crate::harness::{
    SIZES, Window, a_second_later, open, save_screenshot, state, step_until_text, themes_and_sizes,
    type_over,
};
use crate::legibility::problems;

/// The names of two lessons: a harmless one, and one that kills a broker.
const KEYS: &str = "Partitions: where does a record go?";
const KILLS: &str = "Failover: who takes over?";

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
pub struct ScriptedCluster {
    pub fixture: Fixture,
    stage: Rc<Cell<FakeClusterStage>>,
}

impl ScriptedCluster {
    /// A window at the lesson's first question.
    pub fn at_a_question(&self, size: Vec2, dark: bool) -> Window {
        let mut window = open(&self.fixture, size, dark, |_| {});
        let (_, ask, _) = PHASE_SETUPS[0];
        ask(self, &mut window);
        window
    }

    pub fn new() -> ScriptedCluster {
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
                    name: lessons::state::find(KEYS).unwrap().start_file_name(),
                    ..CreatedResources::default()
                }];
            } else {
                snapshot.outcomes = (1..=20).map(|id| outcome(id, now)).collect();
            }
            // The lesson starts with three records.
            set_log_end(
                &mut std::sync::Arc::make_mut(&mut snapshot.topics[0]).partitions[0],
                3,
            );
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
                set_log_end(&mut topic.partitions[2], 10);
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
        failed_writes: None,
        id: CommandId(id),
        result: match happened {
            FakeClusterStage::Refused => Err(refused),
            _ => Ok(CommandSuccess::default()),
        },
    }
}

fn set_log_end(partition: &mut PartitionSnapshot, end: i64) {
    let end = Offset(end);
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

fn shown(window: &mut Window) -> Option<LessonPhase> {
    let active = state(window).features.get::<LessonController>().active();
    active.map(|active| active.shown_phase)
}

fn guess(window: &mut Window, nth: usize) {
    let active = state(window)
        .features
        .get::<LessonController>()
        .active()
        .unwrap();
    let text = active.run.text(&active.run.step().guesses[nth]);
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
            window.get_by_label("← All experiments").click();
            a_second_later(window);
        },
        LessonPhase::Leaving,
    ),
];

/// A window at a lesson's first question.
pub fn at_a_question(size: Vec2, dark: bool) -> Window {
    ScriptedCluster::new().at_a_question(size, dark)
}

#[test]
fn every_phase_across_themes_and_sizes() {
    for (dark, size) in themes_and_sizes() {
        for (name, go, phase) in PHASE_SETUPS {
            let scripted = ScriptedCluster::new();
            let mut window = open(&scripted.fixture, size, dark, |_| {});
            go(&scripted, &mut window);
            assert_eq!(shown(&mut window), Some(phase), "{name}, {size:?}");
            let place = format!("{name}, {size:?}");
            save_screenshot(&mut window, &format!("lesson-{name}"), dark, size);
            assert_eq!(problems(&window), Vec::<String>::new(), "{place}");
        }
    }
}

#[test]
fn a_guess_is_marked_right_or_wrong() {
    let verdicts: [&[&str]; 2] = [
        &[
            "They are spread over all partitions: × your guess",
            "All into one partition: ✓ what happened",
        ],
        &["All into one partition: ✓ you were right"],
    ];
    for (nth, expected) in verdicts.into_iter().enumerate() {
        let scripted = ScriptedCluster::new();
        let mut window = open(&scripted.fixture, SIZES[0], true, |_| {});
        let (_, ask, _) = PHASE_SETUPS[0];
        ask(&scripted, &mut window);
        guess(&mut window, nth);
        scripted.advance(&mut window, FakeClusterStage::Written);
        window.get_by_label("All four are in partition 2.");
        let marks = ["✓", "×"].map(|mark| window.query_all_by_label_contains(mark).count());
        assert_eq!(marks, [1, expected.len() - 1]);
        for verdict in expected {
            window.get_by_label(verdict);
        }
        assert!(state(&mut window).preferences.lessons_seen.is_empty());
        // A lesson's commands raise no notices.
        assert!(window.state_mut().notices_mut().shown().is_empty());
    }
}

#[test]
fn an_earlier_step_is_read_again_without_running_it() {
    for (dark, size) in themes_and_sizes() {
        let scripted = ScriptedCluster::new();
        let mut window = scripted.at_a_question(size, dark);
        guess(&mut window, 0);
        scripted.advance(&mut window, FakeClusterStage::Written);
        assert_eq!(
            state(&mut window)
                .preferences
                .missed_questions("Basics")
                .len(),
            1
        );
        click(&mut window, "Next");
        let sent = scripted.fixture.commands();
        click(&mut window, "← Previous");
        window.get_by_label("All four are in partition 2.");
        window.get_by_label_contains("× your guess");
        check_view(&mut window, "course-earlier", dark, size);
        // The hidden question takes no guess.
        window.key_press_modifiers(Modifiers::COMMAND, Key::Num1);
        window.run();
        click(&mut window, "Next");
        window.get_by_label("Step 2 of 3");
        assert_eq!(shown(&mut window), Some(LessonPhase::Asking));
        assert_eq!(scripted.fixture.commands(), sent);
    }
}

#[test]
fn a_refused_attempt_shows_its_reason_and_a_later_one_can_succeed() {
    let text = r#"
        title = "Restart"
        in_kafka = "A broker is fenced after `broker.session.timeout.ms`, 9 s by default."
        start = 'topic = [{ name = "cars" }]'
        stage = { topic = "cars" }
        [[step]]
        task = "Keep all brokers running."
        until = [{ metric = "written", of = "cars", at_least = 7 }]
        refuse = [{ when = [{ metric = "brokers", at_most = 2, as = "up" }], reason = "Only {up} are up." }]
        answer = "They are running."
    "#;
    let lesson = std::sync::Arc::new(klar_lessons::Lesson::parse(text).unwrap());
    for (dark, size) in themes_and_sizes() {
        let scripted = ScriptedCluster::new();
        let mut window = open(&scripted.fixture, size, dark, |state| {
            begin_lesson(state, &lesson)
        });
        scripted.advance(&mut window, FakeClusterStage::Created);
        scripted.advance(&mut window, FakeClusterStage::Killed);
        window.get_by_label("Only 2 are up.");
        check_view(&mut window, "course-refused", dark, size);
        scripted.advance(&mut window, FakeClusterStage::Written);
        assert!(window.query_by_label("Not yet").is_none());
        window.get_by_label("In Apache Kafka");
        check_view(&mut window, "course-in-kafka", dark, size);
    }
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
    let active = state(&mut window)
        .features
        .get::<LessonController>()
        .active()
        .unwrap();
    let answer = first_answer(active);
    scripted.advance(&mut window, FakeClusterStage::Killed);
    window.get_by_label("The experiment continues when this broker is back.");
    assert!(window.query_by_label(&answer).is_none());
    assert_eq!(problems(&window), Vec::<String>::new());
    scripted.advance(&mut window, FakeClusterStage::Created);
    window.get_by_label(&answer).click();
    window.run();
    scripted.advance(&mut window, FakeClusterStage::Paused);
    window.get_by_label("The experiment continues when you resume time.");
    assert_eq!(problems(&window), Vec::<String>::new());
}

#[test]
fn a_lesson_stays_until_it_is_left() {
    let scripted = ScriptedCluster::new();
    let mut window = open(&scripted.fixture, SIZES[0], true, |_| {});
    let (_, ask, _) = PHASE_SETUPS[0];
    ask(&scripted, &mut window);
    for _ in 0..4 {
        window.key_press(Key::Escape);
        window.run();
    }
    assert!(state(&mut window).shows_stage());
    window.get_by_label("Show everything").click();
    a_second_later(&mut window);
    assert_eq!(
        state(&mut window).location.open_topic.as_deref(),
        Some("cars")
    );
    state(&mut window).select(SelectedItem::Broker(BrokerId(2)));
    window.run();
    window.get_by_label("Step 1 of 3");
    save_screenshot(&mut window, "lesson-everything", true, SIZES[0]);
    window.get_by_label("← Back to the stage").click();
    a_second_later(&mut window);
    assert!(state(&mut window).shows_stage());
    // A panel, or a closed inspector, hides the text; one click brings it back.
    for hide in [Key::P, Key::I] {
        window.get_by_label("Show everything").click();
        a_second_later(&mut window);
        assert!(state(&mut window).shows_overview());
        // In Overview, `P` leads to the card You and opens no panel.
        state(&mut window).open_log("cars");
        a_second_later(&mut window);
        window.key_press(hide);
        a_second_later(&mut window);
        assert!(window.query_by_label("Step 1 of 3").is_none(), "{hide:?}");
        window.get_by_label(&format!("Show {KEYS}")).click();
        a_second_later(&mut window);
        window.get_by_label("Step 1 of 3");
    }
}

#[test]
fn a_lesson_is_found_and_taken_with_the_keyboard() {
    let scripted = ScriptedCluster::new();
    let mut window = open(&scripted.fixture, SIZES[0], true, |_| {});
    window.key_press_modifiers(Modifiers::COMMAND, Key::K);
    window.run();
    let field = "Search topics, groups, brokers and actions";
    type_over(&mut window, field, "partitions: where does");
    window.key_press(Key::Enter);
    window.run();
    scripted.advance(&mut window, FakeClusterStage::Created);
    assert_eq!(shown(&mut window), Some(LessonPhase::Asking));
    window.key_press_modifiers(Modifiers::COMMAND, Key::Num1);
    window.run();
    let active = state(&mut window)
        .features
        .get::<LessonController>()
        .active()
        .unwrap();
    assert_eq!(
        active.run.guessed(),
        Some(active.transcript().guess_order()[0])
    );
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
        window.get_by_label_contains("would also affect kcat, python app and 2 topics.");
        save_screenshot(&mut window, "lesson-disturbs", true, size);
        assert_eq!(problems(&window), Vec::<String>::new(), "{size:?}");
    }
    assert_eq!(fixture.commands(), []);
    let mut window = open(&fixture, SIZES[0], true, start);
    click_lesson(&mut window, KILLS);
    window.get_by_label("Start here anyway").click();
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
    window.get_by_label_contains("cars already exists");
    assert!(window.query_by_label("Start here anyway").is_none());
    // The test binary is not klar, so the child exits at once, which is reported.
    window.get_by_label("Use a separate cluster").click();
    step_until_text(&mut window, "The other klar exited");
    a_second_later(&mut window);
    assert_eq!(fixture.commands(), []);
    assert_eq!(
        state(&mut window)
            .features
            .get::<LessonController>()
            .visible(),
        None
    );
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
        ..LessonLeftovers::default()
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

pub fn first_answer(active: &ActiveLesson) -> String {
    active
        .run
        .text(&active.run.step().guesses[0])
        .replace('`', "")
}

#[test]
fn closing_the_window_cleans_up_its_lesson() {
    let dir = tempfile::tempdir().unwrap();
    let mut stage = LiveWindow::on(ClusterConfig {
        data_dir: Some(dir.path().to_owned()),
        settings: klar_testing::steady_settings(),
        ..ClusterConfig::temporary()
    });
    state(&mut stage.window).go_to(ViewKey::Start);
    stage.wait_until("a controller", |snapshot| snapshot.controller.is_some());
    stage.click("Start");
    stage.wait_until("its topic", |snapshot| snapshot.topic("cars").is_some());

    // Closing waits only a few seconds, which a busy machine may exceed. No frame is drawn, so nothing else cleans up.
    klar_testing::wait_until("no leftovers", || {
        stage.window.state_mut().close();
        state(&mut stage.window).preferences.traces.is_empty()
    });
    klar_testing::wait_until("the topic is gone", || {
        stage.source.latest().topic("cars").is_none()
    });
    stage.close();
}
