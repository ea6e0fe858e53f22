//! A client connection as its broker sees it.

use egui::Ui;
use klar_base::ids::{BrokerId, ConnectionId};

use super::{header, missing_item_panel};
use crate::view_context::ViewContext;
use crate::{format, widgets};

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, broker: BrokerId, id: ConnectionId) {
    let mut connections = view.snapshot.connections.iter();
    let found = connections.find(|c| (c.broker, c.id) == (broker, id));
    let Some(connection) = found else {
        missing_item_panel(
            ui,
            &format!("Connection {id}"),
            "client",
            "This client has disconnected.",
        );
        return;
    };
    let name = if connection.client_id.is_empty() {
        "no client id"
    } else {
        &connection.client_id
    };
    view.focus.counters = true;
    header(ui, name, "client");
    widgets::property_list(ui, |facts| {
        facts.mono("From", &connection.peer);
        facts.mono("Broker", &connection.broker.to_string());
        facts.text("Software", &connection.software);
        facts.mono(
            "Connected",
            &format::moment(view.now, connection.since.as_ms()),
        );
        facts.mono("Requests", &format::count(connection.requests));
        facts.mono("Errors", &format::count(connection.errors));
        facts.text("Last request", &connection.last_api);
    });
}
