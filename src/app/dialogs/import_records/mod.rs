//! The dialog that writes the records of a file to a topic. It previews the first records before anything is sent.

mod columns;
mod reading;
mod results;

use std::path::{Path, PathBuf};

use egui::{
    Align, ComboBox, DragValue, Event, Label, Layout, RichText, Role, ScrollArea, Ui, WidgetInfo,
};
use klar_formats::{FileRecord, Sample, Wrong};
use klar_inspect::{Command, FileReading};

use super::file_field::{FileField, Purpose};
use super::{MAX_PARTITIONS, failure, is_waiting};
use crate::desktop::ask::Ask;
use crate::desktop::file_sample::{self, FileSample};
use crate::forms::import::ImportForm;
use crate::scene::Scene;
use crate::state::Dialog;
use crate::theme::{self, Theme, size, space};
use crate::{format, widgets};

/// Topics the list beside the topic's name offers; others can be typed.
const TOPICS_OFFERED: usize = 200;
/// Width of the topic's name, points.
const TOPIC: f32 = 240.0;
/// Height of everything but the preview, and of the preview at most and at least, points.
const AROUND: f32 = 312.0;
const PREVIEW: [f32; 2] = [160.0, 380.0];

/// A file, and how it is to be read.
type Question = (PathBuf, FileReading);
/// What it shows, or why it cannot be opened.
type Answer = Result<FileSample, String>;

/// What is chosen, and what the file shows.
#[derive(Default)]
pub struct ImportRecords {
    file: FileField,
    form: ImportForm,
    /// The topic's name takes the keyboard.
    takes_keyboard: bool,
    asked: Option<(Question, Ask<Answer>)>,
    shown: Option<(Question, Answer)>,
    /// What the file showed when it could be read last: a choice that does not fit can be taken back.
    readable: Option<Sample>,
}

impl ImportRecords {
    /// Proposes a file and a topic. A file that is dropped on the open dialog leaves the rest as it is.
    pub fn begin(&mut self, file: Option<&Path>, topic: Option<&str>, was_open: bool) {
        let form = ImportForm::to(topic);
        self.form = if was_open && topic.is_none() {
            ImportForm {
                topic: std::mem::take(&mut self.form.topic),
                ..form
            }
        } else {
            form
        };
        self.file = file.map(FileField::new).unwrap_or_default();
        // The file may have changed since it was read.
        (self.asked, self.shown, self.readable) = (None, None, None);
        self.takes_keyboard = file.is_some() && self.form.topic.name.is_empty();
    }

    /// Something was chosen that closing the dialog would lose.
    pub fn holds_input(&self) -> bool {
        !self.file.is_empty()
    }

    /// Takes what others were asked for, and asks for what is wished now. Once a frame, also while the dialog is closed.
    pub fn see(&mut self, scene: &Scene<'_>) {
        self.file.see();
        let answer = self.asked.as_ref().and_then(|(_, ask)| ask.answer());
        if let Some(answer) = answer
            && let Some((question, _)) = self.asked.take()
        {
            self.take(question, answer);
        }
        let is_open = matches!(scene.state.dialog, Some(Dialog::ImportRecords(..)));
        if !is_open || self.asked.is_some() || self.file.is_empty() {
            return;
        }
        let question = self.question();
        // Whoever comes back from another program may have corrected the file there.
        let comes_back = scene.ctx.input(|input| {
            let has_focus = input.events.contains(&Event::WindowFocused(true));
            has_focus || !input.raw.dropped_files.is_empty()
        });
        let is_shown = self.shown.as_ref().is_some_and(|(of, _)| *of == question);
        if is_shown && !comes_back {
            return;
        }
        let (path, wished) = question.clone();
        let read = move || file_sample::read(&path, &wished).map_err(|error| error.to_string());
        match Ask::begin(scene.ctx, read) {
            Ok(ask) => self.asked = Some((question, ask)),
            Err(error) => self.shown = Some((question, Err(error.to_string()))),
        }
    }

    fn take(&mut self, question: Question, answer: Answer) {
        let before = self.shown.as_ref().map(|((path, _), _)| path);
        if before != Some(&question.0) {
            self.readable = None;
        }
        if let Ok(FileSample {
            sample: Ok(sample), ..
        }) = &answer
        {
            // A new topic needs the partitions that the file names.
            let partitions = &mut self.form.topic.partitions;
            *partitions = sample.partitions.min(MAX_PARTITIONS).max(*partitions);
            self.readable = Some(sample.clone());
        }
        self.shown = Some((question, answer));
    }

    fn question(&self) -> Question {
        (self.file.absolute(), self.form.wished.clone())
    }

    /// What the file shows, read as it is wished now.
    fn sample(&self) -> Option<&Sample> {
        let (question, answer) = self.shown.as_ref()?;
        let sample = answer.as_ref().ok()?.sample.as_ref().ok();
        sample.filter(|_| *question == self.question())
    }

    pub fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        self.head(ui);
        ui.add_space(space::XS);
        widgets::facts(ui, |facts| {
            facts.field("File", |ui| {
                let purpose = Purpose::Read("Import records");
                self.file.draw(ui, "File to import", purpose);
            });
            facts.field("Topic", |ui| self.topic(ui, scene));
            facts.field("Read as", |ui| {
                let answer = self.shown.as_ref().map(|(_, answer)| answer);
                let found = answer.and_then(|answer| answer.as_ref().ok());
                let is_readable = found.map(|found| found.sample.is_ok());
                reading::draw(ui, &mut self.form, is_readable, self.readable.as_ref());
            });
            facts.field("Leave out", |ui| leave_out(ui, &mut self.form));
        });
        ui.add_space(space::S);
        self.preview(ui, scene);
        self.buttons(ui, scene);
        self.file.note(ui);
        failure(ui, scene);
    }

    /// The dialog's name, and how large the file is.
    fn head(&self, ui: &mut Ui) {
        ui.horizontal(|ui| {
            widgets::title(ui, "Import records");
            let right_to_left = Layout::right_to_left(Align::Center);
            ui.with_layout(right_to_left, |ui| {
                if let Some((_, Ok(found))) = &self.shown {
                    widgets::muted(ui, &format::bytes(found.bytes));
                }
            });
        });
    }

    /// The topic's name, a list of those that are there, and how many partitions a new one gets.
    fn topic(&mut self, ui: &mut Ui, scene: &Scene<'_>) {
        let topic = &mut self.form.topic;
        ui.horizontal(|ui| {
            let field = widgets::text_field(ui, &mut topic.name, "Topic to write to", TOPIC);
            if std::mem::take(&mut self.takes_keyboard) {
                field.request_focus();
            }
            let topics = scene.picture.topics.iter().filter(|topic| !topic.internal);
            ComboBox::from_id_salt("topic to write to")
                .selected_text("")
                .width(size::CONTROL)
                .height(size::MENU)
                .show_ui(ui, |ui| {
                    for there in topics.take(TOPICS_OFFERED) {
                        ui.selectable_value(&mut topic.name, there.name.clone(), &there.name);
                    }
                })
                .response
                .widget_info(|| WidgetInfo::labeled(Role::ComboBox, true, "Choose a topic"));
            match scene.picture.topic(&topic.name) {
                _ if topic.name.is_empty() => {}
                Some(there) => {
                    let partitions = there.partitions.len() as u64;
                    widgets::muted(ui, &format::counted(partitions, "partition"));
                }
                None => {
                    widgets::muted(ui, "new, with");
                    let field = DragValue::new(&mut topic.partitions).range(1..=MAX_PARTITIONS);
                    ui.add(field).accessible_name("Number of partitions");
                    widgets::muted(ui, "partitions");
                }
            }
        });
    }

    /// What becomes of the file's beginning. It has its room from the start: nothing below it moves.
    fn preview(&mut self, ui: &mut Ui, scene: &Scene<'_>) {
        let [least, most] = PREVIEW;
        let height = (ui.ctx().content_rect().height() - AROUND).clamp(least, most);
        let room = egui::vec2(ui.available_width(), height);
        let top_down = Layout::top_down(Align::Min);
        ui.allocate_ui_with_layout(room, top_down, |ui| {
            ui.set_min_size(room);
            ScrollArea::vertical()
                .id_salt("preview")
                .auto_shrink([false, false])
                .show(ui, |ui| self.shown(ui, scene));
        });
    }

    fn shown(&mut self, ui: &mut Ui, scene: &Scene<'_>) {
        let nothing = |ui: &mut Ui, text: &str| _ = widgets::empty(ui, text, None);
        if self.file.is_empty() {
            return nothing(
                ui,
                "Choose a file, or drop one here: CSV, TSV, JSON or plain lines.",
            );
        }
        match &self.shown {
            None => nothing(ui, "Reading …"),
            Some((_, Err(error))) => nothing(ui, error),
            Some((_, Ok(found))) => match &found.sample {
                Err(wrong) => {
                    warn(ui, wrong);
                    let chose = self.form.wished.columns.is_some();
                    if let Some(readable) = self.readable.as_ref().filter(|_| chose) {
                        columns::draw(ui, &mut self.form, readable);
                    }
                }
                Ok(sample) => {
                    if let Some(wrong) = &sample.wrong {
                        warn(ui, wrong);
                    }
                    columns::draw(ui, &mut self.form, sample);
                    ui.add_space(space::S);
                    let partitions = self.form.partitions(scene.picture);
                    results::draw(ui, sample, partitions);
                    retention(ui, &mut self.form, sample, scene);
                    for note in sample.notes.iter().chain(&sample.left_out) {
                        widgets::small_wrapped(ui, note);
                    }
                }
            },
        }
    }

    fn buttons(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        ui.add_space(space::S);
        let refusal = self.refusal(scene);
        ui.horizontal(|ui| {
            let can = refusal.is_none() && !is_waiting(scene);
            if widgets::primary_button_if(ui, can, "Import").clicked() && can {
                let sample = self.sample();
                let deletes = sample.and_then(|sample| deletes(&self.form, sample, scene));
                let preparation = self.form.preparation(scene.picture, deletes.is_some());
                match preparation {
                    Some(command) => scene.send_from_dialog(command),
                    None => self.import(scene),
                }
            }
            if widgets::button(ui, "Cancel").clicked() {
                scene.state.dialog = None;
            }
            if let Some(why) = refusal {
                widgets::muted(ui, &why);
            }
        });
    }

    /// Why nothing can be imported yet.
    fn refusal(&self, scene: &Scene<'_>) -> Option<String> {
        if self.file.is_empty() {
            return Some("Choose a file.".to_owned());
        }
        let Some(sample) = self.sample() else {
            // What is wrong stands above.
            return Some(String::new());
        };
        let is_wrong = sample.wrong.is_some() && !self.form.skip_wrong;
        let wrong =
            is_wrong.then(|| "Correct the file, or leave out what cannot be read.".to_owned());
        wrong.or_else(|| self.form.refusal(scene.picture))
    }

    /// Begins to import; the topic is as it shall be. The line above the view says how it goes.
    pub fn import(&mut self, scene: &mut Scene<'_>) {
        let Some(reading) = self.sample().map(|sample| sample.reading.clone()) else {
            return;
        };
        let plan = self.form.plan(self.file.absolute(), reading);
        if scene.send(Command::ImportRecords(plan)).is_some() {
            scene.state.dialog = None;
        }
    }
}

/// How long the topic keeps records, if it would soon delete some of these.
fn deletes(form: &ImportForm, sample: &Sample, scene: &Scene<'_>) -> Option<u64> {
    let times = sample.records.iter().filter_map(FileRecord::dated_ms);
    form.deletes(scene.picture, times.min()?, scene.now.as_ms())
}

/// Says that retention would delete the records, which it does by their timestamps, and offers to keep them.
fn retention(ui: &mut Ui, form: &mut ImportForm, sample: &Sample, scene: &Scene<'_>) {
    let Some(kept_ms) = deletes(form, sample, scene) else {
        return;
    };
    let kept = format::duration_ms(kept_ms);
    let said = format!("Retention would soon delete them: their timestamps are older than {kept}.");
    ui.horizontal(|ui| {
        let color = Theme::of(ui).warning;
        ui.add(Label::new(RichText::new(said).color(color)));
        let mut keeps = form.keeps(scene.picture);
        let keep = ui.checkbox(&mut keeps, "Keep them for ever");
        if keep
            .on_hover_text("Sets retention.ms of the topic to -1")
            .changed()
        {
            form.keeps = Some(keeps);
        }
    });
}

/// Records of the file that are not written.
fn leave_out(ui: &mut Ui, form: &mut ImportForm) {
    ui.horizontal(|ui| {
        ui.checkbox(&mut form.skip_wrong, "what cannot be read");
        ui.add_space(space::M);
        widgets::muted(ui, "the first");
        ui.add(DragValue::new(&mut form.skip))
            .accessible_name("Records to leave out at the beginning");
        widgets::muted(ui, "records");
    });
}

/// Something in the file that cannot become a record, as a sentence.
fn warn(ui: &mut Ui, wrong: &Wrong) {
    let said = format!("{}.", format::capitalized(&wrong.to_string()));
    let color = Theme::of(ui).warning;
    let text = RichText::new(said).font(theme::body()).color(color);
    ui.add(Label::new(text).wrap().selectable(true));
    ui.add_space(space::XS);
}
