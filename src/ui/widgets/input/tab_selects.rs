//! Selects the text of a field of one line when `Tab` enters it, so that typing replaces the text.
//!
//! A field of several lines keeps its cursor, as in other programs.

use egui::text::{CCursor, CCursorRange};
use egui::{FocusDirection, Id, Plugin, TextEdit, Ui};

use super::line_paste::is_single_line;

/// An egui plugin, so that it covers every field.
#[derive(Default)]
pub struct TabSelects {
    /// The widget that had the focus when the last pass began.
    focused: Option<Id>,
}

impl Plugin for TabSelects {
    fn debug_name(&self) -> &'static str {
        "tab selects"
    }

    // `Tab` has a frame of its own, so this precedes the first key that the field gets.
    fn on_begin_pass(&mut self, ui: &mut Ui) {
        let (focused, via) = ui.memory(|memory| (memory.focused(), memory.focused_via()));
        let has_moved = std::mem::replace(&mut self.focused, focused) != focused;
        let is_tab = matches!(via, Some(FocusDirection::Next | FocusDirection::Previous));

        if has_moved
            && is_tab
            && let Some(field) = focused
            && is_single_line(ui.ctx(), field)
        {
            // The field limits the range to its text.
            let everything = CCursorRange::two(CCursor::new(0_usize), CCursor::new(usize::MAX));
            let mut state = TextEdit::load_state(ui.ctx(), field).unwrap_or_default();
            state.cursor.set_char_range(Some(everything));
            state.store(ui.ctx(), field);
        }
    }
}
