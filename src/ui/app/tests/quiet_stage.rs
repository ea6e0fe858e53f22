//! Presenter mode's quiet stage: few controls until the pointer or the focus comes, no inspector, and short errors.

use egui::accesskit::Role;
use egui::{Key, Rect, Shape};
use egui_kittest::kittest::{NodeT as _, Queryable};
use klar_base::wall_clock::WallTime;
use klar_model::Failure;

use crate::context::state::{SelectedItem, ViewKey};
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::fixture::NOW_MS;
use crate::tests::harness::{SIZES, Window, open, screen_text, shows, state};
use crate::tests::legibility::{is_fully_visible, texts_within};
use crate::tests::overview::lagging;
use crate::tests::start::try_it;
use crate::tests::story_player::{open_story, story_of, without_facts};

const MAX_VISIBLE_CONTROLS: usize = 6;
/// How the names of the diagram's parts begin. They take clicks too.
const DIAGRAM_PARTS: [&str; 8] = [
    "Broker ",
    "Consumer ",
    "Link between ",
    "Partition ",
    "Producer ",
    "Replicas of ",
    "Show the replicas of ",
    "Step ",
];

pub fn present(window: &mut Window) {
    window.key_press(Key::F5);
    window.remove_cursor();
    window.run_steps(5);
}

fn has_frame(window: &Window, place: Rect) -> bool {
    window.output().shapes.iter().any(|clipped| {
        matches!(&clipped.shape, Shape::Rect(frame)
            if frame.fill.a() > 0 && place.expand(2.0).contains_rect(frame.rect))
    })
}

/// The names of the controls that are painted. A menu of which only the value is left reads as plain text.
pub fn visible_controls(window: &Window) -> Vec<String> {
    let roles = [
        Role::Button,
        Role::CheckBox,
        Role::ComboBox,
        Role::RadioButton,
        Role::TextInput,
    ];

    let mut names = Vec::new();
    for control in roles
        .into_iter()
        .flat_map(|role| window.query_all_by_role(role))
    {
        let name = control.accesskit_node().label().unwrap_or_default();
        let value = control.accesskit_node().value();
        let texts = texts_within(window, control.rect());
        let has_label = texts.iter().any(|text| Some(text) != value.as_ref());
        // A record on a consumer's card is named by its position, such as `0:6`.
        let is_in_diagram = DIAGRAM_PARTS.iter().any(|start| name.starts_with(start))
            || name.starts_with(|letter: char| letter.is_ascii_digit());
        if !is_in_diagram && (has_label || has_frame(window, control.rect())) {
            names.push(name);
        }
    }
    names
}

fn is_visible(window: &Window, control: &str) -> bool {
    visible_controls(window).iter().any(|name| name == control)
}

#[track_caller]
fn assert_quiet(window: &Window) {
    let names = visible_controls(window);
    assert!(names.len() <= MAX_VISIBLE_CONTROLS, "{names:?}");
}

#[test]
fn try_it_opens_on_records_and_shows_few_controls_in_overview_and_cluster() {
    let mut live = ClusterWindow::open(3);
    live.window.set_size(SIZES[1]);
    try_it(&mut live, "orders");
    live.wait_until("a record that was read", |now| {
        now.consumers.iter().any(|own| own.records > 0)
    });
    live.window.run_steps(2);
    assert!(visible_controls(&live.window).len() > MAX_VISIBLE_CONTROLS);
    assert!(!shows(&live.window, "auto.offset.reset"));

    present(&mut live.window);
    assert_quiet(&live.window);
    assert!(is_visible(&live.window, "Send"));
    for value in ["orders", "billing", "acks=all"] {
        assert!(is_fully_visible(&live.window, value), "{value}");
    }

    state(&mut live.window).go_to(ViewKey::Cluster);
    live.window.run_steps(5);
    live.window.get_by_label("Kill broker 1");
    assert_quiet(&live.window);
    live.close();
}

#[test]
fn the_player_shows_only_next() {
    let mut window = open_story(&without_facts(), SIZES[1], true, story_of(4, None));
    present(&mut window);
    assert_eq!(visible_controls(&window), ["Next step"]);
}

#[test]
fn controls_appear_under_the_pointer_and_on_focus_and_nothing_moves() {
    let mut window = open(&without_facts(), SIZES[1], true, |state| {
        state.open_overview("orders")
    });
    present(&mut window);
    let kills = ["Kill broker 1", "Kill broker 2"];
    let places = |window: &Window| kills.map(|name| window.get_by_label(name).rect());
    let shown = |window: &Window| kills.map(|name| is_visible(window, name));
    let before = places(&window);
    assert_eq!(shown(&window), [false, false]);

    window.hover_at(before[0].center());
    window.run_steps(2);
    assert_eq!(shown(&window), [true, false]);
    assert_eq!(places(&window), before);

    window.remove_cursor();
    window.get_by_label("More for broker 2").focus();
    window.run_steps(3);
    assert_eq!(shown(&window), [false, true]);
    assert_eq!(places(&window), before);
}

#[test]
fn a_click_on_a_record_opens_no_inspector() {
    let mut window = open(&lagging(3, 0.0), SIZES[1], true, |state| {
        state.open_overview("orders")
    });
    present(&mut window);
    let seek = window.get_by_label("Seek the group").rect();

    window
        .get_by_label_contains("Partition 0, offset 89999")
        .click_accesskit();
    window.run_steps(5);
    let selection = &state(&mut window).location.selection;
    assert!(matches!(selection, SelectedItem::Record(..)));
    assert_eq!(window.get_by_label("Seek the group").rect(), seek);
}

#[test]
fn an_error_is_one_sentence() {
    let mut window = open(&without_facts(), SIZES[1], true, |_| {});
    present(&mut window);

    let what = "Cannot write /tmp/klar/1: The disk is full";
    let failure = Failure::new("NOT_SAVED", what, "Run `klar ctl restart 1`");
    let notices = window.state_mut().notices_mut();
    notices.show_failure(WallTime::from_ms(NOW_MS), &failure);
    window.run_steps(3);

    window.get_by_label("The disk is full.");
    let text = screen_text(&window);
    assert!(
        !text.contains("/tmp") && !text.contains("klar ctl"),
        "{text}"
    );
}
