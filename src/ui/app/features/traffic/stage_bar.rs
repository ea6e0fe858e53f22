//! Where a request spent its time: as a bar, and as a list with the bar's colours.

use egui::{Align, Rect, Role, Sense, Ui, WidgetInfo, vec2};
use klar_model::RequestStages;
use klar_query::requests::duration_text;
use klar_widgets::theme::requests::{DURATION_COLUMN, STAGE_BAR_HEIGHT};
use klar_widgets::theme::{self, ColorTheme, size, space};
use klar_widgets::{key_mark, paint_cell_text};

use super::query::requests::named_stages;

/// Divides the width of `place` among the stages.
pub fn paint_stage_bar(ui: &Ui, place: Rect, stages: &RequestStages) {
    let total_us = stages.total_us().max(1) as f32;
    let colors = ColorTheme::of(ui).request_stages();
    let mut corner = place.left_center() - vec2(0.0, STAGE_BAR_HEIGHT / 2.0);
    for ((_, us), color) in named_stages(stages).into_iter().zip(colors) {
        if us > 0 {
            let width = place.width() * us as f32 / total_us;
            let part = Rect::from_min_size(corner, vec2(width, STAGE_BAR_HEIGHT));
            ui.painter().rect_filled(part, 0.0, color);
            corner.x += width;
        }
    }
}

/// Lists the stages that took any time.
pub fn stage_list(ui: &mut Ui, stages: &RequestStages) {
    let theme = ColorTheme::of(ui);
    ui.scope(|ui| {
        ui.spacing_mut().item_spacing.y = 0.0;
        let all = named_stages(stages).into_iter().zip(theme.request_stages());
        for ((name, us), color) in all.filter(|((_, us), _)| *us > 0) {
            let line = vec2(ui.available_width(), size::LINK_ROW);
            let (line, response) = ui.allocate_exact_size(line, Sense::hover());
            let (time, label) = (duration_text(us), line.right() - DURATION_COLUMN);
            let description = format!("{name}: {time}");
            response.widget_info(|| WidgetInfo::labeled(Role::Label, true, &description));
            key_mark(ui, line.left_center(), color);
            let place = line.with_min_x(line.left() + size::KEY_MARK + space::S);
            let place = place.with_max_x(label);
            let (_, is_cut) =
                paint_cell_text(ui, place, Align::Min, name, theme::body(), theme.muted);
            paint_cell_text(ui, line, Align::Max, &time, theme::mono(), theme.text);
            if is_cut {
                response.on_hover_text(description);
            }
        }
    });
}
