//! Basic Kafka terms for beginners, each with an example from the cluster.

use egui::Ui;

use super::header;
use crate::query::glossary;
use crate::view_context::ViewContext;
use crate::widgets;

pub fn draw(ui: &mut Ui, view: &ViewContext<'_>) {
    header(ui, "Words", "");
    let hint = "Click a word with a dot, anywhere, to read it with this cluster's own values.";
    widgets::small_wrapped(ui, hint);
    let here = view
        .state
        .selection
        .example_context(view.snapshot, view.now);
    for word in glossary::introductory() {
        widgets::divider(ui);
        widgets::term_heading(ui, word);
        let [what, _] = word.definition;
        let text = match word.example_sentence(&here) {
            Some(example) => format!("{what} {example}"),
            None => what.to_owned(),
        };
        widgets::paragraph(ui, &text);
    }
}
