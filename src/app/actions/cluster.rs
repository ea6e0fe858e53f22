//! Actions of the Cluster view.

use egui::Key;

use super::{Action, Keys};
use crate::input::focus::is_on_tiles;
use crate::query::fault_text;
use crate::scene::Scene;
use crate::state::{BrokerTab, ClusterTab, Selection};

/// An action that shows a tab.
macro_rules! tab {
    ($name:literal, $tab:expr) => {
        Action {
            name: $name,
            group: "Cluster",
            keys: None,
            can: |scene| has_tab(scene, $tab),
            run: |scene| scene.state.broker_tab = $tab,
        }
    };
}

pub const ACTIONS: &[Action] = &[
    Action {
        name: "Open this broker",
        group: "Cluster",
        keys: Some(Keys::plain(Key::Enter)),
        can: |scene| {
            let selected = matches!(scene.state.selection, Selection::Broker(_));
            // What has the keyboard takes Enter itself, a Kill button above all.
            let free = scene.ctx.memory(|memory| memory.focused().is_none());
            shows_all(scene) && selected && free
        },
        run: |scene| {
            if let Selection::Broker(id) = scene.state.selection {
                scene.state.open_broker(id);
            }
        },
    },
    Action {
        name: "Next broker",
        group: "Cluster",
        keys: Some(Keys::plain(Key::ArrowDown)),
        can: steps_brokers,
        run: |scene| scene.state.row_step = 1,
    },
    Action {
        name: "Previous broker",
        group: "Cluster",
        keys: Some(Keys::plain(Key::ArrowUp)),
        can: steps_brokers,
        run: |scene| scene.state.row_step = -1,
    },
    Action {
        name: "Copy what the fault did",
        group: "Cluster",
        keys: Some(Keys::shift(Key::J)),
        can: shows_fault,
        run: copy_fault,
    },
    Action {
        name: "Dismiss the fault's card",
        group: "Cluster",
        keys: Some(Keys::plain(Key::D)),
        can: shows_fault,
        run: |scene| scene.state.fault_cards.dismiss(),
    },
    Action {
        name: "Next fault's card",
        group: "Cluster",
        keys: Some(Keys::plain(Key::J)),
        can: |scene| shows_fault(scene) && scene.state.fault_cards.count() > 1,
        run: |scene| scene.state.fault_cards.show_next(),
    },
    Action {
        name: "More or less of the fault's card",
        group: "Cluster",
        keys: None,
        can: shows_fault,
        run: |scene| scene.state.fault_cards.open ^= true,
    },
    tab!("Replicas tab", BrokerTab::Replicas),
    tab!("Settings tab", BrokerTab::Settings),
    tab!("Connections tab", BrokerTab::Connections),
    tab!("Files tab", BrokerTab::Files),
    Action {
        name: "Log directories tab",
        group: "Cluster",
        keys: None,
        can: |scene| scene.is_remote() && scene.state.open_broker.is_some(),
        run: |scene| scene.state.broker_tab = BrokerTab::Files,
    },
];

/// The card of a fault is in sight.
fn shows_fault(scene: &Scene<'_>) -> bool {
    scene.state.open_broker.is_none() && scene.state.fault_cards.fault().is_some()
}

/// Copies the story on the card in sight.
pub fn copy_fault(scene: &mut Scene<'_>) {
    if let Some(text) = scene.state.fault_cards.fault().map(fault_text::text) {
        scene.copy(text, "What the fault did is copied");
    }
}

/// The picture of all brokers is in sight, and there are some.
fn shows_all(scene: &Scene<'_>) -> bool {
    // A remote cluster's tables take the keys themselves.
    let is_map = !scene.is_remote() || scene.state.cluster_tab == Some(ClusterTab::Map);
    is_map && scene.state.open_broker.is_none() && !scene.picture.brokers.is_empty()
}

/// The arrow keys go from broker to broker, unless they go from tile to tile.
fn steps_brokers(scene: &Scene<'_>) -> bool {
    shows_all(scene) && !is_on_tiles(scene.ctx, scene.picture)
}

fn has_tab(scene: &Scene<'_>, tab: BrokerTab) -> bool {
    let is_there = !scene.is_remote() || matches!(tab, BrokerTab::Replicas | BrokerTab::Settings);
    scene.state.open_broker.is_some() && is_there
}
