//! Writes a file for a dialog and keeps the result.

use egui::Ui;
use klar_model::Failure;

use super::dialog_buttons::show_failure;
use crate::context::ViewContext;
use crate::context::state::DialogKind;
use crate::desktop::export::FileExportTask;

/// The write in progress, or why the last one failed.
#[derive(Default)]
pub struct DialogFileWrite {
    export: Option<FileExportTask>,
    failed: Option<Failure>,
}

impl DialogFileWrite {
    pub fn is_in_progress(&self) -> bool {
        self.export.is_some()
    }

    pub fn start(&mut self, export: FileExportTask) {
        *self = DialogFileWrite {
            export: Some(export),
            failed: None,
        };
    }

    /// Call when the input changes, so that the failure no longer applies.
    pub fn clear_failure(&mut self) {
        self.failed = None;
    }

    /// Closes the dialog once its file is written. Call once per frame, even while the dialog is closed.
    pub fn poll(&mut self, view: &mut ViewContext<'_>, dialog: &DialogKind) {
        let Some(ended) = self.export.as_ref().and_then(FileExportTask::try_result) else {
            return;
        };
        self.export = None;
        let open = view.state.dialog.as_ref() == Some(dialog);
        match ended {
            Ok(sentence) => {
                view.notices.confirm(view.wall, sentence);
                view.state.dialog = view.state.dialog.take().filter(|_| !open);
            }
            Err(failure) if open => self.failed = Some(failure),
            Err(failure) => view.notices.show_failure(view.wall, &failure),
        }
    }

    /// Shows why the file was not written.
    pub fn draw_failure(&self, ui: &mut Ui) {
        if let Some(failure) = &self.failed {
            show_failure(ui, failure);
        }
    }
}
