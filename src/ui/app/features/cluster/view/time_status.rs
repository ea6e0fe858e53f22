//! The line that says that time is slowed or paused, or that replication is frozen.
//!
//! Other views show this in a banner. Here it takes the legend's place, so that slow motion does not shrink the diagram.

use egui::{Align, Layout, Rect, RichText, Role, Ui, UiBuilder, WidgetInfo};
use klar_query::time_control::{real_time_commands, status_text};
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme};

use crate::context::ViewContext;

/// Draws the line into `rect`. Returns false, and draws nothing, while time is real.
pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, rect: Rect) -> bool {
    let Some((title, details)) = status_text(view.snapshot) else {
        return false;
    };
    let theme = ColorTheme::of(ui);
    let layout = Layout::right_to_left(Align::Center);
    let ui = &mut ui.new_child(UiBuilder::new().max_rect(rect).layout(layout));
    let commands = real_time_commands(&view.snapshot.pace).into_iter();
    let can_turn_time = view.abilities.turn_time;
    for (label, command) in commands.rev().filter(|_| can_turn_time) {
        let link = widgets::link(ui, label);
        link.widget_info(|| WidgetInfo::labeled(Role::Button, true, format!("Undo: {label}")));
        if link.clicked() {
            view.send(command);
        }
    }
    ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
        let title = RichText::new(title).font(theme::heading());
        ui.add(egui::Label::new(title.color(theme.warning)).truncate());
        let available = ui.available_width();
        let line = widgets::first_that_fits(ui, &details, theme::body(), theme.muted, available);
        ui.label(line).on_hover_text(&details[0]);
    });
    true
}
