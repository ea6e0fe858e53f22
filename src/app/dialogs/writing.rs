//! Writes a file for a dialog and keeps the result.

use egui::Ui;
use klar_inspect::Failure;

use super::show_failure;
use crate::desktop::export::Export;
use crate::scene::Scene;
use crate::state::Dialog;

/// What is being written, or why it was not.
#[derive(Default)]
pub struct Writing {
    export: Option<Export>,
    failed: Option<Failure>,
}

impl Writing {
    pub fn is_under_way(&self) -> bool {
        self.export.is_some()
    }

    pub fn begin(&mut self, export: Export) {
        *self = Writing {
            export: Some(export),
            failed: None,
        };
    }

    /// Something else is wanted than what failed.
    pub fn forget_failure(&mut self) {
        self.failed = None;
    }

    /// Closes the dialog once its file is written. Once a frame, also while the dialog is closed.
    pub fn see(&mut self, scene: &mut Scene<'_>, dialog: &Dialog) {
        let Some(ended) = self.export.as_ref().and_then(Export::ended) else {
            return;
        };
        self.export = None;
        let open = scene.state.dialog.as_ref() == Some(dialog);
        match ended {
            Ok(sentence) => {
                scene.notices.confirm(scene.wall, sentence);
                scene.state.dialog = scene.state.dialog.take().filter(|_| !open);
            }
            Err(failure) if open => self.failed = Some(failure),
            Err(failure) => scene.notices.fail(scene.wall, &failure),
        }
    }

    /// Why it was not written.
    pub fn failure(&self, ui: &mut Ui) {
        if let Some(failure) = &self.failed {
            show_failure(ui, failure);
        }
    }
}
