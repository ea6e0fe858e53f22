//! The first rows of a file, and above each column what it becomes.

use egui::{Align, ComboBox, Layout, Rect, Role, ScrollArea, Ui, UiBuilder, WidgetInfo, vec2};
use klar_formats::Sample;
use klar_inspect::{Column, ColumnUse};

use crate::forms::import::ImportForm;
use crate::theme::{self, Theme, size, space};
use crate::widgets;

/// What a column can become, with what that means.
const USES: [(ColumnUse, &str, &str); 8] = [
    (
        ColumnUse::Key,
        "Key",
        "Records with the same key stay in order",
    ),
    (ColumnUse::Value, "Value", "This column alone is the value"),
    (
        ColumnUse::Member,
        "In the value",
        "The value is a JSON object; this column is a text in it",
    ),
    (
        ColumnUse::Number,
        "As a number",
        "The value is a JSON object; this column is a number in it",
    ),
    (ColumnUse::Timestamp, "Timestamp", "The record's time"),
    (ColumnUse::Partition, "Partition", "Where the record goes"),
    (
        ColumnUse::Header,
        "Header",
        "A header with the column's name",
    ),
    (ColumnUse::Ignored, "Left out", "It is not in the record"),
];

/// Rows that are shown.
const ROWS: usize = 4;
/// Height of a row, and the least and most a column is wide, points.
const ROW: f32 = 17.0;
const WIDTH: [f32; 2] = [128.0, 240.0];

/// Draws the columns that are in sight, however many the file has.
pub fn draw(ui: &mut Ui, form: &mut ImportForm, sample: &Sample) {
    let columns = form.wished.columns.as_ref();
    let columns = columns.or(sample.reading.columns.as_ref());
    let columns = columns.cloned().unwrap_or_default();
    let rows = sample.examples.iter().map(Vec::len).max().unwrap_or(0);
    let height = size::CONTROL + space::XS + ROW * (1 + rows.min(ROWS)) as f32;
    let [least, most] = WIDTH;
    let share = ui.available_width() / columns.len().max(1) as f32;
    let width = share.clamp(least, most);
    let mut chosen = None;
    ScrollArea::horizontal()
        .id_salt("columns")
        .auto_shrink([false, true])
        .show_viewport(ui, |ui, viewport| {
            ui.set_width(width * columns.len() as f32);
            ui.set_height(height);
            let corner = ui.max_rect().min;
            let first = (viewport.left() / width).floor().max(0.0) as usize;
            let last = (viewport.right() / width).ceil().max(0.0) as usize;
            for (index, shown) in columns.iter().enumerate().take(last).skip(first) {
                let at = corner + vec2(index as f32 * width, 0.0);
                let rect = Rect::from_min_size(at, vec2(width - space::S, height));
                let top_down = Layout::top_down(Align::Min);
                let place = UiBuilder::new()
                    .id_salt(("column", index))
                    .max_rect(rect)
                    .layout(top_down);
                let examples = sample.examples.get(index).map_or(&[][..], Vec::as_slice);
                let picked = ui.scope_builder(place, |ui| column(ui, shown, examples));
                chosen = chosen.or(picked.inner.map(|is| (index, is)));
            }
        });
    if let Some((index, is)) = chosen {
        form.use_column(&columns, index, is);
    }
}

/// One column; what it is to become, if that was changed.
fn column(ui: &mut Ui, column: &Column, examples: &[String]) -> Option<ColumnUse> {
    let theme = Theme::of(ui);
    let width = ui.available_width();
    ui.spacing_mut().item_spacing.y = 0.0;
    let mut chosen = None;
    let uses = USES.iter();
    let current = uses.clone().find(|(is, ..)| *is == column.is);
    let text = current.map_or("", |(_, text, _)| text);
    let list = ComboBox::from_id_salt("use")
        .selected_text(text)
        .width(width)
        .height(size::MENU)
        .show_ui(ui, |ui| {
            for (is, text, means) in uses {
                let response = ui.selectable_label(*is == column.is, *text);
                if response.on_hover_text(*means).clicked() && *is != column.is {
                    chosen = Some(*is);
                }
            }
        });
    let name = format!("{} becomes: {text}", column.name);
    list.response
        .widget_info(|| WidgetInfo::labeled(Role::ComboBox, true, &name));
    ui.add_space(space::XS);
    let ink = match column.is {
        ColumnUse::Ignored => theme.muted,
        _ => theme.text,
    };
    let cell = vec2(width, ROW);
    widgets::name_cell(ui, &column.name, theme::small_heading(), ink, cell);
    for example in examples.iter().take(ROWS) {
        widgets::name_cell(ui, example, theme::mono_small(), ink, cell);
    }
    chosen
}
