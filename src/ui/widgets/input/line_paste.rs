//! Removes the line ends around text that is pasted into a field of one line.
//!
//! Terminals and spreadsheets copy them along, and egui would turn each into a space.

use egui::{Context, Event, Id, Plugin, RawInput, TextEdit};

/// An egui plugin, so that it covers every field.
pub struct LinePaste;

impl Plugin for LinePaste {
    fn debug_name(&self) -> &'static str {
        "line paste"
    }

    fn input_hook(&mut self, ctx: &Context, input: &mut RawInput) {
        trim_pastes(ctx, &mut input.events);
    }
}

/// Exempts a field of several lines.
pub fn keep_line_ends(ctx: &Context, field: Id) {
    ctx.data_mut(|data| data.insert_temp(field, MultilineField));
}

#[derive(Clone)]
struct MultilineField;

pub(super) fn is_single_line(ctx: &Context, field: Id) -> bool {
    let multiline = ctx.data(|data| data.get_temp::<MultilineField>(field));
    TextEdit::load_state(ctx, field).is_some() && multiline.is_none()
}

pub(super) fn trim_pastes(ctx: &Context, events: &mut [Event]) {
    let focused = || ctx.memory(|memory| memory.focused());
    let is_line = |field: Id| is_single_line(ctx, field);

    for event in events {
        let text = match event {
            Event::Paste(text) if focused().is_some_and(is_line) => text,
            // This one goes to the field under the pointer, which has one line unless it is a schema.
            Event::MiddleClickPaste { text, .. } => text,
            _ => continue,
        };
        *text = text.trim_matches(['\r', '\n']).to_owned();
    }
}
