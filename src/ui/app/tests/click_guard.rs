//! Nothing moves or changes its meaning under the pointer within a second of a click: every button is clicked twice.

use egui::accesskit::Role;
use egui::{Pos2, Vec2};
use egui_kittest::kittest::{NodeT, Queryable};
use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use klar_model::*;

use crate::App;
use crate::context::shortcut_scope::ShortcutScope;
use crate::context::state::{
    DestructiveChange, DialogKind, FormPanel, SelectedItem, ThemeChoice, UiState, ViewKey,
};
use crate::features::produce::state::{ProducePanelState, open_produce_panel};
use crate::tests::fixture::Fixture;
use crate::tests::harness::{SIZES, Window, open, window_on};
use crate::tests::values::{command_outcome, cut_link, key_event, primary_button};
use crate::tests::{share_groups, three_brokers};

/// The name of a screen with buttons, and how to open it.
type ScreenSetup = (&'static str, fn(&mut UiState));

const SCREENS: &[ScreenSetup] = &[
    ("cluster", |state| state.go_to(ViewKey::Cluster)),
    ("a broker", |state| {
        state.go_to(ViewKey::Cluster);
        state.select(SelectedItem::Broker(BrokerId(3)));
    }),
    ("a link", |state| {
        state.go_to(ViewKey::Cluster);
        state.select(SelectedItem::Link(BrokerId(1), BrokerId(3)));
    }),
    ("a broker's page", |state| state.open_broker(BrokerId(3))),
    ("topics", |state| state.go_to(ViewKey::Topics)),
    ("a partition", |state| {
        state.open_log("orders");
        state.location.selection = SelectedItem::Partition("orders".into(), PartitionIndex(0));
    }),
    ("the produce panel", |state| {
        state.open_log("orders");
        open_produce_panel(state);
    }),
    ("a new topic", |state| {
        state.dialog = Some(DialogKind::CreateTopic)
    }),
    ("emptying a topic", |state| {
        state.dialog = Some(DialogKind::Confirm(DestructiveChange::EmptyTopic(
            "orders".into(),
        )));
    }),
    ("pulling the plug", |state| {
        state.dialog = Some(DialogKind::Confirm(DestructiveChange::PowerLoss))
    }),
    ("a share consumer", |state| {
        state.open_group(share_groups::scenario::GROUP);
        state.select(SelectedItem::Consumer(1));
    }),
    ("diagnosis", |state| {
        state.show_in_flow(SelectedItem::Diagnosis)
    }),
    ("flow", |state| state.go_to(ViewKey::Flow)),
    ("events", UiState::open_events),
    ("schemas", |state| state.go_to(ViewKey::Schemas)),
    ("traffic", |state| state.go_to(ViewKey::Traffic)),
    ("security", |state| state.go_to(ViewKey::Security)),
    ("start", |state| state.go_to(ViewKey::Start)),
];

/// Opens a window without history, which is faster: the test opens many.
fn open_without_history(fixture: &Fixture, setup: fn(&mut UiState)) -> Window {
    let mut app = App::new(Box::new(fixture.clone()), None).with_frozen_clock();
    app.state_mut().preferences.theme = ThemeChoice::Dark;
    setup(app.state_mut());
    let mut window = window_on(app, SIZES[1], true);
    window.run();
    window
}

/// A cluster in slow motion with a cut link, whose banners have buttons too.
fn cluster() -> Fixture {
    let fixture = three_brokers::shop();
    apply_sent_commands(&fixture);
    fixture
}

/// Makes the snapshots show the effects of the commands sent so far.
fn apply_sent_commands(fixture: &Fixture) {
    let sent = fixture.commands();
    let base = three_brokers::shop_with(move |snapshot| {
        snapshot.pace.slowdown = 10;
        share_groups::scenario::add_mailers(snapshot);
        for (nth, command) in sent.iter().enumerate() {
            apply_command(snapshot, command);
            snapshot.outcomes.push(command_outcome(
                nth as u64 + 1,
                Ok(CommandSuccess {
                    sentence: "Done, as it was asked for.".into(),
                    produced: Some(("orders".into(), PartitionIndex(0), Offset(7))),
                    ..CommandSuccess::default()
                }),
            ));
        }
    });
    let after = klar_source::SnapshotSource::latest(&base);
    fixture.edit(move |snapshot| *snapshot = (*after).clone());
}

fn apply_command(snapshot: &mut ClusterSnapshot, command: &Command) {
    let mut become_of = |id: BrokerId, state: BrokerState| {
        let found = snapshot.brokers.iter_mut().find(|broker| broker.id == id);
        found.expect("a broker of the cluster").state = state;
    };
    match command {
        Command::KillBroker { broker } => become_of(*broker, BrokerState::Killed),
        Command::StopBroker { broker } => become_of(*broker, BrokerState::Stopped),
        Command::PauseBroker { broker } => become_of(*broker, BrokerState::Paused),
        Command::ResumeBroker { broker } | Command::RestartBroker { broker } => {
            become_of(*broker, BrokerState::Running);
        }
        Command::SlowTime { times } => snapshot.pace.slowdown = *times,
        Command::PauseTime => snapshot.pace.paused = true,
        Command::ResumeTime => snapshot.pace.paused = false,
        Command::AddBroker => {
            let next = snapshot.brokers.len() as i32 + 1;
            let added = three_brokers::running_broker(&snapshot.brokers[0], next);
            snapshot.brokers.push(added);
        }
        Command::CutLink { from, to, .. } => snapshot.links.push(cut_link(*from, *to)),
        Command::HealLinks => snapshot.links.clear(),
        _ => {}
    }
}

/// Presses and releases within one frame, as a quick click does.
fn click_once(window: &mut Window, at: Pos2) {
    let button = |pressed| primary_button(at, pressed);
    let events = [egui::Event::PointerMoved(at), button(true), button(false)];
    window.input_mut().events.extend(events);
    window.step();
}

/// The visible buttons with their names.
fn buttons(window: &Window) -> Vec<(String, Pos2)> {
    let inside = egui::Rect::from_min_size(Pos2::ZERO, SIZES[1]);
    let all = window.query_all_by_role(egui::accesskit::Role::Button);
    let named = all.filter_map(|node| {
        let at = node.rect().center();
        let can = !node.accesskit_node().is_disabled() && inside.contains(at);
        can.then(|| (node.accesskit_node().label().unwrap_or_default(), at))
    });
    named.collect()
}

/// Whether each click is meant to send this command again.
fn may_repeat(command: &Command) -> bool {
    let gives_next_record = |command: &ShareCommand| matches!(command, ShareCommand::Acknowledge { how, .. } if *how != AcknowledgeType::Reject);
    matches!(command, Command::Write(_) | Command::Step)
        || matches!(command, Command::Share(command) if gives_next_record(command))
}

#[test]
fn a_double_click_on_any_button_does_one_thing() {
    // Buttons that are visible on every screen are clicked only on the first.
    let mut clicked = std::collections::BTreeSet::new();
    for (place, setup) in SCREENS {
        let all = buttons(&open_without_history(&cluster(), *setup));
        assert!(!all.is_empty(), "{place}");
        for (name, at) in all {
            if !clicked.insert(name.clone()) {
                continue;
            }
            let fixture = cluster();
            let mut window = open_without_history(&fixture, *setup);
            click_once(&mut window, at);
            let dialog = window.state_mut().state_mut().dialog.clone();
            apply_sent_commands(&fixture);
            window.step();
            click_once(&mut window, at);
            let sent = fixture.commands();
            let Some(first) = sent.first() else {
                let now = window.state_mut().state_mut().dialog.clone();
                let opened = dialog.is_some() && now.is_none();
                assert!(!opened, "{place}: {name} opens a dialog and closes it");
                continue;
            };
            let once = sent.len() == 1 || may_repeat(first);
            let same = sent.iter().all(|command| command == first);
            assert!(once && same, "{place}: {name} twice is {sent:?}");
        }
    }
    assert!(clicked.len() > 40, "{} buttons", clicked.len());
}

#[test]
fn a_second_click_in_the_frame_of_the_change_does_not_reach_the_new_button() {
    let mut clicked = std::collections::BTreeSet::new();
    // These screens have the buttons that take each other's places.
    for (place, setup) in &SCREENS[..4] {
        for (name, at) in buttons(&open_without_history(&cluster(), *setup)) {
            if !clicked.insert(name.clone()) {
                continue;
            }
            let fixture = cluster();
            let mut window = open_without_history(&fixture, *setup);
            click_once(&mut window, at);
            apply_sent_commands(&fixture);
            click_once(&mut window, at);
            window.step();

            let sent = fixture.commands();
            let is_one_thing = sent.iter().all(|command| *command == sent[0]);
            assert!(is_one_thing, "{place}: {name} twice is {sent:?}");
        }
    }
    assert!(clicked.contains("Kill broker 1") && clicked.contains("Restart broker 2"));
}

#[test]
fn a_click_on_restart_never_reaches_the_kill_that_replaces_it() {
    const BROKER: BrokerId = BrokerId(2);
    // The broker comes back before the frame of the press, a frame in between, or the frame of the release.
    for (changes_before, is_sent) in [(0, false), (1, false), (2, true)] {
        let fixture = three_brokers::shop();
        let set_state = |command: Command| {
            let after = three_brokers::shop_with(move |snapshot| apply_command(snapshot, &command));
            let after = klar_source::SnapshotSource::latest(&after);
            fixture.edit(move |snapshot| *snapshot = (*after).clone());
        };
        set_state(Command::KillBroker { broker: BROKER });
        let mut window = open_without_history(&fixture, SCREENS[0].1);
        let at = window.get_by_label("Restart broker 2").rect().center();

        let moved = egui::Event::PointerMoved(at);
        let frames = [
            vec![moved.clone(), primary_button(at, true)],
            vec![moved],
            vec![primary_button(at, false)],
        ];
        for (frame, events) in frames.into_iter().enumerate() {
            if frame == changes_before {
                set_state(Command::RestartBroker { broker: BROKER });
            }
            window.input_mut().events.extend(events);
            window.step();
        }
        window.run_steps(5);

        let restart = is_sent.then_some(Command::RestartBroker { broker: BROKER });
        assert_eq!(
            fixture.commands(),
            Vec::from_iter(restart),
            "{changes_before}"
        );

        // The new button works for a click of its own.
        assert!(window.get_by_label("Kill broker 2").rect().contains(at));
        click_once(&mut window, at);
        let kill = Command::KillBroker { broker: BROKER };
        assert_eq!(fixture.commands().last(), Some(&kill));
    }
}

#[test]
fn a_second_key_press_on_restart_never_reaches_the_kill_that_replaces_it() {
    const BROKER: BrokerId = BrokerId(2);
    let cases = [egui::Key::Enter, egui::Key::Space].map(|key| [(key, false), (key, true)]);
    for (key, is_held) in cases.concat() {
        let fixture = cluster();
        let mut window = open_without_history(&fixture, |state| state.open_overview("orders"));
        window.get_by_label("Restart broker 2").focus();
        window.run();
        let send = |window: &mut Window, states: &[bool]| {
            let event = |pressed: &bool| key_event(key, egui::Modifiers::NONE, *pressed);
            window.input_mut().events.extend(states.iter().map(event));
            window.step();
        };
        let stroke: &[bool] = if is_held { &[true] } else { &[true, false] };

        send(&mut window, stroke);
        apply_sent_commands(&fixture);
        window.step();
        assert!(window.get_by_label("Kill broker 2").is_focused());
        // A key that is held goes on repeating after the guard's second.
        for _ in 0..if is_held { 8 } else { 1 } {
            send(&mut window, stroke);
        }
        let restart = Command::RestartBroker { broker: BROKER };
        assert_eq!(fixture.commands(), [restart], "{key:?}, held: {is_held}");

        // The new button works for a press of its own.
        send(&mut window, &[false]);
        window.run_steps(5);
        send(&mut window, &[true, false]);
        let kill = Command::KillBroker { broker: BROKER };
        assert_eq!(fixture.commands().last(), Some(&kill));
    }
}

#[test]
fn send_record_clicked_three_times_sends_three() {
    let fixture = cluster();
    let mut window = open_without_history(&fixture, |state| {
        state.open_topic("orders");
        open_produce_panel(state);
        let panel = state.features.get_mut::<ProducePanelState>();
        panel.form.value.set_text("hello");
    });
    let at = window.get_by_label("Send to orders").rect().center();
    for _ in 0..3 {
        click_once(&mut window, at);
        apply_sent_commands(&fixture);
        // A real user does not click again within the same frame.
        window.step();
        window.step();
    }
    assert_eq!(fixture.commands().len(), 3);
    window.run();
    assert_eq!(window.get_by_label("Send to orders").rect().center(), at);
}

#[test]
fn a_dialogs_buttons_stay_where_they_are_when_it_is_refused() {
    let fixture = Fixture::shop();
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.dialog = Some(DialogKind::CreateTopic);
    });
    window.get_by_label("Topic name").type_text("returns");
    window.run();
    // Take the dialog's button, which lies above the view's.
    let create = |window: &Window| {
        let all = window.get_all_by_role_and_label(Role::Button, "Create topic");
        all.last().unwrap().rect()
    };
    let before = create(&window);
    click_once(&mut window, before.center());
    fixture.edit(|snapshot| {
        snapshot.outcomes = vec![command_outcome(
            1,
            Err(Failure::new(
                FailureKind::INVALID_CONFIG,
                "segment.bytes must be at least 1048576",
                "Correct the configuration named above.",
            )),
        )];
    });
    window.run();
    window.get_by_label("INVALID_CONFIG (40)");
    assert_eq!(create(&window), before);
}

#[test]
fn a_kill_moves_no_other_brokers_button() {
    let fixture = Fixture::shop();
    let healthy = |fixture: &Fixture, state: BrokerState| {
        fixture.edit(move |snapshot| {
            let brokers =
                [1, 3, 4].map(|id| three_brokers::running_broker(&snapshot.brokers[0], id));
            snapshot.brokers = brokers.into();
            snapshot.brokers[2].state = state.clone();
        });
    };
    healthy(&fixture, BrokerState::Running);
    let mut window = open_without_history(&fixture, |state| state.go_to(ViewKey::Cluster));
    let place = |window: &Window| window.get_by_label("Kill broker 1").rect();
    let before = place(&window);
    let kill = window.get_by_label("Kill broker 4").rect().center();
    click_once(&mut window, kill);
    healthy(&fixture, BrokerState::Killed);
    window.step();
    window.step();
    assert_eq!(place(&window), before);
    window.run_steps(4);
    assert_eq!(place(&window), before);
}

/// Regression test: "kiosk" typed beside a field killed a broker, hid the inspector and opened a dialog.
#[test]
fn letters_typed_beside_a_field_do_nothing() {
    let fixture = three_brokers::shop();
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.go_to(ViewKey::Cluster);
        state.select(SelectedItem::Broker(BrokerId(3)));
        open_produce_panel(state);
    });
    let panel = window.get_by_label_contains("Send to ").rect();
    click_once(&mut window, panel.left_top() - Vec2::new(0.0, 60.0));
    let type_kiosk = |window: &mut Window| {
        use egui::Key::{I, K, O, S};
        for key in [K, I, O, S, K] {
            window.key_press(key);
            window.run();
        }
    };
    type_kiosk(&mut window);
    assert_eq!(fixture.commands(), []);
    let state = window.state_mut().state_mut();
    assert!(state.preferences.inspector_open && state.form_panel == Some(FormPanel::Produce));
    assert_eq!(state.dialog, None);
    // The shortcut scope is neither a panel nor the diagram.
    state.form_panel = None;
    state.keyboard.scope = ShortcutScope::default();
    window.key_press(egui::Key::K);
    window.run();
    assert_eq!(fixture.commands(), []);
    // An arrow key or a click shows which broker is meant.
    window.key_press(egui::Key::ArrowDown);
    window.run();
    window.key_press(egui::Key::K);
    window.run();
    assert_eq!(fixture.commands().len(), 1);
}
