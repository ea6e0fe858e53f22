//! The dialog that confirms deleting a subject, or one of its versions.

use egui::Ui;
use klar_model::{Command, RegistryCommand, one_line};
use klar_query::destructive::SOFT_DELETE_WARNING;
use klar_query::format;
use klar_widgets as widgets;

use crate::context::ViewContext;
use crate::shell::dialogs::draw_confirm_buttons;

/// The command that deletes this version, or all of them.
pub fn command(subject: &str, version: Option<i32>) -> Command {
    Command::Registry(RegistryCommand::Delete {
        subject: subject.to_owned(),
        version,
        permanent: false,
    })
}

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
        view.send_from_dialog(command(name, version));
    });
}
