//! The dialog that writes the listed requests to a file.

use std::io::Write;
use std::sync::Arc;

use egui::Ui;
use klar_model::TracedRequest;
use klar_query::format;
use klar_widgets as widgets;
use klar_widgets::theme::space;

use crate::components::dialog_buttons::{button_row, dismiss_button};
use crate::components::file_field::{FileField, FilePurpose, timestamped_path};
use crate::components::file_write::DialogFileWrite;
use crate::context::ViewContext;
use crate::context::state::DialogKind;
use crate::desktop::export::{FileExportTarget, FileExportTask};

#[derive(Default)]
pub struct SaveCaptureDialog {
    /// The rows that were listed when the dialog opened.
    requests: Vec<Arc<TracedRequest>>,
    file: FileField,
    write: DialogFileWrite,
}

impl SaveCaptureDialog {
    /// Proposes a file. Call when the dialog opens.
    pub fn on_open(&mut self, view: &ViewContext<'_>) {
        let page = view.traffic_page();
        self.requests = page.map(|page| page.requests.clone()).unwrap_or_default();
        self.file = FileField::new(&timestamped_path(view.wall_time(), "traffic", "jsonl"));
        self.write.clear_failure();
    }

    /// Collects the results of background work. Call once per frame, even while the dialog is closed.
    pub fn poll(&mut self, view: &mut ViewContext<'_>) {
        self.file.poll();
        self.write.poll(view, &DialogKind::SaveCapture);
    }

    pub fn draw(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        widgets::title(ui, "Save capture");
        let rows = format::pluralize(self.requests.len() as u64, "listed row");
        let contents =
            "The file has names, sizes, times and errors, but no keys or values of records.";
        widgets::paragraph(
            ui,
            &format!("{rows} as JSON lines, oldest first. {contents}"),
        );
        ui.add_space(space::XS);
        let purpose = FilePurpose::Write("Save capture");
        if self.file.draw(ui, "Output file", purpose) {
            self.write.clear_failure();
        }
        self.file.draw_hint(ui);
        self.write.draw_failure(ui);
        ui.add_space(space::S);
        button_row(ui, |ui| {
            let can = !self.write.is_in_progress() && !self.file.is_empty();
            if widgets::primary_button_if(ui, can, "Save").clicked() {
                self.save(view);
            }
            dismiss_button(ui, view, "Cancel");
        });
    }

    fn save(&mut self, view: &ViewContext<'_>) {
        let target = FileExportTarget {
            path: self.file.file(),
            replace: self.file.is_chosen(),
        };
        let requests = self.requests.clone();
        let write = move |file: &mut dyn Write| {
            for request in &requests {
                serde_json::to_writer(&mut *file, request)?;
                writeln!(file)?;
            }
            Ok(format::pluralize(requests.len() as u64, "row"))
        };
        self.write
            .start(FileExportTask::spawn(view.ctx, target, Box::new(write)));
    }
}
