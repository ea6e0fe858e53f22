//! The first records that a file becomes.

use egui::Ui;
use klar_base::ids::partition_for_key;
use klar_formats::{FileRecord, Sample};

use crate::format;
use crate::query::record_text::preview;
use crate::theme::Theme;
use crate::widgets::{Cell, Column, DataTable};

/// Records that are shown.
const RECORDS: usize = 4;
/// Characters of a key, a value or the headers; the cell cuts them to what fits.
const CHARS: usize = 200;

const COLUMNS: [Column; 5] = [
    Column::number("p", 28.0),
    Column::fixed("time", 166.0),
    Column::fixed("key", 120.0),
    Column::text("value"),
    Column::fixed("headers", 120.0).goes(1),
];

/// Draws the first records as a topic with so many partitions gets them.
pub fn draw(ui: &mut Ui, sample: &Sample, partitions: i32) {
    let has_headers = sample
        .records
        .iter()
        .any(|record| !record.headers.is_empty());
    let columns = if has_headers {
        &COLUMNS[..]
    } else {
        &COLUMNS[..COLUMNS.len() - 1]
    };
    ui.scope(|ui| {
        ui.spacing_mut().item_spacing.y = 0.0;
        DataTable::plain(columns).header(ui);
        for record in sample.records.iter().take(RECORDS) {
            row(ui, columns, record, partitions);
        }
    });
}

fn row(ui: &mut Ui, columns: &[Column], record: &FileRecord, partitions: i32) {
    let muted = Theme::of(ui).muted;
    let text = |bytes: &[u8]| preview(bytes, bytes.len() as u64, CHARS);
    let or_else = |bytes: &Option<Vec<u8>>, none: &str| match bytes {
        Some(bytes) => Cell::mono(text(bytes)),
        None => Cell::mono(none).color(muted),
    };
    // Without a key, any partition may get it.
    let by_key = record.key.as_ref();
    let by_key = by_key.map(|key| partition_for_key(key, partitions));
    let partition = match (record.partition, by_key) {
        (Some(given), _) => Cell::mono(given.to_string()),
        (None, Some(chosen)) => Cell::mono(chosen.to_string()).color(muted),
        (None, None) => Cell::mono("–").color(muted),
    };
    let time = match record.timestamp_ms {
        Some(ms) => Cell::mono(format::date_time(ms)),
        None => Cell::text("when written").color(muted),
    };
    let headers = record.headers.iter().map(|(name, value)| {
        let value = value
            .as_ref()
            .map_or("null".to_owned(), |value| text(value));
        format!("{}={value}", text(name))
    });
    let headers = headers.collect::<Vec<_>>().join(", ");
    let cells = [
        partition,
        time,
        or_else(&record.key, "null"),
        or_else(&record.value, "∅ tombstone"),
        Cell::mono(headers),
    ];
    let key = record
        .key
        .as_ref()
        .map_or("null".to_owned(), |key| text(key));
    let value = record.value.as_ref();
    let value = value.map_or("tombstone".to_owned(), |value| text(value));
    let name = format!("Line {}: key {key}, value {value}", record.line);
    DataTable::plain(columns).row(ui, &cells, false, &name);
}
