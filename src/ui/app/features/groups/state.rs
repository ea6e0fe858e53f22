//! Opens the panel that resets offsets.

use super::reset_form::{OffsetResetForm, ResetStrategy};
use crate::context::state::{FormPanel, UiState};

impl UiState {
    /// Opens the offset reset panel, with the last input if it is for the same group.
    pub fn open_reset(&mut self, group: &str) {
        if self.reset.group != group {
            self.reset = OffsetResetForm::for_group(group);
        }
        self.show_form(FormPanel::Reset);
    }

    /// Opens the offset reset panel, set to the earliest offsets.
    pub fn open_reset_to_start(&mut self, group: &str) {
        self.open_reset(group);
        self.reset.strategy = ResetStrategy::Earliest;
    }
}
