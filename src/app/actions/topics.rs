//! Actions of the Topics view.

use egui::Key;

use super::{Action, Keys, next_row, previous_row};
use crate::query::transactions::has_some;
use crate::scene::Scene;
use crate::state::{LaneMove, TopicTab};

const GROUP: &str = "Topics";

pub const ACTIONS: &[Action] = &[
    Action {
        name: "Follow the log end",
        group: GROUP,
        keys: Some(Keys::plain(Key::F)),
        can: shows_log,
        run: |scene| scene.state.lane_move = Some(LaneMove::Follow),
    },
    Action {
        name: "Show whole logs",
        group: GROUP,
        keys: Some(Keys::plain(Key::A)),
        can: shows_log,
        run: |scene| scene.state.lane_move = Some(LaneMove::Fit),
    },
    Action {
        name: "Zoom in",
        group: GROUP,
        keys: Some(Keys::plain(Key::Plus)),
        can: shows_log,
        run: |scene| scene.state.lane_move = Some(LaneMove::ZoomIn),
    },
    Action {
        name: "Zoom out",
        group: GROUP,
        keys: Some(Keys::plain(Key::Minus)),
        can: shows_log,
        run: |scene| scene.state.lane_move = Some(LaneMove::ZoomOut),
    },
    Action {
        name: "Earlier offsets",
        group: GROUP,
        keys: Some(Keys::plain(Key::ArrowLeft)),
        can: shows_log,
        run: |scene| scene.state.lane_move = Some(LaneMove::Earlier),
    },
    Action {
        name: "Later offsets",
        group: GROUP,
        keys: Some(Keys::plain(Key::ArrowRight)),
        can: shows_log,
        run: |scene| scene.state.lane_move = Some(LaneMove::Later),
    },
    Action {
        name: "See the log as the next reader does",
        group: GROUP,
        keys: Some(Keys::plain(Key::U)),
        can: |scene| shows_log(scene) && writes_transactions(scene),
        run: |scene| {
            if let Some(topic) = scene.state.open_topic.clone() {
                let mut choices = scene.state.choices(&topic);
                choices.seen_by = choices.seen_by.next();
                scene.state.set_choices(&topic, choices);
            }
        },
    },
    next_row(GROUP, shows_rows),
    previous_row(GROUP, shows_rows),
    Action {
        name: "Open the selected topic",
        group: GROUP,
        keys: Some(Keys::plain(Key::Enter)),
        can: |scene| scene.state.open_topic.is_none() && scene.state.selection.topic().is_some(),
        run: |scene| {
            if let Some(topic) = scene.state.selection.topic().map(str::to_owned) {
                scene.state.open_topic(&topic);
            }
        },
    },
    Action {
        name: "Log tab",
        group: GROUP,
        keys: None,
        can: shows_topic,
        run: |scene| show_tab(scene, TopicTab::Log),
    },
    Action {
        name: "Records tab",
        group: GROUP,
        keys: None,
        can: shows_topic,
        run: |scene| show_tab(scene, TopicTab::Records),
    },
    Action {
        name: "Transactions tab",
        group: GROUP,
        keys: None,
        can: shows_topic,
        run: |scene| show_tab(scene, TopicTab::Transactions),
    },
    Action {
        name: "Partitions tab",
        group: GROUP,
        keys: None,
        can: |scene| shows_topic(scene) && scene.is_remote(),
        run: |scene| show_tab(scene, TopicTab::Segments),
    },
    Action {
        name: "Segments tab",
        group: GROUP,
        keys: None,
        can: |scene| shows_topic(scene) && !scene.is_remote(),
        run: |scene| show_tab(scene, TopicTab::Segments),
    },
    Action {
        name: "Config tab",
        group: GROUP,
        keys: None,
        can: shows_topic,
        run: |scene| show_tab(scene, TopicTab::Config),
    },
];

/// The list of topics, of records or of segments is in sight.
fn shows_rows(scene: &Scene<'_>) -> bool {
    match scene.state.tab() {
        None | Some(TopicTab::Records) => true,
        // The table of partitions takes the keys itself.
        Some(TopicTab::Segments) => !scene.is_remote(),
        _ => false,
    }
}

fn shows_topic(scene: &Scene<'_>) -> bool {
    scene.state.open_topic.is_some()
}

fn shows_log(scene: &Scene<'_>) -> bool {
    scene.state.tab() == Some(TopicTab::Log)
}

/// Whether readers of the open topic are given different things.
fn writes_transactions(scene: &Scene<'_>) -> bool {
    let open = scene.state.open_topic.as_deref();
    let topic = open.and_then(|name| scene.picture.topic(name));
    topic.is_some_and(|topic| has_some(scene.picture, topic))
}

/// Opens another tab of the open topic.
fn show_tab(scene: &mut Scene<'_>, tab: TopicTab) {
    if let Some(topic) = scene.state.open_topic.clone() {
        let mut choices = scene.state.choices(&topic);
        choices.tab = tab;
        scene.state.set_choices(&topic, choices);
    }
}
