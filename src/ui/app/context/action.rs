//! An action that a feature offers in the palette, optionally with a shortcut.

use egui::Key;

use super::ViewContext;
use super::shortcut::KeyShortcut;

/// An entry of the command palette, optionally with a keyboard shortcut.
#[derive(Clone, Copy)]
pub struct UiAction {
    /// The label in the palette and the shortcut sheet.
    pub name: &'static str,
    /// The heading in the shortcut sheet.
    pub group: &'static str,
    pub shortcut: Option<KeyShortcut>,
    /// Whether the action applies now. If not, it has neither a shortcut nor a palette entry.
    pub is_enabled: fn(&ViewContext<'_>) -> bool,
    pub run: fn(&mut ViewContext<'_>),
}

/// Creates an action that has a shortcut.
pub const fn with_shortcut(
    group: &'static str,
    name: &'static str,
    keys: KeyShortcut,
    is_enabled: fn(&ViewContext<'_>) -> bool,
    run: fn(&mut ViewContext<'_>),
) -> UiAction {
    UiAction {
        name,
        group,
        shortcut: Some(keys),
        is_enabled,
        run,
    }
}

/// Creates an action that only the palette offers.
pub const fn without_shortcut(
    group: &'static str,
    name: &'static str,
    is_enabled: fn(&ViewContext<'_>) -> bool,
    run: fn(&mut ViewContext<'_>),
) -> UiAction {
    UiAction {
        name,
        group,
        shortcut: None,
        is_enabled,
        run,
    }
}

/// The action that selects the next row of a view; see also [`previous_row`].
pub const fn next_row(group: &'static str, is_enabled: fn(&ViewContext<'_>) -> bool) -> UiAction {
    UiAction {
        name: "Next row",
        group,
        shortcut: Some(KeyShortcut::plain(Key::ArrowDown)),
        is_enabled,
        run: |view| view.state.keyboard.row_step = 1,
    }
}

pub const fn previous_row(
    group: &'static str,
    is_enabled: fn(&ViewContext<'_>) -> bool,
) -> UiAction {
    UiAction {
        name: "Previous row",
        group,
        shortcut: Some(KeyShortcut::plain(Key::ArrowUp)),
        is_enabled,
        run: |view| view.state.keyboard.row_step = -1,
    }
}
