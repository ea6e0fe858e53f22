//! Shows that the window is attached to a klar in another process, or why it is not.

use egui::{CentralPanel, Frame, Label, Margin, Panel, RichText, ScrollArea, Ui};
use klar_source::attached::AttachStatus;
use klar_widgets as widgets;
use klar_widgets::status_line::frame;
use klar_widgets::theme::{self, ColorTheme, space};

/// The height, in points, beyond which the details scroll while the cluster is shown below them.
const DETAILS_HEIGHT: f32 = 72.0;

/// Fills the window while there is no snapshot to show.
pub fn draw_alone(ui: &mut Ui, status: &AttachStatus) {
    let around = Frame::new()
        .fill(ColorTheme::of(ui).window)
        .inner_margin(space::XL);
    CentralPanel::no_frame()
        .frame(around)
        .show(ui, |ui| draw_box(ui, status, f32::INFINITY));
}

/// Draws a banner at the top once the window is detached. Until then it draws a status line, if the layout `has_room`.
pub fn draw(ui: &mut Ui, status: &AttachStatus, has_room: bool) {
    let theme = ColorTheme::of(ui);
    let around = Frame::new()
        .fill(theme.panel)
        .inner_margin(Margin::symmetric(space::M as i8, space::XS as i8));
    if status.detached.is_some() {
        Panel::top("detached")
            .resizable(false)
            .frame(around)
            .show(ui, |ui| draw_box(ui, status, DETAILS_HEIGHT));
    } else if has_room {
        let text = format!(
            "Attached to {} · Closing this window leaves the cluster running.",
            status.target
        );
        let line = Label::new(RichText::new(text).color(theme.muted)).truncate();
        Panel::bottom("attached")
            .resizable(false)
            .frame(around)
            .show(ui, |ui| ui.add(line));
    }
}

fn draw_box(ui: &mut Ui, status: &AttachStatus, details_height: f32) {
    let theme = ColorTheme::of(ui);
    let (color, title, details) = match &status.detached {
        Some(reason) => (theme.bad, reason.title, reason.details.as_str()),
        None => (
            theme.accent,
            "Attaching…",
            "Waiting for the cluster. A command such as ssh may be asking for a password in the terminal.",
        ),
    };
    frame(ui, color).show(ui, |ui| {
        ui.set_width(ui.available_width());
        ui.spacing_mut().item_spacing.y = space::XS;
        ui.horizontal(|ui| {
            ui.label(RichText::new(title).font(theme::heading()).color(color));
            let target = RichText::new(&status.target).font(theme::mono());
            ui.add(Label::new(target.color(theme.muted)).truncate());
        });
        let details = match status.received_at {
            Some(_) => &format!("{details} The window shows the last state that it received."),
            None => details,
        };
        let area = ScrollArea::vertical().id_salt("attachment");
        area.max_height(details_height)
            .show(ui, |ui| widgets::paragraph(ui, details));
    });
}
