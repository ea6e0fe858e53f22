//! The dialog that writes records of a topic to a file: all of them, a range, one partition, or what a search finds.

use egui::{ComboBox, Label, RichText, Role, Ui, WidgetInfo};
use klar_base::ids::Time;
use klar_inspect::{BrowseQuery, Command, ExportPlan, TopicSnapshot};

use super::file_field::{FileField, Purpose, named_by};
use crate::desktop::ask::Ask;
use crate::forms::export::{End, EndKind, ExportForm, FileKind, KINDS, most};
use crate::query::reported;
use crate::scene::Scene;
use crate::state::Dialog;
use crate::theme::{Theme, size, space};
use crate::{format, widgets};

/// Width of the text to look for, points.
const FILTER: f32 = 160.0;

/// What is chosen, and whether a file is in the way.
#[derive(Default)]
pub struct ExportRecords {
    form: ExportForm,
    file: FileField,
    /// Whether the file is there is being found out.
    asked: Option<(ExportPlan, Ask<bool>)>,
    /// It is there: this would replace it.
    replacing: Option<ExportPlan>,
}

impl ExportRecords {
    /// Proposes the whole topic, or what a search finds. Call when the dialog opens.
    pub fn begin(&mut self, now: Time, topic: &str, search: Option<&BrowseQuery>) {
        let form = match search {
            Some(search) => ExportForm::of_search(search),
            None => ExportForm::of_topic(topic),
        };
        *self = ExportRecords {
            file: FileField::new(&named_by(now, topic, KINDS[0].ending)),
            form,
            ..ExportRecords::default()
        };
    }

    /// Takes what others were asked for. Once a frame, also while the dialog is closed.
    pub fn see(&mut self, scene: &mut Scene<'_>) {
        self.file.see();
        if !matches!(scene.state.dialog, Some(Dialog::ExportRecords(..))) {
            // Cancelled before the disk answered.
            self.asked = None;
        }
        let is_there = self.asked.as_ref().and_then(|(_, ask)| ask.answer());
        let Some(is_there) = is_there else {
            return;
        };
        let Some((plan, _)) = self.asked.take() else {
            return;
        };
        if is_there {
            self.replacing = Some(plan)
        } else {
            send(scene, plan)
        }
    }

    pub fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        widgets::title(ui, &format!("Export records of {}", self.form.topic));
        ui.add_space(space::XS);
        let before = (self.form.clone(), self.file.path.clone());
        widgets::facts(ui, |facts| {
            if let Some(topic) = scene.picture.topic(&self.form.topic) {
                facts.field("Partition", |ui| partition(ui, topic, &mut self.form));
            }
            facts.field("From", |ui| {
                end(ui, &mut self.form.from, ["Log start", "From"])
            });
            facts.field("Until", |ui| {
                end(ui, &mut self.form.until, ["Log end", "Until"])
            });
            facts.field("With", |ui| filter(ui, &mut self.form));
            facts.field("As", |ui| self.kinds(ui, scene.now));
            facts.field("To", |ui| {
                let purpose = Purpose::Write("Export records");
                self.file.draw(ui, "File to write", purpose);
            });
        });
        self.file.note(ui);
        if before != (self.form.clone(), self.file.path.clone()) {
            self.replacing = None;
        }
        let (file, replace) = (self.file.absolute(), self.file.is_chosen());
        let plan = self.form.plan(file, replace, scene.now.as_ms());
        says(ui, scene, &plan);
        ui.add_space(space::S);
        ui.horizontal(|ui| {
            let can = plan.is_ok() && self.asked.is_none() && !self.file.is_empty();
            if widgets::primary_button_if(ui, can, "Export").clicked()
                && let Ok(plan) = plan
            {
                self.export(scene, plan);
            }
            if widgets::button(ui, "Cancel").clicked() {
                scene.state.dialog = None;
            }
        });
        self.replace(ui, scene);
    }

    /// What the file becomes: its name says it.
    fn kinds(&mut self, ui: &mut Ui, now: Time) {
        let current = FileKind::of(&self.file.file());
        ui.horizontal(|ui| {
            for kind in KINDS {
                let response = widgets::choice(ui, current == Some(kind), kind.name);
                if response.clicked() && current != Some(kind) {
                    let file = if self.file.is_empty() {
                        named_by(now, &self.form.topic, kind.ending)
                    } else {
                        self.file.file().with_extension(kind.ending)
                    };
                    self.file.path = file.display().to_string();
                }
            }
        });
    }

    /// Exports, unless a file is there that nobody chose to replace.
    fn export(&mut self, scene: &mut Scene<'_>, plan: ExportPlan) {
        if plan.replace {
            return send(scene, plan);
        }
        let file = plan.file.clone();
        match Ask::begin(scene.ctx, move || file.exists()) {
            Ok(ask) => self.asked = Some((plan, ask)),
            // The cluster refuses to replace what is there.
            Err(_) => send(scene, plan),
        }
    }

    /// Asks before a file is replaced: below the buttons, which this must not move.
    fn replace(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let Some(plan) = &self.replacing else {
            return;
        };
        let name = plan.file.file_name().unwrap_or_default().to_string_lossy();
        let mut replaces = false;
        ui.horizontal(|ui| {
            let color = Theme::of(ui).warning;
            ui.add(Label::new(
                RichText::new(format!("{name} is there already.")).color(color),
            ));
            replaces = widgets::danger_button(ui, "Replace it").clicked();
        });
        if replaces && let Some(plan) = self.replacing.take() {
            let replace = true;
            send(scene, ExportPlan { replace, ..plan });
        }
    }
}

/// Begins to export. The line above the view says how it goes.
fn send(scene: &mut Scene<'_>, plan: ExportPlan) {
    if scene.send(Command::ExportRecords(plan)).is_some() {
        scene.state.dialog = None;
    }
}

/// How many records that is at most, or what cannot be read in the form.
fn says(ui: &mut Ui, scene: &Scene<'_>, plan: &Result<ExportPlan, String>) {
    let plan = match plan {
        Ok(plan) => plan,
        Err(refusal) => {
            let color = Theme::of(ui).warning;
            ui.add(Label::new(RichText::new(refusal).color(color)).wrap());
            return;
        }
    };
    let topic = scene.picture.topic(&plan.topic);
    let text = match topic.and_then(|topic| most(topic, plan)) {
        _ if topic.is_some_and(|topic| !topic.partitions.iter().all(reported::has_offsets)) => {
            "The number of records is not known".to_owned()
        }
        Some(records) if plan.filter.is_empty() => format!(
            "{}{}",
            reported::about(scene.picture),
            format::counted(records, "record")
        ),
        Some(records) => format!("Looks at {}", format::counted(records, "record")),
        None => "Looks at the records of that time".to_owned(),
    };
    widgets::small(ui, &text);
}

fn partition(ui: &mut Ui, topic: &TopicSnapshot, form: &mut ExportForm) {
    let name = |partition: Option<i32>| match partition {
        None => "All partitions".to_owned(),
        Some(index) => format!("Partition {index}"),
    };
    ComboBox::from_id_salt("partition to export")
        .selected_text(name(form.partition))
        .height(size::MENU)
        .show_ui(ui, |ui| {
            ui.selectable_value(&mut form.partition, None, name(None));
            for partition in &topic.partitions {
                let index = Some(partition.index.0);
                ui.selectable_value(&mut form.partition, index, name(index));
            }
        })
        .response
        .widget_info(|| WidgetInfo::labeled(Role::ComboBox, true, "Partition to export"));
}

/// One end of the records: the log's own, an offset or a time.
fn end(ui: &mut Ui, end: &mut End, [of_log, name]: [&str; 2]) {
    ui.horizontal(|ui| {
        let kinds = [
            (EndKind::Log, of_log),
            (EndKind::Offset, "Offset"),
            (EndKind::Time, "Time"),
        ];
        for (kind, text) in kinds {
            let response = widgets::choice(ui, end.kind == kind, text);
            let response = response.accessible_name(format!("{name}: {text}"));
            if response.clicked() {
                end.kind = kind;
            }
        }
        match end.kind {
            EndKind::Log => {}
            EndKind::Offset => {
                let name = format!("{name} offset");
                widgets::text_field(ui, &mut end.offset, &name, size::FIELD_NUMBER);
            }
            EndKind::Time => {
                let name = format!("{name} time");
                widgets::text_field(ui, &mut end.time, &name, size::FIELD_TIME);
            }
        }
    });
}

/// The text that records must have, and where.
fn filter(ui: &mut Ui, form: &mut ExportForm) {
    ui.horizontal(|ui| {
        widgets::search_field(ui, &mut form.filter, "any text", FILTER);
        widgets::muted(ui, "in");
        ui.checkbox(&mut form.in_key, "key");
        ui.checkbox(&mut form.in_value, "value");
        ui.checkbox(&mut form.in_headers, "headers");
    });
}
