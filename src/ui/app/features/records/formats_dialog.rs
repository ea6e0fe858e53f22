//! The dialog that chooses how a topic's keys and values are decoded.

use egui::Ui;
use klar_model::{FormatChoice, TopicFormats};
use klar_widgets::theme::{size, space};
use klar_widgets::{self as widgets, PropertyList};

use super::state::{set_topic_formats, topic_formats};
use crate::components::dialog_buttons::dismiss_button;
use crate::components::file_field::{FileField, FilePurpose};
use crate::context::ViewContext;

/// Every choice except a `.proto` file, which needs more input.
const CHOICES: [(FormatChoice, &str); 12] = [
    (FormatChoice::Auto, "Automatic"),
    (FormatChoice::Registry, "Schema registry"),
    (FormatChoice::Json, "JSON"),
    (FormatChoice::Text, "String"),
    (FormatChoice::Short, "Short (16 bits)"),
    (FormatChoice::Integer, "Integer (32 bits)"),
    (FormatChoice::Long, "Long (64 bits)"),
    (FormatChoice::Float, "Float"),
    (FormatChoice::Double, "Double"),
    (FormatChoice::Uuid, "UUID"),
    (FormatChoice::Bytes, "Bytes"),
    (FormatChoice::Protobuf, "Protobuf without a schema"),
];
const PROTO_FILE: &str = "Protobuf from a .proto file";

#[derive(Default)]
pub struct TopicFormatsDialog {
    key: FormatInput,
    value: FormatInput,
}

/// What is chosen for the keys or for the values.
#[derive(Default)]
struct FormatInput {
    /// The index in [`CHOICES`]; `None` is a `.proto` file.
    choice: Option<usize>,
    file: FileField,
    message: String,
}

impl TopicFormatsDialog {
    pub fn on_open(&mut self, view: &ViewContext<'_>, topic: &str) {
        let formats = topic_formats(view.state, view.snapshot, topic);
        self.key = FormatInput::new(&formats.key);
        self.value = FormatInput::new(&formats.value);
    }

    pub fn draw(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>, topic: &str) {
        widgets::title(ui, "Key and value formats");
        let explanation = format!(
            "klar recognises the format of each record. Choose one if it gets `{topic}` wrong. This changes only how \
             records are shown, filtered and exported."
        );
        widgets::paragraph(ui, &explanation);
        widgets::property_list(ui, |fields| {
            self.key.draw(fields, "Key");
            self.value.draw(fields, "Value");
        });
        ui.add_space(space::S);
        ui.horizontal(|ui| {
            let chosen = self.key.to_choice().zip(self.value.to_choice());
            if widgets::primary_button_if(ui, chosen.is_some(), "Apply").clicked()
                && let Some((key, value)) = chosen
            {
                let formats = TopicFormats { key, value };
                set_topic_formats(view.state, view.snapshot, topic, formats);
                view.state.dialog = None;
            }
            dismiss_button(ui, view, "Cancel");
        });
    }
}

impl FormatInput {
    fn new(format: &FormatChoice) -> FormatInput {
        match format {
            FormatChoice::ProtoFile { file, message } => FormatInput {
                choice: None,
                file: FileField::new(file),
                message: message.clone().unwrap_or_default(),
            },
            format => FormatInput {
                choice: CHOICES.iter().position(|(choice, _)| choice == format),
                ..FormatInput::default()
            },
        }
    }

    /// `None` while the file is missing.
    fn to_choice(&self) -> Option<FormatChoice> {
        if let Some(index) = self.choice {
            return Some(CHOICES[index].0.clone());
        }
        let message = self.message.trim();
        (!self.file.is_empty()).then(|| FormatChoice::ProtoFile {
            file: self.file.absolute(),
            message: (!message.is_empty()).then(|| message.to_owned()),
        })
    }

    fn draw(&mut self, fields: &mut PropertyList<'_>, part: &str) {
        self.file.poll();
        let label = |choice: Option<usize>| choice.map_or(PROTO_FILE, |index| CHOICES[index].1);
        fields.field(part, |ui| {
            let (name, current) = (format!("{part} format"), label(self.choice));
            widgets::drop_down(ui, &name, current, size::FILTER, |ui| {
                ui.spacing_mut().item_spacing.y = 0.0;
                ui.spacing_mut().interact_size.y = size::LINK_ROW;
                for choice in (0..CHOICES.len()).map(Some).chain([None]) {
                    ui.selectable_value(&mut self.choice, choice, label(choice));
                }
            });
        });
        if self.choice.is_some() {
            return;
        }
        fields.field("File", |ui| {
            let purpose = FilePurpose::Read("Choose a .proto file");
            self.file.draw(ui, &format!("{part} .proto file"), purpose);
            self.file.draw_hint(ui);
        });
        fields.field("Message", |ui| {
            let (name, hint) = (format!("{part} message"), "the file's first message");
            widgets::hinted_field(ui, &mut self.message, &name, hint);
        });
    }
}
