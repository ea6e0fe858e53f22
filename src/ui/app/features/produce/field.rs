//! Parts of the produce form: its columns, the key, and the choice of how a text becomes bytes.

use egui::{Event, RichText, TextEdit, Ui};
use klar_model::key_text;
use klar_query::format;
use klar_query::record_fields::short_text;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, space};

use super::form::{BytesField, FieldEncoding, HEX_CHARS_PER_BYTE, MAX_EDITABLE_BYTES, ProduceForm};

/// The room beside the key for its size, or for what an empty key means.
const KEY_NOTE_WIDTH: f32 = 104.0;

const MAX_NOTE_CHARS: usize = 120;

/// From this width on, the form has two columns.
const TWO_COLUMNS_WIDTH: f32 = 520.0;

/// Draws two parts of the form side by side, or one below the other in a narrow panel.
pub fn pair(
    ui: &mut Ui,
    form: &mut ProduceForm,
    left: impl FnOnce(&mut Ui, &mut ProduceForm),
    right: impl FnOnce(&mut Ui, &mut ProduceForm),
) {
    if ui.available_width() < TWO_COLUMNS_WIDTH {
        left(ui, form);
        return right(ui, form);
    }

    ui.columns(2, |columns| {
        columns[0].vertical(|ui| {
            ui.set_max_width(ui.available_width() - space::L);
            left(ui, form);
        });
        columns[1].vertical(|ui| right(ui, form));
    });
}

pub fn draw_key(ui: &mut Ui, field: &mut BytesField, takes_focus: bool) {
    draw_encoding_choice(ui, "Key", &mut field.encoding, "Null key");
    if field.encoding == FieldEncoding::Null {
        return;
    }
    if let Some(length) = field.oversized().map(<[u8]>::len) {
        ui.horizontal(|ui| {
            ui.label(format!(
                "{}, too long to edit",
                format::bytes(length as u64)
            ));
            if widgets::link(ui, "Replace").clicked() {
                *field = BytesField::default();
            }
        });
        return;
    }

    let id = egui::Id::unique("record key");
    if takes_focus {
        ui.memory_mut(|memory| memory.request_focus(id));
    }
    take_long_paste(ui, id, field);
    let limit = match field.encoding {
        FieldEncoding::Hex => HEX_CHARS_PER_BYTE * MAX_EDITABLE_BYTES,
        _ => MAX_EDITABLE_BYTES,
    };
    ui.horizontal(|ui| {
        let edit = TextEdit::singleline(&mut field.text)
            .id(id)
            .font(theme::mono())
            .char_limit(limit)
            .desired_width(ui.available_width() - KEY_NOTE_WIDTH);
        ui.add(edit).accessible_name("Record key");

        if field.is_blank() {
            draw_null_or_empty_choice(ui, &mut field.blank_is_empty_string)
        } else {
            draw_byte_count(ui, field)
        }
    });
    draw_exact_text(ui, "The key", field);
    if field.text.len() >= limit {
        let most = format::bytes(MAX_EDITABLE_BYTES as u64);
        widgets::small(
            ui,
            &format!("You can type up to {most} here. Paste a longer key in one piece."),
        );
    }
}

/// Spells out a text with characters that its field does not show, such as a space at its end.
pub fn draw_exact_text(ui: &mut Ui, name: &str, field: &BytesField) {
    let Some(text) = field.template_text().filter(|text| !text.is_empty()) else {
        return;
    };

    let exact = key_text(text, false);
    if exact != text {
        let note = format!("{name} is the text {}", short_text(&exact, MAX_NOTE_CHARS));
        let note = RichText::new(note).font(theme::mono_small());
        ui.add(egui::Label::new(note.color(ColorTheme::of(ui).warning)).wrap());
    }
}

fn draw_byte_count(ui: &mut Ui, field: &BytesField) {
    let bytes = field
        .bytes("Key")
        .ok()
        .flatten()
        .map_or(0, |bytes| bytes.len());
    ui.horizontal(|ui| widgets::small(ui, &format::pluralize(bytes as u64, "byte")));
}

/// For a blank field, lets the user choose between null and an empty string.
fn draw_null_or_empty_choice(ui: &mut Ui, empty_text: &mut bool) {
    ui.horizontal(|ui| {
        widgets::small(ui, "Empty:");
        for (value, text) in [(false, "null"), (true, "\"\"")] {
            let chosen = *empty_text == value;
            let response = small_choice(ui, chosen, text);
            let label = format!("Empty key is {text}");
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

pub fn draw_encoding_choice(ui: &mut Ui, name: &str, current: &mut FieldEncoding, null_name: &str) {
    ui.horizontal(|ui| {
        widgets::heading(ui, name);
        ui.with_layout(egui::Layout::right_to_left(egui::Align::Center), |ui| {
            for (encoding, text) in [
                (FieldEncoding::Null, null_name),
                (FieldEncoding::Hex, "Hex"),
                (FieldEncoding::Text, "Text"),
            ] {
                let chosen = *current == encoding;
                let response = small_choice(ui, chosen, text);
                let label = format!("{name} as {text}");
                response.widget_info(|| {
                    egui::WidgetInfo::selected(egui::Role::RadioButton, true, chosen, &label)
                });
                if response.clicked() {
                    *current = encoding;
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
