//! A Kafka term found in the palette. It shows the same card that the term's label opens elsewhere.

use egui::Ui;

use crate::query::words;
use crate::scene::Scene;
use crate::widgets;

pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, term: &str) {
    if let Some(word) = words::named(term) {
        let here = scene.state.selection.here(scene.picture, scene.now);
        widgets::word_card(ui, word, &here);
    }
    if widgets::button(ui, "Close").clicked() {
        scene.state.dialog = None;
    }
}
