//! Actions on the lesson in view.

use egui::Key;

use super::{KeyShortcut, UiAction};
use crate::state::lessons::LessonInput;
use crate::view_context::ViewContext;

const GROUP: &str = "Show me";

/// The shortcuts for a lesson's answers, in order. Plain letters have other meanings in most views.
pub const GUESS_KEYS: [KeyShortcut; 4] = [
    KeyShortcut::command(Key::Num1),
    KeyShortcut::command(Key::Num2),
    KeyShortcut::command(Key::Num3),
    KeyShortcut::command(Key::Num4),
];

/// An action that chooses the answer with the given index.
macro_rules! guess {
    ($nth:literal, $name:literal) => {
        UiAction {
            name: $name,
            group: GROUP,
            shortcut: Some(GUESS_KEYS[$nth]),
            is_enabled: |view| {
                view.state.shows_lesson() && lesson_accepts(view, LessonInput::Guess($nth))
            },
            run: |view| view.state.send_lesson_input(LessonInput::Guess($nth)),
        }
    };
}

/// An action that is only in the palette.
macro_rules! ask {
    ($ask:expr, $name:literal) => {
        UiAction {
            name: $name,
            group: GROUP,
            shortcut: None,
            is_enabled: |view| lesson_accepts(view, $ask),
            run: |view| view.state.send_lesson_input($ask),
        }
    };
}

pub const ACTIONS: &[UiAction] = &[
    guess!(0, "First answer"),
    guess!(1, "Second answer"),
    guess!(2, "Third answer"),
    guess!(3, "Fourth answer"),
    UiAction {
        name: "Go on with the experiment",
        group: GROUP,
        shortcut: Some(KeyShortcut::plain(Key::Enter)),
        is_enabled: |view| {
            // A focused button handles Enter itself.
            let is_free = view.ctx.memory(|memory| memory.focused().is_none());
            is_free && view.state.shows_lesson() && lesson_accepts(view, LessonInput::Continue)
        },
        run: |view| view.state.send_lesson_input(LessonInput::Continue),
    },
    ask!(
        LessonInput::TryAgain,
        "Try the experiment's last step again"
    ),
    ask!(LessonInput::StartOver, "Start the experiment over"),
    ask!(LessonInput::Leave, "Leave the experiment"),
    ask!(LessonInput::StartAnyway, "Begin the experiment anyway"),
    ask!(
        LessonInput::StartElsewhere,
        "Open a cluster of its own for the experiment"
    ),
    UiAction {
        name: "Go back to the experiment",
        group: GROUP,
        shortcut: None,
        is_enabled: |view| {
            view.state.lessons.visible_index().is_some() && !view.state.shows_lesson()
        },
        run: |view| view.state.show_lesson(),
    },
];

/// Whether the lesson accepts this input now. It accepts none while the past is shown.
pub fn lesson_accepts(view: &ViewContext<'_>, ask: LessonInput) -> bool {
    view.present.is_none() && view.state.lessons.accepts(ask)
}
