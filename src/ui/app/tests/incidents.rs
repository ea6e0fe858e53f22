//! Investigates incidents in the window, on a real cluster.
//!
//! `make pictures ARGS='--ignored incidents::every'` saves the views of every built-in incident.

use std::sync::Arc;
use std::time::Duration;

use egui::accesskit::Role;
use egui_kittest::kittest::{NodeT as _, Queryable};
use klar_lessons::Lesson;
use klar_model::{BrokerState, Command, StartFrom};
use klar_query::consumers::AnyConsumer;
use klar_source::SnapshotSource as _;
use klar_testing::steady_settings;

use crate::components::diagram_subject::DiagramSubject;
use crate::context::state::{SelectedItem, ThemeChoice, UiPreferences, UiState, ViewKey};
use crate::features::lessons::state::{
    ALL_LESSONS, LessonController, LessonInput, begin_lesson, find, send_lesson_input,
};
use crate::shell::presenter::toggle_presenter_mode;
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::course::follow_outline;
use crate::tests::harness::{
    SIZES, SMALL_SCREEN_WINDOW, a_second_later, save_screenshot, screen_text, themes_and_sizes,
};
use crate::tests::legibility::is_fully_visible;

const EXAMPLE: &str = include_str!("../../../../docs/examples/incident.toml");
const RELEASED: &str = include_str!("../../../../tests/released/bbb17db3/incident.toml");

fn state(live: &mut ClusterWindow) -> &mut UiState {
    live.window.state_mut().state_mut()
}

pub fn show_next_hint(state: &mut UiState) {
    let active = state.features.get::<LessonController>().active().unwrap();
    let next = LessonInput::Hint(active.hints.requested);
    send_lesson_input(state, next);
}

fn open(lesson: &Arc<Lesson>) -> ClusterWindow {
    // Only the short default session detects a killed broker soon.
    let mut live = if lesson.is_disruptive {
        ClusterWindow::open(3)
    } else {
        ClusterWindow::with_settings(3, steady_settings())
    };
    live.wait_until("three brokers", |snapshot| {
        snapshot.brokers.iter().all(|one| one.is_in_use())
    });

    begin_lesson(state(&mut live), lesson);
    // The lesson that follows is only requested, and does not begin on this cluster.
    state(&mut live).clusters.opens_practice = true;
    live.wait_for_text("Complaint");
    live
}

fn wait_until_left(live: &mut ClusterWindow) {
    live.wait_for_window("the end of the incident", |window| {
        !window.state_mut().state_mut().lesson().is_visible
    });
}

fn open_example() -> ClusterWindow {
    open(&Arc::new(Lesson::parse(EXAMPLE).unwrap()))
}

fn click(live: &mut ClusterWindow, name: &str) {
    live.wait_for_window(name, |window| {
        let mut named = window.query_all_by_label(name);
        let control = named.find(|one| {
            let node = one.accesskit_node();
            !node.is_disabled() && node.role() != Role::Label
        });
        control.inspect(|one| one.click_accesskit()).is_some()
    });
    a_second_later(&mut live.window);
}

fn shows(live: &ClusterWindow, text: &str) -> bool {
    screen_text(&live.window).contains(text)
}

fn type_answer(live: &mut ClusterWindow, cause: &str, evidence: &str) {
    click(live, cause);
    live.window.get_by_label("Evidence").focus();
    live.window.run_steps(2);
    live.window.get_by_label("Evidence").type_text(evidence);
}

fn answer(live: &mut ClusterWindow, cause: &str, evidence: &str) {
    type_answer(live, cause, evidence);
    click(live, "Check my answer");
}

fn has_tick(preferences: &UiPreferences, number: &str) -> bool {
    preferences.seen_and_passed(&[find(number).unwrap()]) == (1, 1)
}

/// Asks for the three hints of a built-in incident, and runs the check before each.
fn show_all_hints(live: &mut ClusterWindow, check: impl Fn(&mut ClusterWindow)) {
    for _ in 0..3 {
        check(live);
        click(live, "Show a hint");
    }
}

fn save_screenshots(live: &mut ClusterWindow, name: &str) {
    for (is_dark, size) in themes_and_sizes() {
        state(live).preferences.theme = if is_dark {
            ThemeChoice::Dark
        } else {
            ThemeChoice::Light
        };
        live.window.set_size(size);
        live.window.run_steps(3);
        save_screenshot(&mut live.window, &format!("incident-{name}"), is_dark, size);
    }
    live.window.set_size(SIZES[0]);
}

#[test]
fn the_diagnosis_is_hidden_until_the_last_hint() {
    let mut live = open_example();
    assert!(state(&mut live).shows_overview());
    // The banners of Flow offer to undo a fault.
    state(&mut live).go_to(ViewKey::Flow);
    live.window.run_steps(2);
    let diagnosis = |live: &mut ClusterWindow| {
        let snapshot = live.source.latest();
        [
            state(live).shows_problems(),
            state(live).fault_reports().newest(&snapshot).is_some(),
            live.window.query_by_label("Undo: Restart").is_some(),
        ]
    };
    assert_eq!(diagnosis(&mut live), [false; 3]);
    assert!(!shows(&live, "Look at the responses"));
    click(&mut live, "Show a hint");
    assert!(shows(&live, "Look at the responses") && !shows(&live, "has a replica"));
    assert_eq!(diagnosis(&mut live), [false; 3]);
    click(&mut live, "Show a hint");
    assert!(shows(&live, "has a replica"));
    click(&mut live, "Hint 1");
    assert!(shows(&live, "Look at the responses"));
    assert_eq!(diagnosis(&mut live), [true; 3]);
    live.close();
}

#[test]
fn overview_names_no_cause_before_the_last_hint() {
    for (number, symptom, clue) in [
        ("22", "Flag of welcome", "The group skipped offsets 0 to 5"),
        ("23", "records/s in", "· bigshop"),
        ("24", "left the group", "polls too late"),
        ("25", "not acknowledged", "too few in sync"),
    ] {
        let mut live = open(&find(number).unwrap());
        live.wait_for_text(symptom);
        assert!(state(&mut live).shows_overview());

        show_all_hints(&mut live, |live| {
            let mut named = live.window.query_all_by_label_contains(clue);
            assert!(named.next().is_none(), "{clue}");
        });
        live.wait_for_text(clue);
        live.close();
    }
}

#[test]
fn overview_begins_with_the_group_that_is_stuck_and_names_its_transaction_last() {
    let mut live = open(&find("26").unwrap());
    live.wait_for_text("Flag of statements");
    let subject = state(&mut live).features.get::<DiagramSubject>();
    assert_eq!(subject.group.as_deref(), Some("statements"));

    click(&mut live, "Whole log");
    live.wait_for_text("Last stable offset");

    let clue = "waits for klar-lesson-interest";
    show_all_hints(&mut live, |live| {
        let mut named = live.window.query_all_by_label_contains(clue);
        assert!(named.next().is_none());
    });
    live.wait_for_text(clue);
    live.close();
}

#[test]
fn the_outline_leads_from_overview_to_the_event_of_a_hint() {
    let mut live = open(&find("27").unwrap());
    click(&mut live, "Show a hint");
    click(&mut live, "Show a hint");
    follow_outline(&mut live, |window| {
        window.query_by_label("Look here: pricelist-0").is_some()
    });
    live.wait_for_text("pricelist-0 now starts at offset 3");
    live.close();
}

#[test]
fn a_groups_page_gives_the_cause_away_only_after_the_last_hint() {
    use crate::context::state::GroupTab;

    for (tab, clue) in [
        (GroupTab::Details, "Recent events"),
        (
            GroupTab::Partitions,
            "Reading from the start would return 6",
        ),
    ] {
        let mut live = open(&find("22").unwrap());
        state(&mut live).open_group("welcome");
        state(&mut live).location.group_tab = tab;
        live.wait_for_window("the lag", |window| screen_text(window).contains("Lag 0"));
        show_all_hints(&mut live, |live| assert!(!shows(live, clue)));
        live.wait_for_text(clue);
        live.close();
    }
}

#[test]
fn a_reset_of_the_running_group_solves_the_incident_of_a_late_start() {
    let mut live = open(&find("22").unwrap());
    live.wait_for_text("Your turn");
    state(&mut live).open_group("welcome");
    click(&mut live, "Reset offsets…");
    live.wait_for_text("Delivers 6 records that the group had skipped.");
    assert!(!shows(&live, "Repeats"));
    for size in [SMALL_SCREEN_WINDOW]
        .into_iter()
        .chain(SIZES.into_iter().rev())
    {
        live.window.set_size(size);
        a_second_later(&mut live.window);
        for text in ["Stop klar's 1 member", "6 → 0 · read 6"] {
            assert!(is_fully_visible(&live.window, text), "{text}, {size:?}");
        }
    }
    save_screenshots(&mut live, "reset");
    click(&mut live, "Apply to 1 partition");

    live.wait_for_text("Group welcome fetched from the new position");

    click(&mut live, "Name the cause");
    answer(&mut live, "Another group had taken the records.", "6");
    live.wait_for_text("Reading removes nothing");
    assert!(!has_tick(&state(&mut live).preferences, "22"));
    save_screenshots(&mut live, "cause");

    type_answer(
        &mut live,
        "The group began at the end of the log.",
        "auto.offset.reset",
    );
    live.window.key_press(egui::Key::Enter);
    live.wait_for_text("had started after the six records");
    assert!(has_tick(&state(&mut live).preferences, "22"));

    live.window.run_steps(2);
    assert!(shows(&live, "had started after the six records"));
    live.window.key_press(egui::Key::Enter);
    live.wait_for_window("Enter goes on", |window| {
        !screen_text(window).contains("had started after the six records")
    });
    live.close();
}

#[test]
fn trying_every_control_repairs_an_incident_but_earns_no_tick() {
    let lesson = find("23").unwrap();
    let mut live = open(&lesson);
    show_all_hints(&mut live, |_| {});
    for application in lesson.applications.iter().rev() {
        click(
            &mut live,
            &format!("Open the application {}", application.name),
        );
        for setting in &application.settings {
            // In this order, the repair comes last.
            for choice in setting.choices[1..].iter().rev() {
                click(&mut live, setting.label);
                click(&mut live, &choice.label);
                click(&mut live, "Restart");
            }
        }
        save_screenshots(&mut live, &application.name);
    }

    click(&mut live, "Name the cause");
    for cause in &lesson.causes {
        click(&mut live, &cause.text);
        let check = live.window.get_by_label("Check my answer");
        assert!(check.accesskit_node().is_disabled());
    }
    for guess in ["0", "1"] {
        answer(&mut live, &lesson.causes[0].text, guess);
    }
    live.wait_for_text("No attempts are left");
    save_screenshots(&mut live, "no-attempts");

    click(&mut live, "Continue without the tick");
    wait_until_left(&mut live);
    assert!(!has_tick(&state(&mut live).preferences, "23"));
    live.close();
}

#[test]
fn an_application_opens_from_the_views_and_an_earlier_tick_stays() {
    let lesson = find("22").unwrap();
    let mut live = open(&lesson);
    let saved = r#"[{"lesson": 22, "step": 0, "question": "", "is_right": true, "facts": {}}]"#;
    state(&mut live).preferences.lesson_answers = serde_json::from_str(saved).unwrap();

    let member = live.source.latest().group("welcome").unwrap().members[0].clone();
    assert_eq!(member.client_id, "welcome-1");
    for (view, selection) in [
        (
            ViewKey::Flow,
            SelectedItem::Application("group:welcome".into()),
        ),
        (ViewKey::Cluster, SelectedItem::Group("welcome".into())),
        (
            ViewKey::Groups,
            SelectedItem::Member("welcome".into(), member.id),
        ),
    ] {
        state(&mut live).go_to(view);
        state(&mut live).select(selection);
        live.wait_for_text("welcome-1 started");
        click(&mut live, "Show the inspector");
        assert!(!shows(&live, "welcome-1 started"));
    }

    assert!(has_tick(&state(&mut live).preferences, "22"));
    live.close();
}

#[test]
fn a_job_has_the_same_client_id_in_the_inspector_and_in_traffic() {
    let mut live = open(&find("28").unwrap());
    live.wait_for_text("Your turn");
    live.wait_until("the job's denial", |snapshot| {
        snapshot
            .security
            .denials
            .iter()
            .any(|denial| denial.client_id == "payroll-1")
    });

    state(&mut live).select(SelectedItem::Application("klar-consumer:1".into()));
    live.wait_for_text("payroll-1 started");
    click(&mut live, "Show the inspector");
    click(&mut live, "Show its requests");

    assert_eq!(state(&mut live).location.view, ViewKey::Traffic);
    live.wait_for_text("TOPIC_AUTHORIZATION_FAILED");
    live.close();
}

#[test]
fn a_job_that_is_started_again_is_still_denied() {
    let mut live = open(&find("28").unwrap());
    live.wait_for_text("Your turn");
    live.wait_until("the job", |snapshot| snapshot.consumer(1).is_some());

    let snapshot = live.source.latest();
    live.send(AnyConsumer::Regular(&snapshot.consumers[0]).restart_command());
    live.wait_until("the second denial", |snapshot| {
        snapshot
            .consumer(2)
            .is_some_and(|job| job.last_error.is_some())
    });
    let job = live.source.latest().consumer(2).unwrap().clone();
    assert_eq!((&*job.client_id, job.records), ("payroll-2", 0));
    live.close();
}

#[test]
fn presenter_mode_keeps_the_view_in_an_incident() {
    let mut live = open(&find("28").unwrap());
    live.wait_for_text("Your turn");

    state(&mut live).go_to(ViewKey::Traffic);
    toggle_presenter_mode(state(&mut live));
    live.wait_for_text("Complaint");
    assert_eq!(state(&mut live).location.view, ViewKey::Traffic);
    live.close();
}

#[test]
fn a_consumers_inspector_gives_the_cause_away_only_after_the_last_hint() {
    let mut live = open(&find("22").unwrap());
    live.wait_until("the consumer has a position", |snapshot| {
        let mut partitions = snapshot.consumers.iter().flat_map(|one| &one.partitions);
        partitions.any(|one| one.position.is_some())
    });
    let id = live.source.latest().consumers[0].id;
    state(&mut live).select(SelectedItem::Consumer(id));
    // Until the application's page is open, the handle of the folded inspector has the link's name.
    live.wait_for_text("welcome-1 started");
    click(&mut live, "Show the inspector");
    assert!(!shows(&live, "welcome-1 started"));
    let clue = "Reading from the start would return 6";
    show_all_hints(&mut live, |live| {
        assert!(!shows(live, clue));
    });
    live.wait_for_text(clue);
    live.close();
}

#[test]
fn the_last_hint_shows_the_problems_of_the_incidents_consumers() {
    let mut live = open(&find("26").unwrap());
    state(&mut live).go_to(ViewKey::Flow);
    show_all_hints(&mut live, |live| {
        assert!(state(live).listed_problems().is_empty());
    });
    live.wait_for_text("statements waits for an open transaction");
    live.close();
}

#[test]
fn a_released_file_keeps_its_buttons_and_is_solved_by_the_repair_alone() {
    let mut live = open(&Arc::new(Lesson::parse(RELEASED).unwrap()));
    assert!(state(&mut live).shows_overview());
    live.wait_for_text("box-office");
    live.wait_for_window("the group's name", |window| {
        screen_text(window).contains("printing")
    });
    assert!(!shows(&live, "Start another consumer"));
    click(&mut live, "Change an application ▾");
    save_screenshots(&mut live, "menu");
    click(&mut live, "Start another consumer of printing");
    live.wait_for_text("More consumers do not help");

    state(&mut live).go_to(ViewKey::Traffic);
    live.wait_for_text("NOT_ENOUGH_REPLICAS");
    live.wait_for_window("the producer's name", |window| {
        screen_text(window).contains("box-office")
    });
    click(&mut live, "Show a hint");
    save_screenshots(&mut live, "refused");

    let snapshot = live.source.latest();
    let mut brokers = snapshot.brokers.iter();
    let down = brokers.find(|one| one.state == BrokerState::Killed);
    let broker = down.unwrap().id;
    live.send(Command::RestartBroker { broker });
    live.wait_for_text(&format!("✓ Broker {broker} was down."));
    assert!(shows(&live, "In Apache Kafka") && state(&mut live).shows_problems());
    save_screenshots(&mut live, "solved");
    click(&mut live, "Continue");
    wait_until_left(&mut live);
    live.close();
}

#[test]
fn the_learners_own_consumer_and_a_deleted_topic_are_no_repair() {
    let mut live = open_example();
    let from = StartFrom::Text {
        name: "mine".into(),
        text: "[[consumer]]\ngroup = 'printing'\ntopic = 'tickets'\nmembers = 2\nsession_timeout_ms = 6000".into(),
    };
    live.send(Command::ApplyStart { from });
    live.wait_for_text("More consumers do not help");
    live.send(Command::DeleteTopic {
        name: "tickets".into(),
        now: true,
    });
    live.wait_for_text("was deleted with its records");
    live.close();
}

#[test]
fn mistakes_in_an_incident_are_reported() {
    let with_buttons =
        |more| EXAMPLE.to_owned() + &"[[step.button]]\nlabel = 'a'\ndo = []\n".repeat(more);
    assert!(Lesson::parse(&with_buttons(6)).unwrap().is_incident());
    for (text, cause) in [
        (with_buttons(7), "at most 6 buttons"),
        (EXAMPLE.replace("\"views\"", "\"log\""), "only the layout"),
        (EXAMPLE.replace("hints =", "# "), "1 to 5 `hints`"),
        (EXAMPLE.replace("hints = [", "hints = ['', "), "empty"),
        (EXAMPLE.replace("{f} has", "{g} has"), "{g} has not been"),
        (format!("{EXAMPLE}[[step]]"), "one step"),
    ] {
        let error = Lesson::parse(&text).unwrap_err();
        assert!(error.cause.contains(cause), "{error}");
    }
}

#[test]
#[ignore = "saves screenshots of every incident, or of those whose numbers KLAR_LESSONS lists"]
fn every_incident_in_the_ordinary_views() {
    let wanted = std::env::var("KLAR_LESSONS").unwrap_or_default();
    for lesson in ALL_LESSONS.iter().filter(|one| one.is_incident()) {
        let number = lesson.number.unwrap().to_string();
        if !wanted.is_empty() && !wanted.split(',').any(|one| one == number) {
            continue;
        }
        let mut live = open(lesson);
        for hint in [None, Some(1), Some(2), Some(3)] {
            let pointer = lesson.steps[0].pointer(hint).unwrap();
            let goal = format!("Look here: {}", pointer.at.last().unwrap());
            follow_outline(&mut live, |window| window.query_by_label(&goal).is_some());
            live.run_for(Duration::from_secs(1));
            save_screenshots(&mut live, &format!("{number}-hint-{}", hint.unwrap_or(0)));
            show_next_hint(state(&mut live));
        }
        for application in &lesson.applications {
            click(
                &mut live,
                &format!("Open the application {}", application.name),
            );
            save_screenshots(&mut live, &format!("app-{number}-{}", application.name));
        }
        click(&mut live, "Leave");
        wait_until_left(&mut live);
        live.close();
    }
}
