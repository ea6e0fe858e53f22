//! A message box for a user who started klar with a click and has neither its window nor a terminal.
//!
//! Windows and macOS have one built in. Elsewhere klar draws its own, and needs another program only if it cannot draw.

use std::process::Command;

use egui::{
    Align, CentralPanel, Frame, Key, Layout, RichText, ScrollArea, Ui, ViewportBuilder,
    ViewportCommand,
};
use klar_widgets::theme::{self, size, space};
use klar_widgets::{button, primary_button};

use super::run::run_native;

const TITLE: &str = "klar did not start";
const WINDOW_SIZE: [f32; 2] = [size::DIALOG, 220.0];

/// Programs that show their last argument. The first one that is installed is used.
const MESSAGE_PROGRAMS: [(&str, &[&str]); 4] = [
    ("zenity", &["--error", "--no-markup", "--text"]),
    ("kdialog", &["--error"]),
    ("xmessage", &["-center"]),
    ("notify-send", &["klar"]),
];

/// Shows why there is no window, and blocks until the box is closed. Must be called on the main thread.
pub fn show(why: &str) {
    if cfg!(any(target_os = "macos", target_os = "windows")) {
        rfd::MessageDialog::new()
            .set_level(rfd::MessageLevel::Error)
            .set_title(TITLE)
            .set_description(why)
            .show();
        return;
    }
    let viewport = ViewportBuilder::default().with_inner_size(WINDOW_SIZE);
    if run_native(viewport, |_| Box::new(MessageWindow { why })).is_ok() {
        return;
    }
    let text = format!("{TITLE}: {why}");
    for (program, options) in MESSAGE_PROGRAMS {
        if Command::new(program)
            .args(options)
            .arg(&text)
            .status()
            .is_ok()
        {
            return;
        }
    }
}

struct MessageWindow<'a> {
    why: &'a str,
}

impl eframe::App for MessageWindow<'_> {
    fn ui(&mut self, ui: &mut Ui, _frame: &mut eframe::Frame) {
        let frame = Frame::central_panel(ui.style()).inner_margin(space::L);
        let panel = CentralPanel::no_frame().frame(frame);
        if panel.show(ui, |ui| draw(ui, self.why)).inner {
            ui.ctx().send_viewport_cmd(ViewportCommand::Close);
        }
    }
}

/// Returns whether the user has dismissed the message.
fn draw(ui: &mut Ui, why: &str) -> bool {
    ui.label(RichText::new(TITLE).font(theme::title()));
    ui.add_space(space::S);
    ScrollArea::vertical()
        .auto_shrink(false)
        .max_height(ui.available_height() - size::CONTROL - space::L)
        .show(ui, |ui| ui.add(egui::Label::new(why).wrap()));
    let buttons = ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
        let is_closed = primary_button(ui, "Close").clicked();
        if button(ui, "Copy").clicked() {
            ui.ctx().copy_text(why.to_owned());
        }
        is_closed
    });
    buttons.inner || ui.input(|input| input.key_pressed(Key::Escape))
}
