//! The dialogs that confirm aborting a transaction: `read_committed` consumers will never see its records.

use egui::Ui;
use klar_base::ids::ProducerId;
use klar_inspect::Command;

use super::confirm;
use crate::query::transactions::Open;
use crate::scene::Scene;
use crate::widgets;

/// Asks before the transaction of a transactional id is aborted.
pub fn abort(ui: &mut Ui, scene: &mut Scene<'_>, id: &str) {
    let all = scene.open_transactions();
    let is_it = |one: &&Open<'_>| !one.is_stray() && one.can_abort() && one.name() == id;
    let found = all.iter().find(is_it);
    let Some(open) = found else {
        return ended(ui, scene, id);
    };
    widgets::title(ui, &format!("Abort the transaction of {id}"));
    let to = open.writes_to();
    widgets::paragraph(
        ui,
        &format!(
            "What it wrote to {to} stays in the log, but consumers that read committed records only will never be given it. \
             Offsets it was to commit stay as they were. This cannot be undone."
        ),
    );
    widgets::paragraph(
        ui,
        &format!("{id} is fenced: its next request fails, and it has to begin anew."),
    );
    confirm(ui, scene, "Abort transaction", true, |scene| {
        scene.send_from_dialog(Command::AbortTransaction {
            transactional_id: id.to_owned(),
        });
    });
}

/// Asks before what a producer left open is aborted in every partition.
pub fn abort_stray(ui: &mut Ui, scene: &mut Scene<'_>, producer: ProducerId) {
    let all = scene.open_transactions();
    let is_it = |one: &&Open<'_>| one.is_stray() && one.can_abort() && one.producer_id == producer;
    let found = all.iter().find(is_it);
    let Some(open) = found else {
        return ended(ui, scene, &format!("producer {producer}"));
    };
    widgets::title(ui, &format!("Abort what {} left open", open.name()));
    let to = open.writes_to();
    widgets::paragraph(
        ui,
        &format!(
            "Writes an abort marker to {to}. Consumers that read committed records only go on, and will never be given what \
             it wrote there. This cannot be undone."
        ),
    );
    let mut commands = markers(open);
    confirm(ui, scene, "Abort transaction", true, |scene| {
        // The dialog waits for the last one; the others say by themselves how they ended.
        let last = commands.pop();
        for command in commands {
            scene.send(command);
        }
        if let Some(last) = last {
            scene.send_from_dialog(last);
        }
    });
}

/// An abort marker for each partition.
fn markers(open: &Open<'_>) -> Vec<Command> {
    let places = open.places.iter();
    let markers = places.filter_map(|place| {
        Some(Command::AbortHanging {
            topic: place.topic.to_owned(),
            partition: place.partition,
            first: place.open?.first,
        })
    });
    markers.collect()
}

fn ended(ui: &mut Ui, scene: &mut Scene<'_>, name: &str) {
    let sentence = format!("The transaction of {name} has ended, or is being ended.");
    widgets::paragraph(ui, &sentence);
    if widgets::button(ui, "Close").clicked() {
        scene.state.dialog = None;
    }
}
