//! Rows of one height that scroll, of which only the visible ones are laid out.

use egui::{Id, ScrollArea, Ui};

pub struct ScrollingRows {
    pub id: Id,
    pub row_height: f32,
    pub count: usize,
    /// The height of the visible part.
    pub height: f32,
    /// A row that is scrolled into view, if it is not.
    pub reveal: Option<usize>,
}

impl ScrollingRows {
    pub fn show(self, ui: &mut Ui, mut draw_row: impl FnMut(&mut Ui, usize)) {
        let mut area = ScrollArea::vertical()
            .id_salt(self.id)
            .max_height(self.height)
            .min_scrolled_height(self.height)
            .auto_shrink([false, false]);
        if let Some(row) = self.reveal {
            let offset = ui.data(|data| data.get_temp::<f32>(self.id));
            let top = row as f32 * self.row_height;
            let below_view = top - offset.unwrap_or(0.0);
            if below_view < 0.0 || below_view + self.row_height > self.height {
                let centred = top - (self.height - self.row_height) / 2.0;
                let end = self.count as f32 * self.row_height - self.height;
                area = area.vertical_scroll_offset(centred.min(end).max(0.0));
            }
        }
        ui.scope(|ui| {
            ui.spacing_mut().item_spacing.y = 0.0;
            // A revealed row may lie beyond the last frame's rows, from where egui would bounce back.
            ui.spacing_mut().scroll.kinetic.rubber_band &= self.reveal.is_none();
            let output = area.show_rows(ui, self.row_height, self.count, |ui, visible| {
                visible.for_each(|index| draw_row(ui, index));
            });
            ui.data_mut(|data| data.insert_temp(self.id, output.state.clamped_offset().y));
        });
    }
}
