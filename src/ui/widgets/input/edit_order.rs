//! Keeps the order of keys that arrive in one frame.
//!
//! A panel's footer may be drawn before its fields, so within one frame its button would see their previous text. egui
//! moves the focus once in a frame, and gives all of the frame's text to one field.

use egui::{Context, Event, Key, Plugin, RawInput};

/// An egui plugin that holds back a click or `Ctrl Enter`, and all later events, if it follows an edit in its frame.
/// `Tab` and `Ctrl Enter` share their frame with no other key.
#[derive(Default)]
pub struct EditOrder {
    held: Vec<Event>,
    /// egui tests a click against the previous frame's buttons, so one frame must draw them for the edited text.
    awaits_redraw: bool,
}

impl EditOrder {
    fn schedule(&mut self, events: &mut Vec<Event>) {
        for event in events.drain(..) {
            // A held key may repeat faster than frames are drawn, and must not go on after its release.
            if !(is_lone_key(&event) && self.held.last() == Some(&event)) {
                self.held.push(event);
            }
        }
        if std::mem::take(&mut self.awaits_redraw) {
            return;
        }

        let mut from_edit = self
            .held
            .iter()
            .enumerate()
            .skip_while(|(_, event)| !is_edit(event));
        let action = from_edit.find(|(_, event)| is_action(event));
        let action = action.map(|(index, _)| index);
        let boundary = self.end_of_lone_key();
        let end = action.into_iter().chain(boundary).min();
        events.extend(self.held.drain(..end.unwrap_or(self.held.len())));
        self.awaits_redraw = action.is_some() && end == action;
    }

    /// Where the frame ends: before a key that needs a frame of its own, or after it if it comes first.
    fn end_of_lone_key(&self) -> Option<usize> {
        let is_input = |event: &Event| {
            is_edit(event)
                || matches!(
                    event,
                    Event::Key { pressed: true, .. } | Event::PointerButton { .. }
                )
        };
        let lone = self.held.iter().position(is_lone_key)?;
        if self.held[..lone].iter().any(is_input) {
            return Some(lone);
        }
        (lone + 1..self.held.len()).find(|index| is_input(&self.held[*index]))
    }
}

impl Plugin for EditOrder {
    fn debug_name(&self) -> &'static str {
        "edit order"
    }

    fn input_hook(&mut self, ctx: &Context, input: &mut RawInput) {
        self.schedule(&mut input.events);
        if !self.held.is_empty() {
            ctx.request_repaint();
        }
    }
}

fn is_edit(event: &Event) -> bool {
    match event {
        Event::Text(_) | Event::Paste(_) | Event::Cut | Event::Ime(_) => true,
        Event::Key {
            key,
            pressed: true,
            modifiers,
            ..
        } => match key {
            Key::Backspace | Key::Delete => true,
            Key::Enter => !modifiers.command,
            Key::Y | Key::Z => modifiers.command,
            _ => false,
        },
        _ => false,
    }
}

fn is_lone_key(event: &Event) -> bool {
    matches!(event, Event::Key { key, pressed: true, modifiers, .. }
        if *key == Key::Tab || *key == Key::Enter && modifiers.command)
}

fn is_action(event: &Event) -> bool {
    match event {
        Event::PointerButton { .. } => true,
        Event::Key {
            key: Key::Enter,
            pressed: true,
            modifiers,
            ..
        } => modifiers.command,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use egui::{Modifiers, PointerButton, Pos2};

    use super::*;

    #[test]
    fn an_action_waits_only_for_the_edits_before_it() {
        let send = Event::Key {
            key: Key::Enter,
            physical_key: None,
            pressed: true,
            repeat: false,
            modifiers: Modifiers::COMMAND,
        };
        let click = Event::PointerButton {
            pos: Pos2::ZERO,
            button: PointerButton::Primary,
            pressed: true,
            modifiers: Modifiers::NONE,
        };
        let text = |text: &str| Event::Text(text.into());

        for (action, expected) in [
            (send.clone(), [vec![send], vec![text("b")]]),
            (click.clone(), [vec![click, text("b")], vec![]]),
        ] {
            let mut order = EditOrder::default();
            let mut frames = [vec![text("a"), action], vec![text("b")], vec![], vec![]];
            for events in &mut frames {
                order.schedule(events);
            }
            assert_eq!(frames[..2], [vec![text("a")], vec![]]);
            assert_eq!(frames[2..], expected);
        }
    }
}
