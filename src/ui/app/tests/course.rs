//! Tests of the learner's progress through the course: the order of guesses, what earns a tick, and the review.

use std::collections::BTreeSet;
use std::sync::Arc;

use egui::{Key, Modifiers, Vec2};
use egui_kittest::kittest::{NodeT as _, Queryable};
use klar_lessons::{Lesson, LessonFact, LessonFacts, LessonPhase};

use crate::context::state::{UiPreferences, ViewKey};
use crate::features::lessons::review::shown_review;
use crate::features::lessons::state::{ALL_LESSONS, find, next_in_course};
use crate::features::lessons::transcript::StepTranscript;
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::harness::{
    SIZES, Window, a_second_later, open, save_screenshot, screen_text, shows, themes_and_sizes,
    type_over,
};
use crate::tests::legibility::problems;
use crate::tests::lessons::ScriptedCluster;

pub fn click(window: &mut Window, label: &str) {
    window.get_by_label(label).click();
    window.run();
    a_second_later(window);
}

pub fn check_view(window: &mut Window, name: &str, dark: bool, size: Vec2) {
    save_screenshot(window, name, dark, size);
    assert_eq!(problems(window), Vec::<String>::new(), "{name}, {size:?}");
}

/// Clicks whatever the lesson outlines, as a learner would, until the window passes the test.
pub fn follow_outline(live: &mut ClusterWindow, has_arrived: impl Fn(&Window) -> bool) {
    let mut clicked = None;
    live.cluster
        .eventually_ok("the end of the outline's path", || {
            a_second_later(&mut live.window);
            if has_arrived(&live.window) {
                return Ok(());
            }

            if let Some(outline) = live.window.query_by_label_contains("Look here: ") {
                let name = outline.accesskit_node().label();
                if name != clicked {
                    outline.click();
                    clicked = name;
                }
            }
            Err(screen_text(&live.window))
        });
}

/// A step that was answered right or wrong, and in which every measured value was 2.
fn answered(lesson: &Arc<Lesson>, index: usize, is_right: bool) -> StepTranscript {
    let mut facts = LessonFacts::default();
    for step in &lesson.steps {
        let awaited = step.all_actions().flat_map(|action| action.conditions());
        let probes = awaited.chain(&step.measure).chain(&step.until);
        for name in probes.filter_map(|probe| probe.name.as_ref()) {
            facts.set(name, LessonFact::Number(2));
        }
    }
    let step = &lesson.steps[index];
    let is_skipped = step.is_task() && !is_right;
    StepTranscript {
        lesson: Arc::clone(lesson),
        index,
        facts,
        seed: 0,
        guess: (0..step.guesses.len()).find(|nth| step.is_right(*nth) == is_right),
        phase: if is_skipped {
            LessonPhase::Asking
        } else {
            LessonPhase::Answered
        },
    }
}

fn take(preferences: &mut UiPreferences, lesson: &Arc<Lesson>, is_right: bool) {
    preferences.lessons_seen.insert(lesson.title.clone());
    for index in 0..lesson.steps.len() {
        preferences.save_answer(&answered(lesson, index, is_right));
    }
}

#[test]
fn a_tick_needs_every_task_and_no_guess() {
    for lesson in ALL_LESSONS.iter() {
        let steps = 0..lesson.steps.len();
        let tasks = steps.clone().filter(|index| lesson.steps[*index].is_task());
        for skipped in tasks.map(Some).chain([None]) {
            let mut preferences = UiPreferences::default();
            preferences.lessons_seen.insert(lesson.title.clone());
            for index in steps.clone() {
                // The guesses are right exactly if a task is skipped.
                let is_right = if lesson.steps[index].is_task() {
                    Some(index) != skipped
                } else {
                    skipped.is_some()
                };
                preferences.save_answer(&answered(lesson, index, is_right));
            }

            let (_, ticks) = preferences.seen_and_passed(std::slice::from_ref(lesson));
            assert_eq!(ticks == 1, skipped.is_none(), "{}", lesson.title);
        }
    }
}

#[test]
fn wrong_guesses_are_kept_for_the_review() {
    let (mut preferences, all) = (UiPreferences::default(), ALL_LESSONS.len());
    for (is_right, passed) in [(false, 0), (true, all)] {
        for lesson in ALL_LESSONS.iter() {
            take(&mut preferences, lesson, is_right);
        }
        assert_eq!(preferences.seen_and_passed(&ALL_LESSONS), (all, passed));
        for chapter in ALL_LESSONS.chunk_by(|a, b| a.chapter == b.chapter) {
            let steps = chapter.iter().flat_map(|lesson| &lesson.steps);
            let missed = steps.filter(|step| !step.is_task() && !is_right);
            assert_eq!(
                preferences.missed_questions(&chapter[0].chapter).len(),
                missed.count()
            );
        }
    }
}

#[test]
fn the_core_course_is_listed_first_and_alone_counts_as_progress() {
    let next_of = |name| next_in_course(&find(name).unwrap()).and_then(|next| next.number);
    assert_eq!(next_of("Offsets"), Some(2));
    assert_eq!(next_of("Retention"), None);
    assert_eq!(next_of("Adding partitions"), Some(22));

    let scripted = ScriptedCluster::new();
    let window = open(&scripted.fixture, SIZES[0], true, |state| {
        take(&mut state.preferences, &find("Records").unwrap(), true);
        take(&mut state.preferences, &find("ACLs").unwrap(), true);
        state.go_to(ViewKey::Start);
    });
    window.get_by_label_contains("1 of 10 done. Next: Partitions");
    let top = |title| window.get_by_label_contains(title).rect().top();
    assert!(top("Retention: when") < top("Adding partitions: does"));
}

#[test]
fn guesses_come_in_every_order_but_a_teachers_only_on_request() {
    let orders = |lesson: &Lesson| {
        let step = answered(&Arc::new(lesson.clone()), 0, true);
        let order = |seed| {
            StepTranscript {
                seed,
                ..step.clone()
            }
            .guess_order()
        };
        (0..100).map(order).collect::<BTreeSet<_>>()
    };
    let mut lesson = Lesson::clone(&find("Partitions").unwrap());
    assert_eq!(orders(&lesson).len(), 6);
    lesson.path = Some("copy.toml".into());
    assert_eq!(orders(&lesson), BTreeSet::from([vec![0, 1, 2]]));
    lesson.shuffle = Some(true);
    assert_eq!(orders(&lesson).len(), 6);
    let mut preferences = UiPreferences::default();
    preferences.save_answer(&answered(&Arc::new(lesson), 0, true));
    assert_eq!(
        preferences.lesson_answers,
        [],
        "a copy is not the built-in lesson"
    );
}

/// Presses the shortcut for the position at which a guess of the review's question is drawn.
fn press_key_of(window: &mut Window, guess: usize) {
    let review = shown_review(window.state_mut().state_mut()).unwrap();
    let guesses = review.current().step().guesses.clone();
    let top = |text: &String| window.get_by_label(text).rect().top();
    let above = guesses
        .iter()
        .filter(|other| top(other) < top(&guesses[guess]))
        .count();
    window.key_press_modifiers(Modifiers::COMMAND, [Key::Num1, Key::Num2, Key::Num3][above]);
    window.run();
}

#[test]
fn missed_questions_are_asked_again_after_a_restart() {
    let mut preferences = UiPreferences::default();
    take(&mut preferences, &find("Records").unwrap(), true);
    take(&mut preferences, &find("Partitions").unwrap(), false);
    let saved = serde_json::to_string(&preferences).unwrap();
    for (dark, size) in themes_and_sizes() {
        let scripted = ScriptedCluster::new();
        let mut window = open(&scripted.fixture, size, dark, |state| {
            let read: UiPreferences = serde_json::from_str(&saved).unwrap();
            state.preferences.lessons_seen = read.lessons_seen;
            state.preferences.lesson_answers = read.lesson_answers;
            state.go_to(ViewKey::Start);
        });
        check_view(&mut window, "course-list", dark, size);
        click(&mut window, "Review 2 missed questions: Basics");
        press_key_of(&mut window, 1);
        window.get_by_label("All four are in partition 2.");
        click(&mut window, "Next");
        window.get_by_label_contains("Earlier: The topic");
        press_key_of(&mut window, 0);
        check_view(&mut window, "course-review", dark, size);
        click(&mut window, "Finish");
        window.get_by_label("Partitions: where does a record go?, seen");
        click(&mut window, "Review 1 missed question: Basics");
        press_key_of(&mut window, 2);
        click(&mut window, "Finish");
        assert!(window.query_by_label_contains("missed question").is_none());
        // The task was skipped, which no review makes up for.
        window.get_by_label("Partitions: where does a record go?, seen");
        window.get_by_label("Records: write one, read one, done");
        assert_eq!(scripted.fixture.commands(), []);
    }
}

#[test]
fn the_list_and_the_palette_find_a_question_by_everyday_words() {
    let idempotence = find("19").unwrap();
    let acls = find("20").unwrap();
    let scripted = ScriptedCluster::new();
    let mut window = open(&scripted.fixture, SIZES[0], true, |state| {
        state.go_to(ViewKey::Start)
    });
    type_over(&mut window, "Find a question", "duplicate messages");
    assert!(shows(&window, &idempotence.title));
    assert!(!shows(&window, &acls.title));

    type_over(&mut window, "Find a question", "zebra");
    assert!(shows(&window, "No question is about that."));
    assert!(!shows(&window, &idempotence.title));

    window.key_press_modifiers(Modifiers::COMMAND, Key::K);
    window.run();
    let field = "Search topics, groups, brokers and actions";
    type_over(&mut window, field, "retry");
    assert!(shows(&window, &idempotence.title));
    assert!(!shows(&window, "About klar: version"));
}
