//! Actions that only a remote cluster has: its lock, and the tabs of its Cluster view.

use egui::Key;
use klar_inspect::Command;

use super::{Action, Keys, keyed};
use crate::query::reported::is_current;
use crate::scene::Scene;
use crate::state::{ClusterTab, Dialog, ViewKey};

const GROUP: &str = "Remote clusters";

pub const ACTIONS: &[Action] = &[
    keyed(
        GROUP,
        "Unlock this cluster",
        Keys::command(Key::L),
        can_unlock,
        |scene| scene.state.dialog = Some(Dialog::Unlock),
    ),
    keyed(
        GROUP,
        "Lock this cluster",
        Keys::command(Key::L),
        can_lock,
        lock,
    ),
    tab("Show the map of replicas", |scene| {
        show(scene, ClusterTab::Map)
    }),
    tab("Show the list of brokers", |scene| {
        show(scene, ClusterTab::Brokers)
    }),
    tab("Show unhealthy partitions", |scene| {
        show(scene, ClusterTab::Unhealthy)
    }),
    tab("Show the metadata quorum", |scene| {
        show(scene, ClusterTab::Quorum)
    }),
    tab("Show reassignments", |scene| show(scene, ClusterTab::Moves)),
];

pub fn can_unlock(scene: &Scene<'_>) -> bool {
    scene.locked().is_some() && is_current(scene.picture)
}

fn can_lock(scene: &Scene<'_>) -> bool {
    scene.present.is_none()
        && scene
            .remote()
            .is_some_and(|remote| remote.unlocked_until.is_some())
}

/// Makes the cluster read-only at once.
pub fn lock(scene: &mut Scene<'_>) {
    scene.send(Command::Unlock { minutes: 0 });
}

const fn tab(name: &'static str, run: fn(&mut Scene<'_>)) -> Action {
    Action {
        name,
        group: GROUP,
        keys: None,
        can: |scene| scene.is_remote(),
        run,
    }
}

/// Opens a tab of the Cluster view.
pub fn show(scene: &mut Scene<'_>, tab: ClusterTab) {
    scene.state.open_broker = None;
    scene.state.cluster_tab = Some(tab);
    scene.state.go_to(ViewKey::Cluster);
}
