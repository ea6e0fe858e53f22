//! Opening other clusters, and switching between the open ones.

use egui::Key;

use super::{Action, Keys, keyed};
use crate::scene::Scene;
use crate::state::ClusterWish;

const GROUP: &str = "Clusters";

pub const ACTIONS: &[Action] = &[
    keyed(
        GROUP,
        "Open a cluster…",
        Keys::command(Key::T),
        |scene| !scene.state.clusters.is_empty(),
        |scene| scene.state.cluster_wish = Some(ClusterWish::List),
    ),
    keyed(
        GROUP,
        "Next open cluster",
        Keys::command(Key::J),
        |scene| scene.state.clusters.len() > 1,
        |scene| scene.state.cluster_wish = Some(ClusterWish::Next),
    ),
    Action {
        name: "Edit this cluster's connection…",
        group: GROUP,
        keys: None,
        can: |scene| other(scene).is_some(),
        run: |scene| scene.state.cluster_wish = other(scene).map(ClusterWish::Edit),
    },
    keyed(
        GROUP,
        "Close this cluster",
        Keys::command(Key::W),
        |scene| other(scene).is_some(),
        |scene| scene.state.cluster_wish = other(scene).map(ClusterWish::Close),
    ),
];

/// The name of the shown cluster, unless it is klar's own.
fn other(scene: &Scene<'_>) -> Option<String> {
    let mut open = scene.state.clusters.iter();
    let shown = open.find(|one| one.shown && !one.own)?;
    Some(shown.name.clone())
}
