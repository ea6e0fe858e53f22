//! Puts the outcome of an action below a page, where it neither pushes the page down nor covers it.

use egui::{Frame, Panel, ScrollArea, Ui, UiBuilder, vec2};
use klar_widgets::input::click_guard;

/// Content that needs more than this share of the available height scrolls.
const MAX_HEIGHT_SHARE: f32 = 0.45;

/// Draws `content` at the bottom of the available space, and leaves the rest for what is drawn next. Empty content
/// takes no space.
pub fn draw_below(ui: &mut Ui, name: &'static str, content: impl FnOnce(&mut Ui)) {
    let height = click_guard::footer_height(ui.ctx(), name);

    // The content is measured, and the frame is laid out again if it has changed.
    let available = ui.available_rect_before_wrap();
    let place = available.translate(vec2(0.0, available.height() - height));
    let mut below = ui.new_child(UiBuilder::new().id_salt(name).max_rect(place));
    let limit = (available.height() * MAX_HEIGHT_SHARE).floor().max(0.0);
    let area = ScrollArea::vertical()
        .max_height(limit)
        .min_scrolled_height(0.0);
    let shown = area.auto_shrink([false, true]).show(&mut below, content);
    let measured = shown.content_size.y.round().clamp(0.0, limit);
    click_guard::relayout_if_footer_resized(ui.ctx(), name, measured);

    // The panel is always there, so that the widgets after it keep their ids.
    let gap = if measured > 0.0 {
        ui.spacing().item_spacing.y
    } else {
        0.0
    };
    Panel::bottom(name)
        .exact_size(measured + gap)
        .frame(Frame::new())
        .show_separator_line(false)
        .show(ui, |_| {});
}
