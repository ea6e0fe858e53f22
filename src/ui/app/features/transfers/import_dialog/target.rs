//! The import's topic: its sample, and what the user has chosen instead of following it.

use std::sync::Arc;

use egui::Ui;
use klar_files::{FileRecord, RecordPreparer, TopicExpectation};
use klar_model::{
    Command, DoubtAnswer, FormatChoice, KeyHashChoice, KeyPlacement, RecordPart, RecordSubjects,
    SampleCoverage, WriteChoice, WriteDoubt,
};
use klar_widgets as widgets;

use super::encoding::SampleEncodingCheck;
use crate::components::forms::subjects::{SubjectInput, SubjectInputs};
use crate::components::write_doubts::{self, DoubtResponse};
use crate::components::{key_format, key_placement, topic_samples};
use crate::context::ViewContext;

const PARTS: [RecordPart; 2] = [RecordPart::Key, RecordPart::Value];

pub struct ImportTarget {
    /// It is that of an empty topic until the topic is sampled, or if that is a new one.
    pub sample: Arc<KeyPlacement>,
    is_sampling: bool,
    /// Whether the topic was missing when it was chosen.
    is_new: bool,
    /// What is expected if the user chooses nothing.
    of_topic: TopicExpectation,
    /// The formats that the user has chosen, by [`RecordPart`].
    formats: [Option<FormatChoice>; 2],
    /// The doubts in spite of which the user wants to import this file.
    pub waived: Vec<WriteDoubt>,
    pub choice: WriteChoice,
}

impl Default for ImportTarget {
    /// Until a topic is chosen, there are no records to follow, as with a new one.
    fn default() -> ImportTarget {
        ImportTarget::new("", true)
    }
}

impl ImportTarget {
    fn new(topic: &str, is_new: bool) -> ImportTarget {
        let empty = klar_files::key_routing::infer(
            topic,
            0,
            &Default::default(),
            SampleCoverage::Everything,
        );
        ImportTarget {
            sample: Arc::new(empty),
            is_sampling: false,
            is_new,
            of_topic: TopicExpectation::default(),
            formats: Default::default(),
            waived: Vec::new(),
            choice: WriteChoice::default(),
        }
    }

    /// Brings the subjects and the choice up to date with the topic and the file's first records. Call it in every frame.
    pub fn update(
        &mut self,
        view: &mut ViewContext<'_>,
        topic: &str,
        inputs: &mut SubjectInputs,
        records: &[FileRecord],
    ) {
        if topic != self.sample.topic {
            *self = ImportTarget::new(topic, view.snapshot.topic(topic).is_none());
            for input in [&mut inputs.key, &mut inputs.value] {
                if !input.is_explicit() {
                    *input = SubjectInput::default();
                }
            }
        }
        self.update_sample(view, records);

        for part in PARTS {
            let schema = self.of_topic.schema(part);
            if let Some(subject) = schema.and_then(|schema| schema.subject.clone()) {
                inputs.of_mut(part).follow(subject);
            }
        }
        inputs.update(view.registry().map(AsRef::as_ref), topic);

        self.choice = WriteChoice {
            subjects: RecordSubjects {
                key: inputs.key.stated(),
                value: inputs.value.stated(),
            },
            key_format: self.format(RecordPart::Key, inputs),
            value_format: self.format(RecordPart::Value, inputs),
            partition_by: key_placement::choice(view, topic),
            allows_unlikely_times: false,
            keeps_named_partitions: false,
        };
        for doubt in &self.waived {
            write_doubts::waive(doubt, &mut self.choice);
        }
    }

    fn update_sample(&mut self, view: &mut ViewContext<'_>, records: &[FileRecord]) {
        if self.is_new {
            return;
        }
        let topic = &self.sample.topic;
        let wanted = RecordPreparer::sample_command(topic, &WriteChoice::default(), records, true);
        let Some(Command::SamplePlacement(wanted)) = wanted else {
            return;
        };

        topic_samples::request(view, wanted.clone());
        let Some(sample) = topic_samples::get(view, &wanted) else {
            return;
        };
        self.is_sampling = sample.is_running();

        // A failed sample names no topic. If the topic cannot be read, the check of the whole file says so.
        if let Some(found) = &sample.found
            && found.topic == wanted.topic
            && !Arc::ptr_eq(found, &self.sample)
        {
            self.of_topic = TopicExpectation::of(&Default::default(), found);
            self.sample = Arc::clone(found);
        }
    }

    /// Choosing no subject where one is offered means that the part is written as it is.
    fn format(&self, part: RecordPart, inputs: &SubjectInputs) -> FormatChoice {
        let input = inputs.of(part);
        if input.is_explicit() && input.choice().is_none() {
            return self.formats[part as usize]
                .clone()
                .unwrap_or(FormatChoice::Text);
        }
        FormatChoice::Auto
    }

    pub fn is_sampling(&self) -> bool {
        self.is_sampling
    }

    /// Draws the formats that apply, and the doubt with its answers.
    pub fn draw(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        inputs: &mut SubjectInputs,
        check: &SampleEncodingCheck,
        doubt: Option<&WriteDoubt>,
    ) {
        // The topic's records may answer a doubt, and an answer that was given earlier would override them.
        if self.is_sampling() {
            return;
        }

        let has_key_doubt = matches!(doubt, Some(WriteDoubt::OtherKeyFormat { .. }));
        if has_key_doubt
            || check.changes_keys && self.choice.subjects.key.is_none()
            || self.formats[RecordPart::Key as usize].is_some()
        {
            let mut chosen = Some(self.choice.key_format.clone());
            if key_format::draw_menu(ui, &mut chosen) {
                self.choose_format(inputs, RecordPart::Key, chosen.unwrap_or_default());
            }
        }
        if check.follows_values {
            ui.horizontal(|ui| {
                widgets::muted(ui, "The values are encoded like the topic's.");
                if widgets::link(ui, "Do not encode them").clicked() {
                    self.choose_format(inputs, RecordPart::Value, FormatChoice::Text);
                }
            });
        }

        for part in PARTS {
            let current = inputs.of(part).choice();
            if let Some(other) =
                write_doubts::draw_other_subjects(ui, &self.of_topic, part, current)
            {
                inputs.of_mut(part).choose(Some(other));
            }
        }
        if let Some(doubt) = doubt {
            self.draw_doubt(ui, view, inputs, doubt, check.follows_values);
        }
    }

    fn draw_doubt(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        inputs: &mut SubjectInputs,
        doubt: &WriteDoubt,
        follows_values: bool,
    ) {
        // One odd record must not turn all others into text.
        let mut waived = self.choice.clone();
        let can_waive = write_doubts::waive(doubt, &mut waived)
            && !(follows_values && waived.value_format == FormatChoice::Text);
        let response = write_doubts::draw(
            ui,
            std::slice::from_ref(doubt),
            can_waive.then_some("Keep as it is"),
        );
        if matches!(doubt, WriteDoubt::MissingTypeId { .. }) {
            widgets::small_wrapped(ui, "To add the header, give the file that column.");
        }

        match response {
            // Headers come from the file's columns.
            None | Some(DoubtResponse::Answer(DoubtAnswer::AddHeader { .. })) => return,
            Some(DoubtResponse::SendAsTyped) => self.waived.push(doubt.clone()),
            Some(DoubtResponse::Answer(DoubtAnswer::UseSubject(part, subject))) => {
                inputs.of_mut(part).choose(Some(subject));
            }
            Some(DoubtResponse::Answer(DoubtAnswer::FollowTopic(part))) => {
                self.choose_format(inputs, part, FormatChoice::Auto);
            }
            Some(DoubtResponse::Answer(DoubtAnswer::UseHash(hash))) => {
                key_placement::choose(view, &self.sample.topic, KeyHashChoice::Hash(hash));
            }
        }
        ui.ctx().request_repaint();
    }

    fn choose_format(
        &mut self,
        inputs: &mut SubjectInputs,
        part: RecordPart,
        format: FormatChoice,
    ) {
        inputs.of_mut(part).choose(None);
        self.formats[part as usize] = Some(format);
        self.waived.retain(|doubt| doubt.part() != part);
    }
}
