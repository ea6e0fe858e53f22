//! A table of a remote cluster's log directories.

use egui::Ui;
use klar_base::ids::BrokerId;
use klar_model::LogDir;
use klar_query::format;
use klar_query::reported::{self, or_dash};
use klar_widgets::theme::{ColorTheme, size};
use klar_widgets::{self as widgets, DataTable, TableCell, TableColumn};

use crate::context::ViewContext;
use crate::context::state::SelectedItem;

const DIR_COLUMNS: &[TableColumn] = &[
    TableColumn::fixed("broker", 48.0),
    TableColumn::text("log directory"),
    TableColumn::number("replicas", 60.0).hide_order(1),
    TableColumn::number("logs", 76.0),
    TableColumn::number("volume", 76.0).hide_order(2),
    TableColumn::number("free", 140.0),
];

/// A volume with less than this share free is marked.
const NEARLY_FULL: f64 = 0.15;

/// Draws a table of log directories, no higher than its rows.
pub fn draw_directories(ui: &mut Ui, view: &mut ViewContext<'_>, dirs: &[(BrokerId, &LogDir)]) {
    ui.spacing_mut().item_spacing.y = 0.0;
    DataTable::plain(DIR_COLUMNS).header(ui);
    let area = egui::ScrollArea::vertical().id_salt("log directories");
    area.show_rows(ui, size::ROW, dirs.len(), |ui, visible| {
        for (broker, dir) in &dirs[visible] {
            let cells = dir_cells(*broker, dir, ColorTheme::of(ui));
            if DataTable::plain(DIR_COLUMNS)
                .row(
                    ui,
                    &cells,
                    false,
                    &widgets::accessible_row_name(DIR_COLUMNS, &cells),
                )
                .clicked()
            {
                view.state.select(SelectedItem::Broker(*broker));
            }
        }
    });
}

fn dir_cells(broker: BrokerId, dir: &LogDir, theme: &ColorTheme) -> [TableCell; 6] {
    let free = match (&dir.error, dir.usable_bytes.zip(dir.total_bytes)) {
        (Some(error), _) => TableCell::text(format!("offline: {error}")).color(theme.bad),
        (None, Some((free, all))) => {
            let share = free as f64 / all.max(1) as f64;
            let color = if share < NEARLY_FULL {
                theme.warning
            } else {
                theme.text
            };
            TableCell::mono(format!("{} · {:.0} %", format::bytes(free), share * 100.0))
                .color(color)
        }
        (None, None) => TableCell::mono(reported::DASH),
    };
    let online = |text: String| TableCell::mono(or_dash(dir.error.is_none().then_some(text)));
    [
        TableCell::mono(broker.to_string()),
        TableCell::mono(&dir.path),
        online(format::count(dir.replicas)),
        online(format::bytes(dir.bytes)),
        TableCell::mono(or_dash(dir.total_bytes.map(format::bytes))),
        free,
    ]
}
