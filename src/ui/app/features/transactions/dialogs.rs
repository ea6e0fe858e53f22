//! The dialogs that confirm aborting a transaction: `read_committed` consumers will never see its records.

use egui::Ui;
use klar_base::ids::ProducerId;
use klar_model::Command;
use klar_query::transactions::OpenTransactionInfo;
use klar_widgets as widgets;

use crate::components::dialog_buttons::{dismiss_button, draw_confirm_buttons};
use crate::context::ViewContext;

/// Asks before the transaction of a transactional id is aborted.
pub fn draw_abort(ui: &mut Ui, view: &mut ViewContext<'_>, id: &str) {
    let all = view.open_transactions();
    let is_it =
        |one: &&OpenTransactionInfo<'_>| !one.is_orphaned() && one.can_abort() && one.name() == id;
    let found = all.iter().find(is_it);
    let Some(open) = found else {
        return draw_already_ended(ui, view, id);
    };
    widgets::title(ui, &format!("Abort the transaction of {id}"));
    let to = open.partitions_text();
    widgets::paragraph(
        ui,
        &format!(
            "Its records in {to} stay in the log, but consumers with read_committed will never receive them. Its \
             pending offset commits are discarded. This cannot be undone."
        ),
    );
    widgets::paragraph(
        ui,
        &format!("{id} will be fenced: its next request fails, and it must be restarted."),
    );
    draw_confirm_buttons(ui, view, "Abort transaction", true, |view| {
        view.send_from_dialog(Command::AbortTransaction {
            transactional_id: id.to_owned(),
        });
    });
}

/// Asks before a producer's hanging transaction is aborted in every partition.
pub fn draw_abort_stray(ui: &mut Ui, view: &mut ViewContext<'_>, producer: ProducerId) {
    let all = view.open_transactions();
    let is_it = |one: &&OpenTransactionInfo<'_>| {
        one.is_orphaned() && one.can_abort() && one.producer_id == producer
    };
    let found = all.iter().find(is_it);
    let Some(open) = found else {
        return draw_already_ended(ui, view, &format!("producer {producer}"));
    };
    widgets::title(
        ui,
        &format!("Abort the open transaction of {}", open.name()),
    );
    let to = open.partitions_text();
    widgets::paragraph(
        ui,
        &format!(
            "Writes an abort marker to {to}. Consumers with read_committed can then continue, and will never receive \
             its records there. This cannot be undone."
        ),
    );
    let mut commands = abort_commands(open);
    draw_confirm_buttons(ui, view, "Abort transaction", true, |view| {
        // The dialog waits for the last command; the others report their results as notices.
        let last = commands.pop();
        for command in commands {
            view.send(command);
        }
        if let Some(last) = last {
            view.send_from_dialog(last);
        }
    });
}

/// The commands that write an abort marker to each partition.
fn abort_commands(open: &OpenTransactionInfo<'_>) -> Vec<Command> {
    let places = open.partitions.iter();
    let markers = places.filter_map(|place| {
        Some(Command::AbortHanging {
            topic: place.topic.to_owned(),
            partition: place.partition,
            first: place.open?.first,
        })
    });
    markers.collect()
}

fn draw_already_ended(ui: &mut Ui, view: &mut ViewContext<'_>, name: &str) {
    let sentence = format!("The transaction of {name} has already ended, or is ending.");
    widgets::paragraph(ui, &sentence);
    dismiss_button(ui, view, "Close");
}
