//! Actions that fill a cluster: start files, and scenes, which can be removed with everything they created.

use egui::Key;
use klar_inspect::Command;

use super::{Action, Keys};
use crate::query::scenes::{SCENES, StartScene};
use crate::scene::Scene;
use crate::state::Dialog;

/// Makes what a scene describes.
pub fn fill(scene: &mut Scene<'_>, start: &'static StartScene) {
    ask(scene, start, start.fill());
}

/// Removes what a scene made.
pub fn remove(scene: &mut Scene<'_>, start: &'static StartScene) {
    ask(scene, start, start.remove());
}

fn ask(scene: &mut Scene<'_>, start: &'static StartScene, command: Command) {
    if let Some(id) = scene.send(command) {
        scene.state.await_scene(start, id);
    }
}

/// What is watched can be filled with scenes.
pub fn takes_scenes(scene: &Scene<'_>) -> bool {
    scene.abilities.change_topics && scene.abilities.produce && !scene.is_remote()
}

/// No scene is being filled in or removed.
pub fn is_free(scene: &Scene<'_>) -> bool {
    scene.state.scene_sent.is_none()
}

/// An action that fills in a scene, by its number.
macro_rules! fill {
    ($number:literal, $name:literal) => {
        Action {
            name: concat!("Fill the cluster with ", $name),
            group: "Cluster",
            keys: None,
            can: |scene| {
                let is_there = SCENES[$number].is_there(scene.picture);
                takes_scenes(scene) && is_free(scene) && !is_there
            },
            run: |scene| fill(scene, &SCENES[$number]),
        }
    };
}

/// An action that removes what a scene made.
macro_rules! remove {
    ($number:literal, $name:literal) => {
        Action {
            name: concat!("Remove ", $name),
            group: "Cluster",
            keys: None,
            can: |scene| {
                let is_there = SCENES[$number].is_there(scene.picture);
                takes_scenes(scene) && is_free(scene) && is_there
            },
            run: |scene| remove(scene, &SCENES[$number]),
        }
    };
}

pub const ACTIONS: &[Action] = &[
    fill!(0, "connected cars"),
    fill!(1, "clicks in a shop"),
    fill!(2, "readings of servers"),
    remove!(0, "connected cars"),
    remove!(1, "clicks in a shop"),
    remove!(2, "readings of servers"),
    Action {
        name: "Open a start file",
        group: "Cluster",
        keys: Some(Keys::command(Key::O)),
        can: takes_scenes,
        run: |scene| scene.state.dialog = Some(Dialog::OpenStartFile),
    },
    Action {
        name: "Save as start file",
        group: "Cluster",
        keys: None,
        can: takes_scenes,
        run: |scene| scene.state.dialog = Some(Dialog::SaveStartFile),
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_scene_can_be_filled_in_and_removed_by_its_name() {
        let names: Vec<&str> = ACTIONS.iter().map(|action| action.name).collect();
        for (number, start) in SCENES.iter().enumerate() {
            let name = start.name.to_lowercase();
            let fill = format!("Fill the cluster with {name}");
            assert_eq!(names[number], fill);
            assert_eq!(names[number + SCENES.len()], format!("Remove {name}"));
        }
    }
}
