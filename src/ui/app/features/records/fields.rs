//! The contents of the inspected record: its value as fields, JSON, text or bytes, its key, and its headers.
//!
//! Rows and lines are prepared once for a record, and only the visible ones are laid out. Long values are shown in parts.

use std::collections::BTreeSet;
use std::sync::Arc;

use egui::text::{LayoutJob, TextFormat};
use egui::{CornerRadius, Frame, Id, Label, Margin, RichText, Ui};
use klar_decode::{RecordDecoder, RecordInput, SchemaNeeded};
use klar_model::{
    DecodedPart, FieldTree, FieldTreeLimit, FieldValue, FocusedRecordFields, RecordDetail,
    RecordFocus, RecordPart,
};
use klar_query::format;
use klar_query::record_fields::{
    json_lines, short_text, style_of, subject_text, tree_rows, value_text,
};
use klar_query::record_text::{
    PAGE_BYTES, SyntaxStyle, WrappedText, format_text, hex_bytes_per_row, hex_row, hex_row_count,
    preview,
};
use klar_widgets::field_row::{FieldRow, field_row, syntax_color};
use klar_widgets::theme::records::{MONO_CHAR, TEXT_LINE, TREE_ROW};
use klar_widgets::theme::{self, ColorTheme, radius, size, space};
use klar_widgets::{self as widgets, ScrollingRows};

use super::field_menu::{self, FieldMenuTarget};
use crate::context::ViewContext;
use crate::context::state::ValueFormat;

/// The most characters of a name or value in a row, which its tooltip shows.
const MAX_ROW_CHARS: usize = 400;
/// The most fields whose folding is remembered.
const MAX_TOGGLED_FIELDS: usize = 1_024;

/// A record with its decoded key and value.
#[derive(Clone, Copy)]
pub struct InspectedRecord<'a> {
    pub detail: &'a RecordDetail,
    pub fields: &'a Arc<FocusedRecordFields>,
}

/// Builds a value, or returns the one of the last frame if its key is the same.
fn cached<K, V>(ui: &Ui, id: Id, key: K, build: impl FnOnce() -> V) -> Arc<V>
where
    K: PartialEq + Clone + Send + Sync + 'static,
    V: Send + Sync + 'static,
{
    let kept = ui.data(|data| data.get_temp::<(K, Arc<V>)>(id));
    let kept = kept.filter(|(was, _)| *was == key);
    let value = kept.map_or_else(|| Arc::new(build()), |(_, value)| value);
    // An equal key is replaced too, so that the next comparison can stop at its address.
    ui.data_mut(|data| data.insert_temp(id, (key, Arc::clone(&value))));
    value
}

/// The record's decoded key and value; `None` until the cluster has them.
pub fn decoded(
    ui: &Ui,
    view: &ViewContext<'_>,
    record: &RecordDetail,
) -> Option<Arc<FocusedRecordFields>> {
    let place = (record.partition, record.offset);
    let reported = view.snapshot.record_fields.clone();
    let reported =
        reported.filter(|one| one.topic == record.topic && (one.partition, one.offset) == place);
    if reported.is_some() || view.present.is_none() {
        return reported;
    }
    // A recording may lack the fields, and has no registry to ask.
    let formats = view.state.topic_formats(view.snapshot, &record.topic);
    let key = (
        record.topic.clone(),
        place,
        record.batch.crc,
        formats.clone(),
    );
    Some(cached(ui, Id::unique("recorded fields"), key, || {
        let mut decoder = RecordDecoder::new(&record.topic, formats);

        // One key says too little about its format, so the topic's other recorded keys decide.
        let lanes = view
            .snapshot
            .lanes
            .iter()
            .filter(|lane| *lane.topic == *record.topic);
        for preview in lanes.flat_map(|lane| &lane.previews) {
            if preview.key_len > 0 && preview.key.len() == preview.key_len as usize {
                decoder.key_sample().add_if_new(&preview.key);
            }
        }

        let decoded = loop {
            match decoder.decode(&RecordInput::from_detail(record), FieldTreeLimit::DETAIL) {
                Ok(decoded) => break decoded,
                Err(SchemaNeeded(query)) => {
                    decoder.provide(query, Err("the recording does not have its schema".into()));
                }
            }
        };
        FocusedRecordFields {
            topic: record.topic.clone(),
            partition: record.partition,
            offset: record.offset,
            record: decoded,
        }
    }))
}

/// Draws the format, the schema and the size of a key or value: `Avro · orders-value v3 · id 7 · 96 B`.
fn draw_format_line(ui: &mut Ui, view: &mut ViewContext<'_>, decoded: &DecodedPart, bytes: u64) {
    ui.horizontal_wrapped(|ui| {
        ui.spacing_mut().item_spacing = egui::vec2(space::XS, 0.0);
        ui.spacing_mut().interact_size.y = size::LINK_ROW;
        widgets::muted(ui, &format!("{} ·", decoded.format.label()));
        if let Some((text, (subject, version))) =
            subject_text(decoded).zip(decoded.subject.as_ref())
        {
            let text = short_text(&text, MAX_ROW_CHARS);
            // The records of a deleted subject can still be decoded, but it has no page.
            let registry = view.snapshot.registry.as_ref();
            if registry.is_none_or(|registry| registry.subject(subject).is_none()) {
                widgets::muted(ui, &text);
            } else if widgets::name_link(ui, &text).clicked() {
                view.state.open_subject(subject, Some(*version));
            }
            widgets::muted(ui, "·");
        }
        if let Some(id) = decoded.schema_id {
            widgets::muted(ui, &format!("id {id} ·"));
        }
        widgets::muted(ui, &format::bytes(bytes));
    });
    if let Err(why) = &decoded.fields {
        let why = short_text(why.trim_end_matches('.'), MAX_ROW_CHARS);
        let text = RichText::new(format!("Cannot decode: {why}."));
        ui.add(Label::new(text.color(ColorTheme::of(ui).warning)).wrap());
    }
}

/// The ways in which a value can be shown, the default first.
fn value_formats(decoded: &DecodedPart) -> &'static [(ValueFormat, &'static str)] {
    use ValueFormat::{Fields, Hex, Json, Text};
    let root = decoded.fields.as_ref().ok();
    match root.and_then(|tree| Some(&tree.nodes.first()?.value)) {
        None | Some(FieldValue::Bytes(_)) => &[(Hex, "Bytes"), (Text, "Text")],
        // Text is the ordinary way to show this value, so choosing it must not affect undecodable ones.
        Some(FieldValue::Text(_)) => &[(Fields, "Text"), (Hex, "Bytes")],
        Some(_) => &[(Fields, "Fields"), (Json, "JSON"), (Hex, "Bytes")],
    }
}

pub fn draw_value(ui: &mut Ui, view: &mut ViewContext<'_>, record: InspectedRecord<'_>) {
    let (Some(decoded), Some(bytes)) = (&record.fields.record.value, &record.detail.value) else {
        return;
    };
    draw_format_line(ui, view, decoded, record.detail.value_len);
    let (offered, preferred) = (value_formats(decoded), view.state.preferences.body);
    let is_offered = offered.iter().any(|(form, _)| *form == preferred);
    let mut form = if is_offered { preferred } else { offered[0].0 };
    if widgets::choices(ui, &mut form, offered) {
        view.state.preferences.body = form;
    }
    let detail = record.detail;
    let pages_id = Id::unique("pages of the inspected value");
    let place = RecordFocus {
        topic: detail.topic.clone(),
        partition: detail.partition,
        offset: detail.offset,
    };
    let kept = ui.data(|data| data.get_temp::<(RecordFocus, usize)>(pages_id));
    let kept = kept.filter(|(was, _)| *was == place);
    let max_bytes = kept.map_or(PAGE_BYTES, |(_, max_bytes)| max_bytes);
    let tree = decoded.fields.as_ref().ok();
    let has_more = value_card(ui, |ui| {
        draw_value_as(ui, view, record, tree, form, max_bytes)
    });
    let is_raw = matches!(form, ValueFormat::Hex | ValueFormat::Text);
    let is_cut = (bytes.len() as u64) < detail.value_len
        || !is_raw && tree.is_some_and(|tree| tree.truncated);
    if has_more && widgets::button(ui, "Show more").clicked() {
        ui.data_mut(|data| data.insert_temp(pages_id, (place, max_bytes + PAGE_BYTES)));
    } else if !has_more && is_cut {
        widgets::small_wrapped(
            ui,
            "This is only the beginning. An export has the whole value.",
        );
    }
}

/// Draws about `max_bytes` of the value. Returns true if there is more.
fn draw_value_as(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    record: InspectedRecord<'_>,
    tree: Option<&FieldTree>,
    form: ValueFormat,
    max_bytes: usize,
) -> bool {
    let bytes = record.detail.value.as_deref().unwrap_or_default();
    let shown = &bytes[..bytes.len().min(max_bytes)];
    let root = tree.and_then(|tree| Some(&tree.nodes.first()?.value));
    match (form, tree, root) {
        (ValueFormat::Hex, ..) => {
            draw_hex(ui, shown);
            shown.len() < bytes.len()
        }
        (ValueFormat::Fields, _, Some(FieldValue::Text(text))) => {
            let start = &text.as_bytes()[..text.floor_char_boundary(max_bytes)];
            draw_lines(ui, record, (form, max_bytes), |columns| {
                (format_text(start, columns), start.len() == text.len())
            })
        }
        (ValueFormat::Fields, Some(tree), _) => {
            draw_tree(ui, view, record, RecordPart::Value, tree);
            false
        }
        (ValueFormat::Json, Some(tree), _) => {
            draw_lines(ui, record, (form, max_bytes), |columns| {
                json_lines(tree, columns, max_bytes)
            })
        }
        _ => draw_lines(ui, record, (form, max_bytes), |columns| {
            (format_text(shown, columns), shown.len() == bytes.len())
        }),
    }
}

pub fn draw_key(ui: &mut Ui, view: &mut ViewContext<'_>, record: InspectedRecord<'_>) {
    widgets::heading(ui, "Key");
    let (Some(decoded), Some(bytes)) = (&record.fields.record.key, &record.detail.key) else {
        widgets::muted(ui, "null");
        return;
    };
    let tree = decoded.fields.as_ref().ok();
    // The type of a single value stands beside it.
    if decoded.schema_id.is_some() || tree.is_none_or(|tree| tree.nodes.len() > 1) {
        draw_format_line(ui, view, decoded, record.detail.key_len);
    }
    match tree {
        Some(tree) => draw_tree(ui, view, record, RecordPart::Key, tree),
        None => _ = widgets::mono(ui, &preview(bytes, record.detail.key_len, MAX_ROW_CHARS)),
    }
}

pub fn draw_headers(ui: &mut Ui, view: &mut ViewContext<'_>, record: &RecordDetail) {
    widgets::heading(ui, "Headers");
    let (id, mut target) = (Id::unique("headers of the inspected record"), None);
    let text = |bytes: &[u8]| preview(bytes, bytes.len() as u64, MAX_ROW_CHARS);
    scrolling_rows(ui, id, TREE_ROW, record.headers.len(), |ui, index| {
        let (name, value) = &record.headers[index];
        let (shown, style) = match value {
            Some(value) => (text(value), SyntaxStyle::Plain),
            None => ("null".to_owned(), SyntaxStyle::Punctuation),
        };
        let row = FieldRow {
            name: &text(name),
            value: &shown,
            style,
            ..FieldRow::default()
        };
        if field_row(ui, &row).secondary_clicked() {
            target = Some(FieldMenuTarget::header(
                &record.topic,
                name,
                value.as_deref(),
            ));
        }
    });
    field_menu::draw(ui, view, id.with("menu"), target);
}

fn value_card<R>(ui: &mut Ui, content: impl FnOnce(&mut Ui) -> R) -> R {
    let theme = ColorTheme::of(ui);
    let frame = Frame::new()
        .fill(theme.card)
        .stroke(theme.hairline())
        .corner_radius(CornerRadius::same(radius::CARD))
        .inner_margin(Margin::symmetric(space::XS as i8, space::S as i8));
    let card = frame.show(ui, |ui| {
        ui.set_width(ui.available_width());
        content(ui)
    });
    card.inner
}

/// Draws the visible ones of `count` rows, which scroll if there are many.
fn scrolling_rows(
    ui: &mut Ui,
    id: Id,
    row_height: f32,
    count: usize,
    draw_row: impl FnMut(&mut Ui, usize),
) {
    let height = (count as f32 * row_height).clamp(row_height, size::BODY_MAX);
    let rows = ScrollingRows {
        id,
        row_height,
        count,
        height,
        reveal: None,
    };
    rows.show(ui, draw_row);
}

fn draw_tree(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    record: InspectedRecord<'_>,
    part: RecordPart,
    tree: &FieldTree,
) {
    let id = Id::unique(("tree of the inspected record", part));
    let toggled = ui.data(|data| data.get_temp::<Arc<BTreeSet<u64>>>(id));
    let mut toggled = toggled.unwrap_or_default();
    let key = (Arc::clone(record.fields), Arc::clone(&toggled));
    let rows = cached(ui, id, key, || tree_rows(tree, &toggled));
    let (mut target, mut clicked) = (None, None);
    scrolling_rows(ui, id, TREE_ROW, rows.len(), |ui, at| {
        let (row, node) = (rows[at], &tree.nodes[rows[at].index]);
        let name = match row.position {
            Some(position) => format!("[{position}]"),
            None => short_text(&node.name, MAX_ROW_CHARS),
        };
        let value = match (&node.value, value_text(&node.value, MAX_ROW_CHARS)) {
            (FieldValue::Object { .. }, _) if row.is_unfolded == Some(true) => String::new(),
            (FieldValue::Text(_), text) => format!("\"{text}\""),
            (_, text) => text,
        };
        let shown = FieldRow {
            depth: row.depth,
            is_unfolded: row.is_unfolded,
            name: &name,
            value: &value,
            style: style_of(&node.value),
            type_name: &short_text(&node.type_name, MAX_ROW_CHARS),
            ..FieldRow::default()
        };
        let response = field_row(ui, &shown);
        if response.secondary_clicked() {
            let (topic, limit) = (&record.detail.topic, FieldTreeLimit::DETAIL);
            target = Some(FieldMenuTarget::field(topic, part, tree, row.index, limit));
        } else if response.clicked() && row.is_unfolded.is_some() {
            clicked = Some(row.path_hash);
        }
    });
    if let Some(path_hash) = clicked {
        let paths = Arc::make_mut(&mut toggled);
        if paths.len() >= MAX_TOGGLED_FIELDS {
            paths.pop_first();
        }
        if !paths.remove(&path_hash) {
            paths.insert(path_hash);
        }
        ui.data_mut(|data| data.insert_temp(id, toggled));
    }
    field_menu::draw(ui, view, id.with("menu"), target);
}

/// Draws the lines that `build` makes for a number of columns. Returns true if they are only the first part.
fn draw_lines(
    ui: &mut Ui,
    record: InspectedRecord<'_>,
    form_and_bytes: (ValueFormat, usize),
    build: impl FnOnce(usize) -> (WrappedText, bool),
) -> bool {
    let (id, theme) = (
        Id::unique("lines of the inspected value"),
        ColorTheme::of(ui),
    );
    let columns = ((ui.available_width() - space::S) / MONO_CHAR) as usize;
    // Undecodable values have equal fields, and a recreated topic has other bytes at the same offset.
    let crc = record.detail.batch.crc;
    let key = (Arc::clone(record.fields), crc, form_and_bytes, columns);
    let built = cached(ui, id, key, || build(columns));
    let (lines, is_whole) = &*built;
    scrolling_rows(ui, id, TEXT_LINE, lines.len(), |ui, index| {
        let mut job = LayoutJob::default();
        for (text, style) in lines.line(index) {
            let format = TextFormat::simple(theme::mono(), syntax_color(theme, style));
            job.append(text, 0.0, format);
        }
        draw_line(ui, job, space::XS);
    });
    !is_whole
}

fn draw_hex(ui: &mut Ui, bytes: &[u8]) {
    let (id, theme) = (
        Id::unique("bytes of the inspected value"),
        ColorTheme::of(ui),
    );
    // Without a margin, eight bytes just fit into an inspector of the default width.
    let columns = ui.available_width() / theme::lane::MONO_CHAR;
    let bytes_per_row = hex_bytes_per_row(columns as usize);
    let count = hex_row_count(bytes.len(), bytes_per_row);
    scrolling_rows(ui, id, TEXT_LINE, count, |ui, index| {
        let row = hex_row(bytes, index, bytes_per_row);
        let mut job = LayoutJob::default();
        for (text, color) in [
            (row.position.as_str(), theme.muted),
            (" ", theme.muted),
            (row.digits.as_str(), theme.text),
            (" ", theme.muted),
            (row.text.as_str(), theme.accent),
        ] {
            job.append(text, 0.0, TextFormat::simple(theme::mono_small(), color));
        }
        draw_line(ui, job, 0.0);
    });
}

fn draw_line(ui: &mut Ui, job: LayoutJob, margin: f32) {
    let line = egui::vec2(ui.available_width(), TEXT_LINE);
    let layout = egui::Layout::left_to_right(egui::Align::Center);
    ui.allocate_ui_with_layout(line, layout, |ui| {
        ui.set_height(TEXT_LINE);
        ui.add_space(margin);
        ui.add(Label::new(job).selectable(true).extend());
    });
}
