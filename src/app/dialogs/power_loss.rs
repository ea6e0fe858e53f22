//! The dialog that confirms a simulated power loss, and says what an ack guarantees in that case.

use egui::Ui;
use klar_inspect::{Command, Durability};

use super::draw_confirm_buttons;
use crate::view_context::ViewContext;
use crate::widgets;

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) {
    widgets::title(ui, "Pull the plug");
    widgets::paragraph(
        ui,
        "Every broker ends at this moment, every file is cut to what was synced, and those that ran start again: \
         what a power loss does to machines that share one power strip.",
    );
    widgets::paragraph(ui, describe_data_at_risk(view.snapshot.durability));
    widgets::paragraph(
        ui,
        "What was lost is told, partition by partition. This cannot be undone.",
    );
    draw_confirm_buttons(ui, view, "Pull the plug", true, |view| {
        view.send_from_dialog(Command::PullPlug);
    });
}

/// Describes what a power loss can lose under this durability setting.
fn describe_data_at_risk(durability: Durability) -> &'static str {
    match durability {
        Durability::Os => {
            "Durability is os: an ack waits until a record is written, not until it is on the disk. What was \
             acknowledged since the last sync, up to about a second, may be gone from every replica."
        }
        Durability::Batch => {
            "Durability is batch: an ack waits until a record is on the disk. Nothing that was acknowledged is lost."
        }
        Durability::Memory => {
            "Durability is memory: nothing is on a disk. Every topic and every record will be gone."
        }
    }
}
