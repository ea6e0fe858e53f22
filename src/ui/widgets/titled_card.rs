//! The content of a card with a title, a text and a button.

use egui::{Ui, UiBuilder};

use crate::theme::size;

/// The width, in points, from which cards are laid out in a row.
pub const ROW_LAYOUT_MIN_WIDTH: f32 = 600.0;

/// Draws a card's title and text. The buttons go at the bottom, so that they line up across cards.
pub fn draw_card_content(
    ui: &mut Ui,
    name: &str,
    description: &str,
    buttons: impl FnOnce(&mut Ui),
) {
    let whole = ui.max_rect();
    let footer = whole.with_min_y(whole.bottom() - size::CONTROL);
    crate::heading(ui, name);
    crate::small_wrapped(ui, description);
    ui.scope_builder(UiBuilder::new().max_rect(footer), |ui| {
        ui.horizontal(buttons)
    });
}
