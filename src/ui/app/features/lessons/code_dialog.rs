//! The dialog that shows the running experiment as a few lines for a real client.

use egui::Ui;
use klar_lessons::CONSOLE_TOOLS;
use klar_widgets as widgets;

use super::state::LessonController;
use crate::components::dialog_buttons::{button_row, dismiss_button};
use crate::components::sample_program::{self, draw_code};
use crate::context::ViewContext;

/// The height of everything in the window other than the program, in points.
const CHROME_HEIGHT: f32 = 300.0;

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let Some(lesson) = view
        .state
        .features
        .get::<LessonController>()
        .visible()
        .cloned()
    else {
        widgets::paragraph(ui, "The experiment has ended.");
        dismiss_button(ui, view, "Close");
        return;
    };
    let programs: Vec<(&str, &str)> = lesson.code.programs().collect();
    widgets::title(ui, "Do this with a real client");
    widgets::paragraph(
        ui,
        "Run it during the last step, and stop it before you go on. What it writes appears on the stage.",
    );
    let preferred = &mut view.state.preferences.snippet;
    let mut chosen = programs
        .iter()
        .position(|(client, _)| client == preferred)
        .unwrap_or(0);
    let tabs = programs.iter().map(|(client, _)| (*client).to_owned());
    let tabs: Vec<(usize, String)> = tabs.enumerate().collect();
    if widgets::tabs(ui, &mut chosen, &tabs) {
        preferred.clone_from(&tabs[chosen].1);
    }
    let (client, program) = programs.get(chosen).copied().unwrap_or_default();
    let program = program
        .trim_end()
        .replace("{bootstrap}", &view.snapshot.bootstrap)
        .replace(
            "{registry}",
            view.snapshot
                .registry
                .as_ref()
                .map_or("", |registry| &registry.url),
        );
    if client == CONSOLE_TOOLS {
        ui.horizontal(|ui| {
            widgets::muted(
                ui,
                "The scripts are in the bin folder of Apache Kafka 4.2 or later.",
            )
        });
    } else {
        sample_program::draw_install_hint(ui, client);
    }
    draw_code(
        ui,
        &program,
        ui.ctx().content_rect().height() - CHROME_HEIGHT,
    );
    button_row(ui, |ui| {
        if widgets::primary_button(ui, "Copy code").clicked() {
            view.copy(program, "Code copied");
        }
        dismiss_button(ui, view, "Close");
    });
}
