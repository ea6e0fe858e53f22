//! Edits a document, and finds the places that a caret moves to.
//!
//! The history keeps only what each edit replaced. egui's `Undoer` would copy and compare the whole text.

use std::collections::VecDeque;
use std::ops::Range;

use super::TextDocument;
use crate::json_format::INDENT;

pub(super) const MAX_UNDO_STEPS: usize = 500;
/// The latest step is kept even if it is larger.
const MAX_UNDO_BYTES: usize = 32 << 20;

#[derive(Debug, Clone)]
struct TextReplacement {
    range: Range<usize>,
    text: String,
}

#[derive(Debug, Clone, Default)]
pub struct EditHistory {
    undo: VecDeque<TextReplacement>,
    redo: VecDeque<TextReplacement>,
    is_in_word: bool,
}

impl EditHistory {
    /// Replaces a range. The letters of a typed word are one step.
    pub fn replace(&mut self, document: &mut TextDocument, range: Range<usize>, text: &str) {
        let is_letter = text.parse().is_ok_and(is_word_char);
        let continues = std::mem::replace(&mut self.is_in_word, is_letter) && is_letter;
        let inverse = document.replace(range.clone(), text);
        self.redo.clear();
        match self.undo.back_mut() {
            Some(last) if continues && range == (last.range.end..last.range.end) => {
                last.range.end = inverse.range.end;
            }
            _ => self.undo.push_back(inverse),
        }

        let mut bytes = 0;
        let kept = self.undo.iter().rev().take_while(|step| {
            bytes += step.text.len();
            bytes <= MAX_UNDO_BYTES
        });
        let kept = kept.count().clamp(1, MAX_UNDO_STEPS);
        self.undo.drain(..self.undo.len() - kept);
    }

    /// Undoes a step, or with `forward` redoes one. Returns the end of the restored text.
    pub fn step(&mut self, document: &mut TextDocument, forward: bool) -> Option<usize> {
        let (from, to) = if forward {
            (&mut self.redo, &mut self.undo)
        } else {
            (&mut self.undo, &mut self.redo)
        };
        let step = from.pop_back()?;
        to.push_back(document.replace(step.range.clone(), &step.text));
        self.is_in_word = false;
        Some(step.range.start + step.text.len())
    }
}

impl TextDocument {
    /// The text exactly as given, without folds. It has JSON's colours if it starts like JSON.
    pub fn editable(text: String) -> TextDocument {
        TextDocument {
            is_json: text.trim_ascii_start().starts_with(['{', '[']),
            ..TextDocument::plain(text)
        }
    }

    /// Returns the replacement that reverts this one.
    fn replace(&mut self, range: Range<usize>, text: &str) -> TextReplacement {
        let inverse = TextReplacement {
            range: range.start..range.start + text.len(),
            text: self.text[range.clone()].to_owned(),
        };
        self.text.replace_range(range, text);
        *self = TextDocument::editable(std::mem::take(&mut self.text));
        inverse
    }

    /// What `Enter` inserts: a line break with this line's indentation, and one level more after an opening bracket.
    pub fn line_break_at(&self, offset: usize) -> String {
        let before = &self.text[self.line_range(self.line_at(offset)).start..offset];
        let indent = &before[..before.len() - before.trim_ascii_start().len()];
        let opens = self.is_json && before.ends_with(['{', '[']);
        format!("\n{indent}{}", if opens { INDENT } else { "" })
    }

    /// The offset one character further. CR LF counts as one.
    pub fn next_char(&self, offset: usize, forward: bool) -> usize {
        let (before, after) = self.text.split_at(offset);
        if forward {
            let step = 1 + usize::from(after.starts_with("\r\n"));
            self.text.ceil_char_boundary(offset + step)
        } else {
            let step = 1 + usize::from(before.ends_with("\r\n"));
            self.text.floor_char_boundary(offset.saturating_sub(step))
        }
    }

    /// The far end of the next word, or of the next run of punctuation.
    pub fn next_word(&self, offset: usize, forward: bool) -> usize {
        let is_sign = |letter: char| !is_word_char(letter) && !letter.is_whitespace();
        if forward {
            let rest = self.text[offset..].trim_start();
            let after_word = rest.trim_start_matches(is_word_char).len();
            self.text.len() - after_word.min(rest.trim_start_matches(is_sign).len())
        } else {
            let rest = self.text[..offset].trim_end();
            let before_word = rest.trim_end_matches(is_word_char).len();
            before_word.min(rest.trim_end_matches(is_sign).len())
        }
    }

    pub fn word_at(&self, offset: usize) -> Range<usize> {
        let (before, after) = self.text.split_at(offset);
        let end = self.text.len() - after.trim_start_matches(is_word_char).len();
        before.trim_end_matches(is_word_char).len()..end
    }
}

fn is_word_char(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}
