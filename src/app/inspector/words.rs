//! Basic Kafka terms for beginners, each with an example from the cluster.

use egui::Ui;

use super::header;
use crate::query::words;
use crate::scene::Scene;
use crate::widgets;

pub fn draw(ui: &mut Ui, scene: &Scene<'_>) {
    header(ui, "Words", "");
    let hint = "Click a word with a dot, anywhere, to read it with this cluster's own values.";
    widgets::small_wrapped(ui, hint);
    let here = scene.state.selection.here(scene.picture, scene.now);
    for word in words::first() {
        widgets::divider(ui);
        widgets::term_heading(ui, word);
        let [what, _] = word.says;
        let said = match word.here(&here) {
            Some(example) => format!("{what} {example}"),
            None => what.to_owned(),
        };
        widgets::paragraph(ui, &said);
    }
}
