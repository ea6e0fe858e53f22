//! Presenter mode: `F5` starts and ends it, and the arrow keys step through an experiment.

use egui::Key;

use super::lessons::can;
use super::{Action, Keys};
use crate::scene::Scene;
use crate::state::lessons::Ask;

const GROUP: &str = "Present";

pub const ACTIONS: &[Action] = &[
    Action {
        name: "Present: the picture alone, and large",
        group: GROUP,
        keys: Some(Keys::plain(Key::F5)),
        can: |_| true,
        run: |scene| scene.state.turn_presenting(),
    },
    Action {
        name: "Take the marked answer, or go on",
        group: GROUP,
        keys: Some(Keys::plain(Key::ArrowRight)),
        can: |scene| presents(scene) && (can(scene, Ask::GoOn) || can(scene, Ask::Guess(0))),
        run: |scene| {
            let ask = if can(scene, Ask::GoOn) {
                Ask::GoOn
            } else {
                Ask::Guess(scene.state.presenting.answer)
            };
            scene.state.ask_lesson(ask);
        },
    },
    Action {
        name: "Mark the next answer",
        group: GROUP,
        keys: Some(Keys::plain(Key::ArrowDown)),
        can: |scene| {
            let next = scene.state.presenting.answer + 1;
            presents(scene) && can(scene, Ask::Guess(next))
        },
        run: |scene| scene.state.presenting.answer += 1,
    },
    Action {
        name: "Mark the answer before",
        group: GROUP,
        keys: Some(Keys::plain(Key::ArrowUp)),
        can: |scene| {
            let is_first = scene.state.presenting.answer == 0;
            presents(scene) && !is_first && can(scene, Ask::Guess(0))
        },
        run: |scene| scene.state.presenting.answer -= 1,
    },
];

/// An experiment is led through before an audience.
fn presents(scene: &Scene<'_>) -> bool {
    scene.state.presenting.is_on && scene.state.shows_lesson()
}
