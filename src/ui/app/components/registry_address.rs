//! Copies the schema registry's address, and asks before klar first calls it.

use egui::{Label, RichText, Ui};
use klar_model::{Command, RegistryCommand};
use klar_model::{RegistryStatus, one_line};
use klar_widgets as widgets;
use klar_widgets::theme::{self, space};

use crate::context::ViewContext;
use crate::context::state::ClusterListRequest;

pub fn copy_address(view: &mut ViewContext<'_>) {
    if let Some(registry) = view.registry() {
        view.copy(registry.url.clone(), "Registry address copied");
    }
}

/// Asks whether klar may call a remote cluster's registry. Draws nothing once that is confirmed.
pub fn draw_confirmation_request(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let registry = view.registry().filter(|_| view.present.is_none());
    let Some(registry) = registry.filter(|one| one.status == RegistryStatus::Unconfirmed) else {
        return;
    };
    widgets::card(ui, |ui| {
        ui.set_width(ui.available_width());
        widgets::heading(ui, "Use this schema registry?");
        // The address wraps instead of being shortened, because its end may decide where it leads.
        let url = RichText::new(one_line(&registry.url)).font(theme::mono());
        ui.add(Label::new(url).wrap().selectable(true));
        widgets::paragraph(
            ui,
            "The connection's settings name this address. klar needs it to decode records, and will send it any \
             credentials that they have for the registry.",
        );
        if widgets::primary_button(ui, "Use this registry").clicked() {
            confirm_address(view, &registry.url);
        }
    });
    ui.add_space(space::S);
}

/// Allows klar to call a remote registry at this address, now and whenever this cluster is opened.
pub fn confirm_address(view: &mut ViewContext<'_>, url: &str) {
    let command = RegistryCommand::ConfirmAddress { url: url.into() };
    if view.send(Command::Registry(command)).is_some() {
        view.state.clusters.request = Some(ClusterListRequest::ConfirmRegistry(url.into()));
    }
}
