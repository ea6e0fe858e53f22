//! The dialog that writes the last minutes to a file that another klar opens.

use egui::Ui;
use klar_base::ids::Time;

use super::file_field::{FileField, Purpose, named_by};
use super::writing::Writing;
use crate::desktop::export::{Export, Target};
use crate::scene::Scene;
use crate::state::Dialog;
use crate::theme::space;
use crate::{format, widgets};

/// Where to, and what came of it.
#[derive(Default)]
pub struct SaveRecording {
    file: FileField,
    writing: Writing,
}

impl SaveRecording {
    /// Proposes a file. Call when the dialog opens.
    pub fn begin(&mut self, now: Time) {
        if !self.writing.is_under_way() {
            *self = SaveRecording {
                file: FileField::new(&named_by(now, "recording", "klar")),
                writing: Writing::default(),
            };
        }
    }

    /// Takes what others were asked for. Once a frame, also while the dialog is closed.
    pub fn see(&mut self, scene: &mut Scene<'_>) {
        self.file.see();
        self.writing.see(scene, &Dialog::SaveRecording);
    }

    pub fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        widgets::title(ui, "Save the last minutes");
        widgets::paragraph(ui, &what(scene));
        widgets::paragraph(
            ui,
            "The file has what the window showed: names and settings, and the keys and values of records, too. \
             Whoever gets it can read them.",
        );
        ui.add_space(space::XS);
        let purpose = Purpose::Write("Save the last minutes");
        let typed = self.file.draw(ui, "File to write", purpose);
        if typed.changed {
            self.writing.forget_failure();
        }
        self.file.note(ui);
        widgets::small(ui, "klar --replay FILE shows it, without a cluster.");
        self.writing.failure(ui);
        ui.add_space(space::S);
        ui.horizontal(|ui| {
            let idle = !self.writing.is_under_way();
            let can = idle && !scene.kept.is_empty() && !self.file.is_empty();
            let clicked = widgets::primary_button_if(ui, can, "Save").clicked();
            if can && (clicked || typed.enter) {
                self.save(scene);
            }
            if widgets::button(ui, "Cancel").clicked() {
                scene.state.dialog = None;
            }
        });
    }

    fn save(&mut self, scene: &Scene<'_>) {
        let target = Target {
            path: self.file.file(),
            replace: self.file.is_chosen(),
        };
        let kept = scene.kept.clone();
        let pictures = format::counted(kept.len() as u64, "picture");
        let write = move |file: &mut dyn std::io::Write| {
            kept.write(file)?;
            Ok(pictures)
        };
        self.writing
            .begin(Export::begin(scene.ctx, target, Box::new(write)));
    }
}

/// What is kept, from when to when.
fn what(scene: &Scene<'_>) -> String {
    let Some((first, last)) = scene.kept.span() else {
        return "Nothing is kept yet.".to_owned();
    };
    let time = |time: Time| format::time_of_day(time.as_ms());
    format!(
        "{} from {} to {}.",
        format::counted(scene.kept.len() as u64, "picture"),
        time(first),
        time(last)
    )
}
