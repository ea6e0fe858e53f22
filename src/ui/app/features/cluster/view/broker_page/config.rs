//! A broker's Config tab: the effective value, and whether it was set explicitly.

use egui::Ui;
use klar_model::BrokerSnapshot;
use klar_query::empty_state::no_filter_match;
use klar_widgets::theme::{ColorTheme, size};
use klar_widgets::{self as widgets, DataTable, TableCell, TableColumn};

const COLUMNS: &[TableColumn] = &[
    TableColumn::text("config"),
    TableColumn::text("value"),
    TableColumn::fixed("source", 64.0),
];

pub fn draw(ui: &mut Ui, broker: &BrokerSnapshot, wanted: &str) -> bool {
    let theme = ColorTheme::of(ui);
    let settings = broker.settings.iter();
    let shown: Vec<_> = settings
        .filter(|(name, value, _)| name.contains(wanted) || value.to_lowercase().contains(wanted))
        .collect();
    if shown.is_empty() {
        if !broker.settings.is_empty() {
            let reason = no_filter_match("config", wanted, "its name or value");
            return widgets::empty_state(ui, &reason, true);
        }
        widgets::placeholder(ui, "This broker has not reported its config yet.", None);
        return false;
    }
    DataTable::plain(COLUMNS).header(ui);
    let len = shown.len();
    widgets::rows(ui, "settings", len, size::ROW, None, |ui, index| {
        let (name, value, default) = shown[index];
        let (from, color) = if *default {
            ("default", theme.muted)
        } else {
            ("set", theme.text)
        };
        let cells = [
            TableCell::mono(name).color(color),
            TableCell::mono(value),
            TableCell::text(from).color(color),
        ];
        let label = format!("{name}: {value}, {from}");
        DataTable::plain(COLUMNS).row(ui, &cells, false, &label);
    });
    false
}
