//! Asks for how long klar may change a remote cluster.

use egui::Ui;
use klar_inspect::{Command, MAX_UNLOCKED_MIN};

use super::failure;
use crate::scene::Scene;
use crate::theme::{self, Theme, space};
use crate::widgets;

const MINUTES: [u32; 3] = [5, 15, MAX_UNLOCKED_MIN];

pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>) {
    widgets::title(ui, "Unlock this cluster?");
    which_cluster(ui, scene);
    widgets::paragraph(
        ui,
        "While it is unlocked you can produce, consume, and change topics and groups. Anything destructive \
         still asks for its name. When the time is over, klar locks the cluster and stops its own producers, \
         consumers and imports.",
    );
    ui.add_space(space::S);
    ui.horizontal(|ui| {
        for minutes in MINUTES {
            let button = if minutes == MINUTES[0] {
                widgets::primary_button
            } else {
                widgets::button
            };
            if button(ui, &format!("Unlock for {minutes} min")).clicked() {
                scene.send_from_dialog(Command::Unlock { minutes });
            }
        }
        if widgets::button(ui, "Cancel").clicked() {
            scene.state.dialog = None;
        }
    });
    failure(ui, scene);
}

/// Names the cluster that a dialog acts on, in red if it is marked as production.
pub fn which_cluster(ui: &mut Ui, scene: &Scene<'_>) {
    let Some(remote) = scene.remote() else {
        return;
    };
    let (kind, ink) = if remote.marked {
        ("Production cluster", Theme::of(ui).bad)
    } else {
        ("Cluster", Theme::of(ui).text)
    };
    let text = format!("{kind} {}", remote.name);
    let line = widgets::elided(ui, &text, theme::heading(), ink, ui.available_width());
    ui.label(line).on_hover_text(&scene.picture.bootstrap);
}
