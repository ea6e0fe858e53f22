//! Keys with their modifiers, and when they may act.

use egui::{Key, Modifiers};

use crate::input::hands::Hands;
use crate::input::presses::KeyPress;
use crate::state::UiState;

/// A key with its modifiers. A sign or a digit stands for its character, whichever keys type it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Keys {
    pub modifiers: Modifiers,
    pub key: Key,
    pub effect: KeyEffect,
}

/// What a shortcut does to the cluster, from the least to the most harm that it does by accident.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyEffect {
    /// It changes only what the window shows.
    Shows,
    /// It pauses, steps or changes the speed of time.
    Paces,
    /// It changes the cluster in another way that is easily undone.
    Changes,
    /// It breaks or deletes something.
    Breaks,
}

impl KeyEffect {
    /// The most that a shortcut may do now.
    pub fn allowed(state: &UiState) -> KeyEffect {
        if state.shows_form_panel() || state.has_inline_form {
            KeyEffect::Shows
        } else if state.shows_lesson() {
            KeyEffect::Paces
        } else if state.hands == Hands::OnView {
            KeyEffect::Breaks
        } else {
            KeyEffect::Changes
        }
    }
}

impl Keys {
    /// A key by itself.
    pub const fn plain(key: Key) -> Keys {
        Keys {
            modifiers: Modifiers::NONE,
            key,
            effect: KeyEffect::Shows,
        }
    }

    /// A key with Shift.
    pub const fn shift(key: Key) -> Keys {
        Keys {
            modifiers: Modifiers::SHIFT,
            ..Keys::plain(key)
        }
    }

    /// A key with Ctrl, or ⌘ on a Mac.
    pub const fn command(key: Key) -> Keys {
        Keys {
            modifiers: Modifiers::COMMAND,
            ..Keys::plain(key)
        }
    }

    pub const fn with_effect(mut self, effect: KeyEffect) -> Keys {
        self.effect = effect;
        self
    }

    /// The same, but only while the user's hands are on the view and no panel is open.
    pub const fn on_view(self) -> Keys {
        self.with_effect(KeyEffect::Breaks)
    }

    /// Whether they act, given what is open and what the user did last.
    pub fn may_act(self, state: &UiState) -> bool {
        let leaves_form = matches!(self.key, Key::Escape | Key::F5) || self.modifiers.command;
        self.effect <= KeyEffect::allowed(state) && (state.hands != Hands::InForm || leaves_form)
    }

    pub fn matches(self, press: &KeyPress) -> bool {
        self.key == press.key && press.modifiers.matches_exact(self.modifiers)
    }

    /// As printed on a key: `Ctrl K`, `Shift T`, `?`.
    pub fn label(self, mac: bool) -> String {
        let mut parts = Vec::new();
        if self.modifiers.command {
            parts.push(if mac { "⌘" } else { "Ctrl" });
        }
        if self.modifiers.shift {
            parts.push("Shift");
        }
        parts.push(match self.key {
            Key::Escape => "Esc",
            Key::ArrowUp => "↑",
            Key::ArrowDown => "↓",
            Key::ArrowLeft => "←",
            Key::ArrowRight => "→",
            Key::OpenBracket => "[",
            Key::CloseBracket => "]",
            Key::CloseCurlyBracket => "}",
            Key::Period => ".",
            key => key.symbol_or_name(),
        });
        parts.join(" ")
    }
}

/// The keys of the views, in the order of the navigation.
pub const VIEW_KEYS: [Key; 9] = [
    Key::Num0,
    Key::Num1,
    Key::Num2,
    Key::Num3,
    Key::Num4,
    Key::Num5,
    Key::Num6,
    Key::Num7,
    Key::Num8,
];
