//! A few records as a grid of cards, each with a caption below it.

use egui::{CursorIcon, Rect, Role, Sense, Ui, WidgetInfo, pos2, vec2};

use crate::record_card::RecordCard;
use crate::theme::{self, ColorTheme, record, space};
use crate::{first_that_fits, focus_ring};

/// How many cards fit side by side.
pub fn column_count(ui: &Ui) -> usize {
    (((ui.available_width() + space::XS) / (record::GRID[0] + space::XS)) as usize).max(1)
}

/// Draws cards in the space that `count` of them need, each with the first of its captions that fits. Returns the index of the clicked one.
pub fn record_grid(
    ui: &mut Ui,
    count: usize,
    cards: impl Iterator<Item = (RecordCard, [String; 2])>,
) -> Option<usize> {
    let columns = column_count(ui);
    let pitch = vec2(
        ((ui.available_width() + space::XS) / columns as f32).floor(),
        record::GRID[1] + theme::lane::TEXT_HEIGHT + space::XS,
    );
    let height = pitch.y * count.div_ceil(columns) as f32;
    let (whole, grid) = ui.allocate_exact_size(vec2(ui.available_width(), height), Sense::hover());
    let muted = ColorTheme::of(ui).muted;
    let mut clicked = None;
    for (index, (card, captions)) in cards.take(count).enumerate() {
        let place = vec2((index % columns) as f32, (index / columns) as f32);
        let size = vec2(pitch.x - space::XS, record::GRID[1]);
        let rect = Rect::from_min_size(whole.min + place * pitch, size);
        card.paint(ui, rect);
        let galley = first_that_fits(ui, &captions, theme::mono_small(), muted, rect.width());
        let at = pos2(rect.center().x - galley.size().x / 2.0, rect.bottom());
        ui.painter().galley(at.round(), galley, muted);
        let response = ui.interact(rect, grid.id.with(index), Sense::click());
        let name = format!("{} {} {}", captions[0], card.key, card.value);
        response.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));
        focus_ring(ui, &response, rect);
        if response
            .on_hover_cursor(CursorIcon::PointingHand)
            .on_hover_text(name)
            .clicked()
        {
            clicked = Some(index);
        }
    }
    clicked
}
