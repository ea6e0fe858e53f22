//! Lost records in the lanes of the cluster diagram: a red gap with their offsets, shown until the fault is
//! dismissed.
//!
//! The gap is right of the records until new records take its offsets, and then left of them, because older is always
//! on the left.

use egui::{Align2, Rect, Role, Sense, Ui, WidgetInfo};
use klar_diagnosis::faults::LostRange;
use klar_query::replicas::ReplicaDisplayRole;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, radius, space};

use super::lanes::ReplicaRowRects;
use super::rows::ReplicaRow;

/// A gap in one replica's lane.
pub struct LostRecordsGap {
    rect: Rect,
    text: String,
    name: String,
}

impl LostRecordsGap {
    /// Takes the gap's space from a replica's cells. Returns `None` if the replica still has the records or need not
    /// repeat the gap.
    pub fn reserve(
        ui: &Ui,
        row: &ReplicaRow<'_>,
        lost: &LostRange,
        parts: &mut ReplicaRowRects,
    ) -> Option<LostRecordsGap> {
        let is_overwritten = row.partition.log_end > lost.from;
        let shows = if is_overwritten {
            row.role == ReplicaDisplayRole::Leader
        } else {
            row.log_end() <= lost.from
        };
        let caption = lost.describe();
        let font = theme::small();
        let text = ui
            .painter()
            .layout_no_wrap(caption.clone(), font, ColorTheme::of(ui).text);
        let cells = parts.cells;
        let wanted = text.size().x + 2.0 * space::S;
        let width = wanted.min(cells.width() / 2.0) / parts.cell_width;
        let width = width.ceil() * parts.cell_width;

        // The axis shrinks on every replica, so that their columns stay aligned.
        let rect = if is_overwritten {
            parts.axis.min = (cells.left() + width).min(cells.right());
            cells.with_max_x(parts.axis.min - space::XS)
        } else {
            parts.axis.max = (cells.right() - width).max(cells.left());
            cells.with_min_x(parts.axis.max + space::XS)
        };
        if !shows {
            return None;
        }

        parts.cells = Rect::from_x_y_ranges(parts.axis, cells.y_range());
        Some(LostRecordsGap {
            rect,
            text: caption,
            name: format!("{} on broker {}", row.name(), row.replica.broker),
        })
    }

    pub fn draw(&self, ui: &Ui) {
        let theme = ColorTheme::of(ui);
        let rect = self.rect;
        let response = ui.interact(rect, ui.scope_id().with(&self.name), Sense::hover());
        let label = format!("Gap in {}: {}", self.name, self.text);
        response.widget_info(|| WidgetInfo::labeled(Role::Label, true, &label));
        response.on_hover_text(format!(
            "{label}\nIt stays until you dismiss the fault report (D)."
        ));
        let corner = f32::from(radius::SMALL);
        ui.painter()
            .rect_filled(rect, corner, theme.span_background(theme.bad));
        widgets::marks::paint_missing_slot(ui, rect, true);
        let variants = [self.text.clone(), "lost".to_owned()];
        let room = rect.width() - space::S;
        let caption = widgets::first_that_fits(ui, &variants, theme::small(), theme.text, room);
        let at = Align2::CENTER_CENTER.anchor_size(rect.center(), caption.size());
        ui.painter().galley(at.min, caption, theme.text);
    }
}
