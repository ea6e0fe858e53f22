//! Every form can be filled in by keyboard: `Tab` reaches each control, and takes the text fields in reading order.

use egui::accesskit::Action;
use egui::{Event, Key, Modifiers, Rect, Role};
use egui_kittest::kittest::{NodeT as _, Queryable as _};
use egui_kittest::{Harness, Node};
use klar_model::Command;

use super::fields::is_field;
use crate::context::state::{TopicTab, UiState, ViewKey};
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::fixture::Fixture;
use crate::tests::harness::{SIZES, Window, open, state};
use crate::tests::values::{keystroke, typed};

/// More stops than any window has.
const MAX_TAB_STOPS: usize = 300;

type Control = (Role, String);

fn control(node: &Node<'_>) -> Control {
    let node = node.accesskit_node();
    (node.role(), node.label().unwrap_or_default())
}

/// The enabled controls, in the order of drawing.
fn controls<'w, State>(window: &'w Harness<'_, State>) -> Vec<Node<'w>> {
    let all = window.query_all_by(|node| {
        let takes_input = node.data().supports_action(Action::Click) || is_field(node.role());
        // The palette's entries are reached with the arrow keys, and the glossary's links through the palette.
        let is_skipped = matches!(
            node.role(),
            Role::Label | Role::Unknown | Role::ListBoxOption | Role::Link
        );
        takes_input && !is_skipped && !node.is_disabled() && node.label().is_some()
    });
    all.collect()
}

pub fn control_names<State>(window: &Harness<'_, State>) -> Vec<Control> {
    controls(window).iter().map(control).collect()
}

/// Presses `Tab`, and returns the control that has the focus then.
fn tab<State>(
    window: &mut Harness<'_, State>,
    modifiers: Modifiers,
) -> (Option<egui::Id>, Control) {
    let focused = |window: &Harness<'_, State>| window.ctx.memory(|memory| memory.focused());
    let before = focused(window);
    window
        .input_mut()
        .events
        .extend(keystroke(modifiers, Key::Tab));
    window.step();

    // The focus needs a second frame to go back, or to start again at the top.
    if modifiers.shift || focused(window).is_none_or(|now| Some(now) == before) {
        window.step();
    }

    let node = window.query_all_by(|node| node.is_focused()).last();
    (focused(window), control(&node.unwrap()))
}

fn is_read_before(first: Rect, second: Rect) -> bool {
    let is_same_line = first.y_range().contains(second.top() + 1.0);
    first.bottom() <= second.top() + 1.0 || is_same_line && first.right() <= second.left()
}

/// Goes once around the window from the form's first field, and back from its last one.
pub fn check_order<State>(window: &mut Harness<'_, State>, outside: &[Control]) {
    let mut form = controls(window);
    form.retain(|node| !outside.contains(&control(node)));
    let places = Vec::from_iter(form.iter().map(|node| (control(node), node.rect())));
    let fields = form.iter().filter(|node| is_field(control(node).0));
    let first = fields.min_by_key(|node| (node.rect().top() as i32, node.rect().left() as i32));
    let Some(first) = first.or(form.first()) else {
        return;
    };
    first.focus();
    let first = control(first);
    window.run_steps(2);

    let mut stops = vec![(window.ctx.memory(|memory| memory.focused()), first)];
    loop {
        let stop = tab(window, Modifiers::NONE);
        if stop.0 == stops[0].0 {
            break;
        }
        stops.push(stop);
        assert!(stops.len() < MAX_TAB_STOPS, "Tab is trapped: {stops:?}");
    }

    let place = |stop: &Control| places.iter().find(|(one, _)| one == stop);
    let reached = Vec::from_iter(stops.iter().filter_map(|(_, stop)| place(stop)));
    let missed = Vec::from_iter(
        places
            .iter()
            .filter(|(one, _)| !reached.iter().any(|(stop, _)| stop == one)),
    );
    assert!(missed.is_empty(), "Tab does not reach {missed:?}");

    let fields = Vec::from_iter(reached.into_iter().filter(|((role, _), _)| is_field(*role)));
    for pair in fields.windows(2) {
        assert!(is_read_before(pair[0].1, pair[1].1), "Tab goes {pair:?}");
    }

    let is_form_field = |stop: &Control| is_field(stop.0) && place(stop).is_some();
    let last = stops.iter().rposition(|(_, stop)| is_form_field(stop));
    let last = last.unwrap_or_default();
    let label = stops[..last].iter().find(|(_, stop)| stop.0 == Role::Link);
    assert_eq!(label, None, "Tab stops at a label between two fields");

    if let Some(field) = stops[last].0 {
        window.ctx.memory_mut(|memory| memory.request_focus(field));
        window.run_steps(2);
    }
    for expected in stops[..last].iter().rev() {
        assert_eq!(tab(window, Modifiers::SHIFT), *expected, "Shift Tab");
    }
}

#[test]
fn tab_reaches_every_control_of_overview() {
    let fixture = crate::tests::consumers::running().with_plain_values();
    let mut window = open(&fixture, SIZES[0], true, |state| state.open_topic("orders"));
    let mut outside = control_names(&window);
    state(&mut window).open_overview("orders");
    window.run();

    // The arrow keys reach a partition's records and flag, which `tab_stops.rs` tests.
    let is_in_partition = |(role, name): &Control| {
        *role == Role::Slider && name.starts_with("Flag of") || name.contains(", offset ")
    };
    outside.extend(control_names(&window).into_iter().filter(is_in_partition));

    // They also reach the cards in a member's inbox, whose names begin with their position.
    let position = regex::Regex::new(r"^\d+:\d+ ").unwrap();
    let names = control_names(&window).into_iter();
    outside.extend(names.filter(|(_, name)| position.is_match(name)));

    window.get_by_label("Key to send");
    check_order(&mut window, &outside);
}

/// However the strokes are spread over frames, they write exactly this key and value.
fn assert_writes(
    strokes: &[Vec<Event>],
    expected: [&str; 2],
    open_form: fn() -> (Fixture, Window),
) {
    for per_frame in 1..=strokes.len() {
        let (fixture, mut window) = open_form();
        for frame in strokes.chunks(per_frame) {
            window.input_mut().events.extend(frame.concat());
            window.step();
        }
        window.run_steps(strokes.len());

        let [Command::Write(request)] = &fixture.commands()[..] else {
            panic!("{per_frame} in a frame: {:?}", fixture.commands());
        };
        let record = request.single_record().unwrap();
        let written = [record.key.as_deref(), record.value.as_deref()];
        assert_eq!(
            written,
            expected.map(|text| Some(text.as_bytes())),
            "{per_frame}"
        );
    }
}

#[test]
fn p_a_key_tab_a_value_and_ctrl_enter_send_a_record_however_slow_the_frames_are() {
    let strokes = [
        typed("p"),
        typed("c"),
        keystroke(Modifiers::NONE, Key::Tab),
        typed("a b"),
        keystroke(Modifiers::SHIFT, Key::Tab),
        typed("-23"),
        keystroke(Modifiers::NONE, Key::Tab),
        typed(" c"),
        keystroke(Modifiers::COMMAND, Key::Enter),
        typed("later"),
    ];

    assert_writes(&strokes, ["-23", "a b c"], || {
        let fixture = Fixture::shop();
        let window = open(&fixture, SIZES[2], true, |state| state.open_topic("orders"));
        (fixture, window)
    });
}

#[test]
fn tab_selects_a_field_so_that_a_second_record_replaces_the_first() {
    let (tab, back) = (
        keystroke(Modifiers::NONE, Key::Tab),
        keystroke(Modifiers::SHIFT, Key::Tab),
    );
    let strokes = [
        typed("ana"),
        tab.clone(),
        typed("booked"),
        back,
        typed("b"),
        typed("o"),
        tab,
        typed("paid"),
        keystroke(Modifiers::NONE, Key::Enter),
    ];

    assert_writes(&strokes, ["bo", "paid"], || {
        let fixture = crate::tests::consumers::running().with_plain_values();
        let mut window = open(&fixture, SIZES[0], true, |state| {
            state.open_overview("orders")
        });
        window.get_by_label("Key to send").focus();
        window.run_steps(2);
        (fixture, window)
    });
}

#[test]
fn enter_keeps_the_focus_in_a_filter_and_the_down_arrow_leaves_it() {
    let show_topics: fn(&mut UiState) = |state| state.go_to(ViewKey::Topics);
    let show_records: fn(&mut UiState) = |state| state.open_tab("orders", TopicTab::Records);

    for (filter, show) in [
        ("Filter topics", show_topics),
        ("Filter records", show_records),
    ] {
        let fixture = Fixture::shop();
        let mut window = open(&fixture, SIZES[0], true, show);
        for stroke in [
            keystroke(Modifiers::COMMAND, Key::F),
            typed("or"),
            keystroke(Modifiers::NONE, Key::Enter),
            typed("ders"),
        ] {
            window.input_mut().events.extend(stroke);
            window.run_steps(3);
        }
        let field = window.get_by_label(filter);
        assert_eq!(field.value().as_deref(), Some("orders"), "{filter}");

        window.key_press(Key::ArrowDown);
        window.run_steps(3);
        assert!(!window.ctx.text_edit_focused(), "{filter}");
    }
}

#[test]
fn by_keyboard_alone_a_record_reaches_a_consumer_of_a_new_topic() {
    let mut live = ClusterWindow::open(1);
    let send = |live: &mut ClusterWindow, strokes: &[Vec<Event>]| {
        live.window.input_mut().events.extend(strokes.concat());
        live.window.run_steps(3);
    };
    let enter = || keystroke(Modifiers::NONE, Key::Enter);

    send(&mut live, &[keystroke(Modifiers::COMMAND, Key::N)]);
    send(&mut live, &[typed("cars"), enter()]);
    live.wait_for_window("the new topic", |window| {
        window.state_mut().state_mut().location.open_topic.is_some()
    });

    send(&mut live, &[typed("c"), enter()]);
    live.wait_for_text("assigned cars-0");

    let record = [
        typed("pbeetle"),
        keystroke(Modifiers::NONE, Key::Tab),
        typed("red"),
        keystroke(Modifiers::COMMAND, Key::Enter),
    ];
    send(&mut live, &record);
    live.wait_for_text("✓ cars-");
    live.wait_until("the consumer has the record", |now| {
        let mut processed = now.consumers.iter().flat_map(|own| own.newest.iter());
        processed.any(|record| record.value.as_deref() == Some(&b"red"[..]))
    });
    live.close();
}
