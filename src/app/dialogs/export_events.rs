//! The dialog that exports the timeline's events to a file.

use std::path::Path;
use std::sync::Arc;

use egui::Ui;
use klar_base::ids::Time;
use klar_inspect::{Event, EventForm};

use super::file_field::{FileField, Purpose, named_by};
use super::writing::Writing;
use crate::desktop::export::{Export, Target, lines};
use crate::scene::Scene;
use crate::state::Dialog;
use crate::theme::space;
use crate::{format, widgets};

/// Where to, in which form, and what came of it.
#[derive(Default)]
pub struct ExportEvents {
    file: FileField,
    form: EventForm,
    writing: Writing,
}

impl ExportEvents {
    /// Proposes a file. Call when the dialog opens.
    pub fn begin(&mut self, now: Time) {
        if !self.writing.is_under_way() {
            *self = ExportEvents {
                file: FileField::new(&named_by(now, "events", self.form.extension())),
                form: self.form,
                ..ExportEvents::default()
            };
        }
    }

    /// Takes what others were asked for. Once a frame, also while the dialog is closed.
    pub fn see(&mut self, scene: &mut Scene<'_>) {
        self.file.see();
        self.writing.see(scene, &Dialog::ExportEvents);
    }

    pub fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let events = wanted(scene);
        widgets::title(ui, "Export events");
        widgets::paragraph(ui, &what(scene, events.len()));
        ui.add_space(space::XS);
        let mut enter = false;
        widgets::facts(ui, |facts| {
            facts.field("As", |ui| self.forms(ui));
            facts.field("To", |ui| enter = self.place(ui));
        });
        self.file.note(ui);
        self.writing.failure(ui);
        ui.add_space(space::S);
        ui.horizontal(|ui| {
            let can = !self.writing.is_under_way() && !events.is_empty() && !self.file.is_empty();
            let clicked = widgets::primary_button_if(ui, can, "Export").clicked();
            if can && (clicked || enter) {
                self.export(scene, events);
            }
            if widgets::button(ui, "Cancel").clicked() {
                scene.state.dialog = None;
            }
        });
    }

    fn forms(&mut self, ui: &mut Ui) {
        let forms = [
            (EventForm::Text, "Text"),
            (EventForm::JsonLines, "JSON lines"),
        ];
        let before = self.form;
        if !widgets::choices(ui, &mut self.form, &forms) {
            return;
        }
        let path = Path::new(&self.file.path);
        if path
            .extension()
            .is_some_and(|end| end == before.extension())
        {
            let path = path.with_extension(self.form.extension());
            self.file.path = path.display().to_string();
        }
    }

    /// The path; true when `Enter` ended the typing.
    fn place(&mut self, ui: &mut Ui) -> bool {
        let purpose = Purpose::Write("Export events");
        let typed = self.file.draw(ui, "File to write", purpose);
        if typed.changed {
            self.writing.forget_failure();
        }
        typed.enter
    }

    fn export(&mut self, scene: &Scene<'_>, events: Vec<Arc<Event>>) {
        let target = Target {
            path: self.file.file(),
            replace: self.file.is_chosen(),
        };
        let contents = lines(events, self.form);
        self.writing
            .begin(Export::begin(scene.ctx, target, contents));
    }
}

/// The events the timeline shows, oldest first.
fn wanted(scene: &Scene<'_>) -> Vec<Arc<Event>> {
    let events = scene.picture.events.iter();
    let filter = &scene.state.timeline;
    events
        .filter(|event| filter.takes(event))
        .cloned()
        .collect()
}

/// Which events are meant.
fn what(scene: &Scene<'_>, count: usize) -> String {
    let filter = &scene.state.timeline;
    let events = format::counted(count as u64, "event");
    if filter.is_open() {
        return format!("All there are: {events}, oldest first.");
    }
    let mut narrowed: Vec<String> = Vec::new();
    if !filter.groups.is_empty() {
        let groups = filter
            .groups
            .iter()
            .map(|group| group.name().to_lowercase());
        narrowed.push(groups.collect::<Vec<_>>().join(", "));
    }
    if let Some(subject) = &filter.about {
        narrowed.push(format!("about {subject}"));
    }
    if !filter.text.trim().is_empty() {
        narrowed.push(format!("with “{}”", filter.text.trim()));
    }
    let narrowed = narrowed.join("; ");
    format!("What the timeline shows: {events} ({narrowed}), oldest first.")
}
