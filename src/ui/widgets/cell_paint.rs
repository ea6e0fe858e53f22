//! Paints the content of a table's cell: a line of text, or a small curve.

use egui::{Align, Color32, FontId, Galley, Rect, Shape, Stroke, Ui, pos2, vec2};

use crate::elided;
use crate::theme::size;

pub(super) fn text_rect(galley: &Galley, place: Rect, align: Align) -> Rect {
    let x = match align {
        Align::Max => place.right() - galley.size().x,
        _ => place.left(),
    };
    let at = pos2(x, place.center().y - galley.size().y / 2.0);
    Rect::from_min_size(at, galley.size())
}

/// Paints a cell's text. Returns its rectangle and whether it was elided.
pub fn paint_cell_text(
    ui: &Ui,
    place: Rect,
    align: Align,
    text: &str,
    font: FontId,
    color: Color32,
) -> (Rect, bool) {
    let galley = elided(ui, text, font, color, place.width());
    let (text_rect, cut) = (text_rect(&galley, place, align), galley.elided);
    ui.painter().galley(text_rect.min, galley, color);
    (text_rect, cut)
}

pub(super) fn paint_sparkline(ui: &Ui, place: Rect, values: &[f32], color: Color32) {
    let place = place.shrink2(vec2(0.0, size::CURVE_MARGIN));
    let largest = values.iter().copied().fold(1.0_f32, f32::max);
    let step = place.width() / values.len().saturating_sub(1).max(1) as f32;
    let point = |(index, value): (usize, &f32)| {
        let x = place.left() + step * index as f32;
        pos2(x, place.bottom() - place.height() * value / largest)
    };
    let points = values.iter().enumerate().map(point).collect();
    let stroke = Stroke::new(size::LINE, color);
    ui.painter().add(Shape::line(points, stroke));
}
