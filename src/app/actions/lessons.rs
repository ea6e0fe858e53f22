//! Actions on the lesson in view.

use egui::Key;

use super::{Action, Keys};
use crate::scene::Scene;
use crate::state::lessons::Ask;

const GROUP: &str = "Show me";

/// The keys of the answers, in their order: plain letters have other meanings in most views.
pub const GUESS_KEYS: [Keys; 4] = [
    Keys::command(Key::Num1),
    Keys::command(Key::Num2),
    Keys::command(Key::Num3),
    Keys::command(Key::Num4),
];

/// An action that chooses an answer, by its place.
macro_rules! guess {
    ($nth:literal, $name:literal) => {
        Action {
            name: $name,
            group: GROUP,
            keys: Some(GUESS_KEYS[$nth]),
            can: |scene| scene.state.shows_lesson() && can(scene, Ask::Guess($nth)),
            run: |scene| scene.state.ask_lesson(Ask::Guess($nth)),
        }
    };
}

/// An action that the palette alone has.
macro_rules! ask {
    ($ask:expr, $name:literal) => {
        Action {
            name: $name,
            group: GROUP,
            keys: None,
            can: |scene| can(scene, $ask),
            run: |scene| scene.state.ask_lesson($ask),
        }
    };
}

pub const ACTIONS: &[Action] = &[
    guess!(0, "First answer"),
    guess!(1, "Second answer"),
    guess!(2, "Third answer"),
    guess!(3, "Fourth answer"),
    Action {
        name: "Go on with the experiment",
        group: GROUP,
        keys: Some(Keys::plain(Key::Enter)),
        can: |scene| {
            // A button that has the keyboard takes Enter itself.
            let is_free = scene.ctx.memory(|memory| memory.focused().is_none());
            is_free && scene.state.shows_lesson() && can(scene, Ask::GoOn)
        },
        run: |scene| scene.state.ask_lesson(Ask::GoOn),
    },
    ask!(Ask::TryAgain, "Try the experiment's last step again"),
    ask!(Ask::StartOver, "Start the experiment over"),
    ask!(Ask::Leave, "Leave the experiment"),
    ask!(Ask::Anyway, "Begin the experiment anyway"),
    ask!(
        Ask::Elsewhere,
        "Open a cluster of its own for the experiment"
    ),
    Action {
        name: "Go back to the experiment",
        group: GROUP,
        keys: None,
        can: |scene| scene.state.lessons.nth().is_some() && !scene.state.shows_lesson(),
        run: |scene| scene.state.show_lesson(),
    },
];

/// Whether this can be asked now: in the past nothing can.
pub fn can(scene: &Scene<'_>, ask: Ask) -> bool {
    scene.present.is_none() && scene.state.lessons.can(ask)
}
