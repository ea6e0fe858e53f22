//! The editor of the record's value: the text, its tools, and the note on what will be sent.

use std::sync::Arc;

use egui::Ui;
use klar_model::{Failure, RecordPart};
use klar_query::json_format;
use klar_widgets as widgets;
use klar_widgets::text_view::TextView;
use klar_widgets::theme::{size, space};

use super::form::{FieldEncoding, ProduceForm};
use super::value::{ValueField, looks_like_json};
use super::value_check::{ValueChecker, ValueVerdict};
use super::{field, schema_fields};
use crate::context::ViewContext;

/// Below this height, the form scrolls instead.
pub const MIN_TEXT_HEIGHT: f32 = 140.0;
/// Up to this height, a copy's text leaves only one row of the fields below it in sight.
const COPY_TEXT_HEIGHT: f32 = 340.0;
const FORMAT_BUTTON_WIDTH: f32 = 3.0 * size::CONTROL;

#[derive(Debug, Clone, Default)]
pub struct ValueEditor {
    pub text_view: TextView,
    /// The form's text when `text_view` last agreed with it.
    shown: Option<Arc<String>>,
    checker: ValueChecker,
    /// `None` while the value is being checked.
    pub verdict: Option<ValueVerdict>,
    /// The height of the text when it was last drawn.
    pub height: f32,
}

impl ValueEditor {
    /// Takes over a text that the form got from elsewhere, such as an example, and renews the verdict.
    pub fn update(&mut self, view: &ViewContext<'_>, form: &ProduceForm) {
        let text = &form.value.text;
        match self.shown.replace(Arc::clone(text)) {
            None => self.text_view.edit(text.to_string()),
            Some(shown) if shown != *text => self.text_view.replace_text(text.to_string()),
            Some(_) => {}
        }

        self.verdict = self
            .checker
            .verdict(view.ctx, form, view.wall_time().as_time());
        let error = self
            .verdict
            .as_ref()
            .and_then(|verdict| verdict.error.clone());
        self.text_view.set_error(error);
    }

    /// Draws the tools, and below them the text with this height.
    pub fn draw(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        form: &mut ProduceForm,
        height: f32,
    ) {
        let mut formats = false;
        field::pair(
            ui,
            form,
            |ui, form| formats = self.draw_tools(ui, &mut form.value),
            |ui, form| schema_fields::draw(ui, view, form, RecordPart::Value),
        );
        if formats {
            self.format(view, &mut form.value);
        }
        if form.value.encoding == FieldEncoding::Null {
            self.height = 0.0;
            return;
        }

        self.height = height.max(MIN_TEXT_HEIGHT);
        if form.original.is_some() {
            let in_sight =
                ui.clip_rect().height() - ui.min_rect().height() - size::CONTROL - space::S;
            self.height = self.height.max(in_sight.min(COPY_TEXT_HEIGHT).floor());
        }

        if self
            .text_view
            .show(ui, "Record value", self.height)
            .changed()
        {
            form.value.set_text(self.text_view.text());
            self.shown = Some(Arc::clone(&form.value.text));
        }
    }

    /// Returns true if *Format* was clicked.
    fn draw_tools(&mut self, ui: &mut Ui, value: &mut ValueField) -> bool {
        field::draw_encoding_choice(ui, "Value", &mut value.encoding, "Tombstone");
        if value.encoding == FieldEncoding::Null {
            return false;
        }

        let format = ui.horizontal(|ui| {
            self.text_view
                .find_box(ui, ui.available_width() - FORMAT_BUTTON_WIDTH);
            widgets::button_if(ui, value.is_text(), "Format", "Hex is not JSON.")
        });
        format.inner.clicked()
    }

    pub fn draw_summary(&mut self, ui: &mut Ui, form: &mut ProduceForm) {
        let is_edited_json = form.value.untouched().is_none() && looks_like_json(&form.value.text);
        let has_error = self
            .verdict
            .as_ref()
            .is_some_and(|verdict| verdict.error.is_some());
        if is_edited_json && !has_error && form.record_subjects().value.is_none() {
            ui.checkbox(&mut form.value.minifies, "Minify");
        }

        let Some(verdict) = &self.verdict else {
            widgets::small(ui, "Checking…");
            return;
        };
        if let Some(error) = &verdict.error
            && widgets::link(ui, &format!("Go to line {}", error.line)).clicked()
        {
            self.text_view.reveal_error();
            self.text_view.focus();
        }
        if !verdict.summary.is_empty() {
            widgets::small_wrapped(ui, &verdict.summary);
        }
    }

    /// Indents JSON as one step that can be undone, or goes to what prevents that.
    pub fn format(&mut self, view: &mut ViewContext<'_>, value: &mut ValueField) {
        match json_format::indent(&value.text) {
            Ok(indented) => value.set_text(&indented),
            Err(error) => {
                view.notices.show_failure(
                    view.wall,
                    &Failure::new("Not formatted", error.to_string(), ""),
                );
                self.text_view.set_error(Some(error));
                self.text_view.reveal_error();
            }
        }
        self.text_view.focus();
    }
}
