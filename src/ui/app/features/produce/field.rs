//! A key or a value of the produce panel: a text field, or a stand-in for content that is too long for one.

use egui::{Event, Label, RichText, ScrollArea, TextEdit, Ui};
use klar_query::format;
use klar_query::record_text::preview;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, space};

use super::form::{BytesField, FieldEncoding, MAX_EDITABLE_BYTES};

/// How many characters are shown of content that is too long for the field.
const PREVIEW_CHARS: usize = 240;
/// The bytes needed for that preview, at up to four per character.
const PREVIEW_BYTES: usize = 4 * PREVIEW_CHARS;
/// Two hex digits and a space.
const HEX_CHARS_PER_BYTE: usize = 3;

fn field_id(ui: &Ui, name: &str) -> egui::Id {
    ui.make_persistent_id(("record field", name))
}

/// Gives keyboard focus to the first of these fields that accepts text. Call before they are drawn into `ui`.
pub fn focus_first(ui: &Ui, fields: [(&str, &BytesField); 2]) {
    let takes_text =
        |field: &BytesField| field.encoding != FieldEncoding::Null && field.oversized().is_none();
    if let Some((name, _)) = fields.into_iter().find(|(_, field)| takes_text(field)) {
        ui.memory_mut(|memory| memory.request_focus(field_id(ui, name)));
    }
}

/// Draws a field that is `lines` high, with the choice of how its text is encoded.
pub fn draw(ui: &mut Ui, name: &str, field: &mut BytesField, lines: usize, null_name: &str) {
    draw_encoding_choice(ui, name, field, null_name);
    if field.encoding == FieldEncoding::Null {
        return;
    }
    if field.oversized().is_some() {
        draw_long_content(ui, name, field);
        return;
    }
    let id = field_id(ui, name);
    take_long_paste(ui, id, field);
    let limit = match field.encoding {
        FieldEncoding::Hex => HEX_CHARS_PER_BYTE * MAX_EDITABLE_BYTES,
        _ => MAX_EDITABLE_BYTES,
    };
    let edit = if lines == 1 {
        TextEdit::singleline(&mut field.text)
    } else {
        TextEdit::multiline(&mut field.text).desired_rows(lines)
    };
    let edit = edit
        .id(id)
        .font(theme::mono())
        .char_limit(limit)
        .desired_width(f32::INFINITY);
    let label = format!("Record {}", name.to_lowercase());
    if lines == 1 {
        ui.add(edit).accessible_name(label);
        // Both notes are one line high, so that nothing below moves when the first letter is typed.
        if field.is_blank() {
            draw_null_or_empty_choice(ui, name, &mut field.blank_is_empty_string)
        } else {
            draw_byte_count(ui, name, field)
        }
    } else {
        let height = lines as f32 * (theme::font::MONO + space::XS) + space::S;
        ScrollArea::vertical()
            .id_salt(("record field scroll", name))
            .max_height(height)
            .min_scrolled_height(height)
            .show(ui, |ui| ui.add(edit).accessible_name(label));
    }
    if field.text.len() >= limit {
        let most = format::bytes(MAX_EDITABLE_BYTES as u64);
        widgets::small(
            ui,
            &format!("You can type up to {most} here. Paste a longer value in one piece."),
        );
    }
}

fn draw_byte_count(ui: &mut Ui, name: &str, field: &BytesField) {
    let bytes = field
        .bytes(name)
        .ok()
        .flatten()
        .map_or(0, |bytes| bytes.len());
    ui.horizontal(|ui| widgets::small(ui, &format::pluralize(bytes as u64, "byte")));
}

/// For a blank field, lets the user choose between null and an empty string.
fn draw_null_or_empty_choice(ui: &mut Ui, name: &str, empty_text: &mut bool) {
    ui.horizontal(|ui| {
        let name = name.to_lowercase();
        widgets::small(ui, &format!("Empty {name}:"));
        for (value, text) in [(false, "null"), (true, "\"\"")] {
            let chosen = *empty_text == value;
            let response = small_choice(ui, chosen, text);
            let label = format!("Empty {name} is {text}");
            response.widget_info(|| {
                egui::WidgetInfo::selected(egui::Role::RadioButton, true, chosen, &label)
            });
            if response.clicked() {
                *empty_text = value;
            }
        }
    });
}

/// A paste that exceeds the typing limit becomes the field's raw bytes, because the text field would truncate it.
fn take_long_paste(ui: &Ui, id: egui::Id, field: &mut BytesField) {
    if !ui.memory(|memory| memory.has_focus(id)) {
        return;
    }
    ui.input_mut(|input| {
        input.events.retain(|event| match event {
            Event::Paste(text) => !field.paste(text),
            _ => true,
        });
    });
}

fn draw_encoding_choice(ui: &mut Ui, name: &str, field: &mut BytesField, null_name: &str) {
    ui.horizontal(|ui| {
        widgets::heading(ui, name);
        ui.with_layout(egui::Layout::right_to_left(egui::Align::Center), |ui| {
            for (encoding, text) in [
                (FieldEncoding::Null, null_name),
                (FieldEncoding::Hex, "Hex"),
                (FieldEncoding::Text, "Text"),
            ] {
                let chosen = field.encoding == encoding;
                let response = small_choice(ui, chosen, text);
                let label = format!("{name} as {text}");
                response.widget_info(|| {
                    egui::WidgetInfo::selected(egui::Role::RadioButton, true, chosen, &label)
                });
                if response.clicked() {
                    field.encoding = encoding;
                }
            }
        });
    });
}

fn small_choice(ui: &mut Ui, chosen: bool, text: &str) -> egui::Response {
    let theme = ColorTheme::of(ui);
    let ink = if chosen { theme.accent } else { theme.muted };
    ui.add(egui::Button::new(RichText::new(text).font(theme::small()).color(ink)).frame(false))
}

/// Draws content that is too long for a text field: its size, its beginning, and a link to type something else instead.
fn draw_long_content(ui: &mut Ui, name: &str, field: &mut BytesField) {
    let Some(bytes) = field.oversized() else {
        return;
    };
    let size = bytes.len() as u64;
    let beginning = preview(
        &bytes[..bytes.len().min(PREVIEW_BYTES)],
        size,
        PREVIEW_CHARS,
    );
    widgets::card(ui, |ui| {
        ui.set_width(ui.available_width());
        ui.horizontal(|ui| {
            let text = format!("{}, sent unchanged", format::bytes(size));
            ui.label(text);
            let replace = widgets::link(ui, "Replace");
            let label = format!("Replace the record {}", name.to_lowercase());
            replace.widget_info(|| egui::WidgetInfo::labeled(egui::Role::Button, true, &label));
            if replace.clicked() {
                *field = BytesField::default();
            }
        });
        let color = ColorTheme::of(ui).muted;
        let text = RichText::new(beginning)
            .font(theme::mono_small())
            .color(color);
        ui.add(Label::new(text).wrap());
    });
}
