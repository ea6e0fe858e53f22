//! A broker's settings by Kafka's names: the effective value, and whether it was set explicitly.

use egui::Ui;
use klar_inspect::BrokerSnapshot;

use crate::query::nothing::filtered;
use crate::theme::{Theme, size};
use crate::widgets::{self, Cell, Column, DataTable};

const COLUMNS: &[Column] = &[
    Column::text("setting"),
    Column::text("value"),
    Column::fixed("from", 64.0),
];

pub fn draw(ui: &mut Ui, broker: &BrokerSnapshot, wanted: &str) -> bool {
    let theme = Theme::of(ui);
    let settings = broker.settings.iter();
    let shown: Vec<_> = settings
        .filter(|(name, value, _)| name.contains(wanted) || value.to_lowercase().contains(wanted))
        .collect();
    if shown.is_empty() {
        if !broker.settings.is_empty() {
            let reason = filtered("setting", wanted, "its name or value");
            return widgets::nothing(ui, &reason, true);
        }
        widgets::empty(ui, "This broker has not reported its settings yet.", None);
        return false;
    }
    DataTable::plain(COLUMNS).header(ui);
    let len = shown.len();
    widgets::rows(ui, "settings", len, size::ROW, None, |ui, index| {
        let (name, value, default) = shown[index];
        let (from, ink) = if *default {
            ("default", theme.muted)
        } else {
            ("set", theme.text)
        };
        let cells = [
            Cell::mono(name).color(ink),
            Cell::mono(value),
            Cell::text(from).color(ink),
        ];
        let said = format!("{name}: {value}, {from}");
        DataTable::plain(COLUMNS).row(ui, &cells, false, &said);
    });
    false
}
