//! How klar is connected to a remote cluster, and the load that it causes.

use egui::Ui;
use egui::{Button, RichText};
use klar_model::RemoteSnapshot;
use klar_query::format;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme};

use crate::context::ViewContext;
use crate::context::state::ViewKey;

/// Stands in for the list of listeners.
pub fn draw_listener(ui: &mut Ui, view: &ViewContext<'_>) {
    if let Some(RemoteSnapshot { security, .. }) = view.remote() {
        let text = format!("klar sees only the listener that it connects to:\n{security}");
        widgets::placeholder(ui, &text, None);
    }
}

/// Draws the load that klar puts on the cluster, against its budget.
pub fn draw_budget(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let Some(remote) = view.remote() else {
        return;
    };
    let usage = remote.spent;
    let text = format!(
        "klar's load: {} of {} requests/s · {} of {}/s",
        usage.requests_per_s,
        usage.max_requests_per_s,
        format::bytes(usage.bytes_per_s),
        format::bytes(usage.max_bytes_per_s),
    );
    let text = RichText::new(text)
        .font(theme::mono_small())
        .color(ColorTheme::of(ui).muted);
    let response = ui.add(Button::new(text).frame(false));
    if response
        .on_hover_text("Show the connection and its budget (0)")
        .clicked()
    {
        view.state.go_to(ViewKey::Start);
    }
}
