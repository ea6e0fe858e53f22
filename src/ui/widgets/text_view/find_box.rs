//! The box that finds text in the view.
//!
//! `Enter` goes to the next match. `Esc`, and in an editor also `Enter`, moves the focus to the selected match.

use egui::{
    Align, Align2, Button, Event, Id, Key, Layout, Margin, RichText, TextEdit, Ui, UiBuilder, vec2,
};

use super::keys::CAPTURED_KEYS;
use super::{FocusRequest, TextView};
use crate::status_line::with_accessible_name;
use crate::text_document::TextMatches;
use crate::theme::{self, ColorTheme, size, space};

const NAME: &str = "Find in text";
const MAX_FIND_CHARS: usize = 1_024;
/// The room for the count and the arrows.
const COUNT_WIDTH: i8 = 120;

impl TextView {
    pub fn find_text(&self) -> &str {
        &self.find_text
    }

    /// Whether a find box that appears only on demand is needed.
    pub fn is_finding(&self) -> bool {
        let is_requested = self.focus_request == Some(FocusRequest::FindBox);
        is_requested || self.find_has_focus || !self.find_text.is_empty()
    }

    /// Empties the find box, and leaves the selection as it is.
    pub fn stop_finding(&mut self) {
        self.find_text.clear();
        (self.has_stale_matches, self.find_has_focus) = (true, false);
    }

    /// Fills the find box and goes to the first match.
    pub fn set_find(&mut self, text: &str) {
        self.find_text = text.chars().take(MAX_FIND_CHARS).collect();
        self.select_first_match();
    }

    pub fn next_match(&mut self, forward: bool) {
        let selection = self.selection();
        let from = if forward {
            selection.end
        } else {
            selection.start
        };
        self.select_match(from, forward);
    }

    pub(super) fn update_matches(&mut self) {
        if std::mem::take(&mut self.has_stale_matches) {
            self.matches = TextMatches::find(self.text(), &self.find_text);
        }
    }

    fn select_first_match(&mut self) {
        // The match of a shorter text must not stay selected, where typing would replace it.
        self.anchor = self.caret;
        self.has_stale_matches = true;
        self.select_match(0, true);
    }

    fn select_match(&mut self, from: usize, forward: bool) {
        self.update_matches();
        if let Some(found) = self.matches.next(from, forward) {
            self.reveal_range(found);
        }
    }

    /// Draws the find box. Call this before [`TextView::show`].
    pub fn find_box(&mut self, ui: &mut Ui, width: f32) {
        let is_editing = self.history.is_some();
        let id = Id::unique((NAME, is_editing));
        let has_focus = ui.memory(|memory| memory.has_focus(id));
        let leaves = |event: &Event| match event {
            Event::Key {
                key,
                pressed: true,
                modifiers,
                ..
            } if has_focus && modifiers.is_none() => {
                *key == Key::Escape || (*key == Key::Enter && is_editing)
            }
            _ => false,
        };
        // What is typed after the key that leaves the box belongs to the text, even within one frame.
        let later_events = ui.input_mut(|input| {
            let at = input.events.iter().position(leaves)?;
            Some(input.events.split_off(at).split_off(1))
        });

        self.draw_find_field(ui, id, width);

        let modifiers = ui.input(|input| input.modifiers);
        if let Some(events) = later_events {
            ui.input_mut(|input| input.events = events);
            self.select_match(self.selection().start, true);
            self.focus_request = Some(FocusRequest::TextAfterFind);
        } else if has_focus && !modifiers.command {
            for _ in 0..ui.input_mut(|input| input.count_and_consume_key(modifiers, Key::Enter)) {
                self.next_match(!modifiers.shift);
            }
        }

        if self.take_focus_request(FocusRequest::FindBox) {
            ui.memory_mut(|memory| memory.request_focus(id));
            ui.request_repaint();
        }
        self.find_has_focus = ui.memory(|memory| memory.has_focus(id));
    }

    fn draw_find_field(&mut self, ui: &mut Ui, id: Id, width: f32) {
        let muted = ColorTheme::of(ui).muted;
        let mut margin = Margin::symmetric(space::S as i8, space::XS as i8);
        if !self.find_text.is_empty() {
            margin.right = COUNT_WIDTH;
        }
        let field = TextEdit::singleline(&mut self.find_text)
            .id(id)
            .char_limit(MAX_FIND_CHARS)
            .font(theme::mono())
            .hint_text(RichText::new(NAME).font(theme::body()).color(muted))
            .event_filter(CAPTURED_KEYS)
            .return_key(None)
            .align(Align2::LEFT_CENTER)
            .margin(margin);
        let field = ui
            .add_sized(vec2(width, size::CONTROL), field)
            .accessible_name(NAME);
        if field.changed() {
            self.select_first_match();
        }

        let inside = UiBuilder::new().max_rect(field.rect.shrink2(vec2(space::XS, 0.0)));
        let ui = &mut ui.new_child(inside.layout(Layout::right_to_left(Align::Center)));
        if self.find_text.is_empty() {
            return;
        }
        ui.spacing_mut().item_spacing.x = space::XS;
        for (sign, name, forward) in [("↓", "Next match", true), ("↑", "Previous match", false)]
        {
            // The arrows are no Tab stops, since `Enter` and `F3` do the same.
            let arrow = Button::new(RichText::new(sign).color(muted)).sense(egui::Sense::CLICK);
            let arrow = ui.add(arrow.frame(false).min_size(vec2(space::L, size::CONTROL)));
            if with_accessible_name(arrow, name).clicked() {
                self.next_match(forward);
            }
        }
        self.update_matches();
        crate::small(ui, &self.matches.summary(&self.selection()));
    }
}
