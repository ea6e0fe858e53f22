//! The dialog that confirms a simulated power loss, and says what an ack guarantees in that case.

use egui::Ui;
use klar_model::{Command, Durability};
use klar_widgets as widgets;

use crate::components::dialog_buttons::draw_confirm_buttons;
use crate::context::ViewContext;

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) {
    widgets::title(ui, "Power cut");
    widgets::paragraph(
        ui,
        "Simulates a power cut: all brokers die at once, every file loses its unsynced data, and the brokers that \
         were running restart.",
    );
    widgets::paragraph(ui, describe_data_at_risk(view.snapshot.durability));
    widgets::paragraph(
        ui,
        "klar lists the lost records of each partition. This cannot be undone.",
    );
    draw_confirm_buttons(ui, view, "Power cut", true, |view| {
        view.send_from_dialog(Command::PullPlug);
    });
}

/// Describes what a power loss can lose under this durability setting.
fn describe_data_at_risk(durability: Durability) -> &'static str {
    match durability {
        Durability::Os => {
            "Durability is os: records are acknowledged before they reach the disk. Those acknowledged since the \
             last sync, up to about a second ago, may be lost on every replica."
        }
        Durability::Batch => {
            "Durability is batch: records are acknowledged only once they are on disk, so no acknowledged record is \
             lost."
        }
        Durability::Memory => {
            "Durability is memory: nothing is on disk, so all topics and records will be lost."
        }
    }
}
