//! Keeps what is typed right after `Ctrl F` or `/` for the search field.
//!
//! The field has the focus only from the next frame on. Keys that arrive in the same frame as the shortcut would be
//! lost, or would go to the field that had the focus before.

use egui::{Context, Event, Id, Key, Modifiers};

const SELECT_ALL: Event = Event::Key {
    key: Key::A,
    physical_key: None,
    pressed: true,
    repeat: false,
    modifiers: Modifiers::COMMAND,
};

fn held_id() -> Id {
    Id::unique("typed ahead")
}

/// Holds back this frame's keyboard events from index `first` on. With `replaces_text`, the field's old text is selected
/// before it gets them.
pub fn hold(ctx: &Context, first: usize, replaces_text: bool) {
    let is_typed =
        |event: &mut Event| matches!(event, Event::Key { .. } | Event::Text(_) | Event::Paste(_));
    let mut held = Vec::from_iter(replaces_text.then_some(SELECT_ALL));
    ctx.input_mut(|input| held.extend(input.events.extract_if(first.., is_typed)));

    ctx.data_mut(|data| data.insert_temp(held_id(), held));
    ctx.request_repaint();
}

/// Puts the held events before this frame's own. Call before anything reads the keyboard.
pub fn deliver(ctx: &Context) {
    if let Some(mut held) = ctx.data_mut(|data| data.remove_temp::<Vec<Event>>(held_id())) {
        super::line_paste::trim_pastes(ctx, &mut held);
        ctx.input_mut(|input| drop(input.events.splice(..0, held)));
    }
}
