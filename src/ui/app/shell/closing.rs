//! Undoes what a lesson or a question has changed in the cluster, when the window closes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use klar_base::wall_clock::WallTime;
use klar_model::{ClusterSnapshot, Command};
use klar_query::source_profile::SourceProfile;

use crate::App;
use crate::components::what_if::state::WhatIfState;
use crate::context::state::UiState;
use crate::context::state::projects::Project;
use crate::features::lessons::state::{LessonController, LessonInput, advance_lesson};

/// How long a closing window waits for a lesson's changes to be rolled back. The next window removes what is left.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a question, which may have to remove three brokers and restart the others.
const PUT_BACK_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the cluster is polled during that wait.
const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl App {
    /// Makes this the window that decides when the project's cluster ends. Call before the first frame.
    pub fn set_project(&mut self, mut project: Project) {
        let recent = &mut self.state.preferences.recent_projects;
        if let Some(known) = recent
            .iter()
            .find(|known| known.data_dir == project.data_dir)
        {
            project.start_file = project.start_file.or(known.start_file.clone());
        }
        if self.source.latest().data_dir.is_some() {
            project.put_into(recent);
        }
        self.state.clusters.project = Some(project);
    }

    /// Whether the cluster runs in this process, or was kept running for this window.
    pub(crate) fn is_own_cluster(&self) -> bool {
        self.source.attachment().is_none() || self.state.clusters.project.is_some()
    }

    /// Rolls back a lesson's changes and writes unsaved preferences. Call when the window closes.
    pub fn close(&mut self) {
        self.close_window(false);
    }

    pub(crate) fn close_window(&mut self, keeps_running: bool) {
        self.flush_unsent_edits();
        let snapshot = self.source.latest();
        let is_reachable = self.is_live && !self.state.is_detached();
        if !is_reachable || !SourceProfile::of(&snapshot).controls_brokers {
            // There is nothing to roll back in a recording or a remote cluster.
        } else if keeps_running || snapshot.data_dir.is_some() || self.state.attachment.is_some() {
            self.put_question_back();
            self.roll_back_lesson(&snapshot.cluster_id);
            if keeps_running {
                self.write_handover(&snapshot);
            }
        } else {
            // An in-memory cluster disappears together with everything a lesson created.
            self.state.preferences.take_leftovers(&snapshot.cluster_id);
        }
        self.settings.update(&self.state.preferences);
        self.settings.flush();
    }

    /// Puts the running question back, so that its brokers and replicas do not outlast the window.
    fn put_question_back(&mut self) {
        self.state.features.get_mut::<WhatIfState>().put_back();
        let is_back = |state: &UiState| !state.features.get::<WhatIfState>().is_busy();
        self.advance_until(is_back, PUT_BACK_TIMEOUT, |app, wall, snapshot| {
            if snapshot.pace.paused {
                app.source.send(Command::ResumeTime);
            }
            app.advance_question(wall, snapshot);
        });
    }

    /// Leaves the running lesson and waits up to [`CLOSE_TIMEOUT`] for its changes to be rolled back.
    fn roll_back_lesson(&mut self, cluster_id: &str) {
        self.state
            .features
            .get_mut::<LessonController>()
            .handle_input(LessonInput::Leave);
        let is_left = |state: &UiState| {
            state.features.get::<LessonController>().active().is_none()
                && !state.preferences.has_leftovers(cluster_id)
        };
        self.advance_until(is_left, CLOSE_TIMEOUT, |app, wall, snapshot| {
            let mut send = |command| app.source.send(command);
            advance_lesson(&mut app.state, wall, snapshot, false, &mut send);
        });
    }

    /// Stands in for the frames that a closing window does not draw.
    fn advance_until(
        &mut self,
        is_done: impl Fn(&UiState) -> bool,
        timeout: Duration,
        advance: fn(&mut Self, WallTime, &Arc<ClusterSnapshot>),
    ) {
        let begun = Instant::now();
        while !is_done(&self.state) && begun.elapsed() < timeout {
            let snapshot = self.source.latest();
            let wall = self.wall_time(snapshot.time);
            advance(self, wall, &snapshot);
            std::thread::sleep(CLOSE_POLL_INTERVAL);
        }
    }
}
