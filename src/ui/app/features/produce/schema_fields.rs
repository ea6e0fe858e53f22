//! The produce panel's part for schemas: the subject of the key or value, an example, and whether the JSON fits.

use egui::Ui;
use klar_model::{RecordPart, RegistryStatus};
use klar_query::format;
use klar_widgets as widgets;

use super::form::{BytesField, ProduceForm, ProduceMode};
use crate::components::subject_choice;
use crate::context::ViewContext;
use crate::context::state::ViewKey;

/// Draws the choice of subject below a field that holds text.
pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, form: &mut ProduceForm, part: RecordPart) {
    let (field, input) = match part {
        RecordPart::Key => (&mut form.key, &mut form.subjects.key),
        RecordPart::Value => (&mut form.value, &mut form.subjects.value),
    };
    if !field.can_be_encoded() {
        return;
    }
    if !subject_choice::is_offered(view, input) {
        let is_unread = view
            .registry()
            .map(|one| one.status != RegistryStatus::Ready);
        if part == RecordPart::Value
            && is_unread == Some(true)
            && widgets::link(ui, "The schema registry is not available").clicked()
        {
            view.state.go_to(ViewKey::Schemas);
        }
        return;
    }
    subject_choice::draw(ui, view, part, input);
    let Some(subject) = input.encoder() else {
        return;
    };
    let insert = widgets::link(ui, "Insert example")
        .on_hover_text("Replaces the text with JSON that fits the schema");
    let name = format!("Insert example {}", part.name());
    if insert.accessible_name(name).clicked() {
        let mut example = subject.encoder.example();
        if part == RecordPart::Key {
            // The key's field has a single line.
            example = example.lines().map(str::trim).collect();
        }
        *field = BytesField::from_bytes(Some(example.as_bytes()));
        field.blank_is_empty_string = false;
    }
}

/// Checks that the key and the value fit their schemas. The error names the field that does not.
///
/// Placeholders get the same values in every frame, so that the result does not flicker. Content that is too long to
/// edit is checked only when it is sent.
pub fn check(view: &ViewContext<'_>, form: &ProduceForm) -> Result<(), String> {
    let subjects = form.record_subjects();
    let parts = [
        (RecordPart::Key, subjects.key, &form.key, &form.subjects.key),
        (
            RecordPart::Value,
            subjects.value,
            &form.value,
            &form.subjects.value,
        ),
    ];
    let expands = form.mode == ProduceMode::AtRate || !form.literal_placeholders;
    for (part, _, field, input) in parts
        .into_iter()
        .filter(|(_, subject, ..)| subject.is_some())
    {
        let named = |why: String| format!("{}: {why}", format::capitalized(part.name()));
        if let Some(problem) = input.problem() {
            return Err(named(problem.clone()));
        }
        let Some((encoder, text)) = input.encoder().zip(field.template_text()) else {
            continue;
        };
        if text.trim().is_empty() {
            return Err(named("enter JSON, or insert the example".to_owned()));
        }
        let template = if expands { text } else { "" };
        let filled =
            klar_source::expand_template(template, form.sent_count, view.wall_time().as_time(), 0)?;
        let json = filled.as_deref().unwrap_or(text);
        let encoded = encoder.encode(json.as_bytes());
        encoded.map_err(|mismatch| named(mismatch.to_string()))?;
    }
    Ok(())
}
