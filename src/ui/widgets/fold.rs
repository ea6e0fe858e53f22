//! A section that is closed until the user opens it. Sections of the same name open and close together.

use egui::{Button, Context, Id, RichText, Ui};

use crate::theme::ColorTheme;

/// The name of the section that holds an inspector's generated ids.
pub const INTERNAL_IDS: &str = "Internal ids";

fn fold_id(name: &str) -> Id {
    Id::unique("fold").with(name)
}

pub fn set_fold_open(ctx: &Context, name: &str, is_open: bool) {
    ctx.data_mut(|data| data.insert_temp(fold_id(name), is_open));
}

/// Draws the section's name, and `content` below it while it is open.
pub fn fold(ui: &mut Ui, name: &str, is_forced_open: bool, content: impl FnOnce(&mut Ui)) {
    if fold_toggle(ui, name, name, is_forced_open) {
        content(ui);
    }
}

/// Draws only the `label` that opens and closes the section. Returns whether the section is open.
pub fn fold_toggle(ui: &mut Ui, name: &str, label: &str, is_forced_open: bool) -> bool {
    let is_open = is_forced_open || ui.data(|data| data.get_temp(fold_id(name))) == Some(true);
    let text = RichText::new(format!("{} {label}", if is_open { "▾" } else { "▸" }));
    let toggle = Button::new(text.color(ColorTheme::of(ui).muted))
        .frame(false)
        .small();
    let toggle = ui.add(toggle).accessible_name(label);
    crate::focus_ring(ui, &toggle, toggle.rect);
    ui.ctx()
        .accesskit_node_builder(toggle.id, |node| node.set_expanded(is_open));

    if toggle.clicked() {
        set_fold_open(ui.ctx(), name, !is_open);
    }
    is_open
}
