//! Actions that work in every view.

use egui::Key;
use klar_inspect::Command;

use super::consumers::{act, do_act, has_act};
use super::past::can_go_back;
use super::{Action, Keys};
use crate::query::consumers::Act;
use crate::scene::Scene;
use crate::state::{Dialog, ThemeChoice, TopicTab, ViewKey};

pub const ACTIONS: &[Action] = &[
    Action {
        name: "Search everything",
        group: "Window",
        keys: Some(Keys::command(Key::K)),
        can: always,
        run: |scene| scene.state.dialog = Some(Dialog::Palette),
    },
    Action {
        name: "Show all shortcuts",
        group: "Window",
        keys: Some(Keys::plain(Key::Questionmark)),
        can: always,
        run: |scene| scene.state.dialog = Some(Dialog::Shortcuts),
    },
    Action {
        name: "Filter this list",
        group: "Window",
        keys: Some(Keys::plain(Key::Slash)),
        can: shows_filter,
        run: |scene| scene.state.focus_filter = true,
    },
    Action {
        name: "Up one level",
        group: "Window",
        keys: Some(Keys::plain(Key::Escape)),
        can: |scene| !can_go_back(scene),
        run: |scene| scene.state.up(),
    },
    Action {
        name: "Switch between dark and light",
        group: "Window",
        keys: Some(Keys::plain(Key::T)),
        can: always,
        run: switch_theme,
    },
    Action {
        name: "Show or hide the inspector",
        group: "Window",
        keys: Some(Keys::plain(Key::I)),
        can: always,
        run: |scene| scene.state.remembered.inspector_open ^= true,
    },
    Action {
        name: "Show or hide the timeline",
        group: "Window",
        keys: Some(Keys::shift(Key::T)),
        can: always,
        run: |scene| scene.state.remembered.timeline_open ^= true,
    },
    Action {
        name: "Show or hide internal topics",
        group: "Window",
        keys: None,
        can: |scene| scene.picture.topics.iter().any(|topic| topic.internal),
        run: |scene| scene.state.remembered.internal_topics ^= true,
    },
    Action {
        name: "Reduce motion: wires light up",
        group: "Window",
        keys: None,
        can: |scene| !scene.state.remembered.reduce_motion && !scene.is_remote(),
        run: |scene| scene.state.remembered.reduce_motion = true,
    },
    Action {
        name: "Show requests fly",
        group: "Window",
        keys: None,
        can: |scene| scene.state.remembered.reduce_motion && !scene.is_remote(),
        run: |scene| scene.state.remembered.reduce_motion = false,
    },
    Action {
        name: "Produce records",
        group: "Topics",
        keys: Some(Keys::plain(Key::P)),
        can: |scene| scene.abilities.produce,
        run: |scene| scene.state.open_produce_panel(),
    },
    Action {
        name: "Consume records",
        group: "Topics",
        keys: Some(Keys::plain(Key::C)),
        can: |scene| scene.abilities.produce,
        run: |scene| {
            let picture = std::sync::Arc::clone(scene.picture);
            scene.state.open_consume_panel(&picture);
        },
    },
    act(
        "Pause this consumer",
        |scene| has_act(scene, Act::Pause),
        |scene| do_act(scene, Act::Pause),
    ),
    act(
        "Resume this consumer",
        |scene| has_act(scene, Act::Resume),
        |scene| do_act(scene, Act::Resume),
    ),
    act(
        "Crash this consumer",
        |scene| has_act(scene, Act::Crash),
        |scene| do_act(scene, Act::Crash),
    ),
    act(
        "Remove this consumer",
        |scene| has_act(scene, Act::Remove),
        |scene| do_act(scene, Act::Remove),
    ),
    act(
        "Start this consumer again",
        |scene| has_act(scene, Act::Again),
        |scene| do_act(scene, Act::Again),
    ),
    Action {
        name: "Create a topic",
        group: "Topics",
        keys: Some(Keys::plain(Key::N)),
        can: |scene| scene.abilities.change_topics,
        run: |scene| scene.state.dialog = Some(Dialog::CreateTopic),
    },
    Action {
        name: "Change this topic's settings",
        group: "Topics",
        keys: Some(Keys::plain(Key::S)),
        can: has_topic,
        run: |scene| on_topic(scene, Dialog::TopicSettings),
    },
    Action {
        name: "Add partitions to this topic",
        group: "Topics",
        keys: Some(Keys::shift(Key::P)),
        can: has_topic,
        run: |scene| on_topic(scene, Dialog::AddPartitions),
    },
    Action {
        name: "Empty this topic",
        group: "Topics",
        keys: Some(Keys::shift(Key::E)),
        can: has_topic,
        run: |scene| on_topic(scene, Dialog::EmptyTopic),
    },
    Action {
        name: "Delete this topic",
        group: "Topics",
        keys: Some(Keys::shift(Key::Delete).on_view()),
        can: has_topic,
        run: delete_topic,
    },
    Action {
        name: "What happened to what is selected",
        group: "Timeline",
        keys: Some(Keys::plain(Key::W)),
        can: |scene| scene.state.selection.subject().is_some(),
        run: |scene| {
            scene.state.timeline.about = scene.state.selection.subject();
            scene.state.go_to(ViewKey::Timeline);
        },
    },
    Action {
        name: "Export events",
        group: "Timeline",
        keys: Some(Keys::command(Key::S)),
        can: |scene| !scene.picture.events.is_empty(),
        run: |scene| scene.state.dialog = Some(Dialog::ExportEvents),
    },
    span("Timeline: the last minute", |scene| show_seconds(scene, 60)),
    span("Timeline: the last 5 minutes", |scene| {
        show_seconds(scene, 300);
    }),
    span("Timeline: the last 15 minutes", |scene| {
        show_seconds(scene, 900);
    }),
    span("Timeline: the last hour", |scene| {
        show_seconds(scene, 3_600);
    }),
    Action {
        name: "Connect a client",
        group: "Clients",
        keys: Some(Keys::shift(Key::B)),
        can: |scene| scene.has_snippets(),
        run: |scene| scene.state.dialog = Some(Dialog::Connect),
    },
    Action {
        name: "Copy the bootstrap string",
        group: "Clients",
        keys: Some(Keys::plain(Key::B)),
        can: |scene| !scene.is_recording(),
        run: |scene| {
            let bootstrap = scene.picture.bootstrap.clone();
            scene.copy(bootstrap, "Bootstrap string copied");
        },
    },
];

/// The topic that is open or selected, if it can be changed.
fn changeable_topic(scene: &Scene<'_>) -> Option<String> {
    let state = &scene.state;
    let name = state.open_topic.as_deref().or(state.selection.topic())?;
    let topic = scene.topic(name)?;
    let free = !topic.internal && !scene.is_deleting(name);
    (scene.abilities.change_topics && free).then(|| name.to_owned())
}

fn has_topic(scene: &Scene<'_>) -> bool {
    changeable_topic(scene).is_some()
}

fn on_topic(scene: &mut Scene<'_>, dialog: fn(String) -> Dialog) {
    scene.state.dialog = changeable_topic(scene).map(dialog);
}

fn delete_topic(scene: &mut Scene<'_>) {
    if let Some(name) = changeable_topic(scene) {
        scene.send(Command::DeleteTopic { name, now: false });
    }
}

fn always(_: &Scene<'_>) -> bool {
    true
}

/// What is in sight has a filter field.
fn shows_filter(scene: &Scene<'_>) -> bool {
    match scene.state.view {
        ViewKey::Start => false,
        ViewKey::Groups => scene.state.open_group.is_none(),
        ViewKey::Topics => matches!(
            scene.state.tab(),
            None | Some(TopicTab::Records | TopicTab::Config)
        ),
        _ => true,
    }
}

const fn span(name: &'static str, run: fn(&mut Scene<'_>)) -> Action {
    Action {
        name,
        group: "Window",
        keys: None,
        can: always,
        run,
    }
}

fn show_seconds(scene: &mut Scene<'_>, seconds: u32) {
    scene.state.remembered.timeline_span_s = seconds;
    scene.state.remembered.timeline_open = true;
}

fn switch_theme(scene: &mut Scene<'_>) {
    scene.state.remembered.theme = if scene.dark {
        ThemeChoice::Light
    } else {
        ThemeChoice::Dark
    };
}
