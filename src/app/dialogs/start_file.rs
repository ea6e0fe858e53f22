//! The dialogs that apply a start file and write one.

use egui::Ui;
use klar_inspect::{Command, StartFrom};

use super::file_field::{FileField, Purpose, home};
use super::{failure, is_waiting};
use crate::scene::Scene;
use crate::theme::space;
use crate::widgets;

/// What is proposed before anything was chosen.
const PROPOSAL: &str = "cluster.toml";
/// Records of each topic that can be saved.
const RECORDS: [(u32, &str); 3] = [
    (0, "None"),
    (100, "Newest 100 of each topic"),
    (10_000, "Newest 10,000"),
];

/// Which file, and what goes into it.
pub struct StartFileDialogs {
    file: FileField,
    records: u32,
    /// Write over what is there.
    replace: bool,
}

impl Default for StartFileDialogs {
    fn default() -> Self {
        StartFileDialogs {
            file: FileField::new(&home().unwrap_or_default().join(PROPOSAL)),
            records: 0,
            replace: false,
        }
    }
}

impl StartFileDialogs {
    /// What may be replaced is asked anew. Call when one of them opens.
    pub fn begin(&mut self) {
        self.file.begin();
        self.replace = false;
    }

    /// Takes what the desktop's dialog answered. Once a frame.
    pub fn see(&mut self) {
        self.file.see();
    }

    pub fn open(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        widgets::title(ui, "Open a start file");
        widgets::paragraph(
            ui,
            "What it describes and this cluster lacks is made. Everything else stays as it is.",
        );
        ui.add_space(space::XS);
        let purpose = Purpose::Read("Open a start file");
        let typed = self.file.draw(ui, "Start file to open", purpose);
        self.file.note(ui);
        if self.buttons(ui, scene, "Open", typed.enter) {
            let from = StartFrom::File(self.file.absolute());
            scene.send_from_dialog(Command::ApplyStart { from });
        }
        failure(ui, scene);
    }

    pub fn save(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        widgets::title(ui, "Save as start file");
        widgets::paragraph(
            ui,
            "Topics, settings, groups with their offsets, and klar's own producers and consumers. \
             Applied to an empty cluster, the file gives the same one.",
        );
        ui.add_space(space::XS);
        let mut enter = false;
        widgets::facts(ui, |facts| {
            facts.field("To", |ui| {
                let purpose = Purpose::Write("Save as start file");
                let typed = self.file.draw(ui, "Start file to write", purpose);
                enter = typed.enter;
            });
            facts.field("Records", |ui| {
                widgets::choices(ui, &mut self.records, &RECORDS);
            });
        });
        self.file.note(ui);
        ui.checkbox(&mut self.replace, "Replace files that are there");
        if self.buttons(ui, scene, "Save", enter) {
            scene.send_from_dialog(Command::ExportStart {
                file: Some(self.file.absolute()),
                records: self.records,
                replace: self.replace || self.file.is_chosen(),
            });
        }
        failure(ui, scene);
    }

    /// The button that does it, and the one that does not; true when it is to be done.
    fn buttons(&self, ui: &mut Ui, scene: &mut Scene<'_>, text: &str, enter: bool) -> bool {
        ui.add_space(space::S);
        let buttons = ui.horizontal(|ui| {
            let can = !self.file.is_empty() && !is_waiting(scene);
            let clicked = widgets::primary_button_if(ui, can, text).clicked();
            if widgets::button(ui, "Cancel").clicked() {
                scene.state.dialog = None;
            }
            can && (clicked || enter)
        });
        buttons.inner
    }
}
