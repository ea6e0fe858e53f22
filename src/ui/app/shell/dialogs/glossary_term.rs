//! The dialog for a Kafka term found in the palette. It shows the same card that the term's label opens elsewhere.

use egui::Ui;
use klar_query::glossary;
use klar_widgets as widgets;

use crate::components::dialog_buttons::dismiss_button;
use crate::context::ViewContext;

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, term: &str) {
    if let Some(word) = glossary::by_term(term) {
        let here = view
            .state
            .location
            .selection
            .example_context(view.snapshot, view.now);
        widgets::glossary_card(ui, word, &here);
    }
    dismiss_button(ui, view, "Close");
}
