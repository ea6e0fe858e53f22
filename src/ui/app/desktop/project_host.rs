//! What a window needs from the program that runs its projects' clusters.

use std::process::ExitCode;

use egui::{CentralPanel, Ui};
use klar_model::Failure;
use klar_source::SnapshotSource;
use klar_widgets::theme;

use super::open_error::WindowOpenError;
use super::run::WindowOptions;
use crate::context::state::projects::{Project, WindowExit};

/// Set to `minimize` or `close`, it overrides what *Keep running* does with the window.
const KEEP_RUNNING_VARIABLE: &str = "KLAR_KEEP_RUNNING";

/// A project whose cluster is running.
pub struct OpenedProject {
    pub source: Box<dyn SnapshotSource + Send>,
    pub options: WindowOptions,
}

/// The command line implements it, because the window cannot start a cluster.
pub trait ProjectHost: Send {
    /// Finds what would keep the project from opening, while the current one still runs.
    fn check_switch(&self, next: &Project) -> Result<(), Failure>;

    /// Stops the current cluster and starts the next, or else the current one again. It runs on its own thread. Returns
    /// `None` if the window has nothing left to show.
    fn switch(&mut self, next: Project) -> Option<OpenedProject>;

    /// The user has chosen *Keep running*, and the window is only minimised.
    fn on_minimized(&self);

    /// Takes the place of [`ProjectHost::finish`] after Cmd-Q or a logout on macOS. The system ends the process afterwards.
    fn on_quit(&self);

    /// Stops the cluster after the window has closed, or serves until it is stopped.
    fn finish(
        self: Box<Self>,
        shown: Result<WindowExit, WindowOpenError>,
    ) -> Result<ExitCode, String>;
}

/// On macOS, an application that handles no events hangs in the Dock, and winit cannot open a window again
/// (rust-windowing/winit#4135).
pub(super) fn keep_running_minimizes() -> bool {
    match std::env::var(KEEP_RUNNING_VARIABLE).as_deref() {
        Ok("minimize") => true,
        Ok("close") => false,
        other => {
            if let Ok(value) = other {
                tracing::warn!("{KEEP_RUNNING_VARIABLE} must be minimize or close, not {value:?}");
            }
            cfg!(target_os = "macos")
        }
    }
}

/// Fills the window between two projects.
pub(super) fn draw_switching(ui: &mut Ui, project_name: &str) {
    let text = egui::RichText::new(format!("Opening {project_name}…")).font(theme::title());
    CentralPanel::default().show(ui, |ui| ui.centered_and_justified(|ui| ui.label(text)));
}
