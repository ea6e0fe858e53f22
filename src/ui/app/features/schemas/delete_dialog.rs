//! The dialog that confirms deleting a subject, or one of its versions.

use egui::Ui;
use klar_model::one_line;
use klar_query::destructive::SOFT_DELETE_WARNING;
use klar_query::destructive::schemas::delete_schema_command;
use klar_query::format;
use klar_widgets as widgets;

use crate::components::dialog_buttons::draw_confirm_buttons;
use crate::context::ViewContext;

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, name: &str, version: Option<i32>) {
    let shown = one_line(name);
    let Some(subject) = view.registry().and_then(|registry| registry.subject(name)) else {
        widgets::paragraph(ui, &format!("Subject {shown} no longer exists."));
        return;
    };
    let (title, button) = match version {
        Some(number) => (
            format!("Delete version {number} of {shown}"),
            "Delete version",
        ),
        None => {
            let versions = format::pluralize(subject.versions.len() as u64, "version");
            (format!("Delete {shown} with {versions}"), "Delete subject")
        }
    };
    widgets::title(ui, &title);
    widgets::paragraph(ui, SOFT_DELETE_WARNING);
    draw_confirm_buttons(ui, view, button, true, |view| {
        view.send_from_dialog(delete_schema_command(name, version));
    });
}
