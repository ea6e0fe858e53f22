//! Carries the Produce panel's unsent edits over a restart, and says what closing the window would lose.

use klar_base::wall_clock::WallTime;
use klar_model::{EventSeverity, Failure, one_line};

use crate::App;
use crate::context::state::notices::CornerNotice;
use crate::features::produce::edit_file::UnsentEditFile;
use crate::features::produce::state::ProducePanelState;

impl App {
    /// Reads the edits in the data directory, and keeps them there from now on. Call before the first frame.
    pub fn restore_unsent_edits(&mut self) {
        // The file has one writer, which is the window in the process that has locked the directory.
        let is_own = self.is_live && self.source.attachment().is_none();
        let is_persistent = is_own && self.source.latest().data_dir.is_some();
        let Some(dir) = self.state.data_dir.as_deref().filter(|_| is_persistent) else {
            return;
        };

        let panel = self.state.features.get_mut::<ProducePanelState>();
        match UnsentEditFile::open(dir, panel) {
            Ok(file) => self.edit_file = Some(file),
            Err(why) => {
                let advice = "Edits do not survive a restart until you remove this file";
                let failure = Failure::new("Unsent edits were not read", why, advice);
                self.notices.show_failure(WallTime(0), &failure);
            }
        }

        if let Some(topic) = panel.unsent_topic() {
            self.notices.show(CornerNotice {
                severity: EventSeverity::Warning,
                title: format!("Your edit for {} was kept", one_line(topic)),
                text: "Open Produce to continue with it.".to_owned(),
                since: WallTime(0),
            });
        }
    }

    pub(crate) fn store_unsent_edits(&mut self, ctx: &egui::Context) {
        if let Some(file) = &mut self.edit_file {
            file.update(ctx, self.state.features.get());
        }
    }

    /// Returns whether the edits are on the disk.
    pub(crate) fn flush_unsent_edits(&mut self) -> bool {
        let file = self.edit_file.as_mut();
        file.is_some_and(|file| file.flush(self.state.features.get()))
    }

    /// What the user should know before the window closes.
    pub fn closing_warning(&mut self) -> Option<String> {
        let are_stored = self.flush_unsent_edits();
        let panel = self.state.features.get::<ProducePanelState>();

        let pending = panel.pending_topic().map(|topic| {
            format!(
                "A record for {} is still being sent. After closing, you will not learn whether it was written.",
                one_line(topic)
            )
        });
        let unsent = panel.unsent_topic().filter(|_| !are_stored).map(|topic| {
            format!(
                "An edit for {} was not sent. Closing discards all edits that are neither sent nor saved.",
                one_line(topic)
            )
        });
        pending
            .into_iter()
            .chain(unsent)
            .reduce(|first, second| format!("{first} {second}"))
    }
}
