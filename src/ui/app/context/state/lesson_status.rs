//! What other features may know about the lesson. Only the lessons feature changes it.

use super::{UiState, ViewKey};

impl UiState {
    /// Whether a lesson's stage fills the window. It takes the Start view's place while there is a lesson.
    pub fn shows_stage(&self) -> bool {
        self.view == ViewKey::Start
            && self.open_incident().is_none()
            && self.lessons.visible().is_some()
            && self.playback.is_none()
    }

    /// Whether the side panel belongs to a lesson: it shows its text, or a record that was opened over that.
    pub fn has_lesson_panel(&self) -> bool {
        let is_covered = self.form_panel.is_some() || self.playback.is_some();
        let is_open = self.preferences.inspector_open || self.shows_stage();
        self.lessons.visible().is_some() && is_open && !is_covered && self.open_incident().is_none()
    }

    /// Whether the side panel shows a lesson's text.
    pub fn shows_lesson(&self) -> bool {
        self.has_lesson_panel() && !self.selection.covers_lesson()
    }
}
