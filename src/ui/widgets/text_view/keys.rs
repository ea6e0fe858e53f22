//! What the keyboard, the clipboard and an input method do in the text view.
//!
//! The view takes the events that it handles out of the input. `Tab` and `Ctrl Enter` are never among them.

use std::sync::Arc;

use egui::{Event, EventFilter, FocusDirection, Id, ImeEvent, Key, Modifiers, Ui};

use super::TextView;
use super::row::{ROW_HEIGHT, ShapedRow};

/// `Esc` is captured so that it leaves the field without also closing the panel around it.
pub(super) const CAPTURED_KEYS: EventFilter = EventFilter {
    tab: false,
    escape: true,
    horizontal_arrows: true,
    vertical_arrows: true,
};

impl TextView {
    pub(super) fn handle_events(&mut self, ui: &Ui, id: Id, page_rows: isize) {
        let mut events = ui.input_mut(|input| std::mem::take(&mut input.events));
        events.retain(|event| {
            let has_focus = ui.memory(|memory| memory.has_focus(id));
            let Event::Key {
                key,
                modifiers,
                pressed: true,
                ..
            } = *event
            else {
                return !(has_focus && self.handle_text(ui, event));
            };
            let is_handled = self.handle_jump(ui, key, modifiers, page_rows)
                || has_focus
                    && (!self.composition.is_empty()
                        || self.handle_movement(ui, key, modifiers, page_rows)
                        || self.handle_command(ui, id, key, modifiers));
            !is_handled
        });
        ui.input_mut(|input| input.events = events);
    }

    fn handle_text(&mut self, ui: &Ui, event: &Event) -> bool {
        match event {
            Event::Copy | Event::Cut if self.has_selection() => {
                ui.ctx()
                    .copy_text(self.document.copied_text(self.selection()));
                if *event == Event::Cut {
                    self.replace(self.selection(), "");
                }
            }
            Event::Text(text) | Event::Paste(text) | Event::Ime(ImeEvent::Commit(text)) => {
                self.composition.clear();
                if !text.is_empty() {
                    self.replace(self.selection(), text);
                }
            }
            Event::Ime(ImeEvent::Preedit { text, .. }) => self.composition.clone_from(text),
            _ => return false,
        }
        true
    }

    /// Handles the keys that also work without the focus.
    fn handle_jump(&mut self, ui: &Ui, key: Key, modifiers: Modifiers, page_rows: isize) -> bool {
        let is_free =
            !ui.ctx().text_edit_focused() && ui.memory(|memory| memory.top_modal_layer().is_none());
        let is_arrow = matches!(key, Key::ArrowUp | Key::ArrowDown);
        let scrolls = self.history.is_none() && (modifiers.alt || is_free && !is_arrow);

        match (key, rows_moved_by(key, page_rows)) {
            (Key::F3, _) => self.next_match(!modifiers.shift),
            (Key::F7, _) => self.next_change(!modifiers.shift),
            (Key::Home, _) if scrolls => self.scroll = 0.0,
            (Key::End, _) if scrolls => self.scroll = f32::MAX,
            (_, Some(rows)) if scrolls => self.scroll += rows as f32 * ROW_HEIGHT,
            _ => return false,
        }
        true
    }

    fn handle_movement(
        &mut self,
        ui: &Ui,
        key: Key,
        modifiers: Modifiers,
        page_rows: isize,
    ) -> bool {
        if let Some(target) = self.caret_target(key, modifiers) {
            self.move_caret(target, modifiers.shift);
            self.layout.unfold_to(self.caret_line());
        } else if let Some(rows) = rows_moved_by(key, page_rows) {
            self.move_by_rows(ui, rows, modifiers.shift);
        } else {
            return false;
        }

        // egui applies `CAPTURED_KEYS` only from the second frame with the focus.
        ui.memory_mut(|memory| memory.move_focus(FocusDirection::None));
        true
    }

    fn caret_target(&self, key: Key, modifiers: Modifiers) -> Option<usize> {
        let (key, is_whole_text) = match key {
            Key::ArrowLeft if modifiers.mac_cmd => (Key::Home, false),
            Key::ArrowRight if modifiers.mac_cmd => (Key::End, false),
            Key::ArrowUp if modifiers.mac_cmd => (Key::Home, true),
            Key::ArrowDown if modifiers.mac_cmd => (Key::End, true),
            _ => (key, modifiers.command),
        };
        let line = self.document.line_range(self.caret_line());
        let after_indent = line.end - self.text()[line.clone()].trim_ascii_start().len();
        let collapses = self.has_selection() && modifiers.is_none();

        Some(match key {
            Key::Home if is_whole_text => 0,
            Key::End if is_whole_text => self.text().len(),
            Key::Home if self.caret == after_indent => line.start,
            Key::Home => after_indent,
            Key::End => line.end,
            Key::ArrowLeft if collapses => self.selection().start,
            Key::ArrowRight if collapses => self.selection().end,
            Key::ArrowLeft | Key::ArrowRight => self.next_stop(modifiers, key == Key::ArrowRight),
            _ => return None,
        })
    }

    fn next_stop(&self, modifiers: Modifiers, forward: bool) -> usize {
        if modifiers.command || modifiers.ctrl || modifiers.alt {
            self.document.next_word(self.caret, forward)
        } else {
            self.document.next_char(self.caret, forward)
        }
    }

    fn move_by_rows(&mut self, ui: &Ui, rows: isize, selects: bool) {
        self.layout.wrap(&self.document, self.columns);
        let from = self.layout.row_at(self.caret);
        let to = from
            .saturating_add_signed(rows)
            .min(self.layout.rows().len() - 1);
        let [from, to] =
            [from, to].map(|row| ShapedRow::new(ui, &self.document, &self.layout, row));

        let x = self.goal_x.unwrap_or_else(|| from.x_of(self.caret));
        self.move_caret(to.offset_at(x).min(to.last_caret_offset), selects);
        self.goal_x = Some(x);
        if rows.abs() > 1 {
            self.scroll += rows as f32 * ROW_HEIGHT;
        }
    }

    fn handle_command(&mut self, ui: &Ui, id: Id, key: Key, modifiers: Modifiers) -> bool {
        // Ctrl with Alt is AltGr on Windows.
        let is_command = modifiers.command && !modifiers.alt;
        match (key, &mut self.history) {
            (Key::Escape, _) => ui.memory_mut(|memory| memory.surrender_focus(id)),
            (Key::A, _) if is_command => (self.anchor, self.caret) = (0, self.text().len()),
            (Key::Enter, _) if modifiers.command => return false,
            (Key::Enter, None) if modifiers.shift => self.fold_all(!self.layout.has_folded_lines()),
            (Key::Enter | Key::Space, None) => {
                self.layout.wrap(&self.document, self.columns);
                let row = &self.layout.rows()[self.layout.row_at(self.caret)];
                self.layout
                    .toggle_fold(&self.document, self.document.line_at(row.start));
            }
            (Key::Enter, Some(_)) => {
                let line_break = self.document.line_break_at(self.selection().start);
                self.replace(self.selection(), &line_break);
            }
            (Key::Backspace | Key::Delete, Some(_)) => {
                if !self.has_selection() {
                    self.anchor = self.next_stop(modifiers, key == Key::Delete);
                }
                self.replace(self.selection(), "");
            }
            (Key::Y | Key::Z, Some(history)) if is_command => {
                let forward = key == Key::Y || modifiers.shift;
                if let Some(caret) = history.step(Arc::make_mut(&mut self.document), forward) {
                    self.on_text_changed(caret);
                }
            }
            // egui would report it as a click.
            (Key::Space, Some(_)) => {}
            _ => return false,
        }
        true
    }
}

fn rows_moved_by(key: Key, page_rows: isize) -> Option<isize> {
    match key {
        Key::ArrowUp => Some(-1),
        Key::ArrowDown => Some(1),
        Key::PageUp => Some(-page_rows),
        Key::PageDown => Some(page_rows),
        _ => None,
    }
}
