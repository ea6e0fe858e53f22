//! The dialog that asks for how long klar may change a remote cluster.

use egui::Ui;
use klar_model::{Command, MAX_UNLOCKED_MIN};
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, space};

use crate::components::dialog_buttons::{button_row, dismiss_button, draw_command_failure};
use crate::context::ViewContext;

const DURATION_CHOICES_MIN: [u32; 3] = [5, 15, MAX_UNLOCKED_MIN];

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) {
    widgets::title(ui, "Unlock this cluster?");
    draw_cluster_name(ui, view);
    widgets::paragraph(
        ui,
        "While it is unlocked, you can produce, consume, and change topics and groups. Destructive changes still ask \
         you to type a name. When the time is up, klar locks the cluster and stops its own producers, consumers and \
         imports.",
    );
    ui.add_space(space::S);
    button_row(ui, |ui| {
        for minutes in DURATION_CHOICES_MIN {
            let button = if minutes == DURATION_CHOICES_MIN[0] {
                widgets::primary_button
            } else {
                widgets::button
            };
            if button(ui, &format!("Unlock for {minutes} min")).clicked() {
                view.send_from_dialog(Command::Unlock { minutes });
            }
        }
        dismiss_button(ui, view, "Cancel");
    });
    draw_command_failure(ui, view);
}

/// Names the cluster that a dialog acts on, in red if it is marked as production.
pub fn draw_cluster_name(ui: &mut Ui, view: &ViewContext<'_>) {
    let Some(remote) = view.remote() else {
        return;
    };
    let (kind, ink) = if remote.marked {
        ("Production cluster", ColorTheme::of(ui).bad)
    } else {
        ("Cluster", ColorTheme::of(ui).text)
    };
    let text = format!("{kind} {}", remote.name);
    let line = widgets::elided(ui, &text, theme::heading(), ink, ui.available_width());
    ui.label(line).on_hover_text(&view.snapshot.bootstrap);
}
