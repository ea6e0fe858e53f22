//! Normalizes key presses so that shortcuts work the same on every keyboard layout.
//!
//! A symbol or digit is identified by the typed character, although some layouts need Shift, AltGr or Option for it.
//! For a character that egui has no name for, egui reports the key at that position of a US keyboard. That fallback is
//! kept for digits, which French keyboards shift, and for layouts without Latin letters. Elsewhere it would turn `€`
//! into `E`.

use std::ops::Range;

use egui::os::OperatingSystem;
use egui::{Context, Event, Key, Modifiers};

/// The end of Unicode's Latin Extended-B block.
const LAST_LATIN: char = '\u{24f}';

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyPress {
    pub key: Key,
    /// The modifiers, without those that only select the character.
    pub modifiers: Modifiers,
    pub is_repeat: bool,
    /// The indices of the key's event and of its text event among this frame's events.
    pub events: Range<usize>,
}

impl KeyPress {
    /// The first press in this frame, beginning at the event with this index.
    pub fn first_from(ctx: &Context, first: usize) -> Option<KeyPress> {
        let is_windows = ctx.os() == OperatingSystem::Windows;
        ctx.input(|input| {
            (first..input.events.len()).find_map(|index| match input.events[index] {
                // Windows also cuts with Shift Delete, and egui reports only that.
                Event::Cut if is_windows && input.modifiers.shift_only() => Some(KeyPress {
                    key: Key::Delete,
                    modifiers: Modifiers::SHIFT,
                    is_repeat: false,
                    events: index..index + 1,
                }),
                _ => KeyPress::at(&input.events, index),
            })
        })
    }

    /// `None` if the event is not a key press, or types a character that no shortcut uses.
    pub fn at(events: &[Event], index: usize) -> Option<KeyPress> {
        let Event::Key {
            mut key,
            physical_key,
            mut modifiers,
            pressed: true,
            repeat,
        } = *events.get(index)?
        else {
            return None;
        };
        let text = match events.get(index + 1) {
            Some(Event::Text(text)) => Some(text.as_str()),
            _ => None,
        };
        // The 4 of a French keyboard types an apostrophe.
        if key == Key::Quote {
            key = physical_key.filter(|key| is_digit(*key)).unwrap_or(key);
        }
        if is_symbol(key) || is_digit(key) {
            // Ctrl with Alt is AltGr on Windows.
            let is_command = modifiers.command && !modifiers.alt;
            let is_alt_digit = modifiers.alt && is_digit(key);
            modifiers = match (is_command, is_alt_digit) {
                (true, _) => Modifiers::COMMAND,
                (false, true) => Modifiers::ALT,
                (false, false) => Modifiers::NONE,
            };
        }
        let is_character = is_symbol(key) || is_letter(key);
        let may_be_position = is_character && physical_key == Some(key) && !modifiers.command;
        if may_be_position && !text.is_some_and(|text| stands_for(text, key)) {
            return None;
        }
        Some(KeyPress {
            key,
            modifiers,
            is_repeat: repeat,
            events: index..index + 1 + usize::from(text.is_some()),
        })
    }

    /// Takes the press and its text out of the input, so that a field which the shortcut opens does not get them.
    pub fn consume(self, ctx: &Context) {
        ctx.input_mut(|input| drop(input.events.drain(self.events)));
    }
}

fn stands_for(text: &str, key: Key) -> bool {
    let is_other_script = |letter: char| letter.is_alphabetic() && letter > LAST_LATIN;
    Key::from_name(text) == Some(key) || text.chars().all(is_other_script)
}

fn is_letter(key: Key) -> bool {
    (Key::A..=Key::Z).contains(&key)
}

fn is_digit(key: Key) -> bool {
    (Key::Num0..=Key::Num9).contains(&key)
}

fn is_symbol(key: Key) -> bool {
    use Key::*;
    matches!(
        key,
        Comma
            | Period
            | Slash
            | Questionmark
            | Plus
            | Minus
            | OpenBracket
            | CloseBracket
            | CloseCurlyBracket
    )
}
