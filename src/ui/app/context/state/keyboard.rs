//! Which shortcuts may fire, and what the keys of this frame ask of the view.

use crate::context::shortcut_scope::ShortcutScope;

/// The first widget that takes a request answers it. The shell discards the others at the end of the frame.
#[derive(Debug, Clone, Default)]
pub struct KeyboardState {
    /// Where the user last interacted.
    pub scope: ShortcutScope,
    /// The view has drawn a form in the last frame, such as the field of a setting that is being changed.
    pub has_inline_form: bool,
    /// Set by `/`: the view's filter field gets the keyboard focus.
    pub focus_filter: bool,
    /// Set by the arrow keys: the visible list moves its selection by this many rows.
    pub row_step: i32,
}

impl KeyboardState {
    pub fn take_filter_focus(&mut self) -> bool {
        std::mem::take(&mut self.focus_filter)
    }

    /// Focuses the view's filter field, if `/` has asked for it. `↓` leaves the field for the rows.
    pub fn offer_filter_focus(&mut self, field: &egui::Response) {
        if self.take_filter_focus() {
            field.request_focus();
        } else if field.has_focus()
            && field
                .ctx
                .input(|input| input.key_pressed(egui::Key::ArrowDown))
        {
            // A list reads either the key or the step.
            field.surrender_focus();
            field
                .ctx
                .memory_mut(|memory| memory.move_focus(egui::FocusDirection::None));
            self.row_step = 1;
        }
    }

    pub fn take_row_step(&mut self) -> i32 {
        std::mem::take(&mut self.row_step)
    }
}
