//! The inspector for a record: its key, value and headers, its batch and position on disk, and its actions.
//!
//! Long values are shown in parts; only the visible lines are laid out.

use std::sync::Arc;

use egui::{CornerRadius, Frame, Id, Margin, RichText, ScrollArea, Ui};
use klar_base::ids::{Offset, PartitionIndex};
use klar_inspect::{CellKind, ProduceOne, RecordDetail, RecordFocus, RecordLookup};

use super::header;
use crate::query::key_colours::key_of;
use crate::query::record_json::{format_json, looks_like_json};
use crate::query::record_text::{
    PAGE_BYTES, SyntaxStyle, WrappedText, format_text, hex_bytes_per_row, hex_row, hex_row_count,
    preview,
};
use crate::state::ValueFormat;
use crate::theme::{self, ColorTheme, radius, size, space};
use crate::view_context::ViewContext;
use crate::{format, widgets};

/// Characters of a key or header shown among the facts.
const MAX_FACT_CHARS: usize = 400;

/// Requests the record and draws its facts.
pub fn draw(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    topic: &str,
    partition: PartitionIndex,
    offset: Offset,
) {
    view.focus.record = Some(RecordFocus {
        topic: topic.to_owned(),
        partition,
        offset,
    });
    header(
        ui,
        &format!("{topic}-{partition} @ {}", format::signed(offset.0)),
        "record",
    );
    match matching_lookup(view, topic, partition, offset) {
        Some(RecordLookup::Absent { why, .. }) => {
            widgets::paragraph(ui, why);
        }
        Some(RecordLookup::Found(record)) => {
            draw_facts(ui, view, record);
            draw_value(ui, view, record);
            widgets::divider(ui);
            draw_batch_facts(ui, view, record);
        }
        None if view.present.is_some() => {
            widgets::paragraph(
                ui,
                "This record was not on screen at the time, so its contents were not recorded.",
            );
        }
        None => {
            widgets::muted(ui, "Loading…");
        }
    }
}

/// The record's buttons, drawn at the foot of the inspector.
pub fn draw_actions(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    topic: &str,
    partition: PartitionIndex,
    offset: Offset,
) {
    let snapshot = view.snapshot.clone();
    let found = match snapshot.record.as_deref() {
        Some(RecordLookup::Found(record))
            if record.topic == topic
                && (record.partition, record.offset) == (partition, offset) =>
        {
            Some(record)
        }
        _ => None,
    };
    ui.horizontal_wrapped(|ui| {
        if let Some(record) = found {
            let ordinary = matches!(record.kind, CellKind::Record | CellKind::Tombstone);
            if view.abilities.produce && ordinary {
                // The snapshot contains only the beginning of a long key or value.
                let whole = record.value.as_ref().map_or(0, Vec::len) as u64 == record.value_len
                    && record.key.as_ref().map_or(0, Vec::len) as u64 == record.key_len;
                let why_not = "Too large: only its beginning was loaded.";
                if widgets::button_if(ui, whole, "Produce again", why_not).clicked() {
                    view.state.open_produce(produce_again_template(record));
                }
            }
            draw_follow_button(ui, view, record);
            copy_menu(ui, view, record);
        }
        if view.state.open_topic.as_deref() != Some(topic)
            && widgets::button(ui, "Open log").clicked()
        {
            view.state.open_topic(topic);
        }
    });
}

/// Draws the button that toggles the highlighting of all records with this key.
fn draw_follow_button(ui: &mut Ui, view: &mut ViewContext<'_>, record: &RecordDetail) {
    let Some(key) = key_of(record) else {
        return;
    };
    let keys = &mut view.state.key_palette;
    let label = if keys.is_followed(&key) {
        "Stop following"
    } else {
        "Follow this key"
    };
    let why = "Highlights this key's records in every view and dims all others.";
    if widgets::button(ui, label).on_hover_text(why).clicked() {
        keys.toggle(key);
    }
}

fn matching_lookup<'a>(
    view: &ViewContext<'a>,
    topic: &str,
    partition: PartitionIndex,
    offset: Offset,
) -> Option<&'a RecordLookup> {
    let lookup = view.snapshot.record.as_deref()?;
    let about = match lookup {
        RecordLookup::Found(record) if record.topic != topic => return None,
        RecordLookup::Found(record) => (record.partition, record.offset),
        RecordLookup::Absent {
            partition, offset, ..
        } => (*partition, *offset),
    };
    (about == (partition, offset)).then_some(lookup)
}

/// The initial values of the produce panel: the same key, value and headers, but no fixed partition.
fn produce_again_template(record: &RecordDetail) -> ProduceOne {
    ProduceOne {
        topic: record.topic.clone(),
        key: record.key.clone(),
        value: record.value.clone(),
        headers: record.headers.clone(),
        ..ProduceOne::default()
    }
}

fn copy_menu(ui: &mut Ui, view: &mut ViewContext<'_>, record: &RecordDetail) {
    ui.menu_button("Copy", |ui| {
        let text = |bytes: &Option<Vec<u8>>| {
            bytes
                .as_ref()
                .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
        };
        let choices = [
            ("Value", text(&record.value)),
            ("Key", text(&record.key)),
            (
                "Position",
                Some(format!(
                    "{}-{}@{}",
                    record.topic, record.partition, record.offset
                )),
            ),
        ];
        for (name, text) in choices {
            let Some(text) = text else { continue };
            if widgets::button(ui, name).clicked() {
                view.copy(text, &format!("{name} copied"));
                ui.close();
            }
        }
    });
}

fn draw_facts(ui: &mut Ui, view: &ViewContext<'_>, record: &RecordDetail) {
    let theme = ColorTheme::of(ui);
    widgets::property_list(ui, |facts| {
        match &record.key {
            Some(key) => facts.mono("Key", &preview(key, record.key_len, MAX_FACT_CHARS)),
            None => facts.coloured("Key", "null", theme.muted),
        }
        let kind = if record.batch.log_append_time {
            "Append time"
        } else {
            "Create time"
        };
        facts.mono(kind, &format::time_of_day(record.timestamp_ms));
        if record.timestamp_ms >= 0 {
            let (ms, date) = (record.timestamp_ms, format::date(record.timestamp_ms));
            facts.mono("", &format!("{date} {}", format::zone_name(ms)));
        }
        match describe_partitioning(record, partition_count(view, &record.topic)) {
            (text, true) => facts.custom("Partition by", |ui| {
                let small = RichText::new(&text).font(theme::small()).color(theme.text);
                ui.add(egui::Label::new(small).wrap().selectable(true));
            }),
            (text, false) => facts.coloured("Partition by", &text, theme.warning),
        }
        for (index, (name, value)) in record.headers.iter().enumerate() {
            let label = if index == 0 { "Headers" } else { "" };
            facts.mono(label, &header_text(name, value.as_deref()));
        }
        if record.headers.is_empty() {
            facts.coloured("Headers", "none", theme.muted);
        }
        facts.mono("Producer", &producer_text(record));
    });
    let what = match record.kind {
        CellKind::Record => None,
        CellKind::Tombstone => {
            Some("∅ Tombstone: a null value, which deletes this key during compaction.")
        }
        CellKind::Commit => Some("Commit marker: ends a transaction; no consumer receives it."),
        CellKind::Abort => Some("Abort marker: ends a transaction; no consumer receives it."),
        CellKind::OtherControl => Some("Control record: no consumer receives it."),
    };
    if let Some(what) = what {
        widgets::paragraph(ui, what);
    }
}

fn partition_count(view: &ViewContext<'_>, topic: &str) -> usize {
    view.topic(topic).map_or(0, |topic| topic.partitions.len())
}

/// Describes the partition that the key's hash selects. The flag is false only if the record is in a different one.
fn describe_partitioning(record: &RecordDetail, partitions: usize) -> (String, bool) {
    match record.partition_by_key {
        None => ("no key: chosen by the producer".to_owned(), true),
        Some(by_key) if by_key == record.partition => {
            (format!("murmur2(key) mod {partitions} = {by_key}"), true)
        }
        Some(by_key) => (
            format!(
                "murmur2(key) mod {partitions} = {by_key}, but it is in partition {}: the producer chose that, or \
                 partitions were added later",
                record.partition
            ),
            false,
        ),
    }
}

fn header_text(name: &[u8], value: Option<&[u8]>) -> String {
    let name = preview(name, name.len() as u64, MAX_FACT_CHARS);
    match value {
        Some(value) => format!(
            "{name}={}",
            preview(value, value.len() as u64, MAX_FACT_CHARS)
        ),
        None => format!("{name} (null)"),
    }
}

/// Producer id, epoch and this record's own sequence number.
fn producer_text(record: &RecordDetail) -> String {
    let batch = &record.batch;
    if batch.producer_id.0 < 0 {
        return "not idempotent".to_owned();
    }
    let within = record.offset - batch.base_offset;
    // Sequences wrap from 2^31 − 1 to 0.
    let sequence = (i64::from(batch.base_sequence) + within) & i64::from(i32::MAX);
    format!(
        "pid {} · epoch {} · seq {sequence}",
        batch.producer_id, batch.producer_epoch
    )
}

fn draw_value(ui: &mut Ui, view: &mut ViewContext<'_>, record: &RecordDetail) {
    ui.add_space(space::XS);
    let Some(value) = &record.value else {
        return;
    };
    let json = looks_like_json(value);
    let wanted = view.state.preferences.body;
    let form = match wanted {
        ValueFormat::Json if !json => ValueFormat::Text,
        form => form,
    };
    let parts_id = Id::unique((
        "record parts",
        &record.topic,
        record.partition.0,
        record.offset.0,
    ));
    let parts: usize = ui.data(|kept| kept.get_temp(parts_id)).unwrap_or(1);
    let shown = &value[..value.len().min(parts * PAGE_BYTES)];
    let theme = ColorTheme::of(ui);
    Frame::new()
        .fill(theme.window)
        .stroke(theme.hairline())
        .corner_radius(CornerRadius::same(radius::CARD))
        .inner_margin(Margin::symmetric(space::XS as i8, space::S as i8))
        .show(ui, |ui| {
            ui.set_width(ui.available_width());
            draw_value_lines(ui, record, shown, form, record.value_len);
        });
    if (shown.len() as u64) < record.value_len {
        ui.horizontal_wrapped(|ui| {
            let size = format!(
                "{} of {} shown",
                format::bytes(shown.len() as u64),
                format::bytes(record.value_len)
            );
            widgets::small(ui, &size);
            if shown.len() < value.len() && widgets::button(ui, "Show more").clicked() {
                ui.data_mut(|kept| kept.insert_temp(parts_id, parts + 1));
            }
        });
    }
    let mut chosen = form;
    let mut all = vec![(ValueFormat::Text, "Text"), (ValueFormat::Hex, "Hex")];
    if json {
        all.insert(0, (ValueFormat::Json, "JSON"));
    }
    if widgets::choices(ui, &mut chosen, &all) {
        view.state.preferences.body = chosen;
    }
}

/// Draws the value's lines. Only the visible ones are laid out.
fn draw_value_lines(
    ui: &mut Ui,
    record: &RecordDetail,
    bytes: &[u8],
    form: ValueFormat,
    whole: u64,
) {
    let row_height = theme::font::MONO + space::XS;
    let width = ui.available_width();
    let fitting = |font: f32| (width / (font * theme::font::MONO_ADVANCE)).floor() as usize;
    let columns = fitting(theme::font::MONO);
    let bytes_per_row = hex_bytes_per_row(fitting(theme::font::MONO_SMALL));
    let sheet = match form {
        ValueFormat::Hex => None,
        form => Some(cached_lines(ui, record, bytes, form, columns, whole)),
    };
    let count = match &sheet {
        Some(sheet) => sheet.len(),
        None => hex_row_count(bytes.len(), bytes_per_row),
    };
    let height = (count as f32 * row_height).clamp(row_height, size::BODY_MAX);
    ui.spacing_mut().item_spacing.y = 0.0;
    ScrollArea::vertical()
        .id_salt("record body")
        .max_height(height)
        .auto_shrink([false, true])
        .show_rows(ui, row_height, count, |ui, visible| {
            for index in visible {
                match &sheet {
                    Some(sheet) => draw_text_line(ui, sheet, index, row_height),
                    None => draw_hex_line(ui, bytes, index, bytes_per_row, row_height),
                }
            }
        });
}

/// The value split into lines, cached until another record, format or width is shown.
fn cached_lines(
    ui: &Ui,
    record: &RecordDetail,
    bytes: &[u8],
    form: ValueFormat,
    columns: usize,
    whole: u64,
) -> Arc<WrappedText> {
    type LinesCacheKey = ((String, i32, i64, u32), ValueFormat, usize, usize);
    let cache_key: LinesCacheKey = (
        (
            record.topic.clone(),
            record.partition.0,
            record.offset.0,
            // A recreated topic has different bytes at the same offset.
            record.batch.crc,
        ),
        form,
        columns,
        bytes.len(),
    );
    let id = Id::unique("record sheet");
    let kept: Option<(LinesCacheKey, Arc<WrappedText>)> = ui.data(|kept| kept.get_temp(id));
    if let Some((_, sheet)) = kept.filter(|(was, _)| *was == cache_key) {
        return sheet;
    }
    let cut = (bytes.len() as u64) < whole;
    let sheet = match form {
        ValueFormat::Json => format_json(bytes, columns, cut),
        ValueFormat::Text | ValueFormat::Hex => Ok(format_text(bytes, columns)),
    };
    let sheet = Arc::new(sheet.unwrap_or_else(|not_json| {
        let text = format!("{not_json}\n\n{}", String::from_utf8_lossy(bytes));
        format_text(text.as_bytes(), columns)
    }));
    ui.data_mut(|kept| kept.insert_temp(id, (cache_key, sheet.clone())));
    sheet
}

fn draw_text_line(ui: &mut Ui, sheet: &WrappedText, index: usize, height: f32) {
    let theme = ColorTheme::of(ui);
    let mut job = egui::text::LayoutJob::default();
    for (text, tone) in sheet.line(index) {
        let color = match tone {
            SyntaxStyle::Plain => theme.text,
            SyntaxStyle::Name => theme.accent,
            SyntaxStyle::String => theme.ok,
            SyntaxStyle::Number => theme.text,
            SyntaxStyle::Keyword | SyntaxStyle::Escape => theme.warning,
            SyntaxStyle::Punctuation => theme.muted,
        };
        job.append(text, 0.0, egui::TextFormat::simple(theme::mono(), color));
    }
    job.wrap.max_width = f32::INFINITY;
    draw_line(ui, job, height);
}

fn draw_hex_line(ui: &mut Ui, bytes: &[u8], index: usize, bytes_per_row: usize, height: f32) {
    let theme = ColorTheme::of(ui);
    let row = hex_row(bytes, index, bytes_per_row);
    let mut job = egui::text::LayoutJob::default();
    for (text, color) in [
        (row.position.as_str(), theme.muted),
        (" ", theme.muted),
        (row.digits.as_str(), theme.text),
        (" ", theme.muted),
        (row.text.as_str(), theme.accent),
    ] {
        let format = egui::TextFormat::simple(theme::mono_small(), color);
        job.append(text, 0.0, format);
    }
    draw_line(ui, job, height);
}

fn draw_line(ui: &mut Ui, job: egui::text::LayoutJob, height: f32) {
    ui.allocate_ui(egui::vec2(ui.available_width(), height), |ui| {
        ui.set_height(height);
        ui.add(egui::Label::new(job).selectable(true).extend());
    });
}

fn draw_batch_facts(ui: &mut Ui, view: &ViewContext<'_>, record: &RecordDetail) {
    let theme = ColorTheme::of(ui);
    let batch = &record.batch;
    widgets::heading(ui, "Batch");
    widgets::property_list(ui, |facts| {
        facts.mono(
            "Offsets",
            &format!(
                "{} – {}",
                format::signed(batch.base_offset.0),
                format::signed(batch.last_offset.0)
            ),
        );
        facts.mono("Records", &batch.records.to_string());
        facts.mono("Leader epoch", &batch.leader_epoch.to_string());
        if batch.crc_ok {
            facts.coloured("CRC-32C", &format!("{:08x} ok", batch.crc), theme.ok)
        } else {
            facts.coloured(
                "CRC-32C",
                &format!("{:08x} does not match the bytes on disk", batch.crc),
                theme.bad,
            )
        }
        facts.mono("Compression", &compression_text(record));
        facts.mono("Newest", &format::moment(view.now, batch.max_timestamp_ms));
        if batch.transactional || batch.control {
            let kind = match (batch.transactional, batch.control) {
                (true, true) => "transactional, control",
                (true, false) => "transactional",
                _ => "control",
            };
            facts.text("Kind", kind);
        }
        // A remote broker does not say where a batch is stored.
        if !batch.segment.is_empty() {
            facts.mono(
                "On disk at",
                &format!(
                    "{} +{}",
                    short_file_name(&batch.segment),
                    format::count(batch.position)
                ),
            );
        }
    });
}

/// Bytes of a batch's header, which is never compressed.
const BATCH_HEADER_BYTES: u32 = 61;

/// The size of the batch's records before and after compression, both without the batch header.
fn compression_text(record: &RecordDetail) -> String {
    let batch = &record.batch;
    let stored = u64::from(batch.bytes.saturating_sub(BATCH_HEADER_BYTES));
    if batch.compression == "none" {
        return format!("none · {}", format::bytes(stored));
    }
    format!(
        "{} · {} → {}",
        batch.compression,
        format::bytes(batch.uncompressed_bytes),
        format::bytes(stored)
    )
}

/// A segment file's name without its leading zeros: `985.log`.
fn short_file_name(name: &str) -> String {
    let short = name.trim_start_matches('0');
    if short.starts_with('.') {
        return format!("0{short}");
    }
    short.to_owned()
}

#[cfg(test)]
mod tests {
    use klar_base::ids::{LeaderEpoch, ProducerEpoch, ProducerId};
    use klar_inspect::BatchDetail;

    use super::*;

    fn record() -> RecordDetail {
        RecordDetail {
            topic: "orders".into(),
            partition: PartitionIndex(1),
            offset: Offset(971),
            timestamp_ms: 0,
            kind: CellKind::Record,
            key: Some(b"bike-17".to_vec()),
            key_len: 7,
            value: None,
            value_len: 0,
            headers: Vec::new(),
            batch: BatchDetail {
                base_offset: Offset(968),
                last_offset: Offset(973),
                leader_epoch: LeaderEpoch(4),
                crc: 0x9c01_e7d2,
                crc_ok: true,
                compression: "lz4".into(),
                log_append_time: false,
                transactional: false,
                control: false,
                producer_id: ProducerId(4),
                producer_epoch: ProducerEpoch(0),
                base_sequence: 208,
                base_timestamp_ms: 0,
                max_timestamp_ms: 0,
                records: 6,
                bytes: 188,
                uncompressed_bytes: 412,
                segment: "00000000000000000985.log".into(),
                position: 0,
            },
            partition_by_key: Some(PartitionIndex(1)),
        }
    }

    #[test]
    fn a_record_sequence_counts_from_the_base_sequence_and_wraps() {
        let mut one = record();
        assert_eq!(producer_text(&one), "pid 4 · epoch 0 · seq 211");
        one.batch.base_sequence = i32::MAX;
        assert_eq!(producer_text(&one), "pid 4 · epoch 0 · seq 2");
        one.batch.producer_id = ProducerId::NONE;
        assert_eq!(producer_text(&one), "not idempotent");
    }

    #[test]
    fn compression_sizes_exclude_the_batch_header() {
        let mut one = record();
        assert_eq!(compression_text(&one), "lz4 · 412 B → 127 B");
        one.batch.compression = "none".into();
        assert_eq!(compression_text(&one), "none · 127 B");
    }

    #[test]
    fn a_record_outside_its_keys_partition_is_flagged() {
        let mut one = record();
        let (text, there) = describe_partitioning(&one, 3);
        assert!(there && text == "murmur2(key) mod 3 = 1");
        one.partition_by_key = Some(PartitionIndex(2));
        let (text, there) = describe_partitioning(&one, 3);
        assert!(!there && text.starts_with("murmur2(key) mod 3 = 2, but it is in partition 1"));
        one.partition_by_key = None;
        assert!(describe_partitioning(&one, 3).1);
    }

    #[test]
    fn headers_that_are_not_text_are_still_shown() {
        for (name, value, expected) in [
            (&b"trace"[..], Some(&b"9f2c"[..]), "trace=9f2c"),
            (b"trace", None, "trace (null)"),
            (b"\xff\x00", Some(b"\x01\xfe"), "0xff00=0x01fe"),
            (b"a\nb", Some(b""), "a\\nb="),
        ] {
            assert_eq!(header_text(name, value), expected);
        }
    }

    #[test]
    fn file_names_lose_leading_zeros_but_keep_one_digit() {
        assert_eq!(short_file_name("00000000000000000985.log"), "985.log");
        assert_eq!(short_file_name("00000000000000000000.log"), "0.log");
    }
}
