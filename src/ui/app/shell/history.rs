//! Back and Forward: their keys, the mouse's side buttons, and the two buttons of the top bar.

use egui::{Button, Key, PointerButton, Ui, Vec2};
use klar_widgets::theme::{size, space};

use crate::context::ViewContext;
use crate::context::action::{UiAction, with_shortcut};
use crate::context::shortcut::KeyShortcut;
use crate::context::shortcut_scope::ShortcutScope;
use crate::context::state::HistoryStep::{self, Back, Forward};

pub const ACTIONS: &[UiAction] = &[
    with_shortcut(
        "Window",
        "Go back",
        KeyShortcut::alt(Key::ArrowLeft),
        |view| can_go(view, Back),
        |view| go(view, Back),
    ),
    with_shortcut(
        "Window",
        "Go forward",
        KeyShortcut::alt(Key::ArrowRight),
        |view| can_go(view, Forward),
        |view| go(view, Forward),
    ),
];

fn can_go(view: &ViewContext<'_>, step: HistoryStep) -> bool {
    view.state.visited.can_go(step) && !view.state.shows_stage()
}

fn go(view: &mut ViewContext<'_>, step: HistoryStep) {
    // An earlier key of this frame may have moved on already.
    let state = &mut *view.state;
    state.visited.observe(&state.location, view.snapshot);

    if let Some(location) = state.visited.go(step) {
        state.restore(location);
        state.shortcut_scope = ShortcutScope::Elsewhere;
        view.ctx.request_repaint();
    }
}

pub fn handle_mouse_buttons(view: &mut ViewContext<'_>) {
    for (button, step) in [
        (PointerButton::Extra1, Back),
        (PointerButton::Extra2, Forward),
    ] {
        let is_pressed = view.ctx.input(|input| input.pointer.button_pressed(button));
        if is_pressed && view.state.dialog.is_none() && can_go(view, step) {
            go(view, step);
        }
    }
}

pub fn draw_buttons(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let padding = std::mem::replace(&mut ui.spacing_mut().button_padding.x, space::S);

    for (action, arrow) in ACTIONS.iter().zip(["←", "→"]) {
        let keys = action
            .shortcut
            .map(|keys| keys.label(view.ctx.os().is_mac()));
        let button = Button::new(arrow).min_size(Vec2::splat(size::CONTROL));
        let response = ui
            .add_enabled((action.is_enabled)(view), button)
            .accessible_name(action.name)
            .on_hover_text(format!("{} ({})", action.name, keys.unwrap_or_default()));
        if response.clicked() {
            (action.run)(view);
        }
    }

    ui.spacing_mut().button_padding.x = padding;
}
