//! Turns klar's own schema registry on and off, and offers that where a record needs it.

use egui::Ui;
use klar_model::{Command, DecodedPart, RegistryCommand};
use klar_widgets as widgets;

use crate::context::ViewContext;

/// Whether klar's own registry can be turned on and off.
pub fn can_switch(view: &ViewContext<'_>) -> bool {
    view.abilities.change_topics && view.profile().controls_registry
}

pub fn switch_registry(view: &mut ViewContext<'_>, is_on: bool) {
    let command = if is_on {
        RegistryCommand::Start { port: None }
    } else {
        RegistryCommand::Stop
    };
    if view.send(Command::Registry(command)).is_some() {
        view.state.preferences.schema_registry = false;
    }
}

/// Whether a key or value cannot be decoded because klar's own registry is off.
pub fn is_waiting_for_registry(view: &ViewContext<'_>, part: &DecodedPart) -> bool {
    let needs_schema = part.fields.is_err() && part.schema_id.is_some();
    needs_schema && view.snapshot.registry.is_none() && can_switch(view)
}

pub fn draw_offer(ui: &mut Ui, view: &mut ViewContext<'_>) {
    ui.horizontal_wrapped(|ui| {
        widgets::muted(ui, "Decoding needs the schema registry, which is off.");
        if widgets::button(ui, "Turn it on").clicked() {
            switch_registry(view, true);
        }
    });
}
